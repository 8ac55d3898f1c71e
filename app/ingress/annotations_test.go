package ingress

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"jetway/internal/kubernetes"
	"jetway/proxy"
	"jetway/proxy/filter"
)

// world is a controller with the Services a and b, and the classes nginx and jetway.
type world struct {
	*testing.T
	*Controller
	*objects
	last *translation
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, Controller: newController(t), objects: new(objects)}
	put(t, &w.IngressClasses, `{"metadata": {"name": "jetway"}, "spec": {"controller": "jetway.dev/controller"}}`)
	putService(t, w.objects, "a")
	putService(t, w.objects, "b")
	return w
}

// ingress adds one for x.test, younger than all others. name can begin with "CLASS:". Each path is "TYPE PATH SERVICE", and notes has names and values.
func (w *world) ingress(name, paths string, notes ...string) *ingress {
	class, all, list := "nginx", map[string]string{}, []string{}
	if before, after, ok := strings.Cut(name, ":"); ok {
		class, name = before, after
	}
	for i := 0; i < len(notes); i += 2 {
		all[map[bool]string{false: nginxPrefix}[strings.Contains(notes[i], "/")]+notes[i]] = notes[i+1]
	}
	for f := range slices.Chunk(strings.Fields(paths), 3) {
		list = append(list, fmt.Sprintf(`{"pathType": %q, "path": %q, "backend": {"service": {"name": %q, "port": {"number": 80}}}}`, f[0], f[1], f[2]))
	}
	namespace, name := kubernetes.SplitName(name, "ns")
	w.last = nil
	return put(w.T, &w.Ingresses, `{"metadata": {"namespace": %q, "name": %q, "creationTimestamp": "%d", "annotations": %s}, "spec": {"ingressClassName": %q, "rules": [{"host": "x.test", "http": {"paths": [%s]}}]}}`,
		namespace, name, 1000+len(w.Ingresses), jsonOf(all)(), class, strings.Join(list, ","))
}

func (w *world) settle() *translation {
	if w.last == nil {
		w.last = w.use(w.objects)
	}
	return w.last
}

// explain takes "[METHOD ]TARGET[ CLIENT]".
func (w *world) explain(request string, headers ...[2]string) *proxy.Explanation {
	w.settle()
	q, words := proxy.ExplainRequest{Method: "GET", Headers: append(headers, [2]string{"Host", "x.test"})}, strings.Fields(request)
	if words[0][0] != '/' {
		q.Method, words = words[0], words[1:]
	}
	if q.Target = words[0]; len(words) > 1 {
		q.Client = netip.MustParseAddr(words[1])
	}
	e, err := w.Server.Explain(q)
	if err != nil {
		w.Fatal(err)
	}
	return e
}

// want takes pairs of a request, and its Service or status.
func (w *world) want(pairs ...string) {
	w.Helper()
	for i := 0; i < len(pairs); i += 2 {
		e := w.explain(pairs[i])
		got := fmt.Sprint(e.Status)
		if e.Status == 0 {
			got, _, _ = strings.Cut(strings.TrimPrefix(e.RoutingDecision.Service(), "svc@"), ".")
		}
		if got != pairs[i+1] {
			w.Errorf("%s: got %s, want %s; problems %q", pairs[i], got, pairs[i+1], w.last.problems)
		}
	}
}

// wrote checks that some write has a text, or with "!" that none has.
func (w *world) wrote(texts ...string) {
	w.Helper()
	all := ""
	for _, one := range w.settle().writes {
		all += one.path + " " + string(one.body()) + "\n"
	}
	for _, text := range texts {
		if text, never := strings.CutPrefix(text, "!"); strings.Contains(all, text) == never {
			w.Errorf("is %q there? It must be %v in\n%s", text, !never, all)
		}
	}
}

const office = "198.51.100.0/24"

