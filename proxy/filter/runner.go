package filter

import (
	"cmp"
	"io"
	"net/netip"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/proxy/accesslog"
	"jetway/proxy/http1"
)

// The rules of all filters:
//   - Changes apply only to what a member gets. Routing, other filters and other sites see the client's request.
//   - A filter sees a response only if it has let the request pass.
//   - Until the domain is known, a request has the filters that all domains of its host share.
//   - If a request goes to another site, both sites run its filters, but only the one with the member runs Response.
//   - Domains with equal settings share a filter, and a reload keeps it with its state.
//   - No feature keeps a list of what others do. Filters ask the request (Proxy), all cookies of Jetway pass proxy/cookies.go,
//     and balancer.ServiceFilters has what one filter means for its whole service.
//   - Requests without filters share one empty Runner, so code in package proxy that changes it gets it from useOwnFilters.

// Runner takes one request through its filters. Package proxy fills in the Exchange, and reuses the Runner after
// End. The zero value has no filters.
type Runner struct {
	Exchange
	chain  *Chain // nil: none
	slots  []slot // as in Chain
	target []byte
	place  balancer.SourcePlace // see enter
}

// slot is what one filter has done with the request.
type slot struct {
	state                      any
	passedEarly, passedRequest bool
	notes                      []string
}

// IsActive reports whether the request has filters. If not, the steps must not be called.
func (r *Runner) IsActive() bool { return r.chain != nil }

// Begin sets the filters. It is called again when routing has got further. A filter that stays keeps its state.
func (r *Runner) Begin(c *Chain, budget Budget) {
	r.chain, r.budget = c, budget
	if more := len(c.filters) - len(r.slots); more > 0 {
		r.slots = append(r.slots, make([]slot, more)...)
	}
}

// at returns the filter of a slot; nil: none.
func (r *Runner) at(i int) *instance {
	if o := r.override; o != nil && (o.filters[i] != nil || o.off[i]) {
		return o.filters[i]
	}
	return r.chain.filters[i]
}

// addedTo returns the filter of the service that runs before that of the rule in a slot; nil: none.
func (r *Runner) addedTo(i int) *instance {
	if f := r.chain.filters[i]; f != nil && f.adds && r.at(i) != f {
		return f
	}
	return nil
}

// RunEarly runs the step Early. It returns the tenant that filters have named, and whether they agree.
func (r *Runner) RunEarly() (reply *Reply, tenant string, agree bool) {
	r.ofHost = r.chain
	for i := 0; i < len(r.chain.filters) && reply == nil; i++ {
		if f := r.at(i); f != nil && f.Early != nil {
			reply = r.ask(i, f.Early)
			r.slots[i].passedEarly = reply == nil
		}
	}
	return reply, r.tenant, !r.conflict
}

// RunRouted runs the step Routed.
func (r *Runner) RunRouted() (reply *Reply) {
	for i := 0; i < len(r.chain.filters) && reply == nil; i++ {
		if f := r.at(i); f != nil && f.Routed != nil {
			if f.isLogin && r.login.refusal != nil {
				break
			}
			if f.isLogin && r.rule != nil && f != r.chain.filters[i] && r.isSparedLogin() {
				continue
			}
			reply = r.ask(i, f.Routed)
		}
	}
	return cmp.Or(reply, r.login.refusal)
}

// RunRequest runs the step Request.
func (r *Runner) RunRequest() (reply *Reply) {
	r.removeForged()
	reply = r.enter()
	for i := 0; i < len(r.chain.filters) && reply == nil; i++ {
		if f := r.at(i); f != nil && f.Request != nil {
			if first := r.addedTo(i); first != nil {
				first.Request(&r.Exchange)
			}
			reply = r.ask(i, f.Request)
			r.slots[i].passedRequest = reply == nil
		}
	}
	return reply
}

// TextSize returns the bytes of the headers and paths that filters have made.
func (r *Runner) TextSize() int { return len(r.text) + len(r.normal) + len(r.target) }

// HasServe reports whether the request may have a filter with the step Serve.
func (r *Runner) HasServe() bool {
	return r.chain != nil && (r.chain.hasServe || r.override != nil && r.override.hasServe)
}

// RunServe runs the step Serve.
func (r *Runner) RunServe() (reply *Reply) {
	r.chainID = r.chain.id
	for i := 0; i < len(r.chain.filters) && reply == nil; i++ {
		if f := r.at(i); f != nil && f.Serve != nil {
			reply = r.ask(i, f.Serve)
		}
	}
	return reply
}

// RunReplace runs the step Replace.
func (r *Runner) RunReplace(h *http1.Response) (reply *Reply) {
	for i := 0; i < len(r.chain.filters) && reply == nil; i++ {
		if f := r.at(i); f != nil && f.Replace != nil {
			reply = r.ask(i, func(x *Exchange) *Reply { return f.Replace(x, h) })
		}
	}
	return reply
}

func (r *Runner) ask(i int, step func(*Exchange) *Reply) *Reply {
	s := &r.slots[i]
	r.State = s.state
	defer func() { s.state = r.State }() // Done gets it also after a panic
	reply := step(&r.Exchange)
	if r.DryRun {
		if reply != nil {
			r.Note("it responds")
		}
		s.notes, r.notes = append(s.notes, r.notes...), nil
	}
	return reply
}

// HasRequest reports whether the request may have a filter with the step Request.
func (r *Runner) HasRequest() bool {
	return r.chain != nil && (r.chain.hasRequest || r.override != nil && r.override.hasRequest)
}

// HasDone reports whether the request may have a filter with the step Done.
func (r *Runner) HasDone() bool {
	return r.chain != nil && (r.chain.hasDone || r.override != nil && r.override.hasDone)
}

