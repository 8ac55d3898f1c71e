package membership

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestClusterIngress installs the chart in a cluster without the Gateway API, and runs its two load balancers with its rights.
// JETWAY_CHARTS can name a folder with the output of "helm template NAME -n NAME" as NAME.yaml: their Ingress objects must serve, too.
func TestClusterIngress(t *testing.T) {
	c := enterCluster(t)
	if c == nil {
		return
	}
	if _, err := helm(t, `{image: x, replicas: 0, ingress: {enabled: true}, config: {ingress: {classes: [nginx]}}}`, "install", "jetway", chartFolder, "--kubeconfig="+c.files+"/admin.conf"); err != nil {
		t.Fatal(err)
	}
	c.must(http.MethodPatch, "/api/v1/namespaces/default/services/jetway/status", `{"status": {"loadBalancer": {"ingress": [{"ip": "10.99.0.11"}]}}}`)
	files := chartFiles(t, c.kubectl("", "get", "configmap", "jetway", "-o", "yaml")+"---\n"+c.kubectl("", "get", "secret", "jetway", "-o", "yaml"))
	// Each one would write its own address into the status, so that it shows who does.
	start := func(ip, other, address string) *harness.Jetway {
		conf := strings.NewReplacer(":8080", ip+":8080", ":8443", ip+":8443", "0.0.0.0:7947", fmt.Sprintf("%s:7947\n  peers: [%s:7947]", ip, other), "kubernetes: {}", "{}", "/tmp/state", "state",
			"service: jetway", "kubeconfig: kubeconfig\n  "+address).Replace(files["loadbalancer.conf"])
		return harness.Start(t, conf, harness.WithFile("peer.key", files["peer.key"]), harness.WithFile("kubeconfig", c.account()), harness.WithEnv("HOSTNAME="+ip), harness.AwaitTCP(ip+":8080"))
	}
	peers := map[string]*harness.Jetway{"10.99.0.11": start("10.99.0.11", "10.99.0.12", "service: jetway"), "10.99.0.12": start("10.99.0.12", "10.99.0.11", "addresses: [10.99.0.12]")}

	example := regexp.MustCompile("(?s)```yaml\n(apiVersion: networking.*?)```").FindStringSubmatch(read(t, "../../docs/ingress.md"))[1]
	charts := map[string]string{"shop": strings.Replace(example, "  annotations:\n", "  annotations:\n    nginx.ingress.kubernetes.io/mirror-target: x\n", 1) +
		"---\nkind: Service\napiVersion: v1\nmetadata: {name: web}\nspec: {ports: [{port: 80}]}\n"}
	if dir := os.Getenv("JETWAY_CHARTS"); dir != "" {
		paths, _ := filepath.Glob(dir + "/*.yaml")
		for _, path := range paths {
			charts[strings.TrimSuffix(filepath.Base(path), ".yaml")] = read(t, path)
		}
	}
	for namespace, objects := range charts {
		c.kubectl("", "create", "namespace", namespace)
		for object := range strings.SplitSeq(objects, "\n---") {
			if regexp.MustCompile(`(?m)^kind: (Ingress|Service|Secret)$`).MatchString(object) {
				c.kubectl(object, "apply", "-n", namespace, "-f", "-")
			}
		}
	}
	requests := c.runBackends()
	serve := func(ip string) {
		for url, service := range requests {
			harness.EventuallyNil(t, url, func() error { return reaches(ip, url, service) })
		}
	}
	serve("10.99.0.11")
	serve("10.99.0.12")
	harness.Eventually(t, "the event", func() bool {
		return strings.Contains(c.kubectl("", "-n", "shop", "describe", "ingress"), "mirror-target is ignored")
	})
	for line := range strings.Lines(c.kubectl("", "get", "events", "-A", "--field-selector=involvedObject.kind=Ingress", "-o", `jsonpath={range .items[*]}{.involvedObject.name}: {.message}{"\n"}{end}`)) {
		t.Log("event of ", line)
	}

	status := func() (ip, version string) {
		ip, version, _ = strings.Cut(c.kubectl("", "-n", "shop", "get", "ingress/shop", "-o", "jsonpath={.status.loadBalancer.ingress[0].ip} {.metadata.resourceVersion}"), " ")
		return ip, version
	}
	harness.Eventually(t, "the status", func() bool { ip, _ := status(); return ip != "" })
	leader, version := status()
	time.Sleep(6 * time.Second) // the other one would have written three times
	if _, now := status(); now != version {
		t.Error("both load balancers write the status")
	}
	peers[leader].Stop()
	other := map[string]string{"10.99.0.11": "10.99.0.12", "10.99.0.12": "10.99.0.11"}[leader]
	harness.Eventually(t, "the other one writes it", func() bool { ip, _ := status(); return ip == other })
	c.api.Kill()
	serve(other)
	t.Logf("%d paths of %d charts are served", len(requests), len(charts))
}

