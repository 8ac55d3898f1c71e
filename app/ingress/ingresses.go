package ingress

import (
	"cmp"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"jetway/balancer"
	"jetway/proxy"
	"jetway/proxy/filter"
)

const (
	classAnnotation   = "kubernetes.io/ingress.class"
	plainAnnotation   = "kubernetes.io/ingress.allow-http"
	defaultAnnotation = "ingressclass.kubernetes.io/is-default-class"
)

// hostOf is a host as the Ingress objects of one namespace see it.
type hostOf struct{ namespace, host string }

// traits is what the annotations of one Ingress mean for the others on its host. In ingress-nginx that holds for all of
// them; here only for those of its namespace.
type traits struct {
	regex    bool
	aliases  []string
	closedBy string // the Ingress that restricts the whole host in a way that Jetway cannot; empty: none
}

func (t traits) equal(other traits) bool {
	return t.regex == other.regex && t.closedBy == other.closedBy && slices.Equal(t.aliases, other.aliases)
}

// ingresses is what the Ingress objects must know of each other.
type ingresses struct {
	*translation
	traits   map[hostOf]traits
	secure   map[hostOf]bool // it has TLS
	patterns map[string]bool // hosts with a regular expression
	owners   map[place]*ingress
	canaries map[place][]canary
}

func (in *ingress) parsed() *parsedIngress {
	m := in.Metadata.remembered()
	if m.ingress == nil {
		m.ingress = parseIngress(in)
	}
	return m.ingress
}

func (t *translation) addIngresses() {
	own := t.ownIngresses()
	all := ingresses{t, map[hostOf]traits{}, map[hostOf]bool{}, map[string]bool{}, make(map[place]*ingress, len(own)), map[place][]canary{}}
	for _, in := range own {
		all.addTraits(in)
	}
	for _, in := range own {
		all.prepare(in)
	}
	var status balancerStatus
	for _, a := range t.addresses() {
		address := balancerAddress{Hostname: a}
		if isIP(a) {
			address = balancerAddress{IP: a}
		}
		status.LoadBalancer.Ingress = append(status.LoadBalancer.Ingress, address)
	}
	for _, in := range own {
		if in.parsed().canary == nil {
			all.add(in)
		}
		if want := status.LoadBalancer.Ingress; want != nil && !slices.Equal(in.Status.LoadBalancer.Ingress, want) {
			writeStatus(t, ingressAPI, "ingresses", &in.Metadata, status)
		}
	}
	for _, in := range own {
		all.checkCanary(in)
		all.addTwins(in)
	}
}

// ownIngresses returns those of the classes that Jetway serves, the oldest first.
func (t *translation) ownIngresses() []*ingress {
	classes := map[string]bool{}
	for _, name := range t.settings.Classes {
		classes[name] = true
	}
	for _, c := range t.IngressClasses {
		if c.Spec.Controller == t.settings.Controller || slices.Contains(t.settings.Classes, c.Metadata.Name) {
			classes[c.Metadata.Name], classes[""] = true, classes[""] || c.Metadata.Annotations[defaultAnnotation] == "true"
		}
	}
	return slices.DeleteFunc(oldestFirst(t.Ingresses), func(in *ingress) bool {
		return !classes[cmp.Or(in.Spec.IngressClassName, in.Metadata.Annotations[classAnnotation])]
	})
}

func (all *ingresses) addTraits(in *ingress) {
	p := in.parsed()
	if p.canary != nil || !p.regex && p.aliases == nil && !p.closesHosts {
		return
	}
	for _, r := range in.Spec.Rules {
		key := hostOf{in.Metadata.Namespace, r.Host}
		t := all.traits[key]
		if t.regex = t.regex || p.regex; t.closedBy == "" && p.closesHosts {
			t.closedBy = in.Key()
		}
		if aliases := slices.Compact(slices.Sorted(slices.Values(slices.Concat(t.aliases, p.aliases)))); len(aliases) > aliasesMax {
			all.report("Ingress", &in.Metadata, faultf("AnnotationIgnored", "the annotation %sserver-alias is ignored: %s would have more than %d", nginxPrefix, r.Host, aliasesMax))
		} else if r.Host != "" {
			t.aliases = aliases
		}
		all.traits[key] = t
	}
}

// prepare reads the paths of an Ingress, and adds its certificates.
func (all *ingresses) prepare(in *ingress) {
	p, now := in.parsed(), make([]traits, 0, 4)
	for _, r := range in.Spec.Rules {
		now = append(now, all.traits[hostOf{in.Metadata.Namespace, r.Host}])
	}
	if p.layout == nil || !slices.EqualFunc(p.traits, now, traits.equal) {
		p.parsePaths(in, slices.Clone(now))
	}
	for _, list := range [][]*fault{p.faults, p.pathFaults} {
		for _, f := range list {
			all.report("Ingress", &in.Metadata, f)
		}
	}
	for i := range p.paths {
		path := &p.paths[i]
		if p.canary != nil {
			all.canaries[path.place] = append(all.canaries[path.place], canary{in, path})
		} else if path.match.Regex != "" {
			all.patterns[path.host] = true
		}
	}
	for _, host := range p.hosts {
		if all.isOfFile(host) {
			all.report("Ingress", &in.Metadata, faultf("HostReserved", "the host %s belongs to a service in the configuration of Jetway", host))
		} else if p.canary == nil {
			all.addTLS(in, host)
		}
	}
}

