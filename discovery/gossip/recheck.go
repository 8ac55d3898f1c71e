package gossip

import (
	"slices"
	"time"

	"jetway/discovery"
	"jetway/discovery/announce"
)

// Recheck returns a list without the members that would be rejected now. It can be from before a reload, or from the process
// that this one has replaced.
func (g *Gossip) Recheck(old discovery.Found) discovery.Found {
	g.building.Lock()
	defer g.building.Unlock()
	verifier := g.builder.policy.Verifier
	verifier.Keys = g.changeable.Load().domainKeys
	defer func() { verifier.EndingSoon = nil }() // the next list warns of them
	f, now := old, time.Now()
	f.Members, f.Nodes, f.Announced, f.Rejected = nil, nil, nil, slices.Clone(old.Rejected)
	f.DomainKeys = verifier.Keys
	for i, m := range old.Members {
		var a announce.Node
		if i < len(old.Announced) {
			a = old.Announced[i]
		}
		node := discovery.Node{Name: m.ID, Address: m.Host}
		if i < len(old.Nodes) {
			node = old.Nodes[i]
		}
		a.Now = now
		checked, err := announce.ParseMemberTags(a, g.builder.policy)
		if m.Signed = checked.Signed; err != nil {
			f.Rejected = append(f.Rejected, discovery.Rejection{Node: node, Reason: err.Error()})
			continue
		}
		f.Members, f.Nodes, f.Announced = append(f.Members, m), append(f.Nodes, node), append(f.Announced, a)
	}
	return f
}
