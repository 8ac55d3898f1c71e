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
	b.mustRun(t, "tenants", "state", "acme", "suspended", "--status", "402")
	if _, err := b.run(t, "tenants", "state", "acme", "maintenance", "--service", "app"); err == nil {
		t.Error("a milder state replaces the suspension in one service")
	}
	const end = "tenants state acme suspended --status 402 --service app"
	b.mustRun(t, "tenants", "state", "acme", "active", "--service", "app")
	beforeLast, _, _ := strings.Cut(b.mustRun(t, "orders"), "tenants state acme active")
	contains(t, beforeLast, "active in service app", end)
	b.mustRun(t, strings.Fields(end)...)
	contains(t, b.get("acme.app.test", ""), "402")
	if list := b.mustRun(t, "orders"); strings.Contains(list, "in service") {
		t.Error(list)
	}
}
