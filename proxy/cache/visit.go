package cache

import (
	"fmt"
	"hash/maphash"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"jetway/proxy/http1"
	"jetway/tenant"
)

// Request is what the caller knows about a request.
type Request struct {
	Store                  *Store
	Options                *Options
	Head                   *http1.Request
	Path                   []byte     // as the client has sent it
	Tenant                 []byte     // its name, also one that the directory does not have
	Who                    tenant.Who // zero: the directory does not have it
	IsKnown                bool       // the directory has the tenant, so it has its own share of the Store
	Group                  string     // otherwise all requests of this group have one share
	SharedAs               string     // stands for tenant and host if all tenants get the same; empty: they do not
	Personal               bool       // it has a credential; Begin adds cookies
	IsPublic               bool       // the operator says that no credential changes its response
	Sender                 Sender
	ID                     []byte
	Client                 netip.Addr
	Now                    time.Time
	IsProved               bool   // a credential has named the tenant
	RoutedHost, RoutedPath []byte // to which the own host of a tenant leads; nil: it is for none
	Background             bool   // it only renews an entry
}

// Sender knows what Jetway does with a request.
type Sender interface {
	// IsOwnCookie reports whether a cookie is one that Jetway has set for itself.
	IsOwnCookie(name, value []byte) bool
	// AppendAddedHeaders appends the lines that Jetway adds for the member.
	AppendAddedHeaders(b []byte) []byte
	// Edit returns one of the headers that filters give the member after that.
	Edit(i int) (name string, value []byte, ok bool)
	// WatchClient closes left if the client leaves or is cut off before stop is called.
	WatchClient() (left <-chan struct{}, stop func())
}

// Visit is one request at the cache. After End, it can be used for another one.
type Visit struct {
	Request
	// Context is what else decides about the response, such as the domain. The caller appends it, without line breaks.
	Context []byte
	Result  Result
	// Refresh says that the caller must repeat the request with Background: after Begin because the entry is old, after
	// Replace because the member has not sent the whole response.
	Refresh bool
	// SentAt is when a member got the request, after its wait in a queue. The caller sets it before Replace.
	SentAt time.Time

	key, scratch, out []byte
	addedLines        []byte   // see added
	variantNames      []string // for which scratch has the variant
	hash              uint64   // of key
	kind              uint64   // hash of key, context and Personal
	accepted, refused encodings
	why               refusal
	isPartial         bool      // it has a range or a condition, so a member may not send the whole response
	since             moment    // when it left for a member
	askedAt           time.Time // the same
	entry             *entry    // the response, or the old one that a member is asked about; nil: none
	holds             *entry    // it is among its users
	asks              bool      // the member gets the validators of entry
	memberStatus      int       // of the response in whose place the client gets entry; 0: none
	flight            *flight   // for which others wait; nil: none
	fill
}

// flight is a request to a member for whose response others wait.
type flight struct {
	hash  uint64
	once  sync.Once
	done  chan struct{}
	slow  chan struct{} // closed if its body takes longer than arrivalMax
	late  chan struct{} // the same, but only if the body has no length
	again bool          // it is worth looking again: there is an entry, or the request has given up

	isVacant atomic.Bool // a request in the background is about to take it over
}

// missesMax is how often a request waits for a response that turns out to be for another variant.
const missesMax = 3

// Begin looks for the response, and can wait for it. If Result is then Hit or above, call Response.
func (v *Visit) Begin() {
	if !v.prepare() {
		return
	}
	now, by, waited := v.Now, v.Now.Add(v.Options.Wait), false
	for misses, patient := 0, true; ; {
		v.since = v.Store.now()
		variant, had := v.find()
		if v.isUsable(now, waited) {
			v.land(true) // another flight has ended just before this one began
			return
		}
		if waited && had {
			misses++
		}
		if v.flight != nil || !patient || misses >= missesMax || v.Store.lastRefusal(v.kind, now) != none {
			break
		}
		f := v.join(v.kind ^ variant)
		if f == nil {
			break
		} else if f == v.flight {
			continue
		} else if v.Background {
			v.Result = Bypass
			return
		}
		patient, waited = v.await(f, time.Until(by)), true
		now = time.Now()
	}
	if v.Result, v.askedAt = Miss, now; v.entry != nil {
		v.Result = Expired
	}
}

// prepare reports whether the request can use the cache.
func (v *Visit) prepare() bool {
	r := v.Head
	has := func(name string) bool { _, next := r.Field(name, 0); return next >= 0 }
	v.buildKey()
	switch method := string(r.Method); {
	case method != "GET" && method != "HEAD":
		v.why = otherMethod
	case r.ContentLength > 0 || r.Chunked || r.Upgrade != "" || has("if-match") || has("if-unmodified-since"):
		v.why = notPlain
	default:
		v.preparePart()
		if v.buildContext(); v.forbidsToStore() {
			v.why = clientForbids
		}
		return true
	}
	return false
}

