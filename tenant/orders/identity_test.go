package orders

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"

	"jetway/internal/store"
	"jetway/tenant"
)

// directoryOf returns a directory such as "acme=1 bolt".
func directoryOf(text string) *tenant.Resolver {
	var entries []tenant.Entry
	for _, entry := range strings.Fields(text) {
		name, text, _ := strings.Cut(entry, "=")
		id, _ := strconv.Atoi(text)
		entries = append(entries, tenant.Entry{Name: name, ID: tenant.ID(id)})
	}
	list, _ := tenant.NewList(entries, nil)
	tenants, _ := tenant.NewResolver(tenant.Config{}, list)
	return tenants
}

// TestWhoseOrders plays changes of the directory. Each step is a directory such as "acme=1 bolt", an order, or the tenants
// that must be suspended now. A question mark stands for a question in the status.
func TestWhoseOrders(t *testing.T) {
	f := func(steps ...string) {
		t.Helper()
		s := store.New(store.Options{})
		s.Handle(Topic, func(context.Context, []byte) ([]byte, error) { return []byte("{}"), nil })
		d, tenants := Desk{NewBook(s)}, (*tenant.Resolver)(nil)
		for _, step := range steps {
			verb, name, _ := strings.Cut(step, " ")
			o := Order{Tenant: name}
			if tenants != nil {
				found := tenants.Peek(name)
				o.TenantID = found.Identity()
			}
			switch verb {
			case "suspend", "activate":
				d.SetState(t.Context(), o, State{State: map[string]tenant.State{"suspend": tenant.Suspended}[verb]})
			case "keep", "drop":
				d.Clarify(t.Context(), o, verb == "keep")
			case "want":
				var got []string
				for _, name := range []string{"acme", "bolt"} {
					if found := tenants.Peek(name); d.Book.Of(found.Name(), found.Identity()).StateIn("app").State == tenant.Suspended {
						got = append(got, name)
					}
				}
				if got := strings.Join(got, " ") + strings.Repeat("?", len(d.Book.Doubts())); got != name {
					t.Errorf("%q: %q is %q", steps, step, got)
				}
			default:
				tenants = directoryOf(step)
				d.Book.Review(Directory{Tenants: tenants, HasChanged: true, WasRemoved: func(id tenant.ID) bool { return id == 66 }})
			}
		}
	}
	f("acme=1", "suspend acme", "bolt=1", "want bolt", "acme=1", "want acme")
	f("acme=1 bolt=2", "suspend acme", "acme=2 bolt=1", "want bolt")
	f("acme=1", "suspend acme", "bolt=1 acme=7", "want bolt")
	f("acme=1", "suspend acme", "core=3", "want acme", "acme=1", "want acme", "acme=2", "want acme?")
	f("acme=1", "suspend acme", "core=3", "acme=2", "want ", "acme=1", "want acme")
	f("acme=66", "suspend acme", "acme=2", "want ")
	f("acme=1", "suspend acme", "acme=2", "want acme?", "keep acme", "want acme", "bolt=2", "want bolt")
	f("acme=1", "suspend acme", "acme=2", "drop acme", "want ", "acme=2", "want ")
	f("acme=1", "suspend acme", "acme=2", "activate acme", "acme=2", "want ", "acme=1", "want ")
	f("acme=1", "suspend acme", "acme", "want acme?", "keep acme", "want acme")
	f("acme", "suspend acme", "acme=1", "want acme", "bolt=1 acme=2", "want bolt")
	f("acme", "suspend acme", "core", "acme=1", "want ")
	f("core=3", "suspend acme", "want acme", "acme=1", "bolt=1 acme=2", "want bolt") // its ID was not known
	f("acme=1", "suspend acme", "core=3", "activate acme", "acme=1", "want ")
}

// TestEarlierReleaseAndNamesake: a release that knows only names gives the orders of a removed tenant to no new one.
func TestEarlierReleaseAndNamesake(t *testing.T) {
	b := NewBook(store.New(store.Options{}))
	r := &Record{Tenant: "bolt", ChangedAt: 1, States: map[string]State{"": {Number: 5, State: tenant.Suspended}}}
	b.Merge(func(string) tenant.ID { return 1 }, r)
	b.rename(b.table.Get(keyOfID+"1"), "bolt", true)
	if b.Merge(func(string) tenant.ID { return 2 }, r); b.Get("bolt", 2).InEffect() {
		t.Errorf("%+v", b.Get("bolt", 2))
	}
}

