package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/test/harness"
)

// reporter reports the query as the path says.
func reporter(release chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		if !strings.HasSuffix(r.URL.Path, "trailer") {
			if w.Header().Set("Jetway-Amounts", r.URL.RawQuery); r.URL.Path == "/hints" {
				w.WriteHeader(103)
			}
			if r.URL.Path != "/c" { // the cache keeps nothing that has the ID of its request
				mirror(w, r)
			}
			return
		}
		if r.URL.Path != "/slow-no-trailer" {
			w.Header().Set("Trailer", "Jetway-Amounts")
		}
		io.WriteString(w, "begun")
		if http.NewResponseController(w).Flush(); strings.HasPrefix(r.URL.Path, "/slow") {
			select {
			case <-release:
			case <-r.Context().Done():
			}
		}
		w.Header().Set("Jetway-Amounts", r.URL.RawQuery)
	}
}

func (s *site) wantAmounts(want string) {
	s.t.Helper()
	s.awaitIdle()
	var all meter.Amounts
	s.Meter().TakeUsage(func(_ *meter.Tenant, _ string, _ *meter.Counts, a meter.Amounts) { all.AddAll(a) })
	if got := fmt.Sprint(all); got != want {
		s.t.Errorf("amounts %s, want %s", got, want)
	}
}

func TestAmounts(t *testing.T) {
	t.Parallel()
	const services = `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path_prefix: /c, cache: true}, {path: /price, cost: 5}, {path: /guess, cost: {tokens: 50}}]}`
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens, rows]", services: services, app: reporter(nil)})
	f := func(path, want string) {
		t.Helper()
		if r := s.want("GET acme.app.test"+path+"\nTE: trailers\nJetway_Amounts: tokens=9", "status 200", "!mounts"); len(r.Trailer) > 0 {
			t.Error("the client has got", r.Trailer)
		}
		s.wantAmounts(want)
	}
	f("/?tokens=7,rows=2", "[{rows 2} {tokens 7}]")
	f("/trailer?tokens=7", "[{tokens 7}]")
	f("/?tokens=-1,tokens=1.5,tokens=1000000001,tokens,other=1,rows=3", "[{rows 3}]")
	f("/?tokens=1,000,000,rows=3,tokens=2,5", "[{rows 3}]")
	f("/price?cost=2", "[{cost 2}]")
	for _, path := range []string{"/c?tokens=4", "/c/trailer?tokens=4"} {
		s.want("GET acme.app.test"+path, "status 200", "!mounts")
		s.wantAmounts("[{tokens 4}]")
		s.want("GET acme.app.test"+path, "; hit", "!mounts")
		s.wantAmounts("[]")
	}
	f("/price?rows=1", "[{cost 5} {rows 1}]")
	f("/guess", "[{tokens 50}]")
	f("/guess?tokens=0", "[]")
	f("/guess?tokens=5,tokens=7", "[{tokens 12}]")
	f("/guess?tokens=1.5", "[{tokens 50}]")
	c := s.dial()
	c.send("GET acme.app.test/hints?tokens=3\nConnection: close")
	if text := string(must(io.ReadAll(c))); !strings.Contains(text, " 103 ") || strings.Contains(text, "mounts") {
		t.Error(text)
	}
	s.wantAmounts("[{tokens 3}]")
	start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`, app: reporter(nil)}).want("GET acme.app.test/?tokens=1", "Jetway-Amounts: tokens=1")
}

// TestAmountsOfALoginService: they are neither billed nor shown.
func TestAmountsOfALoginService(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens]", services: `app: {hosts: ["*.app.test"], domains: {web: {}}, forward_auth: {url: LOGIN}}`,
		login: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Jetway-Amounts", "tokens=9")
			w.Header().Set("X-Why", "unpaid")
			w.WriteHeader(403)
		}})
	s.want("GET acme.app.test/", "status 403", "X-Why: unpaid", "!mounts")
	s.wantAmounts("[]")
}

func TestReservations(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens], plans: {p: {tenants: [acme], minute_quota: {amounts: {tokens: 350}}, daily_quota: {amounts: {tokens: 9000}}}}",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`, app: reporter(release)})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now())) // nothing ends the minute here
	s.want("GET acme.app.test/?tokens=100", "status 200")
	s.Meter().NoteUse(s.Meter().KindOf("app", "", []byte("GET"), []byte("/slow-trailer")), "tokens")
	s.want("POST acme.app.test/free?tokens=0", "status 200")
	begin := func() (client, *http.Response) {
		c := s.dial()
		c.send("GET acme.app.test/slow-trailer?tokens=100")
		return c, must(http.ReadResponse(c.in, nil))
	}
	_, first := begin()
	_, second := begin()
	leaver, _ := begin() // only 50 are not reserved
	s.want("GET acme.app.test/", "status 429", "over_quota", "Retry-After: 1\n", "have reserved")
	s.want("GET acme.app.test/logo.png", "status 200")
	s.want("POST acme.app.test/free", "status 200")
	s.want("POST acme.app.test/new", "status 429")
	leaver.Close()
	harness.Eventually(t, "its reservation has ended", func() bool { return s.ask("GET acme.app.test/").StatusCode == 200 })
	close(release)
	io.ReadAll(second.Body)
	io.ReadAll(first.Body)
	s.wantAmounts("[{+unknown 1} {tokens 300}]")
	s.want("GET acme.app.test/?tokens=100", "status 200")
	s.want("GET acme.app.test/", "status 429", `"minute-tokens";r=0`)
	s.Meter().BeginMinute(time.Now().Add(time.Minute))
	s.want("GET acme.app.test/", "status 200")
}

