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
	b.rename(b.table.Get(b.newKey(1)), "bolt", true)
	if b.Merge(func(string) tenant.ID { return 2 }, r); b.Get("bolt", 2).InEffect() {
		t.Errorf("%+v", b.Get("bolt", 2))
	}
}

// TestSitesWithOtherIDs: each site follows its own directory, and has the orders of both.
func TestSitesWithOtherIDs(t *testing.T) {
	eu, us := NewBook(store.New(store.Options{})), NewBook(store.New(store.Options{}))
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
			t.Errorf("%s at %s is %s, want %s", name, b.tags(), got, want)
		}
	}
	order(eu, "bolt", 1, tenant.Suspended)
	expect(us, "bolt", tenant.Suspended)
	expect(us, "core", tenant.Active)

	ids[eu] = map[string]tenant.ID{"volt": 2, "bolt": 9}
	eu.rename(eu.table.Get(eu.newKey(2)), "volt", false)
	order(us, "core", 2, tenant.ReadOnly)
	expect(eu, "volt", tenant.Suspended)
	expect(eu, "bolt", tenant.Active)
	expect(us, "bolt", tenant.Suspended)

	ids[us] = map[string]tenant.ID{"volt": 3, "bolt": 4, "core": 2}
	us.rename(us.table.Get(us.newKey(3)), "volt", false)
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
	for key, other := range map[string]string{"id/2@eu": "id/3@us", "id/3@us": "id/2@eu"} {
		r := &Record{Tenant: "bolt", ChangedAt: 1, Identity: Identity{ID: 2, IsGone: true, Links: other}, States: map[string]State{"": {Number: 1, State: tenant.Suspended}}}
		b.table.Take(store.OtherSite, r.stored(key))
	}
	if !b.Get("bolt", 7).InEffect() || b.Get("core", 2).InEffect() {
		t.Errorf("bolt has %+v, and core %+v", b.Get("bolt", 7), b.Get("core", 2))
	}
}

// place is a load balancer with its directory.
type place struct {
	*Book
	tenants *tenant.Resolver
	at      int64 // see Directory.At
}

func newPlace(directory string) *place {
	return &place{Book: NewBook(store.New(store.Options{})), tenants: directoryOf(directory)}
}

func (p *place) idOf(name string) tenant.ID {
	f := p.tenants.Peek(name)
	return f.Identity()
}

func (p *place) use(directory string) {
	p.tenants = directoryOf(directory)
	p.Review(Directory{Tenants: p.tenants, At: p.at, HasChanged: true})
}

func (p *place) order(name string, number int64, state tenant.State) {
	p.table.Take(store.Here, p.writes(name, p.idOf(name), &Record{ChangedAt: number, States: map[string]State{"": {Number: number, State: state}}}, false)...)
}

// meet exchanges the records, as peers or as sites.
func meet(a, b *place, arePeers bool) {
	for _, way := range [][2]*place{{a, b}, {b, a}, {a, b}, {b, a}} {
		from, to := way[0], way[1]
		if arePeers {
			to.tagTable.Take(store.Elsewhere, slices.Collect(from.tagTable.All())...)
			to.formerNames.Take(store.Elsewhere, slices.Collect(from.formerNames.All())...)
		}
		to.table.Take(store.Elsewhere, slices.Collect(from.table.All())...)
		to.CopyArrived(to.idOf)
		to.Review(Directory{Tenants: to.tenants, At: to.at})
	}
}

// expect checks the states of tenants, such as "bolt=suspended". Reading them must not allocate.
func (p *place) expect(t *testing.T, states string) {
	t.Helper()
	for entry := range strings.FieldsSeq(states) {
		name, want, _ := strings.Cut(entry, "=")
		text, id := []byte(name), p.idOf(name)
		if got := p.Of(text, id).StateIn("").State.String(); got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
		if testing.AllocsPerRun(100, func() { p.Of(text, id) }) > 0 { // one run would also count those of other goroutines
			t.Errorf("reading %s allocates", name)
		}
	}
}

func TestPeerEditsItsOldFile(t *testing.T) {
	a, b := newPlace("bolt=1"), newPlace("bolt=1")
	a.order("bolt", 10, tenant.Suspended)
	a.use("volt=1 bolt=2")
	meet(a, b, true)
	b.use("bolt=1 core=3")
	meet(a, b, true)
	a.expect(t, "volt=suspended bolt=active")
}

func TestPeersBeginApart(t *testing.T) {
	for range 20 { // their tags are random
		a, b := newPlace("bolt=1 core=2"), newPlace("bolt=1 core=2")
		a.order("bolt", 10, tenant.ReadOnly)
		b.order("bolt", 20, tenant.Suspended)
		b.order("core", 10, tenant.ReadOnly)
		meet(a, b, true)
		a.use("volt=1 more=2 bolt=3")
		b.use("volt=1 more=2 bolt=3")
		meet(a, b, true)
		a.expect(t, "volt=suspended more=read-only bolt=active")
		a.order("volt", 30, tenant.Active)
		meet(a, b, true)
		b.expect(t, "volt=active more=read-only bolt=active")
	}
}

