package ingress

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"maps"
	"reflect"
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

// hostOf is a host as the Ingress objects of one namespace see it. Without a namespace, as those in the classes of ingress-nginx do.
type hostOf struct{ namespace, host string }

// traits is what the annotations of one Ingress mean for the others on its host. See hosts.go.
type traits struct {
	guards
	regex   bool
	twice   []string // the paths that are both Exact and Prefix
	aliases []string

	foreignAliases []string // those that only other namespaces name
}

// guards is those of a whole host.
type guards struct {
	server        *snippet           // nil: none
	clientCert    *filter.ClientCert // nil: none
	hasClientAuth bool               // also if it cannot be used
	certLostBy    string             // the Ingress whose auth-tls-* cannot be used; empty: none
	closedBy      string             // the Ingress that restricts the whole host in a way that Jetway cannot; empty: none
	sparesUntil   string             // but not for other namespaces that are this old
}

func (t traits) equal(other traits) bool {
	return t.regex == other.regex && t.guards == other.guards && slices.Equal(t.aliases, other.aliases) && slices.Equal(t.twice, other.twice) &&
		slices.Equal(t.foreignAliases, other.foreignAliases)
}

// ingresses is what the Ingress objects must know of each other.
type ingresses struct {
	*translation
	own       []*ingress // the oldest first
	traits    map[hostOf]traits
	secure    map[hostOf]bool       // it has TLS
	patterns  map[string][]*ingress // those with a regular expression, by host
	owners    map[place]*parsedPath
	canaries  map[place][]canary
	pools     map[*filter.ClientCert]*x509.CertPool
	usual     map[string]bool       // see servesOtherPaths
	closed    map[hostIn]bool       // see guardsOn
	occupants map[string][]occupant // see occupantsOf
	heirs     map[place]*ingress    // see heirOf
	taking    map[snippetOn]bool    // see takesForeignPaths
}

// parsed is valid after ownIngresses.
func (in *ingress) parsed() *parsedIngress { return in.Metadata.memo.ingress }

func (t *translation) addIngresses() {
	t.dialect, t.published = t.readDialect(), t.addresses()
	t.problems = append(t.problems, t.dialect.notes...)
	own := t.ownIngresses()
	all := ingresses{translation: t, own: own, traits: map[hostOf]traits{}, secure: map[hostOf]bool{}, patterns: map[string][]*ingress{}, owners: make(map[place]*parsedPath, len(own)),
		canaries: map[place][]canary{}, pools: map[*filter.ClientCert]*x509.CertPool{}, closed: map[hostIn]bool{}, taking: map[snippetOn]bool{}}
	all.findPatterns(own)
	for _, in := range own {
		all.addTraits(in)
	}
	for _, in := range own {
		all.prepare(in)
	}
	all.askForCertificates()
	all.limitCiphers()
	all.claimHTTPS()
	addresses := t.ingressAddresses(len(own) > 0)
	for _, in := range own {
		isRefused := in.parsed().canary == nil && all.add(in)
		t.setAddresses(in, addresses, isRefused && in.parsed().loss != lostWithOwnStatus)
	}
	for _, in := range own {
		all.checkCanary(in)
		all.noteLocations(in)
		all.addFolders(in)
		all.addTwins(in)
	}
}

func (t *translation) ingressAddresses(areNeeded bool) (list []balancerAddress) {
	for _, a := range t.published {
		address := balancerAddress{Hostname: a}
		if isIP(a) {
			address = balancerAddress{IP: a}
		}
		list = append(list, address)
	}
	if list == nil && areNeeded && t.settings.Service == "" {
		t.problems = append(t.problems, "Ingress objects get no address in their status; set ingress.service, ingress.addresses, or for a DaemonSet ingress.pod_labels")
	}
	return list
}

// setAddresses gives an Ingress those of Jetway. One that is refused loses them, but keeps those of another controller.
func (t *translation) setAddresses(in *ingress, own []balancerAddress, isRefused bool) {
	var want balancerStatus
	have := in.Status.LoadBalancer.Ingress
	if want.LoadBalancer.Ingress = own; isRefused {
		want.LoadBalancer.Ingress = slices.DeleteFunc(slices.Clone(have), func(a balancerAddress) bool { return slices.Contains(own, a) })
	}
	if own != nil && !slices.Equal(have, want.LoadBalancer.Ingress) {
		t.writeStatus(ingressAPI, "ingresses", &in.Metadata, want)
	}
}

// classOf returns that of an Ingress; empty: it names none.
func classOf(in *ingress) string {
	return cmp.Or(in.Spec.IngressClassName, in.Metadata.Annotations[classAnnotation])
}