// TestOwnClass: it keeps its matching, but a pattern does not open what ingress-nginx guards.
func TestOwnClass(t *testing.T) {
	w := newWorld(t)
	w.ingress("jetway:all", "ImplementationSpecific /?(.*) a Prefix /shops/api b", "use-regex", "true")
	w.ingress("jetway:staff", "Prefix /admin b Exact /metrics b", "whitelist-source-range", office)
	w.ingress("jetway:foreign", "Prefix /foreign b", "traefik.ingress.kubernetes.io/router.middlewares", "login")
	w.want("/admin/users", "404", "/admin.php", "404", "/metrics.json", "404", "/admin.php 198.51.100.1", "b", "/shops/api/x", "b", "/shops/api-docs", "a", "/SHOPS/api", "a", "/foreign", "500")
	if headers := string(w.explain("/").MemberHeaders); strings.Contains(headers, "X-Scheme") {
		t.Errorf("it has headers of ingress-nginx:\n%s", headers)
	}
}

func TestClassOfController(t *testing.T) {
	w := newWorld(t)
	w.settings.Classes = []string{"public"}
	put(t, &w.IngressClasses, `{"metadata": {"name": "public", "annotations": {%q: "true"}}, "spec": {"controller": %q}}`, defaultAnnotation, nginxController)
	w.ingress("public:one", "ImplementationSpecific /one a", "alb.ingress.kubernetes.io/auth-type", "none")
	w.ingress(":two", "ImplementationSpecific /two b")
	w.want("/one/x", "a", "/ones", "404", "/two", "b", "/twos", "404")
	w.wrote("for another controller")
}

func TestSnippets(t *testing.T) {
	f := func(annotation, text string, pairs ...string) {
		t.Helper()
		w := newWorld(t)
		w.ingress("own", "Prefix /own a", annotation+"-snippet", text)
		w.ingress("neighbour", "Prefix / b")
		w.want(pairs...)
	}
	f("configuration", "# why\n more_set_headers 'A: b; c' \"B: $req_id\"; expires 1h30m; proxy_set_header Upgrade $http_upgrade; proxy_buffer_size 8k; gzip on;", "/own", "a")
	f("configuration", "deny 10.0.0.1; allow 10.0.0.0/8; deny all;", "/own 10.0.0.1", "404", "/own 10.0.0.2", "a", "/OWN 11.0.0.1", "404", "/ 11.0.0.1", "b")
	f("configuration", `if ($request_uri ~* "\.(js|css)$") { expires 1y; add_header Cache-Control public; }`, "/own", "a")
	f("configuration", "return 410; return 200;", "/own", "410", "/", "b")
	f("configuration", "return https://new.test$uri$is_args$args;", "/own", "302")
	for _, text := range []string{"deny all", "deny 10.0.0.0/33;", "if ($a) { return 403; }", "}", "a { b;", "add_header 'A b;", "more_set_headers -s 404 'A: b';", "proxy_set_header X-User $user;",
		"return 200 $a;", "return 302 https://$http_evil/;", "expires soon;", "add_header Content-Length 1;", "proxy_set_header 'A\\r\\nB' c;", ";", strings.Repeat("a {", 1000), strings.Repeat("expires 1h;", 2000)} {
		f("configuration", text, "/own", "500", "/", "b")
	}
	f("server", "location = /robots.txt { default_type text/plain; return 200 'User-agent: *\\n'; }", "/robots.txt", "200", "/robots.txt/x", "b", "/own", "a")
	f("server", `location ~* "\.(env|git)$" { deny all; } location /own/private { internal; }`, "/own/a.ENV", "403", "/b.git", "403", "/own/privates", "404", "/own/x", "a", "/x", "b")
	f("server", "location /other { proxy_pass http://x; }", "/other/x", "500", "/own", "a", "/", "b")
	f("server", "allow 10.0.0.0/8; deny all;", "/own 10.0.0.1", "a", "/ 10.0.0.1", "b", "/ 11.0.0.1", "404")
	f("server", "return 301 https://new.test$request_uri;", "/own", "301", "/", "301")
	f("server", "sub_filter a b;", "/own", "500", "/", "b")
	for _, text := range []string{"if ($a) { return 403; }", "location ~ (?!a) { deny all; }", "deny all", "auth_basic x;"} {
		f("server", text, "/own", "500", "/", "500")
	}
	f("auth", "proxy_pass_request_body on;", "/own", "500", "/", "b")
}

