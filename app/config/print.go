package config

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/proxy/filter"
)

// maskedText replaces a secret.
const maskedText = "******"

// EffectiveYAML returns the effective configuration, with defaults and
// inherited values. Values from the environment are as in the file, such as
// "${NAME}", and other secrets are masked. In the same environment, Parse returns
// the same values for it, except the masked ones.
func (c *Config) EffectiveYAML() []byte { return c.print(printer{written: c.environment.written}) }

// ShortYAML is EffectiveYAML without the defaults of services, which are most of a large file.
func (c *Config) ShortYAML() []byte {
	return c.print(printer{written: c.environment.written, shortServices: true})
}

func (c *Config) print(p printer) []byte {
	var b bytes.Buffer
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	if err := e.Encode(treeAsUTF8(c.tree(p))); err != nil {
		panic("BUG: a tree of plain nodes cannot be printed: " + err.Error())
	}
	return b.Bytes()
}

// treeAsUTF8 changes a tree so that YAML can print it. Values of variables and names of folders need not be UTF-8.
func treeAsUTF8(n *yaml.Node) *yaml.Node {
	n.Value = asUTF8(n.Value)
	for _, child := range n.Content {
		treeAsUTF8(child)
	}
	return n
}

// asUTF8 writes each byte that is not UTF-8 like %E9, so that different texts stay different.
func asUTF8(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	var b []byte
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && size == 1 {
			b = fmt.Appendf(b, "%%%X", s[0])
		} else {
			b = append(b, s[:size]...)
		}
		s = s[size:]
	}
	return string(b)
}

// tree returns the configuration as a section.
func (c *Config) tree(p printer) *yaml.Node {
	root, _ := p.section(keysOf(reflect.TypeFor[Config]()), reflect.ValueOf(c).Elem())
	if admin := valueOf(valueOf(root, "loadbalancer"), "admin"); admin != nil && !c.Admin.FailIfAddressInUse { // leave it out, so that it stays the default
		remove(admin, "address")
		admin.HeadComment = "# address: " + c.Admin.Address + ", the default"
	}
	if c.Gossip == nil && len(c.StaticMembers) == 0 && len(c.MemberSources) == 0 {
		remove(root, "membership")
	}
	if own := &c.Tenants.OwnHosts; own.IsStored && !own.ProvesNew { // there, false is not the same as no value
		tenants := valueOf(root, "tenants")
		if valueOf(tenants, "own_hosts") == nil {
			add(tenants, "own_hosts", &yaml.Node{Kind: yaml.MappingNode})
		}
		add(valueOf(tenants, "own_hosts"), "proof", &yaml.Node{Kind: yaml.ScalarNode, Value: "false"})
	}
	c.removeRefused(root)
	add(root, "services", c.printServices(p))
	return root
}

// removeRefused removes the values that Jetway has filled in, but would refuse in a file.
func (c *Config) removeRefused(root *yaml.Node) {
	directory := valueOf(valueOf(root, "tenants"), "directory")
	switch dir := &c.Tenants.Directory; {
	case dir.Kind() == "none":
		remove(valueOf(root, "tenants"), "directory")
	case dir.Store:
		for _, key := range keysForFiles(directory) {
			remove(directory, key.Value)
		}
	case dir.SQL != nil && dir.SQL.DSNFile != "":
		remove(valueOf(directory, "sql"), "dsn")
	}
	for i, w := range c.Webhooks {
		if len(w.Types) == 0 {
			remove(valueOf(valueOf(root, "loadbalancer"), "webhooks").Content[i], "types")
		}
	}
	for i, m := range c.StaticMembers {
		if strings.Contains(m.ID, "/") { // the path of its socket
			remove(valueOf(valueOf(root, "membership"), "static").Content[i], "id")
		}
	}
}

// printer converts values to nodes.
type printer struct {
	written       map[expandedValue]string // what to print for values from the environment; nil: the values
	omitDefaults  bool                     // leave out keys that have their default
	shortServices bool                     // do so in the settings of clusters
	lists         *ruleLists               // nil: rules are printed on the level from which clusters inherit them
}

