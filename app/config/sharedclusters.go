package config

import (
	"fmt"
	"reflect"
	"slices"

	"jetway/balancer"
)

// This file joins the clusters of several services that have the same domain and sub-domain, and so the same members.

// keysFromOwner say how to talk with members. A guest has those of the service that defines the domain, unless it has its own.
func keysFromOwner() []string {
	return []string{"member_scheme", "member_protocol", "member_tls", "member_keep_alive", "collect_body", "affinity", "tenant_members"}
}

// shareClusters gives a key of its own to each cluster whose domain another service defines, and the same settings for their
// members to all.
func (d *decoder) shareClusters(clusters []clusterAt, defaults *block) {
	groups := map[balancer.ClusterID][]*clusterAt{}
	for i := range clusters {
		groups[clusters[i].Key] = append(groups[clusters[i].Key], &clusters[i])
	}
	var common, fromOwner []memberKey
	for _, group := range groups {
		if len(group) == 1 {
			continue
		}
		if common == nil {
			common, fromOwner = commonKeys(), keysBelow(keysFromOwner())
		}
		owner := group[max(slices.IndexFunc(group, func(c *clusterAt) bool { return c.definesDomain }), 0)]
		for _, k := range common {
			d.shareKey(k, group, defaults)
		}
		for _, c := range group {
			if c != owner {
				c.Key.Guest = c.Service
				d.takeKeys(c, owner, fromOwner)
				d.keepVerifying(c, owner)
			}
		}
		d.checkGroup(group, owner)
	}
}

// takeKeys gives a guest the values of the owner for the keys that it does not have.
func (d *decoder) takeKeys(guest, owner *clusterAt, keys []memberKey) {
	for _, k := range keys {
		verifies := k.path == "member_tls.insecure" && slices.ContainsFunc(keys, func(ca memberKey) bool { return ca.path == "member_tls.ca_file" && d.hasKey(guest, ca) })
		if !d.hasKey(guest, k) && !verifies {
			k.in(guest.block()).Set(k.in(owner.block()))
		}
	}
}

// keepVerifying lets a guest verify members if its own keys say so, also if the domain or sub-domain of the owner says insecure.
func (d *decoder) keepVerifying(guest, owner *clusterAt) {
	isOwn := func(field, ofOwner any) bool { return d.at(field) != nil && d.at(field) != d.at(ofOwner) }
	verifies, isInsecure := false, guest.levels[0].Cluster.MemberTLS.Insecure // below its service, a guest can inherit from the owner
	for i, level := range guest.levels {
		own, other := &level.Cluster.MemberTLS, &owner.levels[i].Cluster.MemberTLS
		if isOwn(&own.Insecure, &other.Insecure) {
			verifies, isInsecure = !own.Insecure, own.Insecure
		} else if isOwn(&own.CAFile, &other.CAFile) {
			verifies = !isInsecure
		}
	}
	if verifies {
		guest.block().Cluster.MemberTLS.Insecure = false
	}
}

// hasKey reports whether the file has a key for a cluster, apart from the defaults.
func (d *decoder) hasKey(c *clusterAt, k memberKey) bool {
	return slices.ContainsFunc(c.levels, func(b *block) bool { return d.at(k.in(b).Addr().Interface()) != nil })
}

// checkGroup finds the keys of several services that do not fit together.
func (d *decoder) checkGroup(group []*clusterAt, owner *clusterAt) {
	var listing *clusterAt // the first one with members
	for _, c := range group {
		switch members, b := d.membersOf(c), &c.block().Cluster; {
		case len(members) > 0 && listing != nil && !slices.Equal(members, d.membersOf(listing)):
			d.problem(c.at, fmt.Sprintf("services %s and %s list different members for %s, but domains with one name are the same servers", quote(listing.Service), quote(c.Service), c.Key),
				fmt.Sprintf("another name for one of the domains, such as %s-%s; if they share the servers, members in only one of them", c.Service, c.Key.Domain))
		case c != owner && b.NoKeepAlive && b.MemberProtocol == balancer.MemberHTTP2:
			d.problem(c.at, fmt.Sprintf("with the keys of service %s, service %s has member_protocol h2, but member_keep_alive is false", quote(owner.Service), quote(c.Service)),
				"both keys in service "+quote(c.Service))
		case c == owner && b.Health.Type == balancer.CheckGRPC && b.Health.Port == 0 && b.MemberProtocol != balancer.MemberHTTP2:
			d.problem(c.at, fmt.Sprintf("service %s makes the health checks of %s, and type grpc needs HTTP/2", quote(c.Service), c.Key), "member_protocol: h2 there, or health.port, or another type")
		case len(members) > 0:
			listing = c
		}
	}
}

