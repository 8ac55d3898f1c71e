package membership

import (
	"cmp"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"gopkg.in/yaml.v3"

	"jetway/test/harness"
)

// routes is a Jetway that reads routes from a small API server. The Services a, b and other/c have one pod each.
type routes struct {
	*testing.T
	api         apiServer
	j           *harness.Jetway
	conf        string
	http, https int
	pods        map[string]*harness.TestMember
	applied     int
}

func startRoutes(t *testing.T) *routes {
	r := newRoutes(t)
	r.start()
	return r
}

func newRoutes(t *testing.T) *routes {
	r := &routes{T: t, api: startAPIServer(t), http: harness.FreePort(t), https: harness.FreePort(t), pods: map[string]*harness.TestMember{}}
	for _, name := range []string{"ns/a", "ns/b", "other/c", "/shared", "/private"} {
		namespace, name, _ := strings.Cut(name, "/")
		if r.pods[name] = harness.StartMember(t, name, nil); namespace != "" {
			r.api.ServiceWithPorts(namespace, name, "http:80")
			r.api.Pods(namespace, name, name, fmt.Sprint("http:", r.pods[name].Port), name+" 127.0.0.1 ready")
		}
	}
	r.conf = fmt.Sprintf(`
loadbalancer:
  listeners:
    - {address: "127.0.0.1:%d", public_port: 80}
    - {address: "127.0.0.1:%d", public_port: 443, tls: {}}
  admin: {address: "127.0.0.1:%d"}
  state_dir: %s
ingress: {kubeconfig: kubeconfig, classes: [nginx], addresses: [192.0.2.1]}
tenants: {identify: [{path: "/t/{tenant}/"}, {api_key: {header: X-Key}}], directory: {file: tenants.csv, keys_file: keys.csv}}
membership:
  static: [{domain: shared, host: 127.0.0.1, http: %d}, {domain: private, host: 127.0.0.1, http: %d}, {domain: shared, sub_domain: mgt, id: m, host: 127.0.0.1, http: %[5]d}]
services:
  defaults: {credential: optional, response_headers: {X-Default: "1"}, limits: {tenant_rate: 0.01, tenant_burst: 3}}
  shop:
    hosts: [shop.test, "*.shop.test"]
    route_namespaces: [ns]
    rules: [{path_prefix: /secret, basic_auth: {users: [%[7]q]}}]
    domains:
      shared: {sub_domains: {worker: {}, mgt: {hosts: [shop.test/admin], allow_from: [10.0.0.0/8]}}}
      private: {tenant_range: 2}
`, r.http, r.https, harness.FreePort(t), t.TempDir(), r.pods["shared"].Port, r.pods["private"].Port, userLine)
	return r
}

// userLine has the password "secret".
const userLine = "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="

func (r *routes) start() {
	r.j = harness.Start(r.T, r.conf, append(r.api.files(), harness.WithFile("tenants.csv", "name,id\nsmall.com,1\nbig.com,2\n"))...)
}

// apply creates objects, each younger than the one before.
func (r *routes) apply(text string) {
	r.Helper()
	for d := yaml.NewDecoder(strings.NewReader(text)); ; {
		var object map[string]any
		if err := d.Decode(&object); err == io.EOF {
			return
		} else if err != nil {
			r.Fatalf("%v in\n%s", err, text)
		}
		r.applied++
		object["metadata"].(map[string]any)["creationTimestamp"] = fmt.Sprintf("%04d-01-01T00:00:00Z", 2000+r.applied)
		r.api.Apply(object)
	}
}

