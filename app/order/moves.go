package order

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/internal/store"
	"jetway/internal/text"
	"jetway/tenant"
)

// Moves is the kind that has a balancer.Move for each of its keys. Its order only lets the peers look for sessions in both
// domains. The move begins in a step of its own, when those that answer know it.
const Moves = "move"

// MoveList has the tenants that move to another domain.
type MoveList struct {
	Head
	DryRun bool       `json:"dry_run"` // nothing has changed
	Moves  []MoveView `json:"moves"`
}

func (v *MoveList) notes() *[]string {
	if len(v.Moves) == 0 {
		return &v.Notes
	}
	return &v.Moves[len(v.Moves)-1].Notes
}

// MoveView is a tenant that moves to another domain.
type MoveView struct {
	balancer.Move
	Services    []string   `json:"services"`                   // in which it moves
	OldRequests uint64     `json:"old_requests"`               // requests to the old domain since the begin, at this load balancer
	NewRequests uint64     `json:"new_requests"`               // requests to the new domain
	LastOld     *time.Time `json:"last_old_request,omitempty"` // when the last request went to the old domain
	Notes       []string   `json:"notes,omitempty"`            // what is special about this move
}

func moveView(m balancer.MoveProgress) MoveView {
	v := MoveView{Move: m.Move, Services: append([]string{}, m.Services...), OldRequests: m.Old, NewRequests: m.New}
	if !m.OldAt.IsZero() {
		v.LastOld = &m.OldAt
	}
	return v
}

func moves() Kind {
	return Kind{
		Records: func(e *Env) store.Kind {
			return store.Kind{Name: Moves, Reach: store.OneSite,
				Check: func(r store.Record) error {
					if m, on := decode[balancer.Move](r); on && !m.Begun && !e.Router.Table().HasDomain(m.Service, m.To) {
						return fmt.Errorf("there is no domain %s; give all load balancers the same configuration first", m.To)
					} else if on && !m.Begun {
						return e.CheckNamesStay()
					}
					return nil
				},
				Settled: func(r store.Record) bool {
					q, on := decode[endingMove](r)
					return on && q.isOverAt(e.Router.Table())
				},
				Changed: func(_, r store.Record, _ store.Origin) {
					m, on := decode[balancer.Move](r)
					id, service, _ := strings.Cut(r.Key, " ")
					n, _ := strconv.ParseInt(id, 10, 64)
					m.ID, m.Service = tenant.ID(n), service
					e.Router.SetMove(m, on)
				}}
		},
		Ops: []*Op{Get("/moves", "tenants that move to another domain, and their progress", listMoves),
			Post("/tenants/{tenant}/move", "move a tenant to another domain without breaking its sessions", moveTenant).
				OncePerKey()},
		InEffect: movesInEffect,
		OfTenant: amongAll(movesInEffect),
		Warnings: func(e *Env) (list []problem.Problem) {
			exists := map[string]bool{"": true}
			for _, c := range e.Router.Table().Clusters() {
				exists[c.Config.Service] = true
			}
			known := map[[2]string]bool{}
			hasDomain := func(service, domain string) bool { // many moves have the same
				key := [2]string{service, domain}
				if _, isKnown := known[key]; !isKnown {
					known[key] = e.Router.Table().HasDomain(service, domain)
				}
				return known[key]
			}
			e.Router.EachMove(func(m *balancer.Move) {
				if !exists[m.Service] && len(list) < 10 {
					list = append(list, problem.TenantConflict.Sayf("the move of tenant %s to %s does not count here, because service %s does not exist; if it has another name now, move the tenant again; \"jetway orders\" says how to end it", m.Tenant, m.To, m.Service).OfTenant(m.Tenant))
				} else if len(list) < 10 && !hasDomain(m.Service, m.To) {
					list = append(list, problem.TenantConflict.Sayf("the move of tenant %s does not count here, because there is no domain %s; give all load balancers the same configuration, or see \"jetway orders\"", m.Tenant, m.To).OfTenant(m.Tenant))
				}
			})
			return list
		},
		Deleted: func(e *Env, gone Deletions) {
			for id := range gone {
				for _, key := range e.Router.MoveKeysOf(id) {
					gone.End(e.Table(Moves), e.Table(Moves).Get(key), id)
				}
			}
		},
		IDsOf: func(e *Env, name string) (ids []tenant.ID) {
			e.Router.EachMove(func(m *balancer.Move) {
				if m.Tenant == name {
					ids = append(ids, m.ID)
				}
			})
			return ids
		},
		Tidy: func(ctx context.Context, e *Env) {
			var waiting []string
			e.Router.EachMove(func(m *balancer.Move) {
				if !m.Begun {
					waiting = append(waiting, m.Key())
				}
			})
			if len(waiting) > 0 { // the load balancer with the order has failed
				e.beginMoves(waiting, func() { e.Table(Moves).Confirm(ctx, waiting[0]) })
			}
			e.endMoves(ctx)
		},
	}
}

