package membership

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gopkg.in/yaml.v3"

	"jetway/test/harness"
)

const chartFolder = "../../contrib/helm/jetway"

// chartExample has the values that the chart needs.
const chartExample = `{image: registry.example.com/jetway, config: {services: {as: {hosts: [as.example.com], domains: {as.domain: {}}}}}}`

// helm runs helm with these values.
func helm(t testing.TB, values string, args ...string) (string, error) {
	t.Helper()
	cmd := exec.Command(harness.RequireTool(t, "helm"), append(args, "--namespace=default", "--values=-")...)
	cmd.Stdin = strings.NewReader(values)
	cmd.Env = append(os.Environ(), "HELM_CACHE_HOME="+t.TempDir())
	var errText bytes.Buffer
	cmd.Stderr = &errText
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("helm %s: %w\n%s%s", args[0], err, out, &errText)
	}
	return string(out), err
}

// chart returns the objects of the Helm chart.
func chart(t testing.TB, values string) string {
	t.Helper()
	out, err := helm(t, values, "template", "jetway", chartFolder)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// chartFiles returns what is in /etc/jetway of a pod, by file name.
func chartFiles(t testing.TB, objects string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for d := yaml.NewDecoder(strings.NewReader(objects)); ; {
		var object struct {
			Kind string
			Data map[string]yaml.Node
		}
		err := d.Decode(&object)
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		for name, value := range object.Data {
			if object.Kind == "Secret" {
				value.Tag = "!!binary"
			}
			var text string
			if err := value.Decode(&text); err != nil {
				t.Fatal(err)
			}
			files[name] = text
		}
	}
}

// TestChart: the Helm chart makes valid objects, and a configuration that Jetway accepts.
// Helm refuses a mistake in it.
func TestChart(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	page, err := os.ReadFile("../../docs/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	example := string(regexp.MustCompile("(?s)```yaml\n(image:.*?)```").FindSubmatch(page)[1])
	if _, err := helm(t, example, "lint", "--strict", chartFolder); err != nil {
		t.Error(err)
	}
	f := func(more string, want ...string) {
		t.Helper()
		objects := chart(t, example+more)
		for _, text := range want {
			if !strings.Contains(objects, text) {
				t.Errorf("%s: there is no %q in\n%s", more, text, objects)
			}
		}
		dir := t.TempDir()
		files := chartFiles(t, objects)
		files["database.dsn"] = "postgres://jetway@db/jetway"
		_, cert, key := harness.Certificate(t, "a.test")
		files["pair.pem"] = cert + key
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		cmd := exec.Command(harness.Binary(t), "check", "-W")
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "HOSTNAME=jetway-1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", more, err, out)
		}
	}
	f("", "terminationGracePeriodSeconds: 60\n", "{name: port-80, port: 80, targetPort: 8080}", "kind: PodDisruptionBudget")
	f("persistence: {enabled: true, storageClass: fast}\nautoscaling: {enabled: true}\n", "\nkind: StatefulSet", "kind: StatefulSet, name: jetway}", "mountPath: /tmp/state", `storageClassName: "fast"`)
	const http3 = `  loadbalancer: {listeners: [{address: ":8443", public_port: 443, http3: true, tls: {certificates: [{cert_file: pair.pem, key_file: pair.pem}]}}]}` + "\n"
	f(http3+"udpPorts: [443]\n", "{name: udp-443, port: 443, targetPort: 8443, protocol: UDP}", "udp-ports: 443:8443")
	for more, want := range map[string]string{"": "patch service jetway", "daemonSet: true": "patch daemonset jetway"} {
		out, err := helm(t, example+http3+more, "install", "jetway", chartFolder, "--dry-run=client")
		if objects, notes, _ := strings.Cut(out, "\nNOTES:"); err != nil || strings.Contains(objects, "UDP") || !strings.Contains(notes, want) {
			t.Errorf("http3 must change no port, because Helm 3 would lose that for TCP: %v\n%s", err, out)
		}
	}
	f("database: {secret: db, key: uri}\n", "dsn_file: database.dsn", "- key: uri\n", "resource-policy: keep")
	f("daemonSet: true\nserviceMonitor: {enabled: true}\n", "hostPort: 80\n", "kind: ServiceMonitor", "honorLabels: true")
	f("  loadbalancer: {timeouts: {drain: 1m30s}}\n  membership: {kubernetes: {namespaces: [shop, esb]}}\n", "terminationGracePeriodSeconds: 120\n", "namespace: esb\n")
	f("    defaults: {autoscale: {driver: {kubernetes: {deployment: esb/bus}}}}\n", "name: default-jetway-scale\n  namespace: esb\n", `resourceNames: ["bus"]`)
	f("ingress: {enabled: true}\n", "kind: IngressClass", "{name: port-443, port: 443, targetPort: 8443}", "httproutes/status")
	f("  ingress: {namespaces: [esb], gateway_api: false}\ningress: {enabled: true}\ndaemonSet: true\n", "hostPort: 443\n", "name: default-jetway-routes\n  namespace: esb\n", "[services, secrets]",
		"pod_labels: app.kubernetes.io/name=jetway", "[nodes]", "[pods]", "[namespaces]")
	f("  membership: {kubernetes: {namespaces: ['1001']}}\n  ingress: {namespaces: ['no']}\ningress: {enabled: true}\n", `namespace: "1001"`, `namespace: "no"`) // YAML has other types for these names
	f("  membership: {kubernetes: {namespaces: [1001]}}\n  ingress: {namespaces: [20260101]}\ningress: {enabled: true}\n", `namespace: "1001"`, `namespace: "20260101"`)
	f("  membership: {kubernetes: {namespaces: '*'}}\n  ingress: {namespaces: 'shop, esb'}\ningress: {enabled: true}\n", "kind: ClusterRole\nmetadata:\n  name: default-jetway\n", "routes\n  namespace: esb\n")
	f("  ingress: {namespaces: [esb], service: edge/front}\ningress: {enabled: true}\n", "routes-services\n  namespace: edge\n")
	f(`  ingress: {nginx_config_map: old/settings}
ingress: {enabled: true}
podAnnotations: {note: a}
podLabels: {team: b}
serviceAccount: {name: own, annotations: {role: c}}
extraVolumes: [{name: more, emptyDir: {}}]
extraVolumeMounts: [{name: more, mountPath: /more}]
autoscaling: {enabled: true, maxReplicas: 7}
`, "note: a", "team: b", "serviceAccountName: own", "role: c", "{kind: ServiceAccount, name: own,", "mountPath: /more", "maxReplicas: 7", "routes-configmaps\n  namespace: old\n")

	f("  standby: {listen: \"0.0.0.0:7950\"}\n", "{name: jetway-peer, port: 7950}")
	if out, err := helm(t, example+"daemonSet: true", "install", "jetway", chartFolder, "--dry-run=client"); err != nil || !strings.Contains(out, "on a single node") || strings.Contains(out, "loses nothing") {
		t.Errorf("the notes for a DaemonSet: %v\n%s", err, out)
	}
	for more, want := range map[string]bool{"": true, "persistence: {enabled: true}": false, "database: {secret: db}": false} {
		if out, err := helm(t, example+more, "install", "jetway", chartFolder, "--dry-run=client"); err != nil || strings.Contains(out, "neither volumes nor a database") != want {
			t.Errorf("the notes for %q: %v\n%s", more, err, out)
		}
	}
	for _, needs := range []string{"  tenants: {directory: {store: true}}\n", "  tenants: {identify: [{api_key: {}}]}\n",
		"      identify: [{api_key: {}}]\n", "  tenants: {plans: {free: {daily_quota: {requests: 5}}}}\n"} {
		for _, more := range []string{"", "persistence: {enabled: false}", "database: {secret: db}"} {
			_, err := helm(t, example+needs+more, "template", chartFolder)
			if (err == nil) != (more != "") || err != nil && !strings.Contains(err.Error(), "persistence.enabled") {
				t.Errorf("%s%s: %v", needs, more, err)
			}
		}
	}
	if _, err := helm(t, "image: x\nconfig: {services: {shop: {host: a}}}", "template", chartFolder); err == nil || !strings.Contains(err.Error(), "host") {
		t.Errorf("a mistake in the configuration: %v", err)
	}
}

