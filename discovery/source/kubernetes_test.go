package source

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/announce"
	"jetway/discovery/discoverytest"
	"jetway/internal/kubernetes"
	"jetway/test/harness"
)

func TestKubeMember(t *testing.T) {
	f := func(ports, want string, annotations ...string) {
		t.Helper()
		var s kubeService
		all := map[string]string{"other": "x"}
		for i := 0; i < len(annotations); i += 2 {
			all["jetway.dev/"+annotations[i]] = annotations[i+1]
		}
		text, _ := json.Marshal(map[string]any{"metadata": map[string]any{"namespace": "ns", "name": "web", "annotations": all}})
		if err := json.Unmarshal(text, &s); err != nil {
			t.Fatal(err)
		}
		var list []kubePort
		for port := range strings.FieldsSeq(ports) {
			p := kubePort{}
			fmt.Sscanf(strings.NewReplacer(":", " ", "/TCP=", " TCP ", "/UDP", " UDP", "/TCP", " TCP").Replace(port), "%s %d %s %s", &p.Name, &p.Port, &p.Protocol, &p.AppProtocol)
			list = append(list, p)
		}
		v := newKubeView(&Kubernetes{Domains: []string{"web"}}, kubernetes.Access{Namespace: "ns"})
		have := "no member"
		if tags := v.tags(&s); tags != nil {
			var m balancer.Member
			use, err := newKubeUse(tags, list)
			if err == nil {
				m, err = use.member(&kubeSlice{Ports: list})
			}
			have = fmt.Sprintf("%s %v %d %d %v %d %v", m.Domain, m.SubDomains, m.HTTP, m.HTTPS, m.Ports, m.Weight, m.Draining)
			if err != nil {
				have = err.Error()
			}
		}
		if !strings.HasPrefix(have, want) {
			t.Errorf("%s %v:\n got %s\nwant %s", ports, annotations, have, want)
		}
	}
	f("web:80", "web [worker] 80 0 [] 1 false")
	f("metrics:9090 http:80", "web [worker] 80 0 [] 1 false")
	f("dns:53/UDP web:80/TCP", "web [worker] 80 0 [] 1 false")
	f("https:443 http:80", "web [worker] 80 443 [] 1 false")
	f("metrics:9090/TCP=http web:80/TCP=kubernetes.io/h2c", "web [worker] 80 0 [] 1 false")
	f("http-metrics:9090/TCP=http web:80", "web [worker] 80 0 [] 1 false")
	f("admin:81/TCP=http http:80", "web [worker] 80 0 [] 1 false")
	f("web:443/TCP=kubernetes.io/wss", "web [worker] 0 443 [] 1 false")
	f("a:1 web:80/TCP=kubernetes.io/ws", "web [worker] 80 0 [] 1 false")
	f("a:1 b:2", "it has several ports")
	f("a:1 b:2", "web [worker] 2 0 [] 1 false", "http", "b")
	f("a:1 b:2", "web [worker] 0 7 [] 1 false", "https", "7")
	f("a:1 b:2", "web [worker] 0 0 [{8281 2}] 1 false", "port.mapping.8281", "b")
	f("a:1", "as.domain [mgt worker] 1 0 [] 3 true", "domain", "as.domain", "sub_domain", "worker,mgt", "weight", "3", "state", "draining")
	f("a:1", `cannot use annotation jetway.dev/http with value "c": expected a port`, "http", "c")
	f("a:1", `cannot use tag "sub-domain": expected the name "sub_domain"`, "sub-domain", "mgt")
	f("a:1", `cannot use annotation jetway.dev/domain with value "*"`, "domain", "*")
}

// kubeWorld runs Membership with the source of Kubernetes, without a network.
type kubeWorld struct {
	*harness.Kubernetes
	*discovery.Membership
	t *testing.T
}

// pipes is a listener for connections in memory.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	c, ok := <-p
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }
func (p pipes) dial(context.Context, string, string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	p <- theirs
	return ours, nil
}

func inKubeWorld(t *testing.T, test func(w *kubeWorld)) {
	withKubernetes(t, &Kubernetes{Namespaces: []string{"ns", "other"}, Domains: []string{"web"}}, test)
}

