package source

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/announce"
	"jetway/internal/kubernetes"
)

const (
	// kubeAnnotationPrefix is followed by the name of a tag, as in tags.go.
	kubeAnnotationPrefix = "jetway.dev/"
	// kubePeerPort is the name of the port at which load balancers accept their peers.
	kubePeerPort    = "jetway-peer"
	kubeWarningsMax = 20
)

// kubeView turns the objects of Kubernetes into members.
type kubeView struct {
	settings          *Kubernetes
	own               string // namespace of Jetway
	cluster, hostname string
	interfaces        []netip.Prefix
	policy            announce.Policy
	namespaces        []*kubeNamespace
	// lastValid has the last valid settings of each Service. They stay in use if someone
	// makes a mistake in an annotation.
	lastValid map[string]kubeUse
}

func newKubeView(k *Kubernetes, access kubernetes.Access) *kubeView {
	v := &kubeView{settings: k, own: access.Namespace, interfaces: discovery.LocalNetworks(), lastValid: map[string]kubeUse{}}
	v.cluster, v.hostname = access.Cluster(), os.Getenv("HOSTNAME")
	v.policy.AllowLoopback = access.IsOnLoopback()
	names := slices.Clone(k.Namespaces)
	if !slices.Contains(names, AllNamespaces) {
		for _, s := range k.Services {
			namespace, _ := kubernetes.SplitName(s.Name, v.own)
			names = append(names, namespace)
		}
	}
	if len(names) == 0 {
		names = []string{v.own}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		v.namespaces = append(v.namespaces, newKubeNamespace(name))
	}
	return v
}

// find returns the members and peers in all namespaces, and why the list may be out
// of date. It returns no list before each namespace has one, except for namespaces that
// Jetway must not read. Otherwise members would be missing while the API server starts.
func (v *kubeView) find() (*discovery.Found, error) {
	found := kubeFinder{kubeView: v, ids: map[kubePod]int{}, firstService: map[kubeDomainPod]kubeServiceUse{}, readyPeers: map[string][]kubernetes.Pod{}}
	var problem error
	var forbidden []string
	known, incomplete := 0, false
	for _, n := range v.namespaces {
		services, endpoints := n.services.Snapshot(), n.slices.Snapshot()
		err := n.problem()
		problem = cmp.Or(problem, err)
		if services == nil || endpoints == nil {
			if err == nil {
				return nil, nil
			}
			incomplete = incomplete || !kubernetes.IsRefused(err, http.StatusForbidden)
			forbidden = append(forbidden, n.name)
			continue
		}
		known++
		maps.DeleteFunc(v.lastValid, func(key string, last kubeUse) bool { // the next Service of this name can be for another domain
			namespace, _, _ := strings.Cut(key, "/")
			service, exists := services[key]
			return n.covers(namespace) && (!exists || service.Metadata.UID != last.uid || v.tags(&service) == nil)
		})
		n.services.Age(&found.At)
		n.slices.Age(&found.At)
		for _, s := range v.settings.Services {
			if namespace, name := kubernetes.SplitName(s.Name, v.own); n.covers(namespace) {
				if _, ok := services[namespace+"/"+name]; !ok {
					found.Warnings = append(found.Warnings, fmt.Sprintf("Kubernetes has no Service %s/%s, which is in membership.kubernetes.services", namespace, name))
				}
			}
		}
		sorted := slices.SortedStableFunc(maps.Values(endpoints), func(a, b kubeSlice) int { // by Service, IPv4 first
			return cmp.Or(strings.Compare(a.Metadata.Labels.Service, b.Metadata.Labels.Service), strings.Compare(a.AddressType, b.AddressType), strings.Compare(a.Key(), b.Key()))
		})
		for _, s := range sorted {
			if service, ok := services[s.Metadata.Namespace+"/"+s.Metadata.Labels.Service]; ok {
				found.add(&service, &s)
			}
		}
	}
	if known == 0 || incomplete {
		return nil, problem
	}
	if len(forbidden) > 0 {
		found.Unknown = func(m *balancer.Member) bool { return slices.Contains(forbidden, v.namespaceOf(m.ID)) }
	}
	found.ReadyPods = found.readySiblings()
	slices.Sort(found.Peers)
	found.Peers = slices.Compact(found.Peers)
	found.Peers = found.Peers[:min(len(found.Peers), announce.PeersMax)]
	slices.Sort(found.Warnings)
	found.Warnings = slices.Compact(found.Warnings)
	found.Warnings = found.Warnings[:min(len(found.Warnings), kubeWarningsMax)]
	return &found.Found, problem
}

