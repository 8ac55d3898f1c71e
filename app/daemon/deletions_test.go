package daemon

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"jetway/app/order"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
	"jetway/tenant/stored"
)

// TestDayOfTenantWithoutID: a tenant keeps its figures when it gets an ID, but a deleted or renamed one leaves none to the next with its name.
func TestDayOfTenantWithoutID(t *testing.T) {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "tenants.csv"), []byte("name,id\nkept,1\nnext,2\nreused,3\n"), 0o600)
	lb, err := newOffline(hostsConfig(t, dir, "directory: {file: tenants.csv}"))
	if err != nil {
		t.Fatal(err)
	}
	defer lb.tenants.current().close()
	now := time.Now()
	m := meter.New(now.Add(-5 * time.Hour))
	m.WhoHas, m.IsPast = lb.orders.whoHas, lb.orders.isPast
	for _, name := range []string{"kept", "next", "reused"} {
		m.Count([]byte(name), 0, &meter.Sample{Ended: true, Counts: meter.Counts{meter.Status2xx: 1}})
	}
	m.BeginMinute(now.Add(-4*time.Hour - 50*time.Minute))
	m.BeginMinute(now.Add(-3 * time.Hour))
	lb.orders.book.Delete(orders.Deletion{Tenant: "next", ID: tenant.KeyOf("next", 0), At: now.Add(-2 * time.Hour).UnixMilli()})
	lb.orders.EndDeleted()
	lb.orders.book.NoteRename("reused", 9)
	m.BeginMinute(now)
	for name, want := range map[string]uint64{"kept": 1, "next": 0, "reused": 0} {
		var got uint64
		meter.Rows(m.Report(meter.Query{Tenants: []string{name}, Minutes: meter.HistoryMinutes, BySpan: true, Day: true}), func(r *meter.Row) { got += r.Counts.Requests() })
		if got != want {
			t.Errorf("the day of %s has %d requests, want %d", name, got, want)
		}
	}
}

// TestFiguresWithoutIDAfterRenameInFile: an editor leaves no other trace of it.
func TestFiguresWithoutIDAfterRenameInFile(t *testing.T) {
	now, counts := time.Now(), meter.Counts{meter.Status2xx: 1}
	m := meter.New(now.Add(-3 * time.Hour))
	for _, next := range []time.Time{now.Add(-170 * time.Minute), now.Add(-time.Minute), now, now} {
		for _, name := range []string{"kept", "reused"} {
			m.Count([]byte(name), 0, &meter.Sample{Ended: true, Counts: counts, Path: []byte("/a"), PathMicros: 1000})
		}
		m.BeginMinute(next)
	}
	before, _ := tenant.NewList([]tenant.Entry{{Name: "kept", ID: 1}, {Name: "reused", ID: 2}}, nil)
	after, _ := tenant.NewList([]tenant.Entry{{Name: "kept", ID: 1}, {Name: "renamed", ID: 2}, {Name: "reused", ID: 3}}, nil)
	endFiguresOfLostNames(m, before, after)
	for name, want := range map[string]uint64{"kept": 4, "reused": 0} {
		var got uint64
		meter.Rows(m.Report(meter.Query{Tenants: []string{name}, Minutes: meter.HistoryMinutes, BySpan: true, Day: true}), func(r *meter.Row) { got += r.Counts.Requests() })
		if paths := m.PathsOfDay(name).List; got != want || (len(paths) > 0) != (want > 0) {
			t.Errorf("%s has %d requests and the paths %v, want %d", name, got, paths, want)
		}
	}
}

// TestFiguresOfPeerWithoutIDs: another load balancer, whose file has IDs already, asks for them.
func TestFiguresOfPeerWithoutIDs(t *testing.T) {
	lb, _ := twoSites(t, t.TempDir(), "name\nkept\nreused\n")
	m := meter.New(time.Now())
	m.WhoHas, m.WasOfOther = lb.orders.whoHas, lb.orders.wasOfOther
	lb.orders.book.NoteRename("reused", 9)
	if m.HasOther("kept", 1) || !m.HasOther("reused", 2) || m.HasOther("reused", 9) {
		t.Errorf("kept: %v, its next tenant: %v, the renamed one: %v", m.HasOther("kept", 1), m.HasOther("reused", 2), m.HasOther("reused", 9))
	}
}

