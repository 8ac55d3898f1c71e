package membership

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// cluster is a real control plane of Kubernetes: etcd, the API server with its access
// rules, and the controllers. There are no nodes. The test itself runs the pods: each
// one is a member with its own address.
type cluster struct {
	t       *testing.T
	dir     string // of the programs; see TestCluster
	files   string // certificates and kubeconfigs
	api     *harness.Process
	client  http.Client
	preStop time.Duration // how long a pod serves requests after Kubernetes wants it to end
	// startBalancer runs the pod of a load balancer; nil: there is none.
	startBalancer func(pod, ip string) running

	mu   sync.Mutex           // guards what follows
	pods map[string]time.Time // when each pod has ended; zero: not yet
}

// running is what runs in a pod.
type running interface{ Close() }

const clusterAPI = "https://10.99.0.1:6443"

func startCluster(t *testing.T, dir string) *cluster {
	c := &cluster{t: t, dir: dir, files: t.TempDir(), pods: map[string]time.Time{}}
	c.client.Timeout = 5 * time.Second
	c.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	if out, err := exec.Command("ip", "route", "add", "local", "10.99.0.0/16", "dev", "lo").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	c.write("sa.key", string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})))
	c.write("tokens", "admin,admin,1,system:masters\n")
	c.write("admin.conf", c.kubeconfig("admin"))
	harness.StartToolIn(t, c.files, filepath.Join(dir, "etcd"), "--data-dir=etcd", "--log-level=error")
	c.startAPI()
	harness.StartTool(t, filepath.Join(dir, "kube-controller-manager"), "--kubeconfig="+c.files+"/admin.conf", "--cert-dir="+c.files+"/certs",
		"--leader-elect=false", "--controllers=deployment,replicaset,statefulset,garbagecollector,endpointslice")
	c.kubectl(`{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node"}}`, "create", "-f", "-")
	return c
}

func (c *cluster) startAPI() {
	c.t.Helper()
	c.api = harness.StartToolIn(c.t, c.files, filepath.Join(c.dir, "kube-apiserver"), "--etcd-servers=http://127.0.0.1:2379", "--advertise-address=10.99.0.1",
		"--cert-dir=certs", "--token-auth-file=tokens", "--authorization-mode=RBAC", "--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file=sa.key", "--service-account-signing-key-file=sa.key", "--service-cluster-ip-range=10.96.0.0/16", "--disable-admission-plugins=ServiceAccount")
	c.t.Cleanup(c.api.Kill) // otherwise it waits for those who watch
	harness.Eventually(c.t, "the API server is ready", func() bool { return c.request(http.MethodGet, "/readyz", "", nil) == nil })
}

