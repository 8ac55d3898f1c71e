package proxy

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
	"jetway/test/harness"
)

// sticky is a proxy with three members. They respond with their name, and the
// cookies and path that they received. The test can add headers to their
// responses.
type sticky struct {
	*testProxy
	t     *testing.T
	scope *session.ClusterKeyring
	on    balancer.Affinity
	more  atomic.Pointer[string] // headers of the next responses
	list  []balancer.Member
}

func newSticky(t *testing.T, a balancer.Affinity) *sticky {
	t.Helper()
	ring, err := session.ParseKeyring([]byte(session.NewSecret()))
	if err != nil {
		t.Fatal(err)
	}
	s := &sticky{t: t, scope: ring.ForCluster("d/worker")}
	s.more.Store(new(string))
	a.Keyring, a.Timeout = s.scope, max(a.Timeout, time.Minute)
	if a.Cookies == nil {
		a.Cookies = []string{"JSESSIONID"}
	}
	a.Cookie.Name, a.Cookie.Path, a.Cookie.SameSite = "JETWAY", "/", "Lax"
	s.on = a
	for i := range 3 {
		id := fmt.Sprintf("m%d", i)
		_, port, _ := net.SplitHostPort(startMember(t, func(c net.Conn) { s.answer(c, id) }))
		n, _ := net.LookupPort("tcp", port)
		s.list = append(s.list, balancer.Member{ID: id, Domain: "d", Host: "127.0.0.1", HTTP: uint16(n), Weight: 1})
	}
	s.testProxy = startCluster(t, nil, balancer.ClusterConfig{Affinity: a}, s.list)
	return s
}

func (s *sticky) answer(c net.Conn, id string) {
	r := bufio.NewReader(c)
	for {
		req, err := http.ReadRequest(r)
		if err != nil {
			return
		}
		if req.URL.Path == "/close/"+id {
			return
		}
		body := fmt.Sprintf("%s|%s|%s", id, strings.Join(req.Header["Cookie"], "+"), req.RequestURI)
		fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n%s\r\n%s", len(body), *s.more.Load(), body)
	}
}

// reply is a parsed response.
type reply struct {
	status              int
	member, cookie, uri string
	set                 string // the Jetway cookie as the client sends it back
	header              http.Header
}

func (s *sticky) get(path, cookie string) reply {
	s.t.Helper()
	c := dial(s.t, s.address)
	defer c.Close()
	if cookie != "" {
		cookie = "Cookie: " + cookie + "\r\n"
	}
	fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: a.test\r\n%s\r\n", path, cookie)
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	parts := append(strings.Split(string(body), "|"), "", "")
	r := reply{status: resp.StatusCode, member: parts[0], cookie: parts[1], uri: parts[2], header: resp.Header}
	for _, line := range resp.Header["Set-Cookie"] {
		if strings.HasPrefix(line, "JETWAY-") {
			r.set, _, _ = strings.Cut(line, ";")
		}
	}
	return r
}

func (s *sticky) fields(lines ...string) {
	text := strings.Join(append(lines, ""), "\r\n")
	s.more.Store(&text)
}

func (s *sticky) want(what string, got, want any) {
	s.t.Helper()
	if got != want {
		s.t.Fatalf("%s: %v, expected %v", what, got, want)
	}
}

// same checks that n further requests go to the same member as the first one.
func (s *sticky) same(n int, path, cookie, member string) {
	s.t.Helper()
	for range n {
		r := s.get(path, cookie)
		s.want("member", r.member, member)
		s.want("cookie set again", r.set, "")
	}
}

