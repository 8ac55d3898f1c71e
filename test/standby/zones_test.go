package standby

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestZones: two load balancers, each with a member in its zone, keep their requests there. The
// commands show it.
func TestZones(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	static, balancers := "", harness.NewPeers(t, 2).Nodes
	for _, zone := range []string{"a", "b"} {
		static += fmt.Sprintf("    - {domain: shop, id: %s1, zone: %s, host: 127.0.0.1, http: %d}\n", zone, zone, harness.StartMember(t, zone+"1", nil).Port)
	}
	for i, zone := range []string{"a", "b"} {
		balancers[i].Start(fmt.Sprintf(`loadbalancer:
  zone: %s
  listeners: [{address: "@HTTP", public_port: 80}]
membership:
  static:
%sservices: {shop: {hosts: ["*"], domains: {shop: {}}}}
`, zone, static))
	}
	// near sends 20 requests through load balancer i, and returns how many stay in its zone.
	near := func(i int) (n int) {
		for range 20 {
			r, err := http.Get("http://" + balancers[i].HTTP)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(r.Body)
			r.Body.Close()
			if strings.Contains(string(body), []string{"a1", "b1"}[i]) {
				n++
			}
		}
		return n
	}
	harness.EventuallyNil(t, "nearly all requests stay in their zone", func() error {
		if a, b := near(0), near(1); a+b < 34 {
			return fmt.Errorf("of 20 requests, %d and %d stay", a, b)
		}
		return nil
	})
	for want, args := range map[string][]string{
		"\nzone       a; ": {"status"},
		"  ZONE  ":         {"members"},
		" zone":            {"explain", "GET", "http://shop.example.com/"},
	} {
		harness.EventuallyNil(t, fmt.Sprintf("jetway %s shows %q", args[0], want), func() error { // while the peers are not connected, it shows less
			if out, _ := command(t, append(args, "--admin", balancers[0].Admin)...); !strings.Contains(out, want) {
				return errors.New(out)
			}
			return nil
		})
	}
	if same := balancers[0].Metric(`jetway_zone_requests_total{zone="same"}`); same == "" || same == "0" {
		t.Errorf("%q requests in the same zone", same)
	}
}