func (c *cluster) write(name, text string) {
	if err := os.WriteFile(filepath.Join(c.files, name), []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) kubeconfig(token string) string {
	return fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: c
contexts: [{name: c, context: {cluster: c, user: u, namespace: default}}]
clusters: [{name: c, cluster: {server: %q, certificate-authority: %s/certs/apiserver.crt}}]
users: [{name: u, user: {token: %q}}]
`, clusterAPI, c.files, token)
}

// kubectl runs kubectl and returns what it printed.
func (c *cluster) kubectl(stdin string, args ...string) string {
	c.t.Helper()
	cmd := exec.Command("kubectl", append([]string{"--kubeconfig=" + c.files + "/admin.conf", "--cache-dir=" + c.files + "/cache"}, args...)...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("kubectl %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// request sends a request to the API server and reads the response into out.
func (c *cluster) request(method, path, body string, out any) error {
	req, err := http.NewRequest(method, clusterAPI+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer admin")
	if req.Header.Set("Content-Type", "application/json"); method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	res, err := c.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if res.StatusCode/100 != 2 {
		return fmt.Errorf("status %d: %s", res.StatusCode, text)
	}
	if out != nil && err == nil {
		err = json.Unmarshal(text, out)
	}
	return err
}

// runPods does the work of a node until the test ends.
func (c *cluster) runPods() {
	const path = "/api/v1/namespaces/default/pods"
	stop, done := make(chan struct{}), make(chan struct{})
	c.t.Cleanup(func() { close(stop); <-done })
	go func() {
		defer close(done)
		pods, ending := map[string]running{}, map[string]bool{}
		for {
			select {
			case <-stop:
				return
			case <-time.After(50 * time.Millisecond):
			}
			var list struct {
				Items []struct {
					Metadata struct{ Name, DeletionTimestamp string }
				}
			}
			if c.request(http.MethodGet, path, "", &list) != nil {
				continue // the API server is down; the pods go on
			}
			for _, pod := range list.Items {
				name := pod.Metadata.Name
				isBalancer := strings.HasPrefix(name, "jetway-")
				if isBalancer && c.startBalancer == nil {
					continue // its deployment is deleted, and its end must not count as that of a member
				}
				if pods[name] == nil {
					ip := fmt.Sprintf("10.99.1.%d", len(pods)+1)
					if isBalancer {
						pods[name] = c.startBalancer(name, ip)
					} else if ln, err := net.Listen("tcp", ip+":8080"); err == nil {
						pods[name] = harness.ServeMember(c.t, name, 8080, ln, nil)
					} else {
						c.t.Error(err)
						return
					}
					if err := c.request(http.MethodPatch, path+"/"+name+"/status", fmt.Sprintf(
						`{"status": {"phase": "Running", "podIP": %q, "podIPs": [{"ip": %q}], "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": %q}]}}`,
						ip, ip, time.Now().Format(time.RFC3339)), nil); err != nil && !strings.HasPrefix(err.Error(), "status 404") { // deleted meanwhile
						c.t.Error(err)
					}
				}
				if pod.Metadata.DeletionTimestamp != "" && !ending[name] {
					ending[name] = true
					pod := pods[name]
					time.AfterFunc(c.preStop, func() {
						c.mu.Lock()
						c.pods[name] = time.Now()
						c.mu.Unlock()
						pod.Close()
						c.request(http.MethodDelete, path+"/"+name+"?gracePeriodSeconds=0", "", nil)
					})
				}
			}
		}
	}()
}

// deploy creates the application: a Deployment and its Service.
func (c *cluster) deploy(replicas int) {
	c.t.Helper()
	c.kubectl(fmt.Sprintf(`{"apiVersion": "v1", "kind": "List", "items": [
		{"apiVersion": "v1", "kind": "Service", "metadata": {"name": "as", "annotations": {"jetway.dev/domain": "as.domain"}},
			"spec": {"selector": {"app": "as"}, "ports": [{"port": 80, "targetPort": 8080}]}},
		{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "as"}, "spec": {"replicas": %d, "selector": {"matchLabels": {"app": "as"}},
			"template": {"metadata": {"labels": {"app": "as"}}, "spec": {"nodeName": "node", "terminationGracePeriodSeconds": 60, "containers": [{"name": "as", "image": "as"}]}}}}]}`, replicas),
		"apply", "-f", "-")
}

// account returns a kubeconfig for the service account of the Helm chart.
func (c *cluster) account() string {
	c.t.Helper()
	return c.kubeconfig(strings.TrimSpace(c.kubectl("", "create", "token", "jetway")))
}

// ended reports whether a pod has ended, and how many have.
func (c *cluster) ended(pod string) (ended bool, all int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.pods[pod].IsZero(), len(c.pods)
}

// enterCluster starts a control plane in its own network namespace. It returns nil
// in the test that only waits for the one in the namespace. It needs the programs of
// Kubernetes and etcd:
//
//	micromamba create -p DIR -c conda-forge kubernetes-server etcd kubernetes-helm
//	JETWAY_KUBERNETES=DIR/bin JETWAY_REQUIRE_ALL=1 go test -run TestCluster -v ./test/membership
func enterCluster(t *testing.T) *cluster {
	harness.Thorough(t)
	dir := os.Getenv("JETWAY_KUBERNETES")
	if dir == "" {
		t.Skip("needs the programs of Kubernetes; JETWAY_KUBERNETES names their folder")
	}
	harness.RequireTool(t, "kubectl")
	const inside = "JETWAY_TEST_CLUSTER"
	if os.Getenv(inside) == "" {
		harness.InNamespace(t, inside+"=1")
		return nil
	}
	return startCluster(t, dir)
}

// TestCluster runs Jetway with the rights of the Helm chart in a real control plane,
// while pods are replaced, and while the API server is down.
func TestCluster(t *testing.T) {
	c := enterCluster(t)
	if c == nil {
		return
	}
	c.kubectl(chart(t, chartExample), "apply", "-f", "-")
	c.kubectl("", "delete", "deployment/jetway") // there is no node for it
	c.preStop = 3 * time.Second
	c.runPods()
	c.deploy(4)
	s := newSite(t)
	s.gossip, s.membership = 0, "  kubernetes: {kubeconfig: kubeconfig}\n"
	conf := strings.Replace(s.conf(), "affinity: {mode: none}", "affinity: {mode: cookie}", 1)
	j := harness.Start(t, conf, harness.WithFile("kubeconfig", c.account()))
	up := func(n int) func() bool {
		return func() bool {
			all, _ := members(t, j)
			count := 0
			for _, m := range all {
				if m.State == "up" {
					count++
				}
			}
			return count == n && len(all) == n
		}
	}
	harness.Eventually(t, "four pods serve", up(4))

	// A rolling update: no request fails, and sessions stay until their pod ends.
	const request = "GET / HTTP/1.1\r\nHost: as.example.com\r\n"
	load := harness.StartLoad(t, "", harness.Loopback(s.http), request+"\r\n", 8, 5*time.Millisecond)
	users := startUsers(t, c, func() string { return harness.Loopback(s.http) }, request, 40)
	harness.Eventually(t, "users have sessions", func() bool { return users.requests.Load() > 400 })
	c.kubectl("", "rollout", "restart", "deployment/as")
	harness.Eventually(t, "all pods are new", func() bool { _, n := c.ended(""); return n == 4 && up(4)() })
	t.Logf("rolling update: %d requests, %d failed; %d requests of 40 users, %d failed, %d moved before their pod ended",
		load.Done.Load(), load.Failed.Load(), users.requests.Load(), users.failed.Load(), users.moved.Load())

	// Without the API server nothing changes.
	source := func(up string) func() bool {
		return func() bool { return j.Metric(`jetway_member_source_up{source="kubernetes"}`) == up }
	}
	harness.Eventually(t, "the source works", source("1"))
	c.api.Kill()
	harness.Eventually(t, "Jetway notices", source("0"))
	time.Sleep(time.Duration(harness.Scale(1, 180)) * time.Second)
	if !up(4)() {
		t.Error("members changed while the API server was down")
	}
	c.startAPI()
	c.kubectl("", "scale", "--replicas=5", "deployment/as")
	harness.Eventually(t, "a new pod serves", up(5))
	harness.Eventually(t, "the source works again", source("1"))
	load.Stop()
	users.stop()
	t.Logf("with an API server that was down: %d requests, %d failed", load.Done.Load(), load.Failed.Load()+users.failed.Load())
	if n := load.Failed.Load() + users.failed.Load(); n > 0 {
		t.Errorf("%d requests failed; the first: %v, %v", n, load.FirstFailure(), users.first.Load())
	}
	if n := users.moved.Load(); n > 0 {
		t.Errorf("%d sessions were lost", n)
	}
}

// TestClusterScales: the first request starts the first pod and waits for it. The pod that
// Jetway drains is the one that ends.
func TestClusterScales(t *testing.T) {
	c := enterCluster(t)
	if c == nil {
		return
	}
	c.kubectl(chart(t, `{image: x, config: {services: {as: {autoscale: {driver: {kubernetes: {deployment: as}}}, hosts: [as.example.com], domains: {as: {}}}}}}`), "apply", "-f", "-")
	c.kubectl("", "delete", "deployment/jetway") // there is no node for it
	c.runPods()
	c.deploy(0)
	s := newSite(t)
	s.gossip, s.membership = 0, "  kubernetes: {kubeconfig: kubeconfig}\n"
	s.blockMore = "    min_app_instances: 0\n    autoscale: {drain: 1s, driver: {kubernetes: {deployment: as, kubeconfig: kubeconfig}}}\n"
	j := harness.Start(t, s.conf(), harness.WithFile("kubeconfig", c.account()))
	start := time.Now()
	if got := get(t, s.http, "as.example.com"); !strings.HasPrefix(got, "200") {
		t.Fatalf("the first request: %s\n%s", got, j.Log())
	}
	t.Logf("the first request took %v, with the start of its pod", time.Since(start))
	size := func(n int) map[string]state {
		mustRun(t, j.Dir, "scale", "as.domain", fmt.Sprint(n))
		var all map[string]state
		harness.Eventually(t, fmt.Sprint(n, " pods serve"), func() bool { all, _ = members(t, j); return len(all) == n })
		return all
	}
	for name := range size(4) {
		awaitState(t, j, name, "up")
	}
	size(2)
	drained := strings.Split(j.Log(), `"result":"drain `)[1:]
	for _, name := range drained {
		name, _, _ = strings.Cut(name, `"`)
		if ended, _ := c.ended(name); !ended {
			t.Errorf("jetway has drained %s, but another pod has ended", name)
		}
	}
	if _, n := c.ended(""); n != 2 || len(drained) != 2 {
		t.Errorf("%d pods drained, %d ended; want 2", len(drained), n)
	}
}

