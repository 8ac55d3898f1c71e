package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestOnlyTarget: a new own host needs a target only if its tenant has several.
func TestOnlyTarget(t *testing.T) {
	f := func(identify, hosts, want string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "loadbalancer.conf")
		os.WriteFile(file, fmt.Appendf(nil, `loadbalancer: {listeners: [{address: ":8280"}]}
tenants: {identify: [%s], directory: {file: missing.csv}}
services: {app: {hosts: [%s], domains: {d: {}}}}
`, identify, hosts), 0o600)
		got, err := OnlyTarget(file, "acme")
		if err == nil && got != want || err != nil && !strings.Contains(err.Error(), "; expected "+want) {
			t.Errorf("%s at %s: %q, %v, want %s", identify, hosts, got, err, want)
		}
	}
	const byHost = `{host: "{tenant}.app.test"}`
	f(byHost, `"*.app.test"`, "acme.app.test")
	f(byHost, `"*.app.test", www.test, "*"`, "acme.app.test")
	f(byHost+`, {host: "{tenant}.api.test"}`, `"*.app.test", "*.api.test"`, "one such as acme.api.test or acme.app.test")
	f(`{path: "/t/{tenant}/"}`, "app.test", "app.test/t/acme")
	f(`{query: tenant}`, "app.test, app.test/api", "app.test")
	f(`{query: tenant}`, `"*"`, "the host at which")
}
