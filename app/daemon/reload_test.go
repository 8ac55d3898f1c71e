package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/app/release"
	"jetway/app/standby"
	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/gossip"
	"jetway/internal/files"
	"jetway/internal/store"
	"jetway/proxy/filter"
	"jetway/test/harness"
)

// fakeServer only records its calls.
type fakeServer struct {
	err       error
	committed int
	aborted   int
}

func (s *fakeServer) prepare(*change) (commit, abort func(), err error) {
	if s.err != nil {
		return nil, nil, s.err
	}
	return func() { s.committed++ }, func() { s.aborted++ }, nil
}

// reloadFixture is a reloader with a file in its own directory.
type reloadFixture struct {
	*reloader
	t      *testing.T
	path   string
	lb     *loadBalancer
	server *fakeServer
	log    bytes.Buffer
}

const reloadConf = `loadbalancer:
  name: lb1
  listeners: [{name: http, address: "127.0.0.1:0"}]
membership:
  gossip: {bind: "127.0.0.1:7946", join: ["127.0.0.1:7956"]}
  static: [{id: w1, domain: d, host: 10.0.0.1, http: 80}]
tenants: {directory: {file: tenants.csv}}
services:
  app: {domains: {d: {tenant_range: "*", hosts: [a.example.com]}}}
`