func TestRewriteInSnippet(t *testing.T) {
	w := newWorld(t)
	w.ingress("own", "ImplementationSpecific /app(/|$)(.*) a", "rewrite-target", "/$2", "denylist-source-range", office, "configuration-snippet",
		`rewrite ^(/app)$ $1/ redirect; rewrite ^/app/old https://new.test$request_uri? permanent; rewrite ^/app/v1/(.*) /v2/$1 break; rewrite ^/app/v /late break; rewrite ^/other /x break;`)
	w.ingress("rest", "Prefix / b")
	w.want("/app", "302", "/APP", "a", "/app/old", "301", "/other", "b", "/app/v1/x 198.51.100.1", "404")
	for target, want := range map[string]string{"/app/v1/x?q": "/v2/x?q", "/app/v3": "/late", "/app/x": "/x"} {
		if got := string(w.explain(target).MemberHeaders); !strings.HasPrefix(got, "GET "+want+" ") {
			t.Errorf("%s: want %s in\n%s", target, want, got)
		}
	}
	for _, text := range []string{"rewrite ^/a /b;", "rewrite ^/a /b last;", "rewrite (?!a) /b break;", "rewrite ^ /$host break;", "rewrite ^ https://$http_x/ redirect;"} {
		w.ingress("rest", "Prefix / b", "configuration-snippet", text)
		w.want("/", "500")
	}
}

func TestLimitsCookiesAndCiphers(t *testing.T) {
	w := newWorld(t)
	in := w.ingress("own", "Prefix / a", "limit-connections", "3", "affinity", "cookie", "session-cookie-secure", "true", "ssl-ciphers", "ECDHE-RSA-AES256-GCM-SHA384:DHE-RSA-AES256-GCM-SHA384:!aNULL")
	w.ingress("wide", "Prefix /wide a", "ssl-ciphers", "HIGH:!MD5")
	ciphers := w.settle().certs.Ciphers["x.test"]
	if added := in.parsed().paths[0].rules[0].Route.Added; added.Limit.InFlight != 3 || !added.Cookie.AlwaysSecure || !slices.Equal(ciphers, []uint16{tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384}) {
		t.Errorf("got %+v and %v", added, ciphers)
	}
	w.predicts("own", same, "wide", different)
}

func TestCiphersEndNoHost(t *testing.T) {
	for text, want := range map[string]int{"ECDHE-ECDSA-AES128-GCM-SHA256": 2, "ECDHE-RSA-AES128-GCM-SHA256:ECDHE-RSA-CHACHA20-POLY1305": 4, "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES256-GCM-SHA384": 2} {
		if list, err := cipherSuites(text); len(list) != want {
			t.Errorf("%s: got %v, %v; want %d suites", text, list, err, want)
		}
	}
	w := newWorld(t)
	putGateway(t, w.objects)
	putRoute(t, w.objects, "r", `"x.test"`, "{"+to("a")+"}")
	w.ingress("other/wild", "Prefix / c", "ssl-ciphers", "ECDHE-RSA-AES128-GCM-SHA256").Spec.Rules[0].Host = "*.test"
	all := w.settle().certs.Ciphers
	if own, isNamed := all["x.test"]; !isNamed || own != nil || all["*.test"] == nil {
		t.Errorf("got %v", all)
	}
}

func TestRewriteOutsideOfPaths(t *testing.T) {
	const text = "rewrite ^/css/own /x break; rewrite ^/css/(.*)$ /app/css/$1 redirect;"
	w := newWorld(t)
	w.ingress("own", "ImplementationSpecific /app(/|$)(.*) a", "rewrite-target", "/$2", "configuration-snippet", text)
	w.ingress("late", "Prefix /css/late b", "configuration-snippet", "rewrite ^/js /late redirect;")
	w.want("/css/a", "302", "/css/own", "404", "/css/late", "b", "/js", "404", "/", "404", "/app", "a")
	w.predicts("own", same, "late", same)
	for modsecurity, want := range map[string]string{"false": "302", "true": "b"} { // the default backend of another class keeps the rest
		w = newWorld(t)
		w.ingress("own", "Prefix /app a", "configuration-snippet", text, "enable-modsecurity", modsecurity)
		in := w.ingress("jetway:rest", "Prefix /rest b")
		in.Spec.DefaultBackend = &in.Spec.Rules[0].HTTP.Paths[0].Backend
		w.want("/css/a", want, "/", "b")
	}
}