// ingress creates an Ingress for NAME.test, unless name is NAMESPACE/NAME@HOST. Each path is "TYPE PATH SERVICE".
func (r *routes) ingress(name, annotations, more string, paths ...string) {
	r.Helper()
	namespace := "ns"
	if before, after, ok := strings.Cut(name, "/"); ok {
		namespace, name = before, after
	}
	name, host, _ := strings.Cut(name, "@")
	for i, path := range paths {
		f := strings.Fields(path)
		backend := fmt.Sprintf("service: {name: %s, port: {number: 80}}", f[2])
		if f[2] == "shop" {
			backend = "resource: {apiGroup: jetway.dev, kind: Service, name: shop}"
		}
		paths[i] = fmt.Sprintf("{pathType: %s, path: '%s', backend: {%s}}", strings.Replace(f[0], "Own", "ImplementationSpecific", 1), f[1], backend)
	}
	r.apply(fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: %s, name: %s, annotations: {%s}},
  spec: {ingressClassName: nginx, %s rules: [{host: '%s', http: {paths: [%s]}}]}}`, namespace, name,
		regexp.MustCompile(`(^|; )`).ReplaceAllString(annotations, ", nginx.ingress.kubernetes.io/")[2:], more, cmp.Or(host, name+".test"), strings.Join(paths, ", ")))
}

// ask returns status, headers and body as one text. request is "[METHOD ]URL[|NAME: value]".
func (r *routes) ask(request string) string {
	parts, method := strings.Split(request, "|"), http.MethodGet
	if before, after, ok := strings.Cut(parts[0], " "); ok {
		method, parts[0] = before, after
	}
	if !strings.Contains(parts[0], "://") {
		parts[0] = "http://" + parts[0]
	}
	req, err := http.NewRequest(method, parts[0], nil)
	if err != nil {
		r.Fatal(err)
	}
	for _, field := range parts[1:] {
		name, value, _ := strings.Cut(field, ": ")
		if req.Header.Add(name, value); name == "Content-Length" {
			req.Body = io.NopCloser(strings.NewReader(strings.Repeat("x", 2000)))
			req.ContentLength = 2000
		}
	}
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, ServerName: req.URL.Hostname()}}
	req.URL.Host = "127.0.0.1:" + cmp.Or(req.URL.Port(), fmt.Sprint(map[string]int{"http": r.http, "https": r.https}[req.URL.Scheme]))
	res, err := transport.RoundTrip(req)
	if err != nil {
		return "error: " + err.Error()
	}
	defer res.Body.Close()
	var text strings.Builder
	body, _ := io.ReadAll(res.Body)
	fmt.Fprintf(&text, "%d %s\n", res.StatusCode, body)
	if res.Header.Write(&text); res.TLS != nil {
		fmt.Fprint(&text, "certificate ", res.TLS.PeerCertificates[0].DNSNames)
	}
	return text.String()
}

// settle waits until Jetway has all that was applied of one kind.
func (r *routes) settle() {
	r.Helper()
	host := fmt.Sprint("settled", r.applied)
	r.ingress(host, "ssl-redirect: 'true'", "", "Prefix / a")
	harness.Eventually(r.T, "the routes are in use", func() bool { return strings.HasPrefix(r.ask(host+".test/"), "200 a") })
}

// want checks pairs of a request and a regular expression for the response. It waits for those that should succeed.
func (r *routes) want(pairs ...string) {
	r.Helper()
	for i := 0; i < len(pairs); i += 2 {
		check := func() error {
			if got := r.ask(pairs[i]); !regexp.MustCompile("(?s)^" + pairs[i+1]).MatchString(got) {
				return fmt.Errorf("%s: got %q, want %q", pairs[i], got, pairs[i+1])
			}
			return nil
		}
		if i == 0 {
			harness.EventuallyNil(r.T, "the first request", check)
		} else if err := check(); err != nil {
			r.Error(err)
		}
	}
}

// wrote waits for requests to the API server, by regular expressions.
func (r *routes) wrote(patterns ...string) {
	r.Helper()
	for _, pattern := range patterns {
		harness.EventuallyNil(r.T, pattern, func() error {
			if all := r.api.Writes(); !regexp.MustCompile(pattern).MatchString(all) {
				return fmt.Errorf("it is not in\n%s", all)
			}
			return nil
		})
	}
}

func (r *routes) secret(namespace, name string, pairs ...string) {
	data := ""
	for i := 0; i < len(pairs); i += 2 {
		data += fmt.Sprintf("%s: %q, ", pairs[i], base64.StdEncoding.EncodeToString([]byte(pairs[i+1])))
	}
	r.apply(fmt.Sprintf(`{apiVersion: v1, kind: Secret, metadata: {namespace: %s, name: %s}, data: {%s}}`, namespace, name, data))
}

func (r *routes) certificate(namespace, name string, hosts ...string) {
	_, cert, key := harness.Certificate(r.T, hosts...)
	r.secret(namespace, name, "tls.crt", cert, "tls.key", key)
}

// TestRoutes runs Ingress and Gateway API objects through one Jetway. The official suite has much more, see TestClusterConformance.
func TestRoutes(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	r := startRoutes(t)
	for _, scene := range []func(*routes){ingressPaths, ingressAnnotations, ingressAccess, ingressCanary, ingressRedirects, ingressNeighbours, ingressToPods, ingressLogins, ingressCertificates,
		routesToTenants, gatewayRoutes, gatewayToPods, exampleOfManual, routesWithoutServer} {
		scene(r)
	}
}

const plain = "ssl-redirect: 'true'" // the default

func ingressPaths(r *routes) {
	r.certificate("ns", "tls", "secure.test")
	r.ingress("paths", plain, "", "Exact /one a", "Prefix /one/ b", "Own /two a", "Prefix /two/long b", "Prefix /gone missing")
	r.ingress("other/second@paths.test", plain, "", "Exact /one c", "Prefix /three c")
	r.ingress("wild@*.wild.test", plain, "defaultBackend: {service: {name: b, port: {name: http}}},", "Prefix /a a")
	r.ingress("secure", plain, "tls: [{hosts: [secure.test], secretName: tls}],", "Prefix / a")
	r.ingress("other/thief@x.shop.test", plain, "", "Prefix / c")
	r.ingress("other/broad@*.test", plain, "", "Prefix /broad c")
	r.ingress("other/foreign", plain, "tls: [{hosts: [foreign.test], secretName: tls}],", "Prefix / a")
	r.settle()
	r.want("https://secure.test/", `200 a.*X-Default: 1.*certificate \[secure.test\]`, "secure.test/x?y", "308.*Location: https://secure.test/x\\?y", "secure.test/.well-known/acme-challenge/x", "200 a",
		"paths.test/one", "200 a", "paths.test/one/x", "200 b", "paths.test/ones", "404", "paths.test/twofold", "404", "paths.test/two/long/x", "200 b", "paths.test/gone", "500",
		"paths.test/three", "200 c", "paths.test/broad", "404", "x.test/broad", "200 c", "x.wild.test/a", "200 a", "x.wild.test/", "200 b", "y.x.wild.test/a", "404",
		"x.shop.test/", "200 shared", "shop.test/broad", "200 shared", "https://foreign.test/", `500.*certificate \[\]`)
	r.wrote(`PATCH /apis/networking.k8s.io/v1/namespaces/ns/ingresses/paths/status .*"ip":"192.0.2.1"`, `"name":"second".*PathConflict`, `"name":"thief".*HostReserved`,
		`"name":"paths".*there is no Service ns/missing`, `"name":"foreign".*there is no Secret other/tls`, `"name":"foreign".*there is no Service other/a`)
	if out := mustRun(r.T, r.j.Dir, "explain", "GET", "http://paths.test/three", "--admin", "unix:"+r.j.Socket()); !strings.Contains(out, "Ingress other/second, path /three") {
		r.Errorf("explain does not name the object:\n%s", out)
	}
	r.certificate("ns", "tls", "secure.test", "renewed.test")
	r.want("https://secure.test/", "200 a.*renewed.test")
}

func ingressAnnotations(r *routes) {
	r.ingress("rewrite", "rewrite-target: /$2; app-root: /app/", "", "Own /app(/|$)(.*) a", "Own /bad(?!x) a", "Prefix / b")
	r.ingress("php", "rewrite-target: '/index.php?p=$1'", "", "Own /(.*) a")
	r.ingress("moved", "permanent-redirect: 'https://new.test$request_uri'", "", "Prefix / a")
	r.ingress("small", "proxy-body-size: 1k; proxy-read-timeout: soon; enable-cors: 'true'; upstream-vhost: inner; mirror-target: x", "", "Prefix / a")
	r.ingress("sticky", "affinity: cookie; session-cookie-name: route", "", "Prefix / a")
	r.settle()
	r.want("rewrite.test/APP/x/y?z", `200 a GET /x/y\?z`, "rewrite.test/", "302.*Location: http://rewrite.test/app/", "rewrite.test/bad", "500", "php.test/a%20b%2Fc?d", `200 a GET /index.php\?p=a%20b%2Fc&d`,
		"moved.test/x?y", `301.*Location: https://new.test/x\?y`,
		"POST small.test/|Content-Length: 2000", "413", "small.test/|Origin: https://x.test", `200 a.*Access-Control-Allow-Origin: \*`, "sticky.test/", "200 a.*Set-Cookie: route-")
	r.wrote(`AnnotationIgnored.*proxy-read-timeout.*soon`, `AnnotationIgnored.*mirror-target`, `Refused.*/bad`)

	// A pod that ends keeps its sessions, and gets no others.
	cookie := "|Cookie: " + regexp.MustCompile(`route-[^;]+`).FindString(r.ask("sticky.test/"))
	r.api.Pods("ns", "a", "new", fmt.Sprint("http:", r.pods["b"].Port), "a2 127.0.0.1 ready")
	r.api.Pods("ns", "a", "a", fmt.Sprint("http:", r.pods["a"].Port), "a 127.0.0.1 draining")
	harness.Eventually(r.T, "the pod drains", func() bool { all, _ := members(r.T, r.j); return all["a"].State == "draining" })
	r.want("sticky.test/", "200 b", "sticky.test/"+cookie, "200 a", "sticky.test/", "200 b")
	r.api.Pods("ns", "a", "a", fmt.Sprint("http:", r.pods["a"].Port), "a 127.0.0.1 ready")
	r.api.Delete("ns", "endpointslices/new")
	harness.Eventually(r.T, "the other pod is gone", func() bool { all, _ := members(r.T, r.j); return all["a2"].State == "" })
}

