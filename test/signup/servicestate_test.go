package signup

import (
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestStateOfServiceInSuspension: the command that ends it lets nobody in, and an exception is listed.
func TestStateOfServiceInSuspension(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startWithFile(t, 1)[0]
	b.mustRun(t, "tenants", "state", "acme", "suspended")
	for _, state := range []string{"maintenance", "active"} {
		const end = "tenants state acme suspended --service app"
		contains(t, b.mustRun(t, "tenants", "state", "acme", state, "--service", "app", "-o", "json"), "this replaces the suspension in service app")
		contains(t, b.mustRun(t, "orders"), state+" in service app", end)
		b.mustRun(t, strings.Fields(end)...)
		contains(t, b.get("acme.app.test", ""), "403")
		if list := b.mustRun(t, "orders"); strings.Contains(list, "in service") {
			t.Error(list)
		}
	}
}
