package ingress

import (
	"encoding/json"
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"jetway/proxy"
)

// httpsGateway adds one with a listener for a pattern, which can be empty. Its Secret has the same name, and is not added.
func (w *world) httpsGateway(name, pattern string) {
	w.gateway(name, fmt.Sprintf(`"listeners": [{"name": "s", "hostname": %q, "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [{"kind": "Secret", "name": %q}]}}]`, pattern, name))
}

// routeOn adds one that is younger than all others.
func (w *world) routeOn(gateway, hosts, prefix, service string) {
	r := putRoute(w.T, w.objects, fmt.Sprint("r", len(w.HTTPRoutes)), hosts, fmt.Sprintf(`{"matches": [{"path": {"type": "PathPrefix", "value": %q}}], %s}`, prefix, to(service)))
	r.Spec.ParentRefs[0].Name, r.Metadata.CreationTimestamp, w.last = gateway, fmt.Sprint(2000+len(w.HTTPRoutes)), nil
}

// writeGatewayStatus does what the leader would, and goes on as a new process.
func (w *world) writeGatewayStatus() {
	for _, one := range w.settle().writes {
		var err error
		if name := "ns/" + path.Base(path.Dir(one.path)); strings.Contains(one.path, "/gateways/") {
			err = json.Unmarshal(one.body(), w.Gateways[name])
		} else if strings.Contains(one.path, "/listenersets/") {
			err = json.Unmarshal(one.body(), w.ListenerSets[name])
		}
		if err != nil {
			w.Fatal(err)
		}
	}
	settings := w.settings
	w.Controller, w.last = newController(w.T), nil
	w.withHTTPS().settings = settings
}

// wantAt takes pairs of a URL, and its Service or status.
func (w *world) wantAt(pairs ...string) {
	w.Helper()
	w.settle()
	server, err := proxy.New(proxy.Config{Listeners: w.base.Load().Listeners}, w.Router, zerolog.Nop())
	if err != nil {
		w.Fatal(err)
	}
	for i := 0; i < len(pairs); i += 2 {
		scheme, rest, _ := strings.Cut(pairs[i], "://")
		host, target, _ := strings.Cut(rest, "/")
		e, err := server.Explain(proxy.ExplainRequest{Method: "GET", Target: "/" + target, Listener: scheme, TLS: scheme == "https", Headers: [][2]string{{"Host", host}}})
		if err != nil {
			w.Fatal(err)
		}
		got := fmt.Sprint(e.Status)
		if e.Status == 0 {
			got, _, _ = strings.Cut(strings.TrimPrefix(e.RoutingDecision.Service(), "svc@"), ".")
		}
		if got != pairs[i+1] {
			w.Errorf("%s: got %s, want %s", pairs[i], got, pairs[i+1])
		}
	}
}

// TestNewListenerWithoutSecretHarmsNoOther: it can wait for cert-manager, or have a wrong name for ever.
func TestNewListenerWithoutSecretHarmsNoOther(t *testing.T) {
	f := func(name, pattern string, others func(*world), pairs ...string) {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t).withHTTPS()
			others(w)
			w.wantAt(pairs...)
			w.httpsGateway("team", pattern)
			w.routeOn("team", `"x.test"`, "/own", "b")
			for range 2 {
				w.wantAt(pairs...)
				w.writeGatewayStatus()
			}
		})
	}
	wildcard := func(w *world) { w.ingress("wide", "Prefix / a").Spec.Rules[0].Host = "*.test" }
	f("wildcard of an Ingress", "x.test", wildcard, "https://x.test/own", "a")
	f("it stands for one label", "*.test", wildcard, "https://x.test/", "a", "https://deep.x.test/", "404")
	f("Gateway for all hosts", "*.test", func(w *world) {
		w.secret("wide", "*.test")
		w.httpsGateway("wide", "")
		w.routeOn("wide", "", "/", "a")
	}, "https://x.test/", "a", "https://y.test/", "a")
	f("default backend", "x.test", func(w *world) {
		w.ingress("jetway:api", "Prefix /api b")
		rest := w.ingress("jetway:rest", "Prefix / a")
		rest.Spec.DefaultBackend, rest.Spec.Rules = &rest.Spec.Rules[0].HTTP.Paths[0].Backend, nil
	}, "https://x.test/api", "b", "https://x.test/", "a")
	f("redirect", "www.x.test", func(w *world) { w.ingress("site", "Prefix / a", "from-to-www-redirect", "true") },
		"http://www.x.test/", "308", "https://www.x.test/", "308")
	f("challenge", "x.test", func(w *world) { w.ingress("solver", "ImplementationSpecific /.well-known/acme-challenge/t a") },
		"http://x.test/.well-known/acme-challenge/t", "a", "https://x.test/.well-known/acme-challenge/t", "a")
}

// TestRoutesOfInterruptedListener: their requests reach no wider route, whichever object names their host.
func TestRoutesOfInterruptedListener(t *testing.T) {
	f := func(pattern, hostOfOther, others string) {
		t.Run(pattern+" beside "+hostOfOther, func(t *testing.T) {
			w := newWorld(t).withHTTPS()
			w.secret("wide", "*.test")
			w.secret("team", "x.test")
			w.httpsGateway("wide", "*.test")
			w.httpsGateway("team", pattern)
			w.routeOn("wide", hostOfOther, "/", "a")
			w.routeOn("team", `"x.test"`, "/admin", "b")
			w.routeOn("team", `"x.test"`, "/moved", "b")
			w.routeOn("wide", `"x.test"`, "/moved", "a")
			w.ingress("solver", "ImplementationSpecific /.well-known/acme-challenge/t b")
			w.wantAt("https://x.test/admin", "b", "https://x.test/moved", "b", "https://x.test/", others)
			w.writeGatewayStatus()
			delete(w.Secrets, "ns/team")
			for range 2 {
				w.wantAt("https://x.test/admin", "500", "https://x.test/moved", "a", "https://x.test/", others,
					"http://x.test/.well-known/acme-challenge/t", "b", "https://x.test/.well-known/acme-challenge/t", "b")
				w.writeGatewayStatus()
			}
			w.secret("team", "x.test")
			w.wantAt("https://x.test/admin", "b")
		})
	}
	f("", "", "a")
	f("*.test", "", "a")
	f("x.test", "", "404")
	f("x.test", `"x.test"`, "a")
}
