package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/discovery/gossip"
	"jetway/internal/problem"
	"jetway/tenant"
)

const (
	problemNamesMax  = 5                // named in one problem
	gossipProblemAge = 10 * time.Minute // older ones are history

	// filesWait is the consequence of a configuration that is not applied: a reload changes all or nothing.
	filesWait = "renewed certificate files and changes of the tenants file wait too"
)

// problems returns what is wrong now, the worst first. v is complete except for
// its problems. unavailable are members whose requests go to others. ofClusters are
// problems that are known already.
func problems(v *Overview, tenants *TenantsOverview, unavailable []string, now time.Time, ofClusters ...problem.Problem) []problem.Problem {
	return nonNil(slices.Concat(addressProblems(v.Standby), memberProblems(v, unavailable), tenantProblems(tenants),
		ofClusters, // after what may be their cause
		gossipProblems(v.Gossip, now), peerProblems(v), reloadProblems(&v.LastReload)))
}

// allSee sets the command of all problems.
func allSee(command string, list ...problem.Problem) []problem.Problem {
	for i := range list {
		list[i].Command = command
	}
	return list
}

func addressProblems(h *Health) []problem.Problem {
	var p problem.Problem
	switch {
	case h == nil || !h.ActiveKnown || len(h.AddressHolders) == 1:
		return nil
	case len(h.AddressHolders) > 1:
		p = problem.AddressConflict.Sayf("%d load balancers hold the virtual address", len(h.AddressHolders)).Because(strings.Join(h.AddressHolders, ", "))
	case len(h.DisconnectedPeers) == 0:
		p = problem.AddressNotHeld.Say("no load balancer holds the virtual address").And("check keepalived")
	default:
		p = problem.AddressNotHeld.Say("no connected load balancer holds the virtual address")
	}
	return allSee("jetway peers", p)
}

func memberProblems(v *Overview, unavailable []string) (list []problem.Problem) {
	var empty, unreachable []string
	var last balancer.ClusterID
	for _, c := range v.Clusters {
		if hasNoMemberUp(&c) {
			last = balancer.ClusterID{Domain: c.Domain, SubDomain: c.SubDomain}
			empty = append(empty, last.String())
		}
	}
	elsewhere := ""
	for _, site := range v.Sites {
		switch {
		case site.State == balancer.SiteUnreachable:
			unreachable = append(unreachable, site.Name)
		case site.State == balancer.StateUp && !site.Own:
			elsewhere = site.Name
		}
	}
	if len(empty) > 0 {
		p := problem.NoMemberUp.Say("no member is up in " + nameSome(empty))
		if elsewhere != "" {
			p = p.And("requests go to site " + elsewhere)
		}
		if len(empty) == 1 {
			p = p.OfCluster(last.Domain, last.SubDomain)
		}
		list = append(list, p)
	}
	if len(unreachable) > 0 {
		list = append(list, problem.SiteUnreachable.Sayf("no load balancer of site %s is reachable", nameSome(unreachable)))
	}
	if n := len(v.LostMembers); n > 0 {
		list = append(list, problem.MembersLost.Sayf("%d of %d members lost", n, v.MemberCount).Because(nameSome(v.LostMembers)))
	}
	if n := len(unavailable); n > 0 {
		list = append(list, problem.MembersUnavailable.Sayf("%d of %d members unavailable", n, v.MemberCount).Because(nameSome(unavailable)))
	}
	return allSee("jetway members", list...)
}

func tenantProblems(tenants *TenantsOverview) (list []problem.Problem) {
	if !tenants.DirectoryUp {
		list = append(list, because(problem.DirectoryUnavailable.Say("the tenant directory is unavailable, only cached tenants are served"), tenants.LastError))
	}
	if tenants.Incomplete {
		list = append(list, problem.DirectoryIncomplete.Say("many tenants are missing from the tenant directory").And("Jetway keeps the cached ones"))
	}
	for _, f := range tenants.Floods {
		others := "no other tenant waits"
		if f.Others > 0 {
			others = fmt.Sprintf("other tenants wait with %d, and go first", f.Others)
		}
		p := problem.Flood.Sayf("%s floods %s", f.Tenant, f.Domain).And(f.Effect()).And(others).OfCluster(f.Domain, f.SubDomain)
		if tenant.ValidName(f.Tenant) { // otherwise it is hidden, or there is none
			p = p.OfTenant(f.Tenant)
		}
		list = append(list, p)
	}
	return allSee("jetway tenants top", list...)
}