// TestClientLeavesBeforeTrailer: the header has only a part, which neither replaces the cost nor lowers what later requests reserve.
func TestClientLeavesBeforeTrailer(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens], plans: {p: {tenants: [acme], daily_quota: {amounts: {tokens: 2000}}}}",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}, limits: {headers: true}, rules: [{path: /priced, cost: {tokens: 50}}]}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			if w.Header().Set("Jetway-Amounts", r.URL.RawQuery); r.URL.RawQuery != "tokens=1000" {
				w.Header().Set("Trailer", "Jetway-Amounts")
				http.NewResponseController(w).Flush()
				<-r.Context().Done()
			}
		}})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now()))
	begin := func(target string) client {
		c := s.dial()
		c.send("GET acme.app.test" + target)
		must(http.ReadResponse(c.in, nil))
		return c
	}
	s.want("GET acme.app.test/?tokens=1000", "status 200")
	s.wantAmounts("[{tokens 1000}]")
	for target, want := range map[string]int{"/priced?tokens=5": 50, "/priced?tokens=60": 60, "/?tokens=5": 5} {
		begin(target).Close()
		s.wantAmounts(fmt.Sprintf("[{+unknown 1} {tokens %d}]", want))
	}
	defer begin("/?tokens=5").Close()
	s.want("GET acme.app.test/?tokens=1000", "status 429", "have reserved", `"daily-tokens";r=`)
}

// TestClientClosesAtLastEvent: it has the whole answer, so it pays what the trailer says.
func TestClientClosesAtLastEvent(t *testing.T) {
	t.Parallel()
	left := make(chan struct{})
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens]", services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Trailer", "Jetway-Amounts")
			http.NewResponseController(w).Flush()
			<-left
			select {
			case <-r.Context().Done():
			case <-time.After(200 * time.Millisecond): // Jetway notices meanwhile
				w.Header().Set("Jetway-Amounts", "tokens=70")
			}
		}})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now()))
	harness.Eventually(t, "the trailer is billed", func() (is bool) { // on a busy machine, it can be too late
		c := s.dial()
		c.send("GET acme.app.test/")
		must(http.ReadResponse(c.in, nil))
		c.Close()
		left <- struct{}{}
		s.awaitIdle()
		s.Meter().TakeUsage(func(_ *meter.Tenant, _ string, _ *meter.Counts, a meter.Amounts) {
			is = is || fmt.Sprint(a) == "[{tokens 70}]"
		})
		return is
	})
}

