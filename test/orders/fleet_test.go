package orders

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// fleet has load balancers with relays between them, and one member in each of the domains a, b and c of three services.
type fleet struct {
	t                testing.TB
	all              []*balancer
	relays           map[[2]*balancer][]*harness.Relay // by who dials whom
	moreTenants      string                            // lines of the tenants file
	page             atomic.Int64                      // the content of /cached
	primary, standby *harness.Database                 // nil: there is no database

	mu       sync.Mutex
	arrivals []arrival
}

// arrival is a POST at a member.
type arrival struct {
	at           time.Time
	domain, path string
}

type balancer struct {
	*harness.Jetway
	name, site       string
	http, peer, link string // addresses
	isUnlisted       bool   // no configuration names it, as with a pod
	program          string // which a test can replace
	toDatabase       []*harness.Relay
}

const keyCount = 300

func key(n int) string { return fmt.Sprint("jw_key-of-the-test-", n) }

func hashOfKey(n int) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(key(n)))) }

// newFleet configures a load balancer for each site in the list. It does not start them.
func newFleet(t testing.TB, sites ...string) *fleet {
	f := &fleet{t: t, relays: map[[2]*balancer][]*harness.Relay{}}
	address := func() string { return harness.Loopback(harness.FreePort(t)) }
	for i, site := range sites {
		f.all = append(f.all, &balancer{name: fmt.Sprint("lb", i+1), site: site, http: address(), peer: address(), link: address(), program: harness.Binary(t)})
	}
	return f
}

