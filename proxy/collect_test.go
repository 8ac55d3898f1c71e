package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"jetway/proxy"
)

// TestContentTypeDoesNotEndCollecting: a member that cannot read chunks would take the body for another request.
func TestContentTypeDoesNotEndCollecting(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], collect_body: 1MiB, domains: {web: {}}}`,
		app: func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.ContentLength) }})
	h2 := &http.Transport{Protocols: new(http.Protocols)}
	h2.Protocols.SetUnencryptedHTTP2(true)
	defer h2.CloseIdleConnections()
	q := must(http.NewRequest("POST", "http://"+s.address, io.NopCloser(strings.NewReader(strings.Repeat("x", 200000)))))
	q.Host, q.Header = "app.test", http.Header{"Content-Type": {"application/grpc"}}
	if got := must(io.ReadAll(must(h2.RoundTrip(q)).Body)); string(got) != "200000" {
		t.Errorf("the member has got the length %q", got)
	}
}

func TestExplainNamesCollecting(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], collect_body: 1MiB, domains: {web: {}}}`})
	f := func(host string, length [2]string, want bool) {
		t.Helper()
		e := must(s.Explain(proxy.ExplainRequest{Method: "POST", Target: "/", Headers: [][2]string{{"Host", host}, length}, Client: netip.MustParseAddr("127.0.0.1")}))
		if got := fmt.Sprint(e.Filters); strings.Contains(got, "refuses more than 1MiB") != want {
			t.Errorf("%s, %s: %s", host, length, got)
		}
	}
	f("app.test", [2]string{"Transfer-Encoding", "chunked"}, true)
	f("app.test", [2]string{"Content-Length", "5"}, false)
	f("other.test", [2]string{"Transfer-Encoding", "chunked"}, false)
}