// ownIngresses reads those of the classes that Jetway serves, and returns them in the order in which they win conflicts.
func (t *translation) ownIngresses() []*ingress {
	classes := map[string]*dialect{}
	for _, name := range t.settings.Classes {
		if classes[name] = nil; isOfNginx(name, "") {
			classes[name] = t.dialect
		} else if t.settings.NginxConfigMap != "" && t.IngressClasses["/"+name] == nil { // it goes with the chart of ingress-nginx
			classes[name] = t.dialect.ifUnsure
			note := fmt.Sprintf("ingress.nginx_config_map does not count for the class %s, which has no IngressClass; for a class of ingress-nginx, create one with the controller %s", name, nginxController)
			t.problems, t.configMapNotes = append(t.problems, note), append(t.configMapNotes, note)
		}
	}
	for _, c := range slices.Backward(oldestFirst(t.IngressClasses)) {
		name, isOwn := c.Metadata.Name, c.Spec.Controller == t.settings.Controller
		if !isOwn && !slices.Contains(t.settings.Classes, name) {
			continue
		}
		if classes[name] = nil; isOfNginx(name, c.Spec.Controller) {
			classes[name] = t.dialect
		} else if !isOwn && t.settings.NginxConfigMap != "" {
			note := fmt.Sprintf("ingress.nginx_config_map does not count for the class %s, whose controller is not %s", name, nginxController)
			t.problems, t.configMapNotes = append(t.problems, note), append(t.configMapNotes, note)
		}
		if c.Metadata.Annotations[defaultAnnotation] == "true" {
			classes[""] = classes[name]
		}
	}
	return sortedBy(t.Ingresses, func(in *ingress) string {
		d, isOwn := classes[classOf(in)]
		lost := notLost
		if !isOwn {
			if d, lost = t.lostClassOf(in, classes); lost == notLost {
				if m := in.Metadata.memo; m != nil {
					m.ingress = nil // it is no longer one of Jetway
				}
				return ""
			}
		}
		m := in.Metadata.remembered()
		if m.ingress == nil || m.ingress.dialect != d || m.ingress.loss != lost {
			if m.ingress = parseIngress(in, d); lost != notLost {
				m.ingress.refuseForClass(lost)
			}
		}
		if lost != notLost {
			t.losses[in.Key()] = lost
		}
		return m.ingress.order
	})
}

// prepare reads the paths of an Ingress, and adds its certificates.
func (all *ingresses) prepare(in *ingress) {
	p, now := in.parsed(), make([]traits, 0, 4)
	first := map[string]int{}
	var at aliasGuards
	for i, r := range in.Spec.Rules {
		if k, ok := first[r.Host]; ok {
			now = append(now, now[k])
		} else {
			now, first[r.Host] = append(now, all.traitsFor(in, r.Host, &at)), i
		}
	}
	if p.layout == nil || !slices.EqualFunc(p.traits, now, traits.equal) || !maps.EqualFunc(p.guardedAtAliases, at.paths, slices.Equal) {
		p.parsePaths(in, slices.Clone(now), at.paths)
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
			if list := all.patterns[path.host]; list == nil || list[len(list)-1] != in {
				all.patterns[path.host] = append(list, in)
			}
		}
	}
	for _, host := range p.hosts {
		if all.isOfFile(host) {
			all.report("Ingress", &in.Metadata, faultf("HostReserved", "the host %s belongs to a service in the configuration of Jetway", host))
		} else if p.canary == nil {
			all.addTLS(in, host)
			all.claimRoot(in, host)
		}
	}
}

// claimRoot gives a host to the oldest Ingress of ingress-nginx that names it, also without paths. No wider host gets its requests
// then, unless it is also a host of another class.
func (all *ingresses) claimRoot(in *ingress, host string) {
	for i := 0; i < len(all.shared) && in.parsed().dialect != nil && host != "*"; i++ {
		h := all.host(all.shared[i].Name, host)
		h.root = cmp.Or(h.root, in)
	}
}

// mayHave reports whether a path can get its place, if that is free.
func (all *ingresses) mayHave(in *ingress, path *parsedPath) bool {
	if (path.path == "" || path.path == onlyRewrites) && in.parsed().dialect != nil && len(all.shared) > 0 {
		if h := all.hosts[hostKey{all.shared[0].Name, path.host}]; h != nil && h.root != nil && h.root != in {
			return false
		}
	}
	return !all.isOfFile(path.host) && !(path.isChallenge && all.servesOtherPaths(path.service))
}

