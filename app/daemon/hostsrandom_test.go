package daemon

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/app/config"
	"jetway/app/hosts"
	"jetway/app/order"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/stored"
	"jetway/test/harness"
)

const sharedHost = "shop.acme.test"

// TestRandomHosts lets three tenants claim a host, give it up, get other names and go missing, while load balancers restart. After
// each step it compares them with the rules of hostowners.go and of package hosts.
func TestRandomHosts(t *testing.T) {
	harness.Thorough(t)
	for _, kind := range []string{"file", "file without IDs", "store", "database"} {
		t.Run(kind, func(t *testing.T) {
			harness.Play(t, harness.Scale(2, 300), func(t *testing.T, seed uint64) {
				time.Sleep(20 * 365 * 24 * time.Hour) // earlier times of files do not count
				w := newHostWorld(t, kind, seed)
				for range 30 {
					w.step()
				}
			})
		})
	}
}

// claimant is a tenant of the model.
type claimant struct {
	id                tenant.ID
	name              string
	claims, isMissing bool
	isNamesake        bool // another has had its first name
}

// hostModel is a directory and the DNS, and what must follow from them.
type hostModel struct {
	isFile, hasIDs bool
	tenants        []*claimant // in the order of the file
	cname, text    string      // of the DNS
	named          *claimant   // that has set them

	holder, owner *claimant // they differ while the holder is missing
	wasContested  bool      // since holder is that
	proved, last  *claimant // last stays when the proof ends
	provedName    string
}

func (m *hostModel) has(c *claimant) bool { return slices.Contains(m.tenants, c) && !c.isMissing }

// settle applies the rules after a change.
func (m *hostModel) settle() {
	listing := slices.DeleteFunc(slices.Clone(m.tenants), func(c *claimant) bool { return c.isMissing || !c.claims })
	switch {
	case slices.Contains(listing, m.holder):
		m.owner = m.holder
	case len(listing) == 0:
		m.owner = nil
	case !slices.Contains(listing, m.owner):
		m.owner = listing[0]
	}
	if m.holder != m.owner && (m.has(m.holder) || !m.wasContested) {
		m.holder, m.wasContested = m.owner, false
	}
	m.wasContested = m.wasContested || len(listing) > 1
	if p := m.proved; p != nil {
		isNameTaken := slices.ContainsFunc(m.tenants, func(c *claimant) bool { return c != p && !c.isMissing && c.name == m.provedName })
		if m.has(p) && p != m.owner || !m.has(p) && isNameTaken {
			m.proved = nil
		} else if m.has(p) {
			m.provedName = p.name
		}
	}
	if o := m.owner; o != nil && o == m.named && (m.text != "" || m.cname == o.name+".app.test") {
		m.proved, m.last, m.provedName = o, o, o.name
	}
}

// hostWorld has load balancers that run only what looks after hosts. With a file, the last one is at a site with other IDs.
type hostWorld struct {
	t      *testing.T
	kind   string
	random *rand.Rand
	peers  []*hostPeer
	log    []string
	lastID tenant.ID

	mu sync.Mutex // guards all below against the goroutines of load balancers
	hostModel
	leader *hostPeer
}

type hostPeer struct {
	*loadBalancer // nil: it is down
	dir, site     string
	cfg           *config.Config
	disk          memoryDisk
	stop          func()
}

type memoryDisk [][]byte

func (d *memoryDisk) Read(take func([]byte) error) bool {
	return !slices.ContainsFunc(*d, func(batch []byte) bool { return take(batch) != nil })
}

func (d *memoryDisk) Append(batch []byte) error {
	*d = append(*d, slices.Clone(batch))
	return nil
}
func (d *memoryDisk) Rewrite(int64, func(func()), iter.Seq[[]byte]) error { return nil }
func (d *memoryDisk) Problems() []string                                  { return nil }

func newHostWorld(t *testing.T, kind string, seed uint64) *hostWorld {
	w := &hostWorld{t: t, kind: kind, random: rand.New(rand.NewPCG(seed, 1))}
	w.isFile, w.hasIDs = strings.HasPrefix(kind, "file"), kind != "file without IDs"
	w.tenants = []*claimant{w.newClaimant(), w.newClaimant(), w.newClaimant()}
	for i := range 3 {
		p := &hostPeer{dir: t.TempDir(), stop: func() {}}
		if i == 2 && w.isFile {
			p.site = "far"
		}
		w.peers = append(w.peers, p)
		t.Cleanup(func() { p.stop() })
		w.configure(p)
		w.start(p)
		w.deliver(p)
	}
	return w
}

