package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/hashicorp/serf/serf"
	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/announce"
)

const (
	lostMemberTTL  = time.Hour // how long operators see a lost member
	lostMembersMax = 100       // members can come with new names all the time
)

// memberBuilder turns the nodes of a gossip pool into a list of members. Only
// one goroutine at a time may use it.
type memberBuilder struct {
	self        string
	policy      announce.Policy
	failedGrace time.Duration // how long a failed member stays
	log         zerolog.Logger
	limiter     discovery.LogLimiter
	round       uint64
	nodes       map[string]*nodeState      // by node name
	lost        []lostNode                 // the newest last
	ending      []announce.EndingSignature // already logged
}

// nodeState is the last known state of a node that announced a member.
type nodeState struct {
	announcement announce.Node
	addr         netip.AddrPort     // its gossip address
	id           discovery.MemberID // of its last valid announcement
	firstRound   uint64             // the round in which it first appeared at this address with this ID
	failedAt     time.Time          // when gossip lost it; zero: alive
	excluded     bool               // failed for too long, or replaced by another node: no member until it is alive again
}

// lostNode is the member of a node that did not come back in time.
type lostNode struct {
	discovery.LostMember
	node string
}

func (k *nodeState) node() discovery.Node {
	return discovery.Node{Name: announce.Clip(k.announcement.Name), Address: k.addr.String()}
}

func newMemberBuilder(self string, p announce.Policy, log zerolog.Logger) *memberBuilder {
	return &memberBuilder{self: self, policy: p, failedGrace: failedGraceDefault, log: log, nodes: map[string]*nodeState{}}
}

// candidate is a member with a valid announcement.
type candidate struct {
	member balancer.Member
	node   *nodeState
}

// build returns what the nodes announce.
//
// reliable says whether this node can trust its own view of the gossip pool. If
// not, for example after this process was paused, missing nodes do not time
// out.
func (r *memberBuilder) build(nodes []serf.Member, now time.Time, reliable bool) discovery.Found {
	r.round++
	found := discovery.Found{Peers: r.peers(nodes)}
	if v := r.policy.Verifier; v != nil {
		found.DomainKeys = v.Keys
	}
	reject := func(k *nodeState, reason string) {
		found.Rejected = append(found.Rejected, discovery.Rejection{Node: k.node(), Reason: reason})
	}
	r.updateNodes(nodes, now, reliable, reject)
	var candidates []candidate
	failed := 0
	for name, k := range r.nodes {
		k.announcement.Now = now
		m, err := announce.ParseTags(k.announcement, r.policy)
		if err != nil {
			if !errors.Is(err, announce.ErrNotMember) {
				reject(k, err.Error())
			}
			if !k.failedAt.IsZero() {
				delete(r.nodes, name) // it needs a new announcement to become a member again
			}
			continue
		}
		if id := discovery.IDOf(&m); id != k.id {
			k.id, k.firstRound = id, r.round
		}
		if k.excluded {
			continue
		}
		m.Suspect = !k.failedAt.IsZero()
		if m.Suspect {
			failed++
		}
		candidates = append(candidates, candidate{m, k})
	}
	// If a few members fail, they are down: drop them after the grace period.
	// If more than half of them fail at once, this node is probably cut off.
	// Then keep them all; requests and health checks find out which ones work.
	if 2*failed <= len(candidates) {
		candidates = slices.DeleteFunc(candidates, func(c candidate) bool {
			c.node.excluded = c.member.Suspect && now.Sub(c.node.failedAt) >= r.failedGrace
			if c.node.excluded {
				r.lost = append(r.lost, lostNode{discovery.LostMember{Member: c.member, Since: c.node.failedAt}, c.node.announcement.Name})
			}
			return c.node.excluded
		})
	}
	candidates = dropReplaced(candidates)
	// Of two members with the same ID, the first one is used: a signed one, because
	// anybody can name another sub-domain; or the one that appeared first or, if both
	// appeared together, the one with the lower gossip address.
	sort.Slice(candidates, func(i, j int) bool {
		if signed := candidates[i].member.Signed; signed != candidates[j].member.Signed {
			return signed
		}
		a, b := candidates[i].node, candidates[j].node
		return cmp.Or(cmp.Compare(a.firstRound, b.firstRound), a.addr.Compare(b.addr), strings.Compare(a.announcement.Name, b.announcement.Name)) < 0
	})
	for i, c := range candidates {
		if i >= announce.NodesMax {
			reject(c.node, fmt.Sprintf("the gossip pool has more than %d members", announce.NodesMax))
			continue
		}
		found.Members = append(found.Members, c.member)
		found.Nodes = append(found.Nodes, c.node.node())
		found.Announced = append(found.Announced, c.node.announcement)
	}
	found.Lost = r.currentLost(found.Members, now)
	found.Warnings = r.checkSignatures(now)
	return found
}

