package admin

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"jetway/app/order"
	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/internal/value"
)

// memberAction is an action of an operator on a member that is no order, because it is not stored. A second identical
// action changes nothing.
type memberAction struct {
	verb    string
	summary string
	query   []parameter
	check   func(r *http.Request) error // checks the query; nil: nothing to check
	// do changes the member with this ID and returns it. It returns
	// ErrUnknownMember, or an error that says what is wrong with the request.
	do func(id string, r *http.Request) ([]*balancer.Upstream, error)
}

// memberActions returns all actions on members.
func (s *Server) memberActions() []memberAction {
	router := s.deps.Router
	return []memberAction{
		{verb: "eject", summary: "stop all requests to a member for a time; its sessions move to other members", check: checkEjectDuration,
			query: []parameter{order.QueryParam[string]("for", "duration such as 90s or 10m, at most 24h; default 5m")},
			do: func(id string, r *http.Request) ([]*balancer.Upstream, error) {
				d, _ := ejectDuration(r) // checkEjectDuration has checked it
				return router.Eject(id, d)
			}},
		{verb: "restore", summary: "end the ejection of a member",
			do: func(id string, _ *http.Request) ([]*balancer.Upstream, error) { return router.Restore(id) }},
	}
}

// ejectDurationMax is the longest ejection by an operator.
const ejectDurationMax = 24 * time.Hour

// ejectDuration returns the duration of the ejection.
func ejectDuration(r *http.Request) (time.Duration, error) {
	text := r.URL.Query().Get("for")
	if text == "" {
		return 5 * time.Minute, nil
	}
	d, err := value.Duration(text)
	if err != nil || d <= 0 || d > ejectDurationMax {
		return 0, &order.FieldError{Field: "for", Err: fmt.Errorf("parameter \"for\" is %s; expected a duration such as 90s or 10m, at most 24h", quote(text))}
	}
	return d, nil
}

func checkEjectDuration(r *http.Request) error {
	_, err := ejectDuration(r)
	return err
}

// memberID returns the member ID in the path, in the form ID, DOMAIN%2FID or
// DOMAIN/ID.
func memberID(r *http.Request) string {
	id := r.PathValue("member")
	if domain := r.PathValue("domain"); domain != "" {
		id = domain + "/" + id
	}
	return id
}

// findMembers returns the members with this ID.
func (s *Server) findMembers(id string) (hit []*balancer.Upstream) {
	for _, u := range s.deps.Router.Table().Upstreams() {
		if m := u.Member(); m.ID == id || m.Domain+"/"+m.ID == id {
			hit = append(hit, u)
		}
	}
	return hit
}

// isEjected reports whether an operator has ejected a member, which need not be there.
func (s *Server) isEjected(id string) bool {
	for name := range s.deps.Router.EjectedByOperators() {
		if _, member, _ := strings.Cut(name, "/"); name == id || member == id {
			return true
		}
	}
	return false
}

func (s *Server) member(w http.ResponseWriter, r *http.Request) {
	id := memberID(r)
	hit := s.findMembers(id)
	if len(hit) == 0 {
		respondFailure(w, http.StatusNotFound, problem.UnknownMember.Mark(fmt.Errorf("cannot find member %s: %w", quote(id), balancer.ErrUnknownMember)))
		return
	}
	v := order.NewMembersResponse(hit, false)
	hideMemberDetails(r, v.Members)
	respondJSON(w, http.StatusOK, v)
}

// runMemberAction changes the member in the path and returns its new state. It
// fails while Jetway stops, because peers may not receive the change any more.
func (s *Server) runMemberAction(w http.ResponseWriter, r *http.Request, a memberAction) {
	if state, _ := s.deps.State(); state == Draining {
		respondError(w, http.StatusServiceUnavailable, "Jetway is stopping; use another load balancer, or try again when it has started")
		return
	}
	if s.deps.Orders.State() == order.Upgrading && !isDryRun(r) { // the new process has got the ejections already
		respondRefusal(w, order.Busy("Jetway is being upgraded;"))
		return
	}
	id := memberID(r)
	hit := s.findMembers(id)
	var err error
	if a.check != nil {
		if err := a.check(r); err != nil {
			respondRefusal(w, err)
			return
		}
	}
	switch {
	case !isDryRun(r):
		hit, err = a.do(id, r)
	case len(hit) == 0 && a.verb == "restore":
		if hit, err = s.deps.Router.FindForEnd(id); errors.Is(err, balancer.ErrUnknownMember) && s.isEjected(id) {
			err = nil
		}
	case len(hit) == 0:
		err = balancer.ErrUnknownMember
	case len(hit) > 1:
		err = errors.New("member ID " + quote(id) + " exists in several domains; expected domain/id")
	}
	switch {
	case errors.Is(err, balancer.ErrUnknownMember):
		respondFailure(w, http.StatusNotFound, problem.UnknownMember.Mark(err))
		return
	case err != nil:
		respondError(w, http.StatusConflict, err.Error())
		return
	}
	v := order.NewMembersResponse(hit, isDryRun(r))
	if len(hit) == 0 && v.DryRun {
		v.Notes = []string{id + " is not there now; its ejection would end; nothing was changed"}
	} else if len(hit) == 0 {
		v.Notes = []string{id + " is not there now; its ejection has ended"}
		s.log.Info().Str("code", "member_changed").EmbedObject(RequesterOf(r.Context())).Str("member", id).Str("change", a.verb).Msg("member changed by operator")
	}
	for i := range v.Members {
		if m := &v.Members[i]; !v.DryRun {
			s.log.Info().Str("code", "member_changed").EmbedObject(RequesterOf(r.Context())).Str("domain", m.Domain).Str("member", m.ID).Str("change", a.verb).Str("state", m.State).Msg("member changed by operator")
		}
	}
	respondJSON(w, http.StatusOK, v)
}

// quote returns s in quotes. It replaces control characters, because the text
// may be shown in a terminal.
func quote(s string) string {
	return `"` + strings.Map(func(r rune) rune {
		if r < ' ' || r == '"' || r > '~' {
			return '?'
		}
		return r
	}, s[:min(len(s), 300)]) + `"`
}
