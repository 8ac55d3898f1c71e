package ingress

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/proxy/filter"
)

const (
	classAnnotation   = "kubernetes.io/ingress.class"
	defaultAnnotation = "ingressclass.kubernetes.io/is-default-class"
)

// place is a path of a host, as an Ingress names it.
type place struct {
	host, path string
	exact      bool
}

// ingresses is what the Ingress objects must know of each other.
type ingresses struct {
	*translation
	secure   map[[2]string]bool // namespace and host, if it has TLS there
	patterns map[string]bool    // hosts with a regular expression
	owners   map[place]*ingress
	canaries map[place][]canary
}

func (t *translation) addIngresses() {
	all := ingresses{t, map[[2]string]bool{}, map[string]bool{}, map[place]*ingress{}, map[place][]canary{}}
	own := t.ownIngresses()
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
		if in.parsed.canary == nil {
			all.add(in)
		}
		if status.LoadBalancer.Ingress != nil {
			setStatus(t, ingressAPI, "ingresses", &in.Metadata, in.Status, status)
		}
	}
	for _, in := range own {
		all.checkCanary(in)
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

// prepare reads an Ingress, and adds its certificates.
func (all *ingresses) prepare(in *ingress) {
	if in.parsed == nil {
		in.parsed = parseIngress(in)
	}
	p := in.parsed
	for _, f := range p.faults {
		all.report("Ingress", &in.Metadata, f)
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

// addTLS gives a host of an Ingress its certificate: that of the entry with this host, or else one for its name.
func (all *ingresses) addTLS(in *ingress, host string) {
	var found *tls.Certificate
	var listed bool
	entries := in.Spec.TLS
	if i, ok := in.parsed.tlsOf[host]; ok {
		entries = entries[i : i+1]
	}
	for _, entry := range entries {
		names := slices.ContainsFunc(entry.Hosts, func(h string) bool { return includes(h, host) }) || host == "*" || len(entry.Hosts) == 0
		if listed = listed || names; entry.SecretName == "" {
			continue
		}
		c, err := all.certificate(in.Metadata.Namespace + "/" + entry.SecretName)
		switch {
		case err != nil && names:
			all.report("Ingress", &in.Metadata, faultf("InvalidCertificate", "no certificate for %s: %v", host, err))
		case err == nil && found == nil && (names || c.Leaf.VerifyHostname(host) == nil):
			found = c
		}
	}
	if !listed && found == nil {
		return
	}
	all.secure[[2]string{in.Metadata.Namespace, host}] = host != "*"
	if all.base.HTTPSPort == 0 {
		all.report("Ingress", &in.Metadata, faultf("NoHTTPS", "%s is only served with plain HTTP, because Jetway has no listener with tls", host))
	}
	for i := range all.shared {
		if l := &all.shared[i]; l.TLS != nil && found != nil {
			all.addCertificates(l, host, []*tls.Certificate{found})
		}
	}
}

// add adds the rules of an Ingress.
func (all *ingresses) add(in *ingress) {
	p := in.parsed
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
			if first != in && path.path != "" {
				all.report("Ingress", &in.Metadata, faultf("PathConflict", "the older Ingress %s has the path %s of %s", first.Key(), path.path, path.host))
			}
			continue
		}
		all.owners[path.place] = in
		r := all.newRule(in, path)
		rules := []*filter.Rule{r}
		if p.refused || path.refused || refused != nil {
			r.Filters, r.Route.Split, r.Restricted = filter.Config{}, refusal(), true
		} else if r.Filters.Redirect == nil {
			r.Filters.BasicAuth = login
			all.report("Ingress", &in.Metadata, all.useBackend(r, in, path, options))
			rules = all.withCanary(r, in, path, options)
		}
		if p.appRoot != nil && path.path == "/" {
			root := *r
			root.Match, root.Rank, root.Filters = filter.Match{Path: "/"}, 0, filter.Config{Redirect: p.appRoot}
			added := *r.Route.Added
			added.As, root.Route.Added, root.Route.Split = "", &added, nil
			rules = append(rules, &root)
		}
		for _, l := range all.shared {
			h := all.host(l.Name, path.host)
			h.rules = append(h.rules, rules...)
		}
	}
}

// newRule returns the rule for a path, without its backend.
func (all *ingresses) newRule(in *ingress, path *parsedPath) *filter.Rule {
	p := in.parsed
	added := &balancer.AddedRule{Origin: path.origin, Allow: p.allow, Deny: p.deny}
	if p.forceHTTPS {
		added.RedirectPort = cmp.Or(all.base.HTTPSPort, 443)
	} else if !p.plainHTTP && all.secure[[2]string{in.Metadata.Namespace, path.host}] {
		added.RedirectPort = all.base.HTTPSPort
	}
	r := &filter.Rule{Match: path.match, Route: p.route, Filters: path.filters, Restricted: p.allow != nil || p.deny != nil || p.hasLogin()}
	r.Route.Added = added
	switch folder := r.Match.Folder(); { // with regular expressions, the longest path wins, whatever its kind is
	case path.path == "":
		r.Rank = 1
	case r.Match.Regex != "":
		r.Rank = -len(path.path)
	case folder != "" && all.patterns[path.host]:
		r.Match, r.Rank = filter.Match{Regex: "^" + regexp.QuoteMeta(folder) + "(?:/|$)"}, -len(path.path)
	}
	return r
}

// useBackend lets a rule lead to the backend of a path.
func (all *ingresses) useBackend(r *filter.Rule, in *ingress, path *parsedPath, options backendOptions) *fault {
	r.Route.Split = refusal()
	if other := path.backend.Resource; other != nil {
		if other.APIGroup != fileGroup || other.Kind != "Service" {
			return faultf("InvalidKind", "the backend %s is a %s; expected a Service, or a resource with apiGroup %s and kind Service", other.Name, other.Kind, fileGroup)
		}
		if hasFilters(r) || options.HTTPS || options.HTTP2 || options.Sticky || !reflect.ValueOf(in.parsed.route).IsZero() {
			return faultf("Refused", "the service %q of the configuration of Jetway has its own settings; expected only annotations for source ranges and HTTPS", other.Name)
		}
		return all.passOn(r, in.Metadata.Namespace, other.Name)
	}
	domain, f := all.domainOfPath(in, path, options)
	if f == nil {
		r.Route.Split = balancer.Split{{Domain: domain, Weight: 1}}
	}
	return f
}

func (all *ingresses) domainOfPath(in *ingress, path *parsedPath, options backendOptions) (string, *fault) {
	b := &path.backend.Service
	s, port, f := all.servicePort(in.Metadata.Namespace+"/"+b.Name, b.Port.Name, b.Port.Number)
	if f != nil {
		return "", f
	}
	if _, named := in.Metadata.Annotations[nginxPrefix+"backend-protocol"]; !named && port.AppProtocol == "kubernetes.io/h2c" {
		options.HTTP2 = true
	}
	return all.domainOf(s, port, options), nil
}

// parsedPath is a path of an Ingress, or its default backend.
type parsedPath struct {
	place   // without a path: the default backend
	backend *ingressBackend
	match   filter.Match
	filters filter.Config
	origin  string
	refused bool
}

// parsePaths reads the hosts and paths of an Ingress, after its annotations.
func (p *parsedIngress) parsePaths(in *ingress) {
	p.tlsOf = map[string]int{}
	for i, entry := range slices.Backward(in.Spec.TLS) {
		for _, host := range entry.Hosts {
			p.tlsOf[host] = i
		}
	}
	for i := range in.Spec.Rules {
		rule := &in.Spec.Rules[i]
		hosts := []string{cmp.Or(rule.Host, "*")}
		if rule.Host != "" {
			hosts = append(hosts, p.aliases...)
		}
		for _, host := range hosts {
			if !slices.Contains(p.hosts, host) {
				p.hosts = append(p.hosts, host)
			}
			for j := range rule.HTTP.Paths {
				path := &rule.HTTP.Paths[j]
				p.addPath(in, host, cmp.Or(path.Path, "/"), path.PathType, &path.Backend)
			}
		}
	}
	if in.Spec.DefaultBackend == nil {
		return
	}
	if p.hosts == nil {
		p.hosts = []string{"*"}
		p.addPath(in, fallbackPattern, "", "", in.Spec.DefaultBackend)
	}
	for _, host := range p.hosts {
		p.addPath(in, host, "", "", in.Spec.DefaultBackend)
	}
}

func (p *parsedIngress) addPath(in *ingress, host, path, kind string, backend *ingressBackend) {
	one := parsedPath{place: place{host, path, kind == "Exact"}, backend: backend, origin: fmt.Sprintf("Ingress %s, path %s", in.Key(), path)}
	switch special := strings.ContainsAny(path, `()[]{}*+?|^$\`); {
	case path == "":
		one.origin = "Ingress " + in.Key() + ", default backend"
	case kind == "Exact":
		one.match.Path = decoded(path)
	case p.regex && (special || kind != "Prefix" && path != "/"):
		one.match.Regex = "(?i)^(?:" + path + ")"
	case kind == "Prefix", path == "/", strings.HasSuffix(path, "/*"):
		one.path = cmp.Or(strings.TrimRight(strings.TrimSuffix(path, "/*"), "/"), "/")
		one.match.Prefix = decoded(one.path)
	default: // as in ingress-nginx, /app also matches /application
		if one.match.Regex = "^" + regexp.QuoteMeta(decoded(path)); special {
			p.faults = append(p.faults, faultf("LiteralPath", "the path %s is taken as plain text; for a regular expression, set the annotation %suse-regex", path, nginxPrefix))
		}
	}
	err := checkMatch(&one.match)
	if err != nil { // keep what is certain of it from other rules
		one.match = filter.Match{Regex: "(?i)^" + regexp.QuoteMeta(path[:strings.IndexAny(path+"(", `()[]{}*+?|^$\`)])}
		if one.match.Regex == "(?i)^/" { // that would be all of them
			one.match = filter.Match{Prefix: "/"}
		}
	} else if one.filters, err = p.filtersFor(&one); err == nil {
		err = checkRule(filter.Rule{Match: one.match, Filters: one.filters})
	}
	if one.refused = err != nil; one.refused {
		p.faults = append(p.faults, faultf("Refused", "the path %s is not served: %v", cmp.Or(path, "/"), err))
	}
	p.paths = append(p.paths, one)
}