func newReloadFixture(t *testing.T) *reloadFixture {
	t.Helper()
	f := &reloadFixture{t: t, path: filepath.Join(t.TempDir(), "lb.conf"), server: &fakeServer{}}
	f.write("tenants.csv", "acme.com,7\n")
	f.write("lb.conf", reloadConf)
	cfg, err := config.Load(f.path)
	if err != nil {
		t.Fatal(err)
	}
	known := newTenants(zerolog.Nop())
	book, err := known.prepare(cfg)
	if err != nil {
		t.Fatal(err)
	}
	known.commit(book)
	routing, err := known.routingConfig(cfg, book)
	if err != nil {
		t.Fatal(err)
	}
	router, err := balancer.NewRouter(routing, balancer.Options{NewConnPool: func(*balancer.Endpoint) io.Closer { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	f.lb = &loadBalancer{router: router, filters: filter.NewSet(zerolog.Nop()), members: discovery.NewMembership(router, discovery.DNSConfig{}, zerolog.Nop())}
	alone, _ := standby.New(standby.Config{}, standby.OwnIdentity{}, standby.Options{}, zerolog.Nop()) // only keys can fail
	f.lb.releases = release.New(release.Options{Router: router, Peers: alone, Store: store.New(store.Options{Self: func() store.Balancer { return store.Balancer{} }})})
	f.reloader = newReloader(cfg, files.NewWatcher(), zerolog.New(&f.log))
	f.tenants = known
	known.router = router
	f.components = []component{{prepare: known.prepareChange}, {prepare: f.lb.prepareRoutes}, {prepare: f.server.prepare}}
	f.lb.members.SetStatic(cfg.StaticMembers)
	return f
}

func (f *reloadFixture) write(name, text string) {
	f.t.Helper()
	if err := os.WriteFile(filepath.Join(filepath.Dir(f.path), name), []byte(text), 0o600); err != nil {
		f.t.Fatal(err)
	}
}

// table describes the routing table.
func (f *reloadFixture) table() string {
	var out []string
	for _, c := range f.lb.router.Table().Clusters() {
		out = append(out, fmt.Sprint(c.Config.Key, c.Config.Hosts))
	}
	for _, u := range f.lb.router.Table().Upstreams() {
		out = append(out, u.Member().ID)
	}
	return strings.Join(out, " ")
}

func TestReloadIsAllOrNothing(t *testing.T) {
	harness.Thorough(t)
	f := func(problem, table string, pairs ...string) {
		t.Helper()
		r := newReloadFixture(t)
		before := r.table()
		r.write("lb.conf", strings.NewReplacer(pairs...).Replace(reloadConf))
		err := r.reload("test")
		if problem == "" {
			if err != nil || r.server.committed != 1 || r.server.aborted != 0 || r.table() != table || !r.lastResult.Load().OK {
				t.Fatalf("%v: %v, %+v, %s, want %s", pairs, err, r.server, r.table(), table)
			}
			return
		}
		if err == nil || !strings.Contains(err.Error(), problem) || r.server.committed != 0 || r.table() != before {
			t.Fatalf("%v: %v, want %q; %+v, %s", pairs, err, problem, r.server, r.table())
		}
		if res := r.lastResult.Load(); res.OK || !strings.Contains(res.Error, problem) || r.current.Load().Name != "lb1" {
			t.Fatalf("%v: result %+v", pairs, res)
		}
	}
	f("", "d/worker [a.example.com] w1")
	f("", "d/worker [b.example.com] w1", "a.example", "b.example")
	f("", "d/worker [a.example.com] w2", "id: w1", "id: w2")
	f("", "e/worker [a.example.com] w1", "domain: d", "domain: e", "{d: {", "{e: {")
	f(`lb.conf:9:`, "", "hosts:", "hsts:")
	f("nowhere.csv", "", "tenants.csv", "nowhere.csv")
	f("cannot change loadbalancer.name", "", "lb1", "lb2")
	f("cannot change membership.gossip.bind", "", "7946", "7947")
	f("", "d/worker [a.example.com] w1", "7956", "7957")
	f("cannot change loadbalancer.name, membership.gossip", "", "lb1", "lb2", `gossip: {bind: "127.0.0.1:7946", join: ["127.0.0.1:7956"]}`, "# nothing")
}

func TestEachReloadFollowsUsers(t *testing.T) {
	r, calls := newReloadFixture(t), 0
	r.followUsers = []func(){func() { calls++ }}
	for i, text := range []string{reloadConf + "unknown: 1\n", strings.ReplaceAll(reloadConf, "lb1", "lb2"), reloadConf} {
		r.write("lb.conf", text)
		if err := r.reload(causeFileChanged); calls != i+1 {
			t.Fatalf("reload %d: %d calls, %v", i, calls, err)
		}
	}
}

// TestReloadAbortsAll: if a component refuses a change, the components before
// it undo their preparation, the last one first. None applies the change.
func TestReloadAbortsAll(t *testing.T) {
	harness.Thorough(t)
	const all = 4
	for bad := range all {
		for _, panics := range []bool{false, true} {
			r := newReloadFixture(t)
			var done, want []string
			r.components = nil
			for i := range all {
				if i < bad {
					want = append([]string{fmt.Sprint("abort ", i)}, want...)
				}
				r.components = append(r.components, component{name: fmt.Sprint(i), prepare: func(*change) (commit, abort func(), err error) {
					if i == bad && panics {
						panic("a bug")
					}
					if i == bad {
						return nil, nil, errors.New("address in use")
					}
					return func() { done = append(done, fmt.Sprint("commit ", i)) }, func() { done = append(done, fmt.Sprint("abort ", i)) }, nil
				}})
			}
			if err := r.reload("test"); err == nil || !slices.Equal(done, want) {
				t.Errorf("component %d fails: %v, %v, want %v", bad, err, done, want)
			}
		}
	}
}

func TestNeedRestart(t *testing.T) {
	f := func(change func(c *config.Config), want ...string) {
		t.Helper()
		old, next := &config.Config{Gossip: &gossip.Config{}}, &config.Config{Gossip: &gossip.Config{}}
		change(next)
		if got := old.KeysNeedingRestart(next); !slices.Equal(got, want) {
			t.Fatalf("%v, want %v", got, want)
		}
	}
	f(func(*config.Config) {})
	f(func(c *config.Config) { c.Proxy.Timeouts.Drain = 1; c.FailOver = true })
	f(func(c *config.Config) { c.Name = "x" }, "loadbalancer.name")
	f(func(c *config.Config) { c.Installation = "x" }, "loadbalancer.installation")
	f(func(c *config.Config) { c.StateDir = "x" }, "loadbalancer.state_dir")
	f(func(c *config.Config) { c.Admin.Address = "x" }, "loadbalancer.admin.address")
	f(func(c *config.Config) { c.Admin.FailIfAddressInUse = true }) // the same as the default
	f(func(c *config.Config) { c.Gossip = nil }, "membership.gossip")
	f(func(c *config.Config) { c.Standby = &standby.Config{} }, "standby")
	f(func(c *config.Config) { c.Gossip.Bind = "x" }, "membership.gossip.bind")
	f(func(c *config.Config) { c.Gossip.Advertise = "x" }, "membership.gossip.advertise")
	f(func(c *config.Config) { c.Gossip.Join, c.Gossip.FailedGrace = []string{"10.0.0.9:7946"}, 1 }) // needs no restart
	f(func(c *config.Config) { c.Gossip.AllowedCIDRs = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")} }, "membership.gossip.allowed_cidrs")
	f(func(c *config.Config) { c.Gossip.KeyFile, c.Gossip.Insecure = "x", true }, "membership.gossip.key_file", "membership.gossip.insecure")
}

// Each field of the section standby needs a restart, and the message names it.
func TestStandbyNeedsRestart(t *testing.T) {
	fields := reflect.TypeFor[standby.Config]()
	for i := range fields.NumField() {
		old, next := &config.Config{Standby: &standby.Config{}}, &config.Config{Standby: &standby.Config{}}
		switch v := reflect.ValueOf(next.Standby).Elem().Field(i); v.Kind() {
		case reflect.String:
			v.SetString("x")
		case reflect.Int, reflect.Int64:
			v.SetInt(1)
		case reflect.Slice:
			v.Set(reflect.ValueOf([]string{"x"}))
		default:
			next.Standby.TLS.CAFile, next.Standby.VirtualAddress = "x", netip.MustParsePrefix("10.0.0.9/24")
		}
		if keys := old.KeysNeedingRestart(next); len(keys) == 0 || !strings.HasPrefix(keys[0], "standby.") {
			t.Errorf("%s: %v", fields.Field(i).Name, keys)
		}
	}
}

// TestReloadOnFileChange: a changed file is loaded when it no longer changes. A
// mistake is logged once.
func TestReloadOnFileChange(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		r := newReloadFixture(t)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- r.Run(ctx) }()
		count := func(seconds int, reloaded, failed int) {
			t.Helper()
			synctest.Sleep(time.Duration(seconds) * time.Second)
			a := strings.Count(r.log.String(), `"configuration reloaded"`)
			b := strings.Count(r.log.String(), `"configuration not reloaded`)
			if a != reloaded || b != failed {
				t.Fatalf("%d reloaded, %d not, want %d and %d\n%s", a, b, reloaded, failed, r.log.String())
			}
		}
		count(5, 0, 0)
		r.write("lb.conf", strings.Replace(reloadConf, "w1", "other", 1))
		count(5, 1, 0)
		r.write("lb.conf", "half a fi")
		count(5, 1, 1)
		r.write("lb.conf", reloadConf)
		count(5, 2, 1)
		r.write("tenants.csv", "acme.com,7\njet.com,42\n")
		count(5, 3, 1)
		r.hangup <- struct{}{}
		count(1, 4, 1)
		count(5, 4, 1)
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

// TestReloadAfterShortage: a change arrives by itself when the descriptors are back.
func TestReloadAfterShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReloadFixture(t)
		f := func(code string) {
			t.Helper()
			synctest.Sleep(5 * time.Second)
			if strings.Count(r.log.String(), code) != 1 {
				t.Errorf("want %s once:\n%s", code, r.log.String())
			}
		}
		r.write("tenants.csv", "acme.com,7\njet.com,42\n")
		harness.WithoutDescriptors(t, func() {
			go r.Run(t.Context())
			f("config_not_loaded")
			if r.checkFilesForUpgrade() == nil {
				t.Error("an upgrade can take files that were not checked")
			}
		})
		f("config_reloaded")
	})
}

// TestFailedApplyIsNotRepeated: its files can stay, but the operator and the other load balancers count it as refused.
func TestFailedApplyIsNotRepeated(t *testing.T) {
	r := newReloadFixture(t)
	r.write("tenants.csv", "acme.com,7\njet.com,42\n")
	r.server.err = syscall.EMFILE
	r.reload(causeApply)
	r.server.err = nil
	if r.catchUp(); r.server.committed > 0 {
		t.Error("the files have come into use")
	}
}

func TestCatchUpAwaitsWholeConfiguration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, done := newReloadFixture(t), make(chan error)
		write := func(text string) {
			r.write("lb.conf", text)
			if err := os.Chtimes(r.path, time.Now(), time.Now()); err != nil {
				t.Fatal(err)
			}
		}
		write("services: {")
		go func() { done <- r.catchUp() }()
		time.Sleep(restTime / 2)
		write(reloadConf)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestCatchUpAwaitsWholeTenantsFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, done := newReloadFixture(t), make(chan error)
		write := func(name, text string) string {
			r.write(name, text)
			path := filepath.Join(filepath.Dir(r.path), name)
			if err := os.Chtimes(path, time.Now(), time.Now()); err != nil {
				t.Fatal(err)
			}
			return path
		}
		path := write("tenants.csv", "jet.com,42\n")
		go func() { done <- r.catchUp() }()
		time.Sleep(restTime / 2)
		write("tenants.csv", "jet.com,42\nacme.com,7\n")
		if err := <-done; err != nil || r.server.committed != 1 || r.lb.router.Table().Tenants().WhoHas("acme.com").ID != 7 {
			t.Errorf("%d reloads, %v", r.server.committed, err)
		}
		began := time.Now()
		os.Rename(write("whole.csv", "jet.com,42\nacme.com,7\nzed.com,8\n"), path)
		if err := r.catchUp(); err != nil || r.server.committed != 2 || time.Since(began) > 0 {
			t.Errorf("a replaced file: %d reloads after %s, %v", r.server.committed, time.Since(began), err)
		}
	})
}

