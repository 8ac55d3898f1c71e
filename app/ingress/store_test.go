package ingress

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"jetway/internal/kubernetes"
	"jetway/test/harness"
)

// runAgainst runs a part of the controller with an API server until the test ends.
func runAgainst(t *testing.T, api http.Handler, run func(context.Context, *kubernetes.Connector)) {
	server, done := httptest.NewServer(api), make(chan struct{})
	go func() {
		defer close(done)
		run(t.Context(), &kubernetes.Connector{Access: kubernetes.Access{Server: server.URL}})
	}()
	t.Cleanup(func() { <-done; server.Close() })
}

// TestDeletedNamespaceStopsNoOther: its Role has gone with it. One that exists can have guards, so its objects must be known.
func TestDeletedNamespaceStopsNoOther(t *testing.T) {
	api := harness.NewKubernetes()
	namespace := func(name string) map[string]any {
		return map[string]any{"apiVersion": "v1", "kind": "Namespace", "metadata": map[string]any{"name": name}}
	}
	api.Apply(namespace("shop"))
	api.Apply(namespace("old"))
	api.Service("shop", "web")
	api.Misbehave(func(w http.ResponseWriter, r *http.Request) bool {
		isForbidden := strings.Contains(r.URL.Path, "/namespaces/old/")
		if isForbidden {
			w.WriteHeader(http.StatusForbidden)
		}
		return isForbidden
	})
	s := newStore(&Settings{Namespaces: []string{"shop", "old"}, GatewayAPI: true}, "ns")
	runAgainst(t, api, func(ctx context.Context, c *kubernetes.Connector) { s.run(ctx, c, zerolog.Nop()) })
	lists := func(namespaces int) func() bool {
		return func() bool {
			o := new(objects)
			for _, w := range s.watches {
				if !w.copyTo(o) && w.problem() == nil {
					return false
				}
			}
			return len(o.Namespaces) == namespaces
		}
	}
	harness.Eventually(t, "the server has responded", lists(2))
	if s.snapshot() != nil {
		t.Fatal("there are routes without those of a namespace that exists")
	}
	api.Delete("", "namespaces/old")
	harness.Eventually(t, "the namespace is gone", lists(1))
	if o := s.snapshot(); o == nil || o.Services["shop/web"] == nil {
		t.Fatalf("without the namespace: %+v", o)
	}
	api.Apply(namespace("old"))
	harness.Eventually(t, "there is a new one", lists(2))
	if s.snapshot() == nil || s.problem() == nil {
		t.Errorf("the new namespace stops the others, or its lack of rights is no problem: %v", s.problem())
	}
}