// add adds the rules of an Ingress.
func (all *ingresses) add(in *ingress) {
	p := in.parsed()
	if len(p.paths) == 0 {
		return
	}
	login, options, refused := all.useSecrets(in)
	all.report("Ingress", &in.Metadata, refused)
	for i := range p.paths {
		path := &p.paths[i]
		if all.isOfFile(path.host) {
			continue
		}
		if first := all.owners[path.place]; first != nil {
			if first != in && path.path != "" && path.backend != nil {
				all.report("Ingress", &in.Metadata, faultf("PathConflict", "the older Ingress %s has the path %s of %s", first.Key(), path.path, path.host))
			}
			continue
		}
		all.owners[path.place] = in
		s := pathState{refused: p.refused || path.refused || refused != nil}
		if !s.refused && path.filters.Redirect == nil {
			var f *fault
			s.login = login
			s.to, f = all.targetOf(in, path, options)
			all.report("Ingress", &in.Metadata, f)
			all.findCanary(&s, in, path, options)
		}
		all.addRules(in, path, s)
	}
}

// addTwins adds the redirects of from-to-www-redirect, for those hosts that no Ingress has.
func (all *ingresses) addTwins(in *ingress) {
	p := in.parsed()
	for i := range p.twins {
		host := p.twins[i].host
		if !all.isOfFile(host) && !slices.ContainsFunc(all.shared, func(l proxy.ListenerConfig) bool { return all.hosts[hostKey{l.Name, host}] != nil }) {
			all.addTLS(in, host)
			all.addRules(in, &p.twins[i], pathState{})
		}
	}
}

// pathState is all that the rules of a path take from other objects.
type pathState struct {
	refused, amongPatterns bool
	redirectPort           uint16
	login                  *filter.BasicAuth
	to                     target
	canary                 *canaryRules // nil: none
	canaryDomain           string
}

func (all *ingresses) addRules(in *ingress, path *parsedPath, s pathState) {
	p := in.parsed()
	if s.amongPatterns = all.patterns[path.host]; p.forceHTTPS {
		s.redirectPort = cmp.Or(all.base.HTTPSPort, 443)
	} else if !p.plainHTTP && all.secure[hostOf{in.Metadata.Namespace, path.host}] {
		s.redirectPort = all.base.HTTPSPort
	}
	if path.rules == nil || path.state != s {
		path.rules, path.state = nil, s
		for _, r := range s.canary.rulesFor(p.ruleFor(path, s), s.canaryDomain) {
			path.rules = append(path.rules, ruleOf(&in.Metadata, r))
		}
	}
	for i := range all.shared {
		all.host(all.shared[i].Name, path.host).add(path.rules)
	}
}

func (p *parsedIngress) ruleFor(path *parsedPath, s pathState) filter.Rule {
	r := filter.Rule{Match: path.match, Route: p.route, Filters: path.filters, Restricted: s.refused || p.restricts()}
	r.Route.Added, r.Filters.BasicAuth = &balancer.AddedRule{Origin: path.origin, Allow: p.allow, Deny: p.deny, RedirectPort: s.redirectPort}, s.login
	if s.refused {
		r.Filters = filter.Config{}
	}
	if r.Filters.Redirect == nil {
		s.to.setIn(&r.Route)
	}
	switch folder := r.Match.Folder(); { // with regular expressions, the longest path wins, whatever its kind is
	case path.path == "":
		r.Rank = 2
	case path.yields:
		r.Rank = 1
	case r.Match.Regex != "":
		r.Rank = -len(path.path)
	case folder != "" && s.amongPatterns:
		r.Match, r.Rank = filter.Match{Regex: "^" + regexp.QuoteMeta(folder) + "(?:/|$)"}, -len(path.path)
	}
	return r
}

// targetOf returns where a path leads.
func (all *ingresses) targetOf(in *ingress, path *parsedPath, options backendOptions) (target, *fault) {
	switch p, other := in.parsed(), path.backend.Resource; {
	case other == nil:
		b, f := all.backendOfPath(in, path, options)
		if f != nil {
			return target{}, f
		}
		return target{domain: b.domain}, nil
	case other.APIGroup != fileGroup || other.Kind != "Service":
		return target{}, faultf("InvalidKind", "the backend %s is a %s; expected a Service, or a resource with apiGroup %s and kind Service", other.Name, other.Kind, fileGroup)
	case hasFilters(&path.filters) || p.hasLogin() || options.HTTPS || options.HTTP2 || options.Sticky || !reflect.ValueOf(p.route).IsZero():
		return target{}, faultf("Refused", "the service %q of the configuration of Jetway has its own settings; expected only annotations for source ranges and HTTPS", other.Name)
	default:
		return all.passOn(in.Metadata.Namespace, other.Name)
	}
}

func (all *ingresses) backendOfPath(in *ingress, path *parsedPath, options backendOptions) (*backend, *fault) {
	key, want := path.service, path.backend.Service.Port
	s, port, f := all.servicePort(key, want.Name, want.Number)
	if f != nil && s != nil { // ingress-nginx also accepts the port of the pods
		for _, p := range s.Spec.Ports {
			if f != nil && strings.Trim(string(p.TargetPort), `"`) == cmp.Or(want.Name, strconv.Itoa(want.Number)) {
				_, port, f = all.servicePort(key, "", p.Port)
			}
		}
	}
	if f != nil {
		return nil, f
	}
	if port.AppProtocol == "kubernetes.io/h2c" && in.Metadata.Annotations[nginxPrefix+"backend-protocol"] == "" {
		options.HTTP2 = true
	}
	return all.backendFor(key, s, port, &options), nil
}