// TestClusterLarge measures how long a change takes to reach requests, and what Jetway
// needs for 5,000 pods of 200 Services.
func TestClusterLarge(t *testing.T) {
	c := enterCluster(t)
	if c == nil {
		return
	}
	create := func(name string, port int, hosts ...string) {
		type object = map[string]any
		var endpoints []object
		for i, host := range hosts {
			endpoints = append(endpoints, object{"addresses": []string{host}, "targetRef": object{"kind": "Pod", "name": fmt.Sprint(name, "-", i)}})
		}
		slice, _ := json.Marshal(object{"metadata": object{"name": name, "labels": object{"kubernetes.io/service-name": name}},
			"addressType": "IPv4", "endpoints": endpoints, "ports": []object{{"name": "", "port": port}}})
		if err := c.request(http.MethodPost, "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", string(slice), nil); err != nil {
			t.Fatal(err)
		}
	}
	service := func(name string) {
		if err := c.request(http.MethodPost, "/api/v1/namespaces/default/services", fmt.Sprintf(`{"metadata": {"name": %q}, "spec": {"ports": [{"port": 80}]}}`, name), nil); err != nil {
			t.Fatal(err)
		}
	}
	s := newSite(t)
	s.gossip, s.membership = 0, "  kubernetes: {kubeconfig: kubeconfig, services: [{name: as, domain: as.domain}%s]}\n"
	services, domains, pods := harness.Scale(20, 200), "", 0
	listed := ""
	for i := range services {
		name := fmt.Sprint("s", i)
		listed += ", {name: " + name + "}"
		domains += fmt.Sprintf("  %s: {hosts: [%s.example.com], health: {type: none}, domains: {%s: {}}}\n", name, name, name)
		service(name)
		var hosts []string
		for range 25 {
			hosts = append(hosts, fmt.Sprintf("10.99.%d.%d", 2+pods/250, 1+pods%250))
			pods++
		}
		create(name, 8080, hosts...)
	}
	service("as")
	s.membership = fmt.Sprintf(s.membership, listed)
	j := harness.Start(t, s.conf()+domains, harness.WithFile("kubeconfig", c.kubeconfig("admin")))
	harness.Eventually(t, "all pods are members", func() bool { all, _ := members(t, j); return len(all) == pods })
	t.Logf("%d pods of %d Services: %d MiB", pods, services, j.RSS()>>20)

	member := harness.ServeMember(t, "new", 8080, func() net.Listener {
		ln, err := net.Listen("tcp", "10.99.1.1:8080")
		if err != nil {
			t.Fatal(err)
		}
		return ln
	}(), nil)
	var took []time.Duration
	for range 20 {
		create("as", member.Port, "10.99.1.1")
		start := time.Now()
		serves(t, s.http, "as.example.com", "new")
		took = append(took, time.Since(start))
		if err := c.request(http.MethodDelete, "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/as", "", nil); err != nil {
			t.Fatal(err)
		}
		harness.Eventually(t, "the pod is gone", func() bool { return strings.HasPrefix(get(t, s.http, "as.example.com"), "503") })
	}
	slices.Sort(took)
	t.Logf("from a change to a request: median %v, longest %v", took[len(took)/2], took[len(took)-1])
}