// kubeFinder collects the members.
type kubeFinder struct {
	*kubeView
	discovery.Found
	ids map[kubePod]int // index of the members
	// firstService has the first Service of each pod, also if the pod is not ready. So an ID does
	// not depend on which Service learns first that it is.
	firstService map[kubeDomainPod]kubeServiceUse
	readyPeers   map[string][]kubernetes.Pod // in the namespace of Jetway, by Service
	ownServices  []string                    // that have OwnPod
}

// kubeDomainPod is a pod in a domain. Several Services can have it.
type kubeDomainPod struct{ domain, id string }

// kubeServiceUse is a Service and the sub-domains of its pods.
type kubeServiceUse struct {
	name       string
	subDomains []string
}

// kubePod is a pod, or another endpoint, of a Service.
type kubePod struct{ service, id string }

// add adds the pods of an EndpointSlice.
func (f *kubeFinder) add(service *kubeService, s *kubeSlice) {
	tags := f.tags(service)
	peerPort := slices.IndexFunc(s.Ports, func(p kubePort) bool { return p.Name == kubePeerPort && p.number() > 0 })
	if tags == nil && peerPort < 0 {
		return
	}
	name := service.Key()
	var template balancer.Member
	if tags != nil && len(s.Endpoints) > 0 { // a slice without pods has no ports
		template = f.template(service, tags, s)
	}
	for i := range s.Endpoints {
		e := &s.Endpoints[i]
		id := f.podID(service, &template, e)
		if peerPort >= 0 && e.TargetRef.Kind == "Pod" {
			f.addPod(s.Metadata.Namespace, name, e)
		}
		serves, terminating := e.State()
		if !serves || len(e.Addresses) == 0 {
			continue
		}
		addr, _ := netip.ParseAddr(e.Addresses[0]) // others mean the same pod
		if want := f.policy.ExpectedInsteadOf(addr); want != "" {
			f.warn(service, fmt.Errorf("cannot use address %q: expected %s", announce.Clip(e.Addresses[0]), want))
			continue
		}
		if peerPort >= 0 {
			if announce.IsID(e.Zone) && slices.ContainsFunc(f.interfaces, func(own netip.Prefix) bool { return own.Addr() == addr }) {
				f.Zone = e.Zone // the pod is this load balancer
			}
			f.Peers = append(f.Peers, netip.AddrPortFrom(addr, s.Ports[peerPort].number()).String())
		}
		if template.Domain == "" {
			continue
		}
		m := template
		m.Host, m.Draining = addr.String(), m.Draining || terminating
		if announce.IsID(e.Zone) {
			m.Zone = e.Zone
		}
		if m.ID = id; m.ID == "" {
			m.ID = m.Address(announce.MemberPorts(&m)[0])
		}
		pod := kubePod{name, m.ID}
		if known, ok := f.ids[pod]; ok { // a pod can be in two slices for a moment, and has one for each IP version
			f.Members[known].Draining = f.Members[known].Draining || m.Draining
			continue
		}
		if len(f.Members) >= announce.NodesMax {
			f.Warnings = append(f.Warnings, fmt.Sprintf("Kubernetes has more than %d members; the others get no requests", announce.NodesMax))
			return
		}
		f.ids[pod] = len(f.Members)
		f.Members = append(f.Members, m)
	}
}

// addPod notes the pod of a load balancer. The own one has our host name, or else our address, as in the network of its node.
func (f *kubeFinder) addPod(namespace, service string, e *kubernetes.Endpoint) {
	pod := kubernetes.NewPod(f.cluster, namespace, e)
	if len(f.PeerPods) < announce.NodesMax {
		f.PeerPods = append(f.PeerPods, pod)
	}
	hasAddress := slices.ContainsFunc(f.interfaces, func(own netip.Prefix) bool { return slices.Contains(e.Addresses, own.Addr().String()) })
	_, terminating := e.State()
	if namespace == f.own && (pod.Name() == f.hostname || hasAddress && !terminating && f.OwnPod == "") {
		f.OwnPod = pod
	}
	// The Service of peers calls all its pods ready. Only "serving" follows their probes.
	if serving := e.Conditions.Serving; pod == f.OwnPod {
		f.ownServices = append(f.ownServices, service)
	} else if namespace == f.own && serving != nil && *serving && !terminating {
		f.readyPeers[service] = append(f.readyPeers[service], pod)
	}
}

