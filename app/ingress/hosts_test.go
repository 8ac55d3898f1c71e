package ingress

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"jetway/internal/pattern"
	"jetway/test/harness"
)

// sharedWorld also has the Service c in the namespace other, and the Secret ca.
func sharedWorld(t *testing.T) *world {
	w := newWorld(t)
	put(t, &w.Services, `{"metadata": {"namespace": "other", "name": "c"}, "spec": {"ports": [{"port": 80}]}}`)
	put(t, &w.Slices, `{"metadata": {"namespace": "other", "name": "c", "labels": {"kubernetes.io/service-name": "c"}}, "ports": [{"port": 80}], "endpoints": [{"addresses": ["192.0.2.1"]}]}`)
	w.secret("ca", "ca.test")
	return w
}

// predicts takes pairs of the name of an Ingress, and its result in the report.
func (w *world) predicts(pairs ...string) {
	w.Helper()
	got := map[string]Verdict{}
	for _, v := range (Check{Settings: w.settings, Base: w.base.Load()}).report(w.objects, "ns", false).Objects {
		got[v.Name] = v
	}
	for i := 0; i < len(pairs); i += 2 {
		if got[pairs[i]].Result != pairs[i+1] {
			w.Errorf("%s: got %+v, want %s", pairs[i], got[pairs[i]], pairs[i+1])
		}
	}
}

func TestLocationsStayInTheirNamespace(t *testing.T) {
	for _, text := range []string{"location ~ /app { proxy_pass http://x; }", "location ~ . { return 200 taken; }", "location = /app { deny all; }"} {
		for _, class := range []string{"jetway", "nginx"} {
			w := sharedWorld(t)
			w.ingress("jetway:app", "Prefix /app a")
			w.ingress(class+":other/takes", "Prefix /x c", "server-snippet", text)
			w.want("/app", "a", "/x", "500")
			w.predicts("app", same, "takes", refused)
			delete(w.Ingresses, "ns/app")
			putGateway(t, w.objects)
			putRoute(t, w.objects, "r", `"x.test"`, "{"+to("b")+"}")
			w.last = nil
			w.want("/app", "b", "/x", "500")
		}
	}
}

func TestLocationsAtAliases(t *testing.T) {
	w := sharedWorld(t)
	w.ingress("jetway:app", "Prefix /app a")
	w.ingress("jetway:other/takes", "Prefix /x c", "server-snippet", "location ~ . { return 200 taken; }").Spec.Rules[0].Host = "y.test"
	w.ingress("jetway:other/alias", "Prefix /y c", "server-alias", "x.test").Spec.Rules[0].Host = "y.test"
	w.want("/app", "a")
	w.predicts("app", same, "alias", different)
}

func TestLocationsOfOlderObjectsStay(t *testing.T) {
	w := sharedWorld(t)
	w.ingress("jetway:app", "Prefix / a", "server-snippet", "location = /robots.txt { return 200 no; } location /admin { deny all; }")
	w.ingress("jetway:other/docs", "Prefix /docs c", "server-snippet", "location /docs/old { return 410; }")
	w.want("/", "a", "/robots.txt", "200", "/admin", "403", "/docs", "500")
	w = sharedWorld(t)
	w.ingress("jetway:app", "Prefix /app a", "server-snippet", "location /admin { deny all; }")
	w.ingress("jetway:other/docs", "Prefix /docs c Prefix /admin/x c", "server-snippet", "location /docs/old { return 410; }")
	w.want("/app", "a", "/admin", "403", "/docs", "c", "/docs/old", "410")
	w.predicts("app", same, "docs", different)
}