func ingressAccess(r *routes) {
	login := harness.StartMember(r.T, "login", func(c *harness.MemberConn, req *harness.Request) {
		c.Send(map[bool]string{true: "HTTP/1.1 200 OK", false: "HTTP/1.1 401 No"}[harness.Values(req.Fields, "Cookie") != nil] + "\r\nContent-Length: 0\r\n\r\n")
	})
	r.secret("ns", "users", "auth", userLine+"\n")
	r.ingress("open@door.test", plain, "", "Prefix / a")
	for name, annotations := range map[string]string{
		"ns/office": "whitelist-source-range: '10.0.0.0/8, 192.0.2.7'", "ns/here": "allowlist-source-range: 127.0.0.0/8", "ns/denied": "denylist-source-range: 127.0.0.1",
		"ns/typo": "whitelist-source-range: 10.0.0.0/33", "ns/empty": "whitelist-source-range: ''", "ns/snippet": "configuration-snippet: 'deny all'", "other/mtls": "auth-tls-secret: other/ca", "ns/digest": "auth-type: digest; auth-secret: users",
		"ns/basic": "auth-type: basic; auth-secret: users", "other/foreign": "auth-type: basic; auth-secret: ns/users", "ns/variable": "auth-url: 'http://$upstream/'",
		"ns/login": fmt.Sprintf("auth-url: 'http://127.0.0.1:%d/'; auth-signin: 'https://$host/start?rd=$escaped_request_uri'", login.Port),
	} {
		r.ingress(name+"-door@door.test", annotations, "", "Prefix /"+filepath.Base(name)+" a")
	}
	r.settle()
	const password = "|Authorization: Basic YW5uOnNlY3JldA=="
	r.want("door.test/basic"+password, "200 a", "door.test/basic", "401", "door.test/BASIC", "401", "door.test/foreign"+password, "500", "door.test/", "200 a", "door.test/office", "404", "door.test//Office/x", "404", "door.test/here", "200",
		"door.test/denied", "404", "door.test/typo", "500", "door.test/empty", "500", "door.test/snippet", "500", "door.test/mtls", "500", "door.test/digest"+password, "500", "door.test/variable", "500",
		"door.test/login|Cookie: a=b", "200 a", "door.test/login|Accept: text/html", "302.*Location: https://door.test/start\\?rd=http")
	r.wrote(`"name":"snippet-door".*Refused.*configuration-snippet`, `"name":"foreign-door".*no ReferenceGrant`)
}