// ChangesAltSvc reports whether the operator decides about the header Alt-Svc for this request, and not the listener.
func (r *Runner) ChangesAltSvc() bool {
	if r.chain == nil {
		return false
	}
	for i := range r.chain.filters {
		if f, first := r.at(i), r.addedTo(i); f != nil && (f.changesAltSvc || first != nil && first.changesAltSvc) {
			return true
		}
	}
	return false
}

// RunResponse runs the step Response. It reports whether the length of the body is no longer known.
func (r *Runner) RunResponse(h *http1.Response, own bool, reason string) (resized bool) {
	r.Response, r.Own, r.Reason, r.memberFields = h, own, reason, len(h.Fields)
	r.DropBodies()
	for i := len(r.chain.filters) - 1; i >= 0; i-- {
		f, s := r.at(i), &r.slots[i]
		if f != nil && f.Response != nil && (f.Early == nil || s.passedEarly) && (f.Request == nil || s.passedRequest) {
			if first := r.addedTo(i); first != nil {
				first.Response(&r.Exchange)
			}
			r.State = s.state
			f.Response(&r.Exchange)
			s.state = r.State
		}
	}
	return r.resized
}

// AddReplyHeaders adds the headers of a reply to a response of Jetway, in place of those with the same names. A
// response for gRPC keeps its type.
func (r *Runner) AddReplyHeaders(h *http1.Response, reply *Reply, isGRPC bool) {
	own := len(h.Fields)
	for _, field := range reply.Header {
		if isGRPC && strings.HasPrefix(strings.ToLower(field[0]), "content-") {
			continue
		}
		before := len(h.Fields)
		r.addedCookie = r.addedCookie || strings.EqualFold(field[0], "set-cookie")
		if r.text = h.Add(r.text, field[0], field[1]); len(h.Fields) > before {
			(&http1.Header{Fields: h.Fields[:own]}).Drop(field[0])
		}
	}
}

// DropBodies undoes ChangeBody and CopyBody.
func (r *Runner) DropBodies() {
	clear(r.bodies)
	r.bodies, r.resized = r.bodies[:0], false
}

// HasBody reports whether filters must see the body of the response.
func (r *Runner) HasBody() bool { return len(r.bodies) > 0 }

// NoteTrailers says that the body of the member ends with trailers. A stored response would lack them, and their digests and ETag are
// wrong for a changed body.
func (r *Runner) NoteTrailers(body *http1.Body) {
	if v := r.visit(); v != nil {
		v.NoteTrailers()
	}
	if digests := digestFields(); r.ReplacesBody() {
		body.DropAllTrailers()
	} else if r.resized {
		body.DropTrailers(digests[:]...)
		body.DropTrailers("etag")
	}
}

func digestFields() [4]string {
	return [...]string{"content-digest", "repr-digest", "digest", "content-md5"}
}

// ReplacesBody reports whether the client gets a page, whatever the body of the response is.
func (r *Runner) ReplacesBody() (is bool) {
	if r.HasBody() {
		_, is = r.bodies[0].(*replacement)
	}
	return is
}

// BeginBody sets where the filters write the body.
func (r *Runner) BeginBody(to io.Writer) {
	for _, b := range slices.Backward(r.bodies) {
		b.Reset(to)
		to = b
	}
}

// WriteBody gives the filters a piece of the body.
func (r *Runner) WriteBody(piece []byte) error {
	_, err := r.bodies[0].Write(piece)
	return err
}

// FlushBody lets the filters write what they have kept back. end says that the body is complete.
func (r *Runner) FlushBody(end bool) (err error) {
	for i := 0; i < len(r.bodies) && err == nil; i++ {
		if end {
			err = r.bodies[i].Close()
		} else {
			err = r.bodies[i].Flush()
		}
	}
	return err
}

// RunDone runs the step Done.
func (r *Runner) RunDone(o *accesslog.Outcome) {
	for i := len(r.chain.filters) - 1; i >= 0; i-- {
		if f := r.at(i); f != nil && f.Done != nil {
			r.State = r.slots[i].state
			f.Done(&r.Exchange, o)
		}
	}
}

// keptTextMax is the size of the largest buffer that a Runner keeps for the next request.
const keptTextMax = 16 << 10

// End gives back the reserved memory, and forgets the request.
func (r *Runner) End() {
	r.place.Leave()
	if r.reserved > 0 {
		r.budget.ReleaseMemory(r.reserved)
	}
	if cap(r.text) > keptTextMax {
		r.text = nil
	}
	if cap(r.normal) > keptTextMax {
		r.normal = nil
	}
	if r.target = r.target[:0]; cap(r.target) > keptTextMax {
		r.target = nil
	}
	r.DropBodies()
	clear(r.slots)
	clear(r.edits)
	r.chain, r.Exchange = nil, Exchange{edits: r.edits[:0], text: r.text[:0], normal: r.normal[:0], bodies: r.bodies}
}

// Explained is what explain says about one filter.
type Explained struct {
	Key, About string
	Notes      []string // about this request
}

// Explain describes the filters of the request, in their order.
func (r *Runner) Explain() (list []Explained) {
	for i := 0; r.chain != nil && i < len(r.chain.filters); i++ {
		if f := r.at(i); f != nil {
			if first := r.addedTo(i); first != nil {
				list = append(list, Explained{Key: first.key, About: first.About})
			}
			list = append(list, Explained{f.key, f.About, r.slots[i].notes})
		}
	}
	return list
}

// isSparedLogin reports whether the client's address replaces the login of its rule.
func (r *Runner) isSparedLogin() bool {
	return r.Forwarding.Passes(func(client netip.Addr) bool { return !r.rule.Route.Added.NeedsLogin(client) })
}