// twoSites returns a load balancer with a tenants file from an hour ago, and a function that gives it the deletion of another site.
func twoSites(t *testing.T, dir, file string) (lb *loadBalancer, deleteElsewhere func(orders.Deletion)) {
	path, written := filepath.Join(dir, "tenants.csv"), time.Now().Add(-time.Hour)
	os.WriteFile(path, []byte(file), 0o600)
	os.Chtimes(path, written, written)
	lb, err := newOffline(hostsConfig(t, dir, "directory: {file: tenants.csv}"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lb.tenants.current().close(); lb.orders.folder.Close() })
	lb.orders.restore(dir)
	return lb, func(d orders.Deletion) {
		lb.orders.book.Delete(d)
		lb.orders.book.Disown()
		lb.orders.EndDeleted()
	}
}

// TestDeletionElsewhereEndsProofs: only a tenant that has had the name here all along keeps them, also after a restart.
func TestDeletionElsewhereEndsProofs(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	lb, deleteElsewhere := twoSites(t, dir, "name,id\nstays,1\nnamesake,2\nsame,3\n")
	deleteElsewhere(orders.Deletion{Tenant: "stays", ID: 11, At: now.UnixMilli()})
	deleteElsewhere(orders.Deletion{Tenant: "namesake", ID: 12, At: now.Add(-2 * time.Hour).UnixMilli()})
	deleteElsewhere(orders.Deletion{Tenant: "same", ID: 3, At: now.UnixMilli()})
	deleteElsewhere(orders.Deletion{Tenant: "unknown", ID: 14, At: now.UnixMilli()})
	check := func(when string, want map[string]bool) {
		for name, isEnded := range want {
			if got, _ := lb.router.Table().Tenants().WasOfEarlierTenant(name, now.Add(-3*time.Hour), 0); got != isEnded {
				t.Errorf("%s, the proofs of %s have ended: %v", when, name, got)
			}
		}
	}
	check("at once", map[string]bool{"stays": false, "namesake": true, "same": true, "unknown": true})
	lb.orders.Store.Save()
	lb.orders.folder.Close()
	lb, _ = twoSites(t, dir, "name,id\nstays,1\nnamesake,2\n")
	check("after a restart", map[string]bool{"stays": false, "namesake": true, "same": true, "unknown": true})
	if loss := lb.orders.book.NameLoss("stays"); loss.For(6) != now.UnixMilli() {
		t.Errorf("the next tenant would get the proofs: %+v", loss)
	}
}

// TestNamesakeWithoutID: it is not the deleted tenant as that was before it got its ID.
func TestNamesakeWithoutID(t *testing.T) {
	lb, _ := twoSites(t, t.TempDir(), "name\nacme\n")
	first := lb.orders.whoHas("acme")
	lb.orders.book.Delete(orders.Deletion{Tenant: "acme", ID: 5, At: time.Now().Add(-2 * time.Hour).UnixMilli()})
	lb.orders.EndDeleted()
	if last := lb.orders.whoHas("acme"); last == first || last.ID != first.ID {
		t.Errorf("the first is %v, and the last %v", first, last)
	}
}

// TestTroubleOfNamesake: the event of a deleted tenant is not that of the next one.
func TestTroubleOfNamesake(t *testing.T) {
	fact := func(since int64) string {
		return trouble{Cause: "slow"}.event("tenant.suffering", "acme", tenant.Who{ID: 7, Since: since}).Fact
	}
	if fact(0) != " slow" || fact(1) == fact(0) || fact(1) == fact(2) {
		t.Errorf("the facts are %q, %q and %q", fact(0), fact(1), fact(2))
	}
}

