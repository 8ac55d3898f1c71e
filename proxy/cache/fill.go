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
	to       io.Writer
	arrival  *time.Timer   // ends the wait of others; nil: none
	blocked  time.Duration // how long the client has held the body up
}

// blockedMax is how long a slow client can hold up those who wait for its response. Then one of them asks a member.
const blockedMax = 250 * time.Millisecond

// arrivalMax is how long requests wait for a range, or for a body without a length, once the headers are there. A member can send such a body
// for as long as it makes it, as with live video, and its clients need each piece at once.
const arrivalMax = 500 * time.Millisecond

// Receive gets the headers of a member's response as the client gets them. The first ofMember of them are the member's own,
// of which filters can have dropped some. If it returns true, the body must pass through the Visit.
func (v *Visit) Receive(h *http1.Response, ofMember int) (needsBody bool) {
	v.dropFill()
	if v.Result == Bypass || !v.mayStore() {
		return false
	}
	now := time.Now()
	e := &entry{}
	if why := v.judge(e, h, ofMember, now); why != none {
		if h.Status < 500 && !slices.Contains([]int{304, 400, 408, 429, 431}, h.Status) { // these say nothing new about the page
			v.removeOld()
		}
		v.refuse(why, h.Status < 500 && !v.isPart(h) && h.Status != 304, now)
		return false
	}
	e.alias = v.alias()
	e.key, e.hash, e.context, e.owner, e.shared = string(v.key), v.hash, string(v.Context), v.owner(), v.SharedAs != ""
	e.keepOfMember(h.Fields[:ofMember])
	v.next, v.stores = e, true
	if f, hasLength := v.flight, h.ContentLength >= 0; f != nil && v.arrival == nil {
		v.arrival = time.AfterFunc(arrivalMax, func() {
			if close(f.slow); !hasLength {
				close(f.late)
			}
		})
	}
	if h.Status == 204 || h.ContentLength == 0 {
		v.Close()
	} else if _, stays := h.Field("content-length", 0); stays >= 0 {
		v.grow(h.ContentLength)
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
	case v.isPart(h):
		return ownStatus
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
	kind, _ := find(h.Fields, "content-type")
	e.isFile = isFile(kind)
	if e.vary, why = v.namesOfVary(h.Status, h.Fields, e.encoding); why != none {
		return why
	}
	return v.setHead(e, h, now)
}

// refuse sends those who wait to members. lasts says that the next response will probably be like this one.
func (v *Visit) refuse(why refusal, lasts bool, now time.Time) {
	if v.why = why; lasts {
		v.Store.noteRefusal(v.kind, why, now)
	}
	v.dropFill()
	v.land(why == changedMeanwhile)
}

// refuseBody is refuse for a response whose headers were good.
func (v *Visit) refuseBody(why refusal) {
	v.removeOld()
	v.refuse(why, true, time.Now())
}

// removeOld removes the entry that a response has outdated, and the older ones that the request would get in its place.
func (v *Visit) removeOld() {
	old, s := v.entry, v.Store
	if old == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.shardOf(old.hash).entries[old.key] {
		if e == old || e.context == old.context && e.askedAt.Before(old.askedAt) && v.suits(e) {
			s.removeLocked(e)
		}
	}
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
		v.refuseBody(isStream)
	}
}

// grow makes room for a body of n bytes, or gives the entry up.
func (v *Visit) grow(n int64) {
	e := v.next
	switch {
	case n <= v.reserved:
		return
	case n > v.Options.MaxBody:
		v.refuseBody(tooLarge)
		return
	}
	if n = min(max(n, 2*v.reserved), v.Options.MaxBody); !v.Store.reserve(e.owner, n-v.reserved) {
		v.refuse(noRoom, true, time.Now())
		return
	}
	e.body, v.reserved = append(make([]byte, 0, n), e.body...), n
}

func (v *Visit) dropFill() {
	if v.reserved > 0 {
		v.Store.release(v.next.owner, v.reserved)
	}
	v.stores, v.next, v.reserved = false, nil, 0
}

// Reset sets where Write passes the body on.
func (v *Visit) Reset(to io.Writer) { v.to = to }

// Flush sends what the writer of Reset has collected, so that a slow client is noticed then too.
func (v *Visit) Flush() error {
	if to, ok := v.to.(interface{ Flush() error }); ok {
		defer v.watchClient()()
		return to.Flush()
	}
	return nil
}

// watchClient lets those who wait go on if the client holds the body up for too long, until the result is called.
func (v *Visit) watchClient() (stop func()) {
	s, f := v.Store, v.flight
	if f == nil {
		return func() {}
	}
	began, slow := time.Now(), time.AfterFunc(blockedMax-v.blocked, func() { s.land(f, true) })
	return func() {
		slow.Stop()
		v.blocked += time.Since(began)
	}
}

