package proxy

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/proxy/filter"
	"jetway/tenant"
	"jetway/test/harness"
)

// newSplit starts a proxy with the domains d (all tenants), jet (tenant t7), new (no tenants), apart (no hosts) and
// inner (restricted). Each has one member with its name. The tenants are t1 to t40.
func newSplit(t *testing.T, mode balancer.AffinityMode, rules map[string]balancer.Rule, changes ...func(*balancer.Config)) *sticky {
	s := newSticky(t, balancer.Affinity{Mode: mode})
	ring, _ := session.ParseKeyring([]byte(session.NewSecret()))
	routing, chains := testRouting(t, balancer.ClusterConfig{Affinity: s.on}), filter.NewSet(testLog()).Prepare(nil)
	var entries []tenant.Entry
	for id := range tenant.ID(40) {
		entries = append(entries, tenant.Entry{Name: fmt.Sprint("t", id+1), ID: id + 1})
	}
	list, _ := tenant.NewList(entries, nil)
	routing.Tenants, _ = tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "**/t/{tenant}/"}}}, list)
	var filters filter.Config
	for prefix, rule := range rules {
		filters.Rules = append(filters.Rules, filter.Rule{Match: filter.Match{Prefix: prefix}, Route: rule})
	}
	base := routing.Clusters[0]
	routing.Clusters, s.list = nil, nil
	for domain, ranges := range map[string]string{"d": "*", "jet": "7", "new": "none", "apart": "*", "inner": "*"} {
		c := base
		c.Key.Domain, c.Affinity.Keyring = domain, ring.ForCluster(domain)
		c.TenantRanges, _ = tenant.ParseRanges(ranges)
		switch domain {
		case "inner":
			c.AllowFrom = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
			fallthrough
		case "apart":
			c.Hosts = nil
		}
		if err := chains.Add(c.Key, filters.Entries()); err != nil {
			t.Fatal(err)
		}
		routing.Clusters = append(routing.Clusters, c)
		s.list = append(s.list, balancer.Member{ID: domain, Domain: domain, Host: "127.0.0.1", Weight: 1, HTTP: portOf(t, startMember(t, func(c net.Conn) { s.answer(c, domain) }))})
	}
	chains.Fill(&routing)
	for _, change := range changes {
		change(&routing)
	}
	s.router.Configure(routing)
	s.router.SetMembers(s.list)
	return s
}

// reached returns who responds to 40 requests, by the name of the member or the status.
func (s *sticky) reached(path func(i int) string, cookie string) string {
	seen := map[string]bool{}
	for i := range 40 {
		r := s.get(path(i+1), cookie)
		if r.status != 200 {
			r.member = fmt.Sprint(r.status)
		}
		seen[r.member] = true
	}
	return strings.NewReplacer(":true", "", "map", "").Replace(fmt.Sprint(seen))
}

func always(path string) func(int) string { return func(int) string { return path } }

func halves(a, b string) balancer.Split {
	return balancer.Split{{Domain: a, Weight: 1}, {Domain: b, Weight: 1}}
}

func TestSplit(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSplit(t, balancer.AffinityNone, map[string]balancer.Rule{"/half": {Split: halves("d", "new")}, "/each": {Split: halves("d", "new"), SplitByRequest: true},
		"/one": {Domain: "apart"}, "/inner": {Domain: "inner"}, "/broken": {Split: halves("apart", "gone")}, "/none": {Split: balancer.Split{{Domain: "d"}}},
		"/zero": {Split: balancer.Split{{Domain: "d"}, {Domain: "new", Weight: 5}}}})
	for path, want := range map[string]string{"/": "[d]", "/half": "[d new]", "/half/t/t7/": "[jet]", "/each/t/t1/": "[d new]", "/one/t/t7/": "[apart]",
		"/inner": "[404]", "/broken": "[500 apart]", "/none": "[500]", "/zero": "[new]"} {
		s.want(path, s.reached(always(path), ""), want)
	}
	s.want("all tenants", s.reached(func(i int) string { return fmt.Sprintf("/half/t/t%d/", i) }, ""), "[d jet new]")
	for _, path := range []string{"/half/t/t1/", "/half/t/stranger/"} {
		s.same(20, path, "", s.get(path, "").member)
	}
}

// TestSplitKeepsSessions: also with one member in each domain, until the weight is 0.
func TestSplitKeepsSessions(t *testing.T) {
	t.Parallel()
	for _, mode := range []balancer.AffinityMode{balancer.AffinityCookie, balancer.AffinityLearn, balancer.AffinityRoute, balancer.AffinitySource} {
		s := newSplit(t, mode, map[string]balancer.Rule{"/": {Split: halves("d", "new")}, "/new": {Split: halves("new", "new")},
			"/zero": {Split: balancer.Split{{Domain: "d", Weight: 1}, {Domain: "new"}}}})
		if mode == balancer.AffinitySource {
			s.same(30, "/", "", s.get("/", "").member)
			continue
		}
		s.fields("Set-Cookie: JSESSIONID=" + time.Now().Format("150405"))
		first := s.get("/new", "")
		cookie := first.header.Get("Set-Cookie") + "; " + first.set
		s.fields()
		s.want(string(mode), s.reached(always("/"), cookie), "[new]")
		s.want(string(mode)+" with weight 0", s.get("/zero", cookie).member, "d")
	}
}

// TestSplitKeepsLostRoute: all requests of a session whose member is gone get one version.
func TestSplitKeepsLostRoute(t *testing.T) {
	t.Parallel()
	s := newSplit(t, balancer.AffinityRoute, map[string]balancer.Rule{"/": {Split: halves("d", "new")}})
	s.fields("Set-Cookie: JSESSIONID=1")
	cookie := s.get("/", "").header.Get("Set-Cookie")
	s.fields()
	others := slices.Clone(s.list)
	for i := range others {
		others[i].ID += "2"
	}
	s.router.SetMembers(others)
	s.want("its requests", s.reached(always("/"), cookie), "["+s.get("/", cookie).member+"]")
}
