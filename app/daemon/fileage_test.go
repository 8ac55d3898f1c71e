package daemon

import (
	"errors"
	"os"
	"testing"
	"time"

	"jetway/app/config"
	"jetway/tenant/orders"
)

// TestCopyOfFileKeepsItsAge: a cutover has ended because the file lists the tenant. It goes on only beside an older text.
func TestCopyOfFileKeepsItsAge(t *testing.T) {
	start := func(dir, listed string, age time.Duration) *orders.Book {
		t.Helper()
		file := dir + "/lb.conf"
		err := errors.Join(os.MkdirAll(dir+"/state", 0o700), os.WriteFile(file, []byte(`{loadbalancer: {state_dir: state}, tenants: {directory: {store: true}},
services: {app: {hosts: [app.test], domains: {a: {}, b: {tenants: [`+listed+`]}}}}}`), 0o600), os.Chtimes(file, time.Time{}, time.Now().Add(-age)))
		cfg, unread := config.Load(file)
		if err != nil || unread != nil {
			t.Fatal(err, unread)
		}
		lb, err := newOffline(cfg)
		if err != nil {
			t.Fatal(err)
		}
		lb.orders.noteFiles(cfg, lb.router.Table().Tenants())
		lb.reloader.save(true)
		return lb.orders.book
	}
	stayed, away := start(t.TempDir(), "acme", time.Hour), t.TempDir()
	ended := &orders.Record{Places: map[string]orders.Place{"app": {Was: "b", FilesAt: stayed.FilesAt.Load(), Files: *stayed.Files.Load()}}}
	f := func(listed string, age time.Duration, want string) {
		t.Helper()
		if got := start(away, listed, age).DomainOf(ended.Encode(), "app"); got != want {
			t.Errorf("with %s in a file that is %v old, the cutover leads to %q", listed, age, got)
		}
	}
	f("bolt", 2*time.Hour, "b")
	os.Chtimes(away+"/state/"+placesWritten, time.Time{}, time.Now())
	f("bolt", time.Minute, "b") // a copy of both
	f("bolt", 0, "")            // an operator wants it so
	f("acme", 2*time.Hour, "")
	f("core", 0, "")
}
