package ingress

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/rs/zerolog"

	"jetway/internal/kubernetes"
	"jetway/internal/loop"
)

const (
	gatewayGroup = "gateway.networking.k8s.io"
	gatewayAPI   = "/apis/" + gatewayGroup + "/v1"
	ingressAPI   = "/apis/networking.k8s.io/v1"
)

// store watches all kinds of objects.
type store struct {
	watches    []watch
	namespaces *watch        // a copy of that among the watches; nil: there is none
	changed    chan struct{} // capacity 1

	mu      sync.Mutex // guards what follows
	pending changes
	gone    map[string]bool // see findGone; it is replaced, and never changed
}

// changes is what has happened to the objects.
type changes struct {
	spec   bool            // an object that makes routes has changed
	status bool            // only its status has
	named  map[lookup]bool // objects that matter only if another one names them
}

// lookup is an object that another one can name.
type lookup struct{ kind, key string }

// watch is a kubernetes.Watch of any kind.
type watch struct {
	run       func(context.Context, *kubernetes.Connector, func())
	problem   func() error
	copyTo    func(*objects) bool // false: there is no list yet
	namespace string              // empty: all
	isExtra   bool                // routes are right without it
}

// newStore returns a store for the objects that the settings need. own is the namespace of Jetway.
func newStore(settings *Settings, own string) *store {
	s := &store{changed: make(chan struct{}, 1)}
	whole, spaces := []string{""}, settings.Namespaces
	if len(spaces) == 0 {
		spaces = whole
	}
	s.addWatch(whole, ingressAPI, "ingressclasses", selector{}, func(o *objects) *map[string]*ingressClass { return &o.IngressClasses }, nil)
	s.addWatch(spaces, ingressAPI, "ingresses", selector{}, func(o *objects) *map[string]*ingress { return &o.Ingresses }, nil)
	withService := spaces
	if namespace, _ := kubernetes.SplitName(settings.Service, own); settings.Service != "" && spaces[0] != "" {
		withService = append([]string{namespace}, spaces...)
	}
	s.addWatch(withService, "/api/v1", "services", selector{}, func(o *objects) *map[string]*service { return &o.Services }, named[*service]("Service"))
	s.addWatch(spaces, "/apis/discovery.k8s.io/v1", "endpointslices", selector{}, func(o *objects) *map[string]*endpointSlice { return &o.Slices },
		func(e *endpointSlice) lookup { return lookup{"Service", e.service()} })
	s.addWatch(spaces, "/api/v1", "secrets", selector{fields: "type!=helm.sh/release.v1,type!=kubernetes.io/service-account-token"},
		func(o *objects) *map[string]*secret { return &o.Secrets }, named[*secret]("Secret"))
	if namespace, _ := kubernetes.SplitName(settings.NginxConfigMap, own); settings.NginxConfigMap != "" {
		s.addSettings(namespace)
	}
	if settings.PodLabels != "" {
		s.addWatch([]string{own}, "/api/v1", "pods", selector{labels: settings.PodLabels}, func(o *objects) *map[string]*pod { return &o.Pods }, func(*pod) lookup { return lookup{kind: "Pod"} })
		s.addWatch(whole, "/api/v1", "nodes", selector{}, func(o *objects) *map[string]*node { return &o.Nodes }, named[*node]("Node"))
	}
	if settings.GatewayAPI || len(settings.Namespaces) > 0 {
		s.addWatch(whole, "/api/v1", "namespaces", selector{}, func(o *objects) *map[string]*namespace { return &o.Namespaces }, named[*namespace]("Namespace"))
		last := &s.watches[len(s.watches)-1]
		last.isExtra = !settings.GatewayAPI // then only findGone needs it, and Jetway may lack the right
		s.namespaces = new(*last)
	}
	if !settings.GatewayAPI {
		return s
	}
	s.addWatch(spaces, "/api/v1", "configmaps", selector{}, func(o *objects) *map[string]*configMap { return &o.ConfigMaps }, named[*configMap]("ConfigMap"))
	s.addWatch(whole, gatewayAPI, "gatewayclasses", selector{}, func(o *objects) *map[string]*gatewayClass { return &o.GatewayClasses }, nil)
	s.addWatch(spaces, gatewayAPI, "gateways", selector{}, func(o *objects) *map[string]*gateway { return &o.Gateways }, nil)
	s.addWatch(spaces, gatewayAPI, "listenersets", selector{}, func(o *objects) *map[string]*listenerSet { return &o.ListenerSets }, nil)
	s.addWatch(spaces, gatewayAPI, "httproutes", selector{}, func(o *objects) *map[string]*route { return &o.HTTPRoutes }, nil)
	s.addWatch(spaces, gatewayAPI, "grpcroutes", selector{}, func(o *objects) *map[string]*route { return &o.GRPCRoutes }, nil)
	s.addWatch(spaces, gatewayAPI, "backendtlspolicies", selector{}, func(o *objects) *map[string]*tlsPolicy { return &o.TLSPolicies }, nil)
	s.addWatch(spaces, gatewayAPI+"beta1", "referencegrants", selector{}, func(o *objects) *map[string]*referenceGrant { return &o.Grants }, nil)
	return s
}

// addSettings watches the ConfigMaps of a namespace with all their data.
func (s *store) addSettings(namespace string) {
	s.addWatch([]string{namespace}, "/api/v1", "configmaps", selector{}, func(o *objects) *map[string]*settingsMap { return &o.NginxSettings }, named[*settingsMap]("Settings"))
}

