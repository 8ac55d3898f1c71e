package cache

import (
	"bytes"
	"cmp"
	"io"
	"slices"
	"time"

	"jetway/proxy/http1"
)

// This file makes entries from the responses of members.

// fill is an entry whose body is on its way.
type fill struct {
	stores   bool   // the headers allow it
	next     *entry // nil: none
	reserved int64  // for the body
	length   int64  // of the body; negative: unknown
	to       io.Writer
	patience *time.Timer // ends the wait of others; nil: none

	arrival  *arrival    // of next; nil: the body passes at once
	unsent   *Reader     // has what is kept back from the client; nil: nothing is, or the Relay has it
	echoes   *echoSearch // has seen the body up to searched; nil: no other client gets it as it arrives
	searched int
}

// arrivalMax is how long requests wait for a body whose headers are there. Most bodies are complete by then, and it is known whom
// they suit. But a member can send one for as long as it makes it, as with live video, and its clients need each piece at once.
const arrivalMax = 250 * time.Millisecond

// Receive gets the headers of a member's response as the client gets them. The first ofMember of them are the member's own,
// of which filters can have dropped some. If it returns true, the body must pass through the Visit.
func (v *Visit) Receive(h *http1.Response, ofMember int) (needsBody bool) {
	v.dropFill()
	v.closeReaders()
	if v.Result == Bypass || !v.mayStore() {
		return false
	}
	now := time.Now()
	e := &entry{}
	if why := v.judge(e, h, ofMember, now); why != none {
		if v.entry != nil && h.Status < 500 && h.Status != 304 && h.Status != 429 {
			v.Store.remove(v.entry)
		}
		v.refuse(why, h.Status < 500 && h.Status != 206 && h.Status != 304, now)
		return false
	}
	e.alias = v.alias()
	e.key, e.hash, e.context, e.owner, e.shared = string(v.key), v.hash, string(v.Context), v.owner(), v.SharedAs != ""
	e.setHead(h, v.ID, now)
	e.keepOfMember(h.Fields[:ofMember])
	e.users.Store(1)
	v.next, v.stores, v.length = e, true, -1
	if f := v.flight; f != nil && v.patience == nil {
		v.patience = time.AfterFunc(arrivalMax, func() { close(f.late) })
	}
	if h.Status == 204 || h.ContentLength == 0 {
		v.Close()
	} else if _, stays := h.Field("content-length", 0); stays >= 0 {
		v.length = h.ContentLength
		v.grow(v.length)
	}
	return v.next != nil
}

func (v *Visit) owner() string {
	if v.IsKnown && v.SharedAs == "" {
		return string(v.Tenant)
	}
	return " " + v.Group // no name of a tenant
}

// judge fills in what the headers allow.
func (v *Visit) judge(e *entry, h *http1.Response, ofMember int, now time.Time) (why refusal) {
	if e.policy, why = v.readPolicy(h.Status, h.Fields[:ofMember], now); why != none {
		return why
	}
	_, stays := h.Field("content-length", 0)
	switch why = readDirectives(h.Fields[ofMember:], "cache-control").forbids(); { // filters can forbid, but not allow
	case why != none:
		return why
	case v.Personal && !e.public:
		return notPublic
	case h.ContentLength < 0 && !h.Chunked && h.Status != 204: // it would look complete if the member died
		return isStream
	case stays >= 0 && h.ContentLength > v.Options.MaxBody:
		return tooLarge
	}
	for coding, next := h.Field("content-encoding", 0); next >= 0; coding, next = h.Field("content-encoding", next) {
		if e.encoding != 0 {
			e.encoding = otherEncoding
		} else {
			e.encoding = encodingOf(coding)
		}
	}
	e.vary, why = v.namesOfVary(h.Status, h.Fields, e.encoding)
	return why
}

// refuse sends those who wait to members. lasts says that the next response will probably be like this one.
func (v *Visit) refuse(why refusal, lasts bool, now time.Time) {
	if v.why = why; lasts {
		v.Store.noteRefusal(v.kind, why, now)
	}
	v.dropFill()
	v.land(why == changedMeanwhile)
}

