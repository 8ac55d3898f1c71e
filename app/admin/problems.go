package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"jetway/balancer"
)

// Problem is something that an operator should solve now.
type Problem struct {
	Text    string `json:"text"`
	Command string `json:"command"` // shows more
	// The cluster, if the problem is that of a single one.
	Domain    string `json:"domain,omitempty"`
	SubDomain string `json:"sub_domain,omitempty"`
	Tenant    string `json:"tenant,omitempty"` // that suffers
}

const (
	problemNamesMax  = 5                // named in one problem
	gossipProblemAge = 10 * time.Minute // older ones are history

	// filesWait is the consequence of a configuration that is not applied: a reload changes all or nothing.
	filesWait = "renewed certificate files and changes of the tenants file wait too"
)

// problems returns what is wrong now, the worst first. v is complete except for
// its problems. unavailable are members whose requests go to others. ofClusters are
// problems that are known already.
func problems(v *Overview, tenants *TenantsOverview, unavailable []string, now time.Time, ofClusters ...Problem) []Problem {
	list := []Problem{}
	add := func(command, format string, args ...any) {
		list = append(list, Problem{Text: fmt.Sprintf(format, args...), Command: command})
	}
	if h := v.Standby; h != nil && h.ActiveKnown {
		switch {
		case len(h.AddressHolders) > 1:
			add("jetway peers", "%d load balancers hold the virtual address: %s", len(h.AddressHolders), strings.Join(h.AddressHolders, ", "))
		case len(h.AddressHolders) == 0 && len(h.DisconnectedPeers) == 0:
			add("jetway peers", "no load balancer holds the virtual address; check keepalived")
		case len(h.AddressHolders) == 0:
			add("jetway peers", "no connected load balancer holds the virtual address")
		}
	}
	var empty []string
	for _, c := range v.Clusters {
		if hasNoMemberUp(&c) {
			empty = append(empty, balancer.ClusterID{Domain: c.Domain, SubDomain: c.SubDomain}.String())
		}
	}
	elsewhere, unreachable := "", []string{}
	for _, site := range v.Sites {
		switch {
		case site.State == balancer.SiteUnreachable:
			unreachable = append(unreachable, site.Name)
		case site.State == balancer.StateUp && !site.Own:
			elsewhere = "; requests go to site " + site.Name
		}
	}
	if len(empty) > 0 {
		add("jetway members", "no member is up in %s%s", nameSome(empty), elsewhere)
	}
	if len(unreachable) > 0 {
		add("jetway members", "no load balancer of site %s is reachable", nameSome(unreachable))
	}
	if n := len(v.LostMembers); n > 0 {
		add("jetway members", "%d of %d members lost: %s", n, v.MemberCount, nameSome(v.LostMembers))
	}
	if n := len(unavailable); n > 0 {
		add("jetway members", "%d of %d members unavailable: %s", n, v.MemberCount, nameSome(unavailable))
	}
	if !tenants.DirectoryUp {
		add("jetway tenants top", "the tenant directory is unavailable, only cached tenants are served: %s", tenants.LastError)
	}
	if tenants.Incomplete {
		add("jetway tenants top", "many tenants are missing from the tenant directory; Jetway keeps the cached ones")
	}
	for _, f := range tenants.Floods {
		others := "no other tenant waits"
		if f.Others > 0 {
			others = fmt.Sprintf("other tenants wait with %d, and go first", f.Others)
		}
		add("jetway tenants top", "%s floods %s; %s; %s", f.Tenant, f.Domain, f.Effect(), others)
	}
	list = append(list, ofClusters...) // after what may be their cause
	if g := v.Gossip; g != nil {
		switch {
		case g.Address == "":
			add("jetway events", "gossip is down, Jetway uses the last known members: %s", g.LastError)
		case g.LastError != "":
			add("jetway events", "gossip has a problem: %s", g.LastError)
		case now.Sub(g.LastProblemTime) < gossipProblemAge:
			add("jetway events", "gossip had a problem %s ago: %s", now.Sub(g.LastProblemTime).Round(time.Second), g.LastProblem)
		}
	}
	if h := v.Standby; h != nil {
		if h.PeerWithSameName != "" {
			add("jetway peers", "the load balancer at %s is also called %s; give each one its own loadbalancer.name and run jetway upgrade on it", h.PeerWithSameName, v.Name)
		}
		if len(h.DisconnectedPeers) > 0 {
			add("jetway peers", "not connected to %s", strings.Join(h.DisconnectedPeers, ", "))
		}
		if !h.Warm {
			add("jetway peers", "this load balancer is cold (it has no full copy of its peers' state): %s", h.ColdReason)
		}
	}
	if len(v.PeersWithOtherConfig) > 0 {
		add("jetway peers", "peers have another configuration")
	}
	switch keys := v.LastReload.KeysNeedingRestart; {
	case len(keys) > 0:
		add("jetway upgrade --help", "the changed configuration needs a new process because of %s; until then, Jetway uses the previous one", strings.Join(keys, ", "))
	case !v.LastReload.OK:
		reason, _, _ := strings.Cut(v.LastReload.Error, "\n")
		add("jetway reload --dry-run", "the configuration file was not loaded, and Jetway uses the previous one: %s", reason)
	}
	if w := v.LastReload.PendingChange; w != "" {
		add("jetway check --against live", "the changed configuration is not in use yet, because %s; if this is right, run jetway reload", w)
	}
	if !v.LastReload.OK || v.LastReload.PendingChange != "" {
		list[len(list)-1].Text += "; " + filesWait
	}
	return list
}

// hasNoMemberUp is false for an elastic cluster, which starts a member when it needs one.
func hasNoMemberUp(c *ClusterView) bool {
	return c.MembersUp == 0 && !c.Elastic && !strings.HasPrefix(c.Domain, balancer.SiteDomain)
}

// unavailableMembers returns the members that get no requests because something is
// wrong with them, with their state. It leaves out clusters without any member that
// is up, because those are a separate problem.
func unavailableMembers(t *balancer.Table, now int64) (names []string) {
	for _, c := range t.Clusters() {
		if up := c.HealthyMembers(now); up == 0 || up == len(c.Upstreams) {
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
