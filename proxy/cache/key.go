package cache

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"hash/maphash"
	"slices"
	"strings"

	"jetway/proxy/http1"
)

// This file decides which requests may share a response. They need the same
//
//   - key: tenant, host, path and query. A change of the URL and a purge remove all entries of a key.
//   - context: the route, the escapes in the URL, and the headers that the cache does not know. Nobody can know what a member does with those.
//   - variant: the values of the usual headers on which this response depends. The member names them in Vary, and the
//     cache adds those that it may have forgotten.
//
// From status 300 on, the variant also has User-Agent, Referer and credentials. Of request IDs and tracing headers, the context
// has only the name. A file of shared_paths that has the host or the tenant's name in it stays apart.

// headerClass says where a header of a request counts.
type headerClass uint8

const (
	unknownHeader headerClass = iota // name and value are in the context
	tracingHeader                    // its value differs for each request or client, so only its name is in the context
	usualHeader                      // it can be in the variant
)

// classOf takes a name in lower case.
func classOf(name []byte) headerClass {
	switch string(name) {
	case "host", "accept", "accept-encoding", "accept-language", "user-agent", "referer", "cookie", "authorization", "cache-control", "pragma", "priority", "te",
		"if-none-match", "if-modified-since", "if-range", "range", "content-length", "upgrade-insecure-requests", "dnt", "sec-gpc", "sec-purpose", "purpose", "from",
		"sec-fetch-dest", "sec-fetch-mode", "sec-fetch-site", "sec-fetch-user", "sec-fetch-storage-access", "sec-ch-ua", "sec-ch-ua-mobile", "sec-ch-ua-platform",
		"alt-used", "traceparent", "tracestate":
		return usualHeader
	case "via", "x-real-ip", "true-client-ip", "cf-connecting-ip", "fastly-client-ip", "x-azure-clientip", "x-azure-socketip", "x-envoy-external-address", "x-original-forwarded-for",
		"cf-ray", "x-amz-cf-id", "x-azure-ref", "x-varnish", "x-timer", "x-cloud-trace-context", "sentry-trace", "baggage", "b3", "newrelic":
		return tracingHeader
	}
	// Such as X-Correlation-Id, X-B3-TraceId, X-Request-Start and Req-Number.
	for _, end := range [...]string{"id", "number", "num", "start"} {
		if rest, ok := bytes.CutSuffix(name, []byte(end)); ok {
			rest = bytes.TrimSuffix(rest, []byte("-"))
			switch string(rest[bytes.LastIndexByte(rest, '-')+1:]) {
			case "req", "request", "trace", "span", "parentspan", "correlation":
				return tracingHeader
			}
		}
	}
	return unknownHeader
}

func (v *Visit) classOf(lowerName, value []byte) headerClass {
	if slices.ContainsFunc(v.Options.IgnoreHeaders, func(name string) bool { return bytes.EqualFold(lowerName, []byte(name)) }) {
		return usualHeader
	}
	if string(lowerName) == "range" && !isOfBytes(value) { // such as the rows of a table, which members send with status 200
		return unknownHeader
	}
	return classOf(lowerName)
}

// appendOrigin appends the part of a key before the path.
func appendOrigin(b, tenant, host []byte, sharedAs string) []byte {
	if sharedAs != "" {
		return append(append(append(b, "\n "...), sharedAs...), '\n')
	}
	return append(append(append(append(b, tenant...), '\n'), host...), '\n')
}

// NoteWrite removes the entries of a URL that a client has changed (RFC 9111, 4.4), here and at the peers. target is its path and
// query, and the rest is as in Request.
func (s *Store) NoteWrite(tenant, host []byte, sharedAs string, target []byte) {
	var buf [256]byte
	s.noteChange(oneSpelling(append(appendOrigin(buf[:0], tenant, host, sharedAs), target...)))
}

// oneSpelling changes a key in place, so that it is the same however the client has escaped its target.
func oneSpelling(key []byte) []byte {
	n := bytes.IndexByte(key, '%')
	if n < 0 {
		return key
	}
	for i := n; i < len(key); i, n = i+1, n+1 {
		var c [1]byte
		if key[n] = key[i]; key[i] != '%' || i+2 >= len(key) {
			continue
		} else if _, err := hex.Decode(c[:], key[i+1:i+3]); err != nil {
			continue
		}
		if key[n], i = c[0], i+2; c[0] < ' ' || strings.IndexByte(`%/\?#;&=+`, c[0]) >= 0 { // these mean something else without the escape
			const digits = "0123456789ABCDEF"
			key[n], key[n+1], key[n+2] = '%', digits[c[0]>>4], digits[c[0]&15]
			n += 2
		}
	}
	return key[:n]
}

