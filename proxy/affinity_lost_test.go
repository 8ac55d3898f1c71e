package proxy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/tenant"
)

// without removes some members.
func (s *sticky) without(ids ...string) {
	var rest []balancer.Member
	for _, m := range s.list {
		if !strings.Contains(strings.Join(ids, " "), m.ID) {
			rest = append(rest, m)
		}
	}
	s.router.SetMembers(rest)
}

// configure changes fail_over and the affinity, as a reload does.
func (s *sticky) configure(failOver bool, on balancer.Affinity) {
	s.t.Helper()
	cfg := testRouting(s.t, balancer.ClusterConfig{Affinity: on})
	cfg.FailOver = failOver
	s.router.Configure(cfg)
}

// begin starts a session in the current mode, and returns its cookie.
func (s *sticky) begin() (first reply, cookie string) {
	s.t.Helper()
	if s.on.Mode == balancer.AffinityCookie {
		first = s.get("/", "")
		return first, first.set
	}
	s.fields("Set-Cookie: JSESSIONID=abc; Path=/")
	first = s.get("/", "")
	s.fields()
	cookie, _, _ = strings.Cut(first.header.Get("Set-Cookie"), ";")
	return first, cookie
}

func stickyModes() []balancer.AffinityMode {
	return []balancer.AffinityMode{balancer.AffinityCookie, balancer.AffinityLearn, balancer.AffinityRoute}
}

// TestFailOverOffMembers: without fail_over, a session whose member is gone or
// failing is refused until the member is back. If the drain deadline of the
// member has passed, the session moves.
func TestFailOverOffMembers(t *testing.T) {
	for _, mode := range stickyModes() {
		t.Run(string(mode), func(t *testing.T) {
			s := newSticky(t, balancer.Affinity{Mode: mode, DrainTimeout: time.Hour})
			s.configure(false, s.on)
			first, cookie := s.begin()
			s.same(4, "/", cookie, first.member)
			s.without(first.member)
			for range 3 {
				s.want("status without the member", s.get("/", cookie).status, 503)
			}
			s.want("another client", s.get("/", "").status, 200)
			s.router.SetMembers(s.list)
			s.same(4, "/", cookie, first.member)
			if _, err := s.router.SetDrained(first.member, true); err != nil {
				t.Fatal(err)
			}
			s.same(4, "/", cookie, first.member)
			s.on.DrainTimeout = time.Nanosecond
			s.configure(false, s.on)
			moved := s.get("/", cookie)
			s.want("status after the deadline", moved.status, 200)
			if moved.member == first.member {
				t.Fatal("the session is where the deadline is over")
			}
			if moved.set != "" {
				cookie = moved.set
			}
			s.same(4, "/", cookie, moved.member)
		})
	}
}

// TestFailOverOffEnds: refused requests do not extend a learned session.
func TestFailOverOffEnds(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityLearn, Timeout: time.Hour})
	s.configure(false, s.on)
	first, cookie := s.begin()
	var w session.Scratch
	key := s.scope.SessionKey(&w, 0, []byte("abc"))
	left := func() time.Duration {
		v, _ := s.router.Sessions().Peek(key, time.Now())
		return v.Left
	}
	s.router.Sessions().GetAndExtend(key, time.Now().Add(-30*time.Minute), time.Hour)
	s.without(first.member)
	s.want("status", s.get("/", cookie).status, 503)
	if l := left(); l > 31*time.Minute {
		t.Fatalf("a refused session lives for another %s", l)
	}
	s.router.SetMembers(s.list)
	s.same(1, "/", cookie, first.member)
	if l := left(); l < 50*time.Minute {
		t.Fatalf("a session that was served lives for another %s only", l)
	}
}

// TestLostTogether: requests that a browser sends at the same time go to the
// same new member if theirs is gone, or all are refused.
func TestLostTogether(t *testing.T) {
	t.Parallel()
	for _, mode := range stickyModes() {
		for _, refuses := range []bool{false, true} {
			t.Run(fmt.Sprint(mode, refuses), func(t *testing.T) {
				s := newSticky(t, balancer.Affinity{Mode: mode})
				first, cookie := s.begin()
				if refuses {
					l, err := net.Listen("tcp", "127.0.0.1:0")
					if err != nil {
						t.Fatal(err)
					}
					l.Close()
					for i := range s.list {
						if s.list[i].ID == first.member {
							s.list[i].HTTP = uint16(l.Addr().(*net.TCPAddr).Port)
						}
					}
					s.router.SetMembers(s.list)
				} else {
					s.without(first.member)
				}
				var wg sync.WaitGroup
				list := make([]reply, 12)
				for i := range list {
					wg.Go(func() { list[i] = s.get("/", cookie) })
				}
				wg.Wait()
				for _, r := range list {
					s.want("status", r.status, 200)
					s.want("member", r.member, list[0].member)
				}
			})
		}
	}
}

// TestClosedWithoutResponse: a session stays on its member if that closes the
// connection for one page. Another member does not know the session.
func TestClosedWithoutResponse(t *testing.T) {
	for _, mode := range append(stickyModes(), balancer.AffinitySource) {
		t.Run(string(mode), func(t *testing.T) {
			s := newSticky(t, balancer.Affinity{Mode: mode})
			first, cookie := s.begin()
			for range 2 {
				s.want("status", s.get("/close/"+first.member, cookie).status, 502)
				s.same(2, "/", cookie, first.member)
			}
		})
	}
}