func (w *hostWorld) newClaimant() *claimant {
	w.lastID++
	return &claimant{id: w.lastID, name: fmt.Sprint("t", w.lastID)}
}

// These are the database. It also has the tenant "other", with a host, so that it never seems to have been emptied.

func (w *hostWorld) Lookup(_ context.Context, name string) (tenant.Entry, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range append([]*claimant{{id: 1000, name: "other"}}, w.tenants...) {
		if c.name == name && !c.isMissing {
			return tenant.Entry{Name: name, ID: c.id}, nil
		}
	}
	return tenant.Entry{}, tenant.ErrNotFound
}

func (w *hostWorld) LookupHost(_ context.Context, host string) (tenant.OwnHost, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	name := "other"
	if host == sharedHost && w.owner == nil {
		return tenant.OwnHost{}, tenant.ErrNotFound
	} else if host == sharedHost {
		name = w.owner.name
	}
	return tenant.OwnHost{Host: host, Tenant: name, Target: name + ".app.test"}, nil
}

func (w *hostWorld) Close() error { return nil }

func (w *hostWorld) must(err error) {
	if w.t.Helper(); err != nil {
		w.t.Fatalf("%v, after:\n%s", err, strings.Join(w.log, "\n"))
	}
}

func (w *hostWorld) writeFile(p *hostPeer) {
	text := "name,id,hosts\nother,1000,\n"
	if !w.hasIDs {
		text = "name,hosts\nother,\n"
	}
	for _, c := range w.tenants {
		id, hosts := fmt.Sprint(c.id+tenant.ID(len(p.site)), ","), ""
		if !w.hasIDs {
			id = ""
		}
		if c.claims {
			hosts = sharedHost + "=" + c.name + ".app.test"
		}
		if !c.isMissing {
			text += c.name + "," + id + hosts + "\n"
		}
	}
	file := filepath.Join(p.dir, "tenants.csv")
	os.Remove(file) // some file systems are slow to overwrite one
	w.must(os.WriteFile(file, []byte(text), 0o600))
	w.must(os.Chtimes(file, time.Now(), time.Now()))
}

func (w *hostWorld) configure(p *hostPeer) {
	directory := "file: tenants.csv, max_shrink: 100%"
	switch w.writeFile(p); w.kind {
	case "store":
		directory = "store: true"
	case "database":
		directory = "ttl: 3s, negative_ttl: 1s, entries: 1000, http: {url: 'http://127.0.0.1:1/{tenant}', hosts_url: 'http://127.0.0.1:1/hosts/{host}'}"
	}
	file := filepath.Join(p.dir, "loadbalancer.conf")
	w.must(os.WriteFile(file, fmt.Appendf(nil, `loadbalancer: {listeners: [{address: ':8280'}], state_dir: %q}
tenants: {identify: [{host: '{tenant}.app.test'}], own_hosts: {proof: true}, directory: {%s}}
services: {app: {hosts: ['*.app.test'], domains: {d: {}}}}`, p.dir, directory), 0o600))
	var err error
	p.cfg, err = config.Load(file)
	w.must(err)
}

func (w *hostWorld) reload(p *hostPeer) {
	w.must(p.reloader.changeLocked(&change{old: p.cfg, next: p.cfg}, true))
}

func (w *hostWorld) start(p *hostPeer) {
	w.writeFile(p)
	lb, err := newOffline(p.cfg)
	w.must(err)
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	p.loadBalancer, p.stop = lb, func() {
		cancel()
		running.Wait()
	}
	lb.tenants.site = func() string { return p.site }
	lb.hosts.Leads = func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.leader == p || p.site != ""
	}
	lb.hosts.Inspect = func(_ context.Context, _ *hosts.Config, q hosts.Question) hosts.Finding {
		w.mu.Lock()
		defer w.mu.Unlock()
		return hosts.Finding{IsProof: q.Host == "other.test" || q.CNAMEProves && q.CNAME == w.cname || q.Text == w.text}
	}
	if u := lb.tenants.current(); u.source != nil {
		u.source = w
		lb.tenants.addCaches(u, &tenantDirectory{})
		w.reload(p)
		running.Go(func() { u.cache.Run(ctx) })
		running.Go(func() { u.hostCache.Run(ctx) })
		lb.hosts.Directory.Claim("other.test")
	}
	lb.orders.book.UseStore(w.kind == "store")
	lb.orders.Store.Read(&p.disk)
	keep := lb.tenants.restoreOwners(lb.tenants.current().list, p.cfg, p.dir)
	w.exchange()
	keep()
	running.Go(func() { lb.hosts.Run(ctx) })
}