func TestFailuresOnHost(t *testing.T) {
	f := func(older, younger string, results []string, notes ...string) {
		t.Helper()
		w := sharedWorld(t)
		w.ingress("app", "Prefix / a")
		w.ingress("other/broken", "Prefix /x c", notes...)
		w.ingress("late", "Prefix /y b", "server-snippet", "return 410;")
		w.want("/", older, "/y", younger)
		w.predicts("app", results[0], "broken", refused, "late", results[1])
	}
	const redirect = "return 302 https://other.test/;"
	f("a", "500", []string{different, refused}, "server-snippet", redirect+"unknown on;")
	f("a", "b", []string{same, same}, "server-snippet", "set $a b;")
	f("302", "302", []string{same, same}, "server-snippet", redirect, "enable-modsecurity", "true")
	f("403", "b", []string{same, same}, "server-snippet", "location = / { deny all; }", "auth-type", "basic", "auth-secret", "none")
	f("410", "410", []string{different, different}, "auth-tls-secret", "none")

	w := sharedWorld(t)
	w.ingress("other/broken", "Prefix /x c", "auth-tls-secret", "none")
	w.ingress("late", "Prefix / a")
	w.ingress("other/sibling", "Prefix /y c")
	w.want("/", "a", "/x", "500", "/y", "500")
	w = sharedWorld(t)
	w.ingress("app", "Prefix / a")
	w.ingress("other/broken", "Prefix /x c", "auth-tls-secret", "none")
	w.ingress("late", "Prefix /y b", "auth-tls-secret", "ca")
	w.want("/", "500", "/y", "500")
}

func TestRefusedPathsStayNarrow(t *testing.T) {
	w := newWorld(t)
	w.ingress("jetway:app", "ImplementationSpecific /(.*) a", "use-regex", "true")
	w.ingress("jetway:blog", "Exact /blog b", "enable-modsecurity", "true")
	w.ingress("jetway:old", "Exact /old b", "server-snippet", "rewrite ^/old /new;")
	w.want("/blog", "500", "/blogger", "a", "/old", "500")
}

func TestSecondGuardOfHost(t *testing.T) {
	w := sharedWorld(t)
	w.ingress("jetway:first", "Prefix / a", "server-snippet", "add_header X-A b;")
	w.ingress("jetway:second", "Prefix /admin b", "server-snippet", "deny all;")
	w.want("/", "a", "/admin", "500")
	w.predicts("first", same, "second", refused)
	w = sharedWorld(t)
	for _, name := range []string{"first", "equal"} {
		w.ingress("jetway:"+name, "Prefix /"+name+" a", "auth-tls-secret", "ca", "auth-tls-verify-client", "optional", "server-snippet", "deny 10.0.0.1;")
	}
	w.ingress("jetway:second", "Prefix /admin b", "auth-tls-secret", "ca")
	w.want("/admin", "500")
	w.predicts("first", same, "equal", same, "second", refused)
}

func TestGuardsWithoutHost(t *testing.T) {
	for _, notes := range [][]string{{"auth-tls-secret", "ca"}, {"server-snippet", "location /admin { deny all; }"}} {
		w := sharedWorld(t)
		in := w.ingress("jetway:own", "Prefix / a", notes...)
		in.Spec.DefaultBackend, in.Spec.Rules = &in.Spec.Rules[0].HTTP.Paths[0].Backend, nil
		w.want("/", "500")
		w.predicts("own", refused)
	}
}

func TestPatternsThatGuard(t *testing.T) {
	w := newWorld(t)
	w.ingress("app", "Prefix / a", "server-snippet", `location ~ \.env$ { deny all; } location ~ /[$]a\$ { deny all; }`)
	w.ingress("keys", "ImplementationSpecific /keys$ b", "use-regex", "true", "whitelist-source-range", office)
	w.want("/a.env", "403", "/a.env%0a", "403", "/a.envy", "a", "/$a$", "403", "/keys%0a", "404", "/keys/x", "a")
	w.ingress("block", "ImplementationSpecific /(?!public).*admin b", "use-regex", "true", "configuration-snippet", "return 403;")
	w.want("/x/admin", "500")
}

