package http1

import (
	"bytes"
	"cmp"
	"strconv"
)

// Mistake is a rule of HTTP that a member broke, although its response has only
// one sensible meaning. Jetway corrects such responses, and counts and logs the
// mistakes, so that operators can repair the application.
type Mistake uint8

// All mistakes. Exported are those that a ResponseParser cannot find.
const (
	statusLineMistake Mistake = iota
	StatusMistake
	lineEndMistake
	foldMistake
	colonMistake
	nameMistake
	valueMistake
	lengthMistake
	encodingMistake
	lengthAndChunksMistake
	connectionMistake
	ChunkMistake
	AmountMistake
	MistakeCount // number of mistakes
)

// Describe returns the name of the mistake in metrics and logs, and the rule that
// was broken.
func (m Mistake) Describe() (code, rule string) {
	d := [MistakeCount][2]string{
		statusLineMistake:      {"status_line", "the first line must be HTTP/1.1, a space, three digits and a space"},
		StatusMistake:          {"status", "the status must be between 100 and 599"},
		lineEndMistake:         {"line_end", "a line must end with CR LF"},
		foldMistake:            {"folded_header", "a header must be on one line"},
		colonMistake:           {"space_before_colon", "there must be no space before the colon of a header"},
		nameMistake:            {"header_name", "a header name must have only letters, digits and hyphens; clients do not get this header"},
		valueMistake:           {"control_character", "a header must have no control characters"},
		lengthMistake:          {"content_length", "there must be only one Content-Length"},
		encodingMistake:        {"transfer_encoding", "Transfer-Encoding must be chunked, only once"},
		lengthAndChunksMistake: {"length_and_chunked", "there must be no Content-Length if the body is chunked"},
		connectionMistake:      {"connection", "Connection must be a list of names"},
		ChunkMistake:           {"chunk", "a chunk must begin with its size in hexadecimal and CR LF"},
		AmountMistake:          {"amount", "Jetway-Amounts must have NAME=NUMBER, with a name of tenants.amounts and a whole number up to 1000000000; this value is not counted"},
	}[m]
	return d[0], d[1]
}

// If a response breaks one of these rules, two recipients could understand it
// differently. Clients get 502 instead.
const (
	ruleStatusLine = "the first line must be an HTTP status line"
	ruleColon      = "a header must be NAME: VALUE"
	ruleNUL        = "a header must not contain NUL or a CR without LF"
	ruleLength     = "Content-Length must be a number"
	ruleTwoLengths = "two Content-Length headers must not differ"
	ruleEncoding   = "Transfer-Encoding must be chunked"
	ruleContradict = "Content-Length and Transfer-Encoding must not contradict each other"
	RuleTooLarge   = "the headers must be smaller than 128 KiB"
	ruleTooMany    = "there must be at most 1000 headers"
)

// corrector rewrites malformed response headers, so that the strict parser
// accepts them. It accepts only headers with one sensible meaning.
type corrector struct {
	out   []byte               // the corrected headers
	found [MistakeCount][]byte // the first line with each mistake; nil: there is none
	rule  string               // the rule because of which the headers cannot be corrected
	line  []byte               // the line that breaks it

	length           int64 // Content-Length; -1: none
	coded            bool  // there is a Transfer-Encoding
	chunked          bool
	framingLine      []byte // the last header of these two
	framingMalformed bool   // one of them was malformed, so that other recipients may ignore it
}

// findMalformedEnd is like findEnd, but a line can also end with LF alone,
// and empty lines may come first.
func findMalformedEnd(b []byte, from int) (length, next int) {
	for started := len(bytes.TrimLeft(b[:from], "\r\n")) > 0; ; {
		i := bytes.IndexByte(b[from:], '\n')
		if i < 0 {
			return 0, from
		}
		end := from + i + 1
		empty := len(trimCR(b[from:end-1])) == 0
		if empty && started {
			return end, 0
		}
		started = started || !empty
		from = end
	}
}

// firstLine returns the first line of b without its end.
func firstLine(b []byte) []byte {
	line, _, _ := bytes.Cut(b, []byte("\n"))
	return trimCR(line)
}

