package order

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
)

type noDirectory struct{ Directory }

func (noDirectory) Drop(orders.Deletion) {}

func (noDirectory) DropOtherNames(Deletions) {}

func (noDirectory) IsCached() bool { return false }

func (noDirectory) KeysOnDisk(string) []tenant.KeyHash { return nil }

func (noDirectory) LookUpOtherNames(context.Context, string, []tenant.ID, ...string) error {
	return nil
}

func withDeletions(t *testing.T, d Directory) (*Env, *orders.Book) {
	return withDeletionsOn(t, d, nil)
}

func withDeletionsOn(t *testing.T, d Directory, disk store.Disk) (*Env, *orders.Book) {
	e := &Env{Store: store.New(store.Options{}), Directory: d}
	book := orders.NewBook(e.Store)
	e.Add(deletions(), moves())
	tenants, _ := tenant.NewResolver(tenant.Config{}, nil)
	var err error
	if e.Router, err = balancer.NewRouter(balancer.Config{Tenants: tenants}, balancer.Options{Orders: book}); err != nil {
		t.Fatal(err)
	}
	e.Store.Load(disk)
	return e, book
}

// slowDirectory lacks all names, and says so unless it is down.
type slowDirectory struct {
	noDirectory
	isDown bool
	asked  int
	broken string // it fails for this name
}

func (*slowDirectory) FormerIDs(name string) []tenant.ID { return []tenant.ID{tenant.ID(len(name))} }

func (d *slowDirectory) RequireMissing(_ context.Context, name string) error {
	if d.asked++; d.isDown || name == d.broken {
		return &Refusal{Status: http.StatusServiceUnavailable, Err: context.DeadlineExceeded}
	}
	return nil
}

func TestDeletionOfOtherSiteWaitsForDirectory(t *testing.T) {
	d := &slowDirectory{isDown: true}
	e, book := withDeletions(t, d)
	e.deleting.elsewhere = []orders.Deletion{{Tenant: "owl", ID: 13, At: 1000}, {Tenant: "acme", ID: 14, At: 2000}}
	if e.followOtherSites(t.Context()); d.asked != 1 || book.DeletedAt(nil, 3) != 0 {
		t.Errorf("while it is down: %d questions, deleted at %d", d.asked, book.DeletedAt(nil, 3))
	}
	d.isDown = false
	for range 2 {
		if e.followOtherSites(t.Context()); d.asked != 3 || book.DeletedAt(nil, 3) != 1000 || book.DeletedAt(nil, 4) != 2000 {
			t.Errorf("afterwards: %d questions, deleted at %d and %d", d.asked, book.DeletedAt(nil, 3), book.DeletedAt(nil, 4))
		}
	}
}

// TestDeletionOfOtherSiteWaitsThroughRestart: but one that is decided is not decided again, because the directory changes.
func TestDeletionOfOtherSiteWaitsThroughRestart(t *testing.T) {
	dir, at := t.TempDir(), time.Now().UnixMilli()
	f := func(isDown bool, asked int, deletedAt int64) {
		t.Helper()
		d, folder := &slowDirectory{isDown: isDown}, &store.Folder{Path: dir}
		defer folder.Close()
		e, book := withDeletionsOn(t, d, folder)
		defer e.Store.Save()
		if isDown { // it arrives now
			book.Delete(orders.Deletion{Tenant: "owl", ID: 13, At: at})
			book.Disown()
		}
		e.EndDeleted()
		if e.followOtherSites(t.Context()); d.asked != asked || book.DeletedAt(nil, 3) != deletedAt {
			t.Errorf("%d questions, deleted at %d; want %d, %d", d.asked, book.DeletedAt(nil, 3), asked, deletedAt)
		}
	}
	f(true, 1, 0)
	f(false, 1, at)
	f(false, 0, at)
}

// TestDeletionOfOtherSitePassesBrokenRow: a directory can fail for one name for ever.
func TestDeletionOfOtherSitePassesBrokenRow(t *testing.T) {
	e, book := withDeletions(t, &slowDirectory{broken: "owl"})
	e.deleting.elsewhere = []orders.Deletion{{Tenant: "owl", ID: 13, At: 1000}, {Tenant: "acme", ID: 14, At: 2000}}
	for range 2 {
		e.followOtherSites(t.Context())
	}
	if book.DeletedAt(nil, 3) != 0 || book.DeletedAt(nil, 4) != 2000 {
		t.Errorf("deleted at %d and %d", book.DeletedAt(nil, 3), book.DeletedAt(nil, 4))
	}
}

// forgetfulDirectory knows no former tenants.
type forgetfulDirectory struct{ slowDirectory }

func (*forgetfulDirectory) FormerIDs(string) []tenant.ID { return nil }

