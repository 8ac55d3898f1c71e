package tenants

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestMoveWithPeers moves a tenant while clients use both load balancers. The one that got the order dies
// immediately afterwards. The move goes on, no request fails, and each session stays where it began.
func TestMoveWithPeers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	old, next := harness.StartMember(t, "old", nil), harness.StartMember(t, "next", nil)
	ports := [2]int{harness.FreePort(t), harness.FreePort(t)}
	var addr [2]string
	var lbs [2]*harness.Jetway
	for i := range lbs {
		port := harness.FreePort(t)
		addr[i] = harness.Loopback(port)
		lbs[i] = harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{name: http, address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
standby: {listen: "127.0.0.1:%d", peers: ["127.0.0.1:%d"], key_file: peer.key}
membership:
  static:
    - {id: old, domain: old, host: 127.0.0.1, http: %d}
    - {id: old2, domain: old, host: localhost, http: %[5]d}
    - {id: next, domain: next, host: 127.0.0.1, http: %[6]d}
    - {id: next2, domain: next, host: localhost, http: %[6]d}
tenants:
  directory: {file: tenants.csv}
services:
  app:
    hosts: [app.test]
    domains: {old: {}, next: {tenant_range: none}}
`, port, harness.FreePort(t), ports[i], ports[1-i], old.Port, next.Port), harness.WithFile("tenants.csv", "acme.com,1\n"),
			harness.WithFile("peer.key", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"))
	}
	harness.Eventually(t, "both load balancers share their state", func() bool {
		_, health := lbs[1].Get("/api/v1/health")
		return strings.Contains(health, `"peers": 1`) && strings.Contains(health, `"warm": true`)
	})
	var dead atomic.Bool // the second load balancer
	var requests, moved atomic.Int64
	// request returns the member of the response. If the load balancer dies, the client uses the other one.
	request := func(c *http.Client, lb int) (string, error) {
		for {
			if dead.Load() {
				lb = 0
			}
			req, err := http.NewRequest(http.MethodGet, "http://"+addr[lb]+"/t/acme.com/", nil)
			if err != nil {
				return "", err
			}
			req.Host = "app.test"
			res, err := c.Do(req)
			if err == nil {
				var body []byte
				body, err = io.ReadAll(res.Body)
				res.Body.Close()
				if err == nil && res.StatusCode != 200 {
					return "", fmt.Errorf("%d %s", res.StatusCode, body)
				}
				requests.Add(1)
				if who, _, _ := strings.Cut(string(body), " "); err == nil {
					return who, nil
				}
			}
			if lb == 0 || !dead.Load() {
				return "", err
			}
		}
	}
	stop := make(chan struct{})
	var users sync.WaitGroup
	for i := range 16 {
		users.Go(func() {
			for {
				jar, err := cookiejar.New(nil)
				if err != nil {
					t.Error(err)
					return
				}
				c := &http.Client{Jar: sharedJar{jar}, Transport: &http.Transport{}, Timeout: harness.ClientTimeout}
				first := ""
				for n := range 20 + i*20 {
					who, err := request(c, (n+i)%2)
					if err != nil || first != "" && who != first {
						t.Errorf("request %d of a session at %s goes to %q: %v", n, first, who, err)
						return
					}
					first = who
					select {
					case <-stop:
						c.CloseIdleConnections()
						return
					case <-time.After(5 * time.Millisecond):
					}
				}
				if first == "next" {
					moved.Add(1)
				}
				c.CloseIdleConnections()
			}
		})
	}
	enough := func(what string, n *atomic.Int64, more int64) {
		t.Helper()
		want := n.Load() + more
		harness.Eventually(t, what, func() bool { return n.Load() >= want || t.Failed() })
	}
	enough("requests before the move", &requests, 300)
	res, err := lbs[1].Operator().Post("http://"+lbs[1].Admin+"/api/v1/tenants/acme.com/move?to=next", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(res.Body)
	if res.Body.Close(); res.StatusCode != 200 || !strings.Contains(string(body), `"begun": true`) {
		t.Fatalf("%d %s", res.StatusCode, body)
	}
	dead.Store(true)
	lbs[1].Kill()
	enough("new sessions after the death of a load balancer", &moved, 5)
	close(stop)
	users.Wait()
	t.Logf("%d requests, %d sessions began in the new domain", requests.Load(), moved.Load())
}

// sharedJar gives the cookies of one load balancer to the other one, as if both had the same address.
type sharedJar struct{ *cookiejar.Jar }

var sharedURL = &url.URL{Scheme: "http", Host: "app.test", Path: "/t/acme.com/"}

func (j sharedJar) SetCookies(_ *url.URL, c []*http.Cookie) { j.Jar.SetCookies(sharedURL, c) }
func (j sharedJar) Cookies(*url.URL) []*http.Cookie         { return j.Jar.Cookies(sharedURL) }

// TestSimultaneousMoves: two operators move a tenant, each in another service and at another peer.
func TestSimultaneousMoves(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	member, ports := harness.Loopback(harness.StartMember(t, "m", nil).Port), [2]int{harness.FreePort(t), harness.FreePort(t)}
	var lbs [2]*harness.Jetway
	for i := range lbs {
		lbs[i] = harness.Start(t, fmt.Sprintf(`loadbalancer:
  name: lb%d
  listeners: [{address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
standby: {listen: "127.0.0.1:%d", peers: ["127.0.0.1:%d"], key_file: peer.key}
tenants: {directory: {file: tenants.csv}}
services:
  app: {hosts: [app.test], members: [%s], domains: {next0: {members: [%[6]s]}}}
  api: {hosts: [api.test], members: [%[6]s], domains: {next1: {members: [%[6]s]}}}
`, i, harness.FreePort(t), harness.FreePort(t), ports[i], ports[1-i], member), harness.WithFile("tenants.csv", "t0,1\nt1,2\nt2,3\nt3,4\n"),
			harness.WithFile("peer.key", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"))
	}
	for _, lb := range lbs {
		harness.Eventually(t, "it has its peer", func() bool {
			_, health := lb.Get("/api/v1/health")
			return strings.Contains(health, `"peers": 1`) && strings.Contains(health, `"warm": true`)
		})
	}
	for n := range 4 {
		var operators sync.WaitGroup
		for i, lb := range lbs {
			operators.Go(func() {
				res, err := lb.Operator().Post(fmt.Sprintf("http://localhost/api/v1/tenants/t%d/move?to=next%d", n, i), "", nil)
				if err != nil || res.Body.Close() != nil || res.StatusCode != 200 {
					t.Error(res, err)
				}
			})
		}
		operators.Wait()
	}
	if _, list := lbs[0].Get("/api/v1/moves"); strings.Count(list, `"to": "next`) != 8 {
		t.Errorf("want 8 moves: %s", list)
	}
}
