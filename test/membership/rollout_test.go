package membership

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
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

// rolloutValues has the tenant acme for the bill and for cutovers, free for a quota, and zed for an order.
const rolloutValues = `image: x
config:
  loadbalancer: {admin: {address: "127.0.0.1:9280"}}
  tenants:
    directory: {file: tenants.csv}
    pause: {abandoned: 10ms}
    plans: {free: {tenants: [free], monthly_quota: {requests: 10}}}
  services: {app: {hosts: [app.test], affinity: {mode: none}, domains: {a: {}, b: {tenant_range: none}}}}
`

// rollout does with processes what Kubernetes does with the pods of the chart. The API server is a small one.
type rollout struct {
	t       *testing.T
	api     apiServer
	files   map[string]string
	volumes string // the folder that has them; empty: each pod has a new name and no state
	program string // of new pods; empty: this one
	made    int
	objects sync.Map // names of the pods that exist
	isDown  atomic.Bool
	asked   atomic.Int64 // for pods
	home    string       // the domain of acme
	sent    atomic.Int64 // requests of acme

	mu   sync.RWMutex // clients hold it during a request
	pods []*lbPod     // that get requests
}

type lbPod struct {
	*harness.Jetway
	name, address, program string
}

func newRollout(t *testing.T, values string) *rollout {
	r := &rollout{t: t, api: startAPIServer(t), files: chartFiles(t, chart(t, rolloutValues+values)), home: "a"}
	r.files["tenants.csv"] = "name,id\nacme,1\nfree,2\nzed,3\n"
	r.api.Misbehave(func(w http.ResponseWriter, req *http.Request) bool {
		name, isPod := strings.CutPrefix(req.URL.Path, "/api/v1/namespaces/ns/pods/")
		if !isPod {
			return false
		}
		defer r.asked.Add(1)
		if _, exists := r.objects.Load(name); r.isDown.Load() {
			http.Error(w, "down", http.StatusServiceUnavailable)
		} else if exists {
			fmt.Fprint(w, `{"status": {"phase": "Running"}}`)
		} else {
			http.Error(w, fmt.Sprintf(`{"message": "pods \"%s\" not found"}`, name), http.StatusNotFound)
		}
		return true
	})
	r.api.Service("ns", "jetway-peers")
	for _, domain := range []string{"a", "b"} {
		r.api.Service("ns", domain)
		r.api.Pods("ns", domain, domain, fmt.Sprint("http:", harness.StartMember(t, domain, nil).Port), domain+" 127.0.0.1 ready")
	}
	return r
}

// start starts pods at once, and waits until they are ready. An empty name means a new one.
func (r *rollout) start(names ...string) {
	r.t.Helper()
	var added []*lbPod
	for _, name := range names {
		if r.made++; name == "" {
			name = fmt.Sprint("jetway-", r.made)
		}
		p, peer, state := &lbPod{name: name, program: r.program, address: harness.Loopback(harness.FreePort(r.t))}, harness.FreePort(r.t), "state"
		if r.volumes != "" {
			state = filepath.Join(r.volumes, name)
		}
		r.objects.Store(name, true)
		r.api.Pods("ns", "jetway-peers", name, fmt.Sprint("jetway-peer:", peer), name+" 127.0.0.1 ready")
		conf := strings.NewReplacer(":8080", p.address, "0.0.0.0:7947", harness.Loopback(peer), "127.0.0.1:9280", harness.Loopback(harness.FreePort(r.t)),
			"kubernetes: {}", "kubernetes: {kubeconfig: kubeconfig}", "/tmp/state", state).Replace(r.files["loadbalancer.conf"])
		options := append(r.api.files(), harness.WithEnv("HOSTNAME="+name), harness.Unready(), harness.WithProgram(r.program))
		for file, text := range r.files {
			options = append(options, harness.WithFile(file, text))
		}
		p.Jetway = harness.Start(r.t, conf, options...)
		added = append(added, p)
	}
	for _, p := range added {
		harness.EventuallyNil(r.t, p.name+" is ready", func() error { _, err := r.run(p, "health"); return err })
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pods = append(r.pods, added...)
}

// end takes the n oldest pods out of the Service, and ends their processes at once.
func (r *rollout) end(n int, how func(*lbPod)) (names []string) {
	r.mu.Lock()
	ending := slices.Clone(r.pods[:n])
	r.pods = r.pods[n:]
	r.mu.Unlock()
	var all sync.WaitGroup
	for _, p := range ending {
		all.Go(func() { how(p) })
		names = append(names, p.name)
	}
	all.Wait()
	return names
}

func (r *rollout) deleteObject(p *lbPod) {
	r.objects.Delete(p.name)
	r.api.Delete("ns", "endpointslices/"+p.name)
}

func (r *rollout) stop(p *lbPod) { p.Stop(); r.deleteObject(p) }
func (r *rollout) kill(p *lbPod) { p.Kill(); r.deleteObject(p) }

// restart replaces one pod after the other, as a Deployment or a StatefulSet does.
func (r *rollout) restart() {
	for range len(r.pods) {
		if r.volumes != "" {
			r.start(r.end(1, r.stop)...)
		} else {
			r.start("")
			r.end(1, r.stop)
		}
	}
}

func (r *rollout) run(p *lbPod, args string) (string, error) {
	cmd := exec.Command(harness.Binary(r.t), strings.Fields(args)...)
	cmd.Dir, cmd.Env = p.Dir, append(os.Environ(), "HOSTNAME="+p.name, "RUNTIME_DIRECTORY="+p.RuntimeDir)
	var errText strings.Builder
	cmd.Stderr = &errText
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: jetway %s: %w\n%s%s", p.name, args, err, out, &errText)
	}
	return string(out), err
}