// add adds the rules of an Ingress, and reports whether all of it is refused.
func (all *ingresses) add(in *ingress) bool {
	p := in.parsed()
	if len(p.paths) == 0 {
		return p.refused
	}
	login, options, refused := all.useSecrets(in)
	all.report("Ingress", &in.Metadata, refused)
	served, closed := false, false
	for i := range p.paths {
		path := &p.paths[i]
		if !all.mayHave(in, path) || all.hasSuccessor(in, path) {
			continue
		}
		if first := all.owners[path.place]; first != nil {
			if first.of != in && path.path != "" && path.backend != nil {
				all.report("Ingress", &in.Metadata, faultf("PathConflict", "the older Ingress %s has the path %s of %s", first.of.Key(), path.path, path.host).harmless())
			}
			continue
		}
		all.owners[path.place], path.of = path, in
		s := pathState{refused: path.refused || !path.isOpen && (p.refused || refused != nil)}
		switch {
		case s.refused, path.backend == nil, path.responds() && path.rewritten == nil:
		case path.isChallenge:
			own := backendOptions{IsOpen: true}
			own.seal()
			s.to, _ = all.targetOf(in, &parsedPath{backend: path.backend, service: path.service}, own) // the path for all other methods reports it
		default:
			s.login = login
			all.findBackends(&s, in, path, options)
		}
		served, closed = served || !s.refused && !path.isOpen, closed || s.refused
		all.addRules(in, path, s)
	}
	return p.refused || closed && !served
}

func (all *ingresses) findBackends(s *pathState, in *ingress, path *parsedPath, options backendOptions) {
	var f *fault
	s.to, f = all.targetOf(in, path, options)
	all.report("Ingress", &in.Metadata, cmp.Or(f, all.misfitAt(s.to.domain)))
	all.findCanary(s, in, path, options)
	if in.parsed().fallback != "" {
		all.useFallback(s, in)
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
	isFallback             bool
	pagesDomain            string
	login                  *filter.BasicAuth
	to                     target
	canary                 *canaryRules // nil: none
	canaryDomain           string
}

func (all *ingresses) addRules(in *ingress, path *parsedPath, s pathState) {
	p := in.parsed()
	if s.amongPatterns = all.isAmongPatterns(in, path); p.forceHTTPS {
		s.redirectPort = cmp.Or(all.base.HTTPSPort, 443)
	} else if !p.plainHTTP && (all.secure[hostOf{in.Metadata.Namespace, path.host}] || p.dialect != nil && all.secure[hostOf{host: path.host}]) {
		s.redirectPort = all.base.HTTPSPort
	}
	if path.rules == nil || path.state != s {
		path.rules, path.state = nil, s
		for _, one := range path.withRewrites(s) {
			for _, r := range s.canary.rulesFor(p.ruleFor(in, one, s), s.canaryDomain) {
				path.rules = append(path.rules, ruleOf(&in.Metadata, r))
			}
		}
	}
	for i := range all.shared {
		h := all.host(all.shared[i].Name, path.host)
		h.add(path.rules)
		h.ofOtherClass = h.ofOtherClass || p.dialect == nil
	}
}

func (p *parsedIngress) ruleFor(in *ingress, path *parsedPath, s pathState) filter.Rule {
	r := filter.Rule{Match: path.match, Filters: path.filters, Rank: path.rank, Order: path.order, Restricted: s.refused || path.filters.ClientCert != nil}
	added := &balancer.AddedRule{Origin: path.origin, NginxHeaders: p.dialect != nil}
	if !path.isOpen {
		r.Route, r.Filters.BasicAuth, r.Restricted = p.route, s.login, r.Restricted || p.restricts() || path.access != nil
		added.Allow, added.Deny, added.Access, added.Limit, added.RedirectPort = p.allow, p.deny, path.access, p.limit, s.redirectPort
		added.Cookie = p.cookie
		if p.rangeOrLogin {
			added.Allow, added.Deny, added.Access, added.NoLogin = nil, nil, nil, p.accessList(path.access)
		}
	}
	if p.dialect != nil && p.dialect.blocked != nil && !path.isChallenge {
		if own := added.Deny; own == nil {
			added.Deny = p.dialect.blocked
		} else {
			added.Deny = slices.Concat(own, p.dialect.blocked)
		}
	}
	if s.isFallback || s.pagesDomain != "" {
		p.addErrorPages(&r.Filters, variablesOf(in, path), s)
	}
	if r.Route.Added = added; s.refused {
		r.Filters = filter.Config{}
	}
	if s.refused || !path.responds() {
		s.to.setIn(&r.Route)
	}
	if folder := r.Match.Folder(); folder != "" && s.amongPatterns { // with regular expressions, the longest path wins, whatever its kind is
		r.Match, r.Rank, r.Order = filter.Match{Regex: "^" + quotePath(folder) + "(?:/|$)", Also: r.Match.Also}, -len(path.path), path.path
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
	case hasFilters(&path.filters) || path.rewritten != nil || p.hasLogin() || p.limit != nil || options.HTTPS || options.HTTP2 || options.Sticky || !reflect.ValueOf(p.route).IsZero():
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
	if f == nil && in.parsed().dialect == nil {
		f = guardAt("Service", &s.header, "Refused")
	}
	if f != nil {
		return nil, f
	}
	if port.AppProtocol == "kubernetes.io/h2c" && in.Metadata.Annotations[nginxPrefix+"backend-protocol"] == "" {
		options.HTTP2 = true
	}
	return all.backendFor(&in.Metadata, key, s, port, &options)
}
