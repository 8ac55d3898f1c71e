package balancer

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"jetway/tenant"
	"jetway/tenant/orders"
)

// MoveOrder is what an operator asks of a tenant.
type MoveOrder struct {
	Tenant  string
	ID      tenant.ID
	To      string // domain; empty: undo the current move
	Service string // empty: all that have the domain
	Stay    time.Duration
	IsApart bool // a peer is silent, and can move the tenant in another service meanwhile
}

// MoveChange is what a MoveOrder changes.
type MoveChange struct {
	Started []MoveProgress // none has begun
	Kept    []Move         // what goes on of the tenant's moves, in other services
	Ended   []Move
	Notes   []string // what is special about them
}

// PlanMove returns what an order changes. It replaces the tenant's moves in the services of the new ones, and leaves
// those in others alone.
func (t *Table) PlanMove(o MoveOrder) (c MoveChange, err error) {
	p := movePlan{MoveOrder: o, table: t, now: time.Now().UnixNano(), since: time.Now().UTC(), record: t.orders.Get(o.Tenant, o.ID)}
	for _, m := range t.moves.of(o.ID) { // the latest one decides, whatever the clocks say
		if !p.since.After(m.Since) {
			p.since = m.Since.Add(time.Millisecond)
		}
	}
	if c.Ended = p.waitingToUndo(); c.Ended != nil {
		c.Notes = []string{"without the move, the tenant has its configured place if the service returns"}
		return c, nil
	}
	if err := p.make(); err != nil {
		return c, err
	}
	if pause := p.record.Pause; pause.IsOn() {
		if pause.To != "" {
			return c, fmt.Errorf("tenant %q is in a cutover to %s", o.Tenant, pause.To)
		}
		p.notes = append(p.notes, "the tenant is paused, but its sessions will go on in the old domain; if each domain has its own data, use --cutover")
	}
	for _, m := range p.moves {
		c.Started = append(c.Started, MoveProgress{Move: m, Services: t.servicesOf(&m)})
	}
	c.Kept, c.Notes = p.kept, slices.Compact(slices.Sorted(slices.Values(p.notes)))
	c.Ended = slices.DeleteFunc(p.ended, func(old Move) bool {
		return slices.ContainsFunc(p.moves, func(m Move) bool { return m.Service == old.Service })
	})
	return c, nil
}

// HasDomain reports whether a service has a domain with hosts. The empty service is any.
func (t *Table) HasDomain(service, domain string) bool {
	return len(t.servicesOf(&Move{Service: service, To: domain})) > 0
}

// movePlan finds out what an order changes.
type movePlan struct {
	MoveOrder
	table  *Table
	now    int64
	since  time.Time
	record *orders.Record

	moves []Move // new ones
	ended []Move // those that they replace
	kept  []Move // what goes on of those, in other services
	notes []string

	isThere bool // for some host, the tenant is in the new domain already
}

func (p *movePlan) make() error {
	hosts := map[string][]*Host{}
	for _, h := range p.table.hosts {
		hosts[h.Service] = append(hosts[h.Service], h)
	}
	if p.Service != "" && hosts[p.Service] == nil {
		return fmt.Errorf("there is no service %q", p.Service)
	}
	if p.To == "" {
		if err := p.chooseUndo(); err != nil {
			return err
		}
	}
	for _, service := range slices.Sorted(maps.Keys(hosts)) {
		slices.SortFunc(hosts[service], func(a, b *Host) int { return strings.Compare(a.Pattern, b.Pattern) })
		if err := p.planService(service, hosts[service]); err != nil {
			return err
		}
	}
	switch {
	case len(p.moves) > 0:
		p.replaceCurrent(p.IsApart && len(hosts) > 1)
		return nil
	case p.isThere && p.To != "" && slices.ContainsFunc(p.table.moves.of(p.ID), func(m *activeMove) bool { return m.To == p.To && m.StayTill.UnixNano() > p.now }):
		return fmt.Errorf("tenant %q is already in domain %s; to change how long its sessions stay, undo that move and make it again", p.Tenant, p.To)
	case p.isThere:
		return fmt.Errorf("tenant %q is already in domain %s", p.Tenant, p.To)
	case len(p.notes) == 0 && p.To == "":
		return fmt.Errorf("the move of tenant %q counts no more, so there is nothing to undo", p.Tenant)
	case len(p.notes) == 0:
		return fmt.Errorf("no service sends tenant %q anywhere; see its place with \"jetway tenants show\", and correct that first", p.Tenant)
	case p.To == "":
		return fmt.Errorf("the domain that tenant %q came from does not exist any more; the move ends when the tenant is placed in its new domain, "+
			"or when you move it with --to", p.Tenant)
	case p.Service != "":
		return fmt.Errorf("service %s has no domain %q that lists a host of tenant %q", p.Service, p.To, p.Tenant)
	}
	return fmt.Errorf("domain %q does not exist, or lists no host of tenant %q", p.To, p.Tenant)
}

// waitingToUndo returns the moves that an order undoes, if all of them wait for a service that is away.
func (p *movePlan) waitingToUndo() (list []Move) {
	for _, m := range p.table.moves.of(p.ID) {
		if p.Service != "" && m.Service != p.Service {
			continue
		} else if p.To != "" || !p.table.Awaits(&m.Move) {
			return nil
		}
		list = append(list, m.Move)
	}
	return list
}

