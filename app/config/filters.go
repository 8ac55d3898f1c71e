package config

import (
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/rs/zerolog"
	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/proxy/filter"
)

// This file has what the keys of all filters have in common, see filter.Config.

// writtenFilter is a filter at the level of the file that sets it.
type writtenFilter struct {
	at     *yaml.Node
	entry  filter.Entry
	inRule bool
}

// filter reads the key of a filter. v is the struct with its field.
func (d *decoder) filter(k *key, n *yaml.Node, v reflect.Value) {
	field, word := v.FieldByIndex(k.index), ""
	if n.Kind == yaml.ScalarNode {
		word, _, _ = expandVariables(n.Value, d.lookupEnv) // value reports its error
		word = d.switchOf(k, word)
	}
	switch {
	case word == "off", word == "false": // Helm turns off into false
		field.SetZero()
	case field.Kind() == reflect.Pointer && k.isSection():
		d.filterSection(k, n, word, field)
	default:
		d.plainValue(k, n, v)
	}
	owner := v.FieldByIndex(k.index[:len(k.index)-1]).Addr().Interface().(*filter.Config)
	owner.Off = slices.DeleteFunc(slices.Clone(owner.Off), func(name string) bool { return name == k.name })
	if other := k.tag.Get("whole"); other != "" && !field.IsZero() {
		d.replaceFilter(owner, other, k, n)
	}
	if field.IsZero() && n.Kind == yaml.ScalarNode {
		owner.Off = append(owner.Off, k.name)
	}
	for _, e := range owner.Entries() {
		if e.Key == k.name && e.Settings != nil {
			d.filters = append(d.filters, writtenFilter{n, e, v.Type() == reflect.TypeFor[filter.Rule]()})
		}
	}
}

// replaceFilter removes the inherited filter with the key name, because k excludes it.
func (d *decoder) replaceFilter(owner *filter.Config, name string, k *key, n *yaml.Node) {
	for field, value := range reflect.ValueOf(owner).Elem().Fields() {
		if field.Tag.Get("key") != name || value.IsZero() {
			continue
		}
		if d.at(value.Addr().Interface()) != nil {
			d.problem(n, fmt.Sprintf("%s stands beside %s", quote(k.name), quote(name)), "one of them")
		}
		value.SetZero()
	}
}

// filterSection reads a filter that has keys. It changes only those that n has, and inherits the others. word is n
// if that is a single value: true stands for an empty section, and others for the key in the tag short.
func (d *decoder) filterSection(k *key, n *yaml.Node, word string, field reflect.Value) {
	section := n
	if short := k.tag.Get("short"); word == "true" || word == "on" || short != "" && n.Kind != yaml.MappingNode {
		section = &yaml.Node{Kind: yaml.MappingNode, Line: n.Line, Column: n.Column}
		if word != "true" && word != "on" {
			add(section, short, n)
		}
	}
	if section.Kind != yaml.MappingNode {
		d.problem(n, fmt.Sprintf("found %s instead of the section %s", kindName(n), quote(k.name)), "true, off, or keys and values")
		return
	}
	own := reflect.New(field.Type().Elem())
	if _, whole := k.tag.Lookup("whole"); whole || field.IsNil() {
		k.initialize(own.Elem())
	} else {
		own.Elem().Set(field.Elem())
		k = k.withoutRequired()
	}
	d.section(k, section, own.Elem())
	if s, ok := own.Interface().(*filter.BasicAuth); ok {
		d.dropInheritedUsers(s)
	}
	field.Set(own)
	d.positions[field.Addr().Interface()] = n
}

// withoutRequired returns a section like s whose own keys can all be missing.
func (s *key) withoutRequired() *key {
	other := *s
	other.inner, other.later = nil, nil
	for _, k := range s.keys() {
		k.keys() // so that the copy has them
		optional := *k
		optional.required = false
		other.inner = append(other.inner, &optional)
	}
	return &other
}

