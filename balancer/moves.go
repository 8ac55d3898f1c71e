package balancer

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"jetway/tenant"
)

// Move is a tenant that moves to another domain. New sessions begin in the new domain. Those of the
// old domain stay there until they end, or until the limit. A move ends when the limit is over and
// the configuration sends the tenant to the new domain, too.
//
// It begins when all connected peers know it. Until then, they only look for sessions in both domains.
type Move struct {
	Tenant   string    `json:"tenant"`
	ID       tenant.ID `json:"id"`
	Service  string    `json:"service,omitempty"` // empty: all that have the domain To
	From     string    `json:"from"`              // domain
	To       string    `json:"to"`                // domain
	Begun    bool      `json:"begun"`
	Since    time.Time `json:"since"`
	StayTill time.Time `json:"stay_until"` // until then, sessions stay in the old domain
	// After is the number of the last order for the tenant before this one, see orders.Place.Cutover.
	After int64 `json:"after,omitempty"`
}

// movesMax is the largest number of moves at the same time.
const movesMax = 1000

// activeMove is a Move as requests read it. It is immutable, except for counts.
type activeMove struct {
	Move
	counts *MoveCounts
}

// MoveCounts counts the requests of a tenant that moves, at this load balancer.
type MoveCounts struct {
	Old, New atomic.Uint64 // requests to the old and to the new domain
	OldAt    atomic.Int64  // when the last one went to the old domain
}

// MoveProgress is a Move with its counts.
type MoveProgress struct {
	Move
	Services []string // in which the tenant moves
	Old, New uint64
	OldAt    time.Time // zero: no request has gone to the old domain
}

// movesByTenant returns the moves of each tenant, the latest first.
func movesByTenant(moves map[string]*activeMove) map[tenant.ID][]*activeMove {
	all := map[tenant.ID][]*activeMove{}
	for _, m := range slices.SortedFunc(maps.Values(moves), latestFirst) {
		all[m.ID] = append(all[m.ID], m)
	}
	return all
}

func latestFirst(a, b *activeMove) int {
	return cmp.Or(b.Since.Compare(a.Since), cmp.Compare(a.Service, b.Service))
}

// target returns the cluster to which the move takes a host; nil: it does not concern the host.
func (m *Move) target(h *Host, f *tenant.Found) *Cluster {
	if m.Service != "" && m.Service != h.Service {
		return nil
	}
	return h.clusterOf(m.To, f)
}

// moveOf returns the move of a known tenant that concerns a host; nil: there is none.
func (t *Table) moveOf(h *Host, f *tenant.Found) *activeMove {
	for _, m := range t.moves[f.ID] {
		if m.target(h, f) != nil && !t.isVoid(&m.Move, h.Service) {
			return m
		}
	}
	return nil
}

// servicesOf returns the services that a move concerns, sorted.
func (t *Table) servicesOf(m *Move) (services []string) {
	for _, c := range t.clusters {
		if c.Config.Key.Domain == m.To && len(c.Config.Hosts) > 0 && (m.Service == "" || m.Service == c.Config.Service) {
			services = append(services, c.Config.Service)
		}
	}
	slices.Sort(services)
	return slices.Compact(services)
}