func withKubernetes(t *testing.T, source *Kubernetes, test func(w *kubeWorld)) {
	synctest.Test(t, func(t *testing.T) {
		w := &kubeWorld{harness.NewKubernetes(), discovery.NewMembership(discoverytest.Router(t), discovery.DNSConfig{}, zerolog.Nop()), t}
		p := make(pipes)
		server := http.Server{Handler: w.Kubernetes}
		served := make(chan struct{})
		go func() { defer close(served); server.Serve(p) }()
		source.Access = kubernetes.Access{Server: "http://api.test", Namespace: "ns", Dial: p.dial}
		w.Configure(discovery.DNSConfig{}, []discovery.Source{source})
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); w.Run(ctx) }()
		defer func() {
			stop()
			<-done
			server.Close()
			<-served
		}()
		test(w)
	})
}

// after waits and compares the members.
func (w *kubeWorld) after(d time.Duration, want string) {
	w.t.Helper()
	synctest.Sleep(d)
	var all []string
	for _, m := range w.Members() {
		text := m.ID + "=" + m.Address(m.HTTP)
		if m.Draining {
			text += " draining"
		}
		if m.Source != balancer.SourceKubernetes {
			text += " from " + m.Source
		}
		all = append(all, text)
	}
	if have := strings.Join(all, ", "); have != want {
		w.t.Fatalf("members %q, want %q; warnings: %q", have, want, w.Warnings())
	}
}

func TestKubernetes(t *testing.T) {
	harness.Thorough(t)
	inKubeWorld(t, func(w *kubeWorld) {
		w.after(time.Second, "")
		w.Service("ns", "web")
		w.Pods("ns", "web", "web-1", "http:80", "a 10.0.0.1 ready", "b 10.0.0.2 starting")
		w.after(100*time.Millisecond, "a=10.0.0.1:80")
		w.Pods("ns", "web", "web-1", "http:80", "a 10.0.0.1 draining", "b 10.0.0.2 ready")
		w.after(100*time.Millisecond, "a=10.0.0.1:80 draining, b=10.0.0.2:80")
		w.Pods("ns", "web", "web-2", "http:80", "b 10.0.0.2 ready", "c 10.0.0.3 ready") // for a moment, b is in two
		w.Pods("ns", "web", "web-1", "http:80", "a 10.0.0.1 ended", "b 10.0.0.2 ready")
		w.after(100*time.Millisecond, "b=10.0.0.2:80, c=10.0.0.3:80")
		w.Delete("ns", "endpointslices/web-2")

		// A mistake in an annotation changes nothing.
		w.Service("ns", "web", "jetway.dev/weight", "many")
		w.after(100*time.Millisecond, "b=10.0.0.2:80")
		if lines := w.Warnings(); len(lines) != 1 || !strings.Contains(lines[0], `Service ns/web: cannot use annotation jetway.dev/weight with value "many"`) || !strings.Contains(lines[0], "previous settings") {
			t.Fatalf("warnings %q", lines)
		}
		w.Service("ns", "web")

		// Services of other names and in other namespaces. Loopback addresses are
		// refused.
		w.Service("other", "shop", "jetway.dev/domain", "web")
		w.Service("other", "database")
		w.Service("third", "web")
		for _, service := range []string{"other/shop", "other/database", "third/web"} {
			namespace, name, _ := strings.Cut(service, "/")
			w.Pods(namespace, name, name, "any:81", "b 10.1.0.1 ready", "d 127.0.0.1 ready")
		}
		w.after(100*time.Millisecond, "b=10.0.0.2:80, b.other=10.1.0.1:81")
		if lines := w.Warnings(); len(lines) != 1 || !strings.Contains(lines[0], `Service other/shop: cannot use address "127.0.0.1"`) {
			t.Fatalf("warnings %q", lines)
		}
		w.Delete("other", "services/shop")
		w.after(100*time.Millisecond, "b=10.0.0.2:80")

		// Load balancers find each other.
		w.Service("ns", "jetway")
		w.Pods("ns", "jetway", "jetway", "http:80 jetway-peer:7947", "lb1 10.2.0.1 ready", "lb2 10.2.0.2 ready")
		w.after(100*time.Millisecond, "b=10.0.0.2:80")
		if peers := w.Peers(); !slices.Equal(peers, []string{"10.2.0.1:7947", "10.2.0.2:7947"}) {
			t.Fatalf("peers %q", peers)
		}

		// Watches end by themselves, and lists are rare.
		before := w.Lists()
		w.after(time.Hour, "b=10.0.0.2:80")
		if n := w.Lists() - before; n < 4*5 || n > 4*13 {
			t.Fatalf("%d lists in an hour", n)
		}
		if lines := w.Warnings(); lines != nil {
			t.Fatalf("warnings %q", lines)
		}
	})
}

