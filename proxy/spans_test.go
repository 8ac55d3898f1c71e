package proxy

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/proxy/trace"
	"jetway/test/harness"
)

type gotSpan struct {
	TraceID, SpanID, ParentSpanID, Name string
	Kind                                int
	Status                              struct{ Code int }
	Attributes                          []struct {
		Key   string
		Value struct{ StringValue, IntValue string }
	}
}

// facts returns name, kind, status and the attributes with these keys.
func (s *gotSpan) facts(keys ...string) string {
	text := fmt.Sprint(s.Name, " ", s.Kind, " ", s.Status.Code)
	for _, key := range keys {
		for _, a := range s.Attributes {
			if a.Key == key {
				text += " " + a.Value.StringValue + a.Value.IntValue
			}
		}
	}
	return text
}

// tracedSpans runs a scene with a proxy that samples this share, and returns all spans. Its members mirror requests, but
// respond to /fail with 500, and close the connection for the first /retry.
func tracedSpans(t *testing.T, sample string, trusted bool, scene func(*testProxy, *trace.Tracer)) (spans []gotSpan) {
	got := make(chan []gotSpan, 100)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var v struct {
			ResourceSpans [1]struct{ ScopeSpans [1]struct{ Spans []gotSpan } }
		}
		if err := json.NewDecoder(r.Body).Decode(&v); err != nil {
			t.Error(err)
		}
		got <- v.ResourceSpans[0].ScopeSpans[0].Spans
	}))
	defer collector.Close()
	closes := make(chan bool, 1)
	closes <- true
	port := portOf(t, startMember(t, func(c net.Conn) {
		buf := make([]byte, 4096)
		n, _ := c.Read(buf)
		status := 200
		if strings.Contains(string(buf), "/fail") {
			status = 500
		} else if strings.Contains(string(buf), "/retry") && len(closes) > 0 && <-closes {
			return
		}
		fmt.Fprintf(c, "HTTP/1.1 %d X\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", status, n, buf[:n])
	}))
	router := newTestRouter(t, balancer.ClusterConfig{})
	router.SetMembers([]balancer.Member{{ID: "m1", Domain: "d", Host: "127.0.0.1", HTTP: port, Weight: 1}, {ID: "m2", Domain: "d", Host: "127.0.0.1", HTTP: port, Weight: 1}})
	cfg := Config{Listeners: []ListenerConfig{{Name: "http", Address: "127.0.0.1:0", PublicPort: 80}}, Timeouts: Timeouts{Header: far, Idle: far, Connect: far, Drain: far}}
	if trusted {
		cfg.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	}
	s, err := New(cfg, router, zerolog.Nop())
	if err != nil || s.Listen() != nil {
		t.Fatal(err)
	}
	tracer := trace.New(zerolog.Nop())
	tracer.Configure(&trace.Config{Endpoint: collector.URL, Sample: sample}, func(string) string { return "" })
	s.UseTracer(tracer)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx) }()
	scene(&testProxy{Server: s, address: s.Addresses()[0].String()}, tracer)
	stop()
	<-ended
	tracer.Run(ctx) // it sends what it has
	for len(got) > 0 {
		spans = append(spans, <-got...)
	}
	return spans
}

const clientTrace, clientSpan = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"

// A link in a mail, as for a new password, can have its token in the path.
func TestSpansHaveNoTokens(t *testing.T) {
	t.Parallel()
	spans := tracedSpans(t, "100%", false, func(p *testProxy, _ *trace.Tracer) {
		say(t, p.address, "GET /reset/eyJhbGciOiJIUzI1NiJ9.eyJhIjoxfQ.s3cret/form HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n")
	})
	if got := fmt.Sprint(spans); strings.Contains(got, "s3cret") || !strings.Contains(got, "/reset/******/form") {
		t.Error(got)
	}
}

// TestSpans: a request has one span and each attempt one, with useful names; a member continues its own attempt.
func TestSpans(t *testing.T) {
	t.Parallel()
	var atMember string
	spans := tracedSpans(t, "100%", false, func(p *testProxy, _ *trace.Tracer) {
		atMember = say(t, p.address, "GET /t/acme/retry;jsessionid=s3cret?s3cret HTTP/1.1\r\nHost: a.test\r\nUser-Agent: \"é\xff\\\r\nConnection: close\r\ntraceparent: 00-"+clientTrace+"-"+clientSpan+"-00\r\n\r\n")
	})
	if len(spans) != 3 || strings.Contains(fmt.Sprint(spans), "s3cret") {
		t.Fatalf("%+v", spans)
	}
	for i, want := range []string{"GET a.test/ 2 0 acme 200 /t/acme/retry \"é\uFFFD\\", "GET d 3 2 acme member_disconnected member_disconnected", "GET d 3 0 acme 200 1"} {
		s, parent := &spans[i], spans[0].SpanID
		if i == 0 {
			parent = clientSpan
		}
		got := s.facts("jetway.tenant", "jetway.reason", "error.type", "http.response.status_code", "http.request.resend_count", "url.path", "user_agent.original")
		if got != want || s.TraceID != clientTrace || s.ParentSpanID != parent || !regexp.MustCompile(` m[12] \d+$`).MatchString(s.facts("jetway.member", "jetway.queue_us")) {
			t.Errorf("%s, expected %s: %+v", got, want, s)
		}
	}
	if !strings.Contains(atMember, "\r\ntraceparent: 00-"+clientTrace+"-"+spans[2].SpanID+"-01\r\n") || strings.Count(atMember, "traceparent") != 1 || spans[1].SpanID == spans[2].SpanID {
		t.Errorf("%s\n%+v", atMember, spans)
	}
}

// TestWhatIsStored: errors, also hidden ones, a followed tenant, and what a trusted proxy samples; not what a stranger does.
func TestWhatIsStored(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	for trusted, want := range map[bool]string{false: "/fail /retry /t/acme/", true: "/fail /retry /sampled /t/acme/"} {
		stored := map[string]bool{}
		for _, s := range tracedSpans(t, "0%", trusted, func(p *testProxy, tracer *trace.Tracer) {
			tracer.Tenants.Follow(trace.Followed{Name: "acme", Until: time.Now().Add(time.Minute)})
			p.expect(t, "GET /t/acme/", "-01\n")
			p.expect(t, "GET /t/beta/", "-00\n")
			p.expect(t, "GET /fail", " 500 ")
			p.expect(t, "GET /retry", " 200 ")
			p.expect(t, "GET /sampled\ntraceparent: 00-"+clientTrace+"-"+clientSpan+"-01", clientTrace, "!"+clientSpan, map[bool]string{false: "-00\n", true: "-01\n"}[trusted])
			say(t, p.address, "GET /elsewhere HTTP/1.0\r\nHost: b.test\r\n\r\n")
			say(t, p.address, "GET /version HTTP/9.9\r\n\r\n")
		}) {
			if s.Kind == 2 {
				stored[s.facts("url.path")[strings.LastIndexByte(s.facts("url.path"), ' ')+1:]] = true
			}
		}
		if got := strings.NewReplacer(":true", "", "map[", "", "]", "").Replace(fmt.Sprint(stored)); got != want {
			t.Errorf("trusted %v: %s", trusted, got)
		}
	}
}