func (v *Visit) buildKey() {
	v.key = oneSpelling(append(append(appendOrigin(v.key[:0], v.Tenant, v.Head.Host, v.SharedAs), v.Path...), v.Head.Target[len(v.Head.Path):]...))
	v.hash = maphash.Bytes(v.Store.seed, v.key)
}

// buildContext adds the headers to what the caller has put into Context. It also finds the credentials among cookies.
func (v *Visit) buildContext() {
	if query := v.Head.Target[len(v.Head.Path):]; bytes.IndexByte(v.Path, '%') >= 0 || bytes.IndexByte(query, '%') >= 0 { // see oneSpelling
		v.Context = append(append(append(v.Context, "\n:"...), v.Path...), query...)
	}
	for i := range v.Head.Fields {
		f, begin := &v.Head.Fields[i], len(v.Context)
		if f.Drop { // members do not get it
			continue
		}
		switch v.Context = appendLower(append(v.Context, '\n'), f.Name); v.classOf(v.Context[begin+1:], f.Value) {
		case usualHeader:
			v.Context = v.Context[:begin]
		case unknownHeader:
			v.Context = append(append(v.Context, ':'), f.Value...)
		}
	}
	for name, value := range v.Head.Cookies() {
		v.Personal = v.Personal || v.countsCookie(name, value)
	}
	v.Personal = v.Personal && !v.IsPublic
	v.accepted, v.refused = readEncodings(v.Head)
	if v.wantsBytes() && v.accepted != 0 { // preparePart has had to leave Accept-Encoding
		v.accepted, v.refused = 0, ^encodings(0)
	}
	v.kind = v.hash ^ maphash.Bytes(v.Store.seed, v.Context)
	if v.Personal {
		v.kind = ^v.kind
	}
}

// countsCookie reports whether a cookie can mean something to a member. Some members also end a cookie at a comma or a space.
func (v *Visit) countsCookie(name, value []byte) bool {
	if i := bytes.IndexAny(value, ", \t"); i >= 0 && bytes.IndexByte(value[i:], '=') >= 0 || bytes.ContainsAny(name, ", \t") {
		return true
	}
	return !v.Sender.IsOwnCookie(name, value) && !v.Options.ignoresCookie(name)
}

// added returns the names and values of the headers that Jetway adds for the member.
func (v *Visit) added(yield func(name, value []byte) bool) {
	if len(v.addedLines) == 0 {
		v.addedLines = v.Sender.AppendAddedHeaders(v.addedLines)
	}
	for line := range bytes.Lines(v.addedLines) {
		if name, value, _ := bytes.Cut(line[:len(line)-2], []byte(":")); !yield(name, http1.Trim(value)) {
			return
		}
	}
}

// differsForAll reports whether a value of Jetway has the ID of the request or the address of its client.
func (v *Visit) differsForAll(value []byte) bool {
	return bytes.Equal(value, v.ID) || bytes.Contains(value, v.Client.AppendTo(nil))
}

// Parts of a variant that are no headers. varyAllCookies also has those of ignore_cookies.
const varyClient, varyTenant, varyEncodingText, varyAllCookies = ":client", ":tenant", ":accept-encoding", ":cookies"

// appendVariant appends what the request has for these names.
func (v *Visit) appendVariant(b []byte, names []string) []byte {
	for _, name := range names {
		switch name {
		case varyClient:
			b = v.Client.AppendTo(b)
		case varyTenant:
			b = append(append(append(b, v.Tenant...), ' '), v.Head.RawHost...)
			b = binary.LittleEndian.AppendUint64(b, uint64(v.Who.Key()))
		case "accept-encoding": // browsers spell the same in many ways
			b = append(b, byte(v.accepted))
		case varyEncodingText:
			for value, next := v.Head.Field("accept-encoding", 0); next >= 0; value, next = v.Head.Field("accept-encoding", next) {
				b = appendText(b, value)
			}
		case "cookie", varyAllCookies:
			for cookie, value := range v.Head.Cookies() {
				if v.countsCookie(cookie, value) || name == varyAllCookies && !v.Sender.IsOwnCookie(cookie, value) {
					b = appendText(appendText(b, cookie), value)
				}
			}
		default:
			b = v.appendValues(b, name)
		}
		for i := 0; ; i++ {
			edited, value, ok := v.Sender.Edit(i)
			if !ok {
				break
			} else if strings.EqualFold(edited, name) {
				b = appendText(append(b, 0), value)
			}
		}
		b = append(b, 0, 0)
	}
	return b
}