// TestKubernetesServices: Jetway uses only the Services that the configuration lists. If it
// may not read one namespace, it uses the others.
func TestKubernetesServices(t *testing.T) {
	source := &Kubernetes{Services: []KubernetesService{{Name: "web", HTTP: "81"}, {Name: "other/shop"}, {Name: "secret/x"}}}
	withKubernetes(t, source, func(w *kubeWorld) {
		w.Misbehave(func(w http.ResponseWriter, r *http.Request) bool {
			if strings.Contains(r.URL.Path, "/secret/") {
				w.WriteHeader(http.StatusForbidden)
				return true
			}
			return false
		})
		for _, name := range []string{"web", "admin"} {
			w.Service("ns", name, "jetway.dev/domain", "d", "jetway.dev/http", "80")
			w.Pods("ns", name, name, "http:80", name+" 10.0.0.1 ready")
		}
		w.after(time.Minute, "web=10.0.0.1:81")
		if lines := strings.Join(w.Warnings(), "\n"); !strings.Contains(lines, "no Service other/shop") || !strings.Contains(lines, "status 403; give Jetway the right") {
			t.Errorf("warnings %q", lines)
		}
	})
}

// TestKubernetesReload: a reload keeps the members of a namespace that Jetway cannot read
// at this moment.
func TestKubernetesReload(t *testing.T) {
	source := &Kubernetes{Namespaces: []string{"ns", "other"}, Domains: []string{"web"}}
	withKubernetes(t, source, func(w *kubeWorld) {
		for i, namespace := range source.Namespaces {
			w.Service(namespace, "web")
			w.Pods(namespace, "web", "web", "http:80", fmt.Sprintf("a 10.0.0.%d ready", i))
		}
		w.after(time.Second, "a=10.0.0.0:80, a.other=10.0.0.1:80")
		w.Misbehave(func(w http.ResponseWriter, r *http.Request) bool {
			if strings.Contains(r.URL.Path, "/other/") {
				w.WriteHeader(http.StatusBadGateway)
				return true
			}
			return false
		})
		next := *source
		next.Domains = []string{"new", "web"}
		w.Configure(discovery.DNSConfig{}, []discovery.Source{&next})
		w.after(time.Minute, "a=10.0.0.0:80, a.other=10.0.0.1:80")

		// If it may not read the namespace, the other one still changes.
		w.Misbehave(func(w http.ResponseWriter, r *http.Request) bool {
			if strings.Contains(r.URL.Path, "/other/") {
				w.WriteHeader(http.StatusForbidden)
				return true
			}
			return false
		})
		w.Pods("ns", "web", "web", "http:80", "b 10.0.0.2 ready")
		w.after(time.Minute, "a.other=10.0.0.1:80, b=10.0.0.2:80")
		w.Delete("other", "services/web")
		w.Misbehave(nil)
		w.after(time.Minute, "b=10.0.0.2:80")
	})
}

