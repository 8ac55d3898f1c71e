package ingress

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unique"

	"jetway/balancer"
	"jetway/proxy/filter"
)

// fileGroup is the API group in which routes find the services of the configuration.
const fileGroup = "jetway.dev"

// backend is the pods of one port of a Service, as a cluster.
type backend struct {
	domain     string
	service    *service
	slices     []*endpointSlice
	options    backendOptions
	external   []netip.Addr // of its ExternalName
	hasPods    bool
	allPodsEnd bool
	misfit     string                 // why it has no members, although it has pods or an ExternalName; empty: there is no such reason
	filters    balancer.Filters       // if they are not the defaults
	cluster    *balancer.AddedCluster // nil: it is in effect
}

// backendOptions is how a route wants to use a Service. Routes with equal ones share the cluster.
type backendOptions struct {
	HTTPS, HTTP2    bool
	TLS             balancer.MemberTLS
	Texts           balancer.MemberTexts
	Source          string // the objects that have the Texts
	Sticky          bool
	Balance         string // empty: the default one
	HashParts       []string
	IsOpen          bool                  // allow_from does not count
	Cookie          balancer.StickyCookie // only the fields that differ from the defaults
	RequestHeaders  filter.RequestHeaders
	ResponseHeaders filter.ResponseHeaders
	sum             string // see seal; empty: all the fields there are zero
}

// seal sums up the options that follow from the object alone.
func (o *backendOptions) seal() {
	if o.HTTPS || o.Sticky || o.RequestHeaders != nil || o.ResponseHeaders != nil {
		o.sum = fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%#v %#v %s %s %t", o.TLS, o.Cookie, headersText("Request", o.RequestHeaders), headersText("Response", o.ResponseHeaders), o.Sticky)))
	}
	if !o.Sticky && (o.Balance != "" || o.IsOpen) { // the name of a domain with sessions is in their cookies
		o.sum += fmt.Sprint(o.Balance, o.HashParts, o.IsOpen)
	}
}

// headersText is a part of the names of domains, so it must never change.
func headersText(kind string, list []filter.Header) string {
	if list == nil {
		return "filter." + kind + "Headers(nil)"
	}
	items := make([]string, len(list))
	for i, h := range list {
		items[i] = fmt.Sprintf("filter.Header{Name:%q, Value:%q, Add:%t, Shown:%q}", h.Name, h.Value, h.Add, h.Shown)
	}
	return "filter." + kind + "Headers{" + strings.Join(items, ", ") + "}"
}

// suffix returns what tells the domains of one port apart. The Texts are not in it: a renewed certificate must not end the sessions.
func (o *backendOptions) suffix() string {
	if o.sum == "" && !o.HTTPS && !o.HTTP2 {
		return ""
	}
	sum := sha256.Sum256([]byte(o.sum + " " + o.TLS.ServerName + " " + o.Source + " " + strconv.FormatBool(o.HTTPS) + strconv.FormatBool(o.HTTP2)))
	return "-" + hex.EncodeToString(sum[:5])
}

// fault is what is wrong with an object.
type fault struct {
	reason, message string
	event           write // see report

	// For Check.
	isHarmless bool   // clients notice no difference to ingress-nginx
	wayOut     string // empty: the usual one
	lacks      string // the kind of the object that is missing or wrong; empty: none
}

func (f *fault) harmless() *fault          { f.isHarmless = true; return f }
func (f *fault) remedy(text string) *fault { f.wayOut = text; return f }
func (f *fault) about(kind string) *fault  { f.lacks = kind; return f }

func faultf(reason, format string, args ...any) *fault {
	return &fault{reason: reason, message: fmt.Sprintf(format, args...)}
}

// servicePort finds a port of a Service by its name, or else by its number.
func (t *translation) servicePort(key, name string, number int) (*service, *servicePort, *fault) {
	s := t.find("Service", t.Services, key)
	switch {
	case s == nil:
		return nil, nil, faultf("BackendNotFound", "there is no Service %s", key).harmless().about("Service")
	case s.Spec.Type == "ExternalName" && !t.settings.ExternalNames:
		return nil, nil, faultf("UnsupportedValue", "the Service %s has the type ExternalName, which could lead to any host; expected one with EndpointSlices, or ingress.external_names", key).
			remedy("set ingress.external_names: true")
	}
	for i := range s.Spec.Ports {
		if p := &s.Spec.Ports[i]; cmp.Or(p.Protocol, "TCP") == "TCP" && (name != "" && p.Name == name || name == "" && p.Port == number) {
			return s, p, nil
		}
	}
	if s.Spec.Type == "ExternalName" && number > 0 && number < 1<<16 { // it needs no ports
		return s, &servicePort{Port: number}, nil
	}
	return s, nil, faultf("BackendNotFound", "the Service %s has no TCP port %s", key, cmp.Or(name, strconv.Itoa(number))).harmless()
}