func listMoves(c *Call, _ *struct{}) (*MoveList, error) {
	ctx, cancel := context.WithTimeout(c, time.Second/2)
	defer cancel()
	c.endMoves(ctx) // so that a move is gone directly after the reload that completes it
	v := &MoveList{Moves: []MoveView{}}
	for _, m := range c.Router.Moves() {
		m.Tenant = cmp.Or(c.StoredName(m.ID), c.nameOfMover(&m.Move))
		v.Moves = append(v.Moves, moveView(m))
	}
	return v, nil
}

// nameOfMover returns the name of today.
func (e *Env) nameOfMover(m *balancer.Move) string {
	f := e.Router.Table().PeekMover(m.Tenant, m.ID)
	return string(f.Name())
}

func moveTenant(c *Call, in *struct {
	ofTenant
	To      string        `query:"to" doc:"the new domain; missing or empty: undo the current move"`
	Service string        `query:"service" doc:"only in this 'service' (default: in all that have the domain)"`
	Stay    time.Duration `query:"stay" default:"24h" max:"720h" doc:"how long sessions may stay in the old domain"`
	Force   bool          `query:"force" doc:"also if the new domain lacks a login or allow_from of the old one"`
	DryRun
}) (*MoveList, error) {
	if in.To == "" && c.IsBodyIgnored {
		return nil, &FieldError{"to", errors.New("to is missing, and the body is not JSON; to undo the move, send no body")}
	}
	var f tenant.Found
	if err := c.Router.Table().Tenants().ResolveName(&f, in.Tenant, time.Now().UnixNano()); err != nil {
		return nil, err
	} else if f.Outcome == tenant.Unknown {
		return nil, c.maybeElsewhere(fmt.Errorf("cannot move tenant %s: its state is unknown, because the directory lacks it", text.Quote(string(f.Name()))))
	} else if f.Outcome == tenant.LookupFailed {
		return nil, fmt.Errorf("cannot move tenant %s: the tenant directory is not available", text.Quote(string(f.Name())))
	} else if f.Outcome != tenant.Known {
		return nil, fmt.Errorf("cannot move tenant %s: its state is %s", text.Quote(string(f.Name())), f.Outcome)
	}
	var change balancer.MoveChange
	var keys []string
	var ofAllServices store.Record
	kept := func() (list []store.Record) {
		for _, m := range change.Kept {
			version := store.Later(ofAllServices, c.Table(Moves).Get(m.Key())).Version
			version.Step++
			list = append(list, store.Record{Key: m.Key(), Version: version, Value: encode(m), By: ofAllServices.By})
		}
		return list
	}
	err := c.give(Moves, store.Order{Turn: fmt.Sprint(f.ID), Kept: kept, Plan: func() (list []store.Record, err error) {
		all := c.Store.Standings()
		isApart := slices.ContainsFunc(all, func(s store.Standing) bool { return !s.IsConnected && (s.Site == "" || s.Site == *c.Book.Site.Load()) })
		change, err = c.Router.Table().PlanMove(balancer.MoveOrder{Tenant: string(f.Name()), ID: f.ID, To: in.To, Service: in.Service, Stay: in.Stay, IsApart: isApart})
		ofAllServices = c.Table(Moves).Get((&balancer.Move{ID: f.ID}).Key())
		for _, m := range change.Started {
			for _, service := range m.Services {
				notes, err := c.Router.Table().CheckProtection(service, m.From, m.To, in.Force || in.To == "") // one can always go back
				if change.Notes = append(change.Notes, notes...); err != nil {
					return nil, err
				}
				change.Notes = append(change.Notes, c.Router.Table().OwnHostsLost(service, m.From, m.To)...)
			}
			m.Begun = len(all) <= 1
			list = append(list, store.Record{Key: m.Key(), Version: store.Version{Number: ofAllServices.Number + 1}, Value: encode(m.Move)})
			keys = append(keys, m.Key())
		}
		for _, m := range change.Ended {
			list = append(list, store.Record{Key: m.Key(), Ended: true})
		}
		return list, err
	}})
	if err != nil {
		return nil, err
	}
	if !c.dryRun && len(keys) > 0 {
		c.beginMoves(keys, func() {})
		c.round = c.Table(Moves).Confirm(c, keys[0]) // also if a Tidy has begun them first
	}
	v := &MoveList{DryRun: c.dryRun}
	for _, m := range change.Started {
		if m.Begun = !c.dryRun; m.Begun { // not Audit: here "from" is the old domain
			c.Log.Info().Str("code", "tenant_moves").Str("operator", c.Operator).Str("operator_from", c.From).Str("tenant", m.Tenant).Strs("services", m.Services).
				Str("from", m.From).Str("to", m.To).Time("stay_until", m.StayTill).Msg("tenant moves to another domain")
		}
		v.Moves = append(v.Moves, moveView(m))
	}
	c.Note(change.Notes...)
	return v, nil
}