// start starts all, and waits until an order reaches each.
func (f *fleet) start() *fleet {
	t := f.t
	var members []string
	for _, domain := range []string{"a", "b", "c"} {
		port := harness.StartMember(t, domain, func(c *harness.MemberConn, r *harness.Request) {
			body, cache := domain, "no-store"
			if line := strings.Fields(r.Line); line[1] == "/cached" {
				body, cache = fmt.Sprint(f.page.Load()), "public, max-age=3600"
			} else if line[0] == "POST" {
				f.mu.Lock()
				f.arrivals = append(f.arrivals, arrival{time.Now(), domain, line[1]})
				f.mu.Unlock()
			}
			c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nCache-Control: %s\r\nContent-Length: %d\r\n\r\n%s", cache, len(body), body))
		}).Port
		for _, service := range []string{"", "shop", "rel"} {
			members = append(members, fmt.Sprintf("{id: %s%s1, domain: %[1]s%[2]s, host: 127.0.0.1, http: %d, zone: z%[1]s%[2]s}", service, domain, port))
		}
	}
	tenants, keys := "name,id,plan\n", "tenant,sha256\n"
	for i, name := range strings.Fields("acme state paused moved traced cut0 cut1 cut2") {
		tenants += fmt.Sprintf("%s,%d\n", name, i+1)
	}
	tenants += f.moreTenants
	for n := range keyCount {
		keys += "acme," + hashOfKey(n) + "\n"
	}
	for _, name := range []string{"small0", "small1"} {
		if strings.Contains(tenants, name) {
			keys += fmt.Sprintf("%s,%x\n", name, sha256.Sum256([]byte(key(0)+name)))
		}
	}
	for _, b := range f.all {
		b.Jetway = harness.Start(t, f.config(b, members), harness.WithProgram(b.program), harness.Unready(), harness.WithFile("tenants.csv", tenants), harness.WithFile("api-keys.csv", keys),
			harness.WithFile("peer.key", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"), harness.WithFile("site.key", "ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA=\n"))
	}
	f.settle()
	return f
}

func (f *fleet) config(b *balancer, members []string) string {
	var peers []string
	links := map[string][]string{b.site: {fmt.Sprintf("%q", b.link)}}
	for _, other := range f.others(b) {
		through := func(address string) string {
			r := harness.StartRelay(f.t, address)
			f.relays[[2]*balancer{b, other}] = append(f.relays[[2]*balancer{b, other}], r)
			return fmt.Sprintf("%q", r.Addr)
		}
		if links[other.site] = append(links[other.site], through(other.link)); other.site == b.site && !other.isUnlisted {
			peers = append(peers, through(other.peer))
		}
	}
	sites, standby := "", ""
	if len(links) > 1 {
		sites = fmt.Sprintf("site: %s\n  site_link: {listen: %q, key_file: site.key}\n  sites:", b.site, b.link)
		for site, list := range links {
			sites += fmt.Sprintf("\n    %s: {balancers: [%s]}", site, strings.Join(list, ", "))
		}
	}
	if len(f.home()) > 1 && b.site == f.all[0].site {
		standby = fmt.Sprintf("standby: {listen: %q, key_file: peer.key, peers: [%s]}", b.peer, strings.Join(peers, ", "))
	}
	services := ""
	for _, s := range [][2]string{{"app", ""}, {"shop", "shop"}, {"rel", "rel"}} {
		services += fmt.Sprintf("  %s: {hosts: [\"*.%[1]s.test\"], cache: true, health: {type: none, slow_start: 0s}, identify: [{api_key: {header: X-Api-Key}}, {host: \"{tenant}.%[1]s.test\"}],\n"+
			"    credential: optional, domains: {%[2]sa: {}, %[2]sb: {tenant_range: none}, %[2]sc: {tenant_range: none}}}\n", s[0], s[1])
	}
	return fmt.Sprintf(`loadbalancer:
  name: %s
  listeners: [{address: %q}]
  timeouts: {drain: 2s}
  apply_large_changes: true
  tracing: {endpoint: "http://%[2]s", sample: 0%%}
  %s
membership:
  static: [%s]
%s
tenants:
  directory: {file: tenants.csv}
  pause: {abandoned: 1s, drain: 1s}
  plans: {basic: {}, small: {daily_quota: {requests: 10}}}
services:
%s  elastic: {hosts: [elastic.test], min_app_instances: 0, max_app_instances: 1000, domains: {elastic: {}},
    autoscale: {dry_run: true, driver: {exec: {start: ["true"], stop: ["true"]}}}}
`, b.name, b.http, sites, strings.Join(members, ", "), standby+"\n"+f.storeLine(b), services)
}

func (f *fleet) others(b *balancer) []*balancer {
	return slices.DeleteFunc(slices.Clone(f.all), func(other *balancer) bool { return other == b })
}

// home returns those of the first site.
func (f *fleet) home() []*balancer {
	return slices.DeleteFunc(slices.Clone(f.all), func(b *balancer) bool { return b.site != f.all[0].site })
}

// link sets the state of the connections that from dials.
func (f *fleet) link(state harness.Link, from *balancer, to ...*balancer) {
	for _, other := range to {
		for _, r := range f.relays[[2]*balancer{from, other}] {
			r.Set(state)
		}
	}
}

// cut sets the state of all connections between b and these.
func (f *fleet) cut(state harness.Link, b *balancer, others ...*balancer) {
	for _, other := range others {
		f.link(state, b, other)
		f.link(state, other, b)
	}
}

func (f *fleet) heal() {
	for _, b := range f.all {
		f.link(harness.Open, b, f.others(b)...)
		b.linkDatabase(harness.Open)
	}
}

// settle waits until all have saved all that any of them had.
func (f *fleet) settle() {
	f.t.Helper()
	for _, b := range slices.Concat(f.all, f.all) {
		harness.EventuallyNil(f.t, "an order of "+b.name+" reaches all", func() error {
			if r := b.post("/cache/purge?prefix=/nothing"); !r.isConfirmed() || len(r.Notes) > 0 {
				return fmt.Errorf("%d %s", r.status, r.text)
			}
			return nil
		})
	}
}

// result is a response of the admin API.
type result struct {
	status         int // 0: there was none
	text           string
	Lacking, Notes []string
	NotInDatabase  bool `json:"not_in_database"`
}

func (r result) isConfirmed() bool { return r.status == 200 && len(r.Lacking) == 0 }

// isRefused reports whether the order must have no effect. Without a response that is open, and a process that was replaced meanwhile says so.
func (r result) isRefused() bool {
	return r.status != 200 && r.status != 0 && !strings.Contains(r.text, "may or may not last")
}

func (r result) err() error {
	if r.status == 200 {
		return nil
	}
	return fmt.Errorf("%d %s", r.status, r.text)
}

func (b *balancer) api(method, path string) result { return b.admin(method, "/api/v1"+path) }

func (b *balancer) admin(method, path string) (r result) {
	req, _ := http.NewRequest(method, "http://jetway"+path, nil)
	r.status, r.text = exchange(b.Operator(), req)
	json.Unmarshal([]byte(r.text), &r) // an error has neither
	return r
}

func (b *balancer) post(path string) result { return b.api("POST", path) }

func exchange(client *http.Client, req *http.Request) (status int, body string) {
	req.Close = true
	res, err := client.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err.Error()
	}
	return res.StatusCode, string(text)
}

// request returns the body, which is the domain of the member; else the status; empty: there was no response.
func (b *balancer) request(method, host, path, key string) string {
	req, _ := http.NewRequest(method, "http://"+b.http+path, nil)
	if req.Host = host; key != "" {
		req.Header.Set("X-Api-Key", key)
	}
	switch status, body := exchange(&http.Client{Timeout: 10 * time.Second}, req); status {
	case 0:
		return ""
	case 200:
		return body
	default:
		return fmt.Sprint(status)
	}
}

func (b *balancer) get(host string) string { return b.request("GET", host, "/", "") }

// getWithKey proves the tenant, so that the request counts for its quota.
func (b *balancer) getWithKey(name string) string {
	return b.request("GET", name+".app.test", "/", key(0)+name)
}

// command runs jetway in the folder of the load balancer.
func (b *balancer) command(t testing.TB, args ...string) (output string, err error) {
	return b.run(harness.Binary(t), args...)
}

func (b *balancer) run(program string, args ...string) (output string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), harness.ClientTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env = b.Dir, append(os.Environ(), "STATE_DIRECTORY="+filepath.Dir(b.state()), "RUNTIME_DIRECTORY="+b.RuntimeDir)
	out, err := harness.Output(cmd)
	return string(out), err
}

func (b *balancer) state() string { return filepath.Join(b.Dir, "state", b.name) }

// restart starts one that has ended, and waits until it serves.
func (b *balancer) restart(t testing.TB) {
	t.Helper()
	b.StartAgain(t)
	b.awaitReady(t)
}

func (b *balancer) awaitReady(t testing.TB) {
	t.Helper()
	harness.Eventually(t, b.name+" is ready", func() bool { return b.admin("GET", "/ready").status == 200 })
}

// upgrade upgrades in place, and waits for the end of the old process. The first one stays, as the parent of the others.
func (b *balancer) upgrade(t testing.TB) {
	t.Helper()
	old := b.Current()
	if out, err := b.Upgrade(t); err != nil {
		t.Fatalf("upgrade: %v: %s", err, out)
	}
	harness.Eventually(t, "the old process has ended", func() bool { return old == b.PID() || !harness.Running(old) })
}
