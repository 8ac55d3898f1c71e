package ingress

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"jetway/proxy"
	"jetway/test/harness"
)

// piece is an Ingress or a route. Each has a Service with its name.
type piece struct {
	Age                                int
	Namespace, Class, Host, Kind, Path string // Class is "route" for one at a Gateway that only takes those of the namespace a
	Notes                              map[string]string
}

func (p piece) name() string { return fmt.Sprint("p", p.Age) }

func (p piece) with(name, text string) piece {
	p.Notes = maps.Clone(p.Notes)
	p.Notes[nginxPrefix+name] = text
	return p
}

// typingErrors has guards, each with a wrong spelling.
func typingErrors() [][3]string {
	return [][3]string{
		{"whitelist-source-range", office, office + ",10.2.0.0/33"},
		{"denylist-source-range", "192.0.2.0/24", "192.0.2.0/244"},
		{"auth-tls-secret", "ca", "ac"},
		{"configuration-snippet", "allow " + office + "; deny all;", "allow " + office + "; deny all"},
		{"configuration-snippet", "return 403;", "retrun 403;"},
		{"server-snippet", "allow " + office + "; deny all;", "allow " + office + "; denny all;"},
		{"server-snippet", "deny 192.0.2.0/24;", "deny 192.0.2.0/244;"},
		{"server-snippet", "location /admin { deny all; }", "location /admin { deny al; }"},
		{"server-snippet", "location = /metrics { return 204; }", "location = /metrics { return 204; } unknown on;"},
		{"server-snippet", `location ~ \.php$ { return 404; }`, `location ~ \.php$ { retrun 404; }`},
		{"server-snippet", "return 302 https://other.test/;", "return 302 https://other.test/"},
	}
}

func randomPiece(age int, pick func(...string) string) piece {
	p := piece{age, pick("a", "b", "c"), pick("nginx", "nginx", "jetway", "jetway", "route"), pick("x.test", "x.test", "x.test", "y.test"),
		pick("Prefix", "Prefix", "Exact", "ImplementationSpecific"), pick("/", "/", "/admin", "/admin/x", "/docs", "/metrics"), map[string]string{}}
	guards := typingErrors()
	for range 2 {
		if i, _ := strconv.Atoi(pick(strings.Fields("0 1 2 3 4 5 6 7 8 9 10 11 11 11 11 11 11 11 11 11 11 11 11")...)); i < len(guards) {
			p = p.with(guards[i][0], guards[i][1])
		}
	}
	switch pick("", "", "", "", "", "alias", "regex", "refused", "harmless") {
	case "alias":
		p = p.with("server-alias", pick("x.test", "y.test", "z.test"))
	case "regex":
		p.Kind, p.Path = "ImplementationSpecific", pick("/(.*)", "/docs/.*")
		p = p.with("use-regex", "true")
	case "refused":
		p = p.with("enable-modsecurity", "true")
	case "harmless":
		p = p.with("server-snippet", pick("add_header X-A b;", "set $a b;"))
	}
	return p
}

// outcome is what becomes of a request.
type outcome struct {
	Status          int
	Service, Origin string // Service is empty if no pod gets it
}

// scene is some pieces in a controller.
type scene struct {
	outcomes map[string]outcome // by host and path
	results  map[string]Verdict // by name
}

func play(t *testing.T, c *Controller, ca *secret, pieces []piece) scene {
	o := &objects{Secrets: map[string]*secret{}}
	put(t, &o.IngressClasses, `{"metadata": {"name": "jetway"}, "spec": {"controller": "jetway.dev/controller"}}`)
	put(t, &o.GatewayClasses, `{"metadata": {"name": "c"}, "spec": {"controllerName": "jetway.dev/controller"}}`)
	put(t, &o.Gateways, `{"metadata": {"namespace": "a", "name": "g"}, "spec": {"gatewayClassName": "c", "listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]}}`)
	for _, p := range pieces {
		meta := fmt.Sprintf(`"metadata": {"namespace": %q, "name": %q, "creationTimestamp": "%d", "labels": {"kubernetes.io/service-name": %[2]q}, "annotations": %[4]s}`, p.Namespace, p.name(), 1000+p.Age, jsonOf(p.Notes)())
		o.Secrets[p.Namespace+"/ca"] = &secret{header: header{metadata{Namespace: p.Namespace, Name: "ca"}}, Data: ca.Data}
		put(t, &o.Services, `{%s, "spec": {"ports": [{"port": 80}]}}`, meta)
		put(t, &o.Slices, `{%s, "ports": [{"port": 80}], "endpoints": [{"addresses": ["192.0.2.1"]}]}`, meta)
		if p.Class == "route" {
			put(t, &o.HTTPRoutes, `{%s, "spec": {"parentRefs": [{"group": %q, "kind": "Gateway", "namespace": "a", "name": "g"}], "hostnames": [%q], "rules": [{"matches": [{"path": {"value": "/docs"}}], %s}]}}`,
				meta, gatewayGroup, p.Host, to(p.name()))
			continue
		}
		put(t, &o.Ingresses, `{%s, "spec": {"ingressClassName": %q, "rules": [{"host": %q, "http": {"paths": [{"pathType": %q, "path": %q, "backend": {"service": {"name": %q, "port": {"number": 80}}}}]}}]}}`,
			meta, p.Class, p.Host, p.Kind, p.Path, p.name())
	}
	var copied objects
	if err := json.Unmarshal(jsonOf(o)(), &copied); err != nil {
		t.Fatal(err)
	}
	s := scene{map[string]outcome{}, map[string]Verdict{}}
	for _, v := range (Check{Settings: c.settings, Base: c.base.Load()}).report(&copied, "ns", false).Objects {
		s.results[v.Name] = v
	}
	problems := strings.Join(c.use(o).problems, "\n")
	for _, host := range []string{"x.test", "y.test", "z.test"} {
		for _, path := range strings.Fields("/ /admin /admin/x /admin.php /ADMIN /docs /docs/a.php /metrics") {
			e, err := c.Server.Explain(proxy.ExplainRequest{Method: "GET", Target: path, Client: netip.MustParseAddr("192.0.2.9"), Headers: [][2]string{{"Host", host}}})
			if err != nil {
				t.Fatal(err)
			}
			one := outcome{Status: e.Status, Origin: e.Origin}
			if e.Status == 0 {
				one.Service, _, _ = strings.Cut(strings.TrimPrefix(e.RoutingDecision.Service(), "svc@"), ".")
			}
			s.outcomes[host+path] = one
			if name := one.owner(); e.Status == 500 && s.results[name].Result != refused {
				t.Errorf("%s%s gives %+v, but the report says %+v", host, path, one, s.results[name])
			}
		}
	}
	for _, v := range s.results {
		for _, r := range v.Reasons {
			if r.Result == refused && !strings.Contains(problems, v.Name+": "+r.Text) {
				t.Errorf("only the report says of %s: %s", v.Name, r.Text)
			}
		}
	}
	return s
}

