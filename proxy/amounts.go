package proxy

import (
	"bytes"
	"iter"
	"slices"
	"strconv"
	"time"

	"jetway/proxy/http1"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// This file counts what members report and what rules cost. An amount is counted as soon as it arrives, so the client's
// next request meets it. The header is gone before any filter or the cache sees the response.
//
// A site that counts amounts asks the other site for them, which then passes the reports on. Otherwise that one counts them.

// amountsHeader has "NAME=NUMBER, ...".
const amountsHeader = "Jetway-Amounts"

// amountsWanted asks another site for the reports. It is hop-by-hop, so no client can send it through a site that knows no amounts.
const amountsWanted = "Connection: " + amountsHeader + "\r\n" + amountsHeader + ": wanted\r\n"

// amountsNone tells another site that no member has made a response, so that it costs nothing. It is hop-by-hop too.
const amountsNone = "Connection: " + amountsHeader + "\r\n" + amountsHeader + ": none\r\n"

// amountFacts is what a request knows about its amounts.
type amountFacts struct {
	isOpen      bool // endAmounts has something to do
	forSite     bool // the site with the client counts them
	isExpected  bool // the member has announced a trailer
	isWhole     bool // no report can follow, but the cost waits for the end of the body
	hasReserved bool
	reported    uint16 // a bit for each of amountNames
	used        uint16 // the same, for more than 0
}

// amountBuffers are used again by the next request.
type amountBuffers struct {
	arrived     meter.Amounts // and neither counted nor passed on
	unlearned   meter.Amounts // the sum of the reports that no estimate has yet
	reservation meter.Reservation
}

func (r *request) takesAmounts() bool { return len(r.config.Amounts) > 0 }

// amountNames returns the names that members can report. Cost is one of them, unless there is no other.
func (r *request) amountNames() iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		names := r.config.Amounts
		for i, name := range names {
			if !yield(i, name) {
				return
			}
		}
		if len(names) > 0 && !slices.Contains(names, tenant.Cost) {
			yield(len(names), tenant.Cost)
		}
	}
}

func (r *request) amountKind() meter.Kind {
	if r.amounts.hasReserved {
		return r.amountBuffers.reservation.Kind
	}
	rule := ""
	if r.routing.Rule != nil {
		rule = r.routing.Rule.ID
	}
	return r.server.meter.KindOf(r.decision.Service(), rule, r.head.Method, r.head.Path)
}

// hidesAmounts reports whether the header is removed from the response. Another site can have amounts that this one lacks.
func (r *request) hidesAmounts() bool { return r.takesAmounts() || r.goesElsewhere() }

// hideAmounts removes the header from the reply of a filter. That can come from a login service, or from a response that
// the cache got before there were amounts.
func (r *request) hideAmounts(h *http1.Response) {
	if r.takesAmounts() {
		h.Drop(amountsHeader)
		h.DropAnnouncement(amountsHeader)
	}
}

// dropAmounts removes the header from a request.
func (r *request) dropAmounts() {
	r.amounts.forSite = r.conn.fromSite && !r.conn.background && slices.ContainsFunc(r.head.Fields, func(f http1.Field) bool {
		return f.Drop && http1.EqualFold(f.Name, amountsHeader)
	})
	r.head.DropAllSpellings(amountsHeader)
}

func (r *request) cost() tenant.Amounts {
	if r.routing.Rule == nil {
		return ""
	}
	return r.routing.Rule.Cost
}

// reserve checks the quotas of amounts.
func (r *request) reserve(label []byte, plan *tenant.Plan) (over meter.Exceeded, admitted bool) {
	res := &r.amountBuffers.reservation
	res.Cost, res.Usual, r.amounts.isOpen = r.cost(), res.Usual[:0], true
	for i, name := range r.amountNames() {
		if usual := r.server.usualAmounts[i].Load(); !r.routing.Rule.IsIdle() && (usual > 0 || i < len(r.config.Amounts)) {
			res.Usual = append(res.Usual, meter.Amount{Name: name, N: uint64(usual)})
		}
	}
	if len(res.Usual) > 0 {
		res.Kind = r.amountKind()
		r.amounts.hasReserved = true
	}
	return r.server.meter.Reserve(label, r.decision.Service(), plan, res, !r.dryRun)
}