func TestCookieMode(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie})
	first := s.get("/", "a=b")
	if first.set == "" {
		t.Fatal("no cookie was set")
	}
	line := first.header.Get("Set-Cookie")
	if want := first.set + "; Path=/; HttpOnly; SameSite=Lax"; line != want {
		t.Fatalf("Set-Cookie is %q, expected %q", line, want)
	}
	s.want("cookies seen", first.cookie, "a=b")
	s.same(6, "/", first.set, first.member)
	r := s.get("/", "x=1; "+first.set+";y=2")
	s.want("cookies seen", r.cookie, "x=1; y=2")
	s.want("only cookie seen", s.get("/", first.set).cookie, "")

	name, value, _ := strings.Cut(first.set, "=")
	replaced := func(cookie string) {
		t.Helper()
		if r := s.get("/", cookie); r.status != 200 || r.set == "" || r.set == cookie {
			t.Fatalf("%.80q was not replaced: %d %q", cookie, r.status, r.set)
		}
	}
	flipped := []byte(value)
	flipped[20] ^= 1
	replaced(name + "=" + string(flipped))
	replaced(name + "=")
	replaced(name + "=" + strings.Repeat("A", 8<<10))
	replaced(first.set + "; " + first.set)
	var w session.Scratch
	seal := func(tenant int64, member string, age time.Duration) string {
		return name + "=" + string(s.scope.AppendCookieValue(nil, &w, tenant, session.MemberID("d", member), time.Now().Add(-age)))
	}
	replaced(seal(7, "m1", 0))              // of another tenant
	replaced(seal(0, "nobody", 0))          // of a member that never existed
	replaced(seal(0, "m1", 76*time.Second)) // expired: older than 1.25 times the timeout
	replaced(seal(0, "m1", -6*time.Minute)) // from the future
	r = s.get("/", seal(0, "m1", 70*time.Second))
	s.want("member of an old cookie", r.member, "m1")
	if r.set == "" {
		t.Fatal("an old cookie was not refreshed")
	}
	s.same(3, "/", seal(0, "m2", 10*time.Second), "m2")
	newest := seal(0, "m2", 0)
	for _, left := range []string{seal(0, "m1", 10*time.Second), seal(0, "m0", time.Hour), name + "=x"} { // from before a change of the domain
		s.want("member of the newest cookie", s.get("/", left+"; "+newest).member, "m2")
		s.want("member of the newest cookie", s.get("/", newest+"; "+left).member, "m2")
	}
	if other := s.get("/", strings.Replace(first.set, name, "JETWAY-zzzz", 1)); other.cookie != "" || other.set == "" {
		t.Fatalf("the cookie of another cluster: member saw %q", other.cookie)
	}
}

func TestCookieModeAnswers(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie})
	name, _, _ := strings.Cut(s.get("/", "").set, "=")
	f := func(want string, fields ...string) {
		t.Helper()
		s.fields(fields...)
		r := s.get("/", "")
		s.want("Cache-Control", strings.Join(r.header["Cache-Control"], " + "), want)
		s.want("CDN-Cache-Control", r.header.Get("CDN-Cache-Control"), "")
		bound := s.get("/", r.set)
		var plain []string
		for _, line := range fields {
			if v, ok := strings.CutPrefix(line, "Cache-Control: "); ok {
				plain = append(plain, v)
			}
		}
		s.want("Cache-Control without Set-Cookie", strings.Join(bound.header["Cache-Control"], " + "), strings.Join(plain, " + "))
	}
	f("private")
	f("max-age=60 + private", "Content-Type: text/html", "Cache-Control: public, max-age=60", "CDN-Cache-Control: max-age=60")
	f("no-store", "Cache-Control: no-store")
	f("private, max-age=5", "Cache-Control: private, max-age=5")

	s.fields("Content-Type: image/png", "Cache-Control: public, max-age=60") // a CDN can store it
	if r := s.get("/", ""); r.set != "" || r.header.Get("Cache-Control") != "public, max-age=60" {
		t.Errorf("a public file has %v", r.header)
	}
	s.fields("Content-Type: image/png")
	proxy := s.testProxy
	s.testProxy = startCluster(t, nil, balancer.ClusterConfig{Affinity: s.on, Filters: chainOf(t, filter.ResponseHeaders{{Name: "Cache-Control", Value: "public, max-age=60"}})}, s.list)
	if r := s.get("/", ""); r.set != "" || r.header.Get("Cache-Control") != "public, max-age=60" {
		t.Errorf("a file that response_headers make public has %v", r.header)
	}
	s.testProxy = proxy

	s.fields("Set-Cookie: "+name+"=evil; Path=/", "Set-Cookie: app=1")
	r := s.get("/", "")
	s.want("cookies set", len(r.header["Set-Cookie"]), 2)
	if r.set == name+"=evil" {
		t.Fatal("the member's cookie won")
	}
}

