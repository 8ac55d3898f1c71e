package harness

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

// NewFailoverServer returns a server that is not started yet. After failOver, only new connections get responses.
func NewFailoverServer(t testing.TB, h http.HandlerFunc) (server *httptest.Server, failOver func()) {
	type madeAfter struct{}
	var failovers atomic.Int64
	server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Context().Value(madeAfter{}) == failovers.Load() {
			h(w, r)
		} else {
			<-t.Context().Done()
		}
	}))
	server.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, madeAfter{}, failovers.Load())
	}
	t.Cleanup(server.Close)
	return server, func() { failovers.Add(1) }
}
