package certificates

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/test/harness"
)

// readyMade writes certificates for n hosts of tenants to the folder for state.
func (s *site) readyMade(t testing.TB, p *harness.Pebble, n int) {
	t.Helper()
	dir := filepath.Join(s.stateDir, "certificates")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	parents := [][]byte{p.Intermediate().Raw, p.Root().Raw}
	var wg sync.WaitGroup
	for from := range 4 {
		wg.Go(func() {
			for i := from; i < n; i += 4 {
				host := fmt.Sprintf("h%d.acme.com", i)
				key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
				template := &x509.Certificate{SerialNumber: big.NewInt(int64(i)), DNSNames: []string{host}, NotBefore: time.Now(), NotAfter: time.Now().AddDate(0, 0, 90),
					ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 2, 3}, Value: make([]byte, 500)}}} // as large as a real one
				der, _ := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
				private, _ := x509.MarshalPKCS8PrivateKey(key)
				text, _ := json.Marshal(map[string]any{"Host": host, "OnDemand": true,
					"Issued": map[string]any{"Directory": p.Directory, "Chain": append([][]byte{der}, parents...), "Key": private}})
				if err := os.WriteFile(filepath.Join(dir, host+".json"), text, 0o600); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

// TestManyHosts: 100,000 hosts need at most 10 KiB each, on both load balancers of a pair, and
// handshakes take as long as with ten.
func TestManyHosts(t *testing.T) {
	if !harness.Long() {
		t.Skip("needs 100,000 certificates; JETWAY_LONG=1 runs it")
	}
	few := newSite(t, "few")
	many, peer, key := newPair(t)
	p := harness.StartPebble(t, few.http, few.tls)
	few.readyMade(t, p, 10)
	many.readyMade(t, p, 100_000)
	jFew, jMany, jPeer := few.start(t, p), many.start(t, p, key), peer.start(t, p, key)
	client := func(s *site, i int) time.Duration {
		began := time.Now()
		c, err := tls.Dial("tcp", harness.Loopback(s.tls), &tls.Config{ServerName: fmt.Sprintf("h%d.acme.com", i), InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		took := time.Since(began)
		if names := c.ConnectionState().PeerCertificates[0].DNSNames; len(names) != 1 || names[0] != fmt.Sprintf("h%d.acme.com", i) {
			t.Fatalf("the certificate is for %v", names)
		}
		c.Close()
		return took
	}
	var times [2][]time.Duration
	for i := range 5000 { // in turn, so that both have the same disturbances
		times[0], times[1] = append(times[0], client(few, i%10)), append(times[1], client(many, 20*i))
	}
	for _, l := range times {
		slices.Sort(l)
	}
	harness.EventuallyNil(t, "the peer has all certificates", func() error {
		if n := strings.Count(command(t, jPeer, "certificates"), " valid "); n < 100_000 {
			return fmt.Errorf("it has %d, and the first one %d", n, strings.Count(command(t, jMany, "certificates"), " valid "))
		}
		return nil
	})
	each, eachOfPeer := (jMany.RSS()-jFew.RSS())/100_000, (jPeer.RSS()-jFew.RSS())/100_000
	t.Logf("%d bytes each, %d on the peer; handshakes with 10 hosts: median %v, p99 %v; with 100,000: %v, %v", each, eachOfPeer, times[0][2500], times[0][4950], times[1][2500], times[1][4950])
	if max(each, eachOfPeer) > 10<<10 {
		t.Error("a host needs too much memory")
	}
	if times[1][2500] > times[0][2500]*11/10 {
		t.Error("handshakes are slower with many hosts")
	}
}

// TestFloodOfNames: clients that invent host names cause no orders and need little memory,
// and new hosts of tenants still work.
func TestFloodOfNames(t *testing.T) {
	if !harness.Long() {
		t.Skip("needs the whole processor for a while; JETWAY_LONG=1 runs it")
	}
	directory := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := strings.TrimPrefix(r.URL.Path, "/")
		switch {
		case name == "acme.com":
			fmt.Fprint(w, `{"id": 1}`)
		case strings.HasPrefix(name, "hosts/h"):
			fmt.Fprint(w, `{"tenant": "acme.com", "target": "shop.test"}`)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer directory.Close()
	s := newSite(t, "lb1")
	s.more = fmt.Sprintf("tenants: {directory: {timeout: 5s, http: {url: \"%[1]s/{tenant}\", hosts_url: \"%[1]s/hosts/{host}\"}}}\n", directory.URL)
	p := harness.StartPebble(t, s.http, s.tls)
	j := s.start(t, p)
	s.awaitCertificate(t, "shop.test", p)
	for i := range 200 { // warm up
		s.certificate(fmt.Sprintf("u%d.test", i), nil)
	}
	before := j.RSS()
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for from := range 8 {
		wg.Go(func() {
			for i := from; ; i += 8 {
				select {
				case <-stop:
					return
				default:
					s.certificate(fmt.Sprintf("x%d.unknown.test", i), nil)
				}
			}
		})
	}
	time.Sleep(5 * time.Second)
	failed := 0
	for i := range 200 {
		if r := s.get(t, false, fmt.Sprintf("h%d.acme.com", i)); r.StatusCode != 200 {
			failed++
		}
	}
	time.Sleep(5 * time.Second)
	close(stop)
	wg.Wait()
	grown := j.RSS() - before
	t.Logf("%d KiB more; %d of 200 new hosts failed", grown>>10, failed)
	if grown > 16<<20 || failed > 0 {
		t.Error("the flood has an effect")
	}
	if list := command(t, j, "certificates"); strings.Contains(list, "unknown") {
		t.Errorf("certificates:\n%s", list)
	}
}
