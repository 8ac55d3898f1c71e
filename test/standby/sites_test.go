package standby

import (
	"cmp"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// site is a data centre with one load balancer and two members.
type site struct {
	*harness.Node
	text    string // of its configuration, without what the fleet adds
	members []*harness.TestMember
}

// options change the configuration of both sites.
type options struct {
	service string    // lines of the service
	domains string    // its domains, instead of d
	static  string    // more keys of each member
	top     string    // lines of loadbalancer
	connect string    // timeouts.connect
	more    [2]string // sections of each site
	relay   func(t *testing.T, to string) (addr string)
	peer    *site // if set, it becomes a second load balancer of eu
	tenants [2]string
	ports   [2]int // of the only member of each site, instead of two test members
}

// startSites starts the sites eu and us.
func startSites(t *testing.T, o options) (sites [2]*site) {
	t.Helper()
	fleet := harness.NewFleet(t, "eu", "us")
	for _, n := range fleet.Nodes {
		if n.Name = ""; o.relay != nil { // load balancers of different sites can have the same name
			n.LinkVia = o.relay(t, n.Link)
		}
	}
	if o.peer != nil {
		o.peer.Node = fleet.Add("eu")
	}
	for i, name := range []string{"eu", "us"} {
		s := &site{Node: fleet.Nodes[i]}
		static := ""
		add := func(port int) {
			static += fmt.Sprintf("    - {id: m%d, domain: d, host: 127.0.0.1, http: %d%s}\n", strings.Count(static, "\n"), port, o.static)
		}
		if o.ports[i] != 0 {
			add(o.ports[i])
		} else {
			for j := range 2 {
				s.members = append(s.members, harness.StartMember(t, fmt.Sprint(name, j), nil))
				add(s.members[j].Port)
			}
		}
		directory := ""
		if o.tenants[i] != "" {
			directory = "tenants: {directory: {file: tenants.csv}}\n"
		}
		s.text = fmt.Sprintf(`loadbalancer:
  listeners: [{name: http, address: "@HTTP", public_port: 80, http2: always}]
  timeouts: {connect: %s}
%s%smembership:
  static:
%sservices:
  app:
    hosts: [app.test, grpc.test]
%s    domains:
%s%s`, cmp.Or(o.connect, "20s"), o.top, directory, static, o.service, cmp.Or(o.domains, "      d: {}\n"), o.more[i])
		s.Start(s.text, harness.WithFile("tenants.csv", o.tenants[i]))
		sites[i] = s
	}
	if o.peer != nil {
		o.peer.Start(sites[0].text)
	}
	for i, s := range sites {
		s.awaitSite(t, sites[1-i].Site, "up")
	}
	return sites
}

// awaitSite waits until this site sees another one in this state.
func (s *site) awaitSite(t *testing.T, name, state string) {
	t.Helper()
	harness.Eventually(t, s.Site+" sees "+name+" "+state, func() bool {
		_, body := s.Get("/metrics")
		_, line, _ := strings.Cut(body, `jetway_member_state{domain="site@`+name+`"`)
		line, _, _ = strings.Cut(line, "}")
		return strings.Contains(line, `state="`+state+`"`)
	})
}

const get = "GET /a?b=c HTTP/1.1\r\nHost: app.test\r\n\r\n"

// cookie returns the session cookie of a response, as a request header.
func cookie(a *harness.Answer) string {
	for _, v := range harness.Values(a.Fields, "set-cookie") {
		name, _, _ := strings.Cut(v, ";")
		return "Cookie: " + name + "\r\n"
	}
	return ""
}

// exchange sends a request on a new connection, and returns the response.
func (s *site) exchange(t *testing.T, request string) *harness.Answer {
	t.Helper()
	c := harness.Dial(t, s.HTTP)
	defer c.Close()
	c.Send(request)
	method, _, _ := strings.Cut(request, " ")
	a, err := c.Await(method, harness.ClientTimeout)
	if err != nil {
		t.Fatalf("%s: %.60q: %v", s.Site, request, err)
	}
	return a
}

func (s *site) close() {
	for _, m := range s.members {
		m.Close()
	}
}

// TestSiteTakesOver: if all members of a site are gone, the other site serves its requests. Without
// members anywhere, no circle forms. A client cannot pretend to be a site.
func TestSiteTakesOver(t *testing.T) {
	harness.Thorough(t)
	sites := startSites(t, options{})
	eu, us := sites[0], sites[1]
	const forged = "POST /x HTTP/1.1\r\nHost: app.test\r\nContent-Length: 5\r\nX-Forwarded-For: 8.8.8.8\r\nJetway-Site: 1 us 8.8.8.8 443 https proxy session\r\n\r\nhello"
	for _, request := range []string{get, forged} {
		if a := eu.exchange(t, request); a.Status != 200 || !strings.HasPrefix(string(a.Body), "eu") {
			t.Fatalf("%d %q, want a member of eu", a.Status, a.Body)
		}
	}
	eu.close()
	for _, request := range []string{get, forged} {
		a := eu.exchange(t, request)
		if a.Status != 200 || !strings.HasPrefix(string(a.Body), "us") {
			t.Fatalf("%d %q, want a member of us", a.Status, a.Body)
		}
	}
	for _, m := range us.members {
		for _, r := range withoutChecks(m.Take()) {
			if from := harness.Values(r.Fields, "x-forwarded-for"); len(from) != 1 || from[0] != "127.0.0.1" || len(harness.Values(r.Fields, "jetway-site")) > 0 || len(harness.Values(r.Fields, "expect")) > 0 {
				t.Errorf("the member got %s", r.Head)
			}
			if strings.HasPrefix(r.Line, "POST") && string(r.Body) != "hello" {
				t.Errorf("the member got the body %q", r.Body)
			}
		}
	}
	us.close()
	for _, s := range sites {
		if a := s.exchange(t, get); a.Status != 502 && a.Status != 503 {
			t.Errorf("%s without any member: %d %q", s.Site, a.Status, a.Body)
		}
	}
}

// TestSessionKeepsSite: a client whom DNS sends to another site keeps its member. If that site is gone, its
// session moves once.
func TestSessionKeepsSite(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	sites := startSites(t, options{service: "    affinity: {mode: cookie}\n"})
	eu, us := sites[0], sites[1]
	first := us.exchange(t, get)
	with := func(c string) string { return strings.Replace(get, "Host:", c+"Host:", 1) }
	own := cookie(first)
	for range 6 {
		if a := eu.exchange(t, with(own)); string(a.Body) != string(first.Body) || cookie(a) != "" {
			t.Fatalf("%q with cookie %q, want the member of the session: %q", a.Body, cookie(a), first.Body)
		}
	}
	us.Kill()
	moved := eu.exchange(t, with(own))
	next := cookie(moved)
	if !strings.HasPrefix(string(moved.Body), "eu") || next == "" {
		t.Fatalf("%q with cookie %q, want a new session at eu", moved.Body, next)
	}
	if a := eu.exchange(t, with(next)); string(a.Body) != string(moved.Body) || cookie(a) != "" {
		t.Errorf("%q with cookie %q, want the member of the new session: %q", a.Body, cookie(a), moved.Body)
	}
}

// TestSiteDrain: a site that drains sends new sessions to the other one.
func TestSiteDrain(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	sites := startSites(t, options{service: "    affinity: {mode: cookie}\n"})
	eu, us := sites[0], sites[1]
	own := cookie(eu.exchange(t, get))
	if out, err := eu.command(t, "site", "drain", "eu"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	us.awaitSite(t, "eu", "draining")
	if a := eu.exchange(t, get); !strings.HasPrefix(string(a.Body), "us") {
		t.Errorf("%q, want a member of us", a.Body)
	}
	eu.says(t, "us gets the request, because this site drains", "explain", "GET", "http://app.test/")
	eu.says(t, "requests go to another site", "events")
	us.says(t, "us (this one) up, eu draining", "status")
	for _, s := range sites {
		if a := s.exchange(t, strings.Replace(get, "Host:", own+"Host:", 1)); !strings.HasPrefix(string(a.Body), "eu") {
			t.Errorf("%s: %q, want the session to stay at eu", s.Site, a.Body)
		}
	}
	if out, err := eu.command(t, "site", "undrain", "eu"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	harness.Eventually(t, "eu serves new sessions again", func() bool {
		return strings.HasPrefix(string(eu.exchange(t, get).Body), "eu")
	})
	us.awaitSite(t, "eu", "up")
	if out, err := eu.command(t, "site", "drain", "us"); err == nil || !strings.Contains(out, `not at site "us"`) {
		t.Errorf("jetway site drain us at eu: %v: %s", err, out)
	}
}

// says fails the test if the output of a command does not contain the text.
func (s *site) says(t *testing.T, text string, args ...string) {
	t.Helper()
	if out, err := s.command(t, args...); err != nil || !strings.Contains(out, text) {
		t.Errorf("%s: jetway %s: %v: want %q in:\n%s", s.Site, args[0], err, text, out)
	}
}

func (s *site) command(t *testing.T, args ...string) (string, error) {
	out, err := harness.Output(exec.Command(harness.Binary(t), append(args, "--admin", s.Admin)...))
	return string(out), err
}

// TestSiteSpill: if half of the members fail under load, a part of the requests goes to the other site. When they
// are back, all stay here.
func TestSiteSpill(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	const capacity = 4
	sites := startSites(t, options{service: fmt.Sprintf("    member_capacity: %d\n    health: {slow_start: 0s, interval: 100ms, timeout: 30s}\n", capacity)})
	eu, us := sites[0], sites[1]
	for _, s := range sites {
		for _, m := range s.members {
			m.SetScript(func(c *harness.MemberConn, r *harness.Request) {
				time.Sleep(5 * time.Millisecond)
				harness.Echo(c, r)
			})
		}
	}
	load := harness.StartLoad(t, "", eu.HTTP, get, capacity+2, 0)
	part := func(n int64) (share float64) {
		us.take()
		eu.take()
		load.Reach(t, load.Done.Load()+n)
		away, here := us.take(), eu.take()
		return float64(away) / float64(away+here)
	}
	if share := part(500); share > 0.01 {
		t.Errorf("%.0f %% went to us although eu has capacity", 100*share)
	}
	port := eu.members[0].Port
	eu.members[0].Close()
	harness.Eventually(t, "a part goes to us", func() bool { share := part(200); return share > 0.05 && share < 0.8 })
	eu.members[0] = harness.StartMemberAt(t, "eu0", port, nil)
	harness.Eventually(t, "all stay at eu", func() bool { return part(200) == 0 })
	if share := part(1000); share > 0.01 {
		t.Errorf("%.0f %% went to us although all members are back", 100*share)
	}
	load.StopClean(t)
}

// take returns the number of requests that the members got since the last call.
func (s *site) take() (n int) {
	for _, m := range s.members {
		n += len(withoutChecks(m.Take()))
	}
	return n
}

// withoutChecks removes health checks from the requests that a member got.
func withoutChecks(list []harness.Request) []harness.Request {
	return slices.DeleteFunc(list, func(r harness.Request) bool { return strings.HasPrefix(r.Line, "HEAD / ") })
}

// TestSiteMembersDieUnderLoad: if all members of a site are killed, its requests go on at the other site. It runs
// alone for the same reason as TestUpgradeOfOtherSite.
func TestSiteMembersDieUnderLoad(t *testing.T) {
	harness.Thorough(t)
	sites := startSites(t, options{})
	load := harness.StartLoad(t, "", sites[0].HTTP, get, 8, time.Millisecond)
	load.Reach(t, 500)
	sites[0].close()
	load.Reach(t, load.Done.Load()+500)
	load.StopClean(t)
	if n := sites[1].take(); n < 400 {
		t.Errorf("us served %d requests", n)
	}
}

// TestSiteDrainWithPeers: the load balancers of a site drain together.
func TestSiteDrainWithPeers(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	other := new(site)
	eu := startSites(t, options{peer: other})[0]
	other.awaitSite(t, "us", "up")
	harness.Eventually(t, "the peers are connected", func() bool {
		_, metrics := eu.Get("/metrics")
		_, peer, _ := strings.Cut(metrics, "jetway_peer_up{")
		_, up, _ := strings.Cut(peer, "} ")
		return strings.HasPrefix(up, "1")
	})
	if out, err := eu.command(t, "site", "drain", "eu"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	harness.Eventually(t, "both load balancers of eu use us", func() bool {
		return strings.HasPrefix(string(eu.exchange(t, get).Body), "us") && strings.HasPrefix(string(other.exchange(t, get).Body), "us")
	})
	if out, err := other.command(t, "site", "undrain", "eu"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	harness.Eventually(t, "both serve requests again", func() bool {
		return strings.HasPrefix(string(eu.exchange(t, get).Body), "eu") && strings.HasPrefix(string(other.exchange(t, get).Body), "eu")
	})
}

// TestUpgradeOfOtherSite: a distant site is upgraded and reloaded while it serves the requests of another one.
// It runs alone, because a site gets no requests if its health checks get no response for 3 s.
func TestUpgradeOfOtherSite(t *testing.T) {
	harness.Thorough(t)
	sites := startSites(t, options{relay: func(t *testing.T, to string) string {
		r := harness.StartRelay(t, to)
		r.Delay.Store(int64(30 * time.Millisecond))
		return r.Addr
	}})
	eu, us := sites[0], sites[1]
	eu.close()
	harness.Eventually(t, "eu has noticed that its members are gone", func() bool { return eu.exchange(t, get).Status == 200 })
	load := harness.StartLoad(t, "", eu.HTTP,
		"POST /a HTTP/1.1\r\nHost: app.test\r\nContent-Length: 5\r\n\r\nhello", 8, time.Millisecond)
	for range 2 {
		load.Reach(t, load.Done.Load()+60)
		if out, err := us.Upgrade(t); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		load.Reach(t, load.Done.Load()+60)
		us.Reload(t, us.Config(us.text)+"# changed\n")
	}
	load.Reach(t, load.Done.Load()+60)
	load.StopClean(t)
}
