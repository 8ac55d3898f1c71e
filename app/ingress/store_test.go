package ingress

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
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
	atOnce := func(api *harness.Kubernetes) { api.Delete("", "namespaces/old") }
	t.Run("with the Gateway API", func(t *testing.T) { deleteNamespace(t, true, atOnce) })
	t.Run("without", func(t *testing.T) { deleteNamespace(t, false, atOnce) })
	t.Run("held up by a finalizer", func(t *testing.T) {
		deleteNamespace(t, false, func(api *harness.Kubernetes) {
			old := namespaceNamed("old")
			old["status"] = map[string]any{"phase": "Terminating"}
			api.Apply(old)
		})
	})
}

func namespaceNamed(name string) map[string]any {
	return map[string]any{"apiVersion": "v1", "kind": "Namespace", "metadata": map[string]any{"name": name}}
}

func deleteNamespace(t *testing.T, hasGatewayAPI bool, remove func(*harness.Kubernetes)) {
	api := harness.NewKubernetes()
	api.Apply(namespaceNamed("shop"))
	api.Apply(namespaceNamed("old"))
	api.Service("shop", "web")
	api.Misbehave(func(w http.ResponseWriter, r *http.Request) bool {
		isForbidden := strings.Contains(r.URL.Path, "/namespaces/old/")
		if isForbidden {
			w.WriteHeader(http.StatusForbidden)
		}
		return isForbidden
	})
	s := newStore(&Settings{Namespaces: []string{"shop", "old"}, GatewayAPI: hasGatewayAPI}, "ns")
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
	remove(api)
	harness.Eventually(t, "the namespace counts as empty", func() bool { return s.snapshot() != nil })
	api.Delete("", "namespaces/old")
	harness.Eventually(t, "the namespace is gone", lists(1))
	if o := s.snapshot(); o == nil || o.Services["shop/web"] == nil || !s.isCurrent() {
		t.Fatalf("without the namespace: %+v; are they current? %t", o, s.isCurrent())
	}
	api.Apply(namespaceNamed("old"))
	harness.Eventually(t, "there is a new one", lists(2))
	if s.snapshot() == nil || s.problem() == nil {
		t.Errorf("the new namespace stops the others, or its lack of rights is no problem: %v", s.problem())
	}
}

// TestListAfterRestore: the cluster has given another spec the same generation.
func TestListAfterRestore(t *testing.T) {
	api := harness.NewKubernetes()
	var lists atomic.Int32
	api.Misbehave(func(w http.ResponseWriter, r *http.Request) bool {
		isOurs := strings.HasSuffix(r.URL.Path, "/ingresses")
		if isOurs && !r.URL.Query().Has("watch") { // its watch ends at once
			fmt.Fprintf(w, `{"kind": "List", "metadata": {"resourceVersion": "1"}, "items": [{"metadata": {"name": "a", "uid": "u", "generation": 2, "resourceVersion": "%d"}}]}`, lists.Add(1))
		}
		return isOurs
	})
	s := newStore(new(Settings), "ns")
	runAgainst(t, api, func(ctx context.Context, c *kubernetes.Connector) { s.run(ctx, c, zerolog.Nop()) })
	harness.Eventually(t, "there is a list", func() bool { return s.snapshot() != nil })
	s.takeChanges()
	harness.Eventually(t, "a later list counts as a change", func() bool { return s.takeChanges().spec })
}

// TestNamespacesNeedNoRight: without the Gateway API, release 0.3.0 did not ask for it.
func TestNamespacesNeedNoRight(t *testing.T) {
	api := harness.NewKubernetes()
	api.Misbehave(func(w http.ResponseWriter, r *http.Request) bool {
		isForbidden := r.URL.Path == "/api/v1/namespaces"
		if isForbidden {
			w.WriteHeader(http.StatusForbidden)
		}
		return isForbidden
	})
	s := newStore(&Settings{Namespaces: []string{"shop"}}, "ns")
	runAgainst(t, api, func(ctx context.Context, c *kubernetes.Connector) { s.run(ctx, c, zerolog.Nop()) })
	harness.Eventually(t, "there are objects", func() bool { return s.snapshot() != nil && s.namespaces.problem() != nil })
	if err := s.problem(); err != nil || !s.isCurrent() {
		t.Errorf("it is a problem: %v", err)
	}
}

// TestNamespaceReturnsAsWhole: each kind tries again at its own time, and a route must not be served before its guard is known.
func TestNamespaceReturnsAsWhole(t *testing.T) {
	s, refusals := newStore(&Settings{Namespaces: []string{"old"}}, "ns"), map[int]error{}
	var last int
	for i := range s.watches {
		w := &s.watches[i]
		w.problem, w.copyTo = func() error { return refusals[i] }, func(o *objects) bool {
			if o.Namespaces = map[string]*namespace{}; w.namespace != "" && refusals[i] == nil {
				putService(t, o, "web")
			}
			return refusals[i] == nil
		}
		if w.namespace != "" {
			refusals[i], last = &kubernetes.StatusError{Code: http.StatusForbidden}, i
		}
	}
	s.namespaces = &s.watches[len(s.watches)-1]
	s.takeChanges()
	refusals = map[int]error{last: refusals[last]}
	if o := s.snapshot(); o == nil || len(o.Services) > 0 {
		t.Errorf("while a kind is missing: %+v", o)
	}
	clear(refusals)
	if !s.takeChanges().spec || len(s.snapshot().Services) == 0 {
		t.Error("the namespace does not return")
	}
}