// TestLargeChangeWaits: a changed file that removes a domain or moves many hosts
// or tenants is applied only by an operator.
func TestLargeChangeWaits(t *testing.T) {
	harness.Thorough(t)
	conf := strings.Replace(reloadConf, "{d: {tenant_range: \"*\", hosts: [a.example.com]}}",
		`{d: {tenant_range: "*", hosts: [a.example.com, b.example.com, c.example.com]}, jet: {tenant_range: "1-9", hosts: [a.example.com]}}`, 1)
	f := func(want string, tenants string, pairs ...string) {
		t.Helper()
		r := newReloadFixture(t)
		r.write("lb.conf", conf)
		r.write("tenants.csv", "acme.com,7\nb.com,20\nc.com,30\nd.com,40\n")
		if err := r.reload("test"); err != nil {
			t.Fatal(err)
		}
		before := r.table()
		changed := strings.NewReplacer(pairs...).Replace(conf)
		r.write("lb.conf", changed)
		if tenants != "" {
			r.write("tenants.csv", tenants)
		}
		err := r.reload(causeFileChanged)
		if got := r.lastResult.Load(); got.PendingChange != want || !got.OK || (err != nil) != (want != "") {
			t.Fatalf("%q: %v, %+v, want %q", pairs, err, got, want)
		}
		if want == "" {
			return
		}
		if r.table() != before {
			t.Fatalf("%q: it is applied: %s", pairs, r.table())
		}
		if err := r.reload("SIGHUP"); err != nil || r.lastResult.Load().PendingChange != "" {
			t.Fatalf("%q: an operator cannot apply it: %v", pairs, err)
		}
	}
	f("", "", "a.example.com, b.example.com", "a.example.com, x.example.com")
	f("", "", "c.example.com]", "c.example.com, new.example.com]")
	f("", "acme.com,7\nb.com,20\nc.com,30\nd.com,40\nnew.com,5\n")
	f("", "acme.com,17\nb.com,20\nc.com,30\nd.com,40\n")
	f("domain jet is removed", "", `, jet: {tenant_range: "1-9", hosts: [a.example.com]}`, "")
	f("2 of 3 hosts are removed or move to another service", "", ", b.example.com, c.example.com", "")
	f("2 of 4 tenants move to another domain", "", "1-9", "1-30")
	f("2 of 4 tenants move to another domain", "acme.com,7\nb.com,2\nc.com,3\nd.com,40\n")
	f("2 of 4 tenants are no longer served or move to another domain", "acme.com,7\nb.com,20\nc.com,30,false\nd.com,40,false\n")

	r := newReloadFixture(t)
	r.write("lb.conf", strings.Replace(conf, "  name: lb1\n", "  name: lb1\n  apply_large_changes: true\n", 1))
	if err := r.reload("test"); err != nil {
		t.Fatal(err)
	}
	r.write("lb.conf", reloadConf)
	if err := r.reload(causeFileChanged); err != nil {
		t.Errorf("apply_large_changes: %v", err)
	}
}