// takeAmounts removes the header from a response. That of an interim one does not count, because servers repeat it in the final one.
func (a *attempt) takeAmounts() {
	r, h := a.request, &a.head
	if !r.hidesAmounts() {
		return
	}
	isFinal, isFree := h.Status >= 200 || h.Status == 101, false
	h.Fields = slices.DeleteFunc(h.Fields, func(f http1.Field) bool { // the cache also reads those that are dropped
		is := http1.EqualFold(f.Name, amountsHeader)
		if is && f.Drop && r.goesElsewhere() && string(f.Value) == "none" {
			isFree = true
		} else if is && isFinal {
			a.readAmounts(f.Value)
		}
		return is
	})
	isAnnounced := h.DropAnnouncement(amountsHeader)
	if isFree {
		r.endAmounts(0, true)
		return
	}
	if !isFinal || !r.takesAmounts() || r.goesElsewhere() && h.Site() != nil {
		return
	}
	r.amounts.isExpected = isAnnounced
	r.watch.wantsTrailer.Store(isAnnounced)
	if r.countAmounts(); r.grpc.is {
		status, _ := h.Field("grpc-status", 0)
		r.grpc.noteStatus(status)
	}
	r.amounts.isWhole = !h.CanHaveTrailers(r.head.Method)
	if r.amounts.isWhole && (r.cost() == "" || h.Status >= 400) {
		r.endAmounts(h.Status, true)
	} else if r.amounts.isWhole || !isAnnounced && !r.grpc.is && !a.mc.isStream { // it can be an idle stream
		r.learnAmounts()
		r.amountBuffers.reservation.ReleaseExcept(r.owesCost)
	}
}

// learnAmounts updates the estimates. A header and a trailer are one request.
func (r *request) learnAmounts() {
	b := &r.amountBuffers
	for i, name := range r.amountNames() {
		if usual, n := &r.server.usualAmounts[i], b.unlearned.Get(name); n > 0 {
			usual.Store(meter.NextEstimate(usual.Load(), int64(n)))
		}
	}
	b.reservation.Learn(b.unlearned)
	b.unlearned = b.unlearned[:0]
}

// owesCost reports whether the rule has a cost in an amount that the member has not reported.
func (r *request) owesCost(name string) bool {
	_, has := r.cost().Get(name)
	for i, other := range r.amountNames() {
		has = has && (other != name || r.amounts.reported&(1<<i) == 0)
	}
	return has
}

// certainCost returns the cost that a response will have unless it breaks off, if it is not counted yet.
func (r *request) certainCost(name string) (n int64) {
	if r.amounts.isOpen && r.amounts.isWhole && r.grpc.endStatus == 0 && r.owesCost(name) {
		n, _ = r.cost().Get(name)
	}
	return n
}

// takeLastAmounts removes the trailer from a complete body.
func (a *attempt) takeLastAmounts() {
	r := a.request
	if !r.hidesAmounts() {
		return
	}
	for value, has := a.body.CutTrailer(amountsHeader); has; value, has = a.body.CutTrailer(amountsHeader) {
		a.readAmounts(value)
	}
	if r.grpc.is {
		r.grpc.noteStatus(a.body.Trailer("grpc-status"))
	}
	r.endAmounts(a.head.Status, true)
}

// finishResponse ends the body. Another site gets the amounts as the last trailer.
func (a *attempt) finishResponse(trailers http1.Trailers) {
	r, w := a.request, a.response
	if w.finish(&a.body, trailers); w.chunked && r.amounts.forSite {
		w.out = append(r.appendAmountsForSite(w.out[:len(w.out)-2]), "\r\n"...)
	}
}

func (a *attempt) readAmounts(list []byte) {
	r := a.request
	for len(list) > 0 {
		var item []byte
		item, list = cutAmount(list)
		text, digits, _ := bytes.Cut(item, []byte("="))
		at, name := -1, ""
		for i, known := range r.amountNames() {
			if http1.EqualFold(http1.Trim(text), known) {
				at, name = i, known
			}
		}
		switch n, ok := http1.ParseLength(http1.Trim(digits)); {
		case len(http1.Trim(item)) == 0, !r.takesAmounts():
		case at < 0 || !ok || n > tenant.AmountMax:
			a.countMistake(http1.AmountMistake, item)
		default:
			r.amounts.reported |= 1 << at
			r.amountBuffers.arrived.Add(name, uint64(n))
			if n > 0 {
				r.amountBuffers.unlearned.Add(name, uint64(n))
				r.amounts.used |= 1 << at
				r.server.meter.NoteUse(r.amountKind(), name)
			}
		}
	}
}