func gossipProblems(g *gossip.GossipStatus, now time.Time) []problem.Problem {
	var p problem.Problem
	switch {
	case g == nil:
		return nil
	case g.Address == "":
		p = because(problem.GossipDown.Say("gossip is down, Jetway uses the last known members"), g.LastError)
	case g.LastError != "":
		p = because(problem.GossipTrouble.Say("gossip has a problem"), g.LastError)
	case now.Sub(g.LastProblemTime) < gossipProblemAge:
		p = because(problem.GossipTrouble.Sayf("gossip had a problem %s ago", now.Sub(g.LastProblemTime).Round(time.Second)), g.LastProblem)
	default:
		return nil
	}
	return allSee("jetway events", p)
}

func peerProblems(v *Overview) (list []problem.Problem) {
	if h := v.Standby; h != nil {
		if h.PeerWithSameName != "" {
			list = append(list, problem.PeerSameName.Sayf("the load balancer at %s is also called %s", h.PeerWithSameName, v.Name).
				And("give each one its own loadbalancer.name and run jetway upgrade on it"))
		}
		if len(h.DisconnectedPeers) > 0 {
			list = append(list, problem.PeerDisconnected.Say("not connected to "+strings.Join(h.DisconnectedPeers, ", ")))
		}
		if !h.Warm {
			list = append(list, problem.Cold.Say("this load balancer is cold (it has no full copy of its peers' state)").Because(h.ColdReason))
		}
	}
	if len(v.PeersWithOtherConfig) > 0 {
		list = append(list, problem.ConfigDiffers.Say("peers have another configuration"))
	}
	return allSee("jetway peers", list...)
}

func reloadProblems(last *Reload) (list []problem.Problem) {
	switch keys := last.KeysNeedingRestart; {
	case len(keys) > 0:
		list = allSee("jetway upgrade --help", problem.ConfigNeedsUpgrade.Say("the changed configuration needs a new process because of "+strings.Join(keys, ", ")).
			And("until then, Jetway uses the previous one"))
	case !last.OK:
		reason, _, _ := strings.Cut(last.Error, "\n")
		list = allSee("jetway reload --dry-run", because(problem.ConfigNotLoaded.Say("the configuration file was not loaded, and Jetway uses the previous one"), reason))
	}
	if why := last.PendingChange; why != "" {
		list = append(list, problem.ConfigWaits.Say("the changed configuration is not in use yet, because "+why).
			And("if this is right, run jetway reload").See("jetway check --against live"))
	}
	if !last.OK || last.PendingChange != "" {
		list[len(list)-1] = list[len(list)-1].And(filesWait)
	}
	return list
}

// hasNoMemberUp is false for an elastic cluster, which starts a member when it needs one.
func hasNoMemberUp(c *ClusterView) bool {
	return c.MembersUp == 0 && (!c.Elastic || c.startsNone) && !strings.HasPrefix(c.Domain, balancer.SiteDomain)
}

// unavailableMembers returns the members that get no requests because something is
// wrong with them, with their state. It leaves out clusters without any member that
// is up, because those are a separate problem, unless they are elastic.
func unavailableMembers(t *balancer.Table, now int64) (names []string) {
	for _, c := range t.Clusters() {
		if up := c.HealthyMembers(now); up == 0 && (!c.Config.Elastic || c.Config.StartsNone) || up == len(c.Upstreams) {
			continue
		}
		for _, u := range c.Upstreams {
			switch s := u.Status(now); s.State {
			case balancer.StateEjected, balancer.StateDown, balancer.StateSuspect:
				names = append(names, s.Member.Domain+"/"+s.Member.ID+" is "+s.State)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names) // a member can belong to several clusters
}

// nameSome joins names and leaves out those beyond problemNamesMax.
func nameSome(names []string) string {
	if n := len(names); n > problemNamesMax {
		names = append(slices.Clone(names[:problemNamesMax]), fmt.Sprintf("and %d more", n-problemNamesMax))
	}
	return strings.Join(names, ", ")
}
