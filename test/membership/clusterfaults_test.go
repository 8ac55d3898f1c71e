package membership

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// scalingValues are values of the chart for a driver of the Deployment "as".
const scalingValues = `{image: x, config: {%s services: {as: {autoscale: {driver: {kubernetes: {deployment: as}}}, hosts: [as.example.com], domains: {as: {}}}}}}`

// livePods returns the pods with a label that do not end.
func (c *cluster) livePods(selector string) (names []string) {
	var list struct {
		Items []struct {
			Metadata struct{ Name, DeletionTimestamp string }
		}
	}
	if err := c.request(http.MethodGet, "/api/v1/namespaces/default/pods?labelSelector="+url.QueryEscape(selector), "", &list); err != nil {
		c.t.Fatal(err)
	}
	for _, pod := range list.Items {
		if pod.Metadata.DeletionTimestamp == "" {
			names = append(names, pod.Metadata.Name)
		}
	}
	return names
}

// TestClusterRollout scales in both directions during a rolling update, and beside another
// Deployment with the same labels. No request fails. Only the update ends pods that Jetway has not
// drained.
func TestClusterRollout(t *testing.T) {
	c := enterCluster(t)
	if c == nil {
		return
	}
	c.kubectl(chart(t, fmt.Sprintf(scalingValues, "")), "apply", "-f", "-")
	c.kubectl("", "delete", "deployment/jetway") // there is no node for it
	c.preStop = 3 * time.Second
	c.runPods()
	c.deploy(4)
	s := newSite(t)
	s.gossip, s.membership = 0, "  kubernetes: {kubeconfig: kubeconfig}\n"
	conf := strings.Replace(s.conf(), "[as.example.com]}", `[as.example.com], min_app_instances: 1, max_app_instances: 12,
            autoscale: {drain: 5s, driver: {kubernetes: {deployment: as, kubeconfig: kubeconfig}}}}`, 1)
	conf = strings.Replace(conf, "  state_dir:", "  server_startup_delay: 15s\n  state_dir:", 1)
	j := harness.Start(t, conf, harness.WithFile("kubeconfig", c.account()))
	scale := func(n int) { mustRun(t, j.Dir, "scale", "as.domain", fmt.Sprint(n)) }
	settles := func(n int) {
		t.Helper()
		harness.EventuallyNil(t, fmt.Sprint(n, " pods serve"), func() error {
			all, _ := members(t, j)
			if pods := c.livePods("app=as"); len(all) != n || len(pods) != n || slices.ContainsFunc(pods, func(p string) bool { return all[p].State != "up" }) {
				return fmt.Errorf("pods %v, members %v", pods, all)
			}
			return nil
		})
	}
	scale(4)
	settles(4)
	const request = "GET / HTTP/1.1\r\nHost: as.example.com\r\n"
	users := startUsers(t, c, func() string { return harness.Loopback(s.http) }, request, 10)

	scale(6)
	c.kubectl("", "patch", "deployment/as", "-p", `{"spec": {"strategy": {"rollingUpdate": {"maxSurge": 2, "maxUnavailable": 0}}}}`)
	settles(6)
	scale(4)
	settles(4)

	// The update stands still with 4 old and 2 new pods. Kubernetes would end an old one for each order.
	c.kubectl("", "patch", "deployment/as", "-p", `{"spec": {"minReadySeconds": 500, "template": {"metadata": {"labels": {"version": "new"}}}}}`)
	settles(6)
	before := c.livePods("app=as")
	scale(5)
	harness.Eventually(t, "Jetway waits", func() bool { return strings.Contains(j.Log(), "a rollout is in progress") })
	time.Sleep(20 * time.Second) // longer than server_startup_delay
	if settles(6); !slices.Equal(before, c.livePods("app=as")) {
		t.Fatalf("pods %v, before %v", c.livePods("app=as"), before)
	}
	scale(8)
	settles(8)
	stops := func() int { return strings.Count(j.Log(), `"result":"stop `) }
	stopsBefore := stops()
	c.kubectl("", "patch", "deployment/as", "-p", `{"spec": {"minReadySeconds": 2}}`)
	for _, n := range []int{3, 9, 4} {
		scale(n)
		time.Sleep(3 * time.Second)
	}
	harness.Eventually(t, "all pods are new", func() bool {
		n, old := stops()-stopsBefore, c.livePods("app=as,version!=new")
		if n > 0 && len(old) > 0 {
			t.Fatalf("Jetway has stopped %d pods during the update", n)
		}
		return len(old) == 0
	})
	// The update also ends new pods: if the Deployment grows meanwhile, they get a share of the surge.
	c.kubectl("", "rollout", "status", "deployment/as")
	updated := c.livePods("app=as")
	settles(4)

	// The canary has the last name, so Jetway chooses it first.
	c.kubectl(`{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "as-zcanary"}, "spec": {"selector": {"matchLabels": {"app": "as", "version": "canary"}},
		"template": {"metadata": {"labels": {"app": "as", "version": "canary"}}, "spec": {"nodeName": "node", "containers": [{"name": "as", "image": "as"}]}}}}`, "apply", "-f", "-")
	harness.Eventually(t, "the canary runs", func() bool { return len(c.livePods("version=canary")) == 1 })
	scale(2)
	settles(2)
	if len(c.livePods("version=canary")) != 1 {
		t.Error("the canary has ended")
	}
	users.stop()

	c.mu.Lock()
	defer c.mu.Unlock()
	byUpdate, drained := 0, 0
	for pod := range c.pods {
		switch {
		case strings.Contains(j.Log(), `"result":"stop `+pod+`"`):
			drained++
		case !slices.Contains(updated, pod):
			byUpdate++
		default:
			t.Errorf("%s has ended, but Jetway has not drained it", pod)
		}
	}
	t.Logf("%d requests, %d failed; %d pods drained and stopped, %d replaced by the update; the canary was refused: %v",
		users.requests.Load(), users.failed.Load(), drained, byUpdate, strings.Contains(j.Log(), "does not belong to it"))
	if users.failed.Load() > 0 {
		t.Errorf("the first failure: %v", users.first.Load())
	}
}

