package cli

import (
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/tenant"
)

// entryRules holds the edits of a tenants file to the rules that the API has for the store.
type entryRules struct {
	command *cobra.Command
	tenants *tenant.Resolver
}

func newEntryRules(c *cobra.Command, t *config.Tenants) entryRules {
	// Only the rules of identify can be wrong, and this one has none.
	r, _ := tenant.NewResolver(tenant.Config{DefaultPlan: t.DefaultPlan, Residency: t.Residency}, nil)
	r.SetPlans(t.Plans, new(tenant.PlanNumbers))
	return entryRules{c, r}
}

// apply gives an entry its plan, and refuses a change that lifts a guard in passing. old is empty for a new tenant.
func (r entryRules) apply(old tenant.Entry, next *tenant.Entry) (err error) {
	name := strings.ToLower(next.Name)
	if !next.State.MayReplace(old.State) {
		return errSuspended(name)
	}
	// Without any plans, the column is only a label.
	if old.Name != "" && strings.EqualFold(old.Plan, next.Plan) || len(r.tenants.PlanNames()) == 0 {
		return nil
	}
	if next.Plan, err = r.tenants.ChoosePlan(name, next.Plan); err != nil {
		return fmt.Errorf("tenant %s: %w", name, err)
	}
	if err := r.tenants.CheckResidency(name, old.Plan, next.Plan); err != nil && !r.isPaused(name) {
		return err
	}
	return r.tenants.CheckAllowFrom(name, old.Plan, next.Plan, tenant.OwnOf(next.Settings))
}

func errSuspended(name string) error {
	return fmt.Errorf(`tenant %s is suspended, and only "jetway tenants set %[1]s --state active" ends that`, name)
}

// isPaused reports whether the running Jetway has paused a tenant in all services.
func (r entryRules) isPaused(name string) bool {
	file, _ := r.command.Flags().GetString("config")
	cl := &client{file: file, fileGiven: true}
	if cl.setUp(io.Discard) != nil {
		return false
	}
	var v admin.TenantView
	_, err := cl.callJSON(r.command.Context(), http.MethodGet, tenantPath(name), &v)
	return err == nil && v.Pause != nil && v.Pause.Service == ""
}
