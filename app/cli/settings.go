package cli

import (
	"github.com/spf13/cobra"

	"jetway/tenant"
)

// addSettingsFlag gives a command the flag --set, and checks its values before the command runs.
func addSettingsFlag(c *cobra.Command) {
	c.Flags().StringArray("set", nil, "a setting of its own as `KEY=VALUE`, such as tenant_rate=50 or allow_from=10.0.0.0/8; KEY= removes it; a file needs tenants.directory.settings_column")
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if _, err := changedSettings(c, ""); err != nil {
			return &usageError{err, c.CommandPath()}
		}
		return nil
	}
}

// changedSettings returns the text of settings after the changes of --set.
func changedSettings(c *cobra.Command, settings string) (_ string, err error) {
	changes, _ := c.Flags().GetStringArray("set")
	err = tenant.CheckSingle(changes)
	for i := 0; i < len(changes) && err == nil; i++ {
		settings, err = tenant.ChangeSettings(settings, changes[i])
	}
	return settings, err
}

// settingsOfNew returns the settings of a new tenant; nil: --set is not given.
func (a *apiCall) settingsOfNew() (*tenant.Settings, error) {
	if !a.Flags().Changed("set") {
		return nil, nil
	}
	text, err := changedSettings(a.Command, "")
	if err != nil {
		return nil, err
	}
	settings, err := tenant.ParseSettings(text)
	return &settings, err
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
