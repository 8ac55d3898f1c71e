package admin

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"jetway/balancer"
	"jetway/tenant"
)

// MoveList has the tenants that move to another domain.
type MoveList struct {
	SchemaVersion int        `json:"schema_version"`
	DryRun        bool       `json:"dry_run"` // nothing has changed
	Moves         []MoveView `json:"moves"`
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

const (
	moveStayDefault = 24 * time.Hour
	moveStayMax     = 30 * 24 * time.Hour
	// movePeersTimeout is how long an order waits for the peers.
	movePeersTimeout = 3 * time.Second
)

// moveRoutes lists the endpoints for moving tenants.
func (s *Server) moveRoutes() []route {
	return []route{
		{method: "GET", path: "/api/v1/moves", summary: "tenants that move to another domain, and their progress", handle: s.moves, response: MoveList{}},
		{method: "POST", path: "/api/v1/tenants/{tenant}/move", summary: "move a tenant to another domain without breaking its sessions", handle: s.moveTenant, response: MoveList{},
			query: []parameter{{"to", "the new domain; missing: undo the current move"}, {"service", "only in this service; missing: in all that have the domain"}, {"stay", "how long sessions may stay in the old domain, such as 2h; default 24h, at most 720h"}, {dryRunParameter, "1: only return what would change"}}},
	}
}

func (s *Server) moves(w http.ResponseWriter, _ *http.Request) {
	v := MoveList{SchemaVersion: SchemaVersion, Moves: []MoveView{}}
	for _, m := range s.deps.Router.Moves() {
		v.Moves = append(v.Moves, moveView(m))
	}
	respondJSON(w, http.StatusOK, v)
}

func moveView(m balancer.MoveProgress) MoveView {
	v := MoveView{Move: m.Move, Services: nonNil(m.Services), OldRequests: m.Old, NewRequests: m.New}
	if !m.OldAt.IsZero() {
		v.LastOld = &m.OldAt
	}
	return v
}

func (s *Server) moveTenant(w http.ResponseWriter, r *http.Request) {
	fail := func(err error) { respondError(w, http.StatusUnprocessableEntity, err.Error()) }
	t, err := s.deps.Tenant(r.Context(), r.PathValue("tenant"))
	if err == nil && t.State != tenant.Known.String() {
		err = fmt.Errorf("cannot move tenant %s: its state is %s", quote(t.Name), t.State)
	}
	if err != nil {
		fail(err)
		return
	}
	stay := moveStayDefault
	if text := r.URL.Query().Get("stay"); text != "" {
		if stay, err = time.ParseDuration(text); err != nil || stay < 0 || stay > moveStayMax {
			fail(fmt.Errorf("parameter \"stay\" is %s; expected a duration such as 2h, at most 720h", quote(text)))
			return
		}
	}
	moves, notes, err := s.deps.Router.OrderMove(balancer.MoveOrder{Tenant: t.Name, ID: tenant.KeyOf(t.Name, t.ID), To: r.URL.Query().Get("to"),
		Service: r.URL.Query().Get("service"), Stay: stay, DryRun: isDryRun(r)})
	if err != nil {
		fail(err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), movePeersTimeout)
	defer cancel()
	v, alone := MoveList{SchemaVersion: SchemaVersion, DryRun: isDryRun(r)}, false
	for _, m := range moves {
		if !v.DryRun {
			alone = s.deps.Router.AwaitMove(ctx, &m.Move) == 0 && s.deps.Standby.Peers != nil || alone
			who := RequesterOf(r.Context()) // not embedded: here "from" is the old domain
			s.log.Info().Str("operator", who.Operator).Str("operator_from", who.From).Str("tenant", t.Name).Strs("services", m.Services).
				Str("from", m.From).Str("to", m.To).Time("stay_until", m.StayTill).Msg("tenant moves to another domain")
		}
		v.Moves = append(v.Moves, moveView(m))
	}
	if alone {
		notes = append(notes, "no other load balancer knows this yet; if this one fails now, repeat the command (see jetway peers)")
	}
	v.Moves[len(v.Moves)-1].Notes = notes
	respondJSON(w, http.StatusOK, v)
}
