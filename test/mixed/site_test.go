package mixed

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// site is two peers, their members and their tenants. A web application and its API share the domains.
type site struct {
	t         *testing.T
	balancers [2]*balancer
	certPEM   string
	requests  atomic.Int64 // that have ended
	accounts  sync.Map     // *account by tenant ID, also of deleted tenants
	slots     []*slot

	// Only the track of the members uses these.
	members     []*member
	membersFile string
	started     int

	mu         sync.Mutex // guards what follows
	current    string     // the domain that has the tenants: blue or green
	releases   int        // is odd while a release runs
	generation int        // of the configuration
}

type balancer struct {
	*harness.Jetway
	name, http, https, admin, peer string
}

// account is what a tenant has used, as its clients and the members have counted it.
type account struct{ requests, refused, rows atomic.Int64 }

func (s *site) account(id string) *account {
	a, _ := s.accounts.LoadOrStore(id, new(account))
	return a.(*account)
}

func startSite(t *testing.T) *site {
	_, certPEM, keyPEM := harness.Certificate(t, "*.web.test", "*.api.test")
	s := &site{t: t, certPEM: certPEM, current: "blue", membersFile: filepath.Join(t.TempDir(), "members.json")}
	for _, domain := range []string{"blue", "blue", "green", "green", "private"} {
		s.members = append(s.members, s.startMember(domain))
	}
	s.writeMembers()
	address := func() string { return harness.Loopback(harness.FreePort(t)) }
	for i := range s.balancers {
		s.balancers[i] = &balancer{name: fmt.Sprint("lb", i+1), http: address(), https: address(), admin: address(), peer: address()}
	}
	for _, b := range s.balancers {
		b.Jetway = harness.Start(t, s.config(b), harness.Unready(), harness.WithFile("site.crt", certPEM), harness.WithFile("site.key", keyPEM),
			harness.WithFile("peer.key", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"))
	}
	s.awaitMembers()
	return s
}

func (s *site) config(b *balancer) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf(`loadbalancer:
  name: %s
  listeners:
    - {name: http, address: %q}
    - {name: https, address: %q, tls: {certificates: [{cert_file: site.crt, key_file: site.key}]}}
  admin: {address: %q}
  usage: {period: 10m}
standby: {listen: %q, key_file: peer.key, peers: [%q, %q]}
membership: {exec: [{command: [cat, %q], interval: 1s}]}
tenants:
  directory: {store: true}
  identify: [{host: "{tenant}.web.test"}, {host: "{tenant}.api.test"}]
  unknown: refuse
  amounts: [rows]
  plans: {free: {monthly_quota: {requests: 100000000}}, pro: {tenant_rate: 100000}}
services:
  web:
    hosts: ["*.web.test", alias%d.test]
    cache: true
    health: {type: none, slow_start: 0s}
    domains: {%s: {tenant_range: "*"}, %s: {tenant_range: none}, private: {tenant_range: none}}
  api: {hosts: ["*.api.test"], domains: [web]}
`, b.name, b.http, b.https, b.admin, b.peer, s.balancers[0].peer, s.balancers[1].peer, s.membersFile, s.generation, s.current, other(s.current))
}

func other(domain string) string {
	if domain == "blue" {
		return "green"
	}
	return "blue"
}

// call sends a request to the admin API, and reads the response into result.
func (b *balancer) call(method, path, body string, result any, headers ...string) error {
	req, _ := http.NewRequest(method, "http://jetway/api/v1"+path, strings.NewReader(body))
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res, err := b.Operator().Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode/100 != 2 {
		return fmt.Errorf("%s %s at %s: %s %v %s", method, path, b.name, res.Status, err, text)
	}
	return json.Unmarshal(text, result)
}

// run runs a command, and repeats it while it fails, as an operator would during an upgrade.
func (b *balancer) run(t *testing.T, args ...string) {
	harness.EventuallyNil(t, fmt.Sprint("jetway ", args), func() error {
		cmd := exec.Command(harness.Binary(t), append(args, "--admin", "unix:"+b.Socket())...)
		out, err := harness.Output(cmd)
		if err != nil {
			t.Logf("jetway %v at %s: %v: %s", args, b.name, err, out)
		}
		return err
	})
}

// member responds with its domain, the tenant that Jetway has named, the target and the body of the request.
type member struct {
	Domain string `json:"domain"`
	Host   string `json:"host"`
	HTTP   int    `json:"http"`
	ID     string `json:"id"`

	listener net.Listener
	server   *http.Server
	leaves   atomic.Bool
}

func (s *site) startMember(domain string) *member {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	s.started++
	m := &member{Domain: domain, Host: "127.0.0.1", HTTP: l.Addr().(*net.TCPAddr).Port, ID: fmt.Sprintf("m%d.", s.started), listener: l}
	m.server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the client compares it
		id, h := r.Header.Get("X-Tenant-Id"), w.Header()
		rows, _ := strconv.ParseInt(r.URL.Query().Get("rows"), 10, 64)
		s.account(id).rows.Add(rows)
		if m.leaves.Load() {
			h.Set("Connection", "close")
		}
		switch r.URL.Path {
		case "/static":
			h.Set("Cache-Control", "public, max-age=5")
		case "/stream":
			h.Set("Trailer", "Jetway-Amounts")
			http.NewResponseController(w).Flush()
		}
		h.Set("Jetway-Amounts", fmt.Sprint("rows=", rows))
		fmt.Fprintf(w, "%s %s %s %s %s", domain, id, r.Header.Get("X-Tenant-Name"), r.URL.RequestURI(), body)
	})}
	go m.server.Serve(l)
	s.t.Cleanup(func() { m.server.Close() })
	return m
}

func (s *site) writeMembers() {
	text, _ := json.Marshal(s.members)
	if err := os.WriteFile(s.membersFile+".new", text, 0o600); err != nil {
		s.t.Fatal(err)
	}
	if err := os.Rename(s.membersFile+".new", s.membersFile); err != nil {
		s.t.Fatal(err)
	}
}

// awaitMembers waits until both load balancers list just the members of the file.
func (s *site) awaitMembers() {
	for _, b := range s.balancers {
		harness.EventuallyNil(s.t, b.name+" has the members", func() error {
			var list struct{ Members []struct{ ID string } }
			if err := b.call("GET", "/members", "", &list); err != nil {
				return err
			}
			listed := map[string]bool{}
			for _, m := range list.Members {
				listed[m.ID] = true
			}
			for _, m := range s.members {
				if !listed[m.ID] || len(listed) != len(s.members) {
					return fmt.Errorf("it has %v", listed)
				}
			}
			return nil
		})
	}
}