func (w *hostWorld) shutDown(p *hostPeer) {
	p.stop()
	w.must(p.orders.Store.Save())
	if file := filepath.Join(p.dir, "tenants.csv"); w.isFile {
		os.Remove(filepath.Join(p.dir, "last-tenants.csv"))
		w.must(os.Rename(file, filepath.Join(p.dir, "last-tenants.csv")))
	}
	p.loadBalancer = nil
}

// deliver gives a load balancer the present tenants.
func (w *hostWorld) deliver(p *hostPeer) {
	if w.isFile {
		w.writeFile(p)
		w.reload(p)
	} else if w.kind == "store" {
		_, err := p.orders.Stored.Change(w.t.Context(), stored.Change{Edit: w.edit})
		w.must(err)
	}
}

func (w *hostWorld) edit(d *stored.Draft) (err error) {
	for id := range w.lastID {
		at := slices.IndexFunc(w.tenants, func(c *claimant) bool { return c.id == id+1 })
		t := d.WithID(id + 1)
		if at < 0 {
			if t.Exists() {
				t.Delete()
			}
			continue
		}
		c, target := w.tenants[at], ""
		if !t.Exists() {
			if t, err = d.Create(c.name, c.id, ""); err != nil {
				return err
			}
		}
		if t.Rename(c.name); c.claims {
			target = c.name + ".app.test"
		}
		t.SetHost(sharedHost, target)
	}
	return nil
}

// running returns the load balancers that are not down.
func (w *hostWorld) running() []*hostPeer {
	return slices.DeleteFunc(slices.Clone(w.peers), func(p *hostPeer) bool { return p.loadBalancer == nil })
}

func (w *hostWorld) exchange() {
	for _, from := range w.running() {
		for _, to := range w.running() {
			if to.tenants.copyOwners(from.tenants); from.site == to.site {
				to.hosts.ProofTable.Take(store.Elsewhere, slices.Collect(from.hosts.ProofTable.All())...)
				to.hosts.Table.Take(store.Elsewhere, slices.Collect(from.hosts.Table.All())...)
			}
		}
	}
}

// change changes one or two things in the directory, or the DNS.
func (w *hostWorld) change(visited *hostPeer) {
	i := w.random.IntN(len(w.tenants))
	if w.owner != nil && w.random.IntN(2) == 0 {
		i = slices.Index(w.tenants, w.owner)
	}
	c := w.tenants[i]
	rename := func() {
		if first := fmt.Sprint("t", c.id); !w.hasIDs {
			w.tenants[i] = w.newClaimant()
			c, w.tenants[i].claims = w.tenants[i], c.claims
		} else if c.name != first {
			c.name = first
		} else {
			c.name = fmt.Sprint("new", c.id)
		}
	}
	toggle := func() {
		c.claims = !c.claims
		for _, other := range w.tenants { // only a file can have two claims
			other.claims = other.claims && (other == c || w.isFile || !c.claims)
		}
	}
	switch n := w.random.IntN(16); {
	case c.isMissing:
		if c.isMissing = false; n < 4 {
			toggle()
		} else if n < 8 && w.isFile { // a database cannot tell that from a rename that gives the host up
			rename()
		}
	case n < 3 && w.owner != nil:
		w.named, w.cname, w.text = w.owner, w.owner.name+".app.test", ""
		if w.owner.isNamesake || n == 0 {
			w.cname, w.text = "", w.textFor(visited)
		}
	case n < 5:
		w.named, w.cname, w.text = nil, "", ""
	case n < 9:
		toggle()
	case n < 11:
		rename()
	case n < 12:
		if c.claims || w.kind != "database" { // it cannot tell the return of a name with its host from that of a missing tenant
			rename()
		}
		toggle()
	case n < 14:
		c.isMissing = w.kind != "store"
	case n < 15 && !w.hasIDs:
		w.hasIDs, w.named, w.cname, w.text = true, nil, "", ""
		for _, c := range w.tenants {
			c.isMissing = false
		}
	case n < 15 && (c == w.last || c != w.named): // Jetway cannot know that any other has had the name
		next := w.newClaimant()
		next.name, next.claims, next.isNamesake = c.name, c.claims, true
		if c == w.named && w.cname != "" {
			next.name = strings.TrimSuffix(w.cname, ".app.test")
		}
		if w.tenants[i] = next; w.owner == c && next.name == c.name { // it can be the same with another ID, so it comes before the first line
			w.owner = next
		}
	default:
		w.tenants = append(slices.Delete(w.tenants, i, i+1), c)
	}
}

