package trace

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/proxy/http1"
	"jetway/test/harness"
)

const someTrace, someParent = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"

func headerOf(lines string) *http1.Header {
	h := &http1.Header{}
	for line := range strings.SplitSeq(strings.NewReplacer("T", someTrace, "P", someParent).Replace(lines), "\n") {
		name, value, _ := strings.Cut(line, ": ")
		h.Fields = append(h.Fields, http1.Field{Name: []byte(name), Value: []byte(value)})
	}
	return h
}

func TestContext(t *testing.T) {
	f := func(lines string, continues bool, flags, state string) {
		t.Helper()
		var c Context
		h := headerOf(lines)
		c.read(h)
		c.DropReplaced(h)
		got := string(c.AppendHeader(nil, SpanID{7: 1}))
		_, parentLeft := h.Field("traceparent", 0)
		_, stateLeft := h.Field("tracestate", 0)
		if strings.Contains(got, someTrace) != continues || !strings.HasSuffix(got, "-0000000000000001-"+flags+"\r\n") || c.State(h) != state || parentLeft >= 0 || (stateLeft >= 0) != (state != "") {
			t.Errorf("%q: %q with the state %q", lines, got, c.State(h))
		}
	}
	f("traceparent: 00-T-P-01", true, "01", "")
	f("tRACEpARENt: 00-T-P-fe", true, "02", "")
	f("traceparent: 7a-T-P-01-more", true, "01", "")
	for _, wrong := range []string{"", "00-T-P-01-more", "7a-T-P-01more", "ff-T-P-01", "00-T-P-1", "00-T-P-0A", "00-T-0000000000000000-01", "00_T_P_01", "0g-T-P-01",
		"00-00000000000000000000000000000000-P-01", "00-T-P-01\ntraceparent: 00-T-P-01"} {
		f("tracestate: a=1\ntraceparent: "+wrong, false, "00", "")
	}
	many := strings.Repeat("a=1,", 31) + "b=2"
	for state, want := range map[string]string{"a=1 ,\tb@c=x y": "a=1 ,\tb@c=x y", "a=1\ntracestate: \ntracestate: b=2": "a=1,b=2", many: many, many + "\ntracestate: c=3": "",
		"A=1": "", "@a=1": "", "a=": "", "a": "", "a=1=2": "", "a=é": "", "a=1\ntracestate: b.c=1": "", strings.Repeat("k", 257) + "=1": "", "": ""} {
		f("traceparent: 00-T-P-00\ntracestate: "+state, true, "00", want)
	}
}

func settingsOf(cfg *Config, variables string) (*Tracer, *Settings) {
	t := New(zerolog.Nop())
	t.Configure(cfg, func(name string) string {
		_, rest, _ := strings.Cut(" "+variables, " "+strings.TrimPrefix(strings.TrimPrefix(name, "OTEL_"), "EXPORTER_OTLP_")+"=")
		value, _, _ := strings.Cut(rest, " ")
		return value
	})
	return t, t.Settings()
}

func TestVariables(t *testing.T) {
	f := func(cfg *Config, variables, want string) {
		t.Helper()
		tracer, s := settingsOf(cfg, variables)
		got := "off"
		if s != nil {
			got = fmt.Sprint(s.url, " ", s.share, " ", s.followsParent, " ", s.headers, " ", s.resource[len(s.resource)-1].text)
		}
		if got += fmt.Sprint(" ", tracer.Warnings()); !strings.Contains(got, want) || strings.Contains(fmt.Sprint(tracer.Warnings()), "s3cret") {
			t.Errorf("%s: %s", variables, got)
		}
	}
	const on = "ENDPOINT=http://c:4318 "
	f(nil, "", "off []")
	f(nil, on, "http://c:4318/v1/traces 1 true map[] jetway []")
	f(nil, "ENDPOINT=https://c/otlp/", "https://c/otlp/v1/traces ")
	f(nil, on+"TRACES_ENDPOINT=http://d/x", "http://d/x ")
	f(nil, on+"SDK_DISABLED=TRUE", "off []")
	f(nil, on+"TRACES_EXPORTER=none", "off []")
	f(nil, on+"TRACES_EXPORTER=Console,OTLP PROTOCOL=HTTP/Protobuf COMPRESSION=GZIP", "jetway []")
	f(nil, on+"TRACES_EXPORTER=zipkin", "off [tracing is off; expected OTEL_TRACES_EXPORTER")
	f(nil, on+"CERTIFICATE=trace_test.go", "contains no certificate")
	f(nil, on+"PROTOCOL=grpc", "off [tracing ignores OTEL_EXPORTER_OTLP_ENDPOINT; expected OTEL_EXPORTER_OTLP_PROTOCOL")
	f(nil, "ENDPOINT=s3cret:4318", "off [tracing ignores")
	f(nil, on+"TRACES_SAMPLER=parentbased_traceidratio TRACES_SAMPLER_ARG=0.25", " 0.25 true ")
	f(nil, on+"TRACES_SAMPLER=always_off", " 0 false ")
	f(nil, on+"TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=NaN", "ignores OTEL_TRACES_SAMPLER_ARG")
	f(nil, on+"HEADERS=authorization=Basic%20a+b=,x=1", "map[Authorization:[Basic a+b=] X:[1]]")
	f(nil, on+"HEADERS=a=s3cret%0A", "ignores OTEL_EXPORTER_OTLP_HEADERS")
	f(nil, on+"SERVICE_NAME=edge RESOURCE_ATTRIBUTES=service.name=other", " edge []")
	f(&Config{Endpoint: "http://f", Sample: "0%"}, on+"TRACES_SAMPLER=always_on", "http://f/v1/traces 0 true")
	f(&Config{Sample: "1%"}, "", "off [tracing is off")
}