func ingressCanary(r *routes) {
	r.ingress("main@bird.test", plain, "", "Prefix / a")
	r.ingress("other/thief@bird.test", "canary: 'true'; canary-weight: '100'", "", "Prefix / c")
	r.ingress("canary@bird.test", "canary: 'true'; canary-by-header: X-New; canary-by-cookie: new", "", "Prefix / b")
	r.settle()
	r.want("bird.test/", "200 a", "bird.test/|X-New: always", "200 b", "bird.test/|Cookie: x=1; new=always", "200 b", "bird.test/|X-New: never|Cookie: new=always", "200 a")
	r.ingress("canary@bird.test", "canary: 'true'; canary-weight: '50'", "", "Prefix / b")
	r.want("bird.test/|X-New: always", "200 a")
	r.want("bird.test/", "200 b")
}

func routesToTenants(r *routes) {
	r.ingress("store", plain, "", "Prefix / shop")
	r.ingress("other/stranger", plain, "", "Prefix / shop")
	r.ingress("sneak", "rewrite-target: /secret", "", "Prefix / shop")
	r.settle()
	r.want("store.test/t/small.com/", "200 shared", "store.test/t/big.com/", "200 private", "store.test/secret", "401", "store.test/admin", "404", "stranger.test/", "500", "sneak.test/", "500",
		"door.test/t/big.com/", "200 a", "door.test/t/big.com/", "200 a", "door.test/t/big.com/", "200 a", "door.test/t/big.com/", "429", "door.test/t/small.com/", "200 a",
		"door.test/|X-Key: wrong", "401", "store.test/|X-Key: wrong", "401")
}

