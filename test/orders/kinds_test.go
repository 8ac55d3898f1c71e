package orders

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/app/order"
	"jetway/app/standby"
	"jetway/app/usage"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// kind is a row of the table. Its orders have numbers from 1: odd ones begin something, and even ones end it.
type kind struct {
	name     string
	oneSite  bool // it reaches only peers
	needsAll bool // it is refused unless all save it
	// order returns the paths of an order, and what look returns afterwards.
	order func(n int) (paths, effect string)
	// look returns the effect at a load balancer; empty: it has not responded.
	look  func(b *balancer) string
	usual string // the effect before the first order
}

// turns returns the orders of a kind that has only two.
func turns(on, effect, off, usual string) func(int) (string, string) {
	return func(n int) (string, string) {
		if n%2 == 1 {
			return on, effect
		}
		return off, usual
	}
}

// find returns a function that looks for a pattern in a response of the admin API, and returns its first group or "no".
func find(path, pattern string) func(*balancer) string {
	re := regexp.MustCompile(pattern)
	return func(b *balancer) string {
		if b.toDatabase != nil && b.admin("GET", "/ready").status != 200 { // a new pod is still copying, and serves nobody
			return ""
		}
		r := b.api("GET", path)
		if m := re.FindStringSubmatch(r.text); m != nil {
			return m[1]
		} else if r.status == 200 {
			return "no"
		}
		return ""
	}
}

func atHost(host string) func(*balancer) string {
	return func(b *balancer) string { return b.get(host) }
}

func revocation(n int) kind {
	return kind{name: fmt.Sprint("key ", n), usual: "a", look: func(b *balancer) string { return b.request("GET", "acme.app.test", "/", key(n)) },
		order: func(int) (string, string) { return "/api-keys/" + hashOfKey(n) + "/revoke", "401" }}
}

func kinds() []kind {
	domain := func(n int) string { return []string{"a", "b", "a", "c"}[n%4] }
	number := func(n int) int { return n % 2 * (n + 1) }
	return []kind{
		{name: "state", usual: "a", look: atHost("state.app.test"), order: turns("/tenants/state/state?state=suspended", "403", "/tenants/state/state?state=active", "a")},
		{name: "pause", needsAll: true, usual: "no", look: find("/orders", `"(paused)"`), order: turns("/tenants/paused/pause", "paused", "/tenants/paused/resume", "no")},
		{name: "cutover", needsAll: true, usual: "a", look: atHost("cut0.app.test"), order: func(n int) (string, string) {
			return fmt.Sprintf("/tenants/cut0/cutover?service=app&to=%s&id=%s /tenants/cut0/cutover/finish?id=%[2]s", domain(n), rand.Text()), domain(n)
		}},
		{name: "move", oneSite: true, usual: "a", look: atHost("moved.app.test"), order: func(n int) (string, string) {
			return "/tenants/moved/move?service=app&stay=0s&to=" + domain(n), domain(n)
		}},
		{name: "release", oneSite: true, usual: "a", look: atHost("acme.rel.test"), order: func(n int) (string, string) {
			return turns("/services/rel/release/start?percent=100&stay=0s&to=rel"+domain(n), domain(n), "/services/rel/release/abort", "a")(n)
		}},
		{name: "maintenance", oneSite: true, usual: "a", look: atHost("acme.shop.test"), order: turns("/services/shop/maintenance/on", "503", "/services/shop/maintenance/off", "a")},
		{name: "block", usual: "a", look: atHost("traced.app.test"), order: turns("/blocks?address=127.0.0.0/8&tenant=traced", "403", "/blocks/end?address=127.0.0.0/8&tenant=traced", "a")},
		{name: "drain", oneSite: true, usual: "false", look: find("/members/shopb1", `"drained": (\w+)`), order: turns("/members/shopb1/drain", "true", "/members/shopb/shopb1/undrain", "false")},
		{name: "zone", oneSite: true, usual: "up", look: find("/members/shopc1", `"state": "(\w+)"`), order: turns("/zones/zshopc/drain", "draining", "/zones/zshopc/undrain", "up")},
		{name: "weight", oneSite: true, usual: "1", look: find("/members/shopb1", `"weight": (\d+)`), order: func(n int) (string, string) {
			return fmt.Sprint("/members/shopb1/weight?weight=", number(n)), fmt.Sprint(cmp.Or(number(n), 1))
		}},
		{name: "trace", oneSite: true, usual: "no", look: find("/traces", `"(traced)"`), order: turns("/tenants/traced/trace?for=1h", "traced", "/tenants/traced/trace?for=0s", "no")},
		{name: "size", oneSite: true, usual: "no", look: find("/autoscale", `"manual": (\d+)`), order: func(n int) (string, string) {
			return turns(fmt.Sprint("/domains/elastic/worker/scale?size=", n), fmt.Sprint(n), "/domains/elastic/worker/scale?release=1", "no")(n)
		}},
		{name: "keys", usual: "0", order: func(n int) (string, string) { return "/api-keys/" + hashOfKey(n) + "/revoke", fmt.Sprint(n) }, look: func(b *balancer) string {
			n := 0
			for revocation(n+1).look(b) == "401" {
				n++
			}
			return fmt.Sprint(n)
		}},
	}
}

