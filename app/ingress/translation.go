package ingress

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/internal/kubernetes"
	"jetway/internal/pattern"
	"jetway/proxy"
	"jetway/proxy/certs"
	"jetway/proxy/filter"
)

// input is everything that a translation depends on.
type input struct {
	*objects
	settings              *Settings
	base                  *Base
	namespace             string           // of Jetway
	ownIPs                []netip.Addr     // of this host
	unbound               map[string]error // why listeners could not be opened, by their address
	now                   string
	placeholder           *tls.Certificate // self-signed; nil: none
	counts                *balancer.SourceCounts
	resolved              *addressesOfNames // nil: none
	knownDialect          *dialect
	knownInternal         map[string]bool        // internal of the last translation
	knownIngresses        map[string]*ingress    // its Ingresses, also if they were the saved ones
	knownPublished        []string               // its published
	findings              map[*metadata][]*fault // all faults by their object; nil: nobody asks
	lastHosts, lastWrites int                    // how many the last translation had
	// Those of the last translation, unless base or ownIPs have changed.
	knownBackends map[string]*backend
}

// translation is what follows from the objects.
type translation struct {
	input
	hosts          map[hostKey]*host
	hostList       []*host             // the same, in an order that hardly changes
	defaults       balancer.Filters    // see apply
	backends       map[string]*backend // by domain
	listeners      []proxy.ListenerConfig
	certs          proxy.AddedCertificates
	writes         []write // what the leader must tell the API server
	problems       []string
	configMapNotes []string       // those of problems that say where the ConfigMap of ingress-nginx does not count
	wanted         []lookup       // the objects that others name, also missing ones
	refusedRules   []*refusedRule // see apply
	refusedDomains []string       // the same, as problems
	dialect        *dialect
	externalNames  []string
	published      []string        // the addresses for the status of Ingress objects
	internal       map[string]bool // for each Gateway, whether keepInternalApart has left it without an address

	slices       map[string][]*endpointSlice // by Service
	grants       map[string][]*referenceGrant
	policies     policyIndex
	reported     map[reportsOf]int
	hasBackend   map[string]bool // by Service
	paidForPods  map[*metadata]int64
	claims       map[hostKey]claim
	parents      map[[3]string]*parent  // by kind, namespace and name
	shared       []proxy.ListenerConfig // those of the configuration that routes may use
	hasWildcards bool                   // among the hosts of the Gateway API, other than "*"
	losses       map[string]loss        // by Ingress; the status of these matters for the routes
}

// hostKey is a host pattern on a listener.
type hostKey struct{ listener, pattern string }

// rule is a rule of an object. A translation takes it over from the last one if it is the same, which saves most of the time.
type rule struct {
	filter.AddedRule
	created string       // of its object, which it must not keep: each new status replaces that
	refused *refusedRule // nil: package filter has not refused it
}

func ruleOf(owner *metadata, r filter.Rule) *rule {
	return &rule{AddedRule: filter.AddedRule{Rule: r}, created: owner.CreationTimestamp}
}

// host has the rules of all objects for a hostKey.
type host struct {
	hostKey
	rules        []*rule
	ofGateway    bool     // it has rules of the Gateway API; wider patterns get the requests that they do not match
	isolated     bool     // except if it is the hostname of a listener
	root         *ingress // the oldest one in a class of ingress-nginx; it decides about requests without a path
	ofOtherClass bool     // it has rules of an Ingress in another class
	next         string   // see translation.next
}

// fallbackPattern has the default backend for all hosts of Ingress objects. No request has this name.
const fallbackPattern = "default backend"

func translate(in input) *translation {
	const spare = 16
	routes := len(in.Ingresses) + len(in.HTTPRoutes) + len(in.GRPCRoutes)
	t := &translation{input: in, hosts: make(map[hostKey]*host, in.lastHosts+spare), hostList: make([]*host, 0, in.lastHosts+spare),
		writes: make([]write, 0, in.lastWrites+spare), backends: make(map[string]*backend, len(in.knownBackends)),
		certs: proxy.AddedCertificates{ByListener: map[string]certs.Added{}, Sources: map[*tls.Certificate]string{}}, claims: map[hostKey]claim{}, reported: map[reportsOf]int{},
		wanted: make([]lookup, 0, routes+spare), slices: make(map[string][]*endpointSlice, len(in.Slices)), grants: map[string][]*referenceGrant{}, parents: map[[3]string]*parent{},
		hasBackend: make(map[string]bool, len(in.knownBackends)), paidForPods: map[*metadata]int64{}, losses: map[string]loss{}}
	for _, s := range t.Slices {
		key := s.service()
		t.slices[key] = append(t.slices[key], s)
	}
	for _, g := range t.Grants {
		t.grants[g.Metadata.Namespace] = append(t.grants[g.Metadata.Namespace], g)
	}
	for _, l := range t.base.Listeners {
		if allowed := t.base.Cluster.Listeners; len(allowed) == 0 || slices.Contains(allowed, l.Name) {
			t.shared = append(t.shared, l)
		}
	}
	if t.settings.Service != "" && t.front() == nil {
		t.problems = append(t.problems, fmt.Sprintf("Kubernetes has no Service %s, which is ingress.service", t.settings.Service))
	}
	gateways := t.addGateways()
	t.addIngresses()
	t.addRoutesOf(gateways)
	t.chooseCertificates()
	t.hasWildcards = slices.ContainsFunc(t.hostList, func(h *host) bool { return h.ofGateway && strings.HasPrefix(h.pattern, "*.") })
	for _, h := range t.hostList {
		h.next = t.next(h)
	}
	t.knownBackends, t.knownIngresses = nil, nil
	return t
}