func TestRewriteTakesNoOlderRoute(t *testing.T) {
	w := sharedWorld(t)
	putGateway(t, w.objects)
	putRoute(t, w.objects, "r", `"x.test"`, `{"matches": [{"path": {"value": "/api"}}], `+to("a")+"}")
	w.ingress("jetway:other/late", "Prefix /api c", "configuration-snippet", "rewrite ^/api/(.*) /$1 break;")
	w.want("/api/x", "a")
}

func TestRewriteWithCanary(t *testing.T) {
	w := newWorld(t)
	w.ingress("own", "Prefix / a", "configuration-snippet", "rewrite ^/old /new break;")
	w.ingress("bird", "Prefix / b", "canary", "true", "canary-by-header", "X-New")
	for _, value := range []string{"always", "never", "other"} {
		if got := string(w.explain("/old", [2]string{"X-New", value}).MemberHeaders); !strings.HasPrefix(got, "GET /new ") {
			t.Errorf("%s: got\n%s", value, got)
		}
	}
}

// TestRedirectWithCanary: a rule that responds itself has no requests to share.
func TestRedirectWithCanary(t *testing.T) {
	for _, notes := range [][]string{
		{"configuration-snippet", "rewrite ^/old /new permanent;"},
		{"configuration-snippet", "rewrite ^/app /new break;", "permanent-redirect", "https://y.test/"},
		{"configuration-snippet", "rewrite ^/app /new break; return 301 /new;"},
	} {
		w := newWorld(t)
		w.ingress("own", "Prefix / a", notes...)
		w.ingress("bird", "Prefix / b", "canary", "true", "canary-weight", "100", "canary-by-header", "X-New")
		w.want("/old", "301", "/app", "b")
	}
}

func TestCanaryWhosePodsEnd(t *testing.T) {
	for main, want := range map[string]string{"a": "a", "empty": "old"} {
		w := newWorld(t)
		for _, name := range []string{"old", "empty"} {
			put(t, &w.Services, `{"metadata": {"namespace": "ns", "name": %q}, "spec": {"ports": [{"port": 80}]}}`, name)
		}
		put(t, &w.Slices, `{"metadata": {"namespace": "ns", "name": "old", "labels": {"kubernetes.io/service-name": "old"}}, "addressType": "IPv4",
			"ports": [{"port": 80}], "endpoints": [{"addresses": ["192.0.2.5"], "conditions": {"ready": false, "serving": true, "terminating": true}}]}`)
		w.ingress("own", "Prefix / "+main)
		w.ingress("bird", "Prefix / old", "canary", "true", "canary-weight", "100")
		w.want("/", want)
	}
}

func TestHeadersForPods(t *testing.T) {
	w := newWorld(t)
	w.ingress("own", "Prefix / a", "upstream-vhost", "$service_name.$namespace.svc:$service_port", "configuration-snippet",
		`proxy_set_header X-Seen "$request_method ${request_uri} $http_x_in {host}"; proxy_set_header Origin ""; more_set_input_headers "X-Text: a\r\nX-Bad: 1";`)
	got := string(w.explain("/p?q", [2]string{"X-In", "{host}"}, [2]string{"Origin", "o"}, [2]string{"X_Scheme", "forged"}, [2]string{"X-Forwarded-For", "192.0.2.9"}, [2]string{"X-Request-ID", "mine"}).MemberHeaders)
	for _, line := range []string{"Host: a.ns.svc:80", "X-Seen: GET /p?q {host} {host}", "X-Text: a  X-Bad: 1", "X-Scheme: http", "X-Forwarded-Scheme: http", "X-Original-Forwarded-For: 192.0.2.9", "X-Request-Id: mine"} {
		if !strings.Contains(got, "\n"+line+"\r\n") || strings.Contains(got, "forged") || strings.Contains(got, "Origin:") {
			t.Errorf("want %q in\n%s", line, got)
		}
	}
}

