package config

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/internal/problem"
)

// This file turns the key members of a service, domain or sub-domain into static members.

const memberExample = "a host and port, such as 10.0.0.21:8080 or https://app.internal:8443"

// parseMemberAddress returns an address in its shortest form.
func parseMemberAddress(s string) (string, error) {
	switch _, words, _ := strings.Cut(s, " "); {
	case strings.HasPrefix(s, balancer.SocketPrefix+"/") && (strings.Contains(words, "=") || words == "backup"):
		return "", problem.New("it has more than an address", "only the socket; a member with weight, backup or zone belongs in membership.static")
	case strings.HasPrefix(s, balancer.SocketPrefix+"/"), strings.HasPrefix(s, balancer.SocketPrefix) && strings.Contains(s, "."):
		return parseHostOrSocket(s)
	case strings.HasPrefix(s, "/") && !strings.HasPrefix(s, "//"):
		return "", problem.New("a socket is written in another way", balancer.SocketPrefix+s)
	}
	for _, prefix := range []string{"unix//", "http://unix:/", "unix@/"} { // of Caddy, nginx and HAProxy
		if path, ok := strings.CutPrefix(s, prefix); ok {
			path, _, _ = strings.Cut(path, ":") // a URI follows
			return "", problem.New("a socket is written in another way", balancer.SocketHost(path))
		}
	}
	scheme, address, hasScheme := strings.Cut(s, "://")
	if scheme = strings.ToLower(scheme); !hasScheme {
		scheme, address = "http", s
	}
	address, path, _ := strings.Cut(address, "/")
	host, port, hasPort := splitHostPort(address)
	if hasScheme && !hasPort {
		host, port = strings.TrimSuffix(strings.TrimPrefix(address, "["), "]"), map[string]int{"http": 80, "https": 443}[scheme]
	}
	number, notPort := parsePort(strings.TrimPrefix(s, ":"))
	endsWithDot := strings.HasSuffix(host, ".")
	host, notHost := parseHost(host)
	switch {
	case scheme == "h2c" || scheme == "grpc":
		return "", problem.New("members use the protocol of their domain", "host:port, and member_protocol: h2 beside members")
	case scheme != "http" && scheme != "https":
		return "", problem.New("Jetway speaks only HTTP with members", memberExample)
	case notPort == nil:
		return "", problem.New("it has no host", fmt.Sprintf("127.0.0.1:%d for a server on this machine", number))
	case path != "":
		return "", problem.New("a member has no path", "host:port, and url_rewrite beside members to change paths")
	case strings.ContainsAny(s, " \t"):
		return "", problem.New("it has more than an address", "host:port; a member with weight, backup or zone belongs in membership.static")
	case endsWithDot:
		return "", problem.New("its name ends with a dot", "the name without it, or the full name in membership.dns_records")
	case (notHost != nil || port == 0) && strings.Count(address, ":") > 1 && !strings.HasPrefix(address, "["):
		return "", problem.New("an IPv6 address needs brackets", `"[2001:db8::21]:8080", with the quotes`)
	case notHost != nil || port == 0:
		return "", want(memberExample)
	}
	return strings.TrimPrefix(scheme+"://", "http://") + net.JoinHostPort(host, strconv.Itoa(port)), nil
}

// memberAt returns the member for a result of parseMemberAddress.
func memberAt(address string) balancer.Member {
	m := balancer.Member{Host: address, Weight: 1, Source: balancer.SourceStatic}
	plain, usesTLS := strings.CutPrefix(address, "https://")
	if m.ID = plain; m.Socket() != "" {
		return m
	}
	host, port, _ := splitHostPort(plain)
	if m.Host = host; usesTLS {
		m.HTTPS = uint16(port)
	} else {
		m.HTTP = uint16(port)
	}
	return m
}

// membersOf returns the list of the lowest level that has one. That of the service is only for the domain with its name.
func (d *decoder) membersOf(cl *clusterAt) []string {
	for i, b := range slices.Backward(cl.levels) {
		if d.at(&b.Members) != nil && (i > 0 || cl.Key.Domain == cl.Service) {
			return b.Members
		}
	}
	return nil
}