// TestCookieModeMembers: a draining member keeps its sessions. They move once
// from one that is gone or failing.
func TestCookieModeMembers(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie})
	first := s.get("/", "")
	if _, err := s.router.SetDrained(first.member, true); err != nil {
		t.Fatal(err)
	}
	s.same(5, "/", first.set, first.member)
	for range 6 {
		if r := s.get("/", ""); r.member == first.member {
			t.Fatal("a draining member got a new session")
		}
	}
	var rest []balancer.Member
	for _, m := range s.list {
		if m.ID != first.member {
			rest = append(rest, m)
		}
	}
	s.router.SetMembers(rest)
	r := s.get("/", first.set)
	if r.set == "" || r.member == first.member {
		t.Fatalf("a session without its member: %+v", r)
	}
	s.same(5, "/", r.set, r.member)
	s.router.SetMembers(s.list) // it is back with its sessions
	s.same(3, "/", first.set, first.member)
	s.same(3, "/", r.set, r.member)
}

// TestBackupMemberSessions: a client stays on a backup member only if the application
// began a session there.
func TestBackupMemberSessions(t *testing.T) {
	for _, mode := range []balancer.AffinityMode{balancer.AffinityCookie, balancer.AffinityLearn} {
		s := newSticky(t, balancer.Affinity{Mode: mode})
		s.list[1].Backup, s.list[2].Backup = true, true
		s.router.SetMembers(s.list)
		cookie := func(r reply, own string) string {
			if mode == balancer.AffinityLearn {
				return "JSESSIONID=" + own
			}
			return r.set
		}
		s.fields("Set-Cookie: JSESSIONID=first")
		r := s.get("/", "")
		first := cookie(r, "first")
		s.want("member", r.member, "m0")
		s.router.SetMembers(s.list[1:])
		s.fields()
		s.same(3, "/", first, s.get("/", first).member) // without a cookie from it
		s.want("cookie for a page without a session", s.get("/", "").set, "")
		s.fields("Set-Cookie: JSESSIONID=second")
		r = s.get("/", "")
		second, backup := cookie(r, "second"), r.member
		s.fields()
		s.router.SetMembers(s.list)
		s.same(3, "/", first, "m0")
		s.same(3, "/", second, backup)
	}
}

func TestFailOverOff(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie})
	first := s.get("/", "")
	x := &request{requestFacts: requestFacts{server: s.Server, conn: &clientConn{recentTime: time.Now()}}}
	x.affinity.request = x
	name, value, _ := strings.Cut(first.set, "=")
	x.startedAt = time.Now()
	x.head.Fields = []http1.Field{{Name: []byte("Cookie"), Value: []byte(name + "=" + value)}}
	s.router.SetMembers(s.list[:0])
	s.router.SetMembers([]balancer.Member{{ID: "other", Domain: "d", Host: "127.0.0.1", HTTP: 1, Weight: 1}, {ID: "other2", Domain: "d", Host: "127.0.0.1", HTTP: 2, Weight: 1}})
	r := balancer.Request{Host: []byte("a.test"), Path: []byte("/"), Listener: "http", PublicPort: 80, Now: x.startedAt.UnixNano()}
	if reason := s.router.Table().Route(&r, &x.decision); reason != balancer.OK {
		t.Fatal(reason)
	}
	s.want("fault", x.affinity.findSession(false), noMember)
	s.want("verdict", x.affinity.result, balancer.SessionBroken)
	s.want("fault with fail_over", x.affinity.findSession(true), noFault)
}

