package membership

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/test/harness"
)

// routeKind is a kind of object that makes a route. spec has placeholders for the name of its host and its Service.
type routeKind struct{ path, head, spec string }

func httpRoutes() routeKind {
	return routeKind{"/apis/gateway.networking.k8s.io/v1/namespaces/default/httproutes", `"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute"`,
		`{"parentRefs": [{"name": "main"}], "hostnames": ["%s.test"], "rules": [{"backendRefs": [{"name": %q, "port": 80}]}]}`}
}

func ingressRoutes() routeKind {
	return routeKind{"/apis/networking.k8s.io/v1/namespaces/default/ingresses", `"apiVersion": "networking.k8s.io/v1", "kind": "Ingress"`,
		`{"ingressClassName": "both", "rules": [{"host": "%s.test", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": {"service": {"name": %q, "port": {"number": 80}}}}]}}]}`}
}

// must sends a request to the API server.
func (c *cluster) must(method, path, format string, args ...any) {
	if err := c.request(method, path, fmt.Sprintf(format, args...), nil); err != nil {
		c.t.Errorf("%s %s: %v", method, path, err)
	}
}

// serviceWithPod creates a Service whose one pod responds with its name.
func (c *cluster) serviceWithPod(name, ip string) {
	ln, err := net.Listen("tcp", ip+":8080")
	if err != nil {
		c.t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, name, " GET /") })}
	go server.Serve(ln)
	c.t.Cleanup(func() { server.Close() })
	c.must(http.MethodPost, "/api/v1/namespaces/default/services", `{"metadata": {"name": %q}, "spec": {"ports": [{"port": 80}]}}`, name)
	c.must(http.MethodPost, "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", `{"metadata": {"name": %q, "labels": {"kubernetes.io/service-name": %[1]q}},
		"addressType": "IPv4", "ports": [{"name": "", "port": 8080}], "endpoints": [{"addresses": [%q], "conditions": {"ready": true, "serving": true}}]}`, name, ip)
}

func TestClusterManyIngresses(t *testing.T)  { manyRoutes(t, ingressRoutes()) }
func TestClusterManyHTTPRoutes(t *testing.T) { manyRoutes(t, httpRoutes()) }

// manyRoutes measures Jetway and then Traefik with the same routes: 500 and 5,000, each with its own host, to 100 Services. JETWAY_TRAEFIK
// names that program.
func manyRoutes(t *testing.T, kind routeKind) {
	c, _ := enterGatewayCluster(t)
	if c == nil {
		return
	}
	c.client.Timeout, c.client.Transport.(*http.Transport).MaxIdleConnsPerHost = time.Minute, 8
	c.kubectl(`{"apiVersion": "v1", "kind": "List", "items": [
		{"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": {"name": "both"}, "spec": {"controller": "traefik.io/ingress-controller"}},
		{"apiVersion": "gateway.networking.k8s.io/v1", "kind": "GatewayClass", "metadata": {"name": "traefik"}, "spec": {"controllerName": "traefik.io/gateway-controller"}},
		{"apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "metadata": {"name": "main"},
			"spec": {"gatewayClassName": "jetway", "listeners": [{"name": "http", "port": 8000, "protocol": "HTTP"}]}}]}`, "apply", "-f", "-")
	for i := range 102 {
		c.serviceWithPod(fmt.Sprint("s", i), fmt.Sprint("10.99.1.", i+1))
	}
	useClass := func(name string) {
		c.must(http.MethodPatch, "/apis/gateway.networking.k8s.io/v1/namespaces/default/gateways/main", `{"spec": {"gatewayClassName": %q}}`, name)
	}
	have := 0
	for _, n := range []int{500, 5000} {
		var all sync.WaitGroup
		for worker := range 4 {
			all.Go(func() {
				for i := have + worker; i < n; i += 4 {
					c.createRoute(kind, fmt.Sprint("r", i), fmt.Sprint("s", i%100))
				}
			})
		}
		all.Wait()
		have = n
		useClass("jetway")
		j := harness.Start(t, `{loadbalancer: {listeners: [{address: "127.0.0.1:8000"}]}, ingress: {kubeconfig: kubeconfig, classes: [both]}}`, harness.WithFile("kubeconfig", c.account()), harness.Unready())
		if failed := c.measureRoutes("Jetway", j.Process, kind, n); failed != nil {
			t.Errorf("a request failed while routes changed: %v", failed)
		}
		if program := os.Getenv("JETWAY_TRAEFIK"); program != "" {
			useClass("traefik")
			provider := map[bool]string{true: "--providers.kubernetesingress", false: "--providers.kubernetesgateway"}[kind == ingressRoutes()]
			c.measureRoutes("Traefik", harness.StartTool(t, "/usr/bin/env", "KUBECONFIG="+c.files+"/admin.conf", program, "--entrypoints.web.address=127.0.0.1:8000", provider,
				"--providers.providersthrottleduration=10ms", "--global.checknewversion=false", "--global.sendanonymoususage=false"), kind, n)
		}
	}
}