func gatewayRoutes(r *routes) {
	const api, parent = "apiVersion: gateway.networking.k8s.io/v1", "parentRefs: [{group: gateway.networking.k8s.io, kind: Gateway, namespace: ns, name: main}]"
	own := harness.FreePort(r.T)
	gateway := func(more string) {
		r.apply(`{` + api + `, kind: Gateway, metadata: {namespace: ns, name: main}, spec: {gatewayClassName: jetway, listeners: [
  {name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}, ` + more + `]}}`)
	}
	r.apply(`{` + api + `, kind: GatewayClass, metadata: {name: jetway}, spec: {controllerName: jetway.dev/controller}}`)
	gateway(fmt.Sprintf("{name: own, port: %d, protocol: HTTP}, {name: taken, port: %d, protocol: HTTP}", own, r.pods["a"].Port))
	r.apply(`
{` + api + `, kind: HTTPRoute, metadata: {namespace: ns, name: web}, spec: {` + parent + `, hostnames: [gate.test, shop.test], rules: [
  {matches: [{path: {type: PathPrefix, value: /a}}], backendRefs: [{kind: Service, name: a, port: 80}],
   filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /new}}}]},
  {matches: [{path: {type: PathPrefix, value: /c}}], backendRefs: [{kind: Service, namespace: other, name: c, port: 80}]},
  {matches: [{path: {type: PathPrefix, value: /a/private}}], filters: [{type: ExtensionRef}], backendRefs: [{kind: Service, name: a, port: 80}]},
  {matches: [{path: {type: PathPrefix, value: /t}}], backendRefs: [{group: jetway.dev, kind: Service, name: shop}]}]}}
---
{` + api + `, kind: HTTPRoute, metadata: {namespace: ns, name: rest}, spec: {` + parent + `, rules: [{backendRefs: [{kind: Service, name: b, port: 80}]}]}}`)
	at := fmt.Sprint(":", own)
	r.want("gate.test"+at+"/rest", "200 b", "gate.test/a/x", "200 a GET /new/x", "gate.test/rest", "200 b", "gate.test/c", "500", "gate.test/a/private", "500", "gate.test"+at+"/t/big.com/", "200 private",
		"shop.test/a", "200 shared", "shop.test"+at+"/a", "404")
	r.wrote(`httproutes/web/status .*RefNotPermitted.*PartiallyInvalid`, `gateways/main/status .*"name":"taken"[^}]*}[^}]*}[^}]*PortUnavailable.*192.0.2.1`)
	r.apply(`{` + api + `beta1, kind: ReferenceGrant, metadata: {namespace: other, name: g}, spec: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: ns}], to: [{kind: Service}]}}`)
	r.want("gate.test/c", "200 c")

	// A reload keeps routes and their listeners, and the file takes a host back. So does an upgrade.
	if ok, why := r.j.ReloadAndWait(r.T, strings.Replace(r.conf, `"*.shop.test"`, `"*.shop.test", bird.test`, 1)); !ok {
		r.Fatal(why)
	}
	r.want("bird.test/", "200 shared", "gate.test"+at+"/c", "200 c")
	load := harness.StartLoad(r.T, "", harness.Loopback(own), "GET /c HTTP/1.1\r\nHost: gate.test\r\n\r\n", 2, 5*time.Millisecond)
	if out, err := r.j.Upgrade(r.T); err != nil {
		r.Fatal(err, out)
	}
	load.Reach(r.T, load.Done.Load()+20)
	load.StopClean(r.T)
	gateway("")
	r.want("gate.test"+at+"/c", "error.*refused", "gate.test/c", "200 c")
}

