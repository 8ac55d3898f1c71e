package cache

import (
	"bytes"
	"container/list"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"jetway/proxy/http1"
	"jetway/tenant"
)

// entry is a stored response. Only its last fields change.
type entry struct {
	alias                 string // see Visit.alias
	key, context, variant string
	hash                  uint64 // of key
	owner                 string
	shared                bool       // between tenants
	onlyFor               string     // the tenant of a shared one that has turned out to be its own
	who                   tenant.Who // zero: it is of no tenant of the directory, or of all
	vary                  []string   // sorted
	encoding              encodings  // of the body
	isFile                bool       // it is a script, a style or the like

	status   int
	head     []byte // status line and headers, without Age and Content-Length
	body     []byte
	tag      []byte        // the ETag that clients get
	modified time.Time     // for If-Modified-Since
	ofMember []http1.Field // the member's own validators, and its headers for policy
	policy
	askedAt, storedAt time.Time
	size              int64

	place       *list.Element // among those of its owner; nil: it is not in the Store; guarded by Store.mu
	isEvicted   bool          // guarded by Store.mu
	aliasAt     int           // its index in Store.byAlias; guarded by Store.mu
	users       atomic.Int32  // the Store, and the requests that hold it; its memory counts while there are any
	marks       atomic.Uint32
	refreshedAt atomic.Int64 // when the last request in the background began, in Unix nanoseconds
}

// entryOverhead is the memory of an entry beside its texts, with its places in the Store.
const entryOverhead = 1000

func (e *entry) sameVariant(other *entry) bool {
	return e.context == other.context && e.variant == other.variant && e.encoding == other.encoding && slices.Equal(e.vary, other.vary)
}

// overdue returns how long ago its time has ended; negative: it is fresh.
func (e *entry) overdue(now time.Time) time.Duration { return now.Sub(e.born) - e.fresh }

func (e *entry) validator(name string) string {
	value, _ := find(e.ofMember, name)
	return string(value)
}

// setHead takes the headers that clients get, without those about this request. It returns why they must not be stored.
func (v *Visit) setHead(e *entry, h *http1.Response, now time.Time) refusal {
	all := h.AppendHead(nil)
	e.head, e.status = nil, h.Status
	for line := range bytes.Lines(all) {
		name, _, _ := bytes.Cut(line, []byte(":"))
		offersInVain := e.encoding != 0 && isOneOf(name, "accept-ranges") // see rangeOf
		if len(e.head) == 0 || !isAboutOneRequest(name) && !v.onlyRepeatsID(name, line) && !offersInVain {
			e.head = append(e.head, line...)
		}
	}
	if len(e.header("date")) == 0 {
		e.head = http1.AppendField(e.head, "Date", now.UTC().Format(dateLayout))
	}
	e.head = slices.Clip(bytes.Clone(e.head))
	if e.tag, e.modified = e.header("etag"), parseDate(e.header("last-modified")); e.modified.IsZero() {
		e.modified = parseDate(e.header("date"))
	}
	if hasID(e.head, v.ID) {
		return hasRequestID
	}
	return none
}

// onlyRepeatsID reports whether a header is there to repeat the ID of the request. Many proxies pass on the ID of their client,
// who could choose a part of Content-Security-Policy. So with such an ID, the header must also be named like one.
func (v *Visit) onlyRepeatsID(name, line []byte) bool {
	if !hasID(line, v.ID) {
		return false
	}
	name = appendLower(nil, name)
	return v.Head.ID == nil || bytes.HasSuffix(name, []byte("id")) || classOf(name) == tracingHeader
}

func isAboutOneRequest(name []byte) bool {
	return isOneOf(name, "age", "content-length", "x-request-id", "traceresponse", "set-cookie", "set-cookie2", "authentication-info",
		"proxy-authenticate", "proxy-authentication-info", "proxy-authorization")
}

// hasID reports whether a text has the ID of a request. One that a proxy in front has chosen can be too short to tell.
func hasID(text, id []byte) bool { return len(id) >= echoMin && bytes.Contains(text, id) }

// header returns the value of the first stored header with this name.
func (e *entry) header(name string) []byte {
	for line := range bytes.Lines(e.head) {
		if have, value, _ := bytes.Cut(line[:len(line)-2], []byte(":")); http1.EqualFold(have, name) {
			return http1.Trim(value)
		}
	}
	return nil
}

// keepOfMember copies the headers that a later 304 needs.
func (e *entry) keepOfMember(fields []http1.Field) {
	e.ofMember = nil
	for _, f := range fields {
		if isPolicy(f.Name) || isOneOf(f.Name, "etag", "last-modified") {
			e.ofMember = append(e.ofMember, http1.Field{Name: bytes.Clone(f.Name), Value: bytes.Clone(f.Value)})
		}
	}
}