// section returns a section with the values of v. It is not complete if a
// required key has no value.
func (p printer) section(s *key, v reflect.Value) (n *yaml.Node, isComplete bool) {
	n, isComplete = &yaml.Node{Kind: yaml.MappingNode}, true
	for _, k := range s.keys() {
		if k.name[0] == '<' {
			for i := range v.FieldByIndex(k.index).Len() {
				element := v.FieldByIndex(k.index).Index(i)
				child, _ := p.section(k, element)
				add(n, element.FieldByName("Name").String(), child)
			}
		} else if child := p.value(k, v); child != nil {
			if !p.omitDefaults || !s.hasDefault(k, v) || p.written != nil && k.isOff(v) { // the text for peers must stay as it is
				add(n, k.name, child)
			}
			isComplete = isComplete && !(k.required && k.index != nil && v.FieldByIndex(k.index).IsZero())
		}
	}
	return n, isComplete
}

// hasDefault reports whether a key of the section s has its default in the struct v. A section can have
// keys in other fields, so it is never a default itself, but is left out if it is empty.
func (s *key) hasDefault(k *key, v reflect.Value) bool {
	if k.index == nil || k.isSection() && v.FieldByIndex(k.index).Kind() == reflect.Struct {
		return false
	}
	return reflect.DeepEqual(v.FieldByIndex(k.index).Interface(), s.defaults(v.Type()).FieldByIndex(k.index).Interface())
}

// value returns the value of a key; nil: there is none. v is the struct with its
// field.
func (p printer) value(k *key, v reflect.Value) *yaml.Node {
	if k.index == nil {
		return p.ownedSection(k, v)
	}
	field := v.FieldByIndex(k.index)
	switch {
	case (k.optional || field.Kind() == reflect.Pointer) && k.isOff(v):
		return textNode("off")
	case (k.optional || field.Kind() == reflect.Pointer) && field.IsZero(), field.CanInt() && field.Int() < 0, field.CanFloat() && field.Float() < 0: // tenant.Inherit
		return nil
	case k.kind.print != nil:
		return k.kind.print(p, k, field.Addr().Interface(), v.FieldByIndex(k.index[:len(k.index)-1]).Addr().Interface())
	case k.isList:
		return p.list(k, field)
	case !k.isSection():
		return p.scalar(k, field)
	case field.Kind() == reflect.Pointer:
		n, _ := p.section(k, field.Elem())
		return n
	}
	return p.ownedSection(k, v)
}

// ownedSection returns a section whose keys are in the struct of the section
// around it. Without its required keys, it is not there.
func (p printer) ownedSection(k *key, v reflect.Value) *yaml.Node {
	n, isComplete := p.section(k, v)
	if !isComplete || len(n.Content) == 0 {
		return nil
	}
	return n
}

func (p printer) list(k *key, field reflect.Value) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	if !k.isSection() || field.Len() == 0 {
		list.Style = yaml.FlowStyle
	}
	for i := range field.Len() {
		var n *yaml.Node
		if !k.isSection() {
			n = p.scalar(k, field.Index(i))
		} else {
			n, _ = p.section(k, reflect.Indirect(field.Index(i)))
		}
		list.Content = append(list.Content, n)
	}
	return list
}

func (p printer) scalar(k *key, field reflect.Value) *yaml.Node {
	text := k.kind.format(field)
	n := p.text(k.name, text)
	switch {
	case text == "":
	case k.tag.Get("is") == "secret" && p.written != nil:
		return textNode(withoutLiterals(p.written[expandedValue{k.name, text}]))
	case k.tag.Get("query") != "" && p.written != nil:
		return textNode(withoutPassword(withoutQuery(n.Value, k.tag.Get("query") == "secret")))
	case n.Value == text && field.Kind() != reflect.String && field.Kind() != reflect.Struct && field.Kind() != reflect.Slice:
		n.Tag = "" // numbers need no quotes
	}
	return n
}

// text returns a value of the key name. If it comes from the environment, it
// returns the text from the file.
func (p printer) text(name, value string) *yaml.Node {
	if raw := p.written[expandedValue{name, value}]; raw != "" && value != "" {
		return textNode(raw)
	}
	return textNode(escapeVariables(value))
}

// secret is text for a value that is masked, apart from its variables.
func (p printer) secret(name, value string) *yaml.Node {
	if p.written == nil {
		return p.text(name, value)
	}
	return textNode(cmp.Or(onlyVariables(p.written[expandedValue{name, value}]), maskedText))
}

func textNode(s string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
}

// add adds a key to a section and returns its value.
func add(section *yaml.Node, name string, value *yaml.Node) *yaml.Node {
	section.Content = append(section.Content, textNode(name), value)
	return value
}