// TestRefusedFileIsTriedAgain: a configuration that names a missing file takes
// effect when the file appears.
func TestRefusedFileIsTriedAgain(t *testing.T) {
	harness.Thorough(t)
	r := newReloadFixture(t)
	settle := func() bool { // two polls see the same files
		r.filesChanged()
		return r.filesChanged()
	}
	r.write("lb.conf", strings.Replace(reloadConf, "tenants.csv", "users.csv", 1))
	if !settle() || r.reload(causeFileChanged) == nil {
		t.Fatal("a configuration with a missing file is applied")
	}
	if settle() {
		t.Error("it is tried again although nothing has changed")
	}
	r.write("users.csv", "acme.com,7\n")
	if !settle() {
		t.Fatal("the new file is not noticed")
	}
	if err := r.reload(causeFileChanged); err != nil || settle() {
		t.Errorf("%v, or it is loaded again for no reason", err)
	}

	logs := filepath.Join(filepath.Dir(r.path), "logs")
	r.write("lb.conf", strings.Replace(reloadConf, "loadbalancer:\n", "loadbalancer:\n  access_log: {path: logs/access.log}\n", 1))
	if !settle() || r.reload(causeFileChanged) == nil {
		t.Fatal("an access log in a missing folder is accepted")
	}
	if err := os.Mkdir(logs, 0o755); err != nil {
		t.Fatal(err)
	}
	if !settle() {
		t.Fatal("the new folder is not noticed")
	}
	if err := r.reload(causeFileChanged); err != nil {
		t.Fatal(err)
	}

	r.write("lb.conf", strings.Replace(reloadConf, "loadbalancer:\n", "loadbalancer:\n  typo: 1\n  access_log: {path: logs/access.log}\n", 1))
	if !settle() || r.reload(causeFileChanged) == nil {
		t.Fatal("a typo is accepted")
	}
	r.write("logs/access.log", "a line\n")
	if settle() {
		t.Error("a line in the access log counts as a change of the configuration")
	}
}