// beginMoves begins those of the moves that have not begun, after tell has given them to the peers.
func (e *Env) beginMoves(keys []string, tell func()) {
	var records []store.Record
	for _, key := range keys {
		records = append(records, e.Table(Moves).Get(key))
	}
	tell()
	for _, r := range records {
		if m, on := decode[balancer.Move](r); on && !m.Begun {
			m.Begun = true
			e.Table(Moves).Follow(r.Key, r, store.Record{Version: store.Version{Step: r.Step + 1}, Value: encode(m)})
		}
	}
}

func isMoveOver(t *balancer.Table, m *balancer.Move) bool { return t.IsComplete(m) || t.IsReplaced(m) }

// endingMove asks whether a move can end. It has nothing to do at a load balancer that lacks its new domain, but will when
// that one has got the configuration of the others. So all must have this domain, or none.
type endingMove struct {
	balancer.Move
	HasTarget bool `json:"has_target"` // at the one that asks
}

func (q *endingMove) isOverAt(t *balancer.Table) bool {
	return q.HasTarget == t.HasDomain(q.Service, q.To) && isMoveOver(t, &q.Move)
}

// settleMax is how many moves one question has.
const settleMax = 2000

// endMoves ends the moves that are complete at every load balancer.
func (e *Env) endMoves(ctx context.Context) {
	defer e.Store.BeginSettling()()
	e.Router.FindRenamedMovers()
	var complete []store.Record
	t, stored := e.Router.Table(), map[string]store.Record{}
	e.Router.EachMove(func(m *balancer.Move) {
		if isMoveOver(t, m) {
			r := e.Table(Moves).Get(m.Key())
			if own, on := decode[balancer.Move](r); on {
				stored[r.Key], r.Value = r, encode(endingMove{own, t.HasDomain(own.Service, own.To)})
				complete = append(complete, r)
			}
		}
	})
	for some := range slices.Chunk(complete, settleMax) {
		agreed, err := e.Table(Moves).Settle(ctx, some...)
		if err != nil {
			return // they stay until all answer
		}
		for _, r := range agreed {
			e.Table(Moves).Follow(r.Key, stored[r.Key], store.Record{Version: store.Version{Step: max(r.Step+1, lastStep)}, Ended: true})
		}
	}
}

func movesInEffect(e *Env, most int, add func(Item)) (more int) {
	var list []*balancer.Move
	e.Router.EachMove(func(m *balancer.Move) { list = append(list, m) })
	slices.SortFunc(list, func(a, b *balancer.Move) int { return strings.Compare(a.Tenant, b.Tenant) })
	e.Router.FindRenamedMovers()
	for _, m := range list[:min(len(list), most)] {
		name := e.nameOfMover(m)
		text, end, flag := fmt.Sprintf("from %s to %s", m.From, m.To), "jetway move "+word(name), ""
		if m.Service != "" {
			text, flag = text+" in service "+m.Service, " --service "+word(m.Service)
		}
		switch t := e.Router.Table(); {
		case t.Awaits(m):
			text, end = text+", if its service returns", end+" --undo"+flag
		case t.EndsByItself(m): // --undo would take the tenant from its place, with a move that never ends
			text, end = text+", until "+m.StayTill.UTC().Format(time.DateTime)+" UTC", ""
		case !t.HasDomain(m.Service, m.From):
			text, end = text+", until the tenant is placed there", end+" --to DOMAIN"+flag
		default:
			if end = EndOfMove(t, m, name, ""); end == "" {
				text += ", until the tenant is placed there"
			}
		}
		add(itemOf("move", name, text, end, e.Table(Moves).Get(m.Key())).of(name))
	}
	return max(len(list)-most, 0)
}

// EndOfMove returns the commands that take a tenant back to its place, each with flags; empty: it has no other one.
func EndOfMove(t *balancer.Table, m *balancer.Move, name, flags string) string {
	command := func(how, service string) string {
		if service != "" {
			service = " --service " + word(service)
		}
		return "jetway move " + word(name) + how + flags + service
	}
	places, ok := t.PlacesWithout(m)
	if !ok || slices.Equal(slices.Compact(slices.Collect(maps.Values(places))), []string{m.From}) {
		return command(" --undo", m.Service)
	}
	var commands []string
	for _, service := range slices.Sorted(maps.Keys(places)) {
		commands = append(commands, command(" --to "+word(places[service]), service))
	}
	return strings.Join(commands, " && ")
}