// remove removes keys from a section, if it is there.
func remove(section *yaml.Node, names ...string) {
	if section == nil {
		return
	}
	for _, name := range names {
		for i := len(section.Content)/2*2 - 2; i >= 0; i -= 2 { // a key can be there twice
			if section.Content[i].Value == name {
				section.Content = append(section.Content[:i:i], section.Content[i+2:]...)
			}
		}
	}
}

// printServices requires that the clusters of a service, and those of a domain,
// are next to each other.
func (c *Config) printServices(p printer) *yaml.Node {
	section := func() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode} }
	ruleKeys, keys := keysOf(reflect.TypeFor[serviceRules]()), keysOf(reflect.TypeFor[block]())
	services, listKeys := section(), keysOf(reflect.TypeFor[domainLists]())
	p.shortServices = p.shortServices && c.Ingress == nil // a missing key would get the value of the routes
	ofDefaults := c.printDefaults(p, services)
	var ofService filter.Rules
	var domains, subs *yaml.Node
	var domainRange string
	short := printer{written: p.written, omitDefaults: p.omitDefaults || p.shortServices, lists: p.lists}
	hasOwnTenants := c.domainsWithOwnTenants()
	for i, cl := range c.Clusters {
		b := block{Cluster: cl, Filters: c.filters[cl.Key], Scaling: c.scaling[cl.Key], SignatureKeyFile: c.SignatureKeyFiles[cl.Key.Pool()]}
		rules := b.Filters.Rules
		b.Filters.Rules = b.Filters.Rules[:min(len(rules), 1)] // keeps the place of the key
		sub, _ := short.section(keys, reflect.ValueOf(&b).Elem())
		if cl.Key.IsGuest() && short.omitDefaults { // without a key, it would get the value of the other service
			all, _ := printer{written: p.written, lists: p.lists}.section(keys, reflect.ValueOf(&b).Elem())
			for _, name := range c.keysUnlikePool(&cl) {
				remove(sub, name)
				add(sub, name, valueOf(all, name))
			}
		}
		if cl.Health.Type != balancer.CheckHTTP {
			remove(valueOf(sub, "health"), "path", "host", "status", "body")
		}
		if cl.Health.Type != balancer.CheckGRPC {
			remove(valueOf(sub, "health"), "service")
		}
		if c.Ingress != nil && c.IngressBase.Cluster.LimitHeaders && !cl.LimitHeaders {
			add(valueOf(sub, "limits"), "headers", textNode("false"))
		}
		if !cl.HasDomain() {
			c.endRouteFilters(sub)
			for _, k := range keysOf(reflect.TypeFor[clusterScaling]()).keys() {
				remove(sub, k.name)
			}
			short.setRules(add(services, cl.Service, sub), rules, ofDefaults)
			continue
		}
		newService := i == 0 || c.Clusters[i-1].Service != cl.Service
		if newService {
			own, hasOwn := c.Tenants.Services[cl.Service]
			service, _ := p.section(ruleKeys, reflect.ValueOf(&serviceRules{own, c.routeNamespaces[cl.Service]}).Elem())
			if !hasOwn {
				remove(service, "identify")
			}
			c.endRouteFilters(service)
			end := i + 1
			for end < len(c.Clusters) && c.Clusters[end].Service == cl.Service {
				end++
			}
			ofService = c.inheritRules(short, service, c.Clusters[i:end], ofDefaults)
			domains = add(add(services, cl.Service, service), "domains", section())
		}
		if newService || c.Clusters[i-1].Key.Domain != cl.Key.Domain {
			domain, _ := printer{written: p.written, omitDefaults: true}.section(listKeys, reflect.ValueOf(&domainLists{cl.Tenants, cl.Plans}).Elem())
			add(domains, cl.Key.Domain, domain)
			domainRange = cl.TenantRanges.String()
			add(domain, "tenant_range", p.text("tenant_range", domainRange))
			if cl.Key.IsGuest() && !hasOwnTenants[cl.Key.Domain] { // so that the same service defines the domain
				remove(domain, "tenant_range", "tenants", "plans")
			}
			subs = add(domain, "sub_domains", section())
		}
		if text := cl.TenantRanges.String(); text != domainRange {
			add(sub, "tenant_range", p.text("tenant_range", text))
		}
		short.setRules(add(subs, cl.Key.SubDomain, sub), rules, ofService)
	}
	return services
}
