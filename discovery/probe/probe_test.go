package probe

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/proxy"
	"jetway/tenant"
	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// site is a router with one cluster and a prober that runs.
type site struct {
	*balancer.Router
	prober *Prober
	cfg    balancer.Config
}

func standard(kind balancer.CheckType) balancer.HealthConfig {
	return balancer.HealthConfig{Type: kind, Path: "/ok", Interval: 100 * time.Millisecond, Timeout: 500 * time.Millisecond, Fall: 2, Rise: 2, Failures: 5, MaxEjected: 0.5}
}

func newSite(t *testing.T, h balancer.HealthConfig, roots *x509.CertPool) *site {
	t.Helper()
	resolver, err := tenant.NewResolver(tenant.Config{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	all, err := tenant.ParseRanges("*")
	if err != nil {
		t.Fatal(err)
	}
	s := &site{cfg: balancer.Config{Tenants: resolver, Listeners: []balancer.Listener{{Name: "http", PublicPort: 80}},
		Clusters: []balancer.ClusterConfig{{Service: "s", Key: balancer.ClusterID{Domain: "d", SubDomain: "worker"}, Hosts: []string{"h"}, TenantRanges: all,
			Balance: "least_requests", Health: h}}}}
	if roots != nil {
		s.cfg.Clusters[0].MemberScheme = balancer.SchemeHTTPS
	}
	s.prober = New(Options{Checks: func() []*balancer.Check { return s.Table().Checks() },
		TLS: func(*balancer.Endpoint) (*tls.Config, error) {
			return &tls.Config{RootCAs: roots, ServerName: "example.com"}, nil
		},
		Dial: func(ctx context.Context, e *balancer.Endpoint) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", e.Address)
		},
		ReadResponse: proxy.ReadResponse}, zerolog.Nop())
	if s.Router, err = balancer.NewRouter(s.cfg, balancer.Options{OnNewTable: s.prober.Wake, CheckNow: s.prober.Wake}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.prober.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return s
}

func at(t *testing.T, address string) balancer.Member {
	t.Helper()
	host, port, err := net.SplitHostPort(strings.TrimPrefix(strings.TrimPrefix(address, "https://"), "http://"))
	if err != nil {
		t.Fatal(err)
	}
	n, _ := strconv.Atoi(port)
	m := balancer.Member{ID: port, Domain: "d", Host: host, HTTP: uint16(n), HTTPS: uint16(n), Weight: 1, Source: balancer.SourceGossip}
	return m
}

func (s *site) status() balancer.MemberStatus {
	return s.Table().Upstreams()[0].Status(time.Now().UnixNano())
}

// route decides where a request would go.
func (s *site) route(t *testing.T) *balancer.RoutingDecision {
	t.Helper()
	var d balancer.RoutingDecision
	if r := s.Table().Route(&balancer.Request{Host: []byte("h"), Path: []byte("/"), PublicPort: 80}, &d); r != balancer.OK {
		t.Fatal(r)
	}
	return &d
}

// await waits until the member is in a state and its check has a result that
// contains a text.
func (s *site) await(t *testing.T, state, result string) balancer.MemberStatus {
	t.Helper()
	var st balancer.MemberStatus
	harness.EventuallyNil(t, "the member is "+state, func() error {
		if st = s.status(); st.State == state && strings.Contains(st.Checks[0].Detail, result) {
			return nil
		}
		return fmt.Errorf("it is %+v, want %q", st, result)
	})
	return st
}

func TestTCP(t *testing.T) {
	t.Parallel()
	s := newSite(t, standard(balancer.CheckTCP), nil)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var accepted atomic.Int64
	serve := func(ln net.Listener) {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			accepted.Add(1)
			c.Close()
		}
	}
	go serve(ln)
	m := at(t, ln.Addr().String())
	s.SetMembers([]balancer.Member{m})
	s.await(t, balancer.StateUp, "")
	ln.Close()
	if st := s.await(t, balancer.StateDown, "connection refused"); st.Checks[0].OK || st.Reason == "" {
		t.Fatalf("%+v", st)
	}
	s.SetMembers(nil)
	if ln, err = net.Listen("tcp", ln.Addr().String()); err != nil {
		t.Skip(err) // somebody else has the port now
	}
	defer ln.Close()
	before := accepted.Load()
	go serve(ln)
	time.Sleep(300 * time.Millisecond)
	if n := accepted.Load() - before; n > 1 { // one was under way
		t.Fatalf("a member that vanished is still checked: %d times", n)
	}
}

// TestStandstill: the system takes connections for a process that stands
// still; with requests waiting, a connection is no longer enough.
func TestStandstill(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t, standard(balancer.CheckTCP), nil)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close() // nobody accepts
	s.SetMembers([]balancer.Member{at(t, ln.Addr().String())})
	s.await(t, balancer.StateUp, "")
	time.Sleep(300 * time.Millisecond)
	s.await(t, balancer.StateUp, "") // idle, nothing speaks against it
	e := s.Table().Upstreams()[0].Endpoints()[0]
	e.BeginRequest()
	s.await(t, balancer.StateDown, "no response within")
	e.EndRequest()
	server := &http.Server{Handler: http.NotFoundHandler()}
	go server.Serve(ln)
	defer server.Close()
	s.await(t, balancer.StateUp, "")
}

