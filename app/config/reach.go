package config

import (
	"fmt"
	"slices"

	"jetway/balancer"
)

// reach is the members to which doors lead. A service can have thousands of rules and of domains, so all doors
// of an entrance that have the same route share one.
type reach struct {
	pools    []balancer.ClusterID
	clusters map[balancer.ClusterID]*balancer.ClusterConfig // the first one of each pool
	doors    map[string][]door                              // by the folder that members get
}

type reachKey struct {
	*entrance
	route string
}

func newReach(clusters ...*balancer.ClusterConfig) *reach {
	r := &reach{clusters: map[balancer.ClusterID]*balancer.ClusterConfig{}, doors: map[string][]door{}}
	r.add(clusters)
	return r
}

func (r *reach) add(clusters []*balancer.ClusterConfig) {
	for _, c := range clusters {
		if pool := c.Key.Pool(); c.HasDomain() && r.clusters[pool] == nil {
			r.pools, r.clusters[pool] = append(r.pools, pool), c
		}
	}
}

// common returns the pools that both have.
func (r *reach) common(other *reach) []balancer.ClusterID {
	if len(r.pools) > len(other.pools) {
		r, other = other, r
	}
	return slices.DeleteFunc(slices.Clone(r.pools), func(pool balancer.ClusterID) bool { return other.clusters[pool] == nil })
}

// reachOf returns the members to which a door leads.
func (all *entrances) reachOf(d door) *reach {
	key := reachKey{d.entrance, fmt.Sprintf("%#v %s", d.rule.Route.Portions(), d.rule.Route.SubDomain)}
	if r := all.reaches[key]; r != nil {
		return r
	}
	r := newReach()
	var left *balancer.ClusterConfig // all of its requests go to other domains, and so do those of clusters like it
	for _, c := range d.clusters {
		if left != nil && c.Service == left.Service && slices.Equal(c.Hosts, left.Hosts) && c.TenantRanges.HasWildcard() == left.TenantRanges.HasWildcard() {
			continue
		}
		targets := all.targets(c, d.rule.Rule)
		if r.add(targets); !slices.ContainsFunc(targets, func(to *balancer.ClusterConfig) bool { return to.Key.Domain == c.Key.Domain }) {
			left = c
		}
	}
	all.reaches[key] = r
	return r
}

// addDoor lets meeting find a door.
func (all *entrances) addDoor(d door) {
	r, folder := all.reachOf(d), d.memberFolder()
	if len(r.doors) == 0 {
		for _, pool := range r.pools {
			all.withDoors[pool] = append(all.withDoors[pool], r)
		}
	}
	r.doors[folder] = append(r.doors[folder], d)
}

// meeting returns those with doors that have members of r, which can be of another configuration.
func (all *entrances) meeting(r *reach) []*reach {
	list, isKnown := all.meetings[r]
	if isKnown {
		return list
	}
	seen := map[*reach]bool{}
	for _, pool := range r.pools {
		for _, other := range all.withDoors[pool] {
			if !seen[other] {
				seen[other], list = true, append(list, other)
			}
		}
	}
	all.meetings[r] = list
	return list
}
