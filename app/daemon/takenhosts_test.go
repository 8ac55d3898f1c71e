package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestTakenHostIsNamed: the warning needs no reload, because a start applies such a file too. It ends with its cause.
func TestTakenHostIsNamed(t *testing.T) {
	dir := t.TempDir()
	write := func(lines string) {
		os.WriteFile(filepath.Join(dir, "tenants.csv"), []byte("name,id,hosts\nzed,9,zed.test=app.test\n"+lines+"\n"), 0o600)
	}
	write("acme,7,shop.acme.test=app.test")
	free, taken := hostsConfig(t, dir, "directory: {file: tenants.csv}"), hostsConfig(t, dir, "directory: {file: tenants.csv}")
	taken.Admin.Host = "shop.acme.test"
	lb, err := newOffline(taken)
	if err != nil {
		t.Fatal(err)
	}
	f := func(c *change, want int) {
		t.Helper()
		if c != nil {
			if err := lb.reloader.changeLocked(c, true); err != nil {
				t.Fatal(err)
			}
		}
		got := fmt.Sprint(lb.warnings())
		if strings.Count(got, "takes the own host") != want || strings.Count(got, "shop.acme.test from tenant acme") != want {
			t.Errorf("want %d: %s", want, got)
		}
	}
	f(nil, 1)
	f(&change{old: taken, next: free}, 0)
	f(&change{old: free, next: taken}, 1)
	write("acme,7,www.acme.test=app.test")
	f(&change{old: taken, next: taken}, 0)
}