// cutAmount cuts off the first item. No name begins with a digit, so a comma before one is part of a bad value, as in 1,000.
func cutAmount(list []byte) (item, rest []byte) {
	for i, c := range list {
		if c != ',' {
			continue
		}
		if rest = http1.Trim(list[i+1:]); len(rest) == 0 || rest[0] < '0' || rest[0] > '9' {
			return list[:i], rest
		}
	}
	return list, nil
}

// appendAmountHeaders is for the headers of a response to another site.
func (r *request) appendAmountHeaders(b []byte) []byte {
	if r.amounts.forSite && r.amounts.isExpected {
		b = append(b, "Trailer: "+amountsHeader+"\r\n"...)
	}
	return r.appendAmountsForSite(b)
}

// appendAmountsForSite passes on what has arrived.
func (r *request) appendAmountsForSite(b []byte) []byte {
	if !r.amounts.forSite {
		return b
	}
	for i, name := range r.amountNames() {
		if r.amounts.reported&(1<<i) != 0 {
			b = append(append(append(b, amountsHeader+": "...), name...), '=')
			b = append(strconv.AppendUint(b, r.amountBuffers.arrived.Get(name), 10), "\r\n"...)
		}
	}
	r.amountBuffers.arrived = r.amountBuffers.arrived[:0]
	return b
}

// countAmounts counts what has arrived, also for a request in the background: the member has done its work for the tenant.
func (r *request) countAmounts() {
	if arrived := &r.amountBuffers.arrived; len(*arrived) > 0 && !r.amounts.forSite {
		r.countAnyway(&meter.Sample{Amounts: *arrived}, true)
		*arrived = (*arrived)[:0]
	}
}

// trailerWait is how long an announced trailer can still arrive after the client has left. Many close at the last event of a stream.
const trailerWait = 200 * time.Millisecond

// awaitTrailer keeps the watch of the client from ending the response meanwhile.
func (r *request) awaitTrailer() {
	w := &r.watch
	for began := time.Now(); w.wantsTrailer.Load() && !w.mustStop.Load() && r.conn.closedBy() == noFault && time.Since(began) < trailerWait; {
		time.Sleep(10 * time.Millisecond)
	}
}

// beginAmounts notes that a member may get the request.
func (r *request) beginAmounts() {
	r.amounts.isOpen = r.amounts.isOpen || r.takesAmounts() || r.cost() != ""
}

// endAmounts counts the rest, and ends the reservation. status is 0 if the request costs nothing. isComplete says that no report can be missing.
func (r *request) endAmounts(status int, isComplete bool) {
	f, b := &r.amounts, &r.amountBuffers
	if !f.isOpen {
		return
	}
	isComplete = isComplete || f.isWhole
	isGood := status > 0 && status < 400
	isServed := isGood && r.grpc.endStatus == 0
	costs := isServed || isGood && r.grpc.endedAtDeadline()
	for i, name := range r.amountNames() {
		if f.hasReserved && isServed && isComplete && f.used&(1<<i) == 0 {
			r.server.meter.NoteNoUse(b.reservation.Kind, name)
		}
	}
	lacksTrailer := f.isExpected && !isComplete // so a header has reported only a part
	if f.isOpen = false; !r.conn.fromSite && !r.conn.background {
		for name, n := range r.cost().All() {
			if costs && r.owesCost(name) {
				b.arrived.Add(name, uint64(n))
			} else if part := b.unlearned.Get(name); costs && lacksTrailer && part < uint64(n) {
				b.arrived.Add(name, uint64(n)-part)
			}
		}
		if !isComplete && r.takesAmounts() && (f.isExpected || f.reported == 0) {
			b.arrived.Add(meter.Unknown, 1)
		}
	}
	if r.countAmounts(); lacksTrailer {
		b.unlearned = b.unlearned[:0]
	}
	r.learnAmounts()
	b.reservation.Release()
}

// endAmounts is for each way out. A client that leaves pays the cost, because the member has its request.
// A gRPC client leaves at its deadline, whoever notices this first.
func (x *exchange) endAmounts() {
	r, status := &x.request, 0
	if !r.amounts.isOpen {
		return
	}
	isLate := x.fault != noFault && r.grpc.timeoutPassed(time.Now())
	switch {
	case r.conn.closedBy() == drainTimeout: // Jetway has cut it off
	case x.response.started && x.fault != noFault && x.fault.endedBy() != "client" && !isLate: // it has broken off
	case x.touched && x.response.started:
		status = x.response.status
	case x.touched && (r.conn.left.Load() || isLate || x.attempt.confirmedBy != nil):
		status = 200
	}
	r.endAmounts(status, !x.touched || x.attempt.confirmedBy != nil)
}