// TestKubernetesMisbehaves: whatever the API server does, the members stay until it
// works again, and the status says so.
func TestKubernetesMisbehaves(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	listsWork := false
	f := func(name, warning string, bad func(w http.ResponseWriter, r *http.Request) bool) {
		t.Run(name, func(t *testing.T) {
			inKubeWorld(t, func(w *kubeWorld) {
				w.Service("ns", "web")
				w.Pods("ns", "web", "web", "http:80", "a 10.0.0.1 ready")
				w.after(time.Second, "a=10.0.0.1:80")
				w.Misbehave(bad)
				since := time.Now().UTC().Format(time.RFC3339)
				w.after(5*time.Minute, "a=10.0.0.1:80")
				if lines := strings.Join(w.Warnings(), "\n"); !strings.Contains(lines, warning) || !strings.Contains(lines, "using the list of") {
					t.Errorf("warnings %q, want %q", lines, warning)
				}
				if lines := w.Warnings(); !strings.Contains(lines[0], since) && !listsWork {
					t.Errorf("warnings %q, want the list of %s", lines, since)
				}
				w.Pods("ns", "web", "web", "http:80", "a 10.0.0.1 draining")
				w.Misbehave(nil)
				w.after(2*time.Minute, "a=10.0.0.1:80 draining")
				if lines := w.Warnings(); lines != nil {
					t.Errorf("warnings %q at the end", lines)
				}
			})
		})
	}
	always := func(status int, text string) func(w http.ResponseWriter, r *http.Request) bool {
		return func(w http.ResponseWriter, r *http.Request) bool {
			w.WriteHeader(status)
			io.WriteString(w, text)
			return true
		}
	}
	f("forbidden", "services is forbidden; give Jetway the right", always(403, `{"kind": "Status", "message": "services is forbidden"}`))
	f("expired", "it has expired or is invalid", always(401, `{"kind": "Status", "message": "Unauthorized"}`))
	f("error page", "responded with status 502", always(502, "<html>"))
	f("no list", "not a list", always(200, "{}"))
	f("no JSON", "cannot read the list", always(200, "<html>"))
	f("cut", "unexpected end of JSON input", always(200, `{"kind": "ServiceList", "items": [`))
	f("elsewhere", "status 302", func(w http.ResponseWriter, r *http.Request) bool {
		http.Redirect(w, r, "http://other.test", http.StatusFound)
		return true
	})
	f("silent", "timeout", func(w http.ResponseWriter, r *http.Request) bool { <-r.Context().Done(); return true })
	f("slow", "deadline exceeded", func(w http.ResponseWriter, r *http.Request) bool {
		for r.Context().Err() == nil {
			io.WriteString(w, " ")
			w.(http.Flusher).Flush()
			time.Sleep(time.Second)
		}
		return true
	})
	f("endless list", "does not end", always(200, `{"kind": "ServiceList", "metadata": {"resourceVersion": "1", "continue": "x"}, "items": [{"metadata": {"name": "a"}}]}`))

	// Only watches misbehave. The lists still bring the members up to date.
	listsWork = true
	watches := func(text string) func(w http.ResponseWriter, r *http.Request) bool {
		return func(w http.ResponseWriter, r *http.Request) bool {
			if r.FormValue("watch") == "" {
				return false
			}
			io.WriteString(w, text)
			return true
		}
	}
	f("too old", "too old", watches(`{"type": "ERROR", "object": {"kind": "Status", "code": 410, "message": "too old resource version"}}`))
	f("watch ends", "ends each watch", watches(""))
	f("watch without JSON", "invalid character", watches("<html>"))
	f("wrong object", "cannot read an object", watches(`{"type": "ADDED", "object": 5}`))
}

// TestKubernetesWatchLies: a watch that sends nothing, or something wrong, is corrected
// by the next list.
func TestKubernetesWatchLies(t *testing.T) {
	inKubeWorld(t, func(w *kubeWorld) {
		w.Service("ns", "web")
		w.Pods("ns", "web", "web", "http:80", "a 10.0.0.1 ready")
		w.Misbehave(func(rw http.ResponseWriter, r *http.Request) bool {
			if r.FormValue("watch") == "" {
				return false
			}
			io.WriteString(rw, `{"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": "7"}}}`)
			if strings.Contains(r.URL.Path, "/ns/endpointslices") {
				io.WriteString(rw, `{"type": "DELETED", "object": {"metadata": {"namespace": "ns", "name": "web"}}}`)
			}
			rw.(http.Flusher).Flush()
			<-r.Context().Done() // it ignores timeoutSeconds
			return true
		})
		w.after(time.Second, "")
		w.Misbehave(nil)
		w.after(12*time.Minute, "a=10.0.0.1:80")
	})
}