// TestClusterServices has the scenes that need no Deployment, in one control plane.
func TestClusterServices(t *testing.T) {
	c := enterCluster(t)
	if c == nil {
		return
	}
	c.kubectl(chart(t, fmt.Sprintf(scalingValues, `membership: {kubernetes: {namespaces: ["*"]}},`)), "apply", "-f", "-")
	c.kubectl("", "delete", "deployment/jetway") // there is no node for it
	for right, want := range map[string]bool{
		"kube-system list endpointslices": true, "default patch pods": true, "default patch deployments/as --subresource=scale": true,
		"kube-system patch pods": false, "kube-system patch deployments/as --subresource=scale": false, "default patch deployments/other --subresource=scale": false,
	} {
		out, _ := exec.Command("kubectl", append([]string{"--kubeconfig=" + c.files + "/admin.conf", "--cache-dir=" + c.files + "/cache",
			"auth", "can-i", "--as=system:serviceaccount:default:jetway", "-n"}, strings.Fields(right)...)...).Output()
		if strings.TrimSpace(string(out)) != map[bool]string{true: "yes", false: "no"}[want] {
			t.Errorf("%s: %s", right, out)
		}
	}

	// One pod has renamed its port. A second Service has the same pods.
	c.runPods()
	for pod, port := range map[string]string{"a": "web", "b": "renamed"} {
		c.kubectl(fmt.Sprintf(`{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": %q, "labels": {"app": "as"}}, "spec": {"nodeName": "node",
			"containers": [{"name": "as", "image": "as", "ports": [{"name": %q, "containerPort": 8080}]}]}}`, pod, port), "apply", "-f", "-")
	}
	c.kubectl(`{"apiVersion": "v1", "kind": "List", "items": [
		{"apiVersion": "v1", "kind": "Service", "metadata": {"name": "as", "annotations": {"jetway.dev/domain": "as.domain"}},
			"spec": {"selector": {"app": "as"}, "ports": [{"name": "http", "port": 80, "targetPort": "web"}, {"name": "stats", "port": 9090}]}},
		{"apiVersion": "v1", "kind": "Service", "metadata": {"name": "as-mgt", "annotations": {"jetway.dev/domain": "as.domain", "jetway.dev/sub_domain": "mgt"}},
			"spec": {"selector": {"app": "as"}, "ports": [{"name": "metrics", "port": 9090, "appProtocol": "http"}, {"name": "ui", "port": 8080, "appProtocol": "kubernetes.io/ws"}]}}]}`, "apply", "-f", "-")

	// Jetway reaches the API server through a proxy, with the token of a program.
	var tunnels atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		api, err := net.Dial("tcp", strings.TrimPrefix(clusterAPI, "https://"))
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer api.Close()
		client, _, _ := http.NewResponseController(w).Hijack()
		defer client.Close()
		tunnels.Add(1)
		io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		go io.Copy(api, client)
		io.Copy(client, api)
	}))
	t.Cleanup(proxy.Close)
	c.write("credential", fmt.Sprintf(`{"apiVersion": "client.authentication.k8s.io/v1beta1", "kind": "ExecCredential", "status": {"token": %q}}`,
		strings.TrimSpace(c.kubectl("", "create", "token", "jetway"))))
	start := func(user string) (site, *harness.Jetway) {
		s := newSite(t)
		s.gossip, s.membership = 0, "  kubernetes: {kubeconfig: kubeconfig}\n"
		kubeconfig := strings.NewReplacer(`token: ""`, user, "{server: ", "{proxy-url: "+proxy.URL+", server: ").Replace(c.kubeconfig(""))
		return s, harness.Start(t, s.conf(), harness.WithFile("kubeconfig", kubeconfig))
	}
	says := func(j *harness.Jetway, text string) (overview string) {
		t.Helper()
		harness.EventuallyNil(t, "the status says "+text, func() error {
			if _, overview = j.Get("/api/v1/overview"); !strings.Contains(overview, text) {
				return errors.New(overview)
			}
			return nil
		})
		return overview
	}
	s, j := start("exec: {apiVersion: client.authentication.k8s.io/v1beta1, command: cat, args: [" + c.files + "/credential]}")
	for _, id := range []string{"a", "a@as-mgt", "b"} {
		awaitMember(t, j, id, "serves", func(m state) bool { return m.State == "up" && m.HTTP == 8080 })
	}
	says(j, "such as b; they get no requests")
	if all, rejected := members(t, j); len(all) != 3 || all["b"].SubDomains[0] != "mgt" || len(rejected) > 0 || tunnels.Load() == 0 {
		t.Errorf("members %v, rejected %v, %d tunnels", all, rejected, tunnels.Load())
	}
	for range 30 {
		if worker, mgt := get(t, s.http, "as.example.com"), get(t, s.http, "mgt.example.com"); !strings.HasPrefix(worker, "200 a") || !strings.HasPrefix(mgt, "200") {
			t.Fatalf("%s and %s", worker, mgt)
		}
	}
	_, other := start("token: admin, as: nobody")
	says(other, "give Jetway the right")
	_, other = start("token: old")
	says(other, "it has expired or is invalid")

	// During an outage, the list gets older.
	c.api.Kill()
	listTime := func() string {
		return regexp.MustCompile(`using the list of \S+`).FindString(says(j, "using the list of"))
	}
	time.Sleep(3 * time.Second)
	first := listTime()
	time.Sleep(12 * time.Second)
	if now := listTime(); now != first {
		t.Errorf("%s, before %s", now, first)
	}
}