// runBackends gives all Ingress objects what their charts leave to others: pods and certificates. It returns the Service for the
// URL of each path.
func (c *cluster) runBackends() (requests map[string]string) {
	var list struct {
		Items []struct {
			Metadata struct {
				Namespace   string
				Annotations map[string]string
			}
			Spec struct {
				TLS []struct {
					Hosts      []string
					SecretName string
				}
				Rules []struct {
					Host string
					HTTP struct {
						Paths []struct {
							Path    string
							Backend struct{ Service struct{ Name string } }
						}
					}
				}
			}
		}
	}
	if err := c.request(http.MethodGet, "/apis/networking.k8s.io/v1/ingresses", "", &list); err != nil {
		c.t.Fatal(err)
	}
	requests = map[string]string{}
	running := map[string]bool{}
	for _, in := range list.Items {
		namespace, scheme := in.Metadata.Namespace, "http://"
		for _, entry := range in.Spec.TLS {
			_, cert, key := harness.Certificate(c.t, entry.Hosts...)
			scheme = "https://"
			c.request(http.MethodPost, "/api/v1/namespaces/"+namespace+"/secrets", // some charts have one
				fmt.Sprintf(`{"metadata": {"name": %q}, "type": "kubernetes.io/tls", "stringData": {"tls.crt": %q, "tls.key": %q}}`, entry.SecretName, cert, key), nil)
		}
		for _, rule := range in.Spec.Rules {
			for _, path := range rule.HTTP.Paths {
				name := path.Backend.Service.Name
				if requests[scheme+rule.Host+path.Path] = name; !running[name] {
					running[name] = true
					c.runBackend(namespace, name, fmt.Sprint("10.99.1.", len(running)), in.Metadata.Annotations["nginx.ingress.kubernetes.io/backend-protocol"] == "HTTPS")
				}
			}
		}
	}
	return requests
}

// runBackend gives a Service a pod that responds with the name of the Service.
func (c *cluster) runBackend(namespace, name, ip string, secure bool) {
	var service struct {
		Spec struct {
			Ports []struct {
				Name string `json:"name"`
				Port int    `json:"port"`
			}
		}
	}
	ln, err := net.Listen("tcp", ip+":9000")
	if err != nil || c.request(http.MethodGet, "/api/v1/namespaces/"+namespace+"/services/"+name, "", &service) != nil {
		c.t.Fatal(name, err)
	}
	pod := &httptest.Server{Listener: ln, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, name) })}}
	if c.t.Cleanup(pod.Close); secure {
		pod.StartTLS()
	} else {
		pod.Start()
	}
	for i := range service.Spec.Ports {
		service.Spec.Ports[i].Port = 9000
	}
	ports, _ := json.Marshal(service.Spec.Ports)
	c.must(http.MethodPost, "/apis/discovery.k8s.io/v1/namespaces/"+namespace+"/endpointslices",
		`{"metadata": {"name": %q, "labels": {"kubernetes.io/service-name": %[1]q}}, "addressType": "IPv4", "ports": %s, "endpoints": [{"addresses": [%q]}]}`, name, ports, ip)
}

// reaches checks that a request through the load balancer at ip gets to a Service, and that the certificate is for its host.
func reaches(ip, url, service string) error {
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
		return net.Dial("tcp", ip+map[bool]string{true: ":8443", false: ":8080"}[strings.HasSuffix(address, ":443")])
	}}
	res, err := (&http.Client{Transport: transport}).Get(url)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if body, _ := io.ReadAll(res.Body); string(body) != service {
		return fmt.Errorf("status %d: %s", res.StatusCode, body)
	}
	if res.TLS != nil {
		return res.TLS.PeerCertificates[0].VerifyHostname(res.Request.URL.Hostname())
	}
	return nil
}