// Write gets a piece of the body.
func (v *Visit) Write(b []byte) (int, error) {
	if v.next != nil {
		v.grow(int64(len(v.next.body) + len(b)))
	}
	if v.next != nil {
		v.next.body = append(v.next.body, b...)
	}
	defer v.watchClient()()
	return v.to.Write(b)
}

// Close stores the entry, whose body is complete.
func (v *Visit) Close() error {
	e := v.next
	if e == nil {
		return nil
	}
	if cap(e.body) > len(e.body)+len(e.body)/8 {
		e.body = bytes.Clone(e.body)
	}
	switch echoes, reserved := v.newEchoSearch(e.isFile), v.reserved; {
	case !v.searchBody(e, echoes):
		v.refuse(noRoom, false, time.Now())
	case echoes.hasID:
		v.refuseBody(hasRequestID)
	default:
		v.next, v.reserved = nil, 0
		v.put(e, reserved, echoes)
	}
	return nil
}

// put stores an entry. echoes have seen its body, if that is new.
func (v *Visit) put(e *entry, reserved int64, echoes *echoSearch) {
	echoes.look(e.head)
	// Members get the tenant in headers whose names an operator can choose.
	if e.shared && slices.ContainsFunc(e.vary, func(name string) bool {
		return name == "host" || name != "origin" && classOf([]byte(name)) == unknownHeader
	}) {
		e.vary = append(e.vary, varyTenant)
	}
	if !v.accepts(e.encoding) { // some members take "gzip;q=0" for gzip
		e.vary = append(e.vary, varyEncodingText)
	}
	e.vary = slices.Compact(slices.Sorted(slices.Values(append(e.vary, echoes.names...))))
	if slices.Contains(e.vary, varyTenant) {
		e.onlyFor = string(v.Tenant)
	}
	if !e.shared || e.onlyFor != "" {
		e.who = v.Who
	}
	e.variant, e.askedAt, e.storedAt = string(v.appendVariant(nil, e.vary)), v.askedAt, time.Now()
	e.measure()
	if why := v.Store.put(e, v.entry, reserved, v.since); why != none {
		v.refuse(why, why == noRoom, e.storedAt)
		return
	}
	for _, kind := range [...]uint64{v.kind, v.partialKind()} {
		if v.Store.lastRefusal(kind, e.storedAt) != none {
			v.Store.noteRefusal(kind, none, e.storedAt)
		}
	}
	v.land(true)
}

// Replace reports whether the client gets Response in place of what a member has sent, before any filter has seen it. h is
// nil if no member has responded.
func (v *Visit) Replace(h *http1.Response) bool {
	old, now := v.entry, time.Now()
	switch {
	case h != nil && v.isPartial && v.mayStore() && (v.isPart(h) || h.Status == 304 && !v.asks):
		v.orderWhole(h, now)
		return false
	case v.Result != Expired:
		return false
	case h != nil && h.Status == 304 && v.asks:
		v.Result = Revalidated
		v.renew(h, now)
	case h != nil && h.Status != 500 && (h.Status < 502 || h.Status > 504), old.overdue(now) >= old.ifError, v.Store.isGone(old, v.since):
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

// isGone reports whether an entry was purged or withdrawn.
func (s *Store) isGone(e *entry, since moment) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isWithdrawnLocked(e) || e.place == nil && s.isOutdatedLocked(e, since)
}

// renew makes v.entry one with the headers of a 304 (RFC 9111, 3.2), and stores it if they allow this.
func (v *Visit) renew(update *http1.Response, now time.Time) {
	old := v.entry
	e := &entry{alias: old.alias, key: old.key, hash: old.hash, context: old.context, owner: old.owner, shared: old.shared, encoding: old.encoding, body: old.body}
	var h http1.Response
	new(http1.ResponseParser).Parse(&h, slices.Concat(old.head, []byte("\r\n"))) // it was valid before
	var news []http1.Field
	for _, f := range update.Fields {
		if isOneOf(f.Name, "content-security-policy", "content-security-policy-report-only") && bytes.Contains(old.head, []byte("'nonce-")) {
			continue // the scripts in the body have the old nonce
		}
		if !f.Drop && !isOneOf(f.Name, "content-length", "content-encoding", "content-md5", "content-digest", "content-range", "content-type", "etag", "vary", "location", "content-location", "accept-ranges") {
			h.Drop(string(bytes.ToLower(f.Name)))
			news = append(news, f)
		}
	}
	h.Drop("date")
	h.Fields = append(h.Fields, news...)
	ofHead := v.setHead(e, &h, now)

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
	if why = cmp.Or(why, varies, ofHead); why != none {
		e.policy = policy{born: now}
		v.removeOld()
		v.refuse(why, true, now)
	} else {
		e.vary = append(e.vary, old.vary...)
		e.isFile = old.isFile
		v.put(e, 0, v.newEchoSearch(e.isFile))
	}
	v.entry = e
}