// TestHitsPassReservations: the cache and rules respond while others have reserved all that is left.
func TestHitsPassReservations(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	defer close(release)
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens], plans: {p: {tenants: [acme], daily_quota: {amounts: {tokens: 150}}}}",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path: /c, cache: true}, {path: /own, respond: {status: 204}}]}`, app: reporter(release)})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now()))
	s.want("GET acme.app.test/c?tokens=100", "status 200")
	s.Meter().NoteUse(s.Meter().KindOf("app", "", []byte("GET"), []byte("/slow-trailer")), "tokens")
	c := s.dial()
	c.send("GET acme.app.test/slow-trailer?tokens=100")
	must(http.ReadResponse(c.in, nil))
	s.want("GET acme.app.test/c?tokens=100", "status 200")
	s.want("POST acme.app.test/own", "status 204")
	s.want("GET acme.app.test/c?tokens=101", "status 429", "have reserved")
}

// TestQuotaEndsDuringWait: a request that has waited in the cache is judged by the quotas that there are then.
func TestQuotaEndsDuringWait(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan struct{}, 2), make(chan struct{})
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, plans: {p: {tenants: [acme], daily_quota: {amounts: {cost: 3}}}}",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path: /c, cache: true, cost: 5}]}`, app: func(w http.ResponseWriter, _ *http.Request) {
			arrived <- struct{}{}
			<-release
			w.Header().Set("Cache-Control", "private")
		}})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now()))
	first, second := s.dial(), s.dial()
	first.send("GET acme.app.test/c")
	<-arrived
	second.send("GET acme.app.test/c")
	harness.Eventually(t, "both have arrived", func() bool { return s.InFlight() == 2 })
	s.Meter().SetCounting(tenant.CountNothing)
	close(release)
	for _, c := range []client{first, second} {
		if res := must(http.ReadResponse(c.in, nil)); res.StatusCode != 200 {
			t.Error(res.Status)
		}
	}
}

// TestEstimateHasHeaderAndTrailer: two reports of a request are not two small requests.
func TestEstimateHasHeaderAndTrailer(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens], plans: {p: {tenants: [acme], daily_quota: {amounts: {tokens: 350}}}}",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Trailer", "Jetway-Amounts")
			w.Header().Set("Jetway-Amounts", "tokens=1")
			if http.NewResponseController(w).Flush(); r.URL.RawQuery == "slow" {
				<-r.Context().Done()
			}
			w.Header().Set("Jetway-Amounts", "tokens=99")
		}})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now()))
	s.want("GET acme.app.test/chat", "status 200")
	for i, want := range []int{200, 200, 200, 429} {
		c := s.dial()
		defer c.Close()
		c.send("GET acme.app.test/chat?slow")
		if got := must(http.ReadResponse(c.in, nil)).StatusCode; got != want {
			t.Errorf("stream %d has got %d, want %d", i+1, got, want)
		}
	}
}

// TestIdlePathCostsNothing: a long poll uses no share.
func TestIdlePathCostsNothing(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}", services: `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path: /poll, long_requests: idle}]}`,
		app: func(http.ResponseWriter, *http.Request) { time.Sleep(20 * time.Millisecond) }})
	s.Meter().SetCounting(tenant.CountTenants)
	s.want("GET acme.app.test/poll", "status 200")
	s.want("GET acme.app.test/page", "status 200")
	s.awaitIdle()
	if paths := fmt.Sprint(s.Meter().Paths("acme")); strings.Contains(paths, "/poll") || !strings.Contains(paths, "/page") {
		t.Error(paths)
	}
}

// TestCostOfAStreamStaysReserved: it is counted only at the end, so any number of streams could begin.
func TestCostOfAStreamStaysReserved(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens], plans: {p: {tenants: [acme], daily_quota: {amounts: {cost: 7}}}}",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path: /slow-no-trailer, cost: 5}]}`, app: reporter(release)})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now()))
	var streams []*http.Response
	for _, want := range []int{200, 200, 429} {
		c := s.dial()
		c.send("GET acme.app.test/slow-no-trailer")
		if streams = append(streams, must(http.ReadResponse(c.in, nil))); streams[len(streams)-1].StatusCode != want {
			t.Errorf("stream %d has not got %d", len(streams), want)
		}
	}
	close(release)
	for _, r := range streams {
		io.ReadAll(r.Body)
	}
	s.wantAmounts("[{cost 10}]")
}

