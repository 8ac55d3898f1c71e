package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/internal/value"
)

// This file tells of the guards and headers that a service loses on a domain that another one defines.

// checkReplacedGuards refuses a key on a shared domain that would replace a guard of another service. Either of the two can be
// the one that keeps a client out, so the file must say which counts.
func (d *decoder) checkReplacedGuards(domain, definition *domainText) {
	section := domain.completedBy(definition)
	levels := []*yaml.Node{section}
	for _, sub := range entries(valueOf(section, "sub_domains")) {
		if !domain.hasAny("sub_domains") { // else they are its own
			levels = append(levels, sub)
		}
	}
	for _, key := range guardKeys() {
		own := cmp.Or(valueOf(domain.section, key), valueOf(domain.of.section, key))
		for _, level := range levels {
			other := valueOf(level, key)
			if redirect := valueOf(level, "redirect_to"); key == "respond" && isOn(own) && isOn(redirect) && redirect != valueOf(domain.section, "redirect_to") {
				other = redirect
			}
			if own != nil && other != nil && !isSameText(own, other) {
				d.problem(own, fmt.Sprintf("this %s of service %s would not count in domain %s, which has another one at line %d column %d", key, quote(domain.of.name.Value), quote(domain.name.Value), other.Line, other.Column),
					fmt.Sprintf("that one beside the hosts of service %s, or the one that shall count for %s in its own section for this domain or sub-domain", quote(definition.of.name.Value), quote(domain.of.name.Value)))
			}
			if rules := valueOf(level, "rules"); isOn(own) && rules != nil && rules != valueOf(domain.section, "rules") {
				d.warnOfLiftedGuard(domain, rules, key, own)
			}
		}
	}
}

// warnOfLiftedGuard warns of the rules of a shared domain that end or replace a guard of another service for some requests.
func (d *decoder) warnOfLiftedGuard(domain *domainText, rules *yaml.Node, key string, guard *yaml.Node) {
	for _, rule := range rules.Content {
		v := valueOf(rule, key)
		lifts := v != nil && !isSameText(v, guard)
		if key == "respond" { // another response keeps clients out, too
			lifts = v != nil && !isOn(v) || isOn(valueOf(rule, "redirect_to"))
		}
		if lifts {
			d.warn(rule, fmt.Sprintf("this rule also lifts the %s of service %s, which shares domain %s", key, quote(domain.of.name.Value), quote(domain.name.Value)),
				fmt.Sprintf("the rule beside the hosts of its service, or the rules that shall count for %s in its own section for this domain or sub-domain", quote(domain.of.name.Value)))
		}
	}
}

// warnOfLostHeaders warns if a service has its own section for a shared sub-domain, and so lacks the changes of headers there.
// A section with hosts is meant to be complete, as in the printed file.
func (d *decoder) warnOfLostHeaders(domain, definition *domainText) {
	for name, sub := range entries(valueOf(domain.section, "sub_domains")) {
		defined := valueOf(valueOf(definition.section, "sub_domains"), name.Value)
		for _, key := range []string{"request_headers", "response_headers"} {
			own, other, isLost := cmp.Or(valueOf(sub, key), valueOf(domain.section, key)), valueOf(defined, key), false
			for _, header := range changedHeaders(other) {
				isLost = isLost || own == nil || len(own.Content) > 0 && !slices.Contains(changedHeaders(own), header)
			}
			if isLost && valueOf(sub, "hosts") == nil {
				d.warn(name, fmt.Sprintf("service %s has its own sub_domains, so it does not get the %s at line %d column %d", quote(domain.of.name.Value), key, other.Line, other.Column),
					fmt.Sprintf("them here too, or on the domain; if it is meant, %s: {} here", key))
			}
		}
	}
}

// changedHeaders returns the names in a section of headers, in lower case. Those under add begin with "+", because their old values stay.
func changedHeaders(section *yaml.Node) (names []string) {
	for key, v := range entries(section) {
		switch key.Value {
		case "add":
			for name := range entries(v) {
				names = append(names, "+"+strings.ToLower(name.Value))
			}
		case "remove":
			names = append(names, value.List(strings.ToLower(v.Value))...)
			for _, name := range v.Content {
				names = append(names, strings.ToLower(name.Value))
			}
		default:
			names = append(names, strings.ToLower(key.Value))
		}
	}
	return names
}

// isOn reports whether the file has a filter, and does not switch it off.
func isOn(n *yaml.Node) bool {
	if n == nil {
		return false
	}
	on, err := value.Bool(n.Value)
	return on || err != nil
}

// isSameText ignores the order of keys.
func isSameText(a, b *yaml.Node) bool {
	if a == b || a == nil || b == nil || a.Kind != b.Kind || a.Value != b.Value || len(a.Content) != len(b.Content) {
		return a == b
	}
	for name, v := range entries(a) {
		if !isSameText(v, valueOf(b, name.Value)) {
			return false
		}
	}
	return a.Kind == yaml.MappingNode || slices.EqualFunc(a.Content, b.Content, isSameText)
}

// guardKeys returns the keys that keep clients out.
func guardKeys() []string {
	return []string{"allow_from", "listeners", "basic_auth", "forward_auth", "credential", "respond"}
}

// checkRivalGuards refuses a guard that only the order of the services decides, because many tools sort keys.
func (d *decoder) checkRivalGuards(domain, definition *domainText, candidates []*domainText) {
	if definition.rivals == nil {
		definition.rivals = slices.DeleteFunc(slices.Clone(candidates), func(c *domainText) bool {
			return c.rank() != definition.rank() || c.hasMembers() != definition.hasMembers() || differentGuard(c.section, definition.section) == ""
		})
	}
	for _, rival := range definition.rivals {
		if definitionOf(domain, []*domainText{rival, definition}) != rival {
			continue
		}
		if key := differentGuard(domain.completedBy(definition), domain.completedBy(rival)); key != "" {
			d.problem(domain.name, fmt.Sprintf("the %s of service %s in domain %s would depend on whether service %s stands above service %s", key, quote(domain.of.name.Value),
				quote(domain.name.Value), quote(definition.of.name.Value), quote(rival.of.name.Value)),
				`only one section of this domain that names its tenants, such as tenant_range: "*", with the keys for all; or each service's keys beside its hosts`)
			return
		}
	}
}

// differentGuard returns a key with which two sections of a domain can let clients reach different things; empty: there is none.
func differentGuard(a, b *yaml.Node) string {
	for _, key := range append(guardKeys(), "redirect_to", "rules", "request_headers", "url_rewrite", "cache", "cors", "tenant_range", "tenants", "plans") {
		if !isSameText(valueOf(a, key), valueOf(b, key)) {
			return key
		}
	}
	subs := [2]*yaml.Node{valueOf(a, "sub_domains"), valueOf(b, "sub_domains")}
	for i := range subs {
		for name, sub := range entries(subs[i]) {
			if key := differentGuard(sub, valueOf(subs[1-i], name.Value)); key != "" {
				return key
			}
		}
	}
	return ""
}