func trimCR(line []byte) []byte { return bytes.TrimRight(line, "\r") }

// otherProtocol returns the rule for the first bytes of a member that speaks TLS or HTTP/2; empty: they are neither.
func otherProtocol(b []byte) string {
	switch {
	case bytes.HasPrefix(b, []byte("\x15\x03")): // an alert
		return ruleStatusLine + ", but this is TLS, which needs a member with https"
	case len(b) >= 9 && b[0] == 0 && (b[3] == 4 || b[3] == 7) && string(b[4:9]) == "\x00\x00\x00\x00\x00": // SETTINGS or GOAWAY
		return ruleStatusLine + ", but this is HTTP/2, which needs member_protocol: h2, and for WebSocket a member with RFC 8441"
	}
	return ""
}

// parse parses malformed headers after it has corrected them. b is what has
// arrived, and n is the result of findMalformedEnd. If the headers have no certain
// meaning, it returns the rule that they break, and the line.
func (c *corrector) parse(h *Response, b []byte, n int) (rule string, line []byte) {
	start := bytes.TrimLeft(b, "\r\n")
	first := firstLine(start)
	m := min(len(start), len("HTTP/"))
	switch {
	case string(start[:m]) != "HTTP/"[:m]:
		return cmp.Or(otherProtocol(b), ruleStatusLine), first
	case n > ResponseHeadersMax, n == 0 && len(b) >= ResponseHeadersMax:
		return RuleTooLarge, first
	case n == 0:
		return "", nil
	case !c.correct(b[:n]):
		return c.rule, c.line
	case !h.parse(c.out, true):
		return ruleTooMany, first
	case h.irregular != nil:
		c.note(connectionMistake, h.irregular)
	}
	return "", nil
}

// correct rewrites the headers that findMalformedEnd found into c.out. If it
// returns false, c.rule is the rule that they break, and c.line the line.
func (c *corrector) correct(b []byte) bool {
	*c = corrector{length: -1}
	for first := true; len(b) > 0 && c.rule == ""; {
		line := c.cutLine(&b)
		if len(line) == 0 {
			continue // before the status line, or the end
		}
		folded := continues(b)
		if folded {
			line = c.unfold(line, &b)
		}
		switch {
		case first && folded:
			c.reject(ruleColon, line)
		case bytes.IndexByte(line, 0) >= 0 || bytes.IndexByte(line, '\r') >= 0:
			c.reject(ruleNUL, line)
		case first:
			c.statusLine(line)
			first = false
		default:
			c.field(line, folded)
		}
	}
	if c.rule == "" {
		c.framing()
	}
	return c.rule == ""
}

func (c *corrector) reject(rule string, line []byte) {
	if c.rule == "" {
		c.rule, c.line = rule, line
	}
}

func (c *corrector) note(m Mistake, line []byte) {
	if c.found[m] == nil {
		c.found[m] = line
	}
}

// cutLine removes the first line from b and returns it without its end.
func (c *corrector) cutLine(b *[]byte) []byte {
	end := bytes.IndexByte(*b, '\n')
	line := trimCR((*b)[:end])
	*b = (*b)[end+1:]
	if len(line) != end-1 {
		c.note(lineEndMistake, line)
	}
	return line
}

// continues reports whether b begins with a part of the header before it (RFC
// 9112, 5.2).
func continues(b []byte) bool { return len(b) > 0 && (b[0] == ' ' || b[0] == '\t') }

// unfold joins a header with the next lines in b that belong to it.
func (c *corrector) unfold(line []byte, b *[]byte) []byte {
	c.note(foldMistake, line)
	joined := bytes.Clone(line)
	for continues(*b) {
		joined = append(append(joined, ' '), Trim(c.cutLine(b))...)
	}
	return joined
}

