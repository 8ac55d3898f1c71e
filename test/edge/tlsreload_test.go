package edge

import (
	"crypto/tls"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

func mustReload(t testing.TB, j *harness.Jetway, conf string) {
	t.Helper()
	if ok, reason := j.ReloadAndWait(t, conf); !ok {
		t.Fatalf("reload: %s", reason)
	}
}

// TestTLSCertificateSwap: certificates change under load. No handshake and no
// request fails, and no connection closes.
func TestTLSCertificateSwap(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	swaps := 3
	if harness.Full() {
		swaps = harness.Scale(10, 100)
	}
	ca := newAuthority(t, "ca")
	s, opts := secureSite(t, harness.StartMember(t, "m", nil), "", map[string]pair{"site": ca.issue(t, nil, "a.test")}, "site")
	j := s.start(t, opts...)
	var wg sync.WaitGroup
	var handshakes, failed atomic.Int64
	var serials sync.Map
	stop := make(chan struct{})
	over := func() bool {
		select {
		case <-stop:
			return true
		default:
			return false
		}
	}
	for range 4 {
		wg.Go(func() {
			tick := time.NewTicker(5 * time.Millisecond)
			defer tick.Stop()
			for ; !over(); <-tick.C {
				conn, err := tls.DialWithDialer(&net.Dialer{Timeout: harness.ClientTimeout}, "tcp", s.addr(), ca.trusting("a.test"))
				if err != nil {
					failed.Add(1)
					t.Logf("handshake: %v", err)
					continue
				}
				handshakes.Add(1)
				serials.Store(conn.ConnectionState().PeerCertificates[0].SerialNumber.String(), true)
				if _, status := ask(t, harness.NewClient(conn), get("/")); status != 200 {
					failed.Add(1)
				}
				conn.Close()
			}
		})
	}
	end := sync.OnceFunc(func() { close(stop); wg.Wait() })
	t.Cleanup(end)
	kept, _ := dialTLS(t, s.addr(), ca.trusting("a.test"))
	for range swaps {
		next := ca.issue(t, nil, "a.test")
		j.WriteFile(t, "site.crt", next.certPEM)
		j.WriteFile(t, "site.key", next.keyPEM)
		mustReload(t, j, s.String())
		_, conn := dialTLS(t, s.addr(), ca.trusting("a.test"))
		if got := conn.ConnectionState().PeerCertificates[0].SerialNumber; got.Cmp(next.Leaf.SerialNumber) != 0 {
			t.Errorf("after the reload serial %v, want %v", got, next.Leaf.SerialNumber)
		}
		conn.Close()
		harness.Eventually(t, "the load sees the new certificate", func() bool {
			_, seen := serials.Load(next.Leaf.SerialNumber.String())
			return seen
		})
		if _, status := ask(t, kept, get("/")); status != 200 {
			t.Fatalf("the kept connection: %d", status)
		}
	}
	end()
	t.Logf("%d swaps, %d handshakes, %d failed", swaps, handshakes.Load(), failed.Load())
	if failed.Load() > 0 {
		t.Error("handshakes or requests failed")
	}
	if got := j.Metric("jetway_tls_handshake_errors_total"); got != "0" {
		t.Errorf("%s handshake errors, want none", got)
	}
}

// TestTLSBadCertificate: an invalid certificate replaces nothing and is
// reported. Jetway finds a valid one without a signal.
func TestTLSBadCertificate(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	ca := newAuthority(t, "ca")
	old := ca.issue(t, nil, "a.test")
	s, opts := secureSite(t, harness.StartMember(t, "m", nil), "", map[string]pair{"site": old}, "site")
	j := s.start(t, opts...)
	serial := func() string {
		t.Helper()
		c, conn := dialTLS(t, s.addr(), ca.trusting("a.test"))
		defer conn.Close()
		if _, status := ask(t, c, get("/")); status != 200 {
			t.Errorf("status %d", status)
		}
		return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	series := fmt.Sprintf(`jetway_tls_cert_not_after_seconds{cert_file=%q,listener="main"}`, filepath.Join(j.Dir, "site.crt"))
	notAfter := func(p pair) {
		t.Helper()
		if got, _ := strconv.ParseFloat(j.Metric(series), 64); int64(got) != p.Leaf.NotAfter.Unix() {
			t.Errorf("%s is %v, want %d", series, got, p.Leaf.NotAfter.Unix())
		}
	}
	notAfter(old)
	late, other := ca.issue(t, expired, "a.test"), ca.issue(t, nil, "a.test")
	f := func(what, cert, key string) {
		t.Helper()
		logged := len(j.Log())
		j.WriteFile(t, "site.crt", cert)
		j.WriteFile(t, "site.key", key)
		_, before, _ := j.LastReload(t)
		j.Signal(syscall.SIGHUP)
		harness.Eventually(t, "the reload is done", func() bool { _, when, _ := j.LastReload(t); return when.After(before) })
		if got := serial(); got != old.Leaf.SerialNumber.String() {
			t.Errorf("%s: the old certificate is gone", what)
		}
		notAfter(old)
		harness.Eventually(t, what+": the log tells", func() bool {
			news := j.Log()[logged:]
			return (strings.Contains(news, `"level":"error"`) || strings.Contains(news, `"level":"warn"`)) &&
				(strings.Contains(news, "site.crt") || strings.Contains(news, "certificate"))
		})
		if _, now := j.Get("/api/v1/overview"); !strings.Contains(now, `site.crt\"; still using the old one, which expires on `) {
			t.Errorf("%s: the overview does not tell:\n%s", what, now)
		}
	}
	f("expired", late.certPEM, late.keyPEM)
	f("no PEM", "garbage", old.keyPEM)
	f("empty", "", "")
	f("half", other.certPEM[:len(other.certPEM)/2], other.keyPEM)
	f("another's key", other.certPEM, old.keyPEM)
	j.WriteFile(t, "site.crt", other.certPEM)
	j.WriteFile(t, "site.key", other.keyPEM)
	harness.Eventually(t, "the good one is found without a signal", func() bool { return serial() == other.Leaf.SerialNumber.String() })
	notAfter(other)
	if _, now := j.Get("/api/v1/overview"); strings.Contains(now, "still using the old one") {
		t.Errorf("the overview still tells of it:\n%s", now)
	}
}
