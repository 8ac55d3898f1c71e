package standby

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestTenantsOfPeers: a load balancer starts while the directory is down. It
// serves exactly the tenants that its peer has looked up. Both show the
// requests of a tenant in the whole installation.
func TestTenantsOfPeers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	directory := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/acme.com") {
			http.NotFound(w, r)
			return
		}
		fmt.Fprint(w, `{"id": 42}`)
	}))
	defer directory.Close()
	members := []string{harness.Loopback(harness.StartMember(t, "w", nil).Port)}
	more := fmt.Sprintf(`        tenant_range: "*"
      as.jet:
        hosts: [as.example.com]
        tenant_range: "42"
tenants:
  identify: [{query: tenant}]
  directory: {http: {url: '%s/{tenant}'}, ttl: 1h, timeout: 5s}
`, directory.URL)
	jet := strings.Replace(members[0], ":", ", http: ", 1)
	text := strings.Replace(pairConf(members, more),
		"  static:\n", "  static:\n    - {id: j1, domain: as.jet, host: "+jet+"}\n", 1)
	get := func(at *harness.Node, tenant string) int {
		t.Helper()
		req, err := http.NewRequest("GET", "http://"+at.HTTP+"/?tenant="+tenant, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = "as.example.com"
		res, err := (&http.Client{Timeout: 20 * time.Second}).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		return res.StatusCode
	}
	a, b := newPair(t)
	a.Start(text)
	for range 3 {
		if status := get(a, "acme.com"); status != http.StatusOK {
			t.Fatalf("a answers %d", status)
		}
	}
	directory.Close()
	b.Start(text)
	harness.EventuallyNil(t, "b hears of the tenant", func() error {
		if n := b.Metric("jetway_directory_from_peers_total"); n != "1" {
			return fmt.Errorf("%q", n)
		}
		return nil
	})
	if status := get(b, "acme.com"); status != http.StatusOK {
		t.Errorf("b answers %d for a tenant that its peer knows", status)
	}
	if status := get(b, "other.com"); status != http.StatusServiceUnavailable {
		t.Errorf("b answers %d for a tenant that nobody could ask for", status)
	}
	if out, code := command(t, "explain", "GET", "http://as.example.com/?tenant=acme.com", "--admin", b.Admin); code != 0 || !strings.Contains(out, "received from a peer") || !strings.Contains(out, "as.jet") {
		t.Errorf("explain exits with %d: %s", code, out)
	}
	harness.EventuallyNil(t, "both show the figure of the installation", func() error {
		for _, j := range []*harness.Node{a, b} {
			var v struct {
				Top []struct {
					ID       int
					Requests int
					All      struct{ Requests int } `json:"installation"`
				}
			}
			_, body := j.Get("/api/v1/tenants")
			json.Unmarshal([]byte(body), &v)
			if len(v.Top) != 1 || v.Top[0].ID != 42 || v.Top[0].All.Requests != 4 || v.Top[0].Requests == 4 {
				return fmt.Errorf("%s", body)
			}
		}
		return nil
	})
	if out, code := command(t, "tenants", "top", "--admin", a.Admin); code != 0 || !strings.Contains(out, "INSTALLATION") {
		t.Errorf("tenants top exits with %d: %s", code, out)
	}
}
