package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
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