// AwaitMove waits until a move from OrderMove has begun, or ctx ends. It updates Begun, and returns how
// many peers know the move. With one of them, the move goes on if this load balancer fails.
func (r *Router) AwaitMove(ctx context.Context, m *Move) (peers int) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		m.Begun = slices.ContainsFunc(r.Table().moves[m.ID], func(now *activeMove) bool { return now.Service == m.Service && now.Begun })
		if m.Begun || ctx.Err() != nil {
			peers, _ = r.peersThatKnow(m)
			return peers
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// peersThatKnow returns how many connected peers know a move, and how many there are.
func (r *Router) peersThatKnow(m *Move) (know, connected int) {
	for _, p := range r.Shared.KnownMoves.OfPeers() {
		if p.ConnectedSince.IsZero() {
			continue
		}
		if connected++; p.Value[m.order()] {
			know++
		}
	}
	return know, connected
}

// order identifies a move in Shared.KnownMoves. A new order for the same tenant is another one.
func (m *Move) order() string { return fmt.Sprint(m.key(), " ", m.Since.UnixNano()) }

// key identifies a move in Shared.Moves. Peers of earlier releases ignore one with a service, and so
// never report that they know it.
func (m *Move) key() string { return strings.TrimSpace(fmt.Sprint(m.ID, " ", m.Service)) }

// setMoveLocked stores a move, here and on the peers. The caller rebuilds the table.
func (r *Router) setMoveLocked(m Move) {
	r.Shared.Moves.Put(m.encode())
	r.applyMoveLocked(m)
}

// deleteMoveLocked is the opposite of setMoveLocked.
func (r *Router) deleteMoveLocked(key string) {
	delete(r.moves, key)
	r.Shared.Moves.Delete(key)
}

// encode returns the key and the value in Shared.Moves.
func (m *Move) encode() (key, value string) {
	text, err := json.Marshal(m)
	if err != nil {
		panic("BUG: cannot encode a move: " + err.Error())
	}
	return m.key(), string(text)
}

func (r *Router) applyMoveLocked(m Move) {
	counts := &MoveCounts{}
	if old := r.moves[m.key()]; old != nil && old.From == m.From && old.To == m.To {
		counts = old.counts
	}
	r.moves[m.key()] = &activeMove{m, counts}
}

// RestoreMoves continues the moves that Moves returned before a restart.
func (r *Router) RestoreMoves(moves []Move) {
	for _, m := range moves[:min(len(moves), movesMax)] {
		key, value := m.encode()
		r.Shared.Moves.Restore(key, value, m.Since)
		r.applySharedMove(key)
	}
}

// Moves returns the current moves, the latest first. It ends those that are complete.
func (r *Router) Moves() (list []MoveProgress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range slices.SortedFunc(maps.Values(r.moves), latestFirst) {
		if r.isCompleteLocked(m) {
			r.deleteMoveLocked(m.key())
			r.rebuildLocked()
			continue
		}
		p := MoveProgress{Move: m.Move, Services: r.Table().servicesOf(&m.Move), Old: m.counts.Old.Load(), New: m.counts.New.Load()}
		if at := m.counts.OldAt.Load(); at > 0 {
			p.OldAt = time.Unix(0, at).UTC()
		}
		list = append(list, p)
	}
	return list
}

// isCompleteLocked reports whether no session can be in the old domain any more, and the
// configuration sends the tenant to the new one, or whether a cutover has replaced the move.
func (r *Router) isCompleteLocked(m *activeMove) bool {
	t, isOver := r.Table(), m.Begun && !time.Now().Before(m.StayTill)
	if !isOver && t.orders.Of([]byte(m.Tenant)) == nil {
		return false
	}
	found, isWhole := t.knownTenant(m.Tenant, m.ID)
	hasVoid := false
	for _, h := range t.hosts {
		next := m.target(h, &found)
		if next == nil || t.isVoid(&m.Move, h.Service) {
			hasVoid = hasVoid || next != nil
			continue
		}
		p, decides := t.placeOfCutover(h, &found)
		if !decides {
			p = t.lastingPlace(h, &found)
		}
		if !isOver || !isWhole || p.Cluster != next {
			return false
		}
	}
	return isOver || hasVoid
}

// applySharedMove applies a move that a peer has changed, or that was restored.
func (r *Router) applySharedMove(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	text, ok := r.Shared.Moves.Get(key)
	if !ok {
		if r.moves[key] != nil {
			delete(r.moves, key)
			r.rebuildLocked()
		}
		return
	}
	var m Move
	if json.Unmarshal([]byte(text), &m) == nil && m.key() == key && len(r.moves) < 2*movesMax {
		r.applyMoveLocked(m)
		r.rebuildLocked()
	}
}

// syncMoves tells the peers which moves this load balancer knows, and begins those that all connected
// peers know.
func (r *Router) syncMoves() {
	known, moves := map[string]bool{}, r.Table().moves
	for id, all := range moves {
		for _, m := range all {
			known[m.order()] = true
		}
		known[strconv.FormatInt(int64(id), 10)] = true // for peers that run an older version
	}
	r.Shared.KnownMoves.Publish(known)
	if len(moves) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.moves {
		if m.Begun {
			continue
		}
		if know, connected := r.peersThatKnow(&m.Move); know == connected {
			next := m.Move
			next.Begun = true
			r.setMoveLocked(next)
			r.rebuildLocked()
		}
	}
}

// IsMoving reports whether the tenant of a routed request moves to another domain. Then the cluster
// is that of the old domain. Look for the session there. If there is none, call FollowMove.
func (d *RoutingDecision) IsMoving() bool { return d.move != nil }

// PlacedBy returns what has decided the domain of a routed request.
func (d *RoutingDecision) PlacedBy() PlacedBy {
	if d.move != nil && d.move != d.Place.move {
		return ByMove
	}
	return d.Place.By
}

// MayStay reports whether sessions may still stay in the old domain.
func (d *RoutingDecision) MayStay(now int64) bool { return now < d.move.StayTill.UnixNano() }

// HasBegun reports whether new sessions begin in the new domain.
func (d *RoutingDecision) HasBegun() bool { return d.move.Begun }

// FollowMove changes the decision to the other domain of the move.
func (d *RoutingDecision) FollowMove(r *Request) RouteResult {
	to := d.move.To
	if d.Cluster.Config.Key.Domain == to {
		to = d.move.From
	}
	c := d.Host.clusterOf(to, &d.Tenant)
	result := d.useCluster(c, r)
	if d.Host.restricted && !c.allowsClient(r.Listener, r.Client) {
		return UnknownHost
	}
	return result
}

// CountMove counts a request of a moving tenant, after its domain is clear.
func (d *RoutingDecision) CountMove(now int64) {
	if d.move.counts == nil { // of a release
		return
	}
	if d.Cluster.Config.Key.Domain == d.move.To {
		d.move.counts.New.Add(1)
		return
	}
	d.move.counts.Old.Add(1)
	d.move.counts.OldAt.Store(now)
}