// TestWholeResponse: a check reads the whole response. A member would log a TCP
// reset as an error. The time of the check is that until the response, also if the member
// keeps the connection open.
func TestWholeResponse(t *testing.T) {
	t.Parallel()
	f := func(kind balancer.CheckType, keepsOpen bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			const delay = time.Millisecond
			member, own := net.Pipe() // a write to it fails unless all is read
			result := make(chan error, 1)
			go func() {
				defer member.Close()
				member.Read(make([]byte, 4<<10))
				time.Sleep(delay)
				_, err := io.WriteString(member, "HTTP/1.0 200 OK\r\n\r\n"+strings.Repeat("x", 32<<10))
				if keepsOpen {
					io.Copy(io.Discard, member)
				}
				result <- err
			}()
			p := New(Options{ReadResponse: proxy.ReadResponse, Dial: func(context.Context, *balancer.Endpoint) (net.Conn, error) { return own, nil }}, zerolog.Nop())
			h := standard(kind)
			h.Timeout = time.Minute
			began := time.Now()
			r, _ := p.probe(t.Context(), &job{}, &balancer.CheckTarget{Endpoint: &balancer.Endpoint{Address: "127.0.0.1:1"}, Health: h}, true)
			if err := <-result; err != nil || r.Err != nil {
				t.Errorf("check %v: %v; the member cannot send its response: %v", kind, r.Err, err)
			}
			if rest := time.Since(began) - r.Took; r.Took != delay || keepsOpen && rest != restTimeout {
				t.Errorf("check %v took %v, and then %v", kind, r.Took, rest)
			}
		})
	}
	f(balancer.CheckTCP, false)
	f(balancer.CheckHTTP, false)
	f(balancer.CheckHTTP, true)
}

// TestBusyMembersNeedNoCheck: one that answers requests is not connected to.
func TestBusyMembersNeedNoCheck(t *testing.T) {
	t.Parallel()
	s := newSite(t, standard(balancer.CheckTCP), nil)
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	s.SetMembers([]balancer.Member{at(t, server.URL)})
	s.await(t, balancer.StateUp, "")
	d := s.route(t)
	harness.EventuallyNil(t, "three checks are not needed", func() error {
		d.View.RecordResponseHeaders(s.Table().Upstreams()[0].Endpoints()[0], 200, 1000, time.Now().UnixNano())
		if n := s.prober.Stats(); n.Skipped < 3 {
			return fmt.Errorf("%+v", n)
		}
		return nil
	})
}