func (v *Visit) forbidsToStore() bool {
	for list, next := v.Head.Field("cache-control", 0); next >= 0; list, next = v.Head.Field("cache-control", next) {
		for token, rest, ok := http1.NextDirective(list); ok; token, rest, ok = http1.NextDirective(rest) {
			if http1.EqualFold(token, "no-store") {
				return true
			}
		}
	}
	return false
}

// find sets v.entry to the newest one that suits the request. It returns a hash of the request's variant, as far as
// the entries of its context tell it, and whether there are such entries.
func (v *Visit) find() (variant uint64, had bool) {
	v.letGo()
	sh := v.Store.shardOf(v.hash)
	sh.mu.RLock()
	defer sh.mu.RUnlock()
	for _, e := range sh.entries[string(v.key)] {
		if e.context != string(v.Context) {
			continue
		}
		if v.suits(e) {
			if v.entry = e; len(e.body) > heldFrom {
				e.users.Add(1) // the Store is still one of them
				v.holds = e
			}
			return maphash.String(v.Store.seed, e.variant) + uint64(e.encoding), true
		}
		if !had {
			variant, had = maphash.Bytes(v.Store.seed, v.variantFor(e.vary))+uint64(v.accepted)<<8, true
		}
	}
	return variant, had
}

// heldFrom is the size of a body from which its memory counts until its last reader is done. Each request has about that
// much in the budget anyway.
const heldFrom = 16 << 10

func (v *Visit) letGo() {
	if e := v.holds; e != nil && e.users.Add(-1) == 0 {
		v.Store.release(e.owner, e.size)
	}
	v.entry, v.holds = nil, nil
}

// isUsable reports whether the client gets v.entry without a member, and sets Result then.
func (v *Visit) isUsable(now time.Time, waited bool) bool {
	e := v.entry
	switch {
	case e == nil:
		return false
	case waited && e.fresh > 0 && e.storedAt.After(v.Now): // its own response would be no newer
		v.Result = Collapsed
	case e.overdue(now) < 0:
		v.Result = Hit
	case e.overdue(now) < e.whileRevalidate && !v.Background:
		last := e.refreshedAt.Load()
		v.Result = Stale
		v.Refresh = v.mayStore() && now.UnixNano()-last > int64(time.Second) && e.refreshedAt.CompareAndSwap(last, now.UnixNano())
	default:
		return false
	}
	if e.marks.Load() != usedSinceTurn|usedSinceSweep {
		e.marks.Store(usedSinceTurn | usedSinceSweep)
	}
	return true
}

func (v *Visit) mayStore() bool { return v.why == none && string(v.Head.Method) == "GET" }

// join returns the flight with this hash. If there is none, the request begins it, unless that would be of no use
// to others; then the result is nil.
func (v *Visit) join(hash uint64) *flight {
	leads := v.mayStore() && (!v.isPartial || v.entry != nil || v.Store.lastRefusal(v.partialKind(), v.Now) == none)
	sh := v.Store.shardOf(hash)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if f := sh.flights[hash]; f != nil && v.Background && f.isVacant.CompareAndSwap(true, false) {
		v.flight = f
	} else if f == nil && leads {
		if sh.flights == nil {
			sh.flights = map[uint64]*flight{}
		}
		v.flight = &flight{hash: hash, done: make(chan struct{}), slow: make(chan struct{}), late: make(chan struct{})}
		sh.flights[hash] = v.flight
	}
	return sh.flights[hash]
}

// watchAfter saves short waits the cost of watching their client.
const watchAfter = 100 * time.Millisecond

// await waits for a flight, and reports whether it makes sense to wait for another one.
func (v *Visit) await(f *flight, patience time.Duration) bool {
	timeout, late := time.After(patience), f.late
	if v.wantsBytes() { // a player needs its part long before the end of the file
		late = f.slow
	}
	var left <-chan struct{}
	select {
	case <-f.done:
	case <-late:
	case <-time.After(min(watchAfter, patience)):
		var stop func()
		left, stop = v.Sender.WatchClient()
		defer stop()
	}
	select {
	case <-f.done:
		return f.again
	case <-late:
	case <-left:
	case <-timeout:
	}
	return false
}

// land ends the flight of the request, if it has one.
func (v *Visit) land(again bool) {
	if v.flight != nil {
		v.Store.land(v.flight, again)
		v.flight = nil
	}
}

func (s *Store) land(f *flight, again bool) {
	f.once.Do(func() {
		sh := s.shardOf(f.hash)
		sh.mu.Lock()
		defer sh.mu.Unlock()
		delete(sh.flights, f.hash)
		f.again = again
		close(f.done)
	})
}