// backendFor returns the backend for a port of the Service with this key. Neither the configuration nor a member can have the
// name of its domain.
func (t *translation) backendFor(owner *metadata, key string, s *service, port *servicePort, o *backendOptions) (*backend, *fault) {
	domain := "svc@" + s.Metadata.Name + "." + s.Metadata.Namespace + ":" + strconv.Itoa(port.Port) + o.suffix()
	b := t.backends[domain]
	if b != nil {
		return b, nil
	}
	if f := t.payForPods(owner, key); f != nil {
		return nil, f
	}
	all := t.slices[key]
	slices.SortFunc(all, func(a, b *endpointSlice) int { // IPv4 first
		return cmp.Or(strings.Compare(a.AddressType, b.AddressType), strings.Compare(a.Metadata.Name, b.Metadata.Name))
	})
	var external []netip.Addr
	if s.Spec.Type == "ExternalName" {
		name := s.Spec.ExternalName // a dot at its end keeps the search domains of the resolver out
		t.externalNames, external = append(t.externalNames, name), (*cmp.Or(t.resolved, new(addressesOfNames)))[name]
	}
	if b = t.knownBackends[domain]; b == nil || b.service != s || !slices.Equal(b.slices, all) || b.options.Texts != o.Texts || !slices.Equal(b.external, external) {
		b = &backend{domain: strings.Clone(domain), service: s, slices: all, options: *o, external: external}
		b.cluster = &balancer.AddedCluster{Config: t.clusterOf(b), Members: t.members(b, port)}
		b.hasPods, b.misfit = len(b.cluster.Members) > 0, misfitOf(key, port, all)
	}
	if s.Spec.Type == "ExternalName" {
		b.misfit = t.misfitOfName(key, b)
	}
	t.backends[b.domain] = b
	return b, nil
}

// misfitOf finds a usual mistake in EndpointSlices that are written by hand: ports count by their names, not their numbers.
func misfitOf(key string, port *servicePort, all []*endpointSlice) string {
	hasEndpoints := false
	for _, slice := range all {
		if slices.ContainsFunc(slice.Ports, func(p servicePort) bool { return p.Name == port.Name }) {
			return ""
		}
		hasEndpoints = hasEndpoints || len(slice.Endpoints) > 0
	}
	if !hasEndpoints {
		return ""
	}
	return fmt.Sprintf("no EndpointSlice of the Service %s has a port with the name %q; expected the same name in both", key, port.Name)
}

// misfitAt returns the fault for an object that leads to the domain of a backend; nil: there is none. Its requests get 503.
func (t *translation) misfitAt(domain string) *fault {
	if b := t.backends[domain]; b != nil && b.misfit != "" {
		return faultf("NoEndpoints", "%s", b.misfit).harmless()
	}
	return nil
}

func (t *translation) clusterOf(b *backend) balancer.ClusterConfig {
	s, o, domain := b.service, &b.options, b.domain
	name, _, _ := strings.Cut(domain, ":")
	c := t.base.Cluster
	c.IsAdded, c.Service, c.Key, c.Listeners = true, name, balancer.ClusterID{Domain: domain, SubDomain: balancer.DefaultSubDomain}, nil
	c.MemberScheme, c.MemberProtocol, c.MemberTLS = balancer.SchemeHTTP, balancer.MemberHTTP1, o.TLS
	c.Health.Type, c.Health.Port = balancer.CheckNone, 0 // Kubernetes checks the pods
	if o.HTTPS {
		c.MemberScheme, c.MemberTLS.Texts = balancer.SchemeHTTPS, unique.Make(o.Texts)
	}
	if o.Balance != "" && !o.Sticky {
		c.Balance, c.HashBy, c.HashParts = o.Balance, "", o.HashParts
	}
	if o.IsOpen {
		c.AllowFrom = nil
	}
	if o.HTTP2 {
		c.MemberProtocol, c.NoKeepAlive = balancer.MemberHTTP2, false
	}
	if a := &c.Affinity; o.Sticky {
		own, d := o.Cookie, a.Cookie
		a.Mode, a.Cookie = balancer.AffinityCookie, balancer.StickyCookie{Name: cmp.Or(own.Name, d.Name), Path: cmp.Or(own.Path, d.Path),
			Domain: cmp.Or(own.Domain, d.Domain), SameSite: cmp.Or(own.SameSite, d.SameSite), MaxAge: cmp.Or(own.MaxAge, d.MaxAge)}
		a.Timeout = max(a.Timeout, own.MaxAge)
	} else if s.Spec.SessionAffinity == "ClientIP" {
		a.Mode, a.SourceHeader = balancer.AffinitySource, ""
	}
	return c
}

