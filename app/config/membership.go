package config

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/app/admin"
	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/source"
	"jetway/internal/aws"
	"jetway/internal/problem"
)

// checkGossip checks the gossip section, if there is one.
func (d *decoder) checkGossip(c *Config, claims *listenAddresses) {
	g := c.Gossip
	if g == nil {
		return
	}
	g.StateDir, g.DNS, g.SignatureKeyFiles = c.StateDir, c.DNS, c.SignatureKeyFiles
	advertise, bind := d.at(&g.Advertise), d.at(&g.Bind)
	if a, err := netip.ParseAddrPort(g.Advertise); advertise != nil && err == nil && (a.Addr().IsUnspecified() || a.Port() == 0) {
		d.problem(advertise, quote(g.Advertise)+" cannot be reached from other machines", "the address and port that others connect to")
	}
	claims.add(d, &g.Bind)
	if bind == nil {
		return
	}
	if a, err := netip.ParseAddrPort(g.Bind); g.Discover != "" && err == nil && (a.Addr().IsLoopback() || a.Addr().Is6() && !a.Addr().IsUnspecified()) {
		d.warn(bind, "discover cannot find nodes on other machines, because gossip uses "+quote(g.Bind), "0.0.0.0, or an IPv4 address of the network")
	}
	if a, err := netip.ParseAddrPort(g.Bind); g.Advertise == "" && err == nil && a.Addr() == netip.IPv6Unspecified() { // memberlist finds an address only for 0.0.0.0
		d.warn(bind, "gossip announces "+quote(g.Bind)+", which cannot be reached from other machines", "advertise, or an address of this machine")
	}
	if isLoopback(g.Bind) {
		return
	}
	if g.KeyFile == "" && !g.Insecure {
		d.problem(bind, "gossip is reachable from other machines but has no key, so anyone could join and receive traffic", "key_file (see jetway keygen gossip), or insecure: true")
	}
	if c.Standby != nil && len(g.Join) < 2 && g.Discover == "" { // the list may contain the own address: two load balancers have no other ones
		d.warn(bind, fmt.Sprintf("join has fewer than two addresses: %d", len(g.Join)), "the addresses of all load balancers, so that Jetway can join while one of them is down")
	}
}

// sources has a field for each kind of source. If there can be several, it is a list,
// and the tag one says what an element is. To add a kind, add a field. Gossip and
// static members are not here, because other sections depend on them.
type sources struct {
	// commands that return members, see [commands](membership.md#commands); they get the keys of AWS if `aws` does not use these. An error shows only the first line of standard error. A member that gets another `id`,
	// or its first one, is another member, without the drain. After a restart, the time of a saved list is only its hour
	Exec []*source.Exec `key:"exec" one:"command"`
	// DNS names that list members, for example of Consul, Kubernetes or Docker, see [members](membership.md#dns-records). A member is called as the
	// target of its SRV record, so with another target it is another member, without the drain. An alias (CNAME) that dnsmasq, or Unbound's `local-data`, passes on unresolved counts as empty. After a crash, a target whose address did not come with its record needs DNS. Weight 0 counts as 1. A server that is listed under two targets is two members, and with two weights gets either. While TCP to the DNS server fails, a list that Consul has cut for UDP counts as whole. Long targets leave room for only about 600 records
	DNSRecords []*source.DNSRecords `key:"dns_records" one:"DNS name"`
	// members that run in Kubernetes, see [Kubernetes](kubernetes.md); {} is enough in a pod
	Kubernetes *source.Kubernetes `key:"kubernetes"`
	// EC2 instances that are members, see [AWS](membership.md#aws). One that its Auto Scaling group no longer lists drains at once; until Auto Scaling
	// has answered within 5 s for the first time, all running ones serve
	AWS []*source.AWS `key:"aws" one:"source"`
}

// SourceKinds returns the kinds of sources of which there can be several, and what
// one of them is: {"exec": "command"}.
func SourceKinds() map[string]string {
	kinds := make(map[string]string)
	for t, i := reflect.TypeFor[sources](), 0; i < t.NumField(); i++ {
		if one, ok := t.Field(i).Tag.Lookup("one"); ok {
			kinds[t.Field(i).Tag.Get("key")] = one
		}
	}
	return kinds
}

// sourcesMax is the largest number of sources of one kind.
const sourcesMax = 16