// TestClusterChart installs the chart in a real control plane, and replaces its load
// balancers while clients use them.
func TestClusterChart(t *testing.T) {
	c := enterCluster(t)
	if c == nil {
		return
	}
	c.kubectl("", "label", "namespace", "default", "pod-security.kubernetes.io/warn=restricted")
	for _, more := range []string{"", "daemonSet: true, ", "persistence: {enabled: true}, "} {
		out := c.kubectl(chart(t, "{"+more+chartExample[1:]), "apply", "--validate=strict", "--dry-run=server", "-f", "-")
		if strings.Contains(strings.ReplaceAll(out, "Warning: would violate PodSecurity \"restricted:latest\": hostPort", ""), "Warning") {
			t.Errorf("the API server has warnings:\n%s", out)
		}
	}
	var files map[string]string
	for range 2 {
		before := files["peer.key"]
		if _, err := helm(t, "{pod: {nodeName: node}, "+chartExample[1:], "upgrade", "--install", "jetway", chartFolder, "--kubeconfig="+c.files+"/admin.conf"); err != nil {
			t.Fatal(err)
		}
		files = chartFiles(t, c.kubectl("", "get", "configmap", "jetway", "-o", "yaml")+"---\n"+c.kubectl("", "get", "secret", "jetway", "-o", "yaml"))
		if before != "" && before != files["peer.key"] {
			t.Error("an upgrade changes the key of the load balancers")
		}
	}
	if _, err := helm(t, "{udpPorts: [80], "+chartExample[1:], "upgrade", "jetway", chartFolder, "--kubeconfig="+c.files+"/admin.conf"); err == nil || !strings.Contains(err.Error(), "could remove a TCP port") {
		t.Errorf("an upgrade that adds a UDP port: %v", err)
	}
	c.preStop = 2 * time.Second
	c.startBalancer = func(pod, ip string) running { return startBalancer(c, files, pod, ip) }
	c.runPods()
	c.deploy(2)

	balancers := func() (ready []string) {
		var list struct {
			Items []struct {
				Endpoints []struct {
					Addresses  []string
					Conditions struct{ Ready bool }
				}
			}
		}
		c.request(http.MethodGet, "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices?labelSelector=kubernetes.io/service-name=jetway", "", &list)
		for _, slice := range list.Items {
			for _, e := range slice.Endpoints {
				if e.Conditions.Ready {
					ready = append(ready, e.Addresses[0]+":8080")
				}
			}
		}
		return ready
	}
	const request = "GET / HTTP/1.1\r\nHost: as.example.com\r\n"
	harness.Eventually(t, "both load balancers serve", func() bool {
		ready := balancers()
		for _, address := range ready {
			if _, err := exchange(address, request+"Connection: close\r\n\r\n"); err != nil {
				return false
			}
		}
		return len(ready) == 2
	})
	// Like a node, clients learn a little late which load balancers are ready.
	var known atomic.Value
	first := balancers()
	known.Store(first)
	users := startUsers(t, c, func() string { all := known.Load().([]string); return all[rand.IntN(len(all))] }, request, 20)
	c.kubectl("", "rollout", "restart", "deployment/jetway")
	harness.Eventually(t, "both load balancers are new", func() bool {
		now := balancers()
		time.Sleep(500 * time.Millisecond)
		known.Store(now)
		_, ended := c.ended("")
		return ended == 2 && len(now) == 2 && !slices.Contains(first, now[0]) && !slices.Contains(first, now[1])
	})
	users.stop()
	t.Logf("two load balancers replaced: %d requests, %d failed, %d sessions moved", users.requests.Load(), users.failed.Load(), users.moved.Load())
	if users.failed.Load()+users.moved.Load() > 0 {
		t.Errorf("the first failure: %v", users.first.Load())
	}
}

