package mixed

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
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
	*harness.Node
	https string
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
	for i, n := range harness.NewPeers(t, 2).Nodes {
		s.balancers[i] = &balancer{Node: n, https: harness.Loopback(harness.FreePort(t))}
		n.Start(s.config(s.balancers[i]), harness.Unready(),
			harness.WithFile("web.crt", certPEM), harness.WithFile("web.key", keyPEM))
	}
	s.awaitMembers()
	return s
}

func (s *site) config(b *balancer) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf(`loadbalancer:
  listeners:
    - {name: http, address: "@HTTP"}
    - {name: https, address: %q, tls: {certificates: [{cert_file: web.crt, key_file: web.key}]}}
  usage: {period: 10m}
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
`, b.https, s.membersFile, s.generation, s.current, other(s.current))
}

func other(domain string) string {
	if domain == "blue" {
		return "green"
	}
	return "blue"
}

// call sends a request to the admin API, and reads the response into result.
func (b *balancer) call(method, path, body string, result any, headers ...string) error {
	status, text := b.Call(method, "/api/v1"+path, body, headers...)
	if status/100 != 2 {
		return fmt.Errorf("%s %s at %s: %d %s", method, path, b.Name, status, text)
	}
	return json.Unmarshal([]byte(text), result)
}

// run runs a command, and repeats it while it fails, as an operator would during an upgrade.
func (b *balancer) run(t *testing.T, args ...string) {
	harness.EventuallyNil(t, fmt.Sprint("jetway ", args), func() error {
		out, err := b.Run(t, append(args, "--admin", "unix:"+b.Socket())...)
		if err != nil {
			t.Logf("jetway %v at %s: %v: %s", args, b.Name, err, out)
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
		harness.EventuallyNil(s.t, b.Name+" has the members", func() error {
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