// memberKey is a key of a block that describes the members.
type memberKey struct {
	path  string
	index []int
}

func (k memberKey) in(b *block) reflect.Value { return reflect.ValueOf(b).Elem().FieldByIndex(k.index) }

// commonKeys returns the keys that cannot differ between the services of the same members.
func commonKeys() []memberKey {
	names := []string{"health", "member_capacity", "sharing", "require_signature"}
	for _, k := range keysOf(reflect.TypeFor[clusterScaling]()).keys() {
		names = append(names, k.name)
	}
	return keysBelow(names)
}

// keysBelow returns these keys of a block, and in place of a section all its keys.
func keysBelow(names []string) (list []memberKey) {
	var add func(prefix string, k *key)
	add = func(prefix string, k *key) {
		if !k.isSection() || k.index != nil && reflect.TypeFor[block]().FieldByIndex(k.index).Type.Kind() != reflect.Struct {
			list = append(list, memberKey{prefix + k.name, k.index})
			return
		}
		for _, inner := range k.keys() {
			add(prefix+k.name+".", inner)
		}
	}
	for _, k := range keysOf(reflect.TypeFor[block]()).keys() {
		if slices.Contains(names, k.name) {
			add("", k)
		}
	}
	return list
}

// shareKey gives all clusters the value that one of them has in place of the default.
func (d *decoder) shareKey(k memberKey, group []*clusterAt, defaults *block) {
	var source *clusterAt
	for _, c := range group {
		switch v := k.in(c.block()).Interface(); {
		case reflect.DeepEqual(v, k.in(defaults).Interface()) && !d.hasKey(c, k):
		case source == nil:
			source = c
		case !reflect.DeepEqual(v, k.in(source.block()).Interface()):
			d.problem(c.at, fmt.Sprintf("services %s and %s share the members of %s, but differ in %s", quote(source.Service), quote(c.Service), c.Key, quote(k.path)),
				"this key in only one of them; it counts for both")
		}
	}
	for _, c := range group {
		if source != nil {
			k.in(c.block()).Set(k.in(source.block()))
		}
	}
}

// keysUnlikePool returns those of keysFromOwner in which a guest differs from the definition of its domain.
func (c *Config) keysUnlikePool(guest *balancer.ClusterConfig) []string {
	own, pool := block{Cluster: *guest}, block{Cluster: c.Clusters[c.poolIndex(guest)]}
	return slices.DeleteFunc(keysFromOwner(), func(name string) bool {
		return !slices.ContainsFunc(keysBelow([]string{name}), func(k memberKey) bool { return !reflect.DeepEqual(k.in(&own).Interface(), k.in(&pool).Interface()) })
	})
}

func (c *Config) poolIndex(guest *balancer.ClusterConfig) int {
	return slices.IndexFunc(c.Clusters, func(other balancer.ClusterConfig) bool { return other.Key == guest.Key.Pool() })
}

// domainsWithOwnTenants returns those in which some guest has other tenants than the definition.
func (c *Config) domainsWithOwnTenants() map[string]bool {
	domains := map[string]bool{}
	for i := range c.Clusters {
		if cl := &c.Clusters[i]; cl.Key.IsGuest() && !c.hasTenantsOfPool(cl) {
			domains[cl.Key.Domain] = true
		}
	}
	return domains
}

// hasTenantsOfPool reports whether a guest has the tenants that the definition of its domain has.
func (c *Config) hasTenantsOfPool(guest *balancer.ClusterConfig) bool {
	i := c.poolIndex(guest)
	for i > 0 && c.Clusters[i-1].Service == c.Clusters[i].Service && c.Clusters[i-1].Key.Domain == guest.Key.Domain {
		i-- // the first sub-domain has the range of the printed domain
	}
	pool := &c.Clusters[i]
	return pool.TenantRanges.String() == guest.TenantRanges.String() && slices.Equal(pool.Tenants, guest.Tenants) && slices.Equal(pool.Plans, guest.Plans)
}
