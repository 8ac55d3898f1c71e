package membership

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"regexp"
	"strings"

	"jetway/test/harness"
)

// These scenes of TestRoutes have Ingress objects as people write them for ingress-nginx.

// echoPod creates a Service whose pod responds with what it has got. With secure, it speaks TLS.
func (r *routes) echoPod(name string, secure *tls.Config) (port int) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		r.Fatal(err)
	}
	server := &http.Server{TLSConfig: secure, ErrorLog: log.New(io.Discard, "", 0), Protocols: new(http.Protocols), Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch req.URL.Path {
		case "/never":
			<-req.Context().Done()
		case "/auth":
			if w.Header().Set("X-User", "ann"); req.Header.Get("Cookie") == "" {
				w.WriteHeader(http.StatusUnauthorized)
			}
		}
		fmt.Fprintln(w, name, req.Proto, req.Host, req.RequestURI)
		if req.Header.Write(w); req.TLS != nil {
			fmt.Fprintln(w, "TLS for", req.TLS.ServerName, "with", len(req.TLS.PeerCertificates))
		}
	})}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	if secure != nil {
		go server.ServeTLS(ln, "", "")
	} else {
		go server.Serve(ln)
	}
	r.Cleanup(func() { server.Close() })
	port = ln.Addr().(*net.TCPAddr).Port
	r.api.Pods("ns", name, name, fmt.Sprint("http:", port), name+" 127.0.0.1 ready")
	r.apply(fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {namespace: ns, name: %s}, spec: {ports: [{name: http, port: 80, targetPort: web}]}}`, name))
	r.ingress(name, "backend-protocol: "+map[bool]string{true: "HTTP", false: "HTTPS"}[secure == nil], "", "Prefix / "+name)
	r.want(name+".test/", "200 "+name)
	return port
}

// lacks checks that a request succeeds, and that a text is not in its response.
func (r *routes) lacks(request, text string) {
	r.Helper()
	if got := r.ask(request); !strings.HasPrefix(got, "200") || strings.Contains(got, text) {
		r.Errorf("%s: got %q, want 200 without %q", request, got, text)
	}
}

func ingressRedirects(r *routes) {
	var pairs []string
	for i, c := range [][4]string{ // annotations, path, request, response
		{"rewrite-target: /$1", "Own /app(/.*)", "/app/x%2Fy/?q", `200 a GET /x%2Fy/\?q`},
		{"rewrite-target: '/v2/${1}/${2}'", `Prefix /u/(\d+)/(.*)`, "/u/7/x", "200 a GET /v2/7/x\n"},
		{"rewrite-target: /$2", "Exact /e(/|$)(.*)", "/e/x", "200 a GET /x\n"},
		{"rewrite-target: /$2", "Own /e(/|$)(.*)", "/e", "200 a GET /\n"},
		{"rewrite-target: /app/", "Prefix /app/", "/app/x", "200 a GET /app/x\n"},
		{"rewrite-target: /", "Prefix /app", "/app/x", "200 a GET /\n"},
		{"rewrite-target: /x$uri", "Prefix /", "/", "500"},
		{"use-regex: 'True'", `Own /f/.*\.(css|js)$`, "/F/a.js", "200 a GET /F/a.js"},
		{"rewrite-target: 'https://new.test/$1'", "Own /old/(.*)", "/old/x?q", `302.*Location: https://new.test/x\?q\r`},
		{"rewrite-target: 'https://$host/new/$1'", "Own /old/(.*)", "/old/x", `302.*Location: https://HOST/new/x\r`},
		{"rewrite-target: 'https://new.test$request_uri'", "Prefix /", "/x?q", `302.*Location: https://new.test/x\?q\r`},
		{"permanent-redirect: 'https://new.test'; permanent-redirect-code: '308'", "Prefix /", "/x?q", `308.*Location: https://new.test/\r`},
		{"permanent-redirect: '$scheme://new.test$request_uri'", "Prefix /", "/x?q", `301.*Location: http://new.test/x\?q\r`},
		{"permanent-redirect: '$scheme://$host/new?a=b'", "Prefix /old", "/old?q", `301.*Location: http://HOST/new\?a=b\r`},
		{"permanent-redirect: 'https://new.test/$cookie_x'", "Prefix /", "/", "500"},
		{"permanent-redirect: ''", "Prefix /", "/", "200 a"},
		{"temporal-redirect: 'https://new.test/p#f'", "Prefix /", "/", `302.*Location: https://new.test/p#f\r`},
		{"temporal-redirect: 'https://new.test/'; temporal-redirect-code: '307'", "Prefix /", "/", "307"},
		{"app-root: /app", "Prefix /app", "/", `302.*Location: http://HOST/app\r`},
		{"force-ssl-redirect: 'true'", "Prefix /", "/x", `308.*Location: https://HOST/x\r`},
		{"ssl-redirect: 'true', kubernetes.io/ingress.allow-http: 'false'", "Prefix /", "/", "200 a"},
		{"Whitelist_Source_Range: 10.0.0.0/8", "Prefix /", "/", "500"},
		{"ssl-redirect: 'true', example.com/allowlist-source-range: 10.0.0.0/8", "Prefix /", "/", "500"}, // as with --annotations-prefix
		{"ssl-redirect: 'true', haproxy.org/whitelist-source-range: 10.0.0.0/8", "Prefix /", "/", "200 a"},
		{"ssl-redirect: 'true', alb.ingress.kubernetes.io/backend-protocol: HTTP", "Prefix /", "/", "200 a"},
		{`whitelist-source-range: "10.0.0.0/8\n127.0.0.1,\n"`, "Prefix /", "/", "200 a"},
		{"denylist-source-range: '::ffff:127.0.0.0/104'", "Prefix /", "/", "404"},
		{"whitelist-source-range: 10.0.0.0/8; satisfy: any", "Prefix /", "/", "404"},
		{"proxy-body-size: '0'; proxy-read-timeout: '2147483647'; proxy-send-timeout: 60s; proxy-connect-timeout: '-1'", "Prefix /", "/|Content-Length: 2000", "200 a"},
	} {
		name := fmt.Sprint("case", i)
		r.ingress(name, c[0], "", c[1]+" a")
		pairs = append(pairs, name+".test"+c[2], strings.ReplaceAll(c[3], "HOST", name+".test"))
	}
	r.ingress("www@www.twin.test", "from-to-www-redirect: 'true'", "", "Prefix / a")
	r.ingress("plain", "ssl-redirect: 'false'", "tls: [{hosts: [plain.test]}],", "Prefix / a")
	r.settle()
	r.want(append([]string{"plain.test/", "200 a", "twin.test/x?q", `308.*Location: http://www.twin.test/x\?q\r`}, pairs...)...)
}

