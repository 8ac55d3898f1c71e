package proxy_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"jetway/proxy/trace"
)

// TestSpansOfLoginsAndCalls: a login service continues a span of its own, and a gRPC call fails by its status.
func TestSpansOfLoginsAndCalls(t *testing.T) {
	t.Parallel()
	spans, parents := make(chan string, 100), make(chan string, 100)
	collector := serve(t, "collector", func(_ http.ResponseWriter, r *http.Request) {
		var v struct {
			ResourceSpans [1]struct {
				ScopeSpans [1]struct {
					Spans []struct {
						Name, SpanID string
						Status       struct{ Code int }
					}
				}
			}
		}
		json.NewDecoder(r.Body).Decode(&v) // otherwise spans are missing
		for _, s := range v.ResourceSpans[0].ScopeSpans[0].Spans {
			spans <- fmt.Sprint(s.Name, " failed=", s.Status.Code == 2, " ", s.SpanID)
		}
	})
	tracer := trace.New(zerolog.Nop())
	tracer.Configure(&trace.Config{Endpoint: fmt.Sprint("http://127.0.0.1:", collector), Sample: "100%"}, func(string) string { return "" })
	s := start(t, plan{tracer: tracer, services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path: /in, forward_auth: LOGIN}, {path: /0}, {path: /5}, {path: /13}, {path: /14}]}`,
		login: func(w http.ResponseWriter, r *http.Request) {
			parents <- strings.Join(r.Header["Traceparent"], " and ")
			w.WriteHeader(500)
		},
		app: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/grpc")
			if r.URL.Path != "/14" {
				w.Header().Set("Trailer", "Grpc-Status")
				io.WriteString(w, "\x00\x00\x00\x00\x00")
			}
			w.Header().Set("Grpc-Status", r.URL.Path[1:])
		}})
	s.want("GET /in\ntraceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00", "status 503")
	h2 := &http.Transport{Protocols: new(http.Protocols)}
	h2.Protocols.SetUnencryptedHTTP2(true)
	for _, status := range []string{"0", "5", "13", "14"} {
		q := must(http.NewRequest("POST", "http://"+s.address+"/"+status, nil))
		q.Host, q.Header = "app.test", http.Header{"Content-Type": {"application/grpc"}}
		must(io.ReadAll(must(h2.RoundTrip(q)).Body))
	}
	h2.CloseIdleConnections()
	s.awaitIdle()
	ended, end := context.WithCancel(t.Context())
	end()
	tracer.Run(ended) // it sends what it has
	var got []string
	for len(spans) > 0 {
		got = append(got, <-spans)
	}
	parent := strings.Split(<-parents, "-")
	for _, want := range []string{"GET forward_auth failed=true " + parent[2], "GET app.test/in failed=true", "POST app.test/0 failed=false", "POST app.test/5 failed=false",
		"POST app.test/13 failed=true", "POST app.test/14 failed=true", "POST web failed=true"} {
		if len(parent) != 4 || !slices.ContainsFunc(got, func(s string) bool { return strings.HasPrefix(s, want) }) {
			t.Errorf("no span is %q in %q; the service has got %q", want, got, parent)
		}
	}
}

func TestLoginGetsStateOfItsTrace(t *testing.T) {
	t.Parallel()
	tracer, states := trace.New(zerolog.Nop()), make(chan string, 1)
	tracer.Configure(&trace.Config{Endpoint: "http://127.0.0.1:1", Sample: "100%"}, func(string) string { return "" }) // it never runs
	s := start(t, plan{tracer: tracer, services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: LOGIN}`,
		login: func(_ http.ResponseWriter, r *http.Request) { states <- strings.Join(r.Header["Tracestate"], " and ") }})
	for parent, want := range map[string]string{"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01": "a=1", "broken": ""} {
		if s.want("GET /\ntracestate: a=1\ntraceparent: "+parent, "status 200"); <-states != want {
			t.Errorf("with %s, the state is not %q", parent, want)
		}
	}
}
