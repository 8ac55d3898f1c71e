package tenants

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

const releaseTenants = 10000

// releaseScene is two load balancers, and two versions that respond with their name. One tenant in fifty fails a third
// of its requests in both.
type releaseScene struct {
	t        *testing.T
	lbs      []*harness.Node
	next     *httptest.Server
	failures atomic.Int64 // of the new version, in percent
	client   *http.Client
}

func startReleaseScene(t *testing.T) *releaseScene {
	if !harness.Long() {
		t.Skip("needs JETWAY_LONG=1")
	}
	s := &releaseScene{t: t, client: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}, Timeout: harness.ClientTimeout}}
	version := func(name string, failures *atomic.Int64) (*httptest.Server, int) {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if id := r.Header.Get("X-Tenant-Id"); id != "" && rand.Int64N(100) < failures.Load() || (strings.HasSuffix(id, "07") || strings.HasSuffix(id, "57")) && rand.N(3) == 0 {
				w.WriteHeader(http.StatusInternalServerError)
			}
			io.WriteString(w, name)
		}))
		t.Cleanup(server.Close)
		return server, server.Listener.Addr().(*net.TCPAddr).Port
	}
	_, oldPort := version("old", new(atomic.Int64))
	next, nextPort := version("next", &s.failures)
	s.next = next
	var list strings.Builder
	for i := range releaseTenants {
		fmt.Fprintf(&list, "t%d,%d\n", i, i+1)
	}
	fleet := harness.NewPeers(t, 2)
	s.lbs = fleet.Nodes
	s.lbs[0].StandbyKeys, s.lbs[1].StandbyKeys = "priority: 150", "priority: 100"
	fleet.Start(fmt.Sprintf(`loadbalancer:
  listeners: [{name: http, address: "@HTTP", public_port: 80}]
  admin: {address: "@ADMIN", audit_log: audit.log}
membership: {static: [{domain: old, host: 127.0.0.1, http: %d}, {domain: next, host: 127.0.0.1, http: %d}]}
tenants: {directory: {file: tenants.csv}}
services: {app: {hosts: ["*"], domains: {old: {}, next: {tenant_range: none}}}}
`, oldPort, nextPort), harness.WithFile("tenants.csv", list.String())).AwaitPeers()
	return s
}

func (s *releaseScene) version(lb, tenant int) string {
	res, err := s.client.Get(fmt.Sprintf("http://%s/t/t%d/", s.lbs[lb].HTTP, tenant))
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	return string(body)
}

// load sends about 1,500 requests a second to both load balancers, and returns after some seconds of them.
func (s *releaseScene) load() {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	s.t.Cleanup(func() { cancel(); clients.Wait() })
	var sent atomic.Int64
	for i := range 30 {
		clients.Go(func() {
			for tick := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-tick {
				s.version(i%2, rand.N(releaseTenants))
				sent.Add(1)
			}
		})
	}
	harness.Eventually(s.t, "the tenants have a past", func() bool { return sent.Load() > 10000 })
}

// release runs "jetway release" for a load balancer. Its output must have the text want.
func (s *releaseScene) release(lb int, args, want string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
	defer cancel()
	began := time.Now()
	out, err := harness.Output(exec.CommandContext(ctx, harness.Binary(s.t), append(strings.Fields("release "+args), "--admin", "unix:"+s.lbs[lb].Socket())...))
	if s.t.Logf("%s: %v after %s\n%s", args, err, time.Since(began).Round(100*time.Millisecond), out); !strings.Contains(fmt.Sprint(string(out), err), want) {
		s.t.Fatalf("expected %q", want)
	}
}

// TestReleaseAgreement: both load balancers agree on each tenant, in each stage, also after an upgrade; none goes back.
func TestReleaseAgreement(t *testing.T) {
	s := startReleaseScene(t)
	taken := map[int]bool{}
	compare := func() int {
		for i := range releaseTenants {
			a, b := s.version(0, i), s.version(1, i)
			if a != b || a != "next" && (taken[i] || a != "old") {
				t.Fatalf("tenant %d: %s and %s", i, a, b)
			} else if a == "next" {
				taken[i] = true
			}
		}
		return len(taken)
	}
	s.release(0, "start app --to next --percent 10 --tenants t1,t2", "at 10%")
	s.release(1, "advance app --percent 10 --dry-run", fmt.Sprintf("takes %d of 10000 tenants", compare()))
	s.release(1, "advance app --percent 50", "at 50%")
	if out, err := s.lbs[0].Upgrade(t); err != nil {
		t.Fatal(out, err)
	}
	s.release(0, "status app", "at 50%")
	if n := compare(); n < 4800 || n > 5200 {
		t.Errorf("%d tenants at 50%%", n)
	}
	s.release(0, "abort app", "taken back")
	if clear(taken); compare() != 0 {
		t.Errorf("%d tenants after going back", len(taken))
	}
}

// TestBadRelease: a version that fails 5 % of the requests is taken back in its first step, and so is one without a member.
func TestBadRelease(t *testing.T) {
	s := startReleaseScene(t)
	s.load()
	s.failures.Store(5)
	began := time.Now()
	s.release(1, "start app --to next --steps 1,10,50,100 --every 10m --wait", "taken back at 1%")
	if took := time.Since(began); took > time.Minute { // usually within 30 s, but the errors come by chance
		t.Errorf("taken back after %s", took)
	}
	s.release(1, "status", "IN THIS STEP")
	s.failures.Store(0)
	s.release(0, "start app --to next --steps 1,100", "at 1%")
	s.next.Close()
	s.release(1, "status app --wait", "no member of next")
	harness.Eventually(t, "the audit log has orders and steps", func() bool {
		a, _ := os.ReadFile(filepath.Join(s.lbs[0].Dir, "audit.log"))
		b, _ := os.ReadFile(filepath.Join(s.lbs[1].Dir, "audit.log"))
		return strings.Count(string(a)+string(b), "release taken back") == 2 && strings.Count(string(a)+string(b), "operator changed a release") == 2
	})
}

// TestGoodRelease: it advances by itself, although the leader stops in the middle, and finishes when that is back.
func TestGoodRelease(t *testing.T) {
	s := startReleaseScene(t)
	s.load()
	s.release(0, "start app --to next --steps 1,10,50,100 --every 8s", "at 1%")
	harness.Eventually(t, "the second step", func() bool {
		_, list := s.lbs[1].Get("/api/v1/releases")
		return strings.Contains(list, `"percent": 10,`)
	})
	s.lbs[0].Stop()
	harness.Eventually(t, "the last step waits for the peer", func() bool {
		_, list := s.lbs[1].Get("/api/v1/releases")
		return strings.Contains(list, `"percent": 100,`) && strings.Contains(list, "not every load balancer confirms")
	})
	s.lbs[0].StartAgain(t)
	s.release(1, "status app --wait", "\nfinished; next serves in place of old")
	if got := s.version(1, 0); got != "next" {
		t.Error(got)
	}
}