// TestUnusualPatterns: one that Jetway cannot use neither loses its guard, nor keeps other objects from being served.
func TestUnusualPatterns(t *testing.T) {
	harness.Thorough(t)
	long := strings.Repeat("a", pattern.SizeMax)
	f := func(name, path, target, want string, notes ...string) {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.ingress("jetway:app", "Prefix / a ImplementationSpecific /v[12] a", "use-regex", "true")
			w.ingress(name, path+" b", notes...)
			w.want("/", "a", target, want)
		})
	}
	guarded := []string{"whitelist-source-range", office, "use-regex", "true"}
	f("steps", "ImplementationSpecific /admin/(x|"+strings.Repeat("b{1000}", 21)+")", "/admin/x", "404", guarded...)
	f("steps-at-end", "ImplementationSpecific /admin/(x|"+strings.Repeat("b$", pattern.SizeMax/3)+")", "/admin/x", "404", guarded...)
	f("wrong", "ImplementationSpecific /"+long+"(", "/"+long, "404", guarded...)
	f("jetway:prefix", "Prefix /"+long, "/"+long, "404", guarded[:2]...)
	f("jetway:plain", "ImplementationSpecific /%61"+long, "/a"+long, "404", guarded[:2]...)
	f("jetway:latin1", "Prefix /caf%E9", "/caf%E9/x", "404", guarded[:2]...)
	f("jetway:latin1-open", "ImplementationSpecific /caf%E9", "/caf%E9s", "b")
	f("length", "ImplementationSpecific /x["+strings.Repeat("y", 32<<10-len("(?i)^/x[]"))+"]", "/xy", "500", guarded[2:]...)
	f("jetway:value", "Prefix /", "/x", "a", "canary", "true", "canary-by-header", "X-New", "canary-by-header-value", long+"a")
	f("jetway:cookie", "Prefix /", "/x", "a", "canary", "true", "canary-by-cookie", long)
}

func TestInputHeadersChangeBeforeLogin(t *testing.T) {
	asked := make(chan http.Header, 1)
	login := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { asked <- r.Header }))
	defer login.Close()
	w := newWorld(t)
	w.ingress("own", "Prefix / a", "auth-url", login.URL, "server-snippet", "more_set_input_headers 'X-Zone: out';",
		"configuration-snippet", "more_clear_input_headers X-Trust; proxy_set_header X-Late b;")
	w.ingress("reads", "Prefix /reads a", "auth-url", login.URL, "auth-snippet", "proxy_set_header X-Copy $http_x_zone;")
	w.explain("/", [2]string{"X-Trust", "1"}, [2]string{"X_Trust", "1"}, [2]string{"X-Zone", "in"}, [2]string{"X-Late", "a"})
	if len(asked) == 0 {
		t.Fatal("the login was not asked")
	}
	if h := <-asked; h.Get("X-Trust")+h.Get("X_Trust") != "" || strings.Join(h["X-Zone"], "") != "out" || h.Get("X-Late") != "a" || h.Get("X-Auth-Request-Redirect") != "/" {
		t.Errorf("the login gets %v", h)
	}
	w.want("/reads", "500")
}

func TestAliasesKeepGuards(t *testing.T) {
	for _, class := range []string{"nginx", "jetway"} {
		w := sharedWorld(t)
		w.ingress(class+":site", "Prefix / a Prefix /api a", "server-alias", "x.test").Spec.Rules[0].Host = "y.test"
		w.ingress(class+":guarded", "Prefix / b", "whitelist-source-range", office)
		w.want("/", "404", "/api", "404", "/api 198.51.100.1", "b")
	}
	w := sharedWorld(t)
	w.ingress("site", "Prefix / a", "server-alias", "x.test").Spec.Rules[0].Host = "y.test"
	w.ingress("other/admin", "Prefix /admin c", "whitelist-source-range", office).Spec.Rules[0].Host = "y.test"
	w.ingress("other/open", "Prefix /open c", "server-snippet", "location /hidden { deny all; }").Spec.Rules[0].Host = "y.test"
	w.want("/", "a", "/admin", "404", "/admin 198.51.100.1", "500", "/hidden", "403")
	w.predicts("site", same, "admin", refused, "open", different)
}