// Failed tells the Visit that the client gets an error of Jetway.
func (v *Visit) Failed() {
	v.dropFill()
	v.land(false)
}

// Leave tells the Visit that another site has the response, so that Receive will not see it.
func (v *Visit) Leave() {
	if v.Result != Bypass {
		v.refuse(fromOtherSite, true, time.Now())
	}
}

// NoteTrailers tells the Visit before Close that the response has trailers.
func (v *Visit) NoteTrailers() {
	if v.next != nil {
		v.refuse(isStream, true, time.Now())
	}
}

// grow makes room for a body of n bytes, or gives the entry up.
func (v *Visit) grow(n int64) {
	e := v.next
	switch {
	case n <= v.reserved:
		return
	case n > v.Options.MaxBody:
		v.refuse(tooLarge, true, time.Now())
		return
	}
	if n = min(max(n, 2*v.reserved), v.Options.MaxBody); !v.Store.reserve(e.owner, n-v.reserved) {
		v.refuse(noRoom, true, time.Now())
		return
	}
	e.body, v.reserved = append(make([]byte, 0, n), e.body...), n
}

// dropFill gives the entry up. Its memory counts until its last Reader is done.
func (v *Visit) dropFill() {
	if e := v.next; e != nil {
		if a := v.arrival; a != nil {
			a.change(func() { a.body, a.ended = e.body, true })
		}
		e.size = v.reserved
		v.Store.letGo(e)
	}
	v.stores, v.next, v.reserved, v.arrival, v.echoes, v.searched = false, nil, 0, nil, nil, 0
}

// Reset sets where the body goes. If that is a Relay, the client does not hold up those who wait for its response.
func (v *Visit) Reset(to io.Writer) {
	v.to = to
	if _, ok := to.(Relay); ok && v.next != nil && v.flight != nil && !v.IsCall {
		v.beginArrival()
	}
}

// Flush lets the clients have the body so far.
func (v *Visit) Flush() error {
	if v.arrival == nil {
		return nil
	}
	if v.publish(false); v.unsent != nil {
		v.to.(Relay).Relay(v.unsent)
		v.unsent = nil
	}
	return nil
}

// Write gets a piece of the body.
func (v *Visit) Write(b []byte) (int, error) {
	if v.next != nil {
		v.grow(int64(len(v.next.body) + len(b)))
	}
	if v.next != nil {
		v.next.body = append(v.next.body, b...)
	}
	if v.arrival != nil {
		return len(b), nil
	}
	if err := v.catchUp(); err != nil {
		return 0, err
	}
	return v.to.Write(b)
}

// Close stores the entry, whose body is complete.
func (v *Visit) Close() error {
	e := v.next
	if e == nil {
		return v.catchUp()
	}
	if cap(e.body) > len(e.body)+len(e.body)/8 {
		e.body = bytes.Clone(e.body)
	}
	if v.arrival != nil {
		v.publish(true)
	}
	echoes, searched := v.echoes, true
	if echoes == nil {
		echoes = v.newEchoSearch()
		searched = v.searchBody(e, echoes)
	}
	switch {
	case !searched:
		v.refuse(noRoom, false, time.Now())
	case echoes.hasID:
		v.refuse(hasRequestID, true, time.Now())
	case v.put(e, v.reserved, echoes):
		v.next = nil
		v.Store.letGo(e)
		v.dropFill()
	}
	return v.catchUp()
}

// varyWith returns all on which an entry depends, with what it repeats of the request.
func (v *Visit) varyWith(e *entry, echoes *echoSearch) []string {
	vary := slices.Concat(e.vary, echoes.names)
	// Members get the tenant in headers whose names an operator can choose.
	if e.shared && slices.ContainsFunc(e.vary, func(name string) bool {
		return name == "host" || name != "origin" && classOf([]byte(name)) == unknownHeader
	}) {
		vary = append(vary, varyTenant)
	}
	if !v.accepts(e.encoding) { // some members take "gzip;q=0" for gzip
		vary = append(vary, varyEncodingText)
	}
	slices.Sort(vary)
	return slices.Compact(vary)
}

