package diff

import (
	"cmp"
	"fmt"
	"slices"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/balancer"
)

func (d *Changes) compareMembers(before, after *Side) {
	were, are := staticMembers(before), staticMembers(after)
	for _, m := range before.cfg.StaticMembers {
		if !are[[2]string{m.Domain, m.ID}] {
			d.MemberChanges = append(d.MemberChanges, fmt.Sprintf("%s/%s is removed", m.Domain, m.ID))
			d.addBrokenSessions(admin.SessionGroup{Domain: m.Domain, Members: []string{m.ID}}, "sessions of member %s/%s, which is removed", m.Domain, m.ID)
		}
	}
	for _, m := range after.cfg.StaticMembers {
		if !were[[2]string{m.Domain, m.ID}] {
			d.MemberChanges = append(d.MemberChanges, fmt.Sprintf("%s/%s is new", m.Domain, m.ID))
		}
	}
}

func staticMembers(s *Side) map[[2]string]bool {
	all := map[[2]string]bool{}
	for _, m := range s.cfg.StaticMembers {
		all[[2]string{m.Domain, m.ID}] = true
	}
	return all
}

func clustersByKey(c *config.Config) map[balancer.ClusterID]*balancer.ClusterConfig {
	all := map[balancer.ClusterID]*balancer.ClusterConfig{}
	for i := range c.Clusters {
		all[c.Clusters[i].Key] = &c.Clusters[i]
	}
	return all
}

// losesSharedKey reports whether the secret goes from which the key of sessions is derived.
func losesSharedKey(before, after *config.Config) bool {
	if before.Proxy.SiteLink != nil {
		return after.Proxy.SiteLink == nil
	}
	return before.Standby != nil && before.Standby.KeyFile != "" && (after.Standby == nil || after.Standby.KeyFile == "")
}

// compareSessions finds the sessions that break.
func (d *Changes) compareSessions(before, after *Side) {
	clusters := clustersByKey(after.cfg)
	for i := range before.cfg.Clusters {
		b := &before.cfg.Clusters[i]
		if !b.Affinity.Enabled() || !b.HasDomain() {
			continue
		}
		all := admin.SessionGroup{Domain: b.Key.Domain, SubDomain: b.Key.SubDomain}
		if b.Affinity.Mode != balancer.AffinityLearn {
			all.Domain = "" // they cannot be counted
		}
		next := cmp.Or(clusters[b.Key.For(b.Service)], clusters[b.Key.Pool()])
		if next == nil && !b.Key.IsGuest() {
			d.addBrokenSessions(all, "all sessions of %s, which is removed", b.Key)
		}
		if next == nil || b.Key.IsGuest() && next.Service != b.Service {
			continue
		}
		x, y := &b.Affinity, &next.Affinity
		switch {
		case x.Mode != y.Mode:
			d.addBrokenSessions(all, "all sessions of %s: affinity.mode changes from %s to %s", b.Key, x.Mode, y.Mode)
		case x.KeyFile != y.KeyFile:
			d.addBrokenSessions(all, "all sessions of %s, unless the new key_file also contains the key of an earlier key_file", b.Key)
		case x.KeyFile == "" && (x.Mode == balancer.AffinityCookie || x.Mode == balancer.AffinityLearn) && losesSharedKey(before.cfg, after.cfg):
			d.addBrokenSessions(all, "all sessions of %s: their key came from that of the peers or sites", b.Key)
		case x.Mode == balancer.AffinityCookie && x.Cookie.Name != y.Cookie.Name:
			d.addBrokenSessions(all, "all sessions of %s: the name of the cookie changes", b.Key)
		case (x.Mode == balancer.AffinityLearn || x.Mode == balancer.AffinityRoute) && !isSubset(x.Cookies, y.Cookies):
			d.addBrokenSessions(all, "some sessions of %s: one of its session cookies is not used any more", b.Key)
		}
	}
	if d.MovedTenants == 1 {
		d.SessionsThatBreak = append(d.SessionsThatBreak, "sessions of the tenant that moves, for the hosts in question")
	} else if d.MovedTenants > 1 {
		d.SessionsThatBreak = append(d.SessionsThatBreak, fmt.Sprintf("sessions of the %d tenants that move, for the hosts in question", d.MovedTenants))
	}
	d.addBrokenTenantSessions(before)
}

func isSubset(a, b []string) bool {
	return !slices.ContainsFunc(a, func(s string) bool { return !slices.Contains(b, s) })
}