// Conditions calls set for each header that the member must get in place of the client's; "" removes it.
func (v *Visit) Conditions(set func(name, value string)) {
	var tag, modified string
	if v.entry != nil && v.mayStore() {
		tag, modified = v.entry.validator("etag"), v.entry.validator("last-modified")
	}
	if v.asks = tag+modified != ""; v.asks || v.Background {
		set("If-None-Match", tag)
		set("If-Modified-Since", modified)
	}
}

// Response returns the stored response. head has no empty line, and is valid until End.
func (v *Visit) Response() (status int, head, body []byte) {
	now := v.Now
	if v.Result != Hit {
		now = time.Now()
	}
	v.out, status, body = v.entry.appendResponse(v.out[:0], v.Head, now)
	v.out = append(v.out, "Cache-Status: Jetway; "...)
	switch {
	case v.Result == Collapsed:
		v.out = append(v.out, "fwd=miss; collapsed"...)
	case v.askedAt.IsZero():
		v.out = append(v.out, "hit"...)
	case v.memberStatus == 0:
		v.out = append(v.out, "fwd=stale"...)
	default:
		v.out = strconv.AppendInt(append(v.out, "fwd=stale; fwd-status="...), int64(v.memberStatus), 10)
	}
	left := -v.entry.overdue(now)
	if left <= 0 {
		left -= time.Second - 1 // so that a stale one is never 0
	}
	v.out = append(strconv.AppendInt(append(v.out, "; ttl="...), int64(left/time.Second), 10), "\r\n"...)
	return status, v.out, body
}

// Status returns the value of Cache-Status (RFC 9211) for a response that is not from the cache.
func (v *Visit) Status() string {
	text := "Jetway; fwd=miss"
	switch {
	case v.why == otherMethod:
		return "Jetway; fwd=method"
	case v.Result == Bypass:
		text = "Jetway; fwd=bypass"
	case v.Result == Expired:
		text = "Jetway; fwd=stale"
	}
	if word, _ := v.why.describe(); word != "" {
		return text + "; detail=" + word
	} else if v.stores {
		return text + "; stored"
	}
	return text
}

// Explain says what Begin would do, and changes nothing. If Result is then Hit or above, the client would get Response.
func (v *Visit) Explain() (lines []string) {
	if !v.prepare() {
		_, text := v.why.describe()
		return []string{"it is not used: " + text}
	}
	if v.SharedAs != "" {
		lines = append(lines, "all tenants share this path")
	}
	if v.IsPublic {
		lines = append(lines, "this path is public")
	} else if v.Personal {
		lines = append(lines, "the request has a credential, so it uses only responses with Cache-Control: public")
		for name, value := range v.Head.Cookies() {
			if v.countsCookie(name, value) {
				lines = append(lines, fmt.Sprintf("the cookie %.64q counts as a credential", name))
			}
		}
	}
	for i := range v.Head.Fields {
		if f := &v.Head.Fields[i]; !f.Drop && v.classOf(appendLower(nil, f.Name), f.Value) == unknownHeader {
			lines = append(lines, fmt.Sprintf("the value of %s is part of the key", f.Name))
		}
	}
	v.Result = Miss
	if v.find(); v.entry != nil {
		overdue := v.entry.overdue(v.Now)
		if overdue < 0 {
			v.Result = Hit
			return append(lines, fmt.Sprintf("it has the response, which is fresh for %v", -overdue.Round(time.Second)))
		}
		if overdue < v.entry.whileRevalidate {
			v.Result = Stale
		}
		lines = append(lines, fmt.Sprintf("its response has been stale for %v, so a member is asked", overdue.Round(time.Second)))
		if v.Result != Stale && overdue < v.entry.ifError {
			lines = append(lines, "if no member can serve the request, the client gets that response in place of an error")
		}
		return lines
	}
	if _, text := v.Store.lastRefusal(v.kind, v.Now).describe(); text != "" {
		return append(lines, "the last response to such a request was not stored: "+text)
	} else if _, text := v.why.describe(); text != "" {
		return append(lines, "the response will not be stored: "+text)
	}
	return append(lines, "it has no response for this request, and has seen none with these headers in the last two minutes, apart from errors of members and ranges; a browser with other headers, such as Accept, can still get one")
}

// keptMax is the size of the largest buffer that a Visit keeps for the next request.
const keptMax = 4 << 10

// End gives back all that the request has. counts is false for one that no client has sent.
func (v *Visit) End(counts bool) {
	if v.arrival != nil {
		v.arrival.Stop()
	}
	v.dropFill()
	v.land(true)
	v.letGo()
	if counts {
		v.Store.shardOf(v.hash).results[v.Result].Add(1)
	}
	keep := func(b []byte) []byte {
		if cap(b) > keptMax {
			return nil
		}
		return b[:0]
	}
	*v = Visit{Context: keep(v.Context), key: keep(v.key), scratch: keep(v.scratch), out: keep(v.out), addedLines: keep(v.addedLines)}
}
