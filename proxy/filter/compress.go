package filter

import (
	"bytes"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	brotli "github.com/molecule-man/go-brrr"

	"jetway/internal/problem"
	"jetway/proxy/accesslog"
	"jetway/proxy/http1"
)

// Compress compresses the responses of members.
type Compress struct {
	// `zstd`, `br` (Brotli) and `gzip`; of those that the client likes best, Jetway uses the first
	Encodings []string `key:"encodings" is:"encoding" default:"zstd, br, gzip"`
	// a response whose Content-Length is smaller stays as it is
	MinSize int64 `key:"min_size" is:"size" default:"1KiB"`
	// media types to compress; `*` stands for any text; event streams and gRPC are never compressed
	Types []string `key:"types" is:"media type" default:"text/*, application/json, application/*+json, application/javascript, application/x-javascript, application/xml, application/*+xml, application/wasm, image/svg+xml, font/ttf, font/otf"`
}

// encoding is one way to compress, with the encoders that are not in use.
type encoding struct {
	name    string
	tagEnd  string // replaces the last quote of an ETag
	memory  int64  // that an encoder needs at most
	unused  sync.Pool
	newBody func() Body
}

// tagMark begins what Jetway adds to the ETag of a response that it compresses. A weak ETag would do for caches,
// but never matches in If-Match, nor at members that only compare texts.
const tagMark = "-jetway-"

func newEncoding(name string) *encoding {
	const windowBits = 17 // the default windows need 10 MB and more for each response
	e := &encoding{name: name, tagEnd: tagMark + name + `"`}
	switch name { // only invalid options are errors
	case "zstd":
		e.memory, e.newBody = 5<<19, func() Body {
			w, _ := zstd.NewWriter(nil, zstd.WithWindowSize(1<<windowBits),
				zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true), zstd.WithZeroFrames(true))
			return w
		}
	case "br":
		e.memory, e.newBody = 2<<20, func() Body {
			w, _ := brotli.NewWriterOptions(nil, 3, brotli.WriterOptions{LGWin: windowBits})
			return w
		}
	default:
		e.memory, e.newBody = 5<<18, func() Body {
			w, _ := gzip.NewWriterLevel(nil, 5)
			return w
		}
	}
	return e
}

// encoder is the Body of one response.
type encoder struct {
	Body
	of    *encoding
	out   struct{ io.Writer } // where Body writes; so that an unused encoder keeps no connection alive
	holds bool                // there was a write since the last flush
}

func (e *encoder) Reset(to io.Writer) {
	e.out.Writer, e.holds = to, false
	e.Body.Reset(&e.out)
}

func (e *encoder) Write(b []byte) (int, error) {
	e.holds = true
	return e.Body.Write(b)
}

func (e *encoder) Flush() error {
	if !e.holds {
		return nil
	}
	e.holds = false
	return e.Body.Flush()
}

// compressor is the filter of Compress.
type compressor struct {
	*Compress
	encodings []*encoding
}

// New implements Settings.
func (c *Compress) New(env *Env) (Filter, error) {
	if len(c.Encodings) == 0 || len(c.Types) == 0 {
		return Filter{}, problem.New("encodings or types is empty", "at least one of each, or compress: off")
	}
	f := &compressor{Compress: c}
	for _, name := range c.Encodings {
		f.encodings = append(f.encodings, newEncoding(name))
	}
	skipped := env.Counter("compression_skipped_total", "Responses that were not compressed because memory was short.")
	return Filter{About: "compresses with " + strings.Join(c.Encodings, ", "), Request: f.request,
		Response: func(x *Exchange) {
			switch e := f.choose(x); {
			case e == nil:
			case x.Reserve(e.memory):
				e.begin(x)
			default:
				skipped.Add(1)
			}
		},
		Done: func(x *Exchange, o *accesslog.Outcome) {
			if e, ok := x.State.(*encoder); ok && o.Status != 500 { // which can be a panic within it
				e.out.Writer = nil
				e.of.unused.Put(e)
			}
		}}, nil
}