func TestHTTP(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var answer atomic.Value
	answer.Store("200 all is fine")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var status int
		var body string
		fmt.Sscanf(answer.Load().(string), "%d", &status)
		_, body, _ = strings.Cut(answer.Load().(string), " ")
		if r.URL.RequestURI() != "/ok?a=%20b" || r.Host != "app.example.com" || r.UserAgent() != userAgent {
			status = 400
		}
		w.WriteHeader(status)
		w.Write([]byte(body))
	}))
	defer server.Close()
	h := standard(balancer.CheckHTTP)
	h.Path, h.Host, h.ExpectedText = "/ok?a=%20b", "app.example.com", "fine"
	h.ExpectedStatus = []balancer.StatusRange{{Lo: 200, Hi: 299}}
	s := newSite(t, h, nil)
	s.SetMembers([]balancer.Member{at(t, server.URL)})
	f := func(text, state, result string) {
		t.Helper()
		answer.Store(text)
		s.await(t, state, result)
	}
	f("200 all is fine", balancer.StateUp, "status 200")
	f("302 fine", balancer.StateDown, "status 302")
	f("201 "+strings.Repeat("x", 50<<10)+"fine"+strings.Repeat("x", 1<<20), balancer.StateUp, "status 201")
	f("200 broken", balancer.StateDown, "does not contain")
	f("200 fine", balancer.StateUp, "status 200")
}

// TestHTTPLikeRequests: a response that clients would get fails no check.
func TestHTTPLikeRequests(t *testing.T) {
	for _, rest := range []string{"Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", "Content-Length: 2\r\nContent-Length: 2\r\n\r\nok",
		"Transfer-Encoding: identity\r\n\r\nok", "Content-Length: 2\n\nok", "Link: " + strings.Repeat("a", 20<<10) + "\r\n\r\nok"} {
		conn, member := net.Pipe()
		go func() {
			request := make([]byte, 4<<10)
			if member.Read(request); strings.Contains(string(request), "Accept-Encoding: identity") { // else it could compress
				io.WriteString(member, "HTTP/1.1 200 OK\r\n"+rest)
			}
			member.Close()
		}()
		target := balancer.CheckTarget{Endpoint: &balancer.Endpoint{Address: "m"}, Health: balancer.HealthConfig{Path: "/", ExpectedText: "ok"}}
		if _, err := New(Options{ReadResponse: proxy.ReadResponse}, zerolog.Nop()).checkHTTP(conn, &target); err != nil {
			t.Errorf("%.60q: %v", rest, err)
		}
		conn.Close()
	}
}

// TestHTTPSilence: a member that takes connections and says nothing is silent,
// which is worse than a wrong answer: it gets no requests whoever else is out.
func TestHTTPSilence(t *testing.T) {
	t.Parallel()
	h := standard(balancer.CheckHTTP)
	s := newSite(t, h, nil)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close() // nobody accepts
	s.SetMembers([]balancer.Member{at(t, ln.Addr().String())})
	const want = "no response within 500ms"
	if st := s.await(t, balancer.StateDown, want); !strings.Contains(st.Reason, want) {
		t.Fatalf("%+v", st)
	}
	d := s.route(t)
	if list := d.AllMembers(time.Now().UnixNano()); list[0].Grade != "unreachable" {
		t.Fatalf("it is %s", list[0].Grade)
	}
}

func TestTLS(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	s := newSite(t, standard(balancer.CheckTLS), roots)
	s.SetMembers([]balancer.Member{at(t, server.URL)})
	s.await(t, balancer.StateUp, "")
	s = newSite(t, standard(balancer.CheckTLS), x509.NewCertPool())
	s.SetMembers([]balancer.Member{at(t, server.URL)})
	s.await(t, balancer.StateDown, "TLS handshake")
}