func TestRedirectsStayOnTheirHost(t *testing.T) {
	f := func(url, want string) {
		t.Helper()
		to, err := parseRedirect(url, "301", false)
		if got := "wrong"; err == nil && to.Template != want || err != nil && want != got {
			t.Errorf("%s: got %+v, %v; want %s", url, to, err, want)
		}
	}
	f("https://www.$host$request_uri", "https://www.{host}{uri}")
	f("/login?to=$escaped_request_uri", "{scheme}://{header_host}/login?to={escaped_uri}")
	f("https://new.test/v2$request_uri", "https://new.test/v2{uri}")
	for _, url := range []string{"https://new.test$args", "https://$request_uri", "$args", "https://$http_x/", "https://a.test/$uri\r\nB: c", ""} {
		f(url, "wrong")
	}
	if _, err := parseRedirect("app", "302", false); err == nil || !strings.Contains(err.Error(), "a path that begins with /") {
		t.Errorf("a path without its slash: %v", err)
	}
}

func TestChallenge(t *testing.T) {
	const path = challengeFolder + "to-ken_1"
	w := newWorld(t)
	putService(t, w.objects, "solver")
	base := *w.base.Load()
	base.Cluster.AllowFrom, base.Filters.BasicAuth = []netip.Prefix{netip.MustParsePrefix(office)}, &filter.BasicAuth{Users: []string{"ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="}}
	w.SetBase(&base)
	w.ingress("own", "ImplementationSpecific "+path+" solver Exact "+challengeFolder+"app a Prefix / a", "whitelist-source-range", office, "rewrite-target", "/x")
	w.want(path, "solver", "POST "+path, "404", path+"/x", "404", path+"x", "404", challengeFolder+"app", "404", "/ 198.51.100.1", "401")
}

func TestRangeOrLogin(t *testing.T) {
	w := newWorld(t)
	put(t, &w.Secrets, `{"metadata": {"namespace": "ns", "name": "users"}, "data": %s}`, jsonOf(map[string][]byte{"auth": []byte("ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=")})())
	w.ingress("any", "Prefix / a", "auth-type", "basic", "auth-secret", "users", "whitelist-source-range", office, "satisfy", "any")
	w.ingress("all", "Prefix /all a", "auth-type", "basic", "auth-secret", "users", "whitelist-source-range", office)
	w.ingress("snippet", "Prefix /snippet a", "auth-type", "basic", "auth-secret", "users", "satisfy", "any", "denylist-source-range", "198.51.100.2",
		"configuration-snippet", "allow "+office+"; deny all;")
	w.want("/snippet 198.51.100.1", "a", "/snippet 198.51.100.2", "401", "/snippet", "401")
	w.want("/ 198.51.100.1", "a", "/", "401", "/all 198.51.100.1", "401", "/all", "404")
	if got := string(w.explain("/ 198.51.100.1", [2]string{"Authorization", "Basic forged"}).MemberHeaders); strings.Contains(got, "forged") {
		t.Errorf("the pod gets\n%s", got)
	}
}

// TestUsualLogins has the annotations that the manuals of login services recommend.
func TestUsualLogins(t *testing.T) {
	for _, notes := range [][]string{
		{"auth-url", "http://outpost.auth.svc:9000/auth/nginx", "auth-signin", "https://$host/start?rd=$scheme://$http_host$escaped_request_uri",
			"auth-response-headers", "Set-Cookie,X-Auth-Username", "auth-snippet", "proxy_set_header X-Forwarded-Host $http_host;"},
		{"auth-url", "$scheme://$host/oauth2/auth?allowed_groups=a", "auth-signin", "$scheme://$host/oauth2/start?rd=$request_uri", "auth-response-headers", "Authorization", "auth-cache-key", "$cookie_a"},
		{"auth-url", "http://login.$namespace.svc/verify?rd=$scheme://$http_host$request_uri", "auth-method", "GET", "auth-snippet", "auth_request_set $jwt $upstream_http_x_jwt;"},
		{"auth-url", "http://login$request_uri", "auth-request-redirect", "$request_uri"},
	} {
		w := newWorld(t)
		w.ingress("own", "Prefix / a", notes...)
		w.wrote("!Refused")
	}
}