// owner returns the name of the piece whose rule has the request; empty: there is none.
func (o outcome) owner() string {
	_, name, _ := strings.Cut(o.Origin, "/")
	return name[:min(len(name), 2)]
}

// isKeptOut reports whether a guard has stopped the request, and not only a failure.
func (o outcome) isKeptOut() bool { return o.Service == "" && o.Origin != "" && o.Status != 500 }

// TestHostRules checks the rules of hosts.go with random objects, and that the report agrees with the controller.
func TestHostRules(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	w := sharedWorld(t)
	eachSeed(t, func(seed int, pick func(...string) string) {
		var pieces []piece
		for age := range len(pick("..", "...", "....")) {
			pieces = append(pieces, randomPiece(age, pick))
		}
		run := func(list []piece) scene { return play(t, w.Controller, w.Secrets["ns/ca"], list) }
		before, added := run(pieces), randomPiece(len(pieces), pick)
		fail := func(what, request string, after scene, changed piece) {
			t.Fatalf("seed %d: %s: %s gave %+v, and gives %+v\nbefore: %s\nchanged: %s", seed, what, request, before.outcomes[request], after.outcomes[request],
				strings.ReplaceAll(string(jsonOf(pieces)()), "},{", "\n"), jsonOf(changed)())
		}
		for i, p := range pieces {
			broken := []piece{p.with("enable-modsecurity", "true")}
			for _, g := range typingErrors() {
				if p.Notes[nginxPrefix+g[0]] == g[1] {
					broken = append(broken, p.with(g[0], g[2]))
				}
			}
			for _, changed := range broken {
				after := run(slices.Replace(slices.Clone(pieces), i, i+1, changed))
				for request, now := range after.outcomes {
					isSpared := now.Service < p.name() || changed.Notes[nginxPrefix+"auth-tls-secret"] == "ac" && after.results[now.Service].Namespace != p.Namespace
					isTold := isSpared && strings.Contains(fmt.Sprint(after.results[now.Service]), "is served without that")
					if before.outcomes[request].isKeptOut() && now.Service != "" && !isTold {
						fail("a failure opens", request, after, changed)
					}
				}
			}
		}
		after := run(append(slices.Clone(pieces), added))
		// Its namespace can change its own objects, and ingress-nginx merges all of its classes.
		merges := slices.ContainsFunc(pieces, func(p piece) bool {
			return added.Class != "route" && (p.Namespace == added.Namespace || p.Class == "nginx" && added.Class == "nginx")
		})
		// ingress-nginx ignores an alias that becomes a host. Its requests then reach a stranger, for whom its guards never counted.
		endsAlias := func(request string, was, now outcome) bool {
			from := slices.IndexFunc(pieces, func(p piece) bool { return p.name() == was.owner() && p.Class == "nginx" && p.Host != added.Host })
			return from >= 0 && added.Class == "nginx" && strings.HasPrefix(request, added.Host+"/") && slices.ContainsFunc(pieces, func(p piece) bool {
				return p.name() == now.Service && p.Host == added.Host && p.Class != "nginx" && p.Namespace != pieces[from].Namespace
			})
		}
		for request, now := range after.outcomes {
			switch was := before.outcomes[request]; {
			case added.Class == "route" && added.Namespace != "a" && now != was:
				fail("a route that is not attached changes", request, after, added)
			case strings.HasPrefix(request, added.Notes[nginxPrefix+"server-alias"]+"/") && merges && now.Service != "" &&
				now.Service == before.outcomes[added.Host+request[len("x.test"):]].Service: // an alias adds what was open at its host
			case merges && strings.HasPrefix(now.Origin, "HTTPRoute"): // no Ingress guards the pods of a route
			case added.Class == "route" && strings.Contains(request, "/docs") && strings.Contains(was.Origin, ".*"): // its prefix comes before patterns
			case endsAlias(request, was, now):
			case was.isKeptOut() && now.Service != "" && now.Service != added.name() && !(merges && added.Notes[nginxPrefix+"use-regex"] != ""):
				fail("another object opens", request, after, added)
			case !merges && was.Origin != "" && (now.Status != was.Status || now.Service != was.Service) && (now.owner() != added.name() || strings.Contains(now.Origin, "location")):
				fail("a younger stranger changes", request, after, added)
			}
		}
		if t.Failed() {
			t.Logf("seed %d", seed)
		}
	})
}