func (r *rollout) mustRun(args string) string {
	r.t.Helper()
	out, err := r.run(r.pods[0], args)
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}

// get returns the body, or the error.
func (p *lbPod) get(tenant string) string {
	a, err := exchange(p.address, "GET /t/"+tenant+"/ HTTP/1.1\r\nHost: app.test\r\nConnection: close\r\n\r\n")
	if err != nil {
		return err.Error()
	}
	return "status 200: " + string(a.Body)
}

// begin gives the order, uses the quota up, and starts the clients of acme.
func (r *rollout) begin() {
	r.t.Helper()
	r.awaitPeers()
	r.mustRun("tenants state zed suspended")
	for i := range 10 {
		if got := r.pods[i%len(r.pods)].get("free"); !strings.HasPrefix(got, "status 200") {
			r.t.Fatal(got)
		}
	}
	for _, p := range r.pods {
		harness.Eventually(r.t, "the quota is used up", func() bool { return strings.HasPrefix(p.get("free"), "status 429") })
	}
	var clients sync.WaitGroup
	r.t.Cleanup(clients.Wait)
	for range 4 {
		clients.Go(func() {
			for ; r.t.Context().Err() == nil; time.Sleep(5 * time.Millisecond) {
				r.mu.RLock()
				if len(r.pods) > 0 {
					if got := r.pods[rand.IntN(len(r.pods))].get("acme"); !strings.HasPrefix(got, "status 200") && r.t.Context().Err() == nil {
						r.t.Errorf("a request failed: %s", got)
					}
					r.sent.Add(1)
				}
				r.mu.RUnlock()
			}
		})
	}
}