// TestTenantThatStaysNeedsNoCacheEntry: its earlier proofs count, although another site has deleted a tenant with its name.
func TestTenantThatStaysNeedsNoCacheEntry(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"id": %d}`, len(r.URL.Path))
	}))
	defer s.Close()
	dir, now := t.TempDir(), time.Now()
	lb, err := newOffline(hostsConfig(t, dir, "directory: {timeout: 10s, http: {url: '"+s.URL+"/{tenant}'}}"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lb.tenants.current().close(); lb.orders.folder.Close() })
	lb.orders.restore(dir)
	cache, tenants, m := lb.tenants.current().cache, lb.router.Table().Tenants(), lb.usage.Meter
	go cache.Run(t.Context())
	cache.Refresh(t.Context(), "cached")
	cache.Refresh(t.Context(), "busy")
	cache.Refresh(t.Context(), "new")
	m.Count([]byte(meter.Label("busy", tenants.WhoHas("busy"))), 0, &meter.Sample{Ended: true, Counts: meter.Counts{meter.Status2xx: 1}})
	m.BeginMinute(now.Add(2 * time.Minute))
	cache.Drop("busy", 0)
	for i, name := range []string{"cached", "busy", "new"} {
		at := now.Add(2 * time.Minute)
		if name == "new" {
			at = now.Add(-time.Minute)
		}
		lb.orders.book.Delete(orders.Deletion{Tenant: name, ID: tenant.ID(100 + i), At: at.UnixMilli()})
	}
	lb.orders.book.Disown()
	lb.orders.EndDeleted()
	cache.ForgetAll()
	for name, isEnded := range map[string]bool{"cached": false, "busy": false, "new": true} {
		if got, err := tenants.WasOfEarlierTenant(name, now.Add(-time.Hour), 0); got != isEnded || err != nil {
			t.Errorf("the proofs of %s have ended: %v, %v", name, got, err)
		}
	}
	s.Close()
	cache.ForgetAll()
	if got, err := tenants.WasOfEarlierTenant("cached", now.Add(-time.Hour), 0); !got || err != tenant.ErrLookupFailed {
		t.Errorf("without the directory: %v, %v", got, err)
	}
}

// TestDeletionOfAnotherWithSameID: two load balancers have each counted from 1 before they met.
func TestDeletionOfAnotherWithSameID(t *testing.T) {
	dir := t.TempDir()
	lb, err := newOffline(hostsConfig(t, dir, "directory: {store: true}"))
	if err != nil {
		t.Fatal(err)
	}
	k := lb.orders
	t.Cleanup(func() { lb.tenants.current().close(); k.folder.Close() })
	k.restore(dir)
	k.Store.Accept()
	f := func(edit func(*stored.Draft) error, wantEnded int) {
		t.Helper()
		if _, err := k.Stored.Change(t.Context(), stored.Change{Edit: edit}); err != nil {
			t.Fatal(err)
		}
		k.book.Delete(orders.Deletion{Tenant: "test", ID: 1, IsFinal: true}) // only the first one is stored
		if ended := k.book.EndDeleted(k.idOf); len(ended) != wantEnded {
			t.Errorf("orders end for %v, want %d deletions", ended, wantEnded)
		}
	}
	f(func(w *stored.Draft) error { _, err := w.Create("acme", 1, ""); return err }, 0)
	f(func(w *stored.Draft) error { w.Named("acme").Delete(); return nil }, 1)
}

func TestWarningOfUnreadEdits(t *testing.T) {
	dir := t.TempDir()
	lb, _ := twoSites(t, dir, "name,id\nacme,1\n")
	cfg, edits := lb.reloader.current.Load(), order.EditsFile(filepath.Join(dir, "tenants.csv"))
	os.Mkdir(edits, 0o700)
	for _, want := range []int{1, 0} {
		if lb.orders.endKeysRevokedUnheard(cfg); len(lb.orders.deletionWarnings()) != want {
			t.Errorf("%v, want %d", lb.orders.deletionWarnings(), want)
		}
		os.Remove(edits)
	}
}

// TestBegunRemovalEndsKeys only if the tenant is gone.
func TestBegunRemovalEndsKeys(t *testing.T) {
	dir := t.TempDir()
	lb, _ := twoSites(t, dir, "name,id\nkept,1\nnew,3\n")
	for name, id := range map[string]tenant.ID{"kept": 1, "gone": 2, "renamed": 3} {
		_, hash := tenant.NewKey()
		order.NoteEdit(filepath.Join(dir, "tenants.csv"), order.Edit{Tenants: []string{name}, Removed: []tenant.ID{id}, Ended: []string{hash.String()}, IsBegun: true})
		if lb.orders.endKeysMadeHere(); lb.orders.IsRevoked()(hash) != (name == "gone") {
			t.Errorf("the key of %s is revoked: %v", name, name != "gone")
		}
	}
}

// TestFinishedRemovalEndsKeys, also if another tenant has got the ID.
func TestFinishedRemovalEndsKeys(t *testing.T) {
	dir := t.TempDir()
	lb, _ := twoSites(t, dir, "name,id\nother,7\n")
	_, hash := tenant.NewKey()
	for _, isBegun := range []bool{true, false} {
		order.NoteEdit(filepath.Join(dir, "tenants.csv"), order.Edit{Tenants: []string{"acme"}, Removed: []tenant.ID{7}, Ended: []string{hash.String()}, IsBegun: isBegun})
	}
	if lb.orders.endKeysMadeHere(); !lb.orders.IsRevoked()(hash) {
		t.Error("the key is not revoked")
	}
}