// TestKubernetesPorts: a pod that lacks the port of its Service gets no requests at another one.
func TestKubernetesPorts(t *testing.T) {
	inKubeWorld(t, func(w *kubeWorld) {
		w.ServiceWithPorts("ns", "web", "http:80 stats:9090")
		w.Pods("ns", "web", "web-1", "http:8080 stats:9090", "a 10.0.0.1 ready")
		w.Pods("ns", "web", "web-2", "stats:9090", "b 10.0.0.2 ready")
		w.Pods("ns", "web", "web-3", "http:8081", "c 10.0.0.3 ready")
		w.after(time.Second, "a=10.0.0.1:8080, c=10.0.0.3:8081")
		if lines := w.Warnings(); len(lines) != 1 || !strings.Contains(lines[0], `lack the target of its port "http", such as b; they get no requests`) {
			t.Errorf("warnings %q", lines)
		}
		// The slices follow a change of their Service a moment later.
		w.Delete("ns", "endpointslices/web-2")
		w.ServiceWithPorts("ns", "web", "web:80")
		w.after(time.Second, "a=10.0.0.1:8080, c=10.0.0.3:8081")
		w.Pods("ns", "web", "web-1", "web:8080", "a 10.0.0.1 ready")
		w.Delete("ns", "endpointslices/web-3")
		w.after(time.Second, "a=10.0.0.1:8080")
		w.ServiceWithPorts("ns", "web", "web:80 http:81")
		w.after(time.Second, "a=10.0.0.1:8080")
	})
}

// TestKubernetesSamePods: two Services have the same pods, for two sub-domains.
func TestKubernetesSamePods(t *testing.T) {
	inKubeWorld(t, func(w *kubeWorld) {
		w.Service("ns", "web")
		w.Service("ns", "web-mgt", "jetway.dev/domain", "web", "jetway.dev/sub_domain", "mgt")
		w.Pods("ns", "web", "web-x", "http:8080", "a 10.0.0.1 ready", "b 10.0.0.2 starting")
		w.Pods("ns", "web-mgt", "web-mgt-x", "http:9090", "a 10.0.0.1 ready", "b 10.0.0.2 ready")
		w.after(time.Second, "a=10.0.0.1:8080, a@web-mgt=10.0.0.1:9090, b@web-mgt=10.0.0.2:9090")
		w.Service("ns", "web-mgt", "jetway.dev/domain", "web") // a pod is in a cluster only once
		w.after(time.Second, "a=10.0.0.1:8080, b=10.0.0.2:9090")
	})
}

// TestKubernetesPaces: a page of a list can be empty, and Jetway waits as long as the server asks.
func TestKubernetesPaces(t *testing.T) {
	inKubeWorld(t, func(w *kubeWorld) {
		w.after(time.Second, "")
		var refused atomic.Int32
		w.Misbehave(func(rw http.ResponseWriter, r *http.Request) bool {
			refused.Add(1)
			rw.Header().Set("Retry-After", "20")
			rw.WriteHeader(http.StatusTooManyRequests)
			return true
		})
		if w.after(19*time.Second, ""); refused.Load() != 4 {
			t.Errorf("%d requests, want one for each of 4 lists", refused.Load())
		}
		w.Service("ns", "web")
		w.Pods("ns", "web", "web", "http:80", "a 10.0.0.1 ready")
		w.Misbehave(func(rw http.ResponseWriter, r *http.Request) bool {
			first := r.FormValue("watch") == "" && r.FormValue("continue") == ""
			if first {
				io.WriteString(rw, `{"kind": "List", "metadata": {"resourceVersion": "1", "continue": "x"}, "items": []}`)
			}
			return first
		})
		w.after(5*time.Second, "a=10.0.0.1:80")
	})
}

