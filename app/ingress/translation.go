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
	"jetway/proxy"
	"jetway/proxy/certs"
	"jetway/proxy/filter"
)

// input is everything that a translation depends on.
type input struct {
	*objects
	settings  *Settings
	base      *Base
	namespace string           // of Jetway
	ownIPs    []netip.Addr     // of this host
	unbound   map[string]error // why listeners could not be opened, by their address
	now       string
}

// translation is what follows from the objects.
type translation struct {
	input
	hosts     map[hostKey]*host
	backends  map[string]*backend // by domain
	listeners []proxy.ListenerConfig
	certs     map[string]certs.Added // by listener
	writes    []write                // what the leader must tell the API server
	problems  []string
	wanted    map[lookup]bool // the objects that others name, also missing ones

	slices   map[string][]*endpointSlice // by Service
	grants   map[string][]*referenceGrant
	policies policyIndex
	parents  map[lookup]*parent
	shared   []proxy.ListenerConfig // those of the configuration that routes may use
}

// hostKey is a host pattern on a listener.
type hostKey struct{ listener, pattern string }

// host has the rules of all objects for a hostKey. Among equal ones, the first wins.
type host struct {
	rules     []*filter.Rule
	ofGateway bool // it has rules of the Gateway API; wider patterns get the requests that they do not match
	isolated  bool // except if it is the hostname of a listener
}

// fallbackPattern has the default backend for all hosts of Ingress objects. No request has this name.
const fallbackPattern = "default backend"

func translate(in input) *translation {
	t := &translation{input: in, hosts: make(map[hostKey]*host, len(in.Ingresses)+len(in.HTTPRoutes)), backends: map[string]*backend{}, certs: map[string]certs.Added{},
		wanted: map[lookup]bool{}, slices: make(map[string][]*endpointSlice, len(in.Slices)), grants: map[string][]*referenceGrant{}, parents: map[lookup]*parent{}}
	for _, s := range t.Slices {
		t.slices[s.service()] = append(t.slices[s.service()], s)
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
	t.addIngresses()
	t.addGatewayAPI()
	return t
}

// find returns an object that another one names, and notes that its changes matter.
func find[T object](t *translation, kind string, all map[string]T, key string) T {
	t.wanted[lookup{kind, key}] = true
	return all[key]
}

func (t *translation) host(listener, pattern string) *host {
	key := hostKey{listener, pattern}
	if t.hosts[key] == nil {
		t.hosts[key] = new(host)
	}
	return t.hosts[key]
}

// next returns the pattern that gets the requests for which a host has no rule; empty: none.
func (t *translation) next(key hostKey) string {
	switch h := t.hosts[key]; {
	case key.pattern == fallbackPattern, h.isolated && key.pattern != "*":
		return ""
	case h.ofGateway:
		for key.pattern != "*" {
			if key.pattern = certs.WiderPattern(key.pattern); t.hosts[key] != nil && t.hosts[key].ofGateway {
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

// addCertificates gives a pattern its certificates, unless it has some. Those for all names are also used for their own
// names, because the default certificate of the configuration comes before "*".
func (t *translation) addCertificates(l *proxy.ListenerConfig, pattern string, list []*tls.Certificate) {
	if t.certs[l.Name] == nil {
		t.certs[l.Name] = certs.Added{}
	}
	all := t.certs[l.Name]
	if all[pattern] == nil {
		all[pattern] = list
	}
	if pattern == "*" && !l.OnlyAdded {
		for _, c := range list {
			for _, name := range c.Leaf.DNSNames {
				if name = strings.ToLower(name); name != "*" {
					t.addCertificates(l, name, []*tls.Certificate{c})
				}
			}
		}
	}
}

// certificate returns the certificate and key in a Secret.
func (t *translation) certificate(key string) (*tls.Certificate, error) {
	s := find(t, "Secret", t.Secrets, key)
	if s == nil {
		return nil, fmt.Errorf("there is no Secret %s", key)
	}
	if s.pair == nil && s.problem == nil {
		if pair, err := tls.X509KeyPair(s.Data.Cert, s.Data.Key); err != nil {
			s.problem = fmt.Errorf("the Secret %s has no valid tls.crt and tls.key: %w", key, err)
		} else {
			s.pair = &pair
		}
	}
	return s.pair, s.problem
}

// front returns the Service in front of Jetway; nil: there is none.
func (t *translation) front() *service {
	namespace, name := kubernetes.SplitName(t.settings.Service, t.namespace)
	return find(t, "Service", t.Services, namespace+"/"+name)
}

// addresses returns those of the listeners that routes share, as clients know them.
func (t *translation) addresses() (list []string) {
	s := t.front()
	if len(t.settings.Addresses) > 0 || s == nil {
		return t.settings.Addresses
	}
	for _, a := range s.Status.LoadBalancer.Ingress {
		list = append(list, cmp.Or(a.IP, a.Hostname))
	}
	if list = append(list, s.Spec.ExternalIPs...); list == nil && s.Spec.Type != "LoadBalancer" && isIP(s.Spec.ClusterIP) {
		return []string{s.Spec.ClusterIP}
	}
	return list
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
	if !hasFilters(&r) {
		return nil
	}
	_, err := filter.NewSet(zerolog.Nop()).Prepare(nil).New(filter.Config{Rules: filter.Rules{r}})
	if err != nil {
		return errors.New(strings.TrimPrefix(err.Error(), "cannot use rules: rule 1: "))
	}
	return nil
}

func hasFilters(r *filter.Rule) bool { return !reflect.ValueOf(r.Filters).IsZero() }

func checkMatch(m *filter.Match) error {
	for _, pattern := range slices.Concat([]string{m.Regex}, slices.Collect(maps.Values(m.HeaderRegexes)), slices.Collect(maps.Values(m.QueryRegexes))) {
		if pattern == "" {
			continue
		}
		if _, err := regexp.Compile(pattern); err != nil {
			return fmt.Errorf("%w; expected the syntax of RE2", err)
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