func TestSettingsCannotBeLifted(t *testing.T) {
	with := func(data string) *world {
		w := sharedWorld(t)
		w.settings.NginxConfigMap = "nginx/main"
		put(t, &w.NginxSettings, `{"metadata": {"namespace": "nginx", "name": "main"}, "data": {%s}}`, data)
		return w
	}
	w := with(`"allow-snippet-annotations": "false", "server-snippet": "allow 10.0.0.0/8; deny all;"`)
	w.ingress("app", "Prefix / a")
	w.ingress("other/lifts", "Prefix /x c", "server-snippet", "allow all;")
	w.ingress("other/guards", "Prefix /y c", "configuration-snippet", "deny all;")
	w.want("/", "404", "/x", "404", "/ 10.0.0.1", "a", "/x 10.0.0.1", "c", "/y 10.0.0.1", "500")
	w.predicts("app", same, "lifts", different, "guards", refused)
	w = with(`"global-auth-url": "http://$nothing/"`)
	w.ingress("blank", "Prefix / a", "auth-url", " ")
	w.want("/", "500")
}

func TestHTTPSStaysInItsClass(t *testing.T) {
	w := newWorld(t).withHTTPS()
	w.ingress("theirs", "Prefix / a")
	w.wantCertificates("x.test", "self-signed", "any.test", "self-signed")
	w.ingress("jetway:own", "Prefix / a").Spec.Rules[0].Host = "y.test"
	w.wantCertificates("x.test", "self-signed", "y.test", "none")
}

func TestHostOfTwoClasses(t *testing.T) {
	w := sharedWorld(t)
	in := w.ingress("jetway:rest", "Prefix / b")
	in.Spec.DefaultBackend, in.Spec.Rules = &in.Spec.Rules[0].HTTP.Paths[0].Backend, nil
	w.ingress("jetway:own", "Prefix /own a")
	w.ingress("theirs", "Prefix /theirs a")
	w.want("/", "b")
	for _, class := range []string{"nginx", "jetway"} {
		w = sharedWorld(t)
		w.ingress(class+":site", "Prefix / a", "server-alias", "x.test").Spec.Rules[0].Host = "y.test"
		w.ingress("jetway:solver", "Exact "+challengeFolder+"t b Prefix /staff b", "whitelist-source-range", office)
		w.ingress("jetway:other/broken", "Prefix / c", "enable-modsecurity", "true")
		w.want("/", "a", "/staff", "404", challengeFolder+"t 198.51.100.1", "b")
	}
}

func TestOtherClassesOfNginx(t *testing.T) {
	for controller, want := range map[string]string{"k8s.io/internal-ingress-nginx": "404", "example.com/inner": "a", "nginx.org/ingress-controller": "a"} {
		w := newWorld(t)
		w.settings.Classes, w.settings.NginxConfigMap = []string{"inner"}, "nginx/main"
		put(t, &w.IngressClasses, `{"metadata": {"name": "inner"}, "spec": {"controller": %q}}`, controller)
		put(t, &w.NginxSettings, `{"metadata": {"namespace": "nginx", "name": "main"}, "data": {"whitelist-source-range": %q}}`, office)
		w.ingress("inner:app", "Prefix / a")
		w.want("/", want)
		fails := Check{Settings: w.settings, Base: w.base.Load(), Classes: []string{"inner"}}.report(w.objects, "ns", false).Fails()
		if warns := strings.Contains(fmt.Sprint(w.Warnings()), "does not count"); fails != (want == "a") || warns != fails {
			t.Errorf("%s: the report fails: %t, the controller warns: %t", controller, fails, warns)
		}
	}
}

// TestRemovedClassOpensNothing: the IngressClass goes with the chart of ingress-nginx, and its name need not say whose it was.
func TestRemovedClassOpensNothing(t *testing.T) {
	f := func(data, want string) {
		t.Helper()
		w := newWorld(t)
		w.settings.Classes, w.settings.NginxConfigMap = []string{"inner"}, "nginx/main"
		if data != "" {
			put(t, &w.NginxSettings, `{"metadata": {"namespace": "nginx", "name": "main"}, "data": {%s}}`, data)
		}
		w.ingress("inner:app", "Prefix / a")
		if w.want("/", want); !strings.Contains(fmt.Sprint(w.Warnings()), "inner, which has no IngressClass") {
			t.Errorf("%s: warnings %q", data, w.Warnings())
		}
	}
	f(`"whitelist-source-range": "10.0.0.0/8"`, "404")
	f(`"denylist-source-range": "10.0.0.0/8"`, "500")
	f(`"block-cidrs": "10.0.0.0/8"`, "500")
	f(`"global-auth-url": "http://login.test/"`, "500")
	f(`"location-snippet": "deny all;"`, "404")
	f(`"server-snippet": "deny all;"`, "404")
	f(`"server-snippet": "location /admin { deny all; }"`, "500")
	f("", "500") // the ConfigMap has gone too
	f(`"allow-snippet-annotations": "false", "proxy-body-size": "1m", "hsts": "true"`, "a")
}