func FuzzKubernetes(f *testing.F) {
	f.Add([]byte(`{"metadata": {"annotations": {"jetway.dev/domain": "d"}}}`),
		[]byte(`{"metadata": {}, "endpoints": [{"addresses": ["10.0.0.1"], "conditions": {"ready": true}}], "ports": [{"name": "http", "port": 80}]}`))
	f.Fuzz(func(t *testing.T, service, slice []byte) {
		v := newKubeView(&Kubernetes{Domains: []string{""}}, kubernetes.Access{Namespace: "ns"})
		var s kubeService
		var e kubeSlice
		if json.Unmarshal(service, &s) != nil || json.Unmarshal(slice, &e) != nil {
			return
		}
		n := v.namespaces[0]
		n.services.Replace(map[string]kubeService{e.Metadata.Namespace + "/" + e.Metadata.Labels.Service: s})
		n.slices.Replace(map[string]kubeSlice{e.Key(): e})
		found, err := v.find()
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range found.Members {
			if m.ID == "" || m.Host == "" || len(announce.MemberPorts(&m)) == 0 || m.Weight < 1 || len(m.SubDomains) == 0 || !announce.IsDomain(m.Domain) {
				t.Fatalf("accepted %+v", m)
			}
		}
	})
}

func TestKubeReadyPods(t *testing.T) {
	t.Setenv("HOSTNAME", "own")
	inKubeWorld(t, func(w *kubeWorld) {
		f := func(want string, pods ...string) {
			t.Helper()
			w.Pods("ns", "peers", "peers", "jetway-peer:7947", pods...)
			w.after(time.Second, "")
			var names []string
			for _, p := range w.ReadyPods() {
				names = append(names, p.Name())
			}
			if got := strings.Join(names, " "); got != want {
				w.t.Errorf("%q: got %q, want %q", pods, got, want)
			}
		}
		w.Service("ns", "peers")
		w.Service("ns", "second")
		w.Pods("ns", "second", "second", "jetway-peer:7947", "stranger 10.2.1.1 ready")
		f("old stranger", "old 10.2.0.1 ready")
		f("old", "old 10.2.0.1 ready", "own 10.2.0.2 ready")
		f("", "old 10.2.0.1 draining", "own 10.2.0.2 ready", "new 10.2.0.3 starting")
	})
}

// TestKubernetesNameOfEarlierService: a Service with a mistake does not get the domain that its name had before.
func TestKubernetesNameOfEarlierService(t *testing.T) {
	inKubeWorld(t, func(w *kubeWorld) {
		w.Pods("ns", "app", "app", "http:80", "a 10.0.0.1 ready")
		for _, end := range []func(){func() { w.Delete("ns", "services/app") }, func() { w.Service("ns", "app") }} {
			w.Service("ns", "app", "jetway.dev/domain", "d1")
			w.after(time.Second, "a=10.0.0.1:80")
			end()
			w.after(time.Second, "")
			w.Service("ns", "app", "jetway.dev/domain", "d2", "jetway.dev/weight", "many")
			w.after(time.Second, "")
		}
		w.Service("ns", "app", "jetway.dev/domain", "d1")
		w.after(time.Second, "a=10.0.0.1:80")
		w.Delete("ns", "services/app") // and the next one before Jetway has looked
		w.Service("ns", "app", "jetway.dev/domain", "d2", "jetway.dev/weight", "many")
		w.after(time.Second, "")
	})
}

// TestKubernetesPortOutOfRange: the API server takes any number in an EndpointSlice. That must stop no list.
func TestKubernetesPortOutOfRange(t *testing.T) {
	inKubeWorld(t, func(w *kubeWorld) {
		w.Service("ns", "web")
		w.Pods("ns", "web", "web-1", "http:80", "a 10.0.0.1 ready")
		w.after(time.Second, "a=10.0.0.1:80")
		w.Pods("ns", "unrelated", "unrelated", "http:70000", "x 10.0.0.9 ready")
		w.Pods("ns", "web", "web-2", "http:65616", "y 10.0.0.8 ready")
		w.Pods("ns", "web", "web-3", "http:-1", "z 10.0.0.7 ready")
		w.Pods("ns", "web", "web-1", "http:80", "b 10.0.0.2 ready")
		w.after(time.Second, "b=10.0.0.2:80")
	})
}
