package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/internal/value"
)

// This file writes out what a file may leave out: the listeners, the domain of a service with members, and the domains that a
// service takes from another one. It changes no node of the file. What it takes from elsewhere keeps its position.

// writeOut sets d.writtenOut.
func (d *decoder) writeOut() {
	root := d.root
	if lb := valueOf(root, "loadbalancer"); root.Kind == yaml.MappingNode && valueOf(lb, "listeners") == nil {
		if lb == nil {
			lb = sectionAt(root)
		}
		root = with(root, "loadbalancer", with(lb, "listeners", defaultListeners(lb)))
	}
	if services := valueOf(root, "services"); services != nil && services.Kind == yaml.MappingNode {
		root = with(root, "services", d.withDomains(services))
	}
	d.writtenOut, d.nodePaths = root, nil
}

// defaultListeners returns the listeners of the section loadbalancer, which has none.
func defaultListeners(lb *yaml.Node) *yaml.Node {
	listener := func(name, address string) *yaml.Node {
		return with(with(sectionAt(lb), "name", textAt(lb, name)), "address", textAt(lb, address))
	}
	list := []*yaml.Node{listener("http", ":8280")}
	if acme := valueOf(lb, "acme"); acme != nil {
		list = []*yaml.Node{with(listener("http", ":80"), "redirect", textAt(acme, "https")), with(listener("https", ":443"), "tls", sectionAt(acme))}
	}
	return &yaml.Node{Kind: yaml.SequenceNode, Line: lb.Line, Column: lb.Column, Content: list}
}

// HasDefaultListeners reports whether the listeners are those of a file that names none.
func (c *Config) HasDefaultListeners() bool {
	var all string
	for _, l := range c.Proxy.Listeners {
		all += l.Name + l.Address + " "
	}
	return all == "http:8280 " || all == "http:80 https:443 "
}

// serviceText is a service as the file has it.
type serviceText struct {
	name, section *yaml.Node
	hasMembers    bool
	domains       []*domainText // without those of other services that it names
	names         []*yaml.Node  // if its domains are a list
}

// domainText is a domain as one service has it.
type domainText struct {
	name, section *yaml.Node
	of            *serviceText
	source        *domainText   // if the service only names it, a section with the sub-domains that it means
	rivals        []*domainText // of the same rank, with other guards; nil: checkRivalGuards has not looked yet
}

// withDomains returns the section services, in which each service has a section for each of its domains.
func (d *decoder) withDomains(services *yaml.Node) *yaml.Node {
	var all []*serviceText
	byName, defined := map[string]*serviceText{}, map[string][]*domainText{}
	for name, section := range entries(services) {
		s := d.readServiceText(name, section)
		if all = append(all, s); name.Value != "defaults" {
			byName[name.Value] = s
		}
		for _, domain := range s.domains {
			defined[domain.name.Value] = append(defined[domain.name.Value], domain)
		}
	}
	result := sectionAt(services)
	for _, s := range all {
		section, domains := s.section, d.domainsOf(s, byName, defined, nil)
		if len(domains) > 0 {
			n := sectionAt(domains[0].name)
			for _, domain := range domains {
				definition := definitionOf(domain, defined[domain.name.Value])
				completed := domain.completedBy(definition)
				if definition != domain {
					d.checkReplacedGuards(domain, definition)
					d.warnOfLostHeaders(domain, definition)
					d.levelAbove[completed] = definition.changedBy(domain)
				}
				if domain.hasMembers() && !definition.hasMembers() {
					d.problem(definition.name, fmt.Sprintf("service %s names the tenants of domain %s first, so its keys would count in place of those beside the members", quote(definition.of.name.Value), quote(domain.name.Value)),
						fmt.Sprintf("service %s above this one", quote(s.name.Value)))
				}
				d.checkRivalGuards(domain, definition, defined[domain.name.Value])
				n.Content, d.borrowed[domain.name] = append(n.Content, domain.name, completed), definition != domain
			}
			section = with(section, "domains", n)
		}
		result.Content = append(result.Content, s.name, section)
	}
	return result
}

