package cli

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"jetway/app/config"
	"jetway/balancer"
	"jetway/tenant"
)

// whyPlaced says what has decided the domain of a tenant. ids is the part of tenant_range that includes it.
func whyPlaced(by balancer.PlacedBy, ids string) string {
	switch by {
	case balancer.ByMove, balancer.ByCutover, balancer.ByRelease:
		return "by a " + string(by)
	case balancer.ByName:
		return "which lists the tenant"
	case balancer.ByDirectory:
		return "which the directory names"
	case balancer.ByPlan:
		return "which lists its plan"
	}
	return "tenant_range " + ids
}

// whatDecides says what places a tenant before and after a change, unless these are only ranges.
func whatDecides(before, after balancer.PlacedBy) string {
	isRange := func(by balancer.PlacedBy) bool { return by == "" || by == balancer.ByRange || by == balancer.ByDefault }
	if isRange(before) && isRange(after) {
		return ""
	}
	return fmt.Sprintf(" (placed by: %s -> %s)", cmp.Or(before, "nothing"), cmp.Or(after, "nothing"))
}

// placeFlags adds --domain and --state to a command that edits the tenants file. set gives an entry those that are used.
func placeFlags(c *cobra.Command) (set func(*tenant.Entry) error) {
	var domain string
	var state stateFlag
	c.Flags().StringVar(&domain, "domain", "", "the `domain` that serves it, or one for each service, of which the first that fits counts; a file needs tenants.directory.domain_column")
	c.Flags().Var(&state, "state", "active, read-only, maintenance or suspended; a file needs tenants.directory.state_column")
	completeWith(c, "state", "active", "read-only", "maintenance", "suspended")
	addSettingsFlag(c)
	return func(e *tenant.Entry) error {
		settings, err := changedSettings(c, e.Settings) // together they can be too many
		if err != nil {
			return err
		}
		e.Settings = settings
		if c.Flags().Changed("domain") {
			e.Domain = domain
		}
		if state.isEmpty && e.State == tenant.Suspended {
			return errSuspended(e.Name)
		}
		if c.Flags().Changed("state") {
			e.State = state.State
		}
		return nil
	}
}

// warnIfNoDomain warns if the configuration lacks one of these domains.
func warnIfNoDomain(c *cobra.Command, file string, names []string) {
	outline := sync.OnceValues(func() (*config.Config, error) { return config.Outline(file) })
	for _, name := range names {
		if cfg, err := outline(); err == nil && !slices.ContainsFunc(cfg.Clusters, func(cl balancer.ClusterConfig) bool { return cl.Key.Domain == name }) {
			fmt.Fprintf(c.ErrOrStderr(), "%s: no domain is called %q, so the tenant gets 503 (warning)\n", file, name)
		}
	}
}

// stateFlag implements pflag.Value.
type stateFlag struct {
	tenant.State
	isEmpty bool // it means active, but is more likely a variable without a value than a decision
}

func (s *stateFlag) Set(word string) error {
	s.isEmpty = word == ""
	return s.UnmarshalText([]byte(word))
}

func (s *stateFlag) String() string {
	if s.isEmpty {
		return ""
	}
	return s.State.String()
}

func (s *stateFlag) Type() string { return "state" }