// addListedMembers adds the members of all clusters to those of membership.static, which must be complete.
func (d *decoder) addListedMembers(c *Config, clusters []clusterAt) {
	all, known := slices.Clone(c.StaticMembers), map[[2]string]int{}
	var positions []*yaml.Node
	for i := range all {
		positions = append(positions, d.at(&c.StaticMembers[i]))
		for _, name := range []string{all[i].ID, all[i].Address(all[i].HTTP), all[i].Address(all[i].HTTPS)} {
			known[[2]string{all[i].Domain, name}] = i
		}
	}
	for i := range clusters {
		cl := &clusters[i]
		list := d.membersOf(cl)
		for j := range list {
			m, at := memberAt(list[j]), d.at(&list[j])
			m.Domain, m.SubDomains = cl.Key.Domain, []string{cl.Key.SubDomain}
			switch n, exists := known[[2]string{m.Domain, m.ID}]; {
			case !exists:
				known[[2]string{m.Domain, m.ID}] = len(all)
				all, positions = append(all, m), append(positions, at)
				if m.HTTP == 443 || m.HTTP == 8443 {
					d.warn(at, fmt.Sprintf("Jetway sends plain HTTP to %s, but this port usually has TLS", quote(m.ID)), "https://"+m.ID+", or the member in membership.static if it has none")
				}
			case n < len(c.StaticMembers) || all[n].HTTPS != m.HTTPS:
				first := cmp.Or(positions[n], at)
				d.problem(at, fmt.Sprintf("member %s of domain %s is defined twice, first at line %d column %d", quote(m.ID), quote(m.Domain), first.Line, first.Column), "it once")
			case !slices.Contains(all[n].SubDomains, cl.Key.SubDomain):
				all[n].SubDomains = append(all[n].SubDomains, cl.Key.SubDomain)
			}
		}
	}
	if len(all) == len(c.StaticMembers) {
		return
	}
	c.StaticMembers = all
	for i, at := range positions {
		d.positions[&all[i]] = at
	}
	d.warnOfRepeatedMembers(clusters)
}

// warnOfUnusedMembers finds lists that all lower levels replace. That happens if the first sub_domains lacks worker.
func (d *decoder) warnOfUnusedMembers(clusters []clusterAt) {
	used := map[[2]string]bool{} // by service and address
	for i := range clusters {
		for _, address := range d.membersOf(&clusters[i]) {
			used[[2]string{clusters[i].Service, strings.ToLower(address)}] = true
		}
	}
	for i := range clusters {
		cl := &clusters[i]
		for _, b := range cl.levels {
			first := slices.IndexFunc(b.Members, func(address string) bool { return !used[[2]string{cl.Service, strings.ToLower(address)}] })
			if at := d.at(&b.Members); at != nil && first >= 0 {
				d.warn(at, "member "+quote(b.Members[first])+" gets no requests through this list, because each domain or sub-domain below has its own", "worker: {} among the sub_domains, or no such member")
				for _, address := range b.Members { // one warning is enough
					used[[2]string{cl.Service, strings.ToLower(address)}] = true
				}
			}
		}
	}
}

// warnOfRepeatedMembers finds services that list the same servers in domains of their own.
func (d *decoder) warnOfRepeatedMembers(clusters []clusterAt) {
	first := map[string]*clusterAt{}
	for i := range clusters {
		cl := &clusters[i]
		list := d.membersOf(cl)
		if len(list) == 0 {
			continue
		}
		text := strings.Join(slices.Sorted(slices.Values(list)), " ")
		if f := first[text]; f == nil {
			first[text] = cl
		} else if f.Service != cl.Service && f.Key.Domain != cl.Key.Domain {
			domains := "[" + f.Service + "]"
			if slices.ContainsFunc(clusters, func(c clusterAt) bool { return c.Service == f.Service && c.Key.Domain != f.Key.Domain }) { // it would get those too
				domains = "{" + f.Key.Domain + `: {tenant_range: "*"}}`
			}
			d.warn(d.at(&list[0]), fmt.Sprintf("services %s and %s list the same members, so Jetway does not know that they share their capacity, and cannot warn if one leads past a guard of the other", quote(f.Service), quote(cl.Service)),
				"domains: "+domains+" in place of these members")
		}
	}
}
