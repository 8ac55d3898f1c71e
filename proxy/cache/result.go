package cache

import "time"

// Result is how the cache has handled a request.
type Result uint8

// The results. After those from Hit on, the client gets a stored response.
const (
	Bypass      Result = iota // such requests are never served from the cache
	Miss                      // there was no entry for it
	Expired                   // a member has replaced the entry
	Hit                       // the entry was fresh
	Collapsed                 // the request has waited for the response to an equal one
	Stale                     // the entry was old, but allowed
	Revalidated               // a member has confirmed the entry
	results
)

// String returns the word for logs and metrics.
func (r Result) String() string {
	return [results]string{"bypass", "miss", "expired", "hit", "collapsed", "stale", "revalidated"}[r]
}

// refusal says why a response is not stored.
type refusal uint8

const (
	none refusal = iota
	isPrivate
	noStore
	setsCookie
	noLifetime
	notPublic
	variesOnAll
	ownStatus
	isStream
	tooLarge
	hasRequestID
	noRoom
	changedMeanwhile
	fromOtherSite
	// The others are about the request.
	otherMethod
	notPlain
	clientForbids
)

// describe returns a word for Cache-Status, and a text for people.
func (r refusal) describe() (word, text string) {
	d := [...][2]string{
		isPrivate:        {"private", "it has Cache-Control: private"},
		noStore:          {"no-store", "it has no-store or no-cache"},
		setsCookie:       {"set-cookie", "it sets a cookie"},
		noLifetime:       {"no-lifetime", "it has no max-age, s-maxage or Expires that lasts, and ttl does not apply"},
		notPublic:        {"not-public", "the request has a credential, and the response has no Cache-Control: public"},
		variesOnAll:      {"vary", "its Vary has *, or a header that differs for each client"},
		ownStatus:        {"status", "its status is only about that request"},
		isStream:         {"stream", "it is a stream, has trailers, or has no length and no chunks"},
		tooLarge:         {"too-large", "it is larger than max_body"},
		hasRequestID:     {"request-id", "it has the ID of the request"},
		noRoom:           {"no-room", "the cache is full, and no tenant has more than this one would have"},
		changedMeanwhile: {"changed", "it was purged or changed on its way"},
		fromOtherSite:    {"other-site", "it came from another site, which has its own cache"},
		otherMethod:      {"method", "only GET and HEAD use the cache"},
		notPlain:         {"request", "the request has a body, Upgrade, If-Match or If-Unmodified-Since"},
		clientForbids:    {"request-no-store", "the request has Cache-Control: no-store"},
	}[r]
	return d[0], d[1]
}

// refusalTick is the unit of time in Store.refusals. A refusal is remembered for refusalTicks.
const refusalTick, refusalTicks = 16, 8

// noteRefusal remembers why a response was not stored, so that such requests do not wait for each other. This costs no
// tenant any room: a slot has 32 bits of the hash, 24 of the time and 8 of the refusal.
func (s *Store) noteRefusal(hash uint64, why refusal, now time.Time) {
	slot, value := &s.refusals[hash%uint64(len(s.refusals))], hash&^0xffffffff|uint64(uint32(now.Unix()/refusalTick)<<8|uint32(why))
	if slot.Load() != value {
		slot.Store(value)
	}
}

func (s *Store) lastRefusal(hash uint64, now time.Time) refusal {
	value := s.refusals[hash%uint64(len(s.refusals))].Load()
	if age := (uint32(now.Unix()/refusalTick)<<8 - uint32(value)&^0xff) >> 8; value>>32 != hash>>32 || age > refusalTicks {
		return none
	}
	return refusal(value)
}
