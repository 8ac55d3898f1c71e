package config

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/internal/command"
	"jetway/internal/problem"
)

// This file has the sections whose keys are not fields, see kind.read.

// readValue reads a value that is in no struct with keys.
func (d *decoder) readValue[T any](n *yaml.Node, name string, k kind, to *T) bool {
	return d.scalar(&key{name: name, kind: k, required: true}, n, reflect.ValueOf(to).Elem())
}

// readBalance reads how members are chosen: the name of a policy, or a section
// with a policy and its key.
func readBalance(d *decoder, _ *key, n *yaml.Node, _, owner any) {
	c := owner.(*balancer.ClusterConfig)
	if n.Kind != yaml.MappingNode {
		if d.readValue(n, "balance", textKind("policy", parsePolicy), &c.Balance) {
			c.HashBy = ""
		}
		return
	}
	for name, by := range entries(n) {
		if slices.Contains(policyNames(true), name.Value) && len(n.Content) == 2 {
			if d.readValue(by, name.Value, textKind("text", parseHashBy), &c.HashBy) {
				c.Balance = name.Value
			}
			return
		}
	}
	d.problem(n, "section balance has no single key "+joinWithOr(policyNames(true)), "{hash: tenant}, or a policy: "+joinWithOr(policyNames(false)))
}

func printBalance(p printer, _ *key, _, owner any) *yaml.Node {
	c := owner.(*balancer.ClusterConfig)
	if c.HashBy == "" {
		return p.text("balance", c.Balance)
	}
	n := &yaml.Node{Kind: yaml.MappingNode}
	add(n, c.Balance, p.text(c.Balance, c.HashBy))
	return n
}

// policyNames returns the names of the policies that have a key, or of those
// that have none.
func policyNames(withKey bool) (names []string) {
	for _, p := range balancer.Policies() {
		if (p.Key != "") == withKey {
			names = append(names, p.Name)
		}
	}
	return names
}

func parsePolicy(s string) (string, error) {
	switch {
	case slices.Contains(policyNames(false), s):
		return s, nil
	case slices.Contains(policyNames(true), s):
		return "", problem.New("policy "+s+" needs an input", fmt.Sprintf("{%s: tenant}, or path, source or header:NAME instead of tenant", s))
	}
	return "", want(joinWithOr(policyNames(false)) + ", or a section with " + joinWithOr(policyNames(true)))
}

func parseHashBy(s string) (string, error) {
	name, header := strings.CutPrefix(s, "header:")
	switch {
	case s == "tenant" || s == "path" || s == "source":
		return s, nil
	case header && name != "":
		_, err := parseCustomHeaderName(name)
		return strings.ToLower(s), err
	}
	return "", want("tenant, path, source or header:NAME")
}

// portMappingsMax is the largest number of port mappings of a member.
const portMappingsMax = 100

// readPortMappings reads pairs of "public port: port of the member".
func readPortMappings(d *decoder, _ *key, n *yaml.Node, field, _ any) {
	ports := field.(*[]balancer.PortMapping)
	if !d.isSection(n, "the section port_mapping") {
		return
	}
	for name, value := range entries(n) {
		from, err := parsePort(name.Value)
		if err != nil {
			d.problem(name, "invalid public port "+quote(name.Value)+" in port_mapping", problem.Of(err).Want)
			continue
		}
		var to uint16
		if d.readValue(value, "port_mapping", newKind("port", parsePort, nil), &to) {
			*ports = append(*ports, balancer.PortMapping{PublicPort: from, MemberPort: to})
		}
	}
	if len(*ports) > portMappingsMax {
		d.problem(n, fmt.Sprintf("the member has %d port mappings", len(*ports)), fmt.Sprintf("at most %d", portMappingsMax))
	}
	slices.SortStableFunc(*ports, func(a, b balancer.PortMapping) int { return cmp.Compare(a.PublicPort, b.PublicPort) })
}

func printPortMappings(_ printer, _ *key, field, _ any) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	for _, m := range *field.(*[]balancer.PortMapping) {
		add(n, strconv.Itoa(int(m.PublicPort)), &yaml.Node{Kind: yaml.ScalarNode, Value: strconv.Itoa(int(m.MemberPort))})
	}
	return n
}

// readEnvironment reads the variables for a program that Jetway starts.
func readEnvironment(d *decoder, _ *key, n *yaml.Node, field, _ any) {
	if !d.isSection(n, "the section environment") {
		return
	}
	all := map[string]string{}
	for name, value := range entries(n) {
		if !isVariableName(name.Value) {
			d.problem(name, quote(name.Value)+" cannot be the name of a variable", "letters, digits and underscores")
			continue
		}
		var text string
		if d.readValue(value, "environment", textKind("text", parseText), &text) {
			all[name.Value] = text
		}
	}
	if len(all) > 0 {
		*field.(*map[string]string) = all
	}
}

func printEnvironment(p printer, _ *key, field, _ any) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	environment := *field.(*map[string]string)
	for _, name := range slices.Sorted(maps.Keys(environment)) {
		text := p.text("environment", environment[name])
		if isSecretParameter(name) {
			text = p.secret("environment", environment[name])
		} else if p.written != nil {
			text.Value = withoutPasswordOfDSN(withoutPassword(withoutQuery(text.Value, false))) // as in DATABASE_URL
		}
		add(n, name, text)
	}
	return n
}

// checkCommands completes the settings of all programs that Jetway starts. They do
// not get the variables that the configuration uses.
func (d *decoder) checkCommands() {
	for _, s := range d.commands {
		s.Withheld = d.environment.withheld()
		if at := d.at(&s.User); at != nil && s.User != "" && d.lookupEnv != nil {
			if _, err := command.Lookup(s.User); err != nil {
				d.warn(at, "this host has no user "+quote(s.User), "an existing user in /etc/passwd")
			}
		}
	}
}
