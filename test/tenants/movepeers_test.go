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
	lbs := harness.NewPeers(t, 2).Start(fmt.Sprintf(`loadbalancer:
  listeners: [{name: http, address: "@HTTP"}]
membership:
  static:
    - {id: old, domain: old, host: 127.0.0.1, http: %d}
    - {id: old2, domain: old, host: localhost, http: %[1]d}
    - {id: next, domain: next, host: 127.0.0.1, http: %[2]d}
    - {id: next2, domain: next, host: localhost, http: %[2]d}
tenants:
  directory: {file: tenants.csv}
services:
  app:
    hosts: [app.test]
    domains: {old: {}, next: {tenant_range: none}}
`, old.Port, next.Port), harness.WithFile("tenants.csv", "acme.com,1\n")).AwaitPeers().Nodes
	var dead atomic.Bool // the second load balancer
	var requests, moved atomic.Int64
	// request returns the member of the response. If the load balancer dies, the client uses the other one.
	request := func(c *http.Client, lb int) (string, error) {
		for {
			if dead.Load() {
				lb = 0
			}
			req, err := http.NewRequest(http.MethodGet, "http://"+lbs[lb].HTTP+"/t/acme.com/", nil)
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
	if body := lbs[1].MustPost(t, "/api/v1/tenants/acme.com/move?to=next"); !strings.Contains(body, `"begun": true`) {
		t.Fatal(body)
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
	member := harness.Loopback(harness.StartMember(t, "m", nil).Port)
	lbs := harness.NewPeers(t, 2).Start(fmt.Sprintf(`
tenants: {directory: {file: tenants.csv}}
services:
  app: {hosts: [app.test], members: [%s], domains: {next0: {members: [%[1]s]}}}
  api: {hosts: [api.test], members: [%[1]s], domains: {next1: {members: [%[1]s]}}}
`, member), harness.WithFile("tenants.csv", "t0,1\nt1,2\nt2,3\nt3,4\n")).AwaitPeers().Nodes
	for n := range 4 {
		var operators sync.WaitGroup
		for i, lb := range lbs {
			operators.Go(func() {
				status, text := lb.Call("POST", fmt.Sprintf("/api/v1/tenants/t%d/move?to=next%d", n, i), "")
				if status != 200 {
					t.Error(status, text)
				}
			})
		}
		operators.Wait()
	}
	if _, list := lbs[0].Get("/api/v1/moves"); strings.Count(list, `"to": "next`) != 8 {
		t.Errorf("want 8 moves: %s", list)
	}
}