// ingressNeighbours: what an Ingress means for the others on its host.
func ingressNeighbours(r *routes) {
	const office = "whitelist-source-range: 10.0.0.0/8"
	r.ingress("alias@names.test", "server-alias: 'second.test third.test'; use-regex: 'true'", "", "Prefix / a")
	r.ingress("inner@names.test", office, "", "Prefix /admin a", "Own /x/.*/secret a")
	r.ingress("other/guest@names.test", plain, "", "Prefix /guest c")
	r.ingress("look@ahead.test", "use-regex: 'true'", "", "Own /(?!x).* a")
	r.ingress("other/look@ahead.test", plain, "", "Prefix / c")
	r.ingress("wide-open@closed.test", plain, "", "Prefix / a")
	r.ingress("closed@closed.test", "use-regex: 'true'; "+office, "", "Own /(?!x).* a")
	r.ingress("rest@mtls.test", plain, "", "Prefix /rest a")
	r.ingress("mtls@mtls.test", "auth-tls-secret: ns/ca", "", "Prefix /one a")
	r.ingress("other/rest@mtls.test", plain, "", "Prefix / c")
	r.ingress("tuned@names.test", "server-snippet: 'sub_filter a b;'", "", "Prefix /tuned a")
	r.settle()
	r.want("second.test/", "200 a", "third.test/admin", "404", "names.test/x/y/secret", "404", "names.test/guest", "200 c", "second.test/guest", "200 a", "names.test/tuned", "500",
		"ahead.test/y", "200 c", "closed.test/y", "404", "mtls.test/rest", "500", "mtls.test/", "200 c")
	r.ingress("mtls@mtls.test", plain, "", "Prefix /one a")
	r.want("mtls.test/rest", "200 a")
}