// gatewayToPods has TLS on both sides, and filters. They stay while other objects change.
func gatewayToPods(r *routes) {
	const api = "apiVersion: gateway.networking.k8s.io/v1"
	own := harness.FreePort(r.T)
	r.certificate("ns", "front", "front.test")
	r.apply(fmt.Sprintf(`
{%s, kind: Gateway, metadata: {namespace: ns, name: tls}, spec: {gatewayClassName: jetway, listeners: [
  {name: https, port: %d, protocol: HTTPS, hostname: front.test, tls: {certificateRefs: [{kind: Secret, name: front}]}}]}}
---
{%[1]s, kind: BackendTLSPolicy, metadata: {namespace: ns, name: safe}, spec: {targetRefs: [{kind: Service, name: safe}],
  validation: {hostname: pod.inner, caCertificateRefs: [{kind: Secret, name: inner}]}}}
---
{%[1]s, kind: HTTPRoute, metadata: {namespace: ns, name: front}, spec: {parentRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: tls}], rules: [
  {matches: [{path: {value: /moved}}], filters: [{type: RequestRedirect, requestRedirect: {hostname: new.test}}]},
  {matches: [{path: {value: /none}}]},
  {matches: [{path: {value: /safe}}], backendRefs: [{kind: Service, name: safe, port: 80}]},
  {backendRefs: [{kind: Service, name: a, port: 80, weight: 0},
    {kind: Service, name: echo, port: 80, filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: X-Own, value: "1"}]}}]}]}]}}`, api, own))
	front := fmt.Sprint("https://front.test:", own)
	for range 2 {
		r.want(front+"/safe", "200 safe.*TLS for pod.inner", front+"/", `200 echo.*X-Own: 1.*certificate \[front.test\]`, front+"/moved", "302.*Location: https://new.test", front+"/none", "500")
		r.settle()
	}
	_, stranger, _ := harness.Certificate(r.T, "pod.inner")
	r.secret("ns", "inner", "ca.crt", stranger)
	r.want(front+"/safe", "502")
}

