package harness

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Kubernetes is a small API server of Kubernetes. It returns lists of objects
// and sends changes to clients that watch them. It does not know what the
// objects mean.
type Kubernetes struct {
	mu        sync.Mutex // guards what follows
	changes   []kubeChange
	changed   chan struct{} // closed at the next change
	misbehave func(w http.ResponseWriter, r *http.Request) bool
	broken    int // number of calls of Misbehave
	lists     int
	writes    string
}

type kubeChange struct {
	kind, path string // ADDED, MODIFIED or DELETED, and the path of the list
	name       string
	object     json.RawMessage
}

// NewKubernetes returns a server without objects.
func NewKubernetes() *Kubernetes { return &Kubernetes{changed: make(chan struct{})} }

// Misbehave ends all watches. From now on f responds to the requests; if it returns
// false, the server responds as always. nil ends that.
func (k *Kubernetes) Misbehave(f func(w http.ResponseWriter, r *http.Request) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.misbehave = f
	k.broken++
	close(k.changed)
	k.changed = make(chan struct{})
}

// Lists returns how many lists were requested.
func (k *Kubernetes) Lists() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.lists
}

// Service creates or replaces a Service. annotations are pairs of name and value.
func (k *Kubernetes) Service(namespace, name string, annotations ...string) {
	k.ServiceWithPorts(namespace, name, "", annotations...)
}

// ServiceWithPorts is like Service, with ports as in Pods.
func (k *Kubernetes) ServiceWithPorts(namespace, name, ports string, annotations ...string) {
	all := map[string]string{"kubectl.kubernetes.io/last-applied-configuration": "{}"}
	for i := 0; i < len(annotations); i += 2 {
		all[annotations[i]] = annotations[i+1]
	}
	path, deletions := "/api/v1/namespaces/"+namespace+"/services", 0
	k.mu.Lock()
	for _, c := range k.changes {
		if c.kind == "DELETED" && c.path == path && c.name == name {
			deletions++
		}
	}
	k.mu.Unlock()
	k.set(path, name, map[string]any{
		"metadata": map[string]any{"namespace": namespace, "name": name, "uid": fmt.Sprint(namespace, name, deletions), "annotations": all}, "spec": map[string]any{"ports": kubePorts(ports)}})
}

func kubePorts(ports string) (all []map[string]any) {
	for port := range strings.FieldsSeq(ports) {
		name, number, _ := strings.Cut(port, ":")
		n, _ := strconv.Atoi(number)
		all = append(all, map[string]any{"name": name, "port": n, "protocol": "TCP"})
	}
	return all
}

// Pods creates or replaces an EndpointSlice of a Service. Its ports are such as
// "http:8080"; each pod is "NAME ADDRESS STATE", with the state ready, starting,
// draining or ended.
func (k *Kubernetes) Pods(namespace, service, slice, ports string, pods ...string) {
	type object = map[string]any
	var endpoints []object
	for _, pod := range pods {
		var name, address, state string
		fmt.Sscan(pod, &name, &address, &state)
		endpoints = append(endpoints, object{
			"addresses": []string{address}, "targetRef": object{"kind": "Pod", "name": name}, "zone": "z1",
			"conditions": object{"ready": state == "ready", "serving": state == "ready" || state == "draining", "terminating": state == "draining" || state == "ended"},
		})
	}
	k.set("/apis/discovery.k8s.io/v1/namespaces/"+namespace+"/endpointslices", slice, object{
		"metadata":    object{"namespace": namespace, "name": slice, "labels": object{"kubernetes.io/service-name": service}},
		"addressType": "IPv4", "endpoints": endpoints, "ports": kubePorts(ports)})
}

