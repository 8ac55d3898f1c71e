package standby

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"jetway/test/harness"
)

// shipped returns the shipped loadbalancer.conf with the changes of an
// operator: addresses of this site, and some settings that are comments in the
// file.
func (d *day) shipped(w *world, h *host) string {
	b, err := os.ReadFile("../../loadbalancer.conf")
	if err != nil {
		w.t.Fatal(err)
	}
	text := string(b)
	set := func(old, new string) {
		w.t.Helper()
		if !strings.Contains(text, old) {
			w.t.Fatalf("loadbalancer.conf no longer has %q", old)
		}
		text = strings.Replace(text, old, new, 1)
	}
	set("name: lb1", "name: "+h.name)
	set(`address: ":8280"`, `address: ":80"`)
	set("loadbalancer:\n", "loadbalancer:\n  access_log: {path: access.log}\n")
	set(`#- {name: https, address: ":8243"`, `- {name: https, address: ":443"`)
	set("bind: 127.0.0.1:7946", "bind: "+net.JoinHostPort(h.ip, "7946"))
	set(`#join: ["10.0.0.5:7946", "10.0.0.6:7946"]`, fmt.Sprintf("join: [%q, %q]", w.at("1", 7946), w.at("2", 7946)))
	set("#key_file: gossip.key", "allowed_cidrs: [10.0.0.0/8]\n    key_file: gossip.key")
	set("\ntenants:", fmt.Sprintf(`
standby:
  listen: %s
  key_file: peer.key
  track_file: %s.track # other tests run on this machine
  virtual_address: %s9/24
  interface: eth0

tenants:`, net.JoinHostPort(h.ip, "7947"), h.name, w.net))
	set("file: tenants.csv", fmt.Sprintf("timeout: 5s # this machine is busy\n    http: {url: \"http://%s/{tenant}\"}", w.at("20", directoryPort)))
	set("services:\n", "services:\n  defaults: {affinity: {key_file: cookie.key}}\n")
	for _, line := range []string{"#as.jet.domain:\n", `#tenant_range: "42"`, "#sub_domains:\n", "#worker:\n", "#hosts: [as.example.com"} {
		set(line, line[1:])
	}
	d.writeCertificate(w, filepath.Dir(h.conf))
	return text
}

// writeCertificate replaces a certificate as renewal programs do: first the
// certificate, and its key a moment later.
func (d *day) writeCertificate(w *world, dir string) {
	w.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		w.t.Fatal(err)
	}
	about := &x509.Certificate{SerialNumber: big.NewInt(d.serial.Add(1)), Subject: pkix.Name{CommonName: dayHost}, DNSNames: []string{dayHost},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, about, about, &key.PublicKey, key)
	if err != nil {
		w.t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		w.t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "tls"), 0o700); err != nil {
		w.t.Fatal(err)
	}
	for _, f := range []struct {
		name, kind string
		der        []byte
	}{{"site.crt", "CERTIFICATE", cert}, {"site.key", "PRIVATE KEY", private}} {
		path := filepath.Join(dir, "tls", f.name)
		if err := os.WriteFile(path+".new", pem.EncodeToMemory(&pem.Block{Type: f.kind, Bytes: f.der}), 0o600); err != nil {
			w.t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			w.t.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

const (
	directoryPort  = 8500
	directoryRetry = 2 * time.Second // until load balancers have noticed that the directory is back
)

// directory is the tenant directory. It knows every name.
type directory struct {
	w      *world
	server *http.Server
	hangs  atomic.Bool
}

func (r *directory) start() {
	r.w.t.Helper()
	r.hangs.Store(false)
	l := r.w.listenIn("mem", r.w.at("20", directoryPort))
	r.server = &http.Server{Handler: http.HandlerFunc(func(rw http.ResponseWriter, req *http.Request) {
		if r.hangs.Load() {
			<-req.Context().Done()
			return
		}
		fmt.Fprintf(rw, `{"id": %d}`, tenantID(strings.TrimPrefix(req.URL.Path, "/")))
	})}
	go r.server.Serve(l)
}

// tenantID returns 42, the private jet, for jet.com, and another ID for all
// others.
func tenantID(name string) int {
	if name == jetTenant {
		return 42
	}
	id := 1000
	for _, b := range []byte(name) {
		id = (id*31 + int(b)) % 1_000_000_007
	}
	return id + 1000
}

// listenIn listens in a namespace, on an address that may have been in use a
// moment ago.
func (w *world) listenIn(ns, address string) (l net.Listener) {
	w.t.Helper()
	harness.EventuallyNil(w.t, "listening on "+address, func() (err error) {
		w.within(ns, func() { l, err = net.Listen("tcp", address) })
		return err
	})
	return l
}

// dayMember is an application with a stock Serf agent. Its sessions are in its
// memory, so they are lost when it ends.
type dayMember struct {
	d        *day
	name     string
	ip       string
	domain   string
	agent    *proc
	inFlight atomic.Int64

	mu     sync.Mutex // guards what follows
	server *http.Server
	life   int          // how often it was started
	killed map[int]bool // starts that ended without a warning
}

func (d *day) newMember(i int) *dayMember {
	m := &dayMember{d: d, name: fmt.Sprintf("w%d", i+1), ip: fmt.Sprint(d.w.net, 21+i), domain: "as.shared.domain", killed: map[int]bool{}}
	if i >= sharedMembers {
		m.domain = "as.jet.domain"
	}
	d.w.in("mem", "ip", "addr", "add", m.ip+"/24", "dev", "eth0")
	m.start()
	m.startAgent()
	return m
}

// startAgent starts the agent as docs/gossip.md describes.
func (m *dayMember) startAgent() {
	w := m.d.w
	m.agent = w.run("mem", harness.Serf(w.t), "agent", "-node="+m.name, "-bind="+m.ip+":7946", "-rpc-addr="+m.ip+":7373",
		"-encrypt="+strings.TrimSpace(harness.PeerKey),
		"-retry-join="+w.at("1", 7946), "-retry-join="+w.at("2", 7946), "-retry-interval=1s",
		"-tag", "domain="+m.domain, "-tag", "sub_domain=worker", "-tag", "http=9763")
}

func (m *dayMember) start() {
	l := m.d.w.listenIn("mem", m.ip+":9763")
	m.mu.Lock()
	defer m.mu.Unlock()
	m.life++
	life := m.life
	m.server = &http.Server{Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		m.inFlight.Add(1)
		defer m.inFlight.Add(-1)
		m.serve(rw, r, fmt.Sprintf("%s.%d.", m.name, life))
	})}
	go m.server.Serve(l)
}

// kill ends the application like SIGKILL: all its connections close
// immediately.
func (m *dayMember) kill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.killed[m.life] = true
	m.server.Close()
}

// lost reports whether a session of the member was lost because of a kill.
func (m *dayMember) lost(session string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	life := 0
	fmt.Sscanf(strings.TrimPrefix(session, m.name+"."), "%d", &life)
	return m.killed[life]
}