// request gives the member its own ETags back. With Jetway's in If-Range or If-Match it loses its range, so no client joins parts of both forms.
func (c *compressor) request(x *Exchange) *Reply {
	for _, name := range [...]string{"If-None-Match", "If-Match", "If"} { // the last one is of WebDAV (RFC 4918, 10.4)
		if !hasText(&x.Request.Header, name, tagMark) {
			continue
		}
		var lines [][]byte
		for tags, next := x.Request.Field(name, 0); next >= 0; tags, next = x.Request.Field(name, next) {
			lines = append(lines, tags)
		}
		tags := string(bytes.Join(lines, []byte(", ")))
		for _, e := range c.encodings {
			if _, at := x.Request.Field("accept-encoding", 0); name != "If-None-Match" || at < 0 || weight(x.Request, e.name) > 0 { // else a 304 would be of no use
				tags = strings.ReplaceAll(tags, e.tagEnd, `"`)
			}
		}
		if x.SetHeader(name, tags); name == "If-Match" {
			x.SetHeader("Range", "")
		}
	}
	if hasText(&x.Request.Header, "If-Range", tagMark) { // it never matches, but aiohttp does not compare it
		x.SetHeader("Range", "")
	}
	if x.DryRun {
		if e := c.accepted(x.Request); e != nil {
			x.Note("this client gets " + e.name + " where a response is compressed for it")
		} else {
			x.Note("this client accepts none of them")
		}
	}
	return nil
}

// choose returns the encoding for a response; nil: it stays as it is.
func (c *compressor) choose(x *Exchange) *encoding {
	h := x.Response
	if h.Status == 304 && !x.Own {
		c.confirm(x)
	}
	if _, encoded := h.Field("content-encoding", 0); encoded >= 0 { // response_headers can have replaced the Vary of the member or the cache
		vary(x, "Accept-Encoding")
	}
	if x.Own || h.Status < 200 || h.Status == 204 || h.Status == 205 || h.Status == 304 || !c.hasType(h) || !mayChange(h) {
		return nil
	}
	vary(x, "Accept-Encoding")
	length, _ := h.Field("content-length", 0)
	if n, known := http1.ParseLength(length); known && n < max(c.MinSize, 1) || h.Status == 206 || string(x.Request.Method) == "HEAD" {
		return nil
	}
	if span, _ := h.Field("content-range", 0); bytes.HasPrefix(span, []byte("bytes ")) { // some members send a part with 200
		return nil
	}
	return c.accepted(x.Request)
}

// confirm gives a 304 the ETag under which the client has the response.
func (c *compressor) confirm(x *Exchange) {
	vary(x, "Accept-Encoding")
	_, typeAt := x.Response.Field("content-type", 0)
	if _, tagsAt := x.Request.Field("if-none-match", 0); tagsAt < 0 && (typeAt < 0 || c.hasType(x.Response)) && mayChange(x.Response) && c.accepted(x.Request) != nil {
		x.Response.Drop("etag") // nothing tells which form the client has, and it would store this ETag with either
		return
	}
	tag, _ := x.Response.Field("etag", 0)
	open, ok := bytes.CutSuffix(tag, []byte(`"`))
	if !ok {
		return
	}
	isHeld := func(tag string) bool {
		return hasText(&x.Request.Header, "if-none-match", strings.TrimPrefix(tag, "W/"))
	}
	best, most := "", -1.0 // a shared cache names all forms that it has, and serves the one that is confirmed
	if isHeld(string(tag)) {
		most = 0
	}
	for _, e := range c.encodings {
		if own, q := string(open)+e.tagEnd, weight(x.Request, e.name); q > most && isHeld(own) {
			best, most = own, q
		}
	}
	if best != "" {
		x.SetResponseHeader("ETag", best)
	}
}

// begin compresses the response.
func (e *encoding) begin(x *Exchange) {
	body, ok := e.unused.Get().(*encoder)
	if !ok {
		body = &encoder{Body: e.newBody(), of: e}
	}
	tag, _ := x.Response.Field("etag", 0)
	if open, ok := bytes.CutSuffix(tag, []byte(`"`)); ok {
		x.SetResponseHeader("ETag", string(open)+e.tagEnd)
	} else if len(tag) > 0 && !bytes.HasPrefix(tag, []byte("W/")) { // without quotes, it has no place for the mark
		x.Response.Drop("etag")
	}
	x.Response.Drop("accept-ranges")
	x.SetResponseHeader("Content-Encoding", e.name)
	x.ChangeBody(body)
	x.State = body
}