func TestSettingsOfNginx(t *testing.T) {
	f := func(data string, pairs ...string) *world {
		t.Helper()
		w := newWorld(t)
		w.settings.NginxConfigMap = "nginx/main"
		put(t, &w.NginxSettings, `{"metadata": {"namespace": "nginx", "name": "more"}, "data": {"X-More": "$host"}}`)
		if data != "" {
			put(t, &w.NginxSettings, `{"metadata": {"namespace": "nginx", "name": "main"}, "data": {%s}}`, data)
		}
		w.ingress("plain", "Prefix / a")
		w.ingress("own", "Prefix /own b", "allowlist-source-range", "10.0.0.0/8", "enable-global-auth", "false")
		w.ingress("jetway:other", "Prefix /other b")
		w.want(append(pairs, "/other 192.0.2.9", "b")...)
		return w
	}
	f(`"whitelist-source-range": "`+office+`", "worker-processes": "2"`, "/ 198.51.100.1", "a", "/ 10.0.0.1", "404", "/own 10.0.0.1", "b")
	f(`"block-cidrs": "10.0.0.1, 192.0.2.9"`, "/ 10.0.0.1", "404", "/own 10.0.0.1", "404", "/own 10.0.0.2", "b")
	f(`"global-auth-url": "http://$nothing/"`, "/", "500", "/own 10.0.0.1", "b")
	f(`"server-snippet": "location /metrics { deny all; }", "location-snippet": "deny 10.0.0.1;"`, "/metrics", "403", "/ 10.0.0.1", "404", "/", "a")
	f(`"use-proxy-protocol": "true"`, "/", "a", "/own 10.0.0.1", "500")
	for _, data := range []string{"", `"block-user-agents": "bot"`, `"enable-modsecurity": "true"`, `"block-cidrs": "x"`, `"http-snippet": "deny all;"`, `"proxy-set-headers": "nginx/none"`, `"whitelist-source-range": "x"`} {
		f(data, "/", "500")
	}
	w := f(`"proxy-set-headers": "nginx/more", "add-headers": "more", "hide-headers": "A,B", "hsts": "true", "use-gzip": "true", "enable-modsecurity": "false"`, "/", "a")
	if got := string(w.explain("/").MemberHeaders); !strings.Contains(got, "X-More: x.test") || !strings.Contains(fmt.Sprint(w.Warnings()), "use-gzip") {
		t.Errorf("headers %s, warnings %q", got, w.Warnings())
	}
	if before := w.Ingresses["ns/own"].parsed(); w.use(w.objects) == nil || w.Ingresses["ns/own"].parsed() != before {
		t.Error("the objects are read again although the ConfigMap is the same")
	}
}

func TestAddressesInStatus(t *testing.T) {
	w := newWorld(t)
	w.settings.Addresses, w.settings.PodLabels = nil, "app=jetway"
	w.ingress("good", "Prefix / a")
	if problems := fmt.Sprint(w.settle().problems); !strings.Contains(problems, "no address") {
		t.Errorf("without pods: %s", problems)
	}
	for i, phase := range []string{"Running", "Running", "Pending"} {
		put(t, &w.Pods, `{"metadata": {"name": "p%d"}, "spec": {"nodeName": "n%[1]d"}, "status": {"phase": %q, "hostIP": "10.0.0.%[1]d"}}`, i, phase)
	}
	put(t, &w.Nodes, `{"metadata": {"name": "n0"}, "status": {"addresses": [{"type": "InternalIP", "address": "10.0.0.0"}, {"type": "ExternalIP", "address": "192.0.2.7"}]}}`)
	w.ingress("new", "Prefix /new a", "ssl-passthrough", "true")
	w.ingress("old", "Prefix /old a", "auth-type", "basic", "auth-secret", "none").Status.LoadBalancer.Ingress = []balancerAddress{{IP: "192.0.2.7"}, {Hostname: "theirs"}}
	w.wrote(`good/status {"metadata":{"resourceVersion":""},"status":{"loadBalancer":{"ingress":[{"ip":"10.0.0.1"},{"ip":"192.0.2.7"}]`, "!new/status",
		`old/status {"metadata":{"resourceVersion":""},"status":{"loadBalancer":{"ingress":[{"hostname":"theirs"}]`)
}