// find returns an object that another one names, and notes that its changes matter.
func (t *translation) find[T object](kind string, all map[string]T, key string) T {
	t.wanted = append(t.wanted, lookup{kind, key})
	return all[key]
}

func (t *translation) host(listener, pattern string) *host {
	key := hostKey{listener, pattern}
	h := t.hosts[key]
	if h == nil {
		h = &host{hostKey: key}
		t.hosts[key], t.hostList = h, append(t.hostList, h)
	}
	return h
}

// add adds the rules of an object, which it does not change.
func (h *host) add(rules []*rule) {
	if h.rules == nil {
		h.rules = slices.Clip(rules)
	} else {
		h.rules = append(h.rules, rules...)
	}
}

// next returns the pattern that gets the requests for which a host has no rule; empty: none.
func (t *translation) next(h *host) string {
	switch key := h.hostKey; {
	case key.pattern == fallbackPattern, h.isolated && key.pattern != "*":
		return ""
	case h.root != nil && !h.ofGateway && !h.ofOtherClass:
		return ""
	case h.ofGateway:
		for key.pattern != "*" {
			if t.hasWildcards {
				key.pattern = certs.WiderPattern(key.pattern)
			} else {
				key.pattern = "*"
			}
			if wider := t.hosts[key]; wider != nil && wider.ofGateway {
				return key.pattern
			}
		}
	}
	return fallbackPattern
}

// includes reports whether all names of one pattern belong to another.
func includes(wide, pattern string) bool {
	return wide == pattern || strings.HasPrefix(wide, "*") && strings.HasSuffix(pattern, wide[1:])
}

// isOfFile reports whether a service of the configuration has all names of a pattern.
func (t *translation) isOfFile(pattern string) bool {
	for ; pattern != "*" && len(t.base.Hosts) > 0; pattern = certs.WiderPattern(pattern) {
		if t.base.Hosts[pattern] {
			return true
		}
	}
	return false
}

// front returns the Service in front of Jetway; nil: there is none.
func (t *translation) front() *service {
	namespace, name := kubernetes.SplitName(t.settings.Service, t.namespace)
	return t.find("Service", t.Services, namespace+"/"+name)
}

// addresses returns those of the listeners that routes share, as clients know them.
func (t *translation) addresses() (list []string) {
	s := t.front()
	if len(t.settings.Addresses) > 0 {
		return t.settings.Addresses
	} else if s == nil {
		return t.nodeAddresses()
	}
	for _, a := range s.Status.LoadBalancer.Ingress {
		list = append(list, cmp.Or(a.IP, a.Hostname))
	}
	if list = append(list, s.Spec.ExternalIPs...); list == nil && s.Spec.Type != "LoadBalancer" && isIP(s.Spec.ClusterIP) {
		return []string{s.Spec.ClusterIP}
	}
	return list
}

// nodeAddresses returns those of the nodes on which Jetway runs: the external ones, if a node has any.
func (t *translation) nodeAddresses() (list []string) {
	t.wanted = append(t.wanted, lookup{kind: "Pod"})
	for _, p := range t.Pods {
		if p.Status.Phase != "Running" {
			continue
		}
		byType := map[string][]string{}
		for _, a := range cmp.Or(t.find("Node", t.Nodes, "/"+p.Spec.NodeName), new(node)).Status.Addresses {
			byType[a.Type] = append(byType[a.Type], a.Address)
		}
		for _, own := range [][]string{byType["ExternalIP"], byType["InternalIP"], {p.Status.HostIP}} {
			if len(own) > 0 && isIP(own[0]) {
				list = append(list, own...)
				break
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

func isIP(text string) bool {
	_, err := netip.ParseAddr(text)
	return err == nil
}

// refusal is the split of a rule that cannot be served. Its requests get 500, so that they do not reach a wider rule.
func refusal() balancer.Split { return balancer.Split{} }

// checkRule returns why Jetway cannot use a rule. Then it cannot harm the other rules of its host.
func checkRule(r filter.Rule) error {
	m := &r.Match
	if err := checkMatch(m); err != nil {
		return err
	}
	if !hasFilters(&r.Filters) {
		return nil
	}
	_, err := filter.NewSet(zerolog.Nop()).Prepare(nil).New(filter.Config{Rules: filter.Rules{r}})
	if err != nil {
		return errors.New(strings.TrimPrefix(err.Error(), "cannot use rules: rule 1: "))
	}
	return nil
}

func hasFilters(c *filter.Config) bool { return !reflect.ValueOf(c).Elem().IsZero() }

// literalSizeMax limits a text that becomes part of a regular expression later, so that this cannot be too large.
const literalSizeMax = 8 << 10

// checkMatch returns why the conditions could make no rule.
func checkMatch(m *filter.Match) error {
	if len(m.Prefix) > literalSizeMax {
		return fmt.Errorf("it has more than %d KiB", literalSizeMax>>10)
	}
	for _, expr := range slices.Concat([]string{m.Regex}, slices.Collect(maps.Values(m.HeaderRegexes)), slices.Collect(maps.Values(m.QueryRegexes))) {
		if expr == "" {
			continue
		}
		if isSlowToParse(expr) {
			return errors.New("it has too many classes or ranges of Unicode")
		}
		for _, flags := range []string{"", "(?is)"} { // rules add these
			if _, err := pattern.Compile(flags + expr); err != nil {
				return fmt.Errorf("error parsing regexp: %w; expected the syntax of RE2", err)
			}
		}
	}
	return nil
}

// literal returns a value for filter.RequestHeaders without placeholders.
func literal(value string) string {
	if !strings.Contains(value, "{") {
		return value
	}
	return regexp.MustCompile(`\{\w+\}`).ReplaceAllString(value, "{$0}")
}