// peers returns the addresses at which other load balancers of this installation
// accept peers.
func (r *memberBuilder) peers(nodes []serf.Member) (addresses []string) {
	for _, n := range nodes {
		if !r.isPeer(&n) {
			continue
		}
		a, err := netip.ParseAddrPort(n.Tags[announce.TagStandby])
		if err == nil && a.Port() != 0 && !a.Addr().IsUnspecified() && !a.Addr().IsMulticast() && a.Addr().Zone() == "" {
			addresses = append(addresses, a.String())
		}
	}
	slices.Sort(addresses)
	return addresses[:min(len(addresses), announce.PeersMax)]
}

// isPeer reports whether a node is another load balancer of this installation that is alive and accepts peers.
func (r *memberBuilder) isPeer(n *serf.Member) bool {
	return n.Name != r.self && n.Status == serf.StatusAlive && n.Tags[announce.TagRole] == announce.RoleBalancer &&
		n.Tags[announce.TagInstallation] == r.policy.Installation && n.Tags[announce.TagStandby] != ""
}

// peerNodes returns the names of the nodes that are peers.
func (r *memberBuilder) peerNodes(nodes []serf.Member) (names []string) {
	for _, n := range nodes {
		if r.isPeer(&n) {
			names = append(names, n.Name)
		}
	}
	return names
}

// updateNodes applies the current state of the nodes in the gossip pool.
func (r *memberBuilder) updateNodes(nodes []serf.Member, now time.Time, reliable bool, reject func(k *nodeState, reason string)) {
	listed := make(map[string]bool, len(nodes))
	for _, n := range nodes {
		if n.Name == r.self {
			continue
		}
		listed[n.Name] = true
		alive := n.Status == serf.StatusAlive
		if n.Status != serf.StatusFailed {
			r.lost = slices.DeleteFunc(r.lost, func(l lostNode) bool { return l.node == n.Name })
		}
		if !alive && n.Status != serf.StatusFailed {
			delete(r.nodes, n.Name) // it left properly
			continue
		}
		addr := gossipAddress(n)
		k := r.nodes[n.Name]
		if k == nil || alive && k.addr != addr {
			if k == nil && len(r.nodes) >= 2*announce.NodesMax {
				continue // far more than build accepts
			}
			k = &nodeState{addr: addr}
		}
		k.announcement = announce.Node{Name: n.Name, Addr: addr.Addr(), Tags: n.Tags}
		if n.Tags[announce.TagRole] == announce.RoleBalancer && n.Tags[announce.TagInstallation] != r.policy.Installation {
			reject(k, fmt.Sprintf("it is a load balancer of installation %q, but this one belongs to %q", announce.Clip(n.Tags[announce.TagInstallation]), r.policy.Installation))
		}
		if !announce.AnnouncesMember(n.Tags) {
			delete(r.nodes, n.Name)
			continue
		}
		r.nodes[n.Name] = k
		if alive {
			k.failedAt, k.excluded = time.Time{}, false
		} else if k.failedAt.IsZero() || !reliable {
			k.failedAt = now
		}
	}
	for name, k := range r.nodes {
		switch {
		case listed[name]:
		case k.excluded:
			delete(r.nodes, name) // gossip has forgotten it too
		case k.failedAt.IsZero() || !reliable:
			k.failedAt = now
		}
	}
}