// Apply creates or replaces any object, and fills in what the API server would.
func (k *Kubernetes) Apply(object map[string]any) {
	m, api, kind := object["metadata"].(map[string]any), fmt.Sprint(object["apiVersion"]), strings.ToLower(fmt.Sprint(object["kind"]))
	if api = "/apis/" + api; api == "/apis/v1" {
		api = "/api/v1"
	}
	plural := strings.NewReplacer("sss", "sses", "cys", "cies").Replace(kind + "s")
	namespace, _ := m["namespace"].(string)
	k.mu.Lock()
	version := len(k.changes) + 1
	k.mu.Unlock()
	m["uid"], m["resourceVersion"], m["generation"] = fmt.Sprint(kind, namespace, m["name"]), strconv.Itoa(version), version
	k.set(api+"/namespaces/"+namespace+"/"+plural, fmt.Sprint(m["name"]), object)
}

// Writes returns method, path and body of the requests that would have changed something.
func (k *Kubernetes) Writes() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.writes
}

// Delete removes an object, such as "services/web".
func (k *Kubernetes) Delete(namespace, object string) {
	kind, name, _ := strings.Cut(object, "/")
	group := "/api/v1"
	if kind == "endpointslices" {
		group = "/apis/discovery.k8s.io/v1"
	}
	k.set(group+"/namespaces/"+namespace+"/"+kind, name, nil)
}

func (k *Kubernetes) set(path, name string, object map[string]any) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := kubeChange{"ADDED", path, name, nil}
	for _, old := range k.changes {
		if old.path == path && old.name == name {
			c.kind, c.object = "MODIFIED", old.object
		}
	}
	if object == nil {
		c.kind = "DELETED"
	} else {
		c.object, _ = json.Marshal(object)
	}
	k.changes = append(k.changes, c)
	close(k.changed)
	k.changed = make(chan struct{})
}

// ServeHTTP implements http.Handler.
func (k *Kubernetes) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	k.mu.Lock()
	misbehave, changes := k.misbehave, k.changes
	k.mu.Unlock()
	switch {
	case misbehave != nil && misbehave(w, r):
	case r.Method != http.MethodGet:
		body, _ := io.ReadAll(r.Body)
		k.mu.Lock()
		k.writes += fmt.Sprintf("%s %s %s\n", r.Method, r.URL.Path, body)
		k.mu.Unlock()
	case r.FormValue("watch") != "":
		k.watch(w, r)
	default:
		k.mu.Lock()
		k.lists++
		k.mu.Unlock()
		var names []string
		items := map[string]json.RawMessage{}
		for _, c := range changes {
			if !covers(r.URL.Path, c.path) {
				continue
			}
			key := c.path + c.name
			if delete(items, key); c.kind != "DELETED" {
				items[key] = c.object
				names = append(names, key)
			}
		}
		slices.Sort(names)
		fmt.Fprintf(w, `{"kind": "List", "metadata": {"resourceVersion": "%d"}, "items": [`, len(changes)+1)
		comma := ""
		for _, name := range slices.Compact(names) {
			if items[name] != nil {
				fmt.Fprintf(w, "%s%s", comma, items[name])
				comma = ","
			}
		}
		fmt.Fprint(w, "]}")
	}
}

// covers reports whether a list has the objects at path: it is the same, or that of
// all namespaces.
func covers(list, path string) bool {
	group, kind := path[:strings.Index(path, "/namespaces/")], path[strings.LastIndexByte(path, '/'):]
	return list == path || list == group+kind
}

func (k *Kubernetes) watch(w http.ResponseWriter, r *http.Request) {
	version, _ := strconv.Atoi(r.FormValue("resourceVersion"))
	k.mu.Lock()
	broken := k.broken
	k.mu.Unlock()
	for next := max(0, version-1); ; {
		k.mu.Lock()
		changes, changed, ended := k.changes, k.changed, k.broken != broken
		k.mu.Unlock()
		if ended {
			return
		}
		for ; next < len(changes); next++ {
			if c := changes[next]; covers(r.URL.Path, c.path) {
				fmt.Fprintf(w, `{"type": %q, "object": %s}`+"\n", c.kind, c.object)
			}
		}
		w.(http.Flusher).Flush()
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	}
}