// TestClusterChartKeepsState upgrades from the chart of the last release, loses a pod, and changes to volumes.
func TestClusterChartKeepsState(t *testing.T) {
	c := enterCluster(t)
	if c == nil {
		return
	}
	release, program := harness.LastRelease(t)
	earlier := t.TempDir()
	if out, err := exec.Command("sh", "-c", `git -C ../.. archive "$1" contrib/helm | tar -x -C "$2"`, "sh", release, earlier).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var mu sync.Mutex // guards files, program and all
	var files map[string]string
	all := map[string]*harness.Jetway{}
	c.startBalancer = func(pod, ip string) running {
		mu.Lock()
		defer mu.Unlock()
		b := startBalancer(c, files, pod, ip, harness.WithProgram(program))
		all[pod] = b.Jetway
		return b
	}
	// upgrade returns the notes, and waits until there are n pods, of which none is ending.
	upgrade := func(folder, values string, n int, flags ...string) (notes string, pods []string) {
		t.Helper()
		mu.Lock()
		notes, err := helm(t, "{pod: {nodeName: node}, "+values+chartExample[1:], append([]string{"upgrade", "--install", "jetway", folder, "--kubeconfig=" + c.files + "/admin.conf"}, flags...)...)
		key := files["peer.key"]
		files = chartFiles(t, c.kubectl("", "get", "configmap", "jetway", "-o", "yaml")+"---\n"+c.kubectl("", "get", "secret", "jetway", "-o", "yaml"))
		if folder == chartFolder {
			program = ""
		}
		mu.Unlock()
		if err != nil || key != "" && key != files["peer.key"] {
			t.Fatalf("the upgrade has failed, or has changed the key: %v", err)
		}
		return notes, c.awaitBalancers(n)
	}
	command := func(pod string, args ...string) (string, error) {
		mu.Lock()
		defer mu.Unlock()
		cmd := exec.Command(harness.Binary(t), args...)
		cmd.Dir, cmd.Env = all[pod].Dir, append(os.Environ(), "HOSTNAME="+pod, "RUNTIME_DIRECTORY="+all[pod].RuntimeDir)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	awaitListed := func(pods []string) {
		t.Helper()
		harness.EventuallyNil(t, fmt.Sprint("the list has only ", pods), func() error {
			out, _ := command(pods[0], "peers")
			_, list, _ := strings.Cut(out, "LISTED")
			if got := regexp.MustCompile(`(?m)^jetway\S+`).FindAllString(list, -1); !slices.Equal(got, pods) {
				return errors.New(out)
			}
			return nil
		})
	}
	c.preStop = 3 * time.Second
	c.runPods()
	c.deploy(1)
	upgrade(earlier+"/contrib/helm/jetway", "", 2)
	notes, pods := upgrade(chartFolder, "container: {image: new}, ", 2, "--reuse-values")
	if awaitListed(pods); !strings.Contains(notes, "neither volumes nor a database") {
		t.Error(notes)
	}
	if out, err := command(pods[0], "block", "192.0.2.1"); err != nil {
		t.Fatal(out)
	}

	all[pods[0]].Kill()
	c.kubectl("", "delete", "pod", pods[0], "--force", "--grace-period=0")
	awaitListed(c.awaitBalancers(2))

	if notes, pods = upgrade(chartFolder, "persistence: {enabled: true}, container: {image: new}, ", 4); !strings.Contains(notes, "The old pods still run") {
		t.Error(notes)
	}
	awaitListed(pods)
	_, pods = upgrade(chartFolder, "persistence: {enabled: true}, container: {image: new}, ", 2)
	awaitListed([]string{"jetway-0", "jetway-1"})
	if out, _ := command(pods[0], "orders"); !strings.Contains(out, "192.0.2.1") {
		t.Errorf("the order is lost: %s", out)
	}
}

// awaitBalancers returns the names of the pods of the chart, when there are n and all rollouts have ended.
func (c *cluster) awaitBalancers(n int) (pods []string) {
	c.t.Helper()
	const own = "--selector=app.kubernetes.io/name=jetway"
	harness.EventuallyNil(c.t, fmt.Sprint(n, " load balancers run"), func() error {
		c.kubectl("", "rollout", "status", "deployments,statefulsets", own)
		out := c.kubectl("", "get", "pods", own, "--no-headers")
		if pods = regexp.MustCompile(`(?m)^jetway\S+`).FindAllString(out, -1); len(pods) != n || strings.Count(out, "Running") != n {
			return errors.New(out)
		}
		return nil
	})
	return pods
}

// balancerPod is a load balancer that gets SIGTERM when its pod ends.
type balancerPod struct{ *harness.Jetway }

func (b balancerPod) Close() { b.Stop() }

// startBalancer starts Jetway as in a pod. All pods share one network here, so each listens
// on its own address.
func startBalancer(c *cluster, files map[string]string, pod, ip string, options ...harness.Option) balancerPod {
	conf := strings.NewReplacer(":8080", ip+":8080", "0.0.0.0", ip, "kubernetes: {}", "kubernetes: {kubeconfig: kubeconfig}", "/tmp/state", "state").Replace(files["loadbalancer.conf"])
	j := harness.Start(c.t, conf, append(options, harness.WithFile("peer.key", files["peer.key"]), harness.WithFile("kubeconfig", c.account()),
		harness.WithEnv("HOSTNAME="+pod), harness.AwaitTCP(ip+":8080"))...)
	harness.Eventually(c.t, pod+" is ready", func() bool {
		cmd := exec.Command(harness.Binary(c.t), "health", "-c", filepath.Join(j.Dir, "loadbalancer.conf"))
		cmd.Env = append(os.Environ(), "HOSTNAME="+pod, "RUNTIME_DIRECTORY="+j.RuntimeDir)
		return cmd.Run() == nil
	})
	return balancerPod{j}
}