// exampleOfManual applies the Ingress of the manual.
func exampleOfManual(r *routes) {
	example := regexp.MustCompile("(?s)```yaml\n(apiVersion: networking.*?)```").FindStringSubmatch(read(r.T, "../../docs/ingress.md"))[1]
	r.apply(`{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: jetway}, spec: {controller: jetway.dev/controller}}`)
	r.certificate("shop", "shop-tls", "shop.example.com")
	r.api.ServiceWithPorts("shop", "web", "http:80")
	r.api.Pods("shop", "web", "web", fmt.Sprint("http:", r.pods["a"].Port), "web 127.0.0.1 ready")
	r.apply(example)
	r.want("https://shop.example.com/", "200 a.*Set-Cookie")
}

// routesWithoutServer: the last routes stay, also after a restart.
func routesWithoutServer(r *routes) {
	r.api.Misbehave(func(w http.ResponseWriter, _ *http.Request) bool {
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	r.j.Stop()
	r.start()
	r.want("https://secure.test/", "200 a.*renewed.test", "gate.test/c", "200 c", "door.test/basic", "401")
	if status, _ := run(r.T, r.j.Dir, "status", "--admin", "unix:"+r.j.Socket()); !strings.Contains(status, "using the last ones") {
		r.Errorf("no warning in %s", status)
	}
	saved := regexp.MustCompile(`state_dir: (.*)`).FindStringSubmatch(r.conf)[1] + "/routes.json"
	if info, err := os.Stat(saved); err != nil || info.Mode().Perm() != 0o600 {
		r.Errorf("the saved keys: %v, %v", info, err)
	}
	r.api.Misbehave(nil)
	r.ingress("back", plain, "", "Prefix / b")
	r.want("back.test/", "200 b")
}

// TestNoTenantGetsTheHostOfARoute: customers choose their own hosts, and would get the requests and cookies of another application.
func TestNoTenantGetsTheHostOfARoute(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	r := newRoutes(t)
	r.conf = strings.Replace(r.conf, "file: tenants.csv, keys_file: keys.csv}",
		"store: true}, own_hosts: {proof: false}", 1)
	r.start()
	call := func(method, path string, want int) {
		t.Helper()
		status, text := r.j.Call(method, "/api/v1/tenants"+path, "")
		if status != want || want == 422 && !strings.Contains(text, "host of a route") {
			t.Errorf("%s: %d %s", path, status, text)
		}
	}
	const target = "?target=shop.test"
	call("POST", "?name=eve", 201)
	call("PUT", "/eve/hosts/first.test"+target, 201)
	for _, name := range []string{"first", "wiki", "wild@*.dev.test"} {
		r.ingress(name, plain, "", "Prefix / b")
	}
	r.settle()
	r.apply(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: ns, name: rest},
  spec: {ingressClassName: nginx, defaultBackend: {service: {name: b, port: {name: http}}}}}`)
	r.want("free.test/", "200 b")
	call("PUT", "/eve/hosts/wiki.test"+target, 422)
	call("PUT", "/eve/hosts/x.dev.test"+target, 422)
	call("PUT", "/eve/hosts/first.test"+target, 200)
	call("PUT", "/eve/hosts/free.test"+target, 201)
	r.want("wiki.test/", "200 b", "x.dev.test/", "200 b", "first.test/", "200 shared")
}
