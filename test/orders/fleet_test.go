package orders

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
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
	nodes            *harness.Fleet
	moreTenants      string            // lines of the tenants file
	page             atomic.Int64      // the content of /cached
	primary, standby *harness.Database // nil: there is no database

	mu       sync.Mutex
	arrivals []arrival
}

// arrival is a POST at a member.
type arrival struct {
	at           time.Time
	domain, path string
}

type balancer struct {
	*harness.Node
	program    string // which a test can replace
	toDatabase []*harness.Relay
}

const keyCount = 300

func key(n int) string { return fmt.Sprint("jw_key-of-the-test-", n) }

func hashOfKey(n int) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(key(n)))) }

// newFleet configures a load balancer for each site in the list. It does not start them.
func newFleet(t testing.TB, sites ...string) *fleet {
	if sites[0] == sites[len(sites)-1] { // one site needs no name
		sites = make([]string, len(sites))
	}
	f := &fleet{t: t, nodes: harness.NewFleet(t, sites...).WithRelays()}
	for _, n := range f.nodes.Nodes {
		f.all = append(f.all, &balancer{Node: n})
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
		b.Start(f.config(b, members), harness.WithProgram(b.program), harness.Unready(),
			harness.WithFile("tenants.csv", tenants), harness.WithFile("api-keys.csv", keys))
	}
	f.settle()
	return f
}

func (f *fleet) config(b *balancer, members []string) string {
	services := ""
	for _, s := range [][2]string{{"app", ""}, {"shop", "shop"}, {"rel", "rel"}} {
		services += fmt.Sprintf("  %s: {hosts: [\"*.%[1]s.test\"], cache: true, health: {type: none, slow_start: 0s}, identify: [{api_key: {header: X-Api-Key}}, {host: \"{tenant}.%[1]s.test\"}],\n"+
			"    credential: optional, domains: {%[2]sa: {}, %[2]sb: {tenant_range: none}, %[2]sc: {tenant_range: none}}}\n", s[0], s[1])
	}
	return fmt.Sprintf(`loadbalancer:
  timeouts: {drain: 2s}
  apply_large_changes: true
  tracing: {endpoint: "http://@HTTP", sample: 0%%}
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
`, strings.Join(members, ", "), f.storeLine(b), services)
}

func (f *fleet) others(b *balancer) []*balancer {
	return slices.DeleteFunc(slices.Clone(f.all), func(other *balancer) bool { return other == b })
}

// home returns those of the first site.
func (f *fleet) home() []*balancer {
	return slices.DeleteFunc(slices.Clone(f.all), func(b *balancer) bool { return b.Site != f.all[0].Site })
}

// cut sets the state of all connections between b and these.
func (f *fleet) cut(state harness.Link, b *balancer, others ...*balancer) {
	for _, other := range others {
		b.Cut(state, other.Node)
	}
}

func (f *fleet) heal() {
	f.nodes.Mend()
	for _, b := range f.all {
		b.linkDatabase(harness.Open)
	}
}

// settle waits until all have saved all that any of them had.
func (f *fleet) settle() {
	f.t.Helper()
	for _, b := range slices.Concat(f.all, f.all) {
		harness.EventuallyNil(f.t, "an order of "+b.Name+" reaches all", func() error {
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
	r.status, r.text = b.Call(method, path, "")
	json.Unmarshal([]byte(r.text), &r) // an error has neither
	return r
}

func (b *balancer) post(path string) result { return b.api("POST", path) }

// request returns the body, which is the domain of the member; else the status; empty: there was no response.
func (b *balancer) request(method, host, path, key string) string {
	req, _ := http.NewRequest(method, "http://"+b.HTTP+path, nil)
	if req.Host = host; key != "" {
		req.Header.Set("X-Api-Key", key)
	}
	req.Close = true
	switch status, body := harness.Exchange(&http.Client{Timeout: 10 * time.Second}, req); status {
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
func (b *balancer) command(t testing.TB, args ...string) (string, error) { return b.Run(t, args...) }

func (b *balancer) state() string { return b.StateDir(b.Name) }

// restart starts one that has ended, and waits until it serves.
func (b *balancer) restart(t testing.TB) {
	t.Helper()
	b.StartAgain(t)
	b.AwaitReady()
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