// users are clients with a session each, which notice when it moves.
type users struct {
	requests, failed, moved atomic.Int64
	first                   atomic.Value // string, the first failure
	stop                    func()
}

func startUsers(t *testing.T, c *cluster, address func() string, request string, n int) *users {
	u := &users{}
	var all sync.WaitGroup
	end := make(chan struct{})
	u.stop = sync.OnceFunc(func() { close(end); all.Wait() })
	t.Cleanup(u.stop)
	for range n {
		all.Go(func() {
			cookie, pod := "", ""
			for {
				select {
				case <-end:
					return
				case <-time.After(50 * time.Millisecond):
				}
				a, err := exchange(address(), request+cookie+"Connection: close\r\n\r\n")
				if u.requests.Add(1); err != nil {
					u.failed.Add(1)
					u.first.CompareAndSwap(nil, err.Error())
					continue
				}
				for _, set := range harness.Values(a.Fields, "Set-Cookie") {
					pair, _, _ := strings.Cut(set, ";")
					cookie = "Cookie: " + pair + "\r\n"
				}
				now, _, _ := strings.Cut(string(a.Body), " ")
				if gone, _ := c.ended(pod); pod != "" && now != pod && !gone {
					u.moved.Add(1)
				}
				pod = now
			}
		})
	}
	return u
}

// exchange sends one request on its own connection, and repeats nothing.
func exchange(address, request string) (*harness.Answer, error) {
	conn, err := net.DialTimeout("tcp", address, harness.ClientTimeout)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	client := harness.NewClient(conn)
	if err := client.Send(request); err != nil {
		return nil, err
	}
	a, err := client.Await("GET", harness.ClientTimeout)
	if err == nil && a.Status != http.StatusOK {
		err = fmt.Errorf("status %d: %s", a.Status, bytes.TrimSpace(a.Body))
	}
	return a, err
}