// checkSources completes all sources and collects them in c.MemberSources.
func (d *decoder) checkSources(c *Config) {
	for _, e := range c.Sources.Exec {
		e.Dir = d.dir
		if e.Name == "" && len(e.Command) > 0 {
			if e.Name, _ = parseName(filepath.Base(e.Command[0])); e.Name == "" {
				d.problem(d.at(e), "the program has no name that Jetway can use for this command", "the key name")
			}
		}
	}
	for _, r := range c.Sources.DNSRecords {
		m := &r.Member
		m.Source, m.Weight = balancer.SourceDNS, 1
		if r.TLS && (m.HTTP != 0 || m.HTTPS != 0) {
			d.problem(d.at(&r.TLS), "tls is only for SRV records, but http or https gives the port", "https with the port, without tls")
		}
		if labels := strings.Split(strings.ToLower(r.Name), "."); (m.HTTP != 0 || m.HTTPS != 0) && len(labels) > 1 && strings.HasPrefix(labels[0], "_") && labels[1] == "_tcp" {
			d.warn(d.at(&r.Name), quote(r.Name)+" is a name for SRV records, but with http or https Jetway looks up addresses", "no port, or the name of the hosts")
		}
	}
	for _, a := range c.Sources.AWS {
		a.Name = cmp.Or(a.Name, a.Defaults.Domain, a.Account.Region, "default")
		if a.TagValue != "" && a.TagKey == "" {
			d.problem(d.at(&a.TagValue), "tag_value is given without tag_key", "the name of the tag in tag_key")
		}
		d.checkAWSAccount(d.at(a), &a.Account)
	}
	if k := c.Sources.Kubernetes; k != nil {
		d.checkKubernetes(k)
	}
	lists := reflect.ValueOf(c.Sources)
	for i := range lists.NumField() {
		tag, list := lists.Type().Field(i).Tag, lists.Field(i)
		kind, one := tag.Get("key"), tag.Get("one")
		if one == "" {
			if !list.IsNil() {
				c.MemberSources = append(c.MemberSources, list.Interface().(discovery.Source))
			}
			continue
		}
		first := make(map[string]*yaml.Node)
		for i := range list.Len() {
			source := list.Index(i).Interface().(discovery.Source)
			at := d.at(source)
			at = cmp.Or(valueOf(at, "name"), at)
			name := strings.TrimPrefix(source.String(), kind+" ")
			if f := first[name]; f != nil && name != "" {
				d.problem(at, fmt.Sprintf("%s %s is defined twice, first at line %d column %d", one, quote(name), f.Line, f.Column), "a different name")
			}
			first[name] = at
			c.MemberSources = append(c.MemberSources, source)
		}
		if n := list.Len(); n > sourcesMax {
			d.problem(d.at(&c.Sources), fmt.Sprintf("there are %d %ss in %s", n, one, kind), fmt.Sprintf("at most %d", sourcesMax))
		}
	}
}

// awsAccount is the account of the source or driver at a place.
type awsAccount struct {
	at *yaml.Node
	*aws.Config
}

// checkAWSAccount checks which account of AWS a source or a driver uses.
func (d *decoder) checkAWSAccount(at *yaml.Node, a *aws.Config) {
	if (a.AccessKey == "") != (a.SecretKey == "") {
		d.problem(cmp.Or(d.at(&a.AccessKey), d.at(&a.SecretKey)), "only one of access_key and secret_key is given", "both or none")
	}
	if a.AccessKey != "" && a.Profile != "" {
		d.problem(d.at(&a.Profile), "access_key and profile are both given", "one of them")
	}
	d.commands, d.awsAccounts = append(d.commands, &a.Settings), append(d.awsAccounts, awsAccount{at, a})
	if a.AccessKey == "" {
		d.environment.addCredentials()
	}
}

// warnOfAWSFiles reads the files of AWS. It only warns, because Jetway can run as another user, with other files.
func (d *decoder) warnOfAWSFiles() {
	seen := map[[2]string]bool{}
	for _, a := range d.awsAccounts {
		if account := [2]string{a.AccessKey, a.Profile}; !seen[account] {
			seen[account] = true
			for _, err := range a.Check(context.Background()) {
				e := problem.Of(err)
				d.warn(cmp.Or(d.at(&a.Profile), a.at, d.root), "a file of AWS is wrong: "+e.What, cmp.Or(e.Want, "files that the AWS CLI can use"))
			}
		}
	}
}

