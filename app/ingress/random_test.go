package ingress

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"jetway/test/harness"
)

// eachSeed runs a scene with each of harness.Seeds.
func eachSeed(t *testing.T, scene func(seed int, pick func(...string) string)) {
	for seed, end := harness.Seeds(60); seed < end && !t.Failed(); seed++ {
		random := rand.New(rand.NewPCG(seed, 0))
		scene(int(seed), func(list ...string) string { return list[random.IntN(len(list))] })
	}
}

// plainRoute is a route with one match.
type plainRoute struct{ name, host, kind, path, method, header string }

// rank returns how well a route fits a request, in the order of the Gateway API; nil: not at all.
func (r plainRoute) rank(method, host, path, header string) []int {
	folder := strings.TrimSuffix(r.path, "/")
	if r.host != "" && r.host != host && (r.host[0] != '*' || !strings.HasSuffix(host, r.host[1:])) || cmp.Or(r.method, method) != method || cmp.Or(r.header, header) != header ||
		r.kind == "Exact" && path != r.path || r.kind != "Exact" && !strings.HasPrefix(path+"/", folder+"/") {
		return nil
	}
	return []int{map[bool]int{true: 1}[r.host == host], len(r.host), -len(r.kind), len(folder), min(len(r.method), 1), len(r.header)}
}

// TestLikeSpecification compares random routes, while they change, with a search through all of them.
func TestLikeSpecification(t *testing.T) {
	c := newController(t)
	eachSeed(t, func(seed int, pick func(...string) string) {
		o, paths := new(objects), []string{"/", "/a", "/a/", "/a/b", "/ab", "/A", "/b"}
		putGateway(t, o)
		var routes []plainRoute
		for i := range 10 {
			r := plainRoute{fmt.Sprint("r", i), pick("", "x.test", "y.x.test", "*.test", "*.x.test"), pick("Exact", "PathPrefix", "PathPrefix"), pick(paths...), pick("", "", "POST"), pick("", "", "1")}
			match := fmt.Sprintf(`"path": {"type": %q, "value": %q}`, r.kind, r.path)
			if r.method != "" {
				match += `, "method": "POST"`
			}
			if r.header != "" {
				match += `, "headers": [{"name": "X-V", "value": "1"}]`
			}
			putService(t, o, r.name)
			putRoute(t, o, r.name, strings.ReplaceAll(`"`+r.host+`"`, `""`, ""), `{"matches": [{`+match+`}], `+to(r.name)+`}`)
			routes = append(routes, r)
		}
		c.use(o)
		for range 30 {
			method, host, path, header := pick("GET", "POST"), pick("x.test", "y.x.test", "z.y.x.test", "z.test", "other"), pick(append(paths, "/a/b/c", "/abc")...), pick("1", "2")
			want, best := "404", []int(nil)
			for _, r := range routes {
				if rank := r.rank(method, host, path, header); slices.Compare(rank, best) > 0 {
					want, best = r.name, rank
				}
			}
			if got := serviceFor(t, c, method, host, path, [2]string{"x-v", header}); got != want {
				t.Errorf("seed %d: %s %s%s with %s goes to %s, want %s; routes %v", seed, method, host, path, header, got, want, routes)
			}
		}
	})
}

// TestBrokenObjectsHarmNoOther puts wrong values into annotations and rules, beside a good route on the same host.
func TestBrokenObjectsHarmNoOther(t *testing.T) {
	harness.Thorough(t)
	names := strings.Fields(`rewrite-target app-root use-regex upstream-vhost server-alias x-forwarded-prefix permanent-redirect temporal-redirect-code proxy-body-size
		proxy-read-timeout limit-rps backend-protocol session-cookie-name enable-cors cors-allow-origin cors-expose-headers cors-allow-methods auth-url auth-signin auth-type auth-secret
		auth-response-headers auth-realm whitelist-source-range proxy-ssl-secret canary canary-by-header canary-by-header-pattern canary-weight canary-weight-total
		configuration-snippet auth-snippet upstream-hash-by custom-http-errors default-backend limit-rpm limit-burst-multiplier auth-tls-match-cn auth-request-redirect`)
	values := []string{"", " ", "true", "0", "-1", "99999999999999999999", "*", "(", "$9", "/$1", "/a//b", "/../x", "{x}", "a\r\nb: c", "http://", "https://x.test/$1", "http://x.test/auth", "a,,b", "basic", "HTTPS", "Host", "Content-Length", "ü", "%zz", "/a b",
		"return 301 /$1$uri;", "add_header A '{x} $host';", "proxy_set_header Host $1;", "expires -999999999y;", "http://x.test/$uri{x}", "bad", "404"}
	c := newController(t)
	eachSeed(t, func(seed int, pick func(...string) string) {
		o := new(objects)
		putGateway(t, o)
		putService(t, o, "good")
		putService(t, o, "bad")
		putRoute(t, o, "good", `"x.test"`, `{"matches": [{"path": {"type": "Exact", "value": "/good"}}], `+to("good")+`}`)
		value := func() []byte { text, _ := json.Marshal(pick(values...)); return text }
		for i := range 6 {
			put(t, &o.Ingresses, `{"metadata": {"namespace": "ns", "name": "i%d", "annotations": {%q: %s, %q: %s, %q: %s}}, "spec": {"ingressClassName": "nginx", "rules": [{"host": "x.test",
				"http": {"paths": [{"pathType": "ImplementationSpecific", "path": %q, "backend": {"service": {"name": "bad", "port": {"number": 80}}}}]}}]}}`,
				i, nginxPrefix+pick(names...), value(), nginxPrefix+pick(names...), value(), nginxPrefix+pick(names...), value(), "/"+pick("bad", "bad(.*)", "bad[", "(?!x)"))
			putRoute(t, o, fmt.Sprint("r", i), `"x.test"`, fmt.Sprintf(`{"matches": [{"path": {"type": %q, "value": %s}, "headers": [{"type": "RegularExpression", "name": "x", "value": %s}]}], "filters": [{"type": %q,
				"requestHeaderModifier": {"set": [{"name": %s, "value": %s}]}, "urlRewrite": {"path": {"type": "ReplaceFullPath", "replaceFullPath": %s}}, "requestRedirect": {"hostname": %s}, "cors": {"allowOrigins": [%s]}}], %s}`,
				pick("PathPrefix", "RegularExpression", "Other"), value(), value(), pick("RequestHeaderModifier", "URLRewrite", "RequestRedirect", "CORS", "Other"), value(), value(), value(), value(), value(), to("bad")))
		}
		if c.use(o); c.problem.Load() != nil {
			t.Fatalf("seed %d: %v", seed, *c.problem.Load())
		}
		if got := serviceFor(t, c, "GET", "x.test", "/good"); got != "good" {
			t.Errorf("seed %d: the good route gives %s", seed, got)
		}
		serviceFor(t, c, "GET", "x.test", "/bad", [2]string{"x", "true"})
	})
}