// appendValues appends the values of a header: those of the client, and those of Jetway.
func (v *Visit) appendValues(b []byte, name string) []byte {
	for value, next := v.Head.Field(name, 0); next >= 0; value, next = v.Head.Field(name, next) {
		b = appendText(b, value)
	}
	if classOf([]byte(name)) == usualHeader { // only browsers send these
		return b
	}
	for added, value := range v.added {
		if http1.EqualFold(added, name) {
			b = appendText(b, value)
		}
	}
	return b
}

// appendText appends a text so that its end is certain. Its first byte is not 0.
func appendText(b, text []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text)+1)), text...)
}

// suits reports whether an entry of the request's key may be its response.
func (v *Visit) suits(e *entry) bool {
	if v.Personal && !e.public || e.encoding&v.refused != 0 || !v.accepts(e.encoding) && !slices.Contains(e.vary, varyEncodingText) {
		return false
	}
	return e.variant == string(v.variantFor(e.vary))
}

// accepts reports whether the request names the encoding of a body.
func (v *Visit) accepts(e encodings) bool { return e == 0 || e&v.accepted&^otherEncoding != 0 }

// variantFor returns the variant of the request. The entries of a URL usually have the same names.
func (v *Visit) variantFor(names []string) []byte {
	if len(names) == 0 {
		return nil
	}
	if !slices.Equal(names, v.variantNames) {
		v.scratch, v.variantNames = v.appendVariant(v.scratch[:0], names), names
	}
	return v.scratch
}

// encodings is a set of content codings.
type encodings uint8

const otherEncoding encodings = 1 << 7

func encodingOf(name []byte) encodings {
	for i, known := range [...]string{"gzip", "br", "zstd", "deflate"} {
		if http1.EqualFold(name, known) {
			return 1 << i
		}
	}
	if len(name) == 0 || http1.EqualFold(name, "identity") {
		return 0
	}
	return otherEncoding
}

// readEncodings returns those that Accept-Encoding names, with a weight above 0 and without.
func readEncodings(r *http1.Request) (accepted, refused encodings) {
	for list, next := r.Field("accept-encoding", 0); next >= 0; list, next = r.Field("accept-encoding", next) {
		for item := range bytes.SplitSeq(list, []byte(",")) {
			name, weight, hasWeight := bytes.Cut(item, []byte(";"))
			if hasWeight && !bytes.ContainsAny(weight, "123456789") {
				refused |= encodingOf(http1.Trim(name))
			} else {
				accepted |= encodingOf(http1.Trim(name))
			}
		}
	}
	return accepted, refused &^ otherEncoding
}

// namesOfVary returns the headers on which a response depends, by its Vary and its kind.
func (v *Visit) namesOfVary(status int, fields []http1.Field, encoding encodings) (names []string, why refusal) {
	for i := range fields {
		if http1.EqualFold(fields[i].Name, "vary") {
			names = append(names, strings.FieldsFunc(strings.ToLower(string(fields[i].Value)), func(c rune) bool { return c == ',' || c == ' ' || c == '\t' })...)
		}
	}
	if slices.Contains(names, "*") {
		return nil, variesOnAll
	}
	if encoding != 0 { // it suits all clients that can read it
		names = slices.DeleteFunc(names, func(name string) bool { return name == "accept-encoding" })
	}
	for name, value := range v.added {
		if isOneOf(name, names...) && v.differsForAll(value) {
			return nil, variesOnAll
		}
	}
	kind, _ := find(fields, "content-type")
	if status != 200 || !isFile(kind) { // many applications choose pages by these, and do not say so
		names = append(names, "accept", "accept-language")
	}
	if status >= 300 { // one client must not cause an error or a redirect for all, by a value that is too long or blocked
		names = append(names, "user-agent", "referer", "cookie", varyAllCookies, "authorization", "range")
	}
	return names, none
}

// isFile reports whether a Content-Type is that of a script, a style, an image or the like.
func isFile(kind []byte) bool {
	return slices.ContainsFunc([]string{"image/", "font/", "video/", "audio/", "text/css", "text/javascript", "application/javascript", "application/x-javascript", "application/wasm"},
		func(prefix string) bool { return hasPrefix(kind, prefix) })
}