// mayChange reports whether the member allows another encoding of the body.
func mayChange(h *http1.Response) bool {
	for _, name := range digestFields() {
		if _, next := h.Field(name, 0); next >= 0 || hasItem(&h.Header, "trailer", name) {
			return false
		}
	}
	for coding := range items(&h.Header, "content-encoding") {
		if !http1.EqualFold(coding, "identity") {
			return false
		}
	}
	return !hasItem(&h.Header, "cache-control", "no-transform")
}

func (c *compressor) hasType(h *http1.Response) bool {
	t, _ := h.Field("content-type", 0)
	t, _, _ = bytes.Cut(t, []byte(";"))
	t = http1.Trim(t)
	return !matches("text/event-stream", t) && !matches("application/grpc*", t) &&
		slices.ContainsFunc(c.Types, func(pattern string) bool { return matches(pattern, t) })
}

// matches compares a text with a pattern that can have one *. Case does not count.
func matches(pattern string, text []byte) bool {
	begin, end, hasStar := strings.Cut(pattern, "*")
	if !hasStar {
		return http1.EqualFold(text, pattern)
	}
	return len(text) >= len(begin)+len(end) && http1.EqualFold(text[:len(begin)], begin) && http1.EqualFold(text[len(text)-len(end):], end)
}

// accepted returns the encoding that the client likes best (RFC 9110, 12.5.3); nil: none.
func (c *compressor) accepted(r *http1.Request) (best *encoding) {
	most := 0.0
	for _, e := range c.encodings {
		if q := weight(r, e.name); q > most {
			best, most = e, q
		}
	}
	if best != nil && most < 1 && weight(r, "identity") > most {
		return nil
	}
	return best
}

// weight returns how much the client likes an encoding, from 0 to 1.
func weight(r *http1.Request, name string) (ofOthers float64) {
	for item := range items(&r.Header, "accept-encoding") {
		coding, parameter, _ := bytes.Cut(item, []byte(";"))
		isIt := http1.EqualFold(http1.Trim(coding), name)
		if !isIt && string(http1.Trim(coding)) != "*" {
			continue
		}
		q := 1.0
		if _, value, ok := bytes.Cut(parameter, []byte("=")); ok {
			q, _ = strconv.ParseFloat(string(http1.Trim(value)), 64) // 0 if it is no number
		}
		if isIt {
			return q
		}
		ofOthers = q
	}
	return ofOthers
}

// items returns the items of all headers with this name, which are lists.
func items(h *http1.Header, name string) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for list, next := h.Field(name, 0); next >= 0; list, next = h.Field(name, next) {
			for len(list) > 0 {
				var item []byte
				item, list, _ = bytes.Cut(list, []byte(","))
				if item = http1.Trim(item); len(item) > 0 && !yield(item) {
					return
				}
			}
		}
	}
}

func hasItem(h *http1.Header, name, want string) bool {
	for item := range items(h, name) {
		if http1.EqualFold(item, want) {
			return true
		}
	}
	return false
}

// hasText reports whether a header with this name contains a text.
func hasText(h *http1.Header, name, text string) bool {
	for value, next := h.Field(name, 0); next >= 0; value, next = h.Field(name, next) {
		if bytes.Contains(value, []byte(text)) {
			return true
		}
	}
	return false
}

// vary tells caches that the response depends on a header of the request. Some read only one Vary header, so
// it joins them.
func vary(x *Exchange, name string) {
	h, before, isNamed := &x.Response.Header, make([]byte, 0, 64), false
	for item := range items(h, "vary") {
		isNamed = isNamed || http1.EqualFold(item, name) || string(item) == "*"
		before = append(append(before, item...), ", "...)
	}
	if !isNamed {
		x.SetResponseHeader("Vary", string(before)+name)
	} else if hasSeveral(h, "vary") {
		x.SetResponseHeader("Vary", string(before[:len(before)-len(", ")]))
	}
}

func hasSeveral(h *http1.Header, name string) bool {
	_, next := h.Field(name, 0)
	if next >= 0 {
		_, next = h.Field(name, next)
	}
	return next >= 0
}