func TestLearnMode(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityLearn})
	s.fields("Set-Cookie: other=1", "Set-Cookie: JSESSIONID=abc; Path=/; HttpOnly")
	first := s.get("/", "")
	s.want("cookies as the member set them", strings.Join(first.header["Set-Cookie"], "+"), "other=1+JSESSIONID=abc; Path=/; HttpOnly")
	s.fields()
	s.same(5, "/", "x=1; JSESSIONID=abc", first.member)
	s.same(5, `/`, `JSESSIONID=nobody; JSESSIONID="abc"`, first.member)
	s.same(5, "/a;jsessionid=abc?q", "", first.member)
	s.same(5, "/t/acme/", "JSESSIONID=unknown", s.get("/t/acme/", "JSESSIONID=unknown").member) // unknown, but always the same member
	s.want("cookies seen", s.get("/", "x=1; JSESSIONID=abc").cookie, "x=1; JSESSIONID=abc")
	store := s.router.Sessions()
	s.want("sessions", store.CountOfMember(session.MemberID("d", first.member)), 1)

	// Its member leaves: the session moves immediately.
	var rest []balancer.Member
	for _, m := range s.list {
		if m.ID != first.member {
			rest = append(rest, m)
		}
	}
	s.router.SetMembers(rest)
	moved := s.get("/", "JSESSIONID=abc")
	s.router.SetMembers(s.list)
	s.same(5, "/", "JSESSIONID=abc", moved.member)

	// The request has one session without its member, and one whose member is
	// available.
	s.fields("Set-Cookie: JSESSIONID=gone")
	s.router.SetMembers(rest)
	gone := s.get("/", "").member
	s.router.SetMembers(s.list)
	s.fields("Set-Cookie: JSESSIONID=lives")
	lives := s.get("/", "")
	for lives.member == gone {
		lives = s.get("/", "")
	}
	s.fields()
	rest = nil
	for _, m := range s.list {
		if m.ID != gone {
			rest = append(rest, m)
		}
	}
	s.router.SetMembers(rest)
	s.same(5, "/", "JSESSIONID=gone; JSESSIONID=lives", lives.member)
	s.same(5, "/", "JSESSIONID=lives; JSESSIONID=gone", lives.member)
	s.router.SetMembers(s.list)
	s.same(5, "/", "JSESSIONID=gone", gone) // it has not moved
	long := "JSESSIONID=" + strings.Repeat("x", session.AppCookieSizeMax+1)
	s.same(8, "/", long, s.get("/", long).member)

	for _, name := range []string{"abc", "gone", "lives"} {
		s.fields("Set-Cookie: JSESSIONID=; Max-Age=0")
		s.get("/", "JSESSIONID="+name)
	}
	s.want("sessions after the end", store.Stats().Sessions, 0)
	s.fields("Set-Cookie: JSESSIONID=" + strings.Repeat("x", session.AppCookieSizeMax+1))
	s.get("/", "")
	s.want("sessions after one that is too long", store.Stats().Sessions, 0)
}

func TestLearnModeStrip(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityLearn, StripUnknownSessions: true})
	s.want("cookies seen", s.get("/", "x=1; JSESSIONID=abc; y=2").cookie, "x=1; y=2")
	s.want("one too long", s.get("/", "x=1; JSESSIONID="+strings.Repeat("a", session.AppCookieSizeMax+1)).cookie, "x=1")
	s.fields("Set-Cookie: JSESSIONID=abc")
	s.get("/", "")
	s.want("cookies seen", s.get("/", "x=1; JSESSIONID=abc").cookie, "x=1; JSESSIONID=abc")
}

func TestRouteMode(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityRoute})
	s.fields("Set-Cookie: JSESSIONID=abc; Path=/", `Set-Cookie: JSESSIONID="q"; Path=/`, "Set-Cookie: other=1")
	first := s.get("/", "")
	route := ""
	for _, u := range s.router.Table().Upstreams() {
		if u.Member().ID == first.member {
			route = u.CookieRoute()
		}
	}
	s.want("cookies", strings.Join(first.header["Set-Cookie"], "+"), "JSESSIONID=abc."+route+`; Path=/+JSESSIONID="q.`+route+`"; Path=/+other=1`)
	s.fields()
	for range 5 {
		r := s.get("/p", "x=1; JSESSIONID=abc."+route)
		s.want("member", r.member, first.member)
		s.want("cookies seen", r.cookie, "x=1; JSESSIONID=abc")
		r = s.get("/p;jsessionid=abc."+route+"/q?z", `JSESSIONID="abc.`+route+`"`)
		s.want("member", r.member, first.member)
		s.want("quoted", r.cookie, `JSESSIONID="abc"`)
		s.want("target", r.uri, "/p;jsessionid=abc/q?z")
		r = s.get("/", "JSESSIONID=abc.m1") // jvmRoute: the member's own ID, which it needs
		s.want("member", r.member, "m1")
		s.want("cookies seen", r.cookie, "JSESSIONID=abc.m1")
	}
	gone := s.get("/", "JSESSIONID=abc.r0000000")
	s.want("cookies seen", gone.cookie, "JSESSIONID=abc")
	s.same(5, "/", "JSESSIONID=abc.r0000000", gone.member)
	for i := range s.list {
		s.fields(fmt.Sprintf("Set-Cookie: JSESSIONID=abc.m%d", i)) // the members themselves set it
		if r := s.get("/", fmt.Sprintf("JSESSIONID=x.m%d", i)); r.header.Get("Set-Cookie") != fmt.Sprintf("JSESSIONID=abc.m%d", i) {
			t.Fatalf("a member's own route became %q", r.header.Get("Set-Cookie"))
		}
	}
}

