// Package webhooks tests from outside what a receiver of events gets, also when it fails and when load balancers crash.
package webhooks

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// event is an attempt that has reached a receiver.
type event struct {
	Header http.Header
	Body   string
	parsed
	isTaken bool
}

type parsed struct {
	ID, Type, Subject, Source, SpecVersion, Time string
	Data                                         struct {
		Tenant, Service, Result, Cause, Domain, Cutover, Release, Quota, Measure string
		TenantID                                                                 int64 `json:"tenant_id"`
		Percent, Limit                                                           float64
		amounts
	}
}

type amounts struct {
	Requests int64 `json:"requests"`
	In       int64 `json:"bytes_in"`
	Out      int64 `json:"bytes_out"`
}

// fact names what an event is about.
func (e *event) fact() string {
	d := &e.Data
	switch e.Type {
	case "quota.reached":
		return fmt.Sprint(e.Type, " ", d.Tenant, " ", d.Percent)
	case "release.ended":
		return fmt.Sprint(e.Type, " ", d.Release, " ", d.Result)
	}
	return strings.Join(strings.Fields(fmt.Sprint(e.Type, " ", d.Tenant, " ", d.Result, d.Cause, d.Domain)), " ")
}

// silent is the status of a receiver that never responds.
const silent = -1

type receiver struct {
	*httptest.Server
	status atomic.Int32

	mu       sync.Mutex
	attempts []event
}

func startReceiver(t *testing.T) *receiver {
	r := &receiver{}
	r.status.Store(204)
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, err := io.ReadAll(req.Body)
		if err != nil { // its sender was killed
			return
		}
		status := int(r.status.Load())
		e := event{Header: req.Header, Body: string(body), isTaken: status == 204}
		if err := json.Unmarshal(body, &e.parsed); err != nil || e.ID != req.Header.Get("webhook-id") {
			t.Errorf("event %s with %v: %v", body, req.Header, err)
		}
		r.mu.Lock()
		r.attempts = append(r.attempts, e)
		r.mu.Unlock()
		if status == silent {
			<-req.Context().Done()
			return
		}
		w.WriteHeader(status)
	}))
	t.Cleanup(r.Close)
	return r
}

func (r *receiver) all() []event {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.attempts)
}

func (r *receiver) taken() []event {
	return slices.DeleteFunc(r.all(), func(e event) bool { return !e.isTaken })
}

func facts(list []event) (all []string) {
	for _, e := range list {
		all = append(all, e.fact())
	}
	slices.Sort(all)
	return all
}

func (r *receiver) await(t *testing.T, wanted ...string) {
	t.Helper()
	harness.EventuallyNil(t, "the events", func() error {
		got := facts(r.taken())
		for _, fact := range wanted {
			if !slices.Contains(got, fact) {
				return fmt.Errorf("no %q in %q", fact, got)
			}
		}
		return nil
	})
}

func keygen(t *testing.T, kind string) string {
	out, err := exec.Command(harness.Binary(t), "keygen", kind).Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

type balancer struct {
	*harness.Node
	t      *testing.T
	config string
}

// site has one load balancer or two peers. The tenants t1, t2 and so on have the plan free.
type site struct {
	*receiver
	lbs    []*balancer
	secret string
}

// options change a site. The texts are parts of its configuration.
type options struct {
	peers                   bool
	tenants                 int
	plan, top, hook, domain string
}

func start(t *testing.T, o options) *site {
	s := &site{receiver: startReceiver(t), secret: keygen(t, "webhook")}
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/error"):
			w.WriteHeader(500)
		case strings.HasSuffix(r.URL.Path, "/slow"):
			time.Sleep(100 * time.Millisecond)
		}
	}))
	t.Cleanup(member.Close)
	var tenants strings.Builder
	for i := range max(o.tenants, 5) {
		fmt.Fprintf(&tenants, "t%d,%[1]d,true,free\n", i+1)
	}
	fleet := harness.NewPeers(t, 1)
	if o.peers {
		fleet.Add("")
	}
	for _, n := range fleet.Nodes {
		text := fmt.Sprintf(`loadbalancer:
  state_dir: %s
  listeners: [{name: http, address: "@HTTP", public_port: 80}]
  webhooks: {url: "%s/hooks", secret_file: webhook.secret%s}
  %s
membership:
  static: [{id: a, domain: old, host: 127.0.0.1, http: %s}, {id: b, domain: new, host: 127.0.0.1, http: %[5]s}]
tenants:
  directory: {file: tenants.csv}
  plans: {free: {%s}}
services:
  shop: {hosts: [shop.test], domains: {old: {%s}, new: {tenant_range: none}}}
  blog: {hosts: [blog.test], domains: {blog: {}}, rules: [{respond: 200}]}
`, t.TempDir(), s.URL, o.hook, o.top, member.URL[strings.LastIndex(member.URL, ":")+1:], o.plan, o.domain)
		n.Start(text, harness.WithFile("webhook.secret", s.secret), harness.WithFile("tenants.csv", tenants.String()))
		s.lbs = append(s.lbs, &balancer{Node: n, t: t, config: n.Config(text)})
	}
	return s
}