// TestBrokenResponseCostsNothing: with a length or without.
func TestBrokenResponseCostsNothing(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens], plans: {p: {tenants: [acme], daily_quota: {amounts: {cost: 70}}}}",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}, limits: {headers: true}, rules: [{path: /, cost: 5}]}`, app: func(w http.ResponseWriter, r *http.Request) {
			if r.URL.RawQuery == "length" {
				w.Header().Set("Content-Length", "100")
			}
			if io.WriteString(w, "begun"); r.URL.RawQuery != "" {
				http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			}
		}})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now()))
	for query, want := range map[string]string{"length": "[]", "chunks": "[{+unknown 1}]"} {
		c := s.dial()
		c.send("GET acme.app.test/?" + query)
		io.ReadAll(c)
		s.wantAmounts(want)
	}
	s.want("GET acme.app.test/", `"daily-cost";r=65;`)
	s.wantAmounts("[{cost 5}]")
}

// TestCutOffRequestCostsNothing: at the end of timeouts.drain, its client has not left.
func TestCutOffRequestCostsNothing(t *testing.T) {
	t.Parallel()
	arrived := make(chan struct{}, 1)
	s := start(t, plan{tenants: "directory: {file: tenants.csv}", services: `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path: /, cost: 5}]}`,
		app: func(_ http.ResponseWriter, r *http.Request) {
			arrived <- struct{}{}
			select {
			case <-r.Context().Done():
			case <-t.Context().Done():
			}
		}})
	s.dial().send("GET acme.app.test/")
	harness.Eventually(t, "the member has the request", func() bool { return len(arrived) > 0 })
	s.stop()
	s.wantAmounts("[]")
}

func TestAmountsInRateLimit(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: `directory: {file: tenants.csv}, amounts: [tokens, rows], plans: {p: {tenants: [acme], minute_quota: {amounts: {tokens: 350}},
  daily_quota: {requests: 10, amounts: {rows: 9}}, monthly_quota: {amounts: {tokens: 5}, service: other}}}`,
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}, limits: {headers: true}}, other: {hosts: [other.test], domains: {other: {}}}`, app: reporter(nil)})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now()))
	s.want("GET acme.app.test/?tokens=100,rows=12", "status 200", `"daily";q=10;w=86400, "daily-rows";q=9;w=86400, "minute-tokens";q=350;w=60`+"\n",
		`"daily-rows";r=0;t=`, `"minute-tokens";r=250;t=`, "!monthly")
}

// TestWholeTimeOfAStream: only a rule lets the time after ten seconds count for a quota.
func TestWholeTimeOfAStream(t *testing.T) {
	harness.LongOnly(t)
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, plans: {p: {tenants: [acme, bolt], daily_quota: {member_time: 11500ms}}}",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path: /work, long_requests: work}]}`, app: func(w http.ResponseWriter, r *http.Request) {
			for i := 0; i < 12 && r.URL.Path != "/"; i++ {
				io.WriteString(w, "more")
				http.NewResponseController(w).Flush()
				time.Sleep(time.Second)
			}
		}})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now()))
	var clients sync.WaitGroup
	for _, url := range []string{"acme.app.test/work", "bolt.app.test/stream"} {
		c := s.dial()
		c.SetDeadline(time.Now().Add(time.Minute))
		clients.Go(func() { c.ask("GET " + url) })
	}
	clients.Wait()
	s.awaitIdle()
	s.Meter().TakeUsage(func(of *meter.Tenant, _ string, c *meter.Counts, a meter.Amounts) {
		usual, long := c[meter.MemberMicros], a.Get(meter.LongMicros)
		if usual < 10e6 || usual > 11e6 || long < 1.5e6 || a.Get(meter.WorkMicros) != map[string]uint64{"acme": long}[of.Name] {
			t.Error(of.Name, usual, a)
		}
	})
	s.want("GET acme.app.test/", "status 429", "over_quota")
	s.want("GET bolt.app.test/", "status 200")
}

