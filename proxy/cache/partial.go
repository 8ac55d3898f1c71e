package cache

import (
	"bytes"
	"time"

	"jetway/proxy/http1"
)

// This file fills the cache for requests with a range or a condition. The first one gets the 206 or 304 of a member. If the whole
// response could be stored, a request in the background fetches it, and equal requests wait for that one.

// takeoverWait is how long a flight waits for its request in the background, which a limit can refuse.
const takeoverWait = time.Second

// preparePart sets isPartial, and makes a request in the background one for the whole response.
func (v *Visit) preparePart() {
	r := v.Head
	has := func(name string) bool { _, next := r.Field(name, 0); return next >= 0 }
	// A compressed entry has no ranges, and browsers do the same. But Authorization can have a signature of this header.
	if v.wantsBytes() && (v.Background || !has("authorization")) {
		r.Drop("accept-encoding")
	}
	if v.Background && v.wantsBytes() {
		r.Drop("range")
		r.Drop("if-range")
	}
	v.isPartial = !v.Background && (v.wantsBytes() || has("if-none-match") || has("if-modified-since"))
}

// wantsBytes reports whether the request has a range that the cache could take from the whole response.
func (v *Visit) wantsBytes() bool {
	text, _ := v.Head.Field("range", 0)
	return isOfBytes(text)
}

func isOfBytes(rangeText []byte) bool { return hasPrefix(rangeText, "bytes=") }

// isPart reports whether a response has only a range of the body. Some members send that with status 200.
func (v *Visit) isPart(h *http1.Response) bool {
	_, ranges := find(h.Fields, "content-range")
	return h.Status == 206 || h.Status == 200 && ranges > 0 && v.wantsBytes()
}

// partialKind is like kind, for the refusals of 206 and 304. They say less, because a 304 can lack headers.
func (v *Visit) partialKind() uint64 { return v.kind ^ 0x9e3779b97f4a7c15 }

// orderWhole takes a part or a 304, and sets Refresh if the whole response is worth fetching.
func (v *Visit) orderWhole(h *http1.Response, now time.Time) {
	p, why := v.readPolicy(200, h.Fields, now)
	part, _ := h.Field("content-range", 0)
	size, hasSize := http1.ParseLength(part[bytes.LastIndexByte(part, '/')+1:])
	switch {
	case why != none:
	case v.Personal && !p.public:
		why = notPublic
	case h.Status != 304 && (!hasSize || size > v.Options.MaxBody):
		why = tooLarge
	case v.flight == nil:
		return
	default:
		s, f := v.Store, v.flight
		v.flight, v.Refresh, why = nil, true, ownStatus // if nothing comes of it, the next ones do not try again
		f.isVacant.Store(true)
		time.AfterFunc(takeoverWait, func() {
			if f.isVacant.CompareAndSwap(true, false) {
				s.land(f, true)
			}
		})
	}
	v.Store.noteRefusal(v.partialKind(), why, now)
}

// IsInVain reports whether a request in the background need not read the body, because it is too large for an entry.
func (v *Visit) IsInVain(h *http1.Response) bool {
	if !v.Background || v.entry != nil || h == nil || h.ContentLength <= v.Options.MaxBody {
		return false
	}
	v.refuse(tooLarge, true, time.Now())
	return true
}