func (r *rollout) awaitPeers() {
	r.t.Helper()
	for _, p := range r.pods {
		if p.program != r.program { // the last release misses each peer that it has had
			continue
		}
		harness.EventuallyNil(r.t, p.name+" has its peers", func() error {
			if out, _ := r.run(p, "status"); !strings.Contains(out, fmt.Sprintf("warm, %d peers", len(r.pods)-1)) || strings.Contains(out, "PROBLEM") {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}
}

// checkOrders: the order and the quota hold, and a cutover works.
func (r *rollout) checkOrders() {
	r.t.Helper()
	for _, p := range r.pods {
		if zed, free := p.get("zed"), p.get("free"); !strings.HasPrefix(zed, "status 403") || !strings.HasPrefix(free, "status 429") {
			r.t.Fatalf("%s: zed gets %q, and free %q", p.name, zed, free)
		}
	}
	r.home = map[string]string{"a": "b", "b": "a"}[r.home]
	r.mustRun("move acme --cutover --to " + r.home + " -- true")
	for _, p := range r.pods {
		if r.sent.Add(1); !strings.HasPrefix(p.get("acme"), "status 200: "+r.home) {
			r.t.Fatalf("%s has not moved acme to %s", p.name, r.home)
		}
	}
}

// unbilled returns how many requests of acme the bill lacks.
func (r *rollout) unbilled(flags string) int64 {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	var bill struct{ Total struct{ Requests int64 } }
	if err := json.Unmarshal([]byte(r.mustRun("usage --tenant acme -o json "+flags)), &bill); err != nil {
		r.t.Fatal(err)
	}
	return r.sent.Load() - bill.Total.Requests
}

func (r *rollout) check() {
	r.t.Helper()
	r.checkOrders()
	harness.EventuallyNil(r.t, "the bill is right", func() error { // a request counts just after its response
		if n := r.unbilled(""); n != 0 {
			return fmt.Errorf("it lacks %d of %d requests", n, r.sent.Load())
		}
		return nil
	})
}

// restartOften also scales from two pods to four, and down to one.
func (r *rollout) restartOften() {
	r.start("", "")
	r.begin()
	for range harness.Scale(1, 20) {
		r.restart()
		r.check()
	}
	r.start("", "")
	r.end(3, r.stop)
	r.check()
	r.start("")
	r.t.Logf("%d pods, %d requests on the bill", r.made, r.sent.Load())
}

// TestRollouts: rolling restarts of the chart lose nothing, and block nothing.
func TestRollouts(t *testing.T) {
	harness.LargeOnly(t)
	harness.Parallel(t)
	r := newRollout(t, "persistence: {enabled: false}\n")
	r.restartOften()

	// A silent pod stays listed while its object exists, and while the API server says nothing.
	awaitQuestions := func() {
		n := r.asked.Load()
		harness.Eventually(t, "Jetway asks for the pod", func() bool { return r.asked.Load() >= n+2 })
		if _, err := r.run(r.pods[0], "move acme --cutover --dry-run --to "+map[string]string{"a": "b", "b": "a"}[r.home]+" -- true"); err == nil {
			t.Fatal("a cutover does not need the silent pod")
		}
	}
	r.awaitPeers()
	silent := r.pods[0]
	r.end(1, (*lbPod).Kill)
	awaitQuestions()
	r.isDown.Store(true)
	r.deleteObject(silent)
	awaitQuestions()
	r.isDown.Store(false)
	r.awaitUnlisted(silent.name)
	r.start("")
	r.awaitPeers()
	r.checkOrders()
	if _, err := r.run(r.pods[0], "usage"); err == nil || !strings.Contains(err.Error(), silent.name) {
		t.Errorf("the bill does not say what is lost: %v", err)
	}
}

func (r *rollout) awaitUnlisted(names ...string) {
	r.t.Helper()
	harness.EventuallyNil(r.t, "the pods have left the list", func() error {
		out := r.mustRun("peers")
		if slices.ContainsFunc(names, func(name string) bool { return slices.Contains(strings.Fields(out), name) }) {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
}

// TestRolloutsWithVolumes: with persistence, all pods can also end at once.
func TestRolloutsWithVolumes(t *testing.T) {
	harness.LongOnly(t)
	r := newRollout(t, "persistence: {enabled: true}\n")
	r.volumes = t.TempDir()
	r.restartOften()
	r.start(r.end(2, r.stop)...)
	r.awaitPeers()
	r.check()
	r.killAll()
}

// TestRolloutsWithDatabase: with a database, all pods can end at once, and new ones have other names and empty folders.
func TestRolloutsWithDatabase(t *testing.T) {
	harness.LongOnly(t)
	r := newRollout(t, "database: {secret: own}\n")
	r.files["database.dsn"] = harness.StartPostgres(t).DSN()
	r.restartOften()
	r.end(2, r.stop)
	r.start("", "")
	r.awaitPeers()
	r.check()
	r.killAll()
}

// killAll: the bill lacks at most the requests of the last seconds.
func (r *rollout) killAll() {
	r.t.Helper()
	const documented, reserve = 5 * time.Second, time.Second
	before := r.sent.Load()
	time.Sleep(documented + reserve)
	names := r.end(len(r.pods), r.kill)
	recent := r.sent.Load() - before
	if r.volumes != "" {
		r.start(names...)
	} else {
		r.start("", "")
		r.awaitUnlisted(names...)
	}
	r.awaitPeers()
	r.checkOrders()
	lost := r.unbilled("")
	if r.t.Logf("all pods killed: the bill lacks %d requests; the last %v had %d", lost, documented+reserve, recent); lost < 0 || lost > recent {
		r.t.Error("the bill is wrong")
	}
}

// TestRolloutFromLastRelease: the pods of the last release leave their orders and usage to the new ones.
func TestRolloutFromLastRelease(t *testing.T) {
	harness.LongOnly(t)
	r := newRollout(t, "persistence: {enabled: false}\n")
	_, r.program = harness.LastRelease(t)
	r.start("", "")
	r.begin()
	r.program = ""
	for range 2 {
		r.start("")
		r.awaitPeers() // Kubernetes waits for the readiness probe and for preStop
		r.end(1, r.stop)
	}
	r.awaitUnlisted("jetway-1", "jetway-2")
	r.awaitPeers()
	r.checkOrders()
	if _, err := r.run(r.pods[0], "usage"); err != nil {
		t.Errorf("the bill is not whole: %v", err)
	}
}