func ingressToPods(r *routes) {
	_, cert, key := harness.Certificate(r.T, "pod.inner")
	pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
	if err != nil {
		r.Fatal(err)
	}
	r.secret("ns", "inner", "ca.crt", cert, "tls.crt", cert, "tls.key", key)
	r.echoPod("echo", nil)
	r.echoPod("safe", &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert})
	const verify = "backend-protocol: HTTPS; proxy-ssl-secret: ns/inner; proxy-ssl-verify: 'on'; proxy-ssl-name: "
	r.ingress("verified", verify+"pod.inner", "", "Prefix / safe")
	r.ingress("impostor", verify+"other.inner", "", "Prefix / safe")
	r.ingress("grpc", "backend-protocol: grpc", "", "Prefix / echo")
	r.ingress("grpcs", "backend-protocol: GRPCS", "", "Prefix / safe")
	r.ingress("headers", "upstream-vhost: 'inner:81'; x-forwarded-prefix: /p", "defaultBackend: {service: {name: echo, port: {name: web}}},", "Prefix /a a")
	r.ingress("cookie", "affinity: cookie; session-cookie-name: s; session-cookie-path: /p; session-cookie-domain: .cookie.test; session-cookie-samesite: strict; session-cookie-max-age: '600'", "", "Prefix / echo")
	r.ingress("expires", "affinity: cookie; session-cookie-expires: '700'", "", "Prefix / echo")
	r.ingress("cors", "enable-cors: 'true'; cors-allow-origin: 'https://a.test, https://*.b.test'; cors-allow-methods: 'PUT, GET'; cors-allow-headers: X-A; cors-expose-headers: '*, X-B'; cors-max-age: '9'", "", "Prefix / echo")
	r.ingress("anonymous", "enable-cors: 'true'; cors-allow-origin: 'https://a.test'; cors-allow-credentials: 'false'; cors-allow-headers: '*'", "", "Prefix / echo")
	r.ingress("slow", "proxy-read-timeout: '1'", "", "Prefix / echo")
	r.ingress("rare", "limit-rpm: '1'; limit-burst-multiplier: '1'; limit-rps: '100'", "", "Prefix / echo")
	r.ingress("main1@birds.test", "rewrite-target: /$1", "", "Own /app/(.*) a")
	r.ingress("value@birds.test", "canary: 'true'; canary-by-header: X-V; canary-by-header-value: a.b", "", "Own /app/(.*) b")
	r.ingress("main2@birds.test", plain, "", "Prefix /pattern a", "Prefix /all a")
	r.ingress("pattern@birds.test", "canary: 'true'; canary-by-header: X-V; canary-by-header-pattern: '^v[0-9]'", "", "Prefix /pattern b")
	r.ingress("all@birds.test", "canary: 'true'; canary-weight: '5'; canary-weight-total: '5'", "", "Prefix /all b")
	r.apply(`{apiVersion: v1, kind: Service, metadata: {namespace: ns, name: far}, spec: {type: ExternalName, externalName: c.other.svc.cluster.local, ports: [{port: 80}]}}`)
	r.ingress("pages", "default-backend: echo; custom-http-errors: '504'; proxy-read-timeout: '1'", "", "Prefix /never echo", "Prefix /gone none")
	r.ingress("snippet", "configuration-snippet: 'expires 1h;add_header X-A $host;'; server-snippet: 'location = /robots.txt { return 200 none;}'", "", "Prefix / echo")
	r.ingress("far", plain, "", "Prefix / far", "Prefix /near a")
	r.settle()
	const preflight = "OPTIONS cors.test/|Access-Control-Request-Method: PUT|Origin: https://x.b.test"
	r.want("verified.test/", "200 safe.*TLS for pod.inner with 1", "impostor.test/", "502", "safe.test/", "200 safe HTTP/1.1.*with 0", "grpc.test/", "200 echo HTTP/2.0", "grpcs.test/", "200 safe HTTP/2.0",
		"headers.test/", "200 echo HTTP/1.1 inner:81 /.*X-Forwarded-Prefix: /p", "expires.test/", "200.*Max-Age=700",
		preflight, "20.*Credentials: true.*Headers: X-A.*Methods: PUT, GET.*Origin: https://x.b.test.*Max-Age: 9\r", "cors.test/|Origin: https://a.test", "200.*Expose-Headers: X-B",
		"pages.test/never", "504 echo.*X-Code: 504", "pages.test/gone", "200 echo.*X-Code: 503", "snippet.test/", "200 echo.*max-age=3600.*X-A: snippet.test", "snippet.test/robots.txt", "200 none",
		"slow.test/never", "504", "rare.test/", "200", "rare.test/", "200", "rare.test/", "429", "far.test/", "500", "far.test/near", "200 a",
		"birds.test/app/x|X-V: a.b", "200 b GET /x", "birds.test/app/x|X-V: axb", "200 a GET /x", "birds.test/pattern|X-V: v2", "200 b", "birds.test/pattern|X-V: xv2", "200 a", "birds.test/all", "200 b")
	for _, part := range []string{"Path=/p", "Domain=cookie.test", "SameSite=Strict", "Max-Age=600"} {
		r.want("cookie.test/p", `200.*Set-Cookie: s-[^\r]*`+part)
	}
	r.lacks("cors.test/|Origin: https://c.test", "Allow-Origin")
	r.lacks("anonymous.test/|Origin: https://a.test", "Allow-Credentials")
}