// give gives the order with a number, and returns the last result.
func (k kind) give(b *balancer, n int) (r result) {
	paths, _ := k.order(n)
	for _, path := range strings.Fields(paths) {
		if r = b.post(path); r.status != 200 {
			break
		}
	}
	return r
}

// effect returns what look must return after the order with a number; 0: before the first.
func (k kind) effect(n int) string {
	if n == 0 {
		return k.usual
	}
	_, effect := k.order(n)
	return effect
}

// TestEveryKindHasARow: a new kind of order needs a row in kinds, or a test of its own.
func TestEveryKindHasARow(t *testing.T) {
	paths := []string{"/cache/purge", "/tenants/t/id", "/config/decide", "/peers/lb/forget", "/tenants/t/orders/keep", "/tokens", "/tenants",
		"/tenants/t/hosts/h/check", "/usage/fetch", "/members/m/eject"} // have their own tests
	for _, k := range kinds() {
		on, _ := k.order(1)
		paths = append(paths, strings.Fields(on)...)
	}
	for _, k := range order.Kinds() {
		var routes []string
		for _, op := range k.Ops {
			if op.Method == "POST" {
				routes = append(routes, regexp.MustCompile(`\{\w+\}`).ReplaceAllString(strings.TrimPrefix(op.Path, "/api/v1"), `[^/]+`))
			}
		}
		if len(routes) > 0 && !slices.ContainsFunc(paths, regexp.MustCompile(`^(`+strings.Join(routes, "|")+`)(\?|$)`).MatchString) {
			t.Errorf("no row gives any of these orders: %s", routes)
		}
	}
}

// newID asks for the ID of a new tenant; 0: it is refused.
func (b *balancer) newID(name string) int64 {
	var v struct{ ID int64 }
	if r := b.post("/tenants/" + name + "/id"); r.status == 200 {
		json.Unmarshal([]byte(r.text), &v)
	}
	return v.ID
}

// digitsIn returns how many load balancers can give out IDs alone, by the folder of one.
func digitsIn(b *balancer) (n int) {
	s := store.New(store.Options{})
	t := s.Table(store.Kind{Name: "id_digit"})
	s.Load(&store.Folder{Path: b.state() + "/store"})
	for r := range t.All() {
		if r.IsDecided() {
			n++
		}
	}
	return n
}

// spentIn returns the requests of a tenant that count for its quota, by the store in the folder of a load balancer.
func spentIn(b *balancer, name string, id tenant.ID) int64 {
	s, m := store.New(store.Options{}), meter.New(time.Now())
	m.SetCounting(tenant.CountTenants)
	m.SetDay(meter.DateOf(time.Now()))
	usage.New(usage.Options{Meter: m, Peers: noPeers{}, Store: s, FindTenant: func(string) (tenant.Who, bool) { return tenant.Who{}, true }})
	s.Load(&store.Folder{Path: b.state() + "/store"})
	return m.Spent(meter.Label(name, tenant.Who{ID: id})).Day[meter.UseRequests]
}

type noPeers struct{ usage.Peers }

func (noPeers) Handle(string, standby.Handler) {}