func TestExternalNames(t *testing.T) {
	w := newWorld(t)
	for _, name := range []string{"far", "near"} {
		put(t, &w.Services, `{"metadata": {"namespace": "ns", "name": %q}, "spec": {"type": "ExternalName", "externalName": "%[1]s.example."}}`, name)
	}
	w.ingress("own", "Prefix /far far Prefix /near near")
	w.want("/far", "500")
	w.settings.ExternalNames, w.last = true, nil
	w.want("/far", "503")
	w.wrote("!NoEndpoints") // the resolver has not been asked yet
	resolve := func(failure error) {
		w.names.lookup = func(_ context.Context, _, host string) ([]netip.Addr, error) {
			if failure != nil {
				return nil, failure
			}
			if !strings.HasSuffix(host, ".") {
				t.Errorf("the search domains count for %s", host)
			}
			return []netip.Addr{netip.MustParseAddr(map[string]string{"far.example": "192.0.2.5", "near.example": "127.0.0.1"}[strings.TrimSuffix(host, ".")])}, nil
		}
		w.names.resolve(t.Context())
		w.last = nil
	}
	for _, failure := range []error{nil, context.DeadlineExceeded} {
		resolve(failure)
		w.want("/far", "far", "/near", "503")
		w.wrote("!far.example", "near.example. of the Service ns/near leads to 127.0.0.1")
	}
	resolve(&net.DNSError{IsNotFound: true})
	w.want("/far", "503")
	w.wrote("far.example. of the Service ns/far has no address")
}

func TestHashBy(t *testing.T) {
	w := newWorld(t)
	w.ingress("own", "Prefix / a", "upstream-hash-by", "$cookie_id-${arg_room}$http_x_user$host")
	hash := func(target, cookie string) uint64 {
		return w.explain(target, [2]string{"Cookie", cookie}).RoutingDecision.Hash
	}
	if one := hash("/a?room=1", "id=1"); one == 0 || one != hash("/b?x=2&room=1", "x=2; id=1") || one == hash("/a?room=2", "id=1") || one == hash("/a?room=1", "id=2") {
		t.Error("the hash does not follow from the cookie and the parameter alone")
	}
}

func TestUsersAsKeys(t *testing.T) {
	w := newWorld(t)
	s := put(t, &w.Secrets, `{"metadata": {"namespace": "ns", "name": "users"}, "data": %s}`, jsonOf(map[string][]byte{"ann": []byte("{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n"), "token": []byte("other")})())
	if err := json.Unmarshal(jsonOf(s)(), s); err != nil || strings.Contains(string(s.Data.UserMap), "other") { // as after a restart
		t.Fatal(err, s.Data)
	}
	w.ingress("own", "Prefix / a", "auth-type", "basic", "auth-secret", "users", "auth-secret-type", "auth-map")
	w.want("/", "401")
	if e := w.explain("/", [2]string{"Authorization", "Basic YW5uOnNlY3JldA=="}); e.Status != 0 {
		t.Errorf("the right password gets %d", e.Status)
	}
}

// TestNamesOfDomainsStay: they are in the cookies of sessions.
func TestNamesOfDomainsStay(t *testing.T) {
	got := headersText("Request", nil) + headersText("Response", []filter.Header{{Name: "A", Value: "b", Add: true}, {Name: "C"}})
	if want := `filter.RequestHeaders(nil)filter.ResponseHeaders{filter.Header{Name:"A", Value:"b", Add:true, Shown:""}, filter.Header{Name:"C", Value:"", Add:false, Shown:""}}`; got != want {
		t.Errorf("got %s", got)
	}
}