// checkStaticMembers completes the members that do not use gossip.
func (d *decoder) checkStaticMembers(c *Config) {
	first := make(map[[2]string]*yaml.Node) // by domain and ID
	for i := range c.StaticMembers {
		m := &c.StaticMembers[i]
		at := d.at(m)
		m.Source = balancer.SourceStatic
		if m.Socket() == "" {
			d.requirePort(at, m)
		} else if m.HTTP != 0 || m.HTTPS != 0 || len(m.Ports) > 0 {
			d.problem(at, "a Unix socket has no ports", "no http, https and port_mapping; for TLS, member_scheme: https")
		}
		if m.ID == "" && valueOf(at, "id") == nil && m.Host != "" {
			port := cmp.Or(m.HTTP, m.HTTPS)
			if port == 0 && len(m.Ports) > 0 {
				port = m.Ports[0].MemberPort
			}
			m.ID = m.Address(port)
		}
		if f := first[[2]string{m.Domain, m.ID}]; f != nil && m.ID != "" && m.Domain != "" {
			d.problem(at, fmt.Sprintf("member %s of domain %s is defined twice, first at line %d column %d", quote(m.ID), quote(m.Domain), f.Line, f.Column), "a different id")
			continue
		}
		first[[2]string{m.Domain, m.ID}] = at
	}
}

// parseHostOrSocket parses the host of a member.
func parseHostOrSocket(s string) (string, error) {
	path, ok := strings.CutPrefix(s, balancer.SocketPrefix)
	if !ok {
		return parseHost(s)
	}
	if !filepath.IsAbs(path) || len(path) > admin.SocketPathMax {
		return "", want(fmt.Sprintf("an absolute path of at most %d bytes, such as unix:/run/app.sock", admin.SocketPathMax))
	}
	return balancer.SocketHost(path), nil
}

func (d *decoder) requirePort(at *yaml.Node, m *balancer.Member) {
	if valueOf(at, "http") == nil && valueOf(at, "https") == nil && len(m.Ports) == 0 {
		d.problem(at, "the member has no port", "http, https or port_mapping")
	}
}

// checkMembers warns about clusters without members, and about members that no
// service uses.
func (d *decoder) checkMembers(c *Config, clusters []clusterAt) {
	wanted, served := make(map[balancer.ClusterID]bool), make(map[balancer.ClusterID]bool)
	for _, cl := range clusters {
		wanted[cl.Key] = true
	}
	for i := range c.StaticMembers {
		m := &c.StaticMembers[i]
		for _, s := range m.SubDomains {
			key := balancer.ClusterID{Domain: m.Domain, SubDomain: s}
			served[key] = true
			if !wanted[key] {
				d.warn(d.at(m), fmt.Sprintf("member %s serves %s, which is in no service", quote(m.ID), key), "a domain and sub-domain of services")
			}
		}
	}
	for _, cl := range clusters {
		if c.Gossip == nil && len(c.MemberSources) == 0 && !served[cl.Key] {
			d.warn(cl.at, fmt.Sprintf("%s will have no members: there is no gossip and no static member for it", cl.Key), "members, such as [127.0.0.1:3000], or a source in membership")
		}
	}
}

// checkMemberPorts warns about members that get no requests from a listener, because
// they have no port for them.
func (d *decoder) checkMemberPorts(c *Config, clusters []clusterAt) {
	byCluster := make(map[balancer.ClusterID][]*balancer.Member)
	https := make(map[balancer.ClusterID]bool)
	for i := range c.StaticMembers {
		m := &c.StaticMembers[i]
		for _, s := range m.SubDomains {
			key := balancer.ClusterID{Domain: m.Domain, SubDomain: s}
			byCluster[key] = append(byCluster[key], m)
			https[key] = https[key] || m.HTTPS != 0 && !m.Backup // as in the router
		}
	}
	for _, cl := range clusters {
		for _, l := range c.routingListeners() {
			if len(cl.Listeners) > 0 && !slices.Contains(cl.Listeners, l.Name) {
				continue
			}
			for _, m := range byCluster[cl.Key.Pool()] {
				if port, _ := cl.PortFor(m, l, https[cl.Key.Pool()]); port == 0 {
					reason, cure := cl.WhyNoPort(m, l)
					d.warn(d.at(m), fmt.Sprintf("member %s gets no requests from listener %s: %s", quote(m.ID), quote(l.Name), reason), cure)
				}
			}
		}
	}
}