// TestGuardsOfOtherNginx: the controller of nginx.org also calls its class nginx. Its minions have the guards of their master.
// The IngressClass goes with its chart, and can be made again for Jetway.
func TestGuardsOfOtherNginx(t *testing.T) {
	for _, one := range [][2]string{{"nginx", "nginx.org/ingress-controller"}, {"jetway", ""}, {"nginx", ""}, {"nginx", "jetway.dev/controller"}} {
		w, class := newWorld(t), one[0]
		if one[1] != "" {
			put(t, &w.IngressClasses, `{"metadata": {"name": "nginx"}, "spec": {"controller": %q}}`, one[1])
		}
		w.ingress(class+":token", "Prefix /token b", "nginx.com/jwt-key", "key")
		w.ingress(class+":open", "Prefix / a", "nginx.org/client-max-body-size", "1m")
		w.ingress(class+":login", "Prefix /login b", "nginx.org/basic-auth-secret", "users")
		w.ingress(class+":firewall", "Prefix /firewall b", "appprotect.f5.com/app-protect-enable", "True")
		w.ingress(class+":master", "", "nginx.org/mergeable-ingress-type", "master", "nginx.org/basic-auth-secret", "users")
		w.ingress(class+":minion", "Prefix /minion b", "nginx.org/mergeable-ingress-type", "minion")
		w.want("/", "a", "/login", "500", "/token", "500", "/firewall", "500", "/minion", "500")
	}
}

func TestLocationOfSettingsIsReported(t *testing.T) {
	w := newWorld(t)
	w.settings.NginxConfigMap = "nginx/main"
	put(t, &w.NginxSettings, `{"metadata": {"namespace": "nginx", "name": "main"}, "data": {"server-snippet": "location = /up { set $a b; }"}}`)
	w.ingress("app", "Prefix / a")
	w.want("/", "a", "/up", "500")
	w.predicts("app", refused)
}

// TestGuardsOutlastTheirClass: the requests of an Ingress that is no longer served must not reach a wider path.
func TestGuardsOutlastTheirClass(t *testing.T) {
	f := func(class, deleted string, guard ...string) {
		t.Helper()
		w := sharedWorld(t)
		put(t, &w.IngressClasses, `{"metadata": {"name": "nginx", "annotations": {%q: "true"}}, "spec": {"controller": %q}}`, defaultAnnotation, nginxController)
		w.ingress("wide", "Prefix / a")
		for _, in := range []*ingress{w.ingress(class+":admin", "Prefix /admin b", guard...), w.ingress(class+":docs", "Prefix /docs b"), w.ingress("elsewhere:moved", "Prefix /moved b", guard...)} {
			in.Status.LoadBalancer.Ingress = []balancerAddress{{Hostname: "lb.test"}}
		}
		put(t, &w.IngressClasses, `{"metadata": {"name": "elsewhere"}, "spec": {"controller": "example.com/other"}}`)
		served, old := fmt.Sprint(w.explain("/admin").Status), w.IngressClasses[deleted]
		delete(w.IngressClasses, deleted)
		w.ingress(class+":new", "Prefix /new b", guard...) // another controller can take it
		w.want("/admin 198.51.100.1", "500", "/docs", "a", "/moved", "a", "/new", "a")
		w.wrote("has lost its IngressClass", "!admin/status")
		w.IngressClasses[deleted], w.last = old, nil
		w.want("/admin", served, "/docs", "b")
	}
	f("", "/nginx", "whitelist-source-range", office)
	f("jetway", "/jetway", "configuration-snippet", "return 403;")
}