// TestDeletionOfOtherSiteWithSameID: it is decided before the cache forgets the tenant.
func TestDeletionOfOtherSiteWithSameID(t *testing.T) {
	live := tenant.NewLive(new(tenant.PlanNumbers))
	live.Put(&tenant.Entry{Name: "acme", ID: 14})
	e, book := withDeletions(t, &forgetfulDirectory{})
	tenants, _ := tenant.NewResolver(tenant.Config{}, live)
	e.Router, _ = balancer.NewRouter(balancer.Config{Tenants: tenants}, balancer.Options{Orders: book})
	book.Delete(orders.Deletion{Tenant: "acme", ID: 14, At: 1000})
	book.Disown()
	e.EndDeleted()
	live.Remove("acme")
	e.followOtherSites(t.Context())
	if e.EndDeleted(); !e.deleting.unfreed.Has(tenant.Who{ID: 14}) {
		t.Error("this site keeps what the tenant had")
	}
}

// fullDirectory has all names.
type fullDirectory struct{ slowDirectory }

func (*fullDirectory) RequireMissing(context.Context, string) error {
	return &Refusal{Status: http.StatusConflict, Err: context.Canceled}
}

// TestDeletionOfOtherSiteAfterNextTenant: it counts if the name has had the same ID here.
func TestDeletionOfOtherSiteAfterNextTenant(t *testing.T) {
	e, book := withDeletions(t, &fullDirectory{})
	e.deleting.elsewhere = []orders.Deletion{{Tenant: "owl", ID: 3, At: 1000}, {Tenant: "acme", ID: 14, At: 2000}}
	if e.followOtherSites(t.Context()); book.DeletedAt(nil, 3) != 1000 || book.DeletedAt(nil, 4)+book.DeletedAt(nil, 14) != 0 {
		t.Errorf("deleted at %d, %d and %d", book.DeletedAt(nil, 3), book.DeletedAt(nil, 4), book.DeletedAt(nil, 14))
	}
}

// TestOnlyKeptTenantIsSaidToStay: the directory can still have the name of one that is deleted here too.
func TestOnlyKeptTenantIsSaidToStay(t *testing.T) {
	var log strings.Builder
	e, book := withDeletions(t, &fullDirectory{})
	e.Log, e.deleting.elsewhere = zerolog.New(&log), []orders.Deletion{{Tenant: "owl", ID: 13, At: 1000}, {Tenant: "acme", ID: 14, At: 2000}}
	book.Delete(e.deleting.elsewhere[0]) // as EndDeleted does if the ID is the same
	if e.followOtherSites(t.Context()); strings.Contains(log.String(), "owl") || !strings.Contains(log.String(), "acme") {
		t.Error(&log)
	}
}

// TestFinalDeletion: it ends also an order that a load balancer gave later, and a repeat changes nothing.
func TestFinalDeletion(t *testing.T) {
	e, book := withDeletions(t, noDirectory{})
	later := store.Version{Number: time.Now().Add(time.Hour).UnixMilli()}
	for _, id := range []string{"7", "8"} {
		e.Table(Moves).Take(store.Elsewhere, store.Record{Key: id, Version: later, Value: encode(balancer.Move{Tenant: "acme", From: "a", To: "b"})})
	}
	final := orders.Deletion{Tenant: "acme", ID: 7, IsFinal: true}
	book.Delete(final)
	e.EndDeleted()
	at := book.DeletedAt(nil, 7)
	if at == 0 || e.Table(Moves).Get("7").IsOn() || !e.Table(Moves).Get("8").IsOn() {
		t.Errorf("deleted at %d, and the moves are %v", at, inEffect(e.Table(Moves)))
	}
	book.ForgetNames(time.Now().AddDate(0, 0, 8))
	if book.Delete(final); book.DeletedAt(nil, 7) != at {
		t.Error("a repeat has changed it")
	}
	if n := testing.AllocsPerRun(10, func() { book.DeletedAt(nil, 7) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// searchedDirectory notes for how many tenants each search of its cache was.
type searchedDirectory struct {
	noDirectory
	searches []int
}

func (d *searchedDirectory) DropOtherNames(gone Deletions) {
	d.searches = append(d.searches, len(gone))
}

// TestDeletionsShareOneSearch: a load balancer that was away can get thousands at once, and have a million cached tenants.
func TestDeletionsShareOneSearch(t *testing.T) {
	d := &searchedDirectory{}
	e, book := withDeletions(t, d)
	for i, name := range []string{"acme", "bolt", "cask"} {
		book.Delete(orders.Deletion{Tenant: name, ID: tenant.ID(i + 1)})
	}
	e.EndDeleted()
	e.EndDeleted()
	if len(d.searches) != 1 || d.searches[0] != 3 {
		t.Errorf("the searches were for %v tenants, want one for all", d.searches)
	}
}

type directoryWithLongID struct{ slowDirectory }

func (*directoryWithLongID) FormerIDs(string) []tenant.ID { return []tenant.ID{1<<60 + 1} }

func TestRoundedIDDeletesNothing(t *testing.T) {
	e, _ := withDeletions(t, new(directoryWithLongID))
	e.State = func() State { return Running }
	if _, err := (&Call{Context: t.Context(), Env: e}).deleteMissing("acme", 1<<60); StatusOf(err) != http.StatusConflict {
		t.Errorf("got %v", err)
	}
}