func (v *Visit) setVariant(e *entry, vary []string) {
	if slices.Contains(vary, varyTenant) {
		e.onlyFor = string(v.Tenant)
	}
	e.vary, e.variant = vary, string(v.appendVariant(nil, vary))
}

// put stores an entry, and reports whether it has. echoes have seen its body, if that is new.
func (v *Visit) put(e *entry, reserved int64, echoes *echoSearch) bool {
	echoes.look(e.head)
	v.setVariant(e, v.varyWith(e, echoes))
	e.storedAt = time.Now()
	e.measure()
	if why := v.Store.put(e, v.entry, reserved, v.since); why != none {
		v.refuse(why, why == noRoom, e.storedAt)
		return false
	}
	for _, kind := range [...]uint64{v.kind, v.partialKind()} {
		if v.Store.lastRefusal(kind, e.storedAt) != none {
			v.Store.noteRefusal(kind, none, e.storedAt)
		}
	}
	v.land(true)
	return true
}

// Replace reports whether the client gets Response in place of what a member has sent, before any filter has seen it. h is
// nil if no member has responded.
func (v *Visit) Replace(h *http1.Response) bool {
	old, now := v.entry, time.Now()
	switch {
	case h != nil && v.isPartial && v.mayStore() && (h.Status == 206 || h.Status == 304 && !v.asks):
		v.orderWhole(h, now)
		return false
	case v.Result != Expired:
		return false
	case h != nil && h.Status == 304 && v.asks:
		v.Result = Revalidated
		v.renew(h, now)
	case h != nil && h.Status != 500 && (h.Status < 502 || h.Status > 504), old.overdue(now) >= old.ifError, v.Store.isGone(old):
		return false
	default:
		v.Result = Stale
		v.land(false)
	}
	if h != nil {
		v.memberStatus = h.Status
	}
	return true
}

// isGone reports whether an entry was purged or removed in another way.
func (s *Store) isGone(e *entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return e.place == nil
}

// renew makes v.entry one with the headers of a 304 (RFC 9111, 3.2), and stores it if they allow this.
func (v *Visit) renew(update *http1.Response, now time.Time) {
	old := v.entry
	e := &entry{key: old.key, hash: old.hash, context: old.context, owner: old.owner, shared: old.shared, encoding: old.encoding, body: old.body}
	var h http1.Response
	new(http1.ResponseParser).Parse(&h, slices.Concat(old.head, []byte("\r\n"))) // it was valid before
	var news []http1.Field
	for _, f := range update.Fields {
		if !f.Drop && !isOneOf(f.Name, "content-length", "content-encoding", "content-md5", "content-digest", "content-range", "content-type", "etag", "vary", "location", "content-location", "accept-ranges") {
			h.Drop(string(bytes.ToLower(f.Name)))
			news = append(news, f)
		}
	}
	h.Drop("date")
	h.Fields = append(h.Fields, news...)
	e.setHead(&h, v.ID, now)

	fields := slices.DeleteFunc(slices.Clone(update.Fields), func(f http1.Field) bool { return isOneOf(f.Name, "etag") })
	for _, f := range old.ofMember {
		if _, n := find(update.Fields, string(bytes.ToLower(f.Name))); n == 0 || isOneOf(f.Name, "etag") {
			fields = append(fields, f)
		}
	}
	e.keepOfMember(fields)
	var why, varies refusal
	e.policy, why = v.readPolicy(old.status, fields, now)
	if e.vary, varies = v.namesOfVary(200, append(fields, h.Fields...), e.encoding); why == none && v.Personal && !e.public {
		why = notPublic
	}
	if why = cmp.Or(why, varies); why != none {
		e.policy = policy{born: now}
		v.Store.remove(old)
		v.refuse(why, true, now)
	} else {
		e.vary = append(e.vary, old.vary...)
		v.put(e, 0, v.newEchoSearch())
	}
	v.entry = e
}