// TestSessionOfDyingMember: its other idle connections are no sign of life, so another member gets the request.
func TestSessionOfDyingMember(t *testing.T) {
	const idle = 3
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie})
	var arrived, clients sync.WaitGroup
	arrived.Add(idle)
	var member *httptest.Server
	member = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/together":
			arrived.Done()
			arrived.Wait()
		case "/last":
			member.Listener.Close()
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, "m0")
	}))
	defer member.Close()
	s.list[0].HTTP = uint16(member.Listener.Addr().(*net.TCPAddr).Port)
	s.router.SetMembers(s.list)
	first := s.get("/", "")
	for first.member != "m0" {
		first = s.get("/", "")
	}
	for range idle {
		clients.Go(func() { s.get("/together", first.set) })
	}
	clients.Wait()
	s.want("status", s.get("/last", first.set).status, 200)
}

// TestCookieModeAlone: if only one member is left, it does not get an old
// Jetway cookie.
func TestCookieModeAlone(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie})
	_, cookie := s.begin()
	s.without("m1", "m2")
	for _, r := range []reply{s.get("/", cookie+"; a=b"), s.get("/", "JETWAY-zzzz=1; a=b"), s.get("/", "a=b")} {
		s.want("cookies seen", r.cookie, "a=b")
	}
}

// TestCookieOfOnlyMember: a second one can come at any time, and then the users must stay.
func TestCookieOfOnlyMember(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie})
	s.without("m1", "m2")
	cookie := s.get("/", "").set
	s.without()
	for range 6 {
		s.want("member", s.get("/", cookie).member, "m0")
	}
}

// TestCookieModeMaxAge: the cookie is renewed before browsers delete it.
func TestCookieModeMaxAge(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie, Timeout: 24 * time.Hour, Cookie: balancer.StickyCookie{MaxAge: 4 * time.Hour}})
	first, cookie := s.begin()
	s.want("Max-Age", strings.Contains(first.header.Get("Set-Cookie"), "; Max-Age=14400;"), true)
	name, _, _ := strings.Cut(cookie, "=")
	var w session.Scratch
	f := func(age time.Duration, refreshed bool) {
		t.Helper()
		r := s.get("/", name+"="+string(s.scope.AppendCookieValue(nil, &w, 0, session.MemberID("d", "m1"), time.Now().Add(-age))))
		s.want("member", r.member, "m1")
		s.want("refreshed", r.set != "", refreshed)
	}
	f(30*time.Minute, false)
	f(90*time.Minute, true)
}

// TestRouteModeLong: a route is removed again, also from very long cookies.
func TestRouteModeLong(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityRoute})
	for _, n := range []int{1, session.AppCookieSizeMax - 9, session.AppCookieSizeMax - 8, session.AppCookieSizeMax, session.AppCookieSizeMax + 1, 4000} {
		value := strings.Repeat("x", n)
		s.fields("Set-Cookie: JSESSIONID=" + value)
		first := s.get("/", "")
		s.fields()
		for range 4 {
			r := s.get("/", first.header.Get("Set-Cookie"))
			s.want("member", r.member, first.member)
			s.want("cookies seen", r.cookie, "JSESSIONID="+value)
		}
	}
}

// TestModeChanges: if a reload changes the mode, sessions stay if the new mode
// can find them, and no request fails.
func TestModeChanges(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie})
	first, own := s.begin()
	for _, mode := range []balancer.AffinityMode{balancer.AffinityLearn, balancer.AffinityNone, balancer.AffinityRoute, balancer.AffinitySource} {
		on := s.on
		on.Mode = mode
		s.configure(true, on)
		s.want("status", s.get("/", own+"; JSESSIONID=abc.r0000000").status, 200)
	}
	s.configure(true, s.on)
	s.same(4, "/", own, first.member) // the earlier mode again, and the cookie is still valid
}

// TestCookiePathAtOwnHost: the browser does not have the path of the host's target.
func TestCookiePathAtOwnHost(t *testing.T) {
	f := func(own *tenant.OwnHost, want string) {
		t.Helper()
		r := &request{requestFacts: requestFacts{conn: new(clientConn)}}
		r.ownHost.OwnHost = own
		a := affinity{request: r, sessionState: sessionState{config: new(balancer.Affinity)}}
		a.config.Cookie.Path = "/shop"
		if got := string(a.appendAttributes(nil, 0)); !strings.HasPrefix(got, "; Path="+want+";") {
			t.Errorf("%+v: %q", own, got)
		}
	}
	f(nil, "/shop")
	for target, want := range map[string]string{"/shop": "/", "/shop/acme": "/", "": "/shop", "/blog": "/shop"} {
		f(&tenant.OwnHost{Path: target}, want)
	}
}

// TestSessionOnLastDrainingMember: only new sessions wait for another member of an elastic cluster.
func TestSessionOnLastDrainingMember(t *testing.T) {
	s := newSticky(t, balancer.Affinity{Mode: balancer.AffinityCookie})
	s.router.Configure(testRouting(t, balancer.ClusterConfig{Affinity: s.on, Elastic: true, Queue: balancer.QueueLimits{MaxWait: time.Millisecond, Requests: 10}}))
	first, cookie := s.begin()
	for _, m := range s.list {
		if _, err := s.router.SetDrained(m.ID, true); err != nil {
			t.Fatal(err)
		}
	}
	s.want("a new session", s.get("/", "").status, 503)
	s.same(3, "/", cookie, first.member)
}
