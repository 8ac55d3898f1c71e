package database

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// fleet starts load balancers that find each other by gossip, as pods do. Each has a new name and an empty folder.
type fleet struct {
	*harness.Fleet
	t      testing.TB
	store  string // the line of the configuration
	more   string // lines of the section loadbalancer
	member int
	gossip map[string][]string // by site
}

type pod struct {
	*harness.Node
	t    testing.TB
	conf string // lacks the line for the store
}

func newFleet(t testing.TB, dsn string) *fleet {
	f := &fleet{Fleet: harness.NewFleet(t), t: t, gossip: map[string][]string{}}
	f.member = harness.StartMember(t, "m", func(c *harness.MemberConn, r *harness.Request) {
		c.Send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
	}).Port
	f.use(dsn)
	return f
}

func (f *fleet) use(dsn string) {
	if f.store = ""; dsn != "" {
		f.store = fmt.Sprintf("store: %q\n", dsn)
	}
}

// launch does not wait for the pod.
func (f *fleet) launch() *pod { return f.launchAt("")[0] }

// launchAt launches a pod at each site in the list.
func (f *fleet) launchAt(sites ...string) (all []*pod) {
	for _, site := range sites {
		n := f.Add(site)
		n.Name, n.Unlisted = fmt.Sprint("pod", len(f.Nodes)), true
		all = append(all, &pod{Node: n, t: f.t})
	}
	for _, p := range all {
		text := f.config(p.Site)
		p.conf = p.Config(text)
		p.Start(text+f.store, harness.Unready())
	}
	return all
}

func (f *fleet) config(site string) string {
	own := strconv.Quote(harness.Loopback(harness.FreePort(f.t)))
	f.gossip[site] = append(f.gossip[site], own)
	return fmt.Sprintf(`loadbalancer:
  timeouts: {drain: 1s}
  %s
membership:
  gossip: {bind: %s, join: [%s]}
  static: [{domain: shared, host: 127.0.0.1, http: %d}]
tenants:
  directory: {store: true}
  identify: [{api_key: {header: X-Api-Key}}, {host: "{tenant}.app.test"}]
  unknown: refuse
  default_plan: basic
  plans: {basic: {}, small: {daily_quota: {requests: 5}}}
services:
  defaults: {credential: optional}
  app: {hosts: ["*.app.test"], health: {type: none, slow_start: 0s}, domains: {shared: {}}}
`, f.more, own, strings.Join(f.gossip[site], ", "), f.member)
}

func (f *fleet) start() *pod {
	f.t.Helper()
	return f.launch().awaitReady()
}

func (p *pod) awaitReady() *pod {
	p.t.Helper()
	p.AwaitReady()
	return p
}

// settle waits until an order of each reaches all, and the database.
func settle(all ...*pod) {
	for _, p := range all {
		p.t.Helper()
		harness.EventuallyNil(p.t, "an order of "+p.Name+" reaches all", func() error {
			if r := p.call("POST", "/stored-tenants", "{}"); r.status != 200 || len(r.Lacking) > 0 || r.NotInDatabase {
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

	ID                       int64
	Key, SHA256              string
	Lacking, Notes, Warnings []string
	NotInDatabase            bool `json:"not_in_database"`
	Missing                  []struct{ Reason string }
	Total                    struct{ Requests int }
}

func (p *pod) call(method, path, body string) (r result) {
	r.status, r.text = p.Call(method, "/api/v1"+path, body)
	json.Unmarshal([]byte(r.text), &r) // the test looks at what it expects
	return r
}

func (p *pod) must(method, path, body string) result {
	p.t.Helper()
	r := p.call(method, path, body)
	if r.status/100 != 2 {
		p.t.Fatalf("%s %s at %s: %d %s", method, path, p.Name, r.status, r.text)
	}
	return r
}

// signUp returns the ID and a key of a new tenant. fields are more of its JSON.
func (p *pod) signUp(name, fields string) (id int64, key result) {
	p.t.Helper()
	return p.must("POST", "/tenants", fmt.Sprintf(`{"name": %q%s}`, name, fields)).ID, p.must("POST", "/tenants/"+name+"/keys", "{}")
}

// expect sends n requests with a key.
func (p *pod) expect(n int, tenant string, key result, want int) {
	p.t.Helper()
	for range n {
		if got := p.get(tenant, key); got != want {
			p.t.Fatalf("%s at %s: %d, want %d", tenant, p.Name, got, want)
		}
	}
}

// get returns the status, or 0. It waits until the connection is closed, because a refusal is counted only after it is sent.
func (p *pod) get(tenant string, key result) int {
	req, _ := http.NewRequest("GET", "http://"+p.HTTP, nil)
	req.Host, req.Close = tenant+".app.test", true
	if key.Key != "" {
		req.Header.Set("X-Api-Key", key.Key)
	}
	conn, err := net.DialTimeout("tcp", p.HTTP, harness.ClientTimeout)
	if err != nil {
		return 0
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(harness.ClientTimeout))
	req.Write(conn) // otherwise there is no response
	all, _ := io.ReadAll(conn)
	response, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(all)), req)
	if err == nil {
		_, err = io.Copy(io.Discard, response.Body)
	}
	if err != nil {
		return 0
	}
	return response.StatusCode
}

// expectBill checks that the bill of a tenant is whole, and has so many requests.
func (p *pod) expectBill(tenant string, want int) result {
	p.t.Helper()
	r := p.must("GET", "/usage?from=2020-01&tenant="+tenant, "")
	if r.Total.Requests != want || len(r.Missing) > 0 {
		p.t.Fatalf("the bill of %s at %s, want %d requests: %s", tenant, p.Name, want, r.text)
	}
	return r
}

// awaitStatus waits until "jetway status" has a text, and returns all that it says.
func (p *pod) awaitStatus(text string, has bool) (out string) {
	p.t.Helper()
	harness.EventuallyNil(p.t, fmt.Sprintf("the status of %s has %q: %t", p.Name, text, has), func() error {
		if out = p.call("GET", "/overview", "").text; strings.Contains(out, text) != has || !strings.Contains(out, "schema_version") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	return out
}

// run runs jetway in the folder of the pod, and returns both outputs.
func (p *pod) run(args ...string) (output string, err error) { return p.Run(p.t, args...) }

func (p *pod) state() string { return p.StateDir(p.Name) }

func requestsIn(t testing.TB, pg *harness.Database, tenant string) string {
	t.Helper()
	return pg.Query(t, "SELECT coalesce(sum(requests), 0) FROM jetway_usage WHERE tenant = '"+tenant+"'")
}

// canDecide reports whether the database has got the records of all, so that it stands in for silent ones.
func canDecide(t testing.TB, pg *harness.Database) bool {
	t.Helper()
	return pg.Query(t, "SELECT count(*) FROM jetway_records WHERE key = 'refilled'") == "1"
}