func ingressLogins(r *routes) {
	url := fmt.Sprintf("auth-url: 'http://127.0.0.1:%d/auth'; ", r.echoPod("guard", nil))
	r.ingress("user@users.test", url+"auth-response-headers: 'X-User, X-Group, Authorization'; auth-signin: 'https://login.test/?rm=$request_method&n=$auth_resp_n'; auth-signin-redirect-param: to", "", "Prefix / echo")
	r.ingress("api@users.test", plain, "", "Prefix /api echo")
	r.ingress("realm@users.test", `auth-type: Basic; auth-secret: ns/users; auth-realm: "Log in \"here\"\r\nX-Bad: 1"`, "", "Prefix /realm echo")
	r.ingress("any@*.users.test", url+"auth-signin: 'https://$host/start?rd=$scheme://$http_host$escaped_request_uri'", "", "Prefix / echo")
	r.ingress("late", "auth-type: basic; auth-secret: late", "", "Prefix / echo")
	r.settle()
	const password = "|Authorization: Basic YW5uOnNlY3JldA=="
	r.want("users.test/|Cookie: a=b|X-User: eve", "200 echo.*X-User: ann", "users.test/x", `302.*Location: https://login.test/\?rm=GET&n=&to=http%3A%2F%2Fusers.test%2Fx\r`,
		"users.test/api|Authorization: Bearer t", "200 echo.*Authorization: Bearer t", "users.test/realm", `401.*realm="Log in \\"here\\"  X-Bad`,
		"x.users.test/", `302.*Location: /start\?rd=http%3A%2F%2Fx.users.test%2F\r`, "late.test/"+password, "500")
	r.lacks("users.test/|Cookie: a=b|X_Group: admin|X-Group: admin", "admin")
	r.lacks("users.test/realm"+password, "Authorization")
	r.secret("ns", "late", "auth", "# users\r\nbob:locked\r\n"+userLine+"\r\n")
	r.want("late.test/"+password, "200 echo", "late.test/", "401")
}

func ingressCertificates(r *routes) {
	r.certificate("ns", "wide", "*.certs.test")
	r.certificate("other", "wrong", "wrong.test")
	r.ingress("other/wrong@a.certs.test", plain, "tls: [{hosts: [a.certs.test], secretName: wrong}],", "Prefix /c c")
	r.ingress("other/none@b.certs.test", plain, "tls: [{hosts: [b.certs.test], secretName: none}],", "Prefix / c")
	r.ingress("wide@*.certs.test", plain, "tls: [{hosts: ['*.certs.test'], secretName: wide}],", "Prefix / a")
	r.ingress("other/alone", plain, "tls: [{hosts: [alone.test], secretName: wrong}],", "Prefix / c")
	r.want("https://alone.test/", `200 c.*certificate \[wrong.test\]`)
	r.want("https://a.certs.test/c", `200 c.*certificate \[\*.certs.test\]`)
	r.want("https://b.certs.test/", `200 c.*certificate \[\*.certs.test\]`)
	r.want("https://paths.test/one", `200 a.*certificate \[\]`)
	if out, _ := run(r.T, r.j.Dir, "check-ingress", "--kubeconfig", "kubeconfig"); !regexp.MustCompile(`(?s)refused +ns/far\n.*external_names.*same +ns/snippet\n`).MatchString(out) {
		r.Errorf("jetway check-ingress:\n%s", out)
	}
	r.wrote(`"name":"alone".*Secret other/wrong is not valid for alone.test`)
	if out, _ := run(r.T, r.j.Dir, "certificates", "--admin", "unix:"+r.j.Socket()); !regexp.MustCompile(`\*\.certs\.test .*Secret ns/wide`).MatchString(out) {
		r.Errorf("jetway certificates:\n%s", out)
	}
	if series := fmt.Sprintf(`jetway_tls_cert_not_after_seconds{cert_file="Secret ns/wide",listener="127.0.0.1:%d"}`, r.https); r.j.Metric(series) == "" {
		r.Errorf("there is no %s", series)
	}
}