// statusLine accepts additional spaces, and every version as HTTP/1.1 except
// HTTP/1.0.
func (c *corrector) statusLine(line []byte) {
	if len(line) < 12 || string(line[:5]) != "HTTP/" || line[5] < '1' || line[5] > '9' || line[6] != '.' || !isDigit(line[7]) ||
		line[8] != ' ' && line[8] != '\t' {
		c.reject(ruleStatusLine, line)
		return
	}
	status := Trim(line[8:])
	if len(status) < 3 || !isDigit(status[0]) || status[0] == '0' || !isDigit(status[1]) || !isDigit(status[2]) || len(status) > 3 && isDigit(status[3]) {
		c.reject(ruleStatusLine, line)
		return
	}
	version := "HTTP/1.1 "
	if line[5] == '1' && line[7] == '0' {
		version = "HTTP/1.0 "
	}
	c.out = append(append(append(c.out, version...), status[:3]...), ' ')
	c.out = append(c.out, Trim(status[3:])...)
	if !bytes.HasPrefix(c.out, line) { // the space after the status may be missing
		c.note(statusLineMistake, line)
	}
	c.out = append(c.out, "\r\n"...)
}

// field corrects one header.
func (c *corrector) field(line []byte, folded bool) {
	before, value, ok := bytes.Cut(line, []byte(":"))
	name := bytes.TrimRight(before, " \t")
	switch {
	case !ok || len(name) == 0 || bytes.IndexFunc(name, controlOrSpace) >= 0: // the end of the headers for Python
		c.reject(ruleColon, line)
		return
	case !allInClass(name, tokenChars): // clients ignore such headers
		c.note(nameMistake, line)
		return
	case len(name) != len(before):
		c.note(colonMistake, line)
	}
	value = Trim(value)
	switch k, _ := classifyResponseHeader(name); k {
	case kindContentLength:
		c.contentLength(value, line)
	case kindTransferEncoding:
		c.transferEncoding(value, line)
	default:
		if !allInClass(value, valueChars) {
			c.note(valueMistake, line)
		}
		c.out = append(append(append(append(c.out, name...), ": "...), value...), "\r\n"...)
		return
	}
	c.framingLine, c.framingMalformed = line, c.framingMalformed || folded || len(name) != len(before)
}

func controlOrSpace(r rune) bool { return r <= ' ' || r == 0x7f }

func (c *corrector) contentLength(list, line []byte) {
	for token, rest, ok := nextItem(list); ok; token, rest, ok = nextItem(rest) {
		n, valid := ParseLength(token)
		switch {
		case !valid:
			c.reject(ruleLength, line)
		case c.length < 0:
			c.length = n
		case c.length != n:
			c.reject(ruleTwoLengths, line)
		default:
			c.note(lengthMistake, line)
		}
	}
}

func (c *corrector) transferEncoding(list, line []byte) {
	if c.coded || !EqualFold(list, "chunked") {
		c.note(encodingMistake, line)
	}
	c.coded = true
	for token, rest, ok := nextItem(list); ok; token, rest, ok = nextItem(rest) {
		switch {
		case EqualFold(token, "chunked"):
			c.chunked = true // members that send it twice encode the body once
		case len(token) > 0 && (!EqualFold(token, "identity") || c.chunked):
			c.reject(ruleEncoding, line)
		}
	}
}

// framing ends the headers with one header that says how the body ends. If two
// say this, the chunks count. The connection is not used again if another
// recipient could find another end (RFC 9112, 6.3).
func (c *corrector) framing() {
	const old = len("HTTP/1.")
	switch {
	case c.coded && c.length >= 0 && (c.framingMalformed || c.chunked && c.out[old] == '0'):
		c.reject(ruleContradict, c.framingLine)
	case c.coded && c.length >= 0:
		c.note(lengthAndChunksMistake, c.framingLine)
		c.out = append(c.out, "Connection: close\r\n"...)
	case c.chunked && c.out[old] == '0': // HTTP/1.0 has no chunks, but members send them
		c.note(encodingMistake, c.framingLine)
		c.out[old] = '1'
		c.out = append(c.out, "Connection: close\r\n"...)
	}
	switch {
	case c.chunked:
		c.out = append(c.out, "Transfer-Encoding: chunked\r\n"...)
	case c.length >= 0:
		c.out = append(c.out, "Content-Length: "...)
		c.out = append(strconv.AppendInt(c.out, c.length, 10), "\r\n"...)
	}
	c.out = append(c.out, "\r\n"...)
}