// TestSitesWithOtherIDs: each site follows its own directory, and has the orders of both.
func TestSitesWithOtherIDs(t *testing.T) {
	eu, us := NewBook(store.New(store.Options{})), NewBook(store.New(store.Options{}))
	eu.SetSites("eu", nil)
	us.SetSites("us", nil)
	ids := map[*Book]map[string]tenant.ID{eu: {"bolt": 2}, us: {"bolt": 3, "core": 2}}
	order := func(b *Book, name string, number int64, state tenant.State) {
		b.table.Take(store.Here, b.writes(name, ids[b][name], &Record{ChangedAt: number, States: map[string]State{"": {Number: number, State: state}}}, false)...)
		for _, way := range [][2]*Book{{eu, us}, {us, eu}, {eu, us}, {us, eu}} {
			way[1].table.Take(store.OtherSite, slices.Collect(way[0].table.All())...)
			way[1].CopyArrived(func(name string) tenant.ID { return ids[way[1]][name] })
		}
	}
	expect := func(b *Book, name string, want tenant.State) {
		t.Helper()
		if got := b.Get(name, ids[b][name]).StateIn("").State; got != want {
			t.Errorf("%s at %s is %s, want %s", name, b.site(), got, want)
		}
	}
	order(eu, "bolt", 1, tenant.Suspended)
	expect(us, "bolt", tenant.Suspended)
	expect(us, "core", tenant.Active)

	ids[eu] = map[string]tenant.ID{"volt": 2, "bolt": 9}
	eu.rename(eu.table.Get("id/2@eu"), "volt", false)
	order(us, "core", 2, tenant.ReadOnly)
	expect(eu, "volt", tenant.Suspended)
	expect(eu, "bolt", tenant.Active)
	expect(us, "bolt", tenant.Suspended)

	ids[us] = map[string]tenant.ID{"volt": 3, "bolt": 4, "core": 2}
	us.rename(us.table.Get("id/3@us"), "volt", false)
	order(eu, "bolt", 3, tenant.Maintenance)
	order(us, "volt", 4, tenant.ReadOnly)
	for _, b := range []*Book{eu, us} {
		expect(b, "volt", tenant.ReadOnly)
		expect(b, "bolt", tenant.Maintenance)
	}
	if name := []byte("bolt"); testing.AllocsPerRun(10, func() { us.Of(name, 4) }) > 0 {
		t.Error("a lookup allocates")
	}
}

// TestSiteWithoutRecord: the orders of two other sites count by the name, also if one of those has removed the tenant.
func TestSiteWithoutRecord(t *testing.T) {
	b := NewBook(store.New(store.Options{}))
	b.SetSites("ap", nil)
	for key, other := range map[string]string{"id/2@eu": "id/3@us", "id/3@us": "id/2@eu"} {
		r := &Record{Tenant: "bolt", ChangedAt: 1, Identity: Identity{ID: 2, IsGone: true, Links: other}, States: map[string]State{"": {Number: 1, State: tenant.Suspended}}}
		b.table.Take(store.OtherSite, r.stored(key))
	}
	if !b.Get("bolt", 7).InEffect() || b.Get("core", 2).InEffect() {
		t.Errorf("bolt has %+v, and core %+v", b.Get("bolt", 7), b.Get("core", 2))
	}
}

// TestNamesakeAmongOthers: a new tenant with an old name begins clean, whatever peers and other sites still think.
func TestNamesakeAmongOthers(t *testing.T) {
	var a, b *Book
	review := func(b *Book, directory string, hasChanged bool) {
		b.Review(Directory{Tenants: directoryOf(directory), HasChanged: hasChanged})
	}
	tell := func(from, to *Book) {
		to.table.Take(store.Elsewhere, slices.Collect(from.table.All())...)
		to.CopyArrived(func(string) tenant.ID { return 1 })
	}
	begin := func(sites ...string) {
		a, b = NewBook(store.New(store.Options{})), NewBook(store.New(store.Options{}))
		if len(sites) > 0 {
			a.SetSites(sites[0], sites)
			b.SetSites(sites[1], sites)
		}
		a.Merge(func(string) tenant.ID { return 1 }, &Record{Tenant: "bolt", ChangedAt: 1, States: map[string]State{"": {Number: 1, State: tenant.Suspended}}})
		tell(a, b)
		tell(b, a)
	}
	expect := func(what string, b *Book, name string, id tenant.ID, want bool) {
		t.Helper()
		if got := b.Get(name, id).InEffect(); got != want {
			t.Errorf("%s: %s=%d is suspended: %v", what, name, id, got)
		}
	}

	begin()
	review(a, "volt=1 bolt=2", true)
	tell(a, b)
	review(b, "bolt=1 core=3", true)
	tell(b, a)
	expect("a peer has edited its old file", a, "bolt", 2, false)
	expect("a peer has edited its old file", a, "volt", 1, true)

	begin("eu", "us")
	review(a, "core=3", true)
	review(b, "bolt=2", true)
	expect("only the ID is new", b, "bolt", 2, true)
	tell(a, b)
	review(b, "bolt=2", false)
	expect("the site was away during the removal", b, "bolt", 2, false)

	for _, sites := range [][]string{{""}, {"europe", "us"}} {
		begin("eu", "us")
		a.SetSites(sites[0], sites[:len(sites)/2*2])
		review(a, "volt=1", true)
		expect("the site has another name", a, "volt", 1, true)
		review(a, "core=3", true)
		review(a, "bolt=2 volt=4", true)
		expect("the site has another name", a, "bolt", 2, false)
		expect("the site has another name", a, "volt", 4, false)
	}
}
