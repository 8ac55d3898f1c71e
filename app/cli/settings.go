package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"jetway/tenant"
)

// settingsFlag is --set, which changes the settings of a tenant. It implements pflag.Value.
type settingsFlag struct{ changes []string }

// addSettingsFlag gives a command the flag --set.
func addSettingsFlag(c *cobra.Command) *settingsFlag {
	s := &settingsFlag{}
	c.Flags().Var(s, "set", "a setting of its own as `KEY=VALUE`, such as tenant_rate=50 or allow_from=10.0.0.0/8; KEY= removes it; can be repeated")
	return s
}

func (s *settingsFlag) String() string { return strings.Join(s.changes, " ") }
func (s *settingsFlag) Type() string   { return "stringArray" }

func (s *settingsFlag) Set(change string) error {
	if _, err := tenant.ChangeSettings("", change); err != nil {
		return err
	}
	s.changes = append(s.changes, change)
	return nil
}

// apply returns the text of valid settings after the changes.
func (s *settingsFlag) apply(settings string) string {
	for _, change := range s.changes {
		if next, err := tenant.ChangeSettings(settings, change); err == nil { // Set has checked the change
			settings = next
		}
	}
	return settings
}

// sayTenantSettings says which settings count for a tenant, and where each comes from.
func sayTenantSettings(say func(what, format string, args ...any), list []tenant.Setting, problem string) {
	for _, s := range list {
		if s.Source == "tenant" {
			s.Source = "the tenant"
		}
		say("setting", "%s=%s, from %s", s.Key, s.Value, s.Source)
	}
	if problem != "" {
		say("PROBLEM", "%s", problem)
	}
}
