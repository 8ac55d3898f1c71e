package balancer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"jetway/tenant"
)

// Move is a tenant that moves to another domain. New sessions begin in the new domain. Those of the
// old domain stay there until they end, or until the limit. A move ends when the limit is over or
// the old domain is gone, and the configuration sends the tenant to the new domain, too.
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

// moveSet has the moves for all Tables, so that a change costs the same however many there are.
type moveSet struct {
	byTenant sync.Map // from the ID to a list that never changes, the latest move first
	tenants  atomic.Int64
	renamed  atomic.Pointer[map[tenant.ID]string] // see FindRenamedMovers
	scanFrom atomic.Int64                         // when that may read the directory again, in Unix nanoseconds
}

func (s *moveSet) isEmpty() bool { return s.tenants.Load() == 0 }

func (s *moveSet) of(id tenant.ID) []*activeMove {
	if s.isEmpty() {
		return nil
	}
	v, _ := s.byTenant.Load(id)
	list, _ := v.([]*activeMove)
	return list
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
	for _, m := range t.moves.of(f.ID) {
		if m.target(h, f) != nil && !t.isVoid(&m.Move, h) {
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

// Key identifies a move. A tenant has one for all services, or one for each.
func (m *Move) Key() string { return strings.TrimSpace(fmt.Sprint(m.ID, " ", m.Service)) }

// MoveKeysOf returns the keys of the moves of a tenant.
func (r *Router) MoveKeysOf(id tenant.ID) (keys []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.moves.of(id) {
		keys = append(keys, m.Key())
	}
	return keys
}

// SetMove begins or changes a move, or ends the one with its key.
func (r *Router) SetMove(m Move, on bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old, next := r.moves.of(m.ID), &activeMove{m, &MoveCounts{}}
	var list []*activeMove
	for _, other := range old {
		if other.Service != m.Service {
			list = append(list, other)
		} else if other.From == m.From && other.To == m.To {
			next.counts = other.counts
		}
	}
	if on {
		list = append(list, next)
		slices.SortFunc(list, latestFirst)
	}
	if len(list) > 0 {
		r.moves.byTenant.Store(m.ID, list)
	} else {
		r.moves.byTenant.Delete(m.ID)
	}
	r.moves.tenants.Add(int64(min(len(list), 1) - min(len(old), 1)))
}

// EachMove calls f with the current moves, in no certain order.
func (r *Router) EachMove(f func(*Move)) {
	for _, list := range r.moves.byTenant.Range {
		for _, m := range list.([]*activeMove) {
			f(&m.Move)
		}
	}
}

// FindRenamedMovers looks for the tenants that no longer have the name in their move. If there are any, it reads the whole directory.
func (r *Router) FindRenamedMovers() {
	t, names, isMissing := r.Table(), map[tenant.ID]string{}, false
	r.EachMove(func(m *Move) {
		f := t.PeekMover(m.Tenant, m.ID)
		if isFound := f.Identity() == m.ID; m.ID > 0 && (!isFound || string(f.Name()) != m.Tenant) {
			names[m.ID], isMissing = m.Tenant, isMissing || !isFound
		}
	})
	began := time.Now()
	if !isMissing || began.UnixNano() < r.moves.scanFrom.Load() {
		return
	}
	t.tenants.Scan(func(f *tenant.Found) {
		if names[f.ID] != "" {
			names[f.ID] = string(f.Name())
		}
	})
	r.moves.renamed.Store(&names)
	r.moves.scanFrom.Store(began.Add(100 * time.Since(began)).UnixNano()) // one that no cache has stays missing
}

// PeekMover is Resolver.Peek, but with the name of today if FindRenamedMovers has found one.
func (t *Table) PeekMover(name string, id tenant.ID) tenant.Found {
	f := t.tenants.Peek(name)
	if renamed := t.moves.renamed.Load(); f.Identity() != id && renamed != nil && (*renamed)[id] != "" {
		if today := t.tenants.Peek((*renamed)[id]); today.Identity() == id {
			return today
		}
	}
	return f
}

// Moves returns the current moves with their counts, the latest first.
func (r *Router) Moves() (list []MoveProgress) {
	var all []*activeMove
	for _, list := range r.moves.byTenant.Range {
		all = append(all, list.([]*activeMove)...)
	}
	slices.SortFunc(all, latestFirst)
	for _, m := range all {
		p := MoveProgress{Move: m.Move, Services: r.Table().servicesOf(&m.Move), Old: m.counts.Old.Load(), New: m.counts.New.Load()}
		if at := m.counts.OldAt.Load(); at > 0 {
			p.OldAt = time.Unix(0, at).UTC()
		}
		list = append(list, p)
	}
	return list
}

// IsComplete reports whether no session can be in the old domain any more, and the
// configuration sends the tenant to the new one, or whether a cutover has replaced the move.
func (t *Table) IsComplete(m *Move) bool {
	isOver := m.Begun && (!time.Now().Before(m.StayTill) || !t.places.domains[m.From] && t.HasDomain(m.Service, m.To))
	if !isOver && t.orders.Of([]byte(m.Tenant), m.ID) == "" {
		return false
	}
	found, isWhole := t.knownTenant(m.Tenant, m.ID)
	hasVoid := false
	for _, h := range t.hosts {
		next := m.target(h, &found)
		if next == nil || t.isVoid(m, h) {
			hasVoid = hasVoid || next != nil
			continue
		}
		p, decides := t.placeOfCutover(h, &found)
		switch {
		case decides:
		case t.predatesRelease(m, h):
			p = t.ConfiguredPlace(h, &found)
		default:
			p = t.lastingPlace(h, &found)
		}
		if !isOver || !isWhole || p.Cluster != next {
			return false
		}
	}
	return hasVoid || isOver && !t.Awaits(m)
}

// IsAway reports whether a service is missing or has no domain, as while it only responds with 503. Its orders wait for its return.
func (t *Table) IsAway(service string) bool { return !t.places.hasDomain[service] }

// Awaits reports whether the services of a move are away. One for all services knows them only by its domains.
func (t *Table) Awaits(m *Move) bool {
	if m.Service == "" {
		return !t.places.domains[m.From] && !t.places.domains[m.To]
	}
	return t.IsAway(m.Service)
}

// IsReplaced reports whether later moves decide for all hosts of one, as after orders at both sides of a partition. Their end would
// bring it back.
func (t *Table) IsReplaced(m *Move) (is bool) {
	if len(t.moves.of(m.ID)) < 2 {
		return false
	}
	found, _ := t.knownTenant(m.Tenant, m.ID)
	for _, h := range t.hosts {
		if m.target(h, &found) != nil {
			later := t.moveOf(h, &found)
			if is = later != nil && later.Begun && later.Since.After(m.Since); !is {
				break
			}
		}
	}
	return is
}

// predatesRelease reports whether a move had brought its tenant to the old domain of a release before that began. It was then
// not meant to keep the tenant out, unless it comes from the new domain, or an earlier release has replaced the old one.
func (t *Table) predatesRelease(m *Move, h *Host) bool {
	a := t.releases[h.Service]
	if a == nil {
		return false
	}
	r := a.whole
	return m.To == r.From && m.From != r.To && cmp.Or(r.Replaced[r.From], r.To) == r.To && len(r.Stages) > 0 && m.Since.Before(r.Stages[0].Since)
}

// EndsByItself reports whether a move only waits for the end of its stay, because the tenant is placed in the new domain.
func (t *Table) EndsByItself(m *Move) bool {
	later := *m
	later.Begun, later.StayTill = true, time.Time{}
	return t.IsComplete(&later)
}

// PlacesWithout returns the domain that a tenant would have without its move, for each service in which that is another one.
// ok is false if one is not known, or differs between the hosts of a service.
func (t *Table) PlacesWithout(m *Move) (places map[string]string, ok bool) {
	found, ok := t.knownTenant(m.Tenant, m.ID)
	places = map[string]string{}
	for _, h := range t.hosts {
		if m.target(h, &found) == nil || t.isVoid(m, h) {
			continue
		}
		c := t.placeWithoutMove(h, &found).Cluster
		if c == nil || c.Config.Key.Domain == m.To {
			continue
		}
		domain := c.Config.Key.Domain
		ok = ok && cmp.Or(places[h.Service], domain) == domain
		places[h.Service] = domain
	}
	return places, ok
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

// FollowMove changes the decision to the new domain of the move.
func (d *RoutingDecision) FollowMove(r *Request) RouteResult { return d.useDomain(d.move.To, r) }

// StayBehind changes the decision back to the old domain, whatever FollowMove has returned.
func (d *RoutingDecision) StayBehind(r *Request) RouteResult { return d.useDomain(d.move.From, r) }

func (d *RoutingDecision) useDomain(domain string, r *Request) RouteResult {
	c := d.Host.clusterOf(domain, &d.Tenant)
	result := d.useCluster(c, r)
	if d.Host.restricted && !c.allowsClient(r) {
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