// isOff reports whether the file has switched off a filter. v is the struct with its field.
func (k *key) isOff(v reflect.Value) bool {
	return k.isFilter && slices.Contains(v.FieldByIndex(k.index[:len(k.index)-1]).Interface().(filter.Config).Off, k.name)
}

// setFilters sets the filters of a cluster. Only those count as switched off that it would inherit in the
// printed file, see printDefaults.
func (c *Config) setFilters(id balancer.ClusterID, filters filter.Config) {
	filters.Off = nil
	if ofNoHost := c.filters[balancer.ClusterID{}]; !reflect.ValueOf(ofNoHost).IsZero() {
		own := filters.Entries()
		for i, e := range ofNoHost.Entries() {
			if e.Settings != nil && own[i].Settings == nil {
				filters.Off = append(filters.Off, e.Key)
			}
		}
	}
	c.filters[id] = filters
}

// printDefaults adds the filters for requests without a host to the section services, and returns the rules that it has added
// because several services have them. Other defaults are only printed in the clusters, unless routes get them.
func (c *Config) printDefaults(p printer, services *yaml.Node) filter.Rules {
	filters := c.filters[balancer.ClusterID{}]
	n, _ := printer{written: p.written, omitDefaults: true}.section(keysOf(reflect.TypeOf(filters)), reflect.ValueOf(&filters).Elem())
	if c.Ingress != nil {
		n = c.printRouteDefaults(p)
	}
	p.omitDefaults = p.omitDefaults || p.shortServices
	var rules filter.Rules
	if len(c.Clusters) > 0 && c.Clusters[0].Service != c.Clusters[len(c.Clusters)-1].Service {
		rules = c.inheritRules(p, n, c.Clusters, nil)
	}
	if len(n.Content) > 0 {
		add(services, "defaults", n)
	}
	return rules
}

// checkFiltersOfHost requires that the clusters of a host pattern agree about the filters that run before the
// domain is known.
func (d *decoder) checkFiltersOfHost(clusters []*clusterAt) {
	first := clusters[0].filters
	for _, c := range clusters[1:] {
		for i, e := range c.filters {
			if (e.PerHost || first[i].PerHost) && !reflect.DeepEqual(e.Settings, first[i].Settings) {
				d.problem(c.at, fmt.Sprintf("%s and %s share a host, but differ in %s, which applies before the domain is known", clusters[0].Key, c.Key, quote(e.Key)),
					quote(e.Key)+" only on their service")
			}
		}
	}
}

// tryFilters reports the filters that cannot be created. It reads their files.
func (d *decoder) tryFilters() {
	chains := filter.NewSet(zerolog.Nop()).Prepare(readFilterFile)
	for _, f := range d.filters {
		if err := chains.Try(f.entry, f.inRule); err != nil {
			d.noteShortage(err)
			e := problem.Of(err)
			d.problem(f.at, e.What, e.Want)
		}
	}
}

// NewFilters creates the filters of all clusters. It takes those that have not changed from the set.
func (c *Config) NewFilters(set *filter.Set) (*filter.Chains, error) {
	chains := set.Prepare(readFilterFile)
	chains.Everywhere, chains.KeysOfOthers = c.claimHeadersOfAll(), c.keyHeadersOfOthers()
	for id, filters := range c.filters {
		if err := chains.Add(id, filters.Entries()); err != nil {
			return nil, err
		}
	}
	return chains, nil
}

// PrintFilters prints the keys of the filters of each cluster that has some.
func (c *Config) PrintFilters(w io.Writer) {
	title := "\nfilters\n"
	for i := range c.Clusters {
		var keys []string
		for _, e := range c.filters[c.Clusters[i].Key].Entries() {
			if e.Settings != nil {
				keys = append(keys, e.Key)
			}
		}
		if len(keys) > 0 {
			fmt.Fprintf(w, "%s  %-21s -> %s\n", title, c.Clusters[i].Key.WithGuest(), strings.Join(keys, ", "))
			title = ""
		}
	}
}