// dropReplaced drops the failed members whose ID or address a live one has. Only a signed one replaces a signed one.
func dropReplaced(candidates []candidate) []candidate {
	return dropReplacedAmong(dropReplacedAmong(candidates, true), false)
}

// dropReplacedAmong is dropReplaced for the members that are signed, or for the others.
func dropReplacedAmong(candidates []candidate, signed bool) []candidate {
	type address struct {
		host string
		port uint16
	}
	ids, addresses := map[discovery.MemberID]bool{}, map[address]bool{}
	for _, c := range candidates {
		if c.member.Suspect || signed && !c.member.Signed {
			continue
		}
		ids[discovery.IDOf(&c.member)] = true
		for _, port := range announce.MemberPorts(&c.member) {
			addresses[address{c.member.Host, port}] = true
		}
	}
	return slices.DeleteFunc(candidates, func(c candidate) bool {
		c.node.excluded = c.member.Suspect && c.member.Signed == signed && (ids[discovery.IDOf(&c.member)] ||
			slices.ContainsFunc(announce.MemberPorts(&c.member), func(port uint16) bool { return addresses[address{c.member.Host, port}] }))
		return c.node.excluded
	})
}

// currentLost returns the lost members that are neither replaced nor too old.
func (r *memberBuilder) currentLost(members []balancer.Member, now time.Time) (list []discovery.LostMember) {
	r.lost = slices.DeleteFunc(r.lost, func(l lostNode) bool {
		ports := announce.MemberPorts(&l.Member)
		return now.Sub(l.Since) >= lostMemberTTL || slices.ContainsFunc(members, func(m balancer.Member) bool {
			return discovery.IDOf(&m) == discovery.IDOf(&l.Member) || !m.Suspect && m.Host == l.Member.Host &&
				slices.ContainsFunc(announce.MemberPorts(&m), func(p uint16) bool { return slices.Contains(ports, p) })
		})
	})
	r.lost = r.lost[max(0, len(r.lost)-lostMembersMax):]
	for _, l := range r.lost {
		list = append(list, l.LostMember)
	}
	slices.SortStableFunc(list, func(a, b discovery.LostMember) int { return discovery.CompareMembers(a.Member, b.Member) })
	return list
}

// checkSignatures returns a warning if signatures of members should have been renewed. It
// logs each of them once.
func (r *memberBuilder) checkSignatures(now time.Time) []string {
	v := r.policy.Verifier
	if v == nil {
		return nil
	}
	ending := v.EndingSoon
	v.EndingSoon = nil
	slices.SortStableFunc(ending, func(a, b announce.EndingSignature) int {
		return cmp.Or(a.Ends.Compare(b.Ends), strings.Compare(a.Node, b.Node))
	})
	for _, s := range ending {
		if slices.Contains(r.ending, s) {
			continue
		}
		if ok, dropped := r.limiter.Allow(now); ok {
			r.log.Warn().Str("node", s.Node).Time("ends", s.Ends).Int("suppressed_lines", dropped).
				Msg("the signature of a member ends soon; the member gets no requests after that; sign it again with jetway sign")
		}
	}
	r.ending = ending
	if len(ending) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the signatures of %d members end soon, that of %q at %s; they get no requests after that; sign them again with jetway sign",
		len(ending), ending[0].Node, ending[0].Ends.UTC().Format(time.RFC3339))}
}

func gossipAddress(n serf.Member) netip.AddrPort {
	a, _ := netip.AddrFromSlice(n.Addr)
	return netip.AddrPortFrom(a.Unmap(), n.Port)
}