// TestSwapDuringReload: the old configuration with the new tenants is a version that nobody has deployed.
func TestSwapDuringReload(t *testing.T) {
	r, loads := newReloadFixture(t), 0
	r.components = slices.Insert(r.components, 0, component{prepare: func(*change) (commit, abort func(), err error) {
		loads++
		return nil, nil, errors.Join(files.ReplaceText(r.path, 0o600, time.Time{}, strings.Replace(reloadConf, "a.example", "b.example", 1)),
			files.ReplaceText(filepath.Join(filepath.Dir(r.path), "tenants.csv"), 0o600, time.Time{}, "acme.com,8\n"))
	}})
	if err := r.reload("test"); err != nil || loads != 2 || r.server.committed != 1 || r.server.aborted != 1 || r.table() != "d/worker [b.example.com] w1" {
		t.Errorf("%v after %d loads; %+v, %s", err, loads, r.server, r.table())
	}
}

// TestReloadIsDatedByItsBeginning: commands take a later time as the proof that Jetway has read what they have written.
func TestReloadIsDatedByItsBeginning(t *testing.T) {
	f := newReloadFixture(t)
	var written time.Time
	f.components = append(f.components, component{prepare: func(*change) (commit, abort func(), err error) {
		f.write("tenants.csv", "other.com,8\n")
		written = time.Now()
		return nil, nil, nil
	}})
	if err := f.reload("SIGHUP"); err != nil {
		t.Fatal(err)
	}
	if at := f.lastResult.Load().Time; at.After(written) {
		t.Errorf("the reload is dated %v after a change that it has not read", at.Sub(written))
	}
}