func (d *decoder) readServiceText(name, section *yaml.Node) *serviceText {
	s, domains := &serviceText{name: name, section: section, hasMembers: valueOf(section, "members") != nil}, valueOf(section, "domains")
	switch {
	case name.Value == "defaults":
		return s
	case domains == nil:
	case domains.Kind == yaml.SequenceNode:
		for _, n := range domains.Content {
			if n.Kind == yaml.ScalarNode && strings.Contains(n.Value, "${") {
				s.names = append(s.names, d.namesIn(n)...)
			} else {
				s.names = append(s.names, n)
			}
		}
	case domains.Kind == yaml.ScalarNode && domains.Tag != "!!null":
		s.names = d.namesIn(domains)
	}
	if s.hasMembers && valueOf(domains, name.Value) == nil {
		s.domains = append(s.domains, &domainText{name: name, section: sectionAt(name), of: s})
	}
	for name, section := range entries(domains) {
		s.domains = append(s.domains, &domainText{name: name, section: section, of: s})
	}
	return s
}

// namesIn returns the names in a text of the list "domains", with variables replaced.
func (d *decoder) namesIn(n *yaml.Node) (names []*yaml.Node) {
	text, expanded, wrong := expandVariables(n.Value, d.lookupEnv)
	if wrong != nil {
		d.problem(n, wrong.What, wrong.Want)
	} else if expanded {
		d.environment.add("domains", text, n.Value)
	}
	for _, name := range value.List(text) {
		names = append(names, textAt(n, name))
	}
	return names
}

// domainsOf returns the domains of a service. A name in its list stands for all domains of another service, or else for a domain.
// above are the services that have led to it.
func (d *decoder) domainsOf(s *serviceText, services map[string]*serviceText, defined map[string][]*domainText, above []*serviceText) []*domainText {
	list := slices.Clone(s.domains)
	add := func(at *yaml.Node, name string, source *domainText) {
		if !slices.ContainsFunc(list, func(other *domainText) bool { return other.name.Value == name }) {
			list = append(list, &domainText{name: textAt(at, name), section: sectionAt(at), of: s, source: source})
		}
	}
	for _, at := range s.names {
		other, domains := services[at.Value], defined[at.Value]
		switch isService := other != nil && other != s && (len(domains) == 0 || slices.ContainsFunc(domains, func(d *domainText) bool { return d.of == other })); {
		case at.Kind != yaml.ScalarNode:
			d.problem(at, "found "+kindName(at)+` in the list "domains"`, `names, or sections without "-" before them, such as shared: {members: [10.0.0.21:8080]}`)
		case isService && len(above) > 0:
			d.problem(above[0].name, fmt.Sprintf("service %s takes its domains from service %s, which takes its own from service %s", quote(above[0].name.Value), quote(s.name.Value), quote(at.Value)), "the service that defines them")
		case isService:
			domains = d.domainsOf(other, services, defined, append(above, s))
			if len(domains) == 0 && len(other.names) == 0 {
				d.problem(at, fmt.Sprintf("service %s has no domains", quote(at.Value)), "a service with members or domains")
			}
			takesAll := !slices.ContainsFunc(domains, func(d *domainText) bool { return !hasOwnHosts(d.section) })
			for _, domain := range domains {
				isListed := slices.ContainsFunc(s.names, func(n *yaml.Node) bool { return n.Value == domain.name.Value })
				switch {
				case takesAll || !domain.hasOtherJob():
					add(at, domain.name.Value, cmp.Or(domain.source, domain))
				case domain.hasAny("tenants", "plans") && !isListed:
					d.warn(at, fmt.Sprintf("service %s does not get domain %s, which has other hosts, so it sends the tenants of that domain to other members", quote(s.name.Value), quote(domain.name.Value)),
						fmt.Sprintf("domains: [%s, %s]; if it is meant, a section for each domain of this service", at.Value, domain.name.Value))
				}
			}
		case len(domains) == 0 && formOf(at.Value) == "<host>" && value.Nearest(at.Value, knownNames(s, services, defined)) == "":
			d.problem(at, fmt.Sprintf("no other service and no domain is called %s (a domain is a pool of servers, not a DNS name)", quote(at.Value)),
				fmt.Sprintf(`"hosts", such as hosts: [%s]`, quote(at.Value)))
		case len(domains) == 0:
			d.problem(at, fmt.Sprintf("no other service and no domain is called %s", quote(at.Value)), similarOr(at.Value, knownNames(s, services, defined), "a section that defines it, such as domains: {"+at.Value+": {}}"))
		default:
			add(at, at.Value, d.meantSection(at, domains))
		}
	}
	if len(list) == 0 && len(s.names) > 0 { // there is a problem already
		add(s.names[0], s.name.Value, nil)
	}
	return list
}