// textFor returns the TXT record that a load balancer asks of the owner.
func (w *hostWorld) textFor(p *hostPeer) string {
	who := tenant.Who{ID: w.owner.id}
	if !w.hasIDs {
		who = p.router.Table().Tenants().WhoHas(w.owner.name)
	}
	records := p.hosts.Status(&hosts.Claim{Host: sharedHost, Tenant: w.owner.name, Who: who, Target: "app.test"}).Records
	return records[slices.IndexFunc(records, func(r hosts.Record) bool { return r.Type == "TXT" })].Value
}

func (w *hostWorld) step() {
	p, what := w.peers[w.random.IntN(len(w.peers))], ""
	near := func() []*hostPeer {
		return slices.DeleteFunc(w.running(), func(p *hostPeer) bool { return p.site != "" })
	}
	var returns *hostPeer                          // after the change
	mayForget := w.kind != "store" && p.site == "" // one of each site knows the previous tenants
	switch n := w.random.IntN(8); {
	case p.loadBalancer == nil:
		returns, what = p, "returns"
	case n > 2 || p.site == "" && len(near()) == 1:
	case n == 0 && mayForget:
		w.shutDown(p)
		what = "stays down"
	case n == 1 && mayForget:
		w.shutDown(p)
		os.Remove(filepath.Join(p.dir, "last-tenants.csv"))
		returns, p.disk, what = p, nil, "is replaced"
	default:
		w.shutDown(p)
		returns, what = p, "restarts"
	}
	candidates := near()
	visited := candidates[w.random.IntN(len(candidates))]

	w.mu.Lock()
	w.leader = candidates[0]
	w.change(visited)
	provedBefore, holderBefore := w.proved, w.holder
	w.settle()
	w.mu.Unlock()
	for _, p := range w.peers { // one that has not seen this would give the host back to the missing tenant, and all would follow
		if p.loadBalancer == nil && holderBefore != nil && w.holder != holderBefore && !w.has(holderBefore) {
			os.Remove(filepath.Join(p.dir, "last-tenants.csv"))
		}
	}
	line := fmt.Sprintf("IDs %v, DNS %q%.3s:", w.hasIDs, w.cname, w.text)
	for _, c := range w.tenants {
		line += fmt.Sprintf(" %s/%d%s%s", c.name, c.id, map[bool]string{true: "+host"}[c.claims], map[bool]string{true: "(missing)"}[c.isMissing])
	}
	w.log = append(w.log, fmt.Sprintf("%s; %d is visited; %d %s", line, slices.Index(w.peers, visited), slices.Index(w.peers, p), what))

	for _, i := range w.random.Perm(len(w.peers)) {
		if p := w.peers[i]; p == returns {
			w.start(p)
			w.deliver(p)
		} else if p.loadBalancer != nil {
			w.deliver(p)
		}
		time.Sleep(100 * time.Millisecond)
		w.exchange()
	}
	serves := func(p *hostPeer) string {
		name, _, _ := p.tenantOfHost(sharedHost, netip.Addr{})
		return name
	}
	wait := func(seconds int) {
		for range seconds {
			serves(visited) // so only this one's cache is sure to be fresh
			time.Sleep(time.Second)
			w.exchange()
		}
	}
	wait(8)
	if c, _ := visited.hosts.Directory.Claim(sharedHost); c != nil && (w.proved != provedBefore || w.random.IntN(2) == 0) {
		w.must(visited.hosts.CheckNow(w.t.Context(), c))
	} else if c == nil && w.kind == "database" { // what "check now" does before it responds with 404
		visited.orders.Store.Ask(w.t.Context(), store.Question{Topic: order.HostTopic, Body: []byte(sharedHost)})
	}
	wait(6)

	var owner, served string
	if w.owner != nil {
		if owner = w.owner.name; w.proved == w.owner {
			served = owner
		}
	}
	for i, p := range w.peers {
		if p.loadBalancer == nil || w.kind == "database" && p != visited {
			continue
		}
		var got string
		if c, _ := p.hosts.Directory.Claim(sharedHost); c != nil {
			got = c.Tenant
		}
		if got != owner || p.site == "" && serves(p) != served {
			w.must(fmt.Errorf("at %d the owner is %q and the host serves %q; expected %q and %q", i, got, serves(p), owner, served))
		}
	}
}
