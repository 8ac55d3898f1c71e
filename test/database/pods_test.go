package database

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// fleet starts load balancers that find each other by gossip, as pods do. Each has a new name and an empty folder.
type fleet struct {
	t       testing.TB
	store   string // the line of the configuration
	more    string // lines of the section loadbalancer
	member  int
	gossip  []string
	started int
}

type pod struct {
	*harness.Jetway
	t                testing.TB
	name, http, conf string // conf lacks the line for the store
	operator         *http.Client
}

func newFleet(t testing.TB, dsn string) *fleet {
	f := &fleet{t: t, member: harness.StartMember(t, "m", func(c *harness.MemberConn, r *harness.Request) {
		c.Send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
	}).Port}
	f.use(dsn)
	return f
}

func (f *fleet) use(dsn string) {
	if f.store = ""; dsn != "" {
		f.store = fmt.Sprintf("store: %q\n", dsn)
	}
}

// launch does not wait for the pod.
func (f *fleet) launch() *pod {
	address := func() string { return harness.Loopback(harness.FreePort(f.t)) }
	f.gossip = append(f.gossip, fmt.Sprintf("%q", address()))
	f.started++
	p := &pod{t: f.t, name: fmt.Sprint("pod", f.started), http: address()}
	p.conf = fmt.Sprintf(`loadbalancer:
  name: %s
  listeners: [{address: %q}]
  admin: {address: %q}
  timeouts: {drain: 1s}
  %s
membership:
  gossip: {bind: %s, join: [%s]}
  static: [{domain: shared, host: 127.0.0.1, http: %d}]
standby: {listen: %q, key_file: peer.key}
tenants:
  directory: {store: true}
  identify: [{api_key: {header: X-Api-Key}}, {host: "{tenant}.app.test"}]
  unknown: refuse
  default_plan: basic
  plans: {basic: {}, small: {daily_quota: {requests: 5}}}
services:
  defaults: {credential: optional}
  app: {hosts: ["*.app.test"], health: {type: none, slow_start: 0s}, domains: {shared: {}}}
`, p.name, p.http, address(), f.more, f.gossip[len(f.gossip)-1], strings.Join(f.gossip, ", "), f.member, address())
	p.Jetway = harness.Start(f.t, p.conf+f.store, harness.Unready(), harness.WithFile("peer.key", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"),
		harness.WithFile("site.key", "ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA=\n"))
	p.operator = p.Operator()
	return p
}

func (f *fleet) start() *pod {
	f.t.Helper()
	return f.launch().awaitReady()
}

func (p *pod) awaitReady() *pod {
	p.t.Helper()
	harness.Eventually(p.t, p.name+" is ready", func() bool {
		select {
		case <-p.Gone():
			p.t.Fatalf("%s has ended", p.name)
		default:
		}
		return p.isReady()
	})
	return p
}

func (p *pod) isReady() bool {
	req, _ := http.NewRequest("GET", "http://jetway/ready", nil)
	status, _ := exchange(p.operator, req)
	return status == 200
}

// settle waits until an order of each reaches all, and the database.
func settle(all ...*pod) {
	for _, p := range all {
		p.t.Helper()
		harness.EventuallyNil(p.t, "an order of "+p.name+" reaches all", func() error {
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
	req, _ := http.NewRequest(method, "http://jetway/api/v1"+path, strings.NewReader(body))
	r.status, r.text = exchange(p.operator, req)
	json.Unmarshal([]byte(r.text), &r) // the test looks at what it expects
	return r
}

func (p *pod) must(method, path, body string) result {
	p.t.Helper()
	r := p.call(method, path, body)
	if r.status/100 != 2 {
		p.t.Fatalf("%s %s at %s: %d %s", method, path, p.name, r.status, r.text)
	}
	return r
}

// signUp returns the ID and a key of a new tenant. fields are more of its JSON.
func (p *pod) signUp(name, fields string) (id int64, key result) {
	p.t.Helper()
	return p.must("POST", "/tenants", fmt.Sprintf(`{"name": %q%s}`, name, fields)).ID, p.must("POST", "/tenants/"+name+"/keys", "{}")
}

func exchange(client *http.Client, req *http.Request) (status int, body string) {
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

// expect sends n requests with a key.
func (p *pod) expect(n int, tenant string, key result, want int) {
	p.t.Helper()
	for range n {
		if got := p.get(tenant, key); got != want {
			p.t.Fatalf("%s at %s: %d, want %d", tenant, p.name, got, want)
		}
	}
}

// get returns the status, or 0. It waits until the connection is closed, because a refusal is counted only after it is sent.
func (p *pod) get(tenant string, key result) int {
	req, _ := http.NewRequest("GET", "http://"+p.http, nil)
	req.Host, req.Close = tenant+".app.test", true
	if key.Key != "" {
		req.Header.Set("X-Api-Key", key.Key)
	}
	conn, err := net.DialTimeout("tcp", p.http, harness.ClientTimeout)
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
		p.t.Fatalf("the bill of %s at %s, want %d requests: %s", tenant, p.name, want, r.text)
	}
	return r
}

// awaitStatus waits until "jetway status" has a text, and returns all that it says.
func (p *pod) awaitStatus(text string, has bool) (out string) {
	p.t.Helper()
	harness.EventuallyNil(p.t, fmt.Sprintf("the status of %s has %q: %t", p.name, text, has), func() error {
		if out = p.call("GET", "/overview", "").text; strings.Contains(out, text) != has || !strings.Contains(out, "schema_version") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	return out
}

// run runs jetway in the folder of the pod, and returns both outputs.
func (p *pod) run(args ...string) (output string, err error) {
	return p.runFor(3*harness.ClientTimeout, args...)
}

func (p *pod) runFor(limit time.Duration, args ...string) (output string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, harness.Binary(p.t), args...)
	cmd.Dir, cmd.Env = p.Dir, append(os.Environ(), "STATE_DIRECTORY="+filepath.Dir(p.state()), "RUNTIME_DIRECTORY="+p.RuntimeDir)
	out, err := harness.Output(cmd)
	return string(out), err
}

func (p *pod) state() string { return filepath.Join(p.Dir, "state", p.name) }

func requestsIn(t testing.TB, pg *harness.Database, tenant string) string {
	t.Helper()
	return pg.Query(t, "SELECT coalesce(sum(requests), 0) FROM jetway_usage WHERE tenant = '"+tenant+"'")
}

// canDecide reports whether the database has got the records of all, so that it stands in for silent ones.
func canDecide(t testing.TB, pg *harness.Database) bool {
	t.Helper()
	return pg.Query(t, "SELECT count(*) FROM jetway_records WHERE key = 'refilled'") == "1"
}