func (c *cluster) createRoute(kind routeKind, name, service string) {
	c.must(http.MethodPost, kind.path, `{`+kind.head+`, "metadata": {"name": %[1]q}, "spec": `+strings.Replace(kind.spec, "%s", "%[1]s", 1)+`}`, name, service)
}

// cpuOf returns the processor time that a process has used.
func cpuOf(t *testing.T, p *harness.Process) time.Duration {
	var user, system time.Duration
	fmt.Sscan(strings.Join(strings.Fields(read(t, fmt.Sprintf("/proc/%d/stat", p.PID())))[13:], " "), &user, &system)
	return (user + system) * 10 * time.Millisecond
}

// measureRoutes logs the figures of a controller that has just been started, and ends it. It returns the first failure of a request.
func (c *cluster) measureRoutes(name string, p *harness.Process, kind routeKind, n int) (failure any) {
	defer p.Stop()
	t, began := c.t, time.Now()
	change := func(i int) (service string) { // to a Service that no other route has
		service = fmt.Sprint("s", 100+i%2)
		c.must(http.MethodPatch, kind.path+"/r0", `{"spec": `+kind.spec+`}`, "r0", service)
		return service
	}
	await := func(host, service string, limit time.Duration) bool {
		for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
			if get(t, 8000, host+".test") == "200 "+service+" GET /" {
				return true
			}
		}
		t.Logf("%s, %d routes: %s does not serve after %v; %d MiB", name, n, host, limit, p.RSS()>>20)
		return false
	}
	if !await(fmt.Sprint("r", n-1), fmt.Sprint("s", (n-1)%100), 3*time.Minute) {
		return "the routes are not served"
	}
	start, cpu := time.Since(began), cpuOf(t, p)
	var took []time.Duration
	for i := range 20 {
		service, at := change(i), time.Now()
		if !await("r0", service, time.Minute) {
			return "a change is not served"
		}
		took = append(took, time.Since(at))
		time.Sleep(200 * time.Millisecond)
	}
	slices.Sort(took)
	cpu = (cpuOf(t, p) - cpu) / 20

	load := harness.StartLoad(t, "", harness.Loopback(8000), "GET / HTTP/1.1\r\nHost: r0.test\r\n\r\n", 8, 5*time.Millisecond)
	tick, changes, memory := time.NewTicker(100*time.Millisecond), 0, p.RSS()
	defer tick.Stop()
	for began = time.Now(); changes < 150; changes++ {
		switch <-tick.C; changes % 3 {
		case 0:
			change(changes / 3)
		case 1:
			c.createRoute(kind, "passing", "s1")
		default:
			c.must(http.MethodDelete, kind.path+"/passing", "")
		}
		memory = max(memory, p.RSS())
	}
	load.Stop()
	t.Logf("%s, %d routes: serves %v after its start; a change after %v (median of 20; longest %v; %v of CPU each); %d changes in %v: %d requests, %d failed; at most %d MiB", name, n,
		start.Round(time.Millisecond), took[10].Round(time.Millisecond), took[19].Round(time.Millisecond), cpu, changes, time.Since(began).Round(time.Second), load.Done.Load(), load.Failed.Load(), memory>>20)
	return load.FirstFailure()
}