func TestInstallationsBecomeSites(t *testing.T) {
	a, b := newPlace("bolt=1 core=2"), newPlace("core=1 bolt=2")
	a.order("bolt", 10, tenant.Suspended)
	b.order("core", 20, tenant.ReadOnly)
	meet(a, b, false)
	a.expect(t, "bolt=suspended core=read-only")
	b.expect(t, "bolt=suspended core=read-only")
}

// TestSiteLosesItsFolder: nobody updates its former records, and no namesake gets them.
func TestSiteLosesItsFolder(t *testing.T) {
	a, b := newPlace("bolt=1"), newPlace("bolt=1")
	a.order("bolt", 10, tenant.Suspended)
	meet(a, b, false)
	a = newPlace("bolt=1")
	meet(a, b, false)
	a.expect(t, "bolt=suspended")
	b.order("bolt", 20, tenant.ReadOnly)
	meet(a, b, false)
	for _, p := range []*place{a, b} {
		p.use("volt=1 bolt=2")
		meet(a, b, false)
		p.expect(t, "volt=read-only bolt=active")
	}
}

// TestEarlierReleaseAndRename: it keeps the orders under the former name, and gets their ends when a new tenant has that.
func TestEarlierReleaseAndRename(t *testing.T) {
	p := newPlace("bolt=1")
	p.order("bolt", 10, tenant.Suspended)
	theirs := p.Get("bolt", 1)
	p.use("volt=1")
	p.Merge(p.idOf, theirs)
	upgraded := newPlace("volt=1")
	upgraded.Merge(upgraded.idOf, theirs)
	meet(p, upgraded, true)
	p.use("volt=1 bolt=2")
	if theirs = theirs.Merged(p.OfEarlierTenants("bolt", 2)); theirs.InEffect() {
		t.Errorf("the earlier release has %+v", theirs)
	}
	p.expect(t, "volt=suspended bolt=active")
	p.use("bolt=1")
	if ends := p.OfEarlierTenants("bolt", 1); len(ends.States) > 0 {
		t.Errorf("the tenant would lose its own orders: %+v", ends)
	}
}

// TestNewSiteAndNamesake: one that has never seen the removed tenant gives its orders to no new one.
func TestNewSiteAndNamesake(t *testing.T) {
	for directory, want := range map[string]string{"bolt=2": "active", "bolt=7": "active", "bolt=1": "suspended"} {
		a, gone, b := newPlace("bolt=1"), newPlace("bolt=1"), newPlace(directory)
		a.order("bolt", 10, tenant.Suspended)
		meet(a, gone, false)
		a.use("core=3")
		a.use("bolt=2")
		meet(a, b, false)
		b.expect(t, "bolt="+want)
		a.expect(t, "bolt=active")
	}
}

// TestNewSiteMeetsOneWithoutRecord: that one has seen the tenant gone, and is the first to tell of its successor.
func TestNewSiteMeetsOneWithoutRecord(t *testing.T) {
	a, b, c := newPlace("bolt=1"), newPlace("core=3"), newPlace("bolt=7")
	a.order("bolt", 10, tenant.Suspended)
	a.use("core=3")
	meet(a, b, false)
	b.use("bolt=2")
	meet(b, c, false)
	b.expect(t, "bolt=active")
	c.expect(t, "bolt=active")
}

// TestRenameWhileWaiting: what has come from another site during the start follows a rename.
func TestRenameWhileWaiting(t *testing.T) {
	s := store.New(store.Options{HasOthers: true})
	a, b := newPlace("bolt=1"), &place{Book: NewBook(s), tenants: directoryOf("bolt=2")}
	s.Load(nil)
	a.order("bolt", 10, tenant.Suspended)
	meet(a, b, false)
	if b.expect(t, "bolt=suspended"); len(b.tags()) > 0 {
		t.Error("it has not waited for its peers")
	}
	b.CopyPutOff(b.idOf)
	b.use("volt=2 bolt=3")
	b.expect(t, "volt=suspended bolt=active")
}

func TestReviewOfNewNameFreesOldOne(t *testing.T) {
	p := newPlace("bob=1")
	p.order("bob", 1, tenant.Suspended)
	p.Review(Directory{Tenants: directoryOf("bob2=1 bob=2"), At: 1, HasChanged: true, Only: "bob2"})
	if renamed, next := p.Of([]byte("bob2"), 1).InEffect(), p.Of([]byte("bob"), 2).InEffect(); !renamed || next {
		t.Errorf("orders of the renamed tenant: %v; of the new one: %v", renamed, next)
	}
}