// TestFailuresInARow: failed requests cause a check at once. The member stays in service if it passes.
func TestFailuresInARow(t *testing.T) {
	t.Parallel()
	f := func(roots bool, h balancer.HealthConfig) {
		t.Run(fmt.Sprint(h.Type), func(t *testing.T) {
			t.Parallel()
			h.Interval = 10 * time.Minute     // no other check comes in time
			h.Timeout = harness.ClientTimeout // so a busy machine must not fail this one
			var closed atomic.Bool
			var asked atomic.Int64
			handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if asked.Add(1); closed.Load() {
					panic(http.ErrAbortHandler)
				} else if r.URL.Path != h.Path || r.UserAgent() != userAgent {
					t.Errorf("the member has got %s %s", r.Method, r.URL)
				}
			})
			server, pool := httptest.NewUnstartedServer(handler), (*x509.CertPool)(nil)
			server.Config.DisableGeneralOptionsHandler = true
			if roots {
				server.StartTLS()
				pool = x509.NewCertPool()
				pool.AddCert(server.Certificate())
			} else {
				server.Start()
			}
			defer server.Close()
			s := newSite(t, h, pool)
			s.SetMembers([]balancer.Member{at(t, server.URL)})
			s.await(t, balancer.StateUp, "")
			v := s.route(t).View
			e := s.Table().Upstreams()[0].Endpoints()[0]
			asked.Store(0)
			fail := func() {
				now := time.Now().UnixNano()
				for range 5 {
					v.RecordBrokenAttempt(e, balancer.RequestOrigin{Client: 1, Tenant: 1, Path: 1}, now, now, "closed")
				}
			}
			fail()
			harness.Eventually(t, "a check decides", e.HasAvoidingClients)
			if st := s.status(); st.State != balancer.StateUp || asked.Load() != 1 {
				t.Fatalf("it was asked %d times: %+v", asked.Load(), st)
			}
			closed.Store(true)
			time.Sleep(time.Second) // until the next such check is allowed
			fail()
			if st := s.await(t, balancer.StateEjected, ""); !strings.Contains(st.Reason, "without a response") {
				t.Fatalf("%+v", st)
			}
		})
	}
	f(false, standard(balancer.CheckTCP))
	f(false, standard(balancer.CheckHTTP))
	f(true, standard(balancer.CheckTLS))
}

// TestShorterInterval: after a reload, the next check does not wait for the end of the old interval.
func TestShorterInterval(t *testing.T) {
	t.Parallel()
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/ok" {
			http.NotFound(w, r)
		}
	}))
	defer member.Close()
	h := standard(balancer.CheckHTTP)
	h.Path, h.Interval, h.Rise = "/wrong", time.Hour, 1
	s := newSite(t, h, nil)
	s.SetMembers([]balancer.Member{at(t, member.URL)})
	s.await(t, balancer.StateDown, "404")
	h.Path, h.Interval = "/ok", 50*time.Millisecond
	s.cfg.Clusters = slices.Clone(s.cfg.Clusters)
	s.cfg.Clusters[0].Health = h
	s.Configure(s.cfg)
	s.await(t, balancer.StateUp, "200")
}

// TestSilenceIsNoPause: a check does not repeat a request only because the member did not respond.
func TestSilenceIsNoPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := 0
		p := New(Options{ReadResponse: proxy.ReadResponse, Dial: func(context.Context, *balancer.Endpoint) (net.Conn, error) {
			sent++
			c, member := net.Pipe()
			go io.Copy(io.Discard, member)
			return c, nil
		}}, zerolog.Nop())
		target := balancer.CheckTarget{Endpoint: &balancer.Endpoint{}, Health: standard(balancer.CheckTCP)}
		err := unlessPaused(target.Health.Timeout, func() error {
			r, _ := p.probe(t.Context(), &job{}, &target, true)
			return r.Err
		})
		if err == nil || sent != 1 {
			t.Errorf("%d requests: %v", sent, err)
		}
	})
}

// TestPause: if this process was paused during a check, it makes the check again. A member
// that does not respond in time has failed it.
func TestPause(t *testing.T) {
	f := func(pause time.Duration, checks int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			n := 0
			err := unlessPaused(time.Second, func() error {
				if n++; n > 1 {
					return nil
				}
				time.Sleep(time.Second + pause)
				return errors.New("no response")
			})
			if n != checks || (err == nil) != (checks > 1) {
				t.Errorf("%d checks after a pause of %v: %v", n, pause, err)
			}
		})
	}
	f(0, 1)
	f(3*time.Second, 2)
}

// TestMany: many more members than checks at a time are all checked.
func TestMany(t *testing.T) {
	t.Parallel()
	h := standard(balancer.CheckTCP)
	h.Interval, h.Timeout = 5*time.Second, 5*time.Second
	s := newSite(t, h, nil)
	member := httptest.NewServer(http.NotFoundHandler()) // after a check that was too slow, only a response brings it back
	defer member.Close()
	var list []balancer.Member
	for i := range 600 {
		m := at(t, member.URL)
		m.ID = fmt.Sprint(i)
		list = append(list, m)
	}
	s.SetMembers(list)
	harness.EventuallyNil(t, "all are up", func() error {
		if up := s.Table().Clusters()[0].HealthyMembers(time.Now().UnixNano()); up != len(list) {
			return fmt.Errorf("%d of %d are up; %+v", up, len(list), s.prober.Stats())
		}
		return nil
	})
}