// selector is as in kubernetes.Watch.
type selector struct{ fields, labels string }

func named[T object](kind string) func(T) lookup {
	return func(o T) lookup { return lookup{kind, o.Key()} }
}

// pathOf returns the path of all objects of a kind in a namespace; empty: in all.
func pathOf(api, namespace, plural string) string {
	if namespace == "" {
		return api + "/" + plural
	}
	return api + "/namespaces/" + namespace + "/" + plural
}

// addWatch watches a kind in some namespaces. nameOf is nil if all its objects matter.
func (s *store) addWatch[T object](namespaces []string, api, plural string, only selector, field func(*objects) *map[string]T, nameOf func(T) lookup) {
	for _, namespace := range namespaces {
		w := &kubernetes.Watch[T]{Path: pathOf(api, namespace, plural), Fields: only.fields, Labels: only.labels, Optional: api == gatewayAPI || api == gatewayAPI+"beta1",
			OnChange: func(before, after T, isEvent bool) { s.noteChange(before, after, isEvent, nameOf) }, Same: func(before, after T) bool {
				a, b := before.meta(), after.meta()
				return a.ResourceVersion != "" && a.ResourceVersion == b.ResourceVersion && a.UID == b.UID
			}}
		s.watches = append(s.watches, watch{run: w.Run, problem: w.Problem, namespace: namespace, copyTo: func(o *objects) bool {
			list := w.Snapshot()
			if *field(o) == nil {
				*field(o) = list
			} else {
				maps.Copy(*field(o), list)
			}
			return list != nil
		}})
	}
}

// noteChange starts a translation, unless only a status has changed: thousands of those must not delay a route.
// Only an event shows that, because a restored cluster gives out generations again.
func (s *store) noteChange[T object](before, after T, isEvent bool, nameOf func(T) lookup) {
	var none T
	both := isEvent && before != none && after != none && before.meta().UID == after.meta().UID
	s.mu.Lock()
	defer s.mu.Unlock()
	switch p := &s.pending; {
	case nameOf != nil:
		if p.named == nil {
			p.named = map[lookup]bool{}
		}
		for _, o := range []T{before, after} {
			if o != none {
				p.named[nameOf(o)] = true
			}
		}
	case both && before.meta().Generation == after.meta().Generation && maps.Equal(before.meta().Annotations, after.meta().Annotations):
		p.status, after.meta().memo = true, before.meta().memo
		return
	default:
		if p.spec = true; after != none {
			after.meta().memo = new(memo)
		}
	}
	loop.Signal(s.changed)
}

// run keeps the copy up to date until ctx ends.
func (s *store) run(ctx context.Context, connector *kubernetes.Connector, log zerolog.Logger) {
	var all sync.WaitGroup
	for _, w := range s.watches {
		all.Go(func() {
			loop.RunThroughPanics(ctx, log, "watch of Kubernetes", func(ctx context.Context) error {
				w.run(ctx, connector, func() { loop.Signal(s.changed) })
				return nil
			})
		})
	}
	all.Wait()
}

// takeChanges returns what has happened since the last call.
func (s *store) takeChanges() (c changes) {
	s.findGone()
	s.mu.Lock()
	defer s.mu.Unlock()
	c, s.pending = s.pending, changes{}
	return c
}

// findGone returns the namespaces that count as empty. Only one goroutine may call it.
//
// The rights for a namespace are deleted with it, so the server refuses to say that it is empty. The next one with its name begins
// without the rights too. It counts as empty until all its watches work, because an object of one kind can guard those of another.
func (s *store) findGone() map[string]bool {
	gone, known := map[string]bool{}, new(objects)
	for _, w := range s.watches {
		switch err := w.problem(); {
		case err == nil || w.namespace == "" || s.namespaces == nil:
		case s.gone[w.namespace]:
			gone[w.namespace] = true
		case kubernetes.IsRefused(err, http.StatusForbidden) && (known.Namespaces != nil || s.namespaces.copyTo(known)) && known.Namespaces["/"+w.namespace].isDeleted():
			gone[w.namespace] = true
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone, s.pending.spec = gone, s.pending.spec || !maps.Equal(gone, s.gone)
	return gone
}

// snapshot returns all objects; nil: some kind has no list yet. Only the goroutine of takeChanges may call it.
func (s *store) snapshot() *objects {
	o, gone := new(objects), s.findGone()
	for _, w := range s.watches {
		if !gone[w.namespace] && !w.copyTo(o) && !w.isExtra {
			return nil
		}
	}
	return o
}

// isCurrent reports whether a snapshot is up to date. Unlike problem, it does not ask about the namespaces that count as empty.
func (s *store) isCurrent() bool {
	s.mu.Lock()
	gone := s.gone
	s.mu.Unlock()
	return !slices.ContainsFunc(s.watches, func(w watch) bool { return !w.isExtra && !gone[w.namespace] && w.problem() != nil })
}

// problem returns why the copy may be out of date; nil: it is not.
func (s *store) problem() (err error) {
	for _, w := range s.watches {
		if !w.isExtra {
			err = cmp.Or(err, w.problem())
		}
	}
	if kubernetes.IsRefused(err, http.StatusForbidden) {
		return fmt.Errorf("%w; give Jetway the rights that docs/ingress.md lists", err)
	}
	return err
}