// TestSecondValueOfRoute: the first value chooses the route, and no other leads past a guard.
func TestSecondValueOfRoute(t *testing.T) {
	w := newWorld(t)
	match := func(path, value string) string {
		return fmt.Sprintf(`"matches": [{"path": {"value": %q}, "queryParams": [{"name": "do", "value": %q}]}], `, path, value)
	}
	putGateway(t, w.objects)
	putRoute(t, w.objects, "r", `"x.test"`, `{`+match("/api", "login")+to("b")+`}, {`+match("/open", "a")+to("a")+`}, {`+match("/open", "b")+to("b")+`},
		{`+match("/open", "delete")+`"filters": [{"type": "ExternalAuth"}], `+to("a")+`}`)
	w.ingress("jetway:api", "Prefix /api a", "allowlist-source-range", "10.0.0.0/8")
	w.ingress("jetway:canary", "Prefix /api b", "canary", "true", "canary-by-header", "X-Canary")
	w.ingress("jetway:page", "Exact /page a", "rewrite-target", "/index.php?p=page")
	w.want("/api?do=login", "b", "/api?do=login&do=login", "b", "/api?do=login&do=delete", "400", "/api?do=delete&do=login", "404", "/api?do=a&do=b 10.0.0.1", "a",
		"/open?do=a&do=b", "a", "/open?do=b&do=a", "b", "/open?do=a&do=delete", "400", "/OPEN?Do=delete", "500", "/page?q=admin", "a", "/page?p=admin", "400")
	if e := w.explain("/api 10.0.0.1", [2]string{"X-Canary", "always"}, [2]string{"X-Canary", "other"}); e.Status != 0 {
		t.Errorf("a canary has the guards of its Ingress, but the status is %d", e.Status)
	}
}

// TestSecondValueBeforeWiderHost: with the other value alone, a wider pattern or the default backend would get the request.
func TestSecondValueBeforeWiderHost(t *testing.T) {
	open := `{"matches": [{"path": {"value": "/api"}, "queryParams": [{"name": "do", "value": "login"}]},
		{"path": {"value": "/head"}, "headers": [{"name": "X-Do", "value": "login"}]}, {"path": {"type": "Exact", "value": "/a"}}], ` + to("b") + `}`
	for _, wider := range []string{"open", "pattern", "default backend"} {
		w := newWorld(t)
		putGateway(t, w.objects)
		putRoute(t, w.objects, "r", `"x.test"`, open)
		putRoute(t, w.objects, "between", `"*.test"`, `{"matches": [{"path": {"value": "/other"}}], `+to("a")+`}`)
		w.ingress("jetway:page", "Exact /page a", "rewrite-target", "/index.php?p=page")
		doubted, script, status := "400", "b", 400
		switch wider {
		case "open":
			putRoute(t, w.objects, "all", "", `{`+to("a")+`}`)
			doubted, status = "b", 0
			w.want("/page?p=admin", "a")
		case "pattern":
			putRoute(t, w.objects, "all", "", `{"matches": [{"path": {"value": "/api"}}, {"path": {"value": "/head"}}, {"path": {"type": "RegularExpression", "value": ".*php"}}],
				"filters": [{"type": "ExternalAuth"}], `+to("b")+`}`)
			script = "400"
			w.want("/api?do=delete", "500", "/page?p=admin", "400")
		default:
			put(t, &w.Ingresses, `{"metadata": {"namespace": "ns", "name": "rest", "annotations": {%q: %q}},
				"spec": {"ingressClassName": "jetway", "defaultBackend": {"service": {"name": "b", "port": {"number": 80}}}}}`, nginxPrefix+"allowlist-source-range", office)
			w.want("/api?do=delete", "404", "/api?do=delete 198.51.100.1", "b", "/page?p=admin", "400")
		}
		w.want("/api?do=login", "b", "/api?do=login&do=login", "b", "/api?do=login&do=delete", doubted, "/a;id=1", "b", "/a;b.php", script, "/page?q=admin", "a")
		if e := w.explain("/head", [2]string{"X-Do", "login"}, [2]string{"X-Do", "delete"}); e.Status != status {
			t.Errorf("%s: two headers get the status %d", wider, e.Status)
		}
	}
}

// TestRewriteTargetWithFinalMark: in nginx it drops the query. It must not become a part of a value.
func TestRewriteTargetWithFinalMark(t *testing.T) {
	w := newWorld(t)
	w.ingress("own", "ImplementationSpecific /d/(.*) a", "rewrite-target", "/i?p=$1?")
	if got := string(w.explain("/d/x").MemberHeaders); !strings.HasPrefix(got, "GET /i?p=x HTTP") {
		t.Error(got)
	}
}