func knownNames(s *serviceText, services map[string]*serviceText, defined map[string][]*domainText) (names []string) {
	for name, other := range services {
		if other != s {
			names = append(names, name)
		}
	}
	for name := range defined {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// definitionOf returns the section that defines a domain for all services that share it: the first one that says which servers or
// tenants it has, or else that of the service with its name, or else the first one with keys. Services share it if they have a sub-domain in common.
func definitionOf(domain *domainText, candidates []*domainText) *domainText {
	best, bestRank, meant := domain, -1, domain.source.servingSubDomains()
	if meant == nil {
		meant = cmp.Or(domain.source, domain).subDomains()
	}
	for _, c := range candidates {
		if c.hasAnySubDomain(meant) {
			if rank := c.rank(); rank > bestRank {
				best, bestRank = c, rank
			}
		}
	}
	return best
}

// meantSection returns the source for the name of a domain in a list. One that the sub-domain worker serves comes first.
func (d *decoder) meantSection(at *yaml.Node, sections []*domainText) *domainText {
	if i := slices.IndexFunc(sections, func(t *domainText) bool {
		return slices.Equal(t.servingSubDomains(), []string{balancer.DefaultSubDomain})
	}); i >= 0 {
		return sections[i]
	}
	first := sections[0]
	if i := slices.IndexFunc(sections, func(t *domainText) bool { return !slices.Equal(t.servingSubDomains(), first.servingSubDomains()) }); i >= 0 {
		d.problem(at, fmt.Sprintf("services %s and %s have different sub-domains of domain %s", quote(first.of.name.Value), quote(sections[i].of.name.Value), quote(at.Value)),
			"the name of one of these services")
	}
	return first
}

func (t *domainText) hasAnySubDomain(names []string) bool {
	return slices.ContainsFunc(t.subDomains(), func(name string) bool { return slices.Contains(names, name) })
}

// servingSubDomains returns those to which the hosts of the service lead; nil: this is not clear, or t is nil.
func (t *domainText) servingSubDomains() (names []string) {
	if t == nil {
		return nil
	}
	for name, sub := range entries(valueOf(t.section, "sub_domains")) {
		if valueOf(sub, "hosts") == nil || slices.ContainsFunc(hostsOf(sub), func(host string) bool { return slices.Contains(hostsOf(t.of.section), host) }) {
			names = append(names, name.Value)
		}
	}
	switch all := t.subDomains(); {
	case len(all) == 1:
		return all
	case (names == nil || slices.Contains(names, balancer.DefaultSubDomain)) && slices.Contains(all, balancer.DefaultSubDomain):
		return []string{balancer.DefaultSubDomain}
	}
	return names
}

func (t *domainText) subDomains() (names []string) {
	for name := range entries(valueOf(t.section, "sub_domains")) {
		names = append(names, name.Value)
	}
	if names == nil {
		return []string{balancer.DefaultSubDomain}
	}
	return names
}

func (t *domainText) rank() int {
	switch {
	case t.hasMembers() || t.hasAny("tenant_range", "tenants", "plans"):
		return 3
	case t.name.Value == t.of.name.Value:
		return 2
	}
	return min(len(t.section.Content), 1)
}

func (t *domainText) hasMembers() bool { return t.hasServiceMembers() || t.hasAny("members") }

func (t *domainText) hasServiceMembers() bool {
	return t.of.hasMembers && t.name.Value == t.of.name.Value
}

func (t *domainText) hasAny(keys ...string) bool {
	return slices.ContainsFunc(keys, func(key string) bool { return valueOf(t.section, key) != nil })
}

// withRange returns the section. The members of a service have all tenants that its other domains do not take.
func (t *domainText) withRange() *yaml.Node {
	takesAll := func(other *domainText) bool {
		at := valueOf(other.section, "tenant_range")
		return at != nil && at.Value == "*"
	}
	if !t.of.hasMembers || t.hasAny("tenant_range", "tenants", "plans") || t.hasServiceMembers() && !slices.ContainsFunc(t.of.domains, takesAll) {
		return t.section
	}
	return with(t.section, "tenant_range", textAt(t.name, "none"))
}

// completedBy returns the section with the keys of the definition that it does not have itself. Of the sub-domains of the
// definition, it gets those that have no hosts of their own, and worker; with a source, those that serve it, and those for rules.
func (t *domainText) completedBy(definition *domainText) *yaml.Node {
	section := definition.withRange()
	if definition == t {
		return section
	}
	section = forGuest(section)
	if t.hasAny("tenant_range", "tenants", "plans") {
		section = without(section, "tenant_range", "tenants", "plans")
	}
	if isOn(valueOf(t.section, "respond")) {
		section = without(section, "redirect_to")
	}
	subs, taken, meant := valueOf(section, "sub_domains"), sectionAt(t.name), t.source.servingSubDomains()
	for name, sub := range entries(subs) {
		takes := name.Value == balancer.DefaultSubDomain || !hasOwnHosts(sub) || len(subs.Content) == 2
		if isForRules := valueOf(sub, "hosts") != nil && !hasOwnHosts(sub); meant != nil && !isForRules {
			takes = slices.Contains(meant, name.Value)
		}
		if takes {
			taken.Content = append(taken.Content, textAt(t.name, name.Value), forGuest(sub))
		}
	}
	if section = without(section, "sub_domains"); len(taken.Content) > 0 {
		section = with(section, "sub_domains", taken)
	}
	if t.hasAny("sub_domains") {
		section = without(section, "sub_domains")
	}
	return merged(section, t.section)
}

// changedBy returns the keys of a definition that the section of another service has too. They count as the level above it, so that
// "limits: {body: 1GiB}" keeps the rate of the domain. Its own login or response replaces the whole one, and takeKeys has
// the keys about members.
func (t *domainText) changedBy(other *domainText) *yaml.Node {
	n, whole := sectionAt(t.name), append(keysFromOwner(), "basic_auth", "forward_auth", "redirect_to", "respond", "sub_domains")
	for name, v := range entries(t.section) {
		if other.hasAny(name.Value) && !slices.Contains(whole, name.Value) {
			n.Content = append(n.Content, name, v)
		}
	}
	return n
}

// hasOtherJob reports whether a domain has none of the hosts of its service, as one for logins.
func (t *domainText) hasOtherJob() bool {
	usual := hostsOf(t.of.section)
	return hasOwnHosts(t.section) && !slices.ContainsFunc(hostsOf(t.section), func(host string) bool { return slices.Contains(usual, host) })
}

func hostsOf(section *yaml.Node) []string {
	hosts := valueOf(section, "hosts")
	if hosts == nil {
		return nil
	}
	list := value.List(hosts.Value)
	for _, host := range hosts.Content {
		list = append(list, host.Value)
	}
	return list
}

// hasOwnHosts is false also for "hosts: []", with which only rules lead to a section.
func hasOwnHosts(section *yaml.Node) bool {
	hosts := valueOf(section, "hosts")
	return hosts != nil && (hosts.Kind != yaml.SequenceNode || len(hosts.Content) > 0)
}

// forGuest returns a domain or sub-domain as another service gets it.
func forGuest(section *yaml.Node) *yaml.Node {
	if hasOwnHosts(section) {
		section = without(section, "hosts")
	}
	return without(section, "members")
}

// merged returns a section with the keys of both. Those of own win.
func merged(base, own *yaml.Node) *yaml.Node {
	if own.Kind != yaml.MappingNode {
		return own
	}
	n := *own
	n.Content = slices.Clone(own.Content)
	for name, v := range entries(base) {
		if valueOf(own, name.Value) == nil {
			n.Content = append(n.Content, name, v)
		}
	}
	return &n
}

// with returns a copy of a section in which a key has this value. Other nodes stay as they are, for the decoder to report.
func with(section *yaml.Node, name string, v *yaml.Node) *yaml.Node {
	if section.Kind != yaml.MappingNode {
		return section
	}
	n := *section
	n.Content = slices.Clone(section.Content)
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == name {
			n.Content[i+1] = v
			return &n
		}
	}
	n.Content = append(n.Content, textAt(v, name), v)
	return &n
}

// without returns a copy of a section without some keys.
func without(section *yaml.Node, names ...string) *yaml.Node {
	n := *section
	if n.Kind == yaml.MappingNode {
		remove(&n, names...)
	}
	return &n
}

func sectionAt(at *yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.MappingNode, Line: at.Line, Column: at.Column}
}

func textAt(at *yaml.Node, text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text, Line: at.Line, Column: at.Column}
}