// TestAmountsOfGRPC: the report is in the trailers, or in the headers of a call without a message. A call that fails has no cost.
func TestAmountsOfGRPC(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens]",
		services: `app: {hosts: ["*.app.test"], member_protocol: h2, domains: {web: {}}, rules: [{path_prefix: /call, cost: 5}]}`, app: func(w http.ResponseWriter, r *http.Request) {
			prefix := ""
			if w.Header().Set("Content-Type", "application/grpc"); r.URL.Path == "/call/message" {
				io.WriteString(w, "\x00\x00\x00\x00\x02ok")
				http.NewResponseController(w).Flush()
				prefix = http.TrailerPrefix
			}
			w.Header().Set(prefix+"Jetway-Amounts", "tokens=7")
			w.Header().Set(prefix+"Grpc-Status", r.URL.RawQuery)
		}})
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	for _, path := range []string{"/call/message?", "/call/none?"} {
		for status, want := range map[string]string{"0": "[{cost 5} {tokens 7}]", "13": "[{tokens 7}]"} {
			q := must(http.NewRequest("POST", "http://"+s.address+path+status, nil))
			q.Host, q.Header = "acme.app.test", http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
			r := must(transport.RoundTrip(q))
			io.ReadAll(r.Body)
			if got := fmt.Sprint(r.Header, r.Trailer); strings.Contains(got, "mounts") || !strings.Contains(got, "Grpc-Status:["+status+"]") {
				t.Errorf("%s: the client has got %s", q.URL, got)
			}
			s.wantAmounts(want)
		}
	}
}

// TestCostAfterGRPCDeadline: the client leaves at its deadline, also if Jetway or the member notices this first.
func TestCostAfterGRPCDeadline(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}",
		services: `app: {hosts: ["*.app.test"], member_protocol: h2, domains: {web: {}}, rules: [{path_prefix: /, cost: 5}]}`, app: func(w http.ResponseWriter, r *http.Request) {
			if w.Header().Set("Content-Type", "application/grpc"); r.URL.Path == "/message" {
				io.WriteString(w, "\x00\x00\x00\x00\x02ok")
				http.NewResponseController(w).Flush()
			}
			if r.URL.Path == "/early" {
				w.Header().Set("Grpc-Status", "4")
				return
			}
			<-r.Context().Done()
		}})
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	f := func(path, timeout string, body io.Reader, want string) {
		t.Helper()
		q := must(http.NewRequest("POST", "http://"+s.address+path, body))
		q.Host, q.Header = "acme.app.test", http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}, "Grpc-Timeout": {timeout}}
		r := must(transport.RoundTrip(q))
		io.ReadAll(r.Body)
		if got := fmt.Sprint(r.Header, r.Trailer); !strings.Contains(got, "Grpc-Status:[4]") {
			t.Errorf("the client has got %s", got)
		}
		s.wantAmounts(want)
	}
	f("/early", "1H", nil, "[]") // a deadline of the member's own
	f("/none", "0n", nil, "[]")  // no member has got it
	f("/none", "500m", nil, "[{cost 5}]")
	f("/message", "500m", nil, "[{cost 5}]")
	open, sender := io.Pipe()
	defer sender.Close()
	go io.WriteString(sender, "\x00\x00\x00\x00\x02hi")
	f("/message", "500m", open, "[{cost 5}]")
}

// TestFailedCallLeavesAllowance: RateLimit does not subtract a cost that the bill lacks.
func TestFailedCallLeavesAllowance(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens], plans: {p: {tenants: [acme], daily_quota: {amounts: {cost: 70}}}}",
		services: `app: {hosts: ["*.app.test"], member_protocol: h2, domains: {web: {}}, limits: {headers: true}, rules: [{path: /, cost: 5}]}`, app: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set("Grpc-Status", "3")
		}})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now()))
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	q := must(http.NewRequest("POST", "http://"+s.address, nil))
	q.Host, q.Header = "acme.app.test", http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	if got := must(transport.RoundTrip(q)).Header.Get("RateLimit"); !strings.Contains(got, ";r=70;") {
		t.Error(got)
	}
	s.wantAmounts("[]")
}