func (e *entry) measure() {
	e.size = int64(entryOverhead + len(e.key) + len(e.alias) + len(e.context) + len(e.variant) + len(e.head) + cap(e.body))
	for _, f := range e.ofMember {
		e.size += int64(100 + len(f.Value))
	}
	for _, name := range e.vary {
		e.size += int64(16 + len(name))
	}
}

// appendResponse appends the headers for a request, without the empty line, and returns status and body.
func (e *entry) appendResponse(b []byte, r *http1.Request, now time.Time) (head []byte, status int, body []byte) {
	headers := e.head[bytes.IndexByte(e.head, '\n')+1:]
	switch from, to := e.rangeOf(r); {
	case e.isKnownTo(r):
		b, status = append(b, "HTTP/1.1 304 Not Modified\r\n"...), 304
		for line := range bytes.Lines(headers) {
			if !hasPrefix(line, "content-") || hasPrefix(line, "content-location:") || hasPrefix(line, "content-security-") {
				b = append(b, line...)
			}
		}
	case from < 0:
		b, status, body = append(b, e.head...), e.status, e.body
	case from >= to:
		b, status = fmt.Appendf(b, "HTTP/1.1 416 Range Not Satisfiable\r\nContent-Range: bytes */%d\r\n", len(e.body)), 416
	default:
		b, status, body = append(b, "HTTP/1.1 206 Partial Content\r\n"...), 206, e.body[from:to]
		for line := range bytes.Lines(headers) {
			// Some members send Content-Range with the whole body too. The checksums are of the bytes in one message (RFC 9530, 2).
			if name, _, _ := bytes.Cut(line, []byte(":")); !isOneOf(name, "content-range", "content-digest", "content-md5") {
				b = append(b, line...)
			}
		}
		b = fmt.Appendf(b, "Content-Range: bytes %d-%d/%d\r\n", from, to-1, len(e.body))
	}
	if status != 304 && status != 204 {
		b = append(strconv.AppendInt(append(b, "Content-Length: "...), int64(len(body)), 10), "\r\n"...)
	}
	age := min(max(now.Sub(e.born)/time.Second, 0), 1<<31)
	return append(strconv.AppendInt(append(b, "Age: "...), int64(age), 10), "\r\n"...), status, body
}

// isKnownTo reports whether the client has the response already (RFC 9111, 4.3.2).
func (e *entry) isKnownTo(r *http1.Request) bool {
	if e.status >= 300 {
		return false
	}
	tags, next := r.Field("if-none-match", 0)
	if next < 0 {
		text, _ := r.Field("if-modified-since", 0)
		since := parseDate(text)
		return !since.IsZero() && !e.modified.IsZero() && !e.modified.After(since)
	}
	own := bytes.TrimPrefix(e.tag, []byte("W/"))
	for ; next >= 0; tags, next = r.Field("if-none-match", next) {
		for tag, rest, ok := http1.NextDirective(tags); ok; tag, rest, ok = http1.NextDirective(rest) {
			if string(tag) == "*" || len(own) > 0 && bytes.Equal(bytes.TrimPrefix(tag, []byte("W/")), own) {
				return true
			}
		}
	}
	return false
}

// rangeOf returns the part of the body that the client wants; from is negative if it gets all, as it does for several ranges.
// A compressed body has no ranges, because it can differ when it is made again.
func (e *entry) rangeOf(r *http1.Request) (from, to int64) {
	text, next := r.Field("range", 0)
	if next < 0 || e.status != 200 || e.encoding != 0 || string(r.Method) != "GET" || !isOfBytes(text) || len(e.body) == 0 {
		return -1, 0
	}
	if known, next := r.Field("if-range", 0); next >= 0 && (len(known) == 0 || hasPrefix(known, "w/") || !bytes.Equal(known, e.tag) && !bytes.Equal(known, e.header("last-modified"))) {
		return -1, 0
	}
	size := int64(len(e.body))
	first, last, hasDash := bytes.Cut(http1.Trim(text[len("bytes="):]), []byte("-"))
	from, hasFirst := http1.ParseLength(first)
	to, hasLast := http1.ParseLength(last)
	switch {
	case !hasDash:
	case len(first) == 0 && hasLast:
		return max(size-to, 0), size
	case hasFirst && len(last) == 0:
		return from, size
	case hasFirst && hasLast && from <= to:
		return from, min(to, size-1) + 1
	}
	return -1, 0
}