// TestWhoDecides: the flag counts only if the client is trusted, and a stranger gains nothing by choosing its trace ID.
func TestWhoDecides(t *testing.T) {
	_, s := settingsOf(&Config{Endpoint: "http://c", Sample: "10%"}, "")
	f := func(flags string, trusted bool, least, most int) {
		t.Helper()
		c, h, n := new(Context), headerOf("traceparent: 00-T-P-"+flags), 0
		for range 5000 {
			if s.Begin(c, h, trusted); c.Sampled {
				n++
			}
		}
		if n < least || n > most {
			t.Errorf("flags %s, trusted %v: %d of 5000", flags, trusted, n)
		}
	}
	f("01", false, 350, 650)
	f("00", false, 350, 650)
	f("invalid", true, 350, 650)
	f("01", true, 5000, 5000)
	f("00", true, 0, 0)
	c, h, b := new(Context), headerOf("traceparent: 00-T-P-01\ntracestate: a=1,b=2"), make([]byte, 0, 100)
	if n := testing.AllocsPerRun(100, func() { s.Begin(c, h, false); c.AppendHeader(b, NewSpanID()) }); n > 0 && !harness.Race() {
		t.Errorf("%v allocations", n)
	}
}

type collector func(*http.Request) (*http.Response, error)

func (c collector) RoundTrip(r *http.Request) (*http.Response, error) { return c(r) }

// TestCollectorTroubles: each span is counted once, nothing blocks, and Run ends in time.
func TestCollectorTroubles(t *testing.T) {
	f := func(requests int, responses []string, want string) {
		synctest.Test(t, func(t *testing.T) {
			tracer, s := settingsOf(&Config{Endpoint: "http://c"}, "")
			var calls []time.Time
			s.client.Transport = collector(func(r *http.Request) (*http.Response, error) {
				calls = append(calls, time.Now())
				response := &http.Response{Header: http.Header{"Retry-After": {"20"}}}
				status, body, _ := strings.Cut(responses[min(len(calls), len(responses))-1], " ")
				switch response.Body = io.NopCloser(strings.NewReader(body)); status {
				case "silent":
					<-r.Context().Done()
					fallthrough
				case "absent":
					return nil, errors.New("no response")
				}
				fmt.Sscan(status, &response.StatusCode)
				return response, nil
			})
			for range requests {
				tracer.Add(make([]Span, 2))
			}
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			began := time.Now()
			tracer.Run(ctx)
			got := fmt.Sprint("sent ", tracer.sent.Load(), ", dropped ", tracer.dropped.Load(), ", failed ", tracer.failed.Load(), ", warnings ", len(tracer.Warnings()))
			if got != want || time.Since(began) > time.Minute+flushTimeout || responses[0] == "429" && calls[1].Sub(calls[0]) < 20*time.Second || responses[0] == "400" && len(calls) > 2 { // one in each encoding
				t.Errorf("%v: %s after %s and %d calls", responses, got, time.Since(began), len(calls))
			}
		})
	}
	f(1000, []string{"200"}, "sent 2000, dropped 0, failed 0, warnings 0")
	f(5, []string{"429", "absent", "200 {}"}, "sent 10, dropped 0, failed 0, warnings 0")
	f(5, []string{`200 {"partialSuccess":{"rejectedSpans":"3"}}`}, "sent 7, dropped 0, failed 3, warnings 1")
	f(queueRequestsMax+10, []string{"200"}, fmt.Sprint("sent ", 2*queueRequestsMax, ", dropped 20, failed 0, warnings 1"))
	f(5, []string{"400"}, "sent 0, dropped 0, failed 10, warnings 1")
	f(queueRequestsMax+10, []string{"silent"}, fmt.Sprint("sent 0, dropped 20, failed ", 2*queueRequestsMax, ", warnings 1"))
}

func TestFollowedTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here := &New(zerolog.Nop()).Tenants
		f := func(want string) {
			t.Helper()
			for _, name := range bytes.Fields([]byte("acme beta")) {
				if here.Follows(name, 0, time.Now()) != strings.Contains(want, string(name)) {
					t.Errorf("%v, expected %q", here.Followed(), want)
				}
			}
		}
		here.Follow(Followed{"acme", 1, time.Now().Add(10 * time.Minute)})
		here.Follow(Followed{"beta", 0, time.Now().Add(time.Hour)})
		time.Sleep(10*time.Minute - time.Second)
		f("acme beta")
		time.Sleep(time.Second)
		f("beta")
		here.Follow(Followed{Name: "beta"})
		f("")
	})
}