// TestWaitBehindAQuota: a client that waits as long as it is told must not meet a limit that was reached already.
func TestWaitBehindAQuota(t *testing.T) {
	t.Parallel()
	f := func(quotas, limits string, least, most int, texts ...string) {
		t.Helper()
		s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens], plans: {p: {tenants: [acme], " + quotas + "}}",
			services: `app: {hosts: ["*.app.test"], domains: {web: {}}, limits: {` + limits + `}}`, app: reporter(nil)})
		s.Meter().SetCounting(tenant.CountTenants)
		s.Meter().SetDay(meter.DateOf(time.Now()))
		s.want("GET acme.app.test/?tokens=9", "status 200")
		s.awaitIdle()
		r := s.want("GET acme.app.test/", append(texts, "over_quota")...)
		if wait := must(strconv.Atoi(r.Header.Get("Retry-After"))); wait < least || wait > most {
			t.Errorf("%s, %s: Retry-After is %d, want %d to %d", quotas, limits, wait, least, most)
		}
	}
	const minute = "minute_quota: {amounts: {tokens: 5}}"
	f(minute, "tenant_rate: 0.001, tenant_burst: 1", 500, 1000, `"minute-tokens";r=0`)
	f(minute, "tenant_rate: 0.001, tenant_burst: 2", 1, 60)
	f("daily_quota: {requests: 1}, monthly_quota: {amounts: {tokens: 5}}", "", 1, 31*86400, `"monthly-tokens";r=0`)
	f("daily_quota: {requests: 1}, monthly_quota: {amounts: {tokens: 50}}", "", 1, 86400, `"daily";r=0`)
}

func TestDryRunCountsQuota(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, plans: {p: {tenants: [acme], daily_quota: {requests: 2}}}",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}, limits: {dry_run: true}}`})
	s.Meter().SetCounting(tenant.CountTenants)
	s.Meter().SetDay(meter.DateOf(time.Now()))
	for range 5 {
		s.want("GET acme.app.test/", "status 200")
	}
	if n := s.explain("GET acme.app.test/").RoutingDecision.Cluster.State.WouldLimit[balancer.LimitedQuota].Load(); n != 3 {
		t.Errorf("it has counted %d", n)
	}
}

// TestCostOfOpenTunnel counts at once, whether members report amounts or not.
func TestCostOfOpenTunnel(t *testing.T) {
	t.Parallel()
	for _, amounts := range []string{"", ", amounts: [tokens]"} {
		s := start(t, plan{tenants: "directory: {file: tenants.csv}" + amounts, services: `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path: /ws, cost: 5}]}`,
			app: func(w http.ResponseWriter, _ *http.Request) {
				if c, in, err := http.NewResponseController(w).Hijack(); err == nil {
					defer c.Close()
					io.WriteString(c, "HTTP/1.1 101 Yes\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
					io.Copy(io.Discard, in)
				}
			}})
		s.want("GET acme.app.test/ws", "status 502") // this 101 costs nothing
		s.awaitIdle()
		c := s.dial()
		c.send("GET acme.app.test/ws\nConnection: upgrade\nUpgrade: websocket")
		if line, _ := c.in.ReadString('\n'); !strings.Contains(line, " 101 ") {
			t.Fatal(line)
		}
		takeCost := func() (n uint64) {
			s.Meter().TakeUsage(func(_ *meter.Tenant, _ string, _ *meter.Counts, a meter.Amounts) { n += a.Get("cost") })
			return n
		}
		whileOpen := takeCost()
		c.Close()
		s.awaitIdle()
		if atEnd := takeCost(); whileOpen != 5 || atEnd != 0 {
			t.Errorf("%q: it costs %d while it is open, and %d at its end", amounts, whileOpen, atEnd)
		}
	}
}