// TestOwnPort: checks use their own port, but a member returns only if the port for requests works, too.
func TestOwnPort(t *testing.T) {
	t.Parallel()
	var status atomic.Int32
	status.Store(500)
	management := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
	defer management.Close()
	h, port := standard(balancer.CheckHTTP), harness.FreePort(t)
	h.Port = at(t, management.URL).HTTP
	s := newSite(t, h, nil)
	s.SetMembers([]balancer.Member{at(t, harness.Loopback(port))})
	s.await(t, "down", fmt.Sprintf("port %d: unexpected status 500", h.Port))
	status.Store(200)
	s.await(t, "down", "connection refused")
	harness.StartMemberAt(t, "m", port, nil)
	s.await(t, "up", "status 200")
}

func TestGRPCService(t *testing.T) {
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if status, knows := map[string]string{"\x00\x00\x00\x00\x06\x0a\x04shop": "0", "\x00\x00\x00\x00\x06\x0a\x04late": "14"}[string(body)]; knows {
			w.Header().Set("Trailer", "Grpc-Status")
			io.WriteString(w, "\x00\x00\x00\x00\x02\x08\x01")
			w.Header().Set("Grpc-Status", status)
		} else {
			w.Header().Set("Grpc-Status", "5")
		}
	}))
	defer member.Close()
	for name, want := range map[string]string{"shop": "serving<nil>", "other": `it does not know the service "other"`,
		"late": `grpc.health.v1.Health/Check returned status "14"`} {
		conn, err := net.Dial("tcp", member.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		detail, err := checkGRPC(conn, &balancer.CheckTarget{Endpoint: &balancer.Endpoint{Address: "m"}, Health: balancer.HealthConfig{Service: name}})
		if conn.Close(); fmt.Sprint(detail, err) != want {
			t.Errorf("%s: %q, %v", name, detail, err)
		}
	}
}

// A check of type tcp has no host, so with "sni: host" a member can refuse its handshake and still serve all clients.
func TestMemberThatRefusesOtherNames(t *testing.T) {
	t.Parallel()
	m := httptest.NewUnstartedServer(nil)
	m.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, errors.New("unknown name") }}
	m.StartTLS()
	defer m.Close()
	s := newSite(t, standard(balancer.CheckTCP), x509.NewCertPool())
	for _, byHost := range []bool{true, false} {
		target := &balancer.CheckTarget{Health: standard(balancer.CheckTCP), Endpoint: &balancer.Endpoint{}}
		e := target.Endpoint
		e.Address, e.TLS, e.MemberTLS.HostAsSNI, target.Health.Timeout = m.Listener.Addr().String(), true, byHost, time.Minute
		if r, _ := s.prober.probe(t.Context(), &job{}, target, true); (r.Err == nil) != byHost {
			t.Errorf("with the host as the name (%t), the check gives %v", byHost, r.Err)
		}
	}
}

func TestCheckWithIPv6Host(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "[fd00::1]" {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer server.Close()
	h := standard(balancer.CheckHTTP)
	h.Host = "fd00::1"
	s := newSite(t, h, nil)
	s.SetMembers([]balancer.Member{at(t, server.URL)})
	s.await(t, balancer.StateUp, "status 200")
}

// TestStoppingMemberIsChecked: it has closed its port, and sends 503 on its open connections.
func TestStoppingMemberIsChecked(t *testing.T) {
	t.Parallel()
	s := newSite(t, standard(balancer.CheckTCP), nil)
	server := httptest.NewServer(http.NotFoundHandler())
	s.SetMembers([]balancer.Member{at(t, server.URL)})
	s.await(t, balancer.StateUp, "")
	d, e := s.route(t), s.Table().Upstreams()[0].Endpoints()[0]
	server.Close()
	harness.Eventually(t, "a check is refused", func() bool {
		d.View.RecordResponseHeaders(e, 503, 1000, time.Now().UnixNano())
		return s.status().State != balancer.StateUp
	})
}