// chooseUndo returns an error unless it is clear which order is to be undone.
func (p *movePlan) chooseUndo() error {
	var services []string
	orders := map[int64]bool{}
	for _, m := range p.table.moves.of(p.ID) {
		if of := p.table.servicesOf(&m.Move); p.Service == "" || slices.Contains(of, p.Service) {
			services, orders[m.Since.UnixNano()] = append(services, of...), true
		}
	}
	switch {
	case len(orders) == 0:
		return fmt.Errorf("tenant %q is not moving%s, so there is nothing to undo; after a cutover, the way back is another cutover", p.Tenant, strings.TrimSuffix(" in service "+p.Service, " in service "))
	case len(orders) > 1 && p.Service == "":
		slices.Sort(services)
		return fmt.Errorf("tenant %q has several moves, in the services %s; choose one with --service", p.Tenant, strings.Join(services, ", "))
	}
	return nil
}

// planService adds the move in one service, if there is one.
func (p *movePlan) planService(service string, hosts []*Host) error {
	found, _ := p.table.knownTenant(p.Tenant, p.ID)
	var current *activeMove
	for _, h := range hosts {
		current = cmp.Or(current, p.table.moveOf(h, &found))
	}
	m := Move{Tenant: p.Tenant, ID: p.ID, Service: service, To: p.To, Since: p.since, StayTill: time.Unix(0, p.now).UTC().Add(p.Stay), After: p.record.Last()}
	if p.To == "" && current != nil {
		m.To = current.From
	}
	chosen := m.To != "" && (p.Service == "" || p.Service == service)
	var abandoned []string // hosts that only the current move has
	replaces := false
	for _, h := range hosts {
		place := p.table.PlaceOf(h, &found)
		old, next, moving := place.Cluster, h.clusterOf(m.To, &found), p.table.moveOf(h, &found) != nil
		switch {
		case !chosen || next == nil && old == nil:
		case next == nil && moving:
			abandoned = append(abandoned, h.Pattern)
		case next == nil:
			p.staysNote(h.Pattern, m.To)
		case old != nil && old.Config.Key.Domain == m.To:
			p.isThere = true
		default:
			if c := p.table.lackingCluster(h, &found, next, p.now); c != nil {
				return fmt.Errorf("no member of %s is up", c.Config.Key)
			}
			if err := p.planHost(&m, h, old, current); err != nil {
				return err
			}
			replaces = replaces || moving
			if left := place.move; left != nil && left.From != m.From && left.From != m.To && p.now < left.StayTill.UnixNano() {
				p.notes = append(p.notes, fmt.Sprintf("service %s: this takes the tenant out of the release to %s, so sessions that are still in %s end", service, left.To, left.From))
			}
		}
	}
	for _, host := range abandoned {
		if m.From == "" {
			p.staysNote(host, m.To)
		} else {
			p.notes = append(p.notes, fmt.Sprintf("%s: goes back to its place without a move, because the move to %s ends and %s does not list this host", host, current.To, m.To))
		}
	}
	switch {
	case m.From == "":
		return nil
	case current != nil && !replaces:
		return fmt.Errorf("tenant %q is moving to %s for other hosts of service %s; a service has one move at a time, so complete that one first", p.Tenant, current.To, service)
	case current != nil && current.From != m.To && time.Now().Before(current.StayTill):
		p.notes = append(p.notes, fmt.Sprintf("service %s: this replaces the move from %s to %s, so sessions that are still in %[2]s end", service, current.From, current.To))
	}
	p.moves = append(p.moves, m)
	return nil
}

func (p *movePlan) staysNote(host, to string) {
	p.notes = append(p.notes, host+": stays where it is, because "+to+" does not list this host")
}

// planHost checks that a host can leave old, and sets m.From. old can be nil.
func (p *movePlan) planHost(m *Move, h *Host, old *Cluster, current *activeMove) error {
	if old == nil {
		return nil
	}
	from := old.Config.Key.Domain
	switch a := &old.Config.Affinity; {
	case current != nil && from != current.To:
		p.notes = append(p.notes, fmt.Sprintf("%s: all requests move at once, because sessions are kept only in %s and not in %s", h.Pattern, current.To, from))
		from = current.To
	case m.From != "" && m.From != from:
		return fmt.Errorf("tenant %q uses the domains %s and %s for the hosts of %s, and a move can keep sessions in only one; "+
			"wait until it uses one, or change its place without a move, which ends its sessions", p.Tenant, m.From, from, m.To)
	case !a.Enabled() || a.Mode == AffinitySource:
		p.notes = append(p.notes, fmt.Sprintf("%s: affinity.mode is %s, so all requests move at once", h.Pattern, a.Mode))
	}
	m.From = from
	return nil
}

// replaceCurrent ends the tenant's moves in the services of the new ones. If the result can be
// said by one move without a service, it takes that form, unless perService is set.
func (p *movePlan) replaceCurrent(perService bool) {
	var services []string
	for _, m := range p.moves {
		services = append(services, m.Service)
	}
	current := p.table.moves.of(p.ID)
	for _, m := range current {
		all := p.table.servicesOf(&m.Move)
		others := slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(services, s) })
		if len(others) == len(all) && len(all) > 0 {
			continue
		}
		p.ended = append(p.ended, m.Move)
		for _, service := range others {
			if slices.ContainsFunc(current, func(own *activeMove) bool { return own.Service == service && own.Since.After(m.Since) }) {
				continue // it was ordered across a partition
			}
			rest := m.Move
			rest.Service = service
			p.kept = append(p.kept, rest)
		}
	}
	one := p.moves[0]
	one.Service = ""
	if len(p.ended) == len(current) && len(p.kept) == 0 && slices.Equal(p.table.servicesOf(&one), services) &&
		!slices.ContainsFunc(p.moves, func(m Move) bool { return m.From != one.From || m.To != one.To }) {
		if !perService {
			p.moves = []Move{one}
		} else if p.Service == "" {
			p.notes = append(p.notes, "a peer is silent, so this does not count for services that get the domain later")
		}
	}
}
