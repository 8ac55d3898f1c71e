package signup

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// balancer is a load balancer whose members answer with their domain, the tenant's name and its ID.
type balancer struct {
	*harness.Node
	conf   string
	client *http.Client
}

// options change the configuration.
type options struct {
	directory string // empty: the store
	top       string // more sections
	files     []harness.Option
	member    harness.Script // nil: it responds with its domain and the tenant
}

// start starts one load balancer, or a pair with relays between them.
func start(t testing.TB, count int, o options) (all []*balancer) {
	var members []string
	for _, domain := range []string{"shared", "private"} {
		m := harness.StartMember(t, domain, func(c *harness.MemberConn, r *harness.Request) {
			body := strings.Join(append([]string{domain}, append(harness.Values(r.Fields, "x-tenant-name"), harness.Values(r.Fields, "x-tenant-id")...)...), " ")
			c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body))
		})
		if o.member != nil {
			m.SetScript(o.member)
		}
		members = append(members, fmt.Sprintf("{domain: %s, host: 127.0.0.1, http: %d}", domain, m.Port))
	}
	if o.directory == "" {
		o.directory = "store: true"
	}
	defaultPlan := "default_plan: basic"
	if strings.Contains(o.directory, "yaml") || strings.Contains(o.directory, "http:") { // Jetway adds no tenants there
		defaultPlan = ""
	}
	for _, n := range harness.NewPeers(t, count).WithRelays().Nodes {
		text := fmt.Sprintf(`loadbalancer:
  timeouts: {drain: 2s}
membership: {static: [%s]}
%s
tenants:
  directory: {%s}
  identify: [{api_key: {header: X-Api-Key}}, {host: "{tenant}.app.test"}]
  unknown: refuse
  own_hosts: {proof: false} # these tests have no DNS
  %s
  plans: {basic: {}, gold: {}, small: {daily_quota: {requests: 5}}, listed: {tenants: [vip]}}
services:
  defaults: {credential: optional}
  app: {hosts: ["*.app.test"], health: {type: none, slow_start: 0s}, domains: {shared: {}, private: {tenant_range: "900-999"}}}
`, strings.Join(members, ", "), o.top, o.directory, defaultPlan)
		n.Start(text, append(o.files, harness.Unready())...)
		client := &http.Client{Timeout: harness.ClientTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: 16}}
		all = append(all, &balancer{Node: n, conf: n.Config(text), client: client})
	}
	settle(t, all...)
	return all
}

// settle waits until all have joined, and have all that any of them had.
func settle(t testing.TB, all ...*balancer) {
	t.Helper()
	for _, b := range all {
		harness.EventuallyNil(t, "a change at "+b.Name+" reaches all", func() error {
			if r := b.call("POST", "/stored-tenants", "{}"); r.status != 200 || len(r.Lacking) > 0 {
				return fmt.Errorf("%d %s", r.status, r.text)
			}
			return nil
		})
	}
}

// result is a response of the admin API.
type result struct {
	status int // 0: there was none
	text   string

	ID                      int64
	Name, Key, SHA256, ETag string
	Field, Error, Next      string
	State                   string `json:"current_state"`
	From                    string `json:"state_from"`
	Unchanged               bool
	Lacking, Notes          []string
	Matching                int
	Tenants                 []result
	Conflicts               []struct{ Kind, Value string }
}

// call sends a request to the API. headers has names and values.
func (b *balancer) call(method, path, body string, headers ...string) (r result) {
	r.status, r.text = b.Call(method, "/api/v1"+path, body, headers...)
	json.Unmarshal([]byte(r.text), &r) // the test looks at what it expects
	return r
}

// must is call for a change that all load balancers confirm.
func (b *balancer) must(t testing.TB, method, path, body string, headers ...string) result {
	t.Helper()
	r := b.call(method, path, body, headers...)
	if r.status/100 != 2 || len(r.Lacking) > 0 {
		t.Fatalf("%s %s: %d %s", method, path, r.status, r.text)
	}
	return r
}

// get returns the body of the member, or else the status.
func (b *balancer) get(host, key string) string {
	req, _ := http.NewRequest("GET", "http://"+b.HTTP, nil)
	if req.Host = host; key != "" {
		req.Header.Set("X-Api-Key", key)
	}
	status, body := harness.Exchange(b.client, req)
	if status != 200 {
		return fmt.Sprint(status)
	}
	return body
}

// expect checks that the next request gets this result at each load balancer.
func expect(t testing.TB, all []*balancer, host, key, want string) {
	t.Helper()
	for _, b := range all {
		if got := b.get(host, key); got != want {
			t.Errorf("%s at %s: %q, want %q", host, b.Name, got, want)
		}
	}
}

// run runs jetway in the folder of the load balancer, and returns its standard output.
func (b *balancer) run(t testing.TB, args ...string) (output string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*harness.ClientTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := b.Command(ctx, t, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, &stderr)
	}
	return string(out), err
}

func (b *balancer) mustRun(t testing.TB, args ...string) string {
	t.Helper()
	out, err := b.run(t, args...)
	if err != nil {
		t.Fatalf("jetway %v: %v", args, err)
	}
	return strings.TrimSpace(out)
}