func TestMemberNamedAfterARoute(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityRoute})
	s.router.SetMembers(s.list[:1])
	s.fields("Set-Cookie: JSESSIONID=abc")
	cookie := s.get("/", "").header.Get("Set-Cookie")
	other := s.list[1]
	other.ID = strings.TrimPrefix(cookie, "JSESSIONID=abc.")
	for _, other.Domain = range []string{"elsewhere", s.list[0].Domain} {
		s.router.SetMembers([]balancer.Member{s.list[0], other})
		s.want("cookie seen", s.get("/", cookie).cookie, "JSESSIONID=abc")
		s.same(5, "/", cookie, "m0")
	}
}

func TestMemberIDLikeARoute(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityRoute})
	s.list[0].ID = "replica1"
	s.router.SetMembers(s.list[:1])
	s.fields("Set-Cookie: JSESSIONID=abc.replica1")
	cookie := s.get("/", "").header.Get("Set-Cookie")
	for _, cookie := range []string{"JSESSIONID=abc.replica1", cookie} {
		s.want("cookie seen", s.get("/", cookie).cookie, "JSESSIONID=abc.replica1")
	}
	s.want("cut for a login service", s.router.Table().RouteSizeIn([]byte("JSESSIONID"), []byte("abc.replica1")), 0)
	for _, cookie := range []string{"", cookie} {
		s.want("target", s.get("/p;jsessionid=abc.replica1", cookie).uri, "/p;jsessionid=abc.replica1")
	}
}

func TestSourceMode(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinitySource})
	s.same(6, "/", "", s.get("/", "").member)
}

// TestAffinityAllocations: a request with a session needs no more allocations
// than one without affinity.
func TestAffinityAllocations(t *testing.T) {
	harness.SingleGoroutine(t)
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie})
	cookie := s.get("/", "").set
	x := &request{requestFacts: requestFacts{server: s.Server, conn: &clientConn{recentTime: time.Now()}, startedAt: time.Now()}}
	x.affinity.request = x
	a := &attempt{attemptFacts: attemptFacts{request: x}}
	line := []byte("Cookie: a=b; " + cookie + "\r\n")
	x.head.Fields = []http1.Field{{Name: line[:6], Value: bytes.TrimSpace(line[8:]), Line: line}}
	r := balancer.Request{Host: []byte("a.test"), Path: []byte("/"), Listener: "http", PublicPort: 80, Now: x.startedAt.UnixNano()}
	s.router.Table().Route(&r, &x.decision)
	out := make([]byte, 0, 1024)
	if n := testing.AllocsPerRun(100, func() {
		x.affinity.findSession(true)
		a.endpoint = x.affinity.chooseMember(nil, nil)
		x.affinity.removeSessionData()
		x.affinity.update(a.endpoint, &http1.Response{})
		x.affinity.mustSetCookie = true
		out = x.affinity.appendCookie(out[:0], a.endpoint)
	}); n != 0 {
		t.Fatalf("%v allocations", n)
	}
	if x.affinity.result != balancer.SessionKept {
		t.Fatalf("verdict %s", x.affinity.result)
	}
}