// readySiblings returns Found.ReadyPods. Another Service of peers belongs to another installation.
func (f *kubeFinder) readySiblings() (list []kubernetes.Pod) {
	for service, pods := range f.readyPeers {
		if f.OwnPod == "" || slices.Contains(f.ownServices, service) {
			list = append(list, pods...)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// podID returns the ID of a member: the name of its pod, and the namespace if that is
// not the one of Jetway. If the pod serves other sub-domains of the same domain through
// another Service, the name of this Service follows. It returns "" for endpoints that are no pods.
func (f *kubeFinder) podID(service *kubeService, template *balancer.Member, e *kubernetes.Endpoint) string {
	id, name := e.TargetRef.Name, service.Metadata.Name
	if service.Metadata.Namespace != f.own {
		id += "." + service.Metadata.Namespace
	}
	pod := kubeDomainPod{template.Domain, id}
	if first, ok := f.firstService[pod]; !ok {
		f.firstService[pod] = kubeServiceUse{name, template.SubDomains}
	} else if first.name != name && !slices.ContainsFunc(first.subDomains, func(s string) bool { return slices.Contains(template.SubDomains, s) }) {
		id += "@" + name
	}
	if e.TargetRef.Kind != "Pod" || !announce.IsID(id) {
		return ""
	}
	return id
}

// namespaceOf returns the namespace of the member with this ID, see podID.
func (v *kubeView) namespaceOf(id string) string {
	id, _, _ = strings.Cut(id, "@")
	for _, n := range v.namespaces {
		if strings.HasSuffix(id, "."+n.name) {
			return n.name
		}
	}
	return v.own
}

// template returns a member with everything that the pods of a slice have in common.
// It has no domain if they cannot be used.
func (f *kubeFinder) template(service *kubeService, tags map[string]string, s *kubeSlice) balancer.Member {
	use, err := newKubeUse(tags, service.portsFor(s))
	var m balancer.Member
	if err == nil {
		m, err = use.member(s)
	}
	if err == nil {
		use.uid = service.Metadata.UID
		f.lastValid[service.Key()] = use
		return m
	}
	if last, ok := f.lastValid[service.Key()]; ok {
		if m, failed := last.member(s); failed == nil {
			f.warn(service, fmt.Errorf("%w; still using its previous settings", err))
			return m
		}
	}
	if errors.Is(err, errPortMissing) {
		f.warn(service, fmt.Errorf("%w; they get no requests", err))
	} else {
		f.warn(service, fmt.Errorf("%w; its pods get no requests", err))
	}
	return balancer.Member{}
}

func (f *kubeFinder) warn(service *kubeService, err error) {
	f.Warnings = append(f.Warnings, fmt.Sprintf("Service %s: %s", service.Key(), err))
}

// tags returns how the pods of a Service are used, or nil if they are not members.
//
// Jetway uses the Services that the configuration lists. If it lists none, Jetway uses
// all Services with the annotation for a domain, or with the name of a domain.
func (v *kubeView) tags(s *kubeService) map[string]string {
	tags := maps.Clone(map[string]string(s.Metadata.Annotations))
	if tags == nil {
		tags = map[string]string{}
	}
	i := slices.IndexFunc(v.settings.Services, func(c KubernetesService) bool {
		namespace, name := kubernetes.SplitName(c.Name, v.own)
		return namespace+"/"+name == s.Key()
	})
	if i >= 0 {
		maps.Copy(tags, v.settings.Services[i].tags())
	} else if len(v.settings.Services) > 0 {
		return nil
	}
	if _, ok := tags[announce.TagDomain]; !ok {
		if i < 0 && !slices.Contains(v.settings.Domains, s.Metadata.Name) {
			return nil
		}
		tags[announce.TagDomain] = s.Metadata.Name
	}
	return tags
}