// members returns the pods that serve a port of a Service. One that ends keeps its sessions.
func (t *translation) members(b *backend, port *servicePort) (list []balancer.Member) {
	if b.service.Spec.Type == "ExternalName" {
		return t.externalMembers(b, port)
	}
	known := map[string]int{}
	for _, slice := range b.slices {
		i := slices.IndexFunc(slice.Ports, func(p servicePort) bool { return p.Name == port.Name && p.Port > 0 && p.Port < 1<<16 })
		if i < 0 {
			continue
		}
		for _, e := range slice.Endpoints {
			serves, ends := e.State()
			if !serves || len(e.Addresses) == 0 {
				continue
			}
			addr, _ := netip.ParseAddr(e.Addresses[0])
			at := netip.AddrPortFrom(addr.Unmap(), uint16(slice.Ports[i].Port))
			if !t.mayBeMember(at) {
				continue
			}
			m := balancer.Member{ID: at.String(), Domain: b.domain, Host: at.Addr().String(), HTTP: at.Port(), Zone: e.Zone, Draining: ends, Source: balancer.SourceKubernetes}
			if e.TargetRef.Kind == "Pod" && isPlain(e.TargetRef.Name, ".-") {
				m.ID = e.TargetRef.Name
			}
			if b.options.HTTPS {
				m.HTTP, m.HTTPS = 0, m.HTTP
			}
			if first, ok := known[m.ID]; ok { // a pod can be in two slices for a moment, and has one for each IP version
				list[first].Draining = list[first].Draining || ends
				continue
			}
			known[m.ID], list = len(list), append(list, m)
		}
	}
	if b.allPodsEnd = !slices.ContainsFunc(list, func(m balancer.Member) bool { return !m.Draining }); b.allPodsEnd { // as kube-proxy does, use them rather than none
		for i := range list {
			list[i].Draining = false
		}
	}
	return list
}

// mayBeMember refuses addresses of Jetway itself, and those that only have a meaning on this host. Loopback is for a
// cluster on this machine.
func (t *translation) mayBeMember(at netip.AddrPort) bool {
	ip := at.Addr()
	if !ip.IsGlobalUnicast() && !(ip.IsLoopback() && t.settings.Access.IsOnLoopback()) {
		return false
	}
	return !slices.Contains(t.ownIPs, ip) || !t.isTaken(ip.String(), int(at.Port()))
}

// isTaken reports whether the configuration listens on an address. An empty host means all.
func (t *translation) isTaken(ip string, port int) bool {
	return slices.ContainsFunc(t.base.Addresses, func(address string) bool {
		host, own, _ := net.SplitHostPort(address)
		return own == strconv.Itoa(port) && (ip == "" || host == ip || host == "" || host == "0.0.0.0" || host == "::")
	})
}

// target is where a rule leads. The zero value refuses its requests.
type target struct {
	domain      string
	service, as string // see balancer.AddedRule
}

func (to target) setIn(r *balancer.Rule) {
	switch r.Added.Service, r.Added.As = to.service, to.as; {
	case to.as != "":
		r.Split = nil
	case to.domain != "":
		r.Split = balancer.Split{{Domain: to.domain, Weight: 1}}
	default:
		r.Split = refusal()
	}
}

// passOn returns the target for a service of the configuration.
func (t *translation) passOn(namespace, name string) (target, *fault) {
	s, ok := t.base.Services[name]
	if !ok || !slices.Contains(s.Namespaces, namespace) && !slices.Contains(s.Namespaces, "*") {
		return target{}, faultf("RefNotPermitted", "the configuration of Jetway has no service %q with the namespace %s in route_namespaces", name, namespace)
	}
	return target{service: name, as: s.Host}, nil
}

func portNumber(text string) (int, error) {
	n, err := strconv.ParseUint(text, 10, 16)
	return int(n), err
}

// isPlain reports whether a text has only letters, digits and some other characters.
func isPlain(text, others string) bool {
	return text != "" && !strings.ContainsFunc(text, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && !strings.ContainsRune(others, c)
	})
}
