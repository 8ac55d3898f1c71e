package ingress

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/proxy"
	"jetway/proxy/filter"
	"jetway/tenant"
)

// newController returns one that is never run, for a load balancer with two listeners for plain HTTP.
func newController(t testing.TB) *Controller {
	listeners := []proxy.ListenerConfig{{Name: "http", Address: ":8080", PublicPort: 80}, {Name: "other", Address: ":8081", PublicPort: 80}}
	tenants, err := tenant.NewResolver(tenant.Config{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	router, err := balancer.NewRouter(balancer.Config{Tenants: tenants, Listeners: []balancer.Listener{{Name: "http", PublicPort: 80}}}, balancer.Options{})
	if err != nil {
		t.Fatal(err)
	}
	server, err := proxy.New(proxy.Config{Listeners: listeners}, router, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	base := &Base{Listeners: listeners, Cluster: balancer.ClusterConfig{Balance: "least_requests"}}
	return New(Settings{Controller: "jetway.dev/controller", Classes: []string{"nginx"}, Addresses: []string{"lb.test"}}, base,
		Options{Router: router, Server: server, Filters: filter.NewSet(zerolog.Nop()), AddKeys: func([]balancer.ClusterConfig) error { return nil }, StateDir: t.TempDir()})
}

// put adds an object from JSON.
func put[T object](t testing.TB, all *map[string]T, format string, args ...any) T {
	var o T
	if err := json.Unmarshal(fmt.Appendf(nil, format, args...), &o); err != nil {
		t.Fatalf("%v in "+format, append([]any{err}, args...)...)
	}
	if *all == nil {
		*all = map[string]T{}
	}
	(*all)[o.Key()] = o
	return o
}

func putService(t testing.TB, o *objects, name string) {
	put(t, &o.Services, `{"metadata": {"namespace": "ns", "name": %q}, "spec": {"ports": [{"port": 80}]}}`, name)
	put(t, &o.Slices, `{"metadata": {"namespace": "ns", "name": %q, "labels": {"kubernetes.io/service-name": %[1]q}}, "ports": [{"port": 8080}], "endpoints": [{"addresses": ["192.0.2.1"]}]}`, name)
}

func putGateway(t testing.TB, o *objects) {
	put(t, &o.GatewayClasses, `{"metadata": {"name": "c"}, "spec": {"controllerName": "jetway.dev/controller"}}`)
	put(t, &o.Gateways, `{"metadata": {"namespace": "ns", "name": "g"}, "spec": {"gatewayClassName": "c", "listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]}}`)
}

func putRoute(t testing.TB, o *objects, name, hosts, rules string) *route {
	return put(t, &o.HTTPRoutes, `{"metadata": {"namespace": "ns", "name": %q}, "spec": {"parentRefs": [{"group": %q, "kind": "Gateway", "name": "g"}], "hostnames": [%s], "rules": [%s]}}`,
		name, gatewayGroup, hosts, rules)
}

func to(service string) string {
	return fmt.Sprintf(`"backendRefs": [{"kind": "Service", "name": %q, "port": 80}]`, service)
}

// serviceFor returns the Service that gets a request, or else the status.
func serviceFor(t testing.TB, c *Controller, method, host, target string, headers ...[2]string) string {
	e, err := c.Server.Explain(proxy.ExplainRequest{Method: method, Target: target, Headers: append(headers, [2]string{"Host", host})})
	if err != nil {
		t.Fatal(err)
	}
	if e.Status != 0 {
		return fmt.Sprint(e.Status)
	}
	return strings.TrimSuffix(strings.TrimPrefix(e.RoutingDecision.Service(), "svc@"), ".ns")
}

// TestSavedObjects: a file of version 1 opens, and so does what is written from it. Old addresses of pods are not used.
func TestSavedObjects(t *testing.T) {
	sample, err := os.ReadFile("testdata/routes-1.json")
	c := newController(t)
	if err != nil || os.WriteFile(filepath.Join(c.StateDir, savedFile), sample, 0o600) != nil {
		t.Fatal(err)
	}
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, age := range []time.Duration{time.Hour, 2 * time.Hour, 25 * time.Hour} {
		o, err := restore(c.StateDir, at.Add(age))
		if err != nil {
			t.Fatal(err)
		}
		put(t, &o.Secrets, `{"metadata": {"namespace": "ns", "name": "unused"}}`)
		used, want := c.use(o).inUse(), map[bool]string{true: "web", false: "503"}[age < savedPodsTTL]
		if a, b := serviceFor(t, c, "GET", "ingress.test", "/"), serviceFor(t, c, "GET", "route.test", "/api"); a != want || b != want || len(used.Secrets) > 0 {
			t.Errorf("after %v: %s and %s, want %s; Secrets %v", age, a, b, want, used.Secrets)
		}
		if err := save(c.StateDir, used, at); err != nil {
			t.Fatal(err)
		}
	}
}

// TestStatusSettles: what Jetway has written needs no further write, and the entry of another controller stays.
func TestStatusSettles(t *testing.T) {
	c, o := newController(t), new(objects)
	putGateway(t, o)
	r := putRoute(t, o, "r", "", "{"+to("missing")+"}")
	r.Status.Parents = []statusEntry{{ParentRef: reference{Name: "theirs"}, ControllerName: "example.com/other"}, {ParentRef: reference{Name: "gone"}, ControllerName: c.settings.Controller}}
	in := put(t, &o.Ingresses, `{"metadata": {"namespace": "ns", "name": "i"}, "spec": {"ingressClassName": "nginx"}}`)
	writes := c.use(o).writes
	for _, w := range writes {
		target := map[string]any{"gatewayclasses": o.GatewayClasses["/c"], "gateways": o.Gateways["ns/g"], "httproutes": r, "ingresses": in}[filepath.Base(filepath.Dir(filepath.Dir(w.path)))]
		if err := json.Unmarshal(w.body(), target); err != nil {
			t.Fatal(w.path, err)
		}
	}
	if again := translate(input{objects: o, settings: &c.settings, base: c.base.Load(), now: "later"}).writes; len(writes) != 4 || len(again) > 0 {
		t.Errorf("%d writes, then %v", len(writes), again)
	}
	if p := r.Status.Parents; len(p) != 2 || p[0].ParentRef.Name != "theirs" || p[1].Conditions[1].Reason != "BackendNotFound" {
		t.Errorf("parents: %+v", p)
	}
}

// TestFreedPortGetsItsRoutes: also at a load balancer that writes no status, and when no object changes.
func TestFreedPortGetsItsRoutes(t *testing.T) {
	w := newWorld(t)
	putGateway(t, w.objects)
	w.Gateways["ns/g"].Spec.Listeners[0].Port = 9000
	putRoute(t, w.objects, "r", `"x.test"`, "{"+to("a")+"}")
	w.unbound = map[string]error{":9000": syscall.EADDRINUSE} // at the last attempt
	w.settle()
	if w.update(true); w.current.Load().hosts[hostKey{"gateway :9000", "x.test"}] == nil {
		t.Errorf("the port has no routes; problems %q", w.Warnings())
	}
	if w.update(true) {
		t.Error("it goes on translating")
	}
}

// TestMisnamedPort: an object learns why its Service has no members, although it has endpoints.
func TestMisnamedPort(t *testing.T) {
	w := newWorld(t)
	put(t, &w.Services, `{"metadata": {"namespace": "ns", "name": "nas"}, "spec": {"ports": [{"name": "http", "port": 80}]}}`)
	put(t, &w.Slices, `{"metadata": {"namespace": "ns", "name": "nas", "labels": {"kubernetes.io/service-name": "nas"}}, "addressType": "IPv4",
		"ports": [{"port": 80}], "endpoints": [{"addresses": ["192.0.2.5"]}]}`)
	w.ingress("own", "Prefix / nas")
	w.want("/", "503")
	w.wrote("no EndpointSlice of the Service ns/nas has a port with the name")
}

// TestRefusedRuleStopsNoOther: the checks of the translation can miss a rule that package filter refuses.
func TestRefusedRuleStopsNoOther(t *testing.T) {
	for name, spoil := range map[string]func(*parsedPath){
		"filter":     func(p *parsedPath) { p.filters.ForwardAuth = new(filter.ForwardAuth) },
		"condition":  func(p *parsedPath) { p.match.HeaderRegexes = map[string]string{"h": "("} },
		"expression": func(p *parsedPath) { p.match = filter.Match{Regex: "(?i)^/admin("} },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			wrong := w.ingress("wrong", "Prefix /admin a Prefix /good a")
			w.settle()
			path := &wrong.parsed().paths[0]
			spoil(path)
			path.rules = nil
			for _, added := range []string{"Prefix / b", "Prefix /new b"} {
				w.ingress(fmt.Sprint("n", len(added)), added)
				w.want("/admin", "500", "/good", "a", "/new", "b")
				w.wrote(`"name":"wrong"`, "its requests for path /admin get 500")
			}
		})
	}
}

func TestRefusedBackendStopsNoOther(t *testing.T) {
	w := newWorld(t)
	putGateway(t, w.objects)
	r := putRoute(t, w.objects, "wrong", `"x.test"`, `{"matches": [{"path": {"value": "/admin"}}], `+to("a")+"}")
	options := &backendOptions{RequestHeaders: filter.RequestHeaders{{Name: "H", Value: "{unknown}"}}}
	options.seal()
	r.parsed("HTTPRoute")[0].backends[0].options = options
	w.ingress("wide", "Prefix / b")
	w.want("/admin", "500", "/", "b")
	if all := fmt.Sprint(w.Warnings()); !strings.Contains(all, "Service ns/a: a route cannot change its headers") {
		t.Errorf("warnings: %s", all)
	}
}