// FuzzCookiesForMember: Jetway removes its own cookies completely, and the last route
// of each session, because another one before it can be that of a balancer behind it.
func FuzzCookiesForMember(f *testing.F) {
	f.Add([]byte("JETWAY-abcd=1x; JSESSIONID=abc.r0123456; a=b"))
	f.Add([]byte(`JSESSIONID="abc.r0123456"; ;;=; Path=/; Max-Age=0`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > 8<<10 || !http1.ValidValue(b) {
			return
		}
		fl := &http1.Field{Name: []byte("Cookie"), Value: http1.Trim(b), Line: append(append([]byte("Cookie: "), b...), "\r\n"...)}
		for _, mode := range []balancer.AffinityMode{balancer.AffinityCookie, balancer.AffinityLearn, balancer.AffinityRoute} {
			a := affinity{sessionState: sessionState{config: &balancer.Affinity{Mode: mode, Cookies: []string{"JSESSIONID"}, Cookie: balancer.StickyCookie{Name: "JETWAY"}}}}
			a.request = &request{}
			a.request.table = &balancer.Table{}
			out, changed := a.appendCookiesForMember(nil, fl)
			if !changed {
				out = fl.Line
			}
			if len(out) > len(fl.Name)+2*len(b)+8 || bytes.ContainsAny(bytes.TrimSuffix(out, []byte("\r\n")), "\r\n") {
				t.Fatalf("%q became %q", b, out)
			}
			for rest := bytes.TrimSuffix(out[min(len(out), len("Cookie: ")):], []byte("\r\n")); len(rest) > 0; {
				var name, value []byte
				_, name, value, rest = http1.NextCookie(rest)
				if name == nil {
					continue
				}
				_, route := cutRoute(http1.Unquote(value))
				if mode == balancer.AffinityCookie && a.config.IsJetwayCookie(name) || mode == balancer.AffinityLearn && string(name) == "JSESSIONID" ||
					mode == balancer.AffinityRoute && string(name) == "JSESSIONID" && balancer.IsCookieRoute(route) && !bytes.Contains(b, append(bytes.Clone(http1.Unquote(value)), ".r"...)) {
					t.Fatalf("%s: %q is left of %q", mode, out, b)
				}
			}
		}
	})
}

// TestDrainedClusterIsClosed: requests that find only drained members are counted apart, because they show no fault.
func TestDrainedClusterIsClosed(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie})
	cluster := s.router.Table().Clusters()[0]
	for _, m := range s.list {
		s.want("closed while a member is up", cluster.IsClosed(), false)
		if _, err := s.router.SetDrained(m.ID, true); err != nil {
			t.Fatal(err)
		}
	}
	s.want("status", s.get("/", "").status, 503)
	harness.Eventually(t, "the count", func() bool { return cluster.State.WhileClosed.Load() == 1 })
}

// TestCookiesOfManyTenants: a client that visits many tenants of one host must keep room for the cookies of the application.
func TestCookiesOfManyTenants(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie, Cookie: balancer.StickyCookie{Domain: "a.test", MaxAge: time.Hour}})
	now := time.Now()
	f := func(others, deleted int, apart time.Duration) {
		t.Helper()
		var cookies []string
		for i := range others {
			n := (i + others/2) % others // the oldest is in the middle
			value := s.scope.AppendCookieValue(nil, new(session.Scratch), int64(n+1), 1, now.Add(time.Duration(n-others)*apart))
			cookies = append(cookies, fmt.Sprintf("JETWAY-%04d=%s", n, value))
		}
		r := s.get("/", "login=ann; "+strings.Join(cookies, "; "))
		lines := r.header["Set-Cookie"]
		s.want("cookies seen", r.cookie, "login=ann")
		s.want("deleted", len(lines)-1, deleted)
		for n, line := range lines[1:] {
			s.want("deletion", line, fmt.Sprintf("JETWAY-%04d=; Max-Age=0; Path=/; Domain=a.test; HttpOnly; SameSite=Lax", n))
		}
		own, _, _ := strings.Cut(lines[0], ";")
		s.same(1, "/", strings.Join(append(cookies, own), "; "), r.member)
	}
	f(99, 0, time.Second)
	f(100, 1, time.Second)
	f(105, 6, time.Second)
	f(300, 16, time.Second)
	now = now.Truncate(time.Second)
	f(105, 6, time.Millisecond)
}
