package balancer

import (
	"slices"
	"strings"

	"jetway/balancer/session"
)

// A session names its member by domain and ID. A release ends when the operator moves the new members to the old
// domain, and these are still the same servers. So both domains accept each other's sessions, for the members that only
// they have. Both directions matter, because peers get the new configuration one after the other.

// formerCluster is one in which the members of a cluster can have been.
type formerCluster struct {
	ClusterID
	members []*Upstream // that it still has
}

// parseClusterID undoes ClusterID.String.
func parseClusterID(name string) ClusterID {
	domain, sub, _ := strings.CutLast(name, "/")
	return ClusterID{Domain: domain, SubDomain: sub}
}

// findFormer sets c.former and c.sourceDomain. The clusters of t must have their members.
func (c *Cluster) findFormer(t *Table, releases []*activeRelease) {
	own := c.Config.Key.Pool()
	pair := func(replaced, serving ClusterID) {
		other := formerCluster{ClusterID: serving}
		if own == serving {
			other.ClusterID = replaced
		} else if own != replaced {
			return
		}
		if pool := t.byKey[other.ClusterID]; pool != nil {
			other.members = pool.Upstreams
		}
		if !slices.ContainsFunc(c.former, func(f formerCluster) bool { return f.ClusterID == other.ClusterID }) {
			c.former = append(c.former, other)
		}
	}
	for _, a := range releases {
		r := a.whole
		for replaced, serving := range r.Former {
			pair(parseClusterID(replaced), parseClusterID(serving))
		}
		if serving, has := r.Former[own.String()]; has {
			c.sourceDomain = max(c.sourceDomain, parseClusterID(serving).Domain) // the same at all peers
		}
		if r.State == Finished && r.Former == nil { // by release 0.4.0
			pair(ClusterID{Domain: r.From, SubDomain: own.SubDomain}, ClusterID{Domain: r.To, SubDomain: own.SubDomain})
		}
	}
}

// indexFormerSessions lets the sessions that began in the former clusters of c find their members.
func (v *ListenerView) indexFormerSessions(c *Cluster) {
	a, x := &c.Config.Affinity, &v.sessionIndex
	if a.Mode == AffinitySource && c.sourceDomain != "" {
		for _, s := range v.slots {
			x.hashIDs = append(x.hashIDs, session.MemberID(c.sourceDomain, s.endpoint.Upstream.key.id))
		}
	}
	if x.members == nil {
		return
	}
	for _, former := range c.former {
		isStillThere := make(map[string]bool, len(former.members))
		for _, u := range former.members {
			isStillThere[u.key.id] = true
		}
		for i, s := range v.slots {
			if id := s.endpoint.Upstream.key.id; !isStillThere[id] {
				x.addAlias(session.MemberID(former.Domain, id), i)
			}
		}
		if a.Keyring != nil {
			x.formerKeyrings = append(x.formerKeyrings, a.Keyring.ForOtherCluster(former.String()))
		}
	}
}

// FormerKeyrings returns those of the clusters from which sessions can have come with their members. Such a session
// counts only if SessionEndpoint knows its member.
func (v *ListenerView) FormerKeyrings() []*session.ClusterKeyring {
	return v.sessionIndex.formerKeyrings
}

// hashID returns the number by which HashEndpoint knows the member with index i. Clients of AffinitySource have no
// session that could be renewed, so it stays that of the former domain.
func (v *ListenerView) hashID(i int) uint64 {
	if ids := v.sessionIndex.hashIDs; ids != nil {
		return ids[i]
	}
	return v.slots[i].endpoint.Upstream.sessionMemberID
}