// TestChangesLikeFreshStart: what a controller keeps from one translation to the next never shows in its routes.
func TestChangesLikeFreshStart(t *testing.T) {
	c, o := newController(t), new(objects)
	putGateway(t, o)
	describe := func(c *Controller, o *objects) (lines []string) {
		result := c.use(o)
		for _, host := range []string{"x.test", "y.test", "z.test", "www.x.test"} {
			for _, path := range []string{"/", "/a", "/a/b"} {
				lines = append(lines, host+path, serviceFor(t, c, "GET", host, path))
			}
		}
		for _, cluster := range c.Router.Table().Clusters() {
			lines = append(lines, fmt.Sprint(cluster.Config.Key, len(cluster.Upstreams)))
		}
		for _, u := range c.Router.Table().Upstreams() {
			lines = append(lines, fmt.Sprint(*u.Member()))
		}
		for _, w := range result.writes {
			lines = append(lines, w.id)
		}
		return append(lines, result.problems...)
	}
	eachSeed(t, func(seed int, pick func(...string) string) {
		name, service, host, path := pick("1", "2", "3"), pick("a", "b", "c"), pick("x.test", "y.test", "*.test"), pick("/", "/a", "/a/.*")
		switch pick("ingress", "ingress", "route", "service", "pods", "remove", "reload") {
		case "ingress":
			put(t, &o.Ingresses, `{"metadata": {"namespace": "ns", "name": %q, "annotations": {"%s%s}}, "spec": {"ingressClassName": "nginx", "rules": [{"host": %q,
				"http": {"paths": [{"pathType": "Prefix", "path": %q, "backend": {"service": {"name": %q, "port": {"number": 80}}}}]}}]}}`, name, nginxPrefix,
				pick(`use-regex": "true"`, `server-alias": "z.test"`, `auth-tls-secret": "s"`, `canary": "true", "`+nginxPrefix+`canary-weight": "100"`, `backend-protocol": "HTTPS"`,
					`from-to-www-redirect": "true"`, `server-snippet": "location = /a { return 204; } deny all;"`, `default-backend": "b"`, `app-root": "/a"`, `denylist-source-range": "0.0.0.0/0"`), host, path, service)
		case "route":
			putRoute(t, o, name, `"`+host+`"`, `{"matches": [{"path": {"value": "`+path+`"}}], `+to(service)+`}`)
		case "service":
			putService(t, o, service)
		case "pods":
			put(t, &o.Slices, `{"metadata": {"namespace": "ns", "name": %q, "labels": {"kubernetes.io/service-name": %q}}, "ports": [{"port": 8080}], "endpoints": [{"addresses": ["192.0.2.%s"]}]}`,
				name, service, pick("2", "3"))
		case "remove":
			delete(o.Ingresses, "ns/"+pick(name, ""))
			delete(o.HTTPRoutes, "ns/"+pick(name, ""))
			delete(o.Services, "ns/"+pick(service, "", ""))
			delete(o.Slices, "ns/"+pick(service, name))
		default:
			c.SetBase(c.base.Load())
		}
		var fresh objects
		if err := json.Unmarshal(jsonOf(o)(), &fresh); err != nil {
			t.Fatal(err)
		}
		if got, want := describe(c, o), describe(newController(t), &fresh); !slices.Equal(got, want) {
			t.Errorf("seed %d:\n got %q\nwant %q", seed, got, want)
		}
	})
}