// get returns the status of a request of a tenant; 0: it has failed.
func (b *balancer) get(service string, tenant int, path string) int {
	r, _ := http.NewRequest("GET", fmt.Sprintf("http://%s/t/t%d/%s", b.HTTP, tenant, path), nil)
	r.Host = service + ".test"
	status, _ := harness.Exchange(http.DefaultClient, r)
	return status
}

func (b *balancer) use(t *testing.T, tenant, requests int) {
	t.Helper()
	for range requests {
		if status := b.get("shop", tenant, ""); status != 200 {
			t.Fatalf("tenant %d has got status %d", tenant, status)
		}
	}
}

// order gives an order, and repeats it while the load balancers are not ready for it.
func (b *balancer) order(t *testing.T, path string) {
	t.Helper()
	harness.EventuallyNil(t, path, func() error {
		if status, body := b.Call("POST", "/api/v1"+path, ""); status != 200 {
			return fmt.Errorf("status %d: %s", status, body)
		}
		return nil
	})
}

// endRelease returns the fact.
func (b *balancer) endRelease(t *testing.T, name string) string {
	b.order(t, "/services/shop/release/start?to=new&percent=1&name="+name)
	b.order(t, "/services/shop/release/abort")
	return "release.ended " + name + " aborted"
}

// endCutover ends it with finish or abort, and returns the fact.
func (b *balancer) endCutover(t *testing.T, tenant int, verb string) string {
	b.order(t, fmt.Sprintf("/tenants/t%d/cutover?to=new&service=shop&id=cutover-%[1]d", tenant))
	b.order(t, fmt.Sprintf("/tenants/t%d/cutover/%s?id=cutover-%[1]d", tenant, verb))
	return fmt.Sprintf("cutover.ended t%d %sed", tenant, verb)
}

func (b *balancer) run(args ...string) string {
	out, _ := b.Run(b.t, append(args, "--admin", "unix:"+b.Socket())...) // its text says enough
	return out
}

func (s *site) metric(b *balancer, name string) string {
	return b.Metric(fmt.Sprintf(`jetway_webhook_%s{receiver="%s"}`, name, s.Listener.Addr()))
}

func (s *site) awaitEmptyQueue(t *testing.T) {
	t.Helper()
	for _, b := range s.lbs {
		harness.Eventually(t, "an empty queue", func() bool { return s.metric(b, "waiting") == "0" })
	}
}

// awaitLeader returns the only leader, and the other load balancer.
func (s *site) awaitLeader(t *testing.T) (leader, other *balancer) {
	t.Helper()
	harness.Eventually(t, "one leader", func() bool {
		if leader, other = s.lbs[0], s.lbs[1]; leader.Metric("jetway_standby_leader") != "1" {
			leader, other = other, leader
		}
		return leader.Metric("jetway_standby_leader") == "1" && other.Metric("jetway_standby_leader") == "0" &&
			leader.Metric("jetway_standby_warm") == "1" && other.Metric("jetway_standby_warm") == "1"
	})
	return leader, other
}

// avoidNewMonth waits if a new month would give the tenants their quotas again during a test.
func avoidNewMonth(within time.Duration) {
	for time.Now().UTC().Month() != time.Now().UTC().Add(within).Month() {
		time.Sleep(time.Second)
	}
}
