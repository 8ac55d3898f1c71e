package http1

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"
)

// testRules are the rules for a client that is not a trusted proxy.
func testRules() *Rules {
	return &Rules{FieldsMax: 100, TenantHeaders: [2]string{"x-tenant-id", "x-tenant-name"}}
}

// parseRequest parses complete headers, as a connection does.
func parseRequest(t testing.TB, raw string) (*Request, Error) {
	t.Helper()
	b, r := []byte(raw), &Request{}
	skip, n, err := new(RequestScanner).Scan(b, 1<<20)
	if err != 0 {
		return nil, err
	}
	if n == 0 {
		t.Fatalf("%q is not a whole head", raw)
	}
	return r, r.Parse(b[skip:skip+n], testRules())
}

// code returns the reason code of an error.
func code(err Error) string {
	_, c, _ := err.Describe()
	return c
}

func TestEveryErrorIsComplete(t *testing.T) {
	for e := Error(1); e < ErrorCount; e++ {
		if status, code, text := e.Describe(); status < 400 || code == "" || text == "" {
			t.Errorf("error %d: status %d, code %q, text %q", e, status, code, text)
		}
	}
	for m := range MistakeCount {
		if code, rule := m.Describe(); code == "" || rule == "" {
			t.Errorf("mistake %d: code %q, rule %q", m, code, rule)
		}
	}
}

func TestRequestHeadRefuses(t *testing.T) {
	f := func(raw string, want Error) {
		t.Helper()
		if _, got := parseRequest(t, raw); got != want {
			t.Fatalf("%q: %v, want %v", raw, code(got), code(want))
		}
	}
	const host = "Host: t1.lb.test\r\n"
	f("GET / HTTP/1.1\r\n"+host+"\r\n", 0)
	f("GET / HTTP/1.1\nHost: a\n\n", BadHeader)
	f("GET\t/\tHTTP/1.1\r\n"+host+"\r\n", badRequestLine)
	f("GET / HTTP/1.1 \r\n"+host+"\r\n", badRequestLine)
	f("GET  / HTTP/1.1\r\n"+host+"\r\n", badRequestLine)
	f("GET /\r\n"+host+"\r\n", badRequestLine)
	f("GET / http/1.1\r\n"+host+"\r\n", badRequestLine)
	f("GET / HTTP/2.0\r\n"+host+"\r\n", unsupportedVersion)
	f("GET / HTTP/1.2\r\n"+host+"\r\n", 0)
	f("GET / HTTP/11\r\n"+host+"\r\n", badRequestLine)
	f("G\x00T / HTTP/1.1\r\n"+host+"\r\n", badRequestLine)
	f("GET /a\x00b HTTP/1.1\r\n"+host+"\r\n", badTarget)
	f("GET /#x HTTP/1.1\r\n"+host+"\r\n", badTarget)
	f("GET * HTTP/1.1\r\n"+host+"\r\n", badTarget)
	f("OPTIONS * HTTP/1.1\r\n"+host+"\r\n", 0)
	f("get / HTTP/1.1\r\n"+host+"\r\n", 0)
	f("CONNECT a:1 HTTP/1.1\r\n"+host+"\r\n", MethodNotAllowed)
	f("TRACE / HTTP/1.1\r\n"+host+"\r\n", MethodNotAllowed)
	f("GET / HTTP/1.1\r\nX-A : b\r\n"+host+"\r\n", BadHeader)
	f("GET / HTTP/1.1\r\n X-A: b\r\n"+host+"\r\n", BadHeader)
	f("GET / HTTP/1.1\r\n"+host+"foo bar\r\n\r\n", BadHeader)
	f("GET / HTTP/1.1\r\n"+host+": x\r\n\r\n", BadHeader)
	f("GET / HTTP/1.1\r\n"+host+"X: a\x00b\r\n\r\n", BadHeader)
	f("GET / HTTP/1.1\r\n"+host+"Cookie: a=\x01\x7f\r\n\r\n", 0)
	f("GET / HTTP/1.1\r\n"+host+"Connection: close\x0b\r\n\r\n", BadHeader)
	f("GET / HTTP/1.1\r\n"+host+"X-Tenant-Id: 1\x01\r\n\r\n", BadHeader)
	f("GET / HTTP/1.1\r\nHost: t1.lb.test\x01\r\n\r\n", BadHeader)
	f("GET / HTTP/1.1\r\n"+host+"X: a\rY: b\r\n\r\n", BadHeader)
	f("GET / HTTP/1.1\r\n"+host+"X: a\r\n b\r\n\r\n", BadHeader)
	f("GET / HTTP/1.1\r\n"+host+"X: \xff\xfe\r\n\r\n", 0)
	f("GET / HTTP/1.1\r\n\r\n", badHost)
	f("GET / HTTP/1.0\r\n\r\n", 0)
	f("GET / HTTP/1.1\r\nHost:\r\n\r\n", badHost)
	f("GET / HTTP/1.1\r\n"+host+host+"\r\n", badHost)
	for _, bad := range []string{"a, b", "a@b", "a:99999", "a:x", "a b", "a/b", "[::1", "[x]", "a..b", "-", ".", "a:80:80", "[::1]x"} {
		want := badHost
		if bad == "-" {
			want = 0 // no name of ours, but a label
		}
		f("GET / HTTP/1.1\r\nHost: "+bad+"\r\n\r\n", want)
	}
	f("GET / HTTP/1.1\r\nHost: [::1]:80\r\n\r\n", 0)
	f("GET / HTTP/1.1\r\nHost: a.:80\r\n\r\n", 0)
	f("GET http://t1.lb.test/x HTTP/1.1\r\n"+host+"\r\n", 0)
	f("GET http://T1.lb.test HTTP/1.1\r\n"+host+"\r\n", 0)
	f("GET http://t2.lb.test/x HTTP/1.1\r\n"+host+"\r\n", badTarget)
	f("GET http://u:p@t1.lb.test/x HTTP/1.1\r\n"+host+"\r\n", badTarget)
	f("GET ftp://t1.lb.test/x HTTP/1.1\r\n"+host+"\r\n", badTarget)
	f("GET t1.lb.test/x HTTP/1.1\r\n"+host+"\r\n", badTarget)
	for _, bad := range []string{"-1", "+5", "0x5", "5 5", "", "5,5", "18446744073709551621", "9223372036854775808", "5.0", "5\x00"} {
		want := badContentLength
		if strings.Contains(bad, "\x00") {
			want = BadHeader
		}
		f("POST / HTTP/1.1\r\n"+host+"Content-Length: "+bad+"\r\n\r\n", want)
	}
	f("POST / HTTP/1.1\r\n"+host+"Content-Length: 5\r\nContent-Length: 5\r\n\r\n", 0)
	f("POST / HTTP/1.1\r\n"+host+"Content-Length: 5\r\nContent-Length: 05\r\n\r\n", badContentLength)
	f("POST / HTTP/1.1\r\n"+host+"Content-Length: 005\r\n\r\n", 0)
	f("POST / HTTP/1.1\r\n"+host+"Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n", badTransferEncoding)
	f("POST / HTTP/1.0\r\n"+host+"Transfer-Encoding: chunked\r\n\r\n", badTransferEncoding)
	for value, want := range map[string]Error{"chunked": 0, "Chunked": 0, "chunked, chunked": badTransferEncoding,
		"gzip, chunked": unknownTransferEncoding, "chunked, gzip": badTransferEncoding, "chunked,": badTransferEncoding, `"chunked"`: badTransferEncoding,
		"chunked;q=1": badTransferEncoding, "": badTransferEncoding, "gzip": unknownTransferEncoding, "identity": badTransferEncoding, "x chunked": badTransferEncoding} {
		f("POST / HTTP/1.1\r\n"+host+"Transfer-Encoding: "+value+"\r\n\r\n", want)
	}
	f("GET / HTTP/1.1\r\n"+host+"Expect: y 100-continue\r\n\r\n", badExpect)
	f("GET / HTTP/1.0\r\n"+host+"Expect: 200-maybe\r\n\r\n", 0)
	f("GET / HTTP/1.1\r\n"+host+"Connection: upgrade\r\nUpgrade: websocket\r\nContent-Length: 4\r\n\r\n", BadUpgrade)
	f("GET / HTTP/1.1\r\n"+host+strings.Repeat("A: b\r\n", 100)+"\r\n", HeadersTooLarge)
}

func TestRequestHeadDrops(t *testing.T) {
	h, f := parseRequest(t, "GET / HTTP/1.1\r\nHost: a\r\nConnection: close, X-Secret\r\nX-Secret: 1\r\n"+
		"Connection: X-Other, Content-Length, Host\r\nx-OTHER: 1\r\nKeep: 1\r\nContent-Length: 0\r\nX_Tenant_Id: 2\r\n"+
		"X-Tenant-Id: 2\r\nTransfer_Encoding: chunked\r\nX-Forwarded-Anything: 1\r\nForwarded: for=1\r\nProxy: x\r\n"+
		"TE: gzip\r\nKeep-Alive: 1\r\nProxy-Authorization: x\r\nTrailer: X\r\nHTTP2-Settings: x\r\nX_Custom: 1\r\n\r\n")
	if f != 0 {
		t.Fatal(code(f))
	}
	var kept []string
	for _, fl := range h.Fields {
		if !fl.Drop {
			kept = append(kept, string(fl.Name))
		}
	}
	if got := strings.Join(kept, " "); got != "Host Keep Content-Length X_Custom" {
		t.Fatalf("kept %q", got)
	}
}

// FuzzRequestHead: there is no panic, and net/http understands every accepted
// request in the same way.
func FuzzRequestHead(f *testing.F) {
	for _, s := range []string{
		"GET / HTTP/1.1\r\nHost: a\r\n\r\n",
		"POST /t/x?y=z HTTP/1.1\r\nHost: a:80\r\nContent-Length: 5\r\n\r\n",
		"POST http://a/ HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n",
		"OPTIONS * HTTP/1.0\r\nHost: [::1]\r\nConnection: keep-alive\r\n\r\n",
		"GET /caf\xc3\xa9\\%5C?\xe9 HTTP/1.1\r\nHost: a\r\nCookie: a=\x01\r\n\r\n",
		"GET http://a?x HTTP/1.0\r\n\r\n",
		"GET / HTTP/1.0\r\nExpect:\r\n\r\n",
		"POST http://a:80/ HTTP/1.2\r\nHost: a\r\nContent-Length: 5\r\nContent-Length: 5\r\nConnection: close;x, \"y\"\r\n\r\n",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		checkMethod(raw)
		skip, n, err1 := new(RequestScanner).Scan(raw, 1<<20)
		raw = raw[skip:]
		h := &Request{}
		if err1 != 0 || n == 0 || h.Parse(bytes.Clone(raw[:n]), testRules()) != 0 {
			return
		}
		r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(maskControls(raw[:n]))))
		if err != nil {
			if knownDifference(err) {
				return
			}
			t.Fatalf("accepted %q, net/http: %v", raw[:n], err)
		}
		if r.Method != string(h.Method) || !strings.EqualFold(strings.TrimSuffix(r.Host, ":80"), strings.TrimSuffix(string(h.RawHost), ":80")) {
			t.Fatalf("%q: method %q host %q, net/http %q %q", raw[:n], h.Method, h.RawHost, r.Method, r.Host)
		}
		if h.Chunked != (len(r.TransferEncoding) > 0) || !h.Chunked && max(h.ContentLength, 0) != r.ContentLength {
			t.Fatalf("%q: framing differs: chunked %v length %d, net/http %v %d", raw[:n], h.Chunked, h.ContentLength, r.TransferEncoding, r.ContentLength)
		}
		if h.Path[0] == '/' && string(escapeBytes([]byte(r.URL.RawQuery))) != string(h.Query) {
			t.Fatalf("%q: query %q, net/http %q", raw[:n], h.Query, r.URL.RawQuery)
		}
		for _, fl := range h.Fields {
			if fl.kind == kindHost || fl.kind == kindTransferEncoding || fl.kind == kindAlwaysDropped {
				continue // net/http moves these
			}
			found := false
			for _, v := range r.Header.Values(string(fl.Name)) {
				found = found || v == string(maskControls(fl.Value))
			}
			if !found {
				t.Fatalf("%q: field %q: %q not seen by net/http: %v", raw[:n], fl.Name, fl.Value, r.Header)
			}
		}
	})
}

// maskControls replaces the control characters that Jetway accepts in some
// values and net/http does not.
func maskControls(b []byte) []byte {
	b = bytes.Clone(b)
	for i, c := range b {
		if valueChars[c] != '1' && looseValueChars[c] == '1' {
			b[i] = '.'
		}
	}
	return b
}

// knownDifference reports whether net/http refuses a request that is valid for
// a proxy.
func knownDifference(err error) bool {
	s := err.Error()
	return strings.Contains(s, "invalid URL escape") || // routing refuses it, not the parser
		strings.Contains(s, "invalid URI") || strings.Contains(s, "parse ") ||
		strings.Contains(s, "malformed Host") || strings.Contains(s, "bad trailer key")
}

// parseResponse parses complete headers. It returns the codes of the corrected
// mistakes, or the broken rule.
func parseResponse(b []byte) (h *Response, corrected, rule string) {
	h = &Response{}
	var p ResponseParser
	_, rule, _ = p.Parse(h, b)
	p.Mistakes(func(m Mistake, _ []byte) {
		code, _ := m.Describe()
		corrected += " " + code
	})
	return h, strings.TrimPrefix(corrected, " "), rule
}

func TestResponseHead(t *testing.T) {
	// served expects status 200, the corrected mistakes, and the framing.
	served := func(head, corrected string, want Framing, length int64) {
		t.Helper()
		h, got, rule := parseResponse([]byte(head))
		if rule != "" || got != corrected || h.Status != 200 || h.framing([]byte("GET")) != want || want == Length && h.ContentLength != length {
			t.Errorf("%.80q: status %d, framing %d, length %d, corrected %q, broken rule %q", head, h.Status, h.framing([]byte("GET")), h.ContentLength, got, rule)
		}
	}
	refused := func(head, want string) {
		t.Helper()
		if _, _, rule := parseResponse([]byte(head)); rule != want {
			t.Errorf("%.80q breaks %q, want %q", head, rule, want)
		}
	}
	const ok, chunked = "HTTP/1.1 200 OK\r\n", "Transfer-Encoding: chunked\r\n"
	served(ok+"\r\n", "", UntilClose, 0)
	served("HTTP/1.1 200\r\n\r\n", "", UntilClose, 0)
	served("HTTP/1.0 200 OK\r\nContent-Length: 5\r\n\r\n", "", Length, 5)
	served("HTTP/1.1 200 OK\nContent-Length: 5\n\n", "line_end", Length, 5)
	served("\r\n\r\n"+ok+"Content-Length: 5\r\n\r\n", "", Length, 5)
	served("HTTP/1.1  200  OK\r\n\r\n", "status_line", UntilClose, 0)
	served(ok+"Content-Length : 5\r\n\r\n", "space_before_colon", Length, 5)
	served(ok+"Content-Length:\r\n 5\r\n\r\n", "folded_header", Length, 5)
	served(ok+"Content-Length: 5\r\nContent-Length: 5, 05\r\n\r\n", "content_length", Length, 5)
	served(ok+"Content-Length: 5\r\n"+chunked+"\r\n", "length_and_chunked", Chunks, 0)
	served(ok+chunked+chunked+"\r\n", "transfer_encoding", Chunks, 0)
	served(ok+"Transfer-Encoding: chunked, chunked\r\n\r\n", "transfer_encoding", Chunks, 0)
	served("HTTP/1.0 200 OK\r\n"+chunked+"\r\n", "transfer_encoding", Chunks, 0)
	served(ok+"X: a\x01\r\nContent-Length: 5\r\n\r\n", "control_character", Length, 5)
	served(ok+"X[A]: a\r\nContent-Length: 5\r\n\r\n", "header_name", Length, 5)
	served(ok+"Connection: keep-alive; timeout=5\r\nContent-Length: 5\r\n\r\n", "connection", Length, 5)

	refused("HTTP/1.1 OK\r\n\r\n", ruleStatusLine)
	refused("HTTP/1.1 2000\r\n\r\n", ruleStatusLine)
	refused("HTTP/1.1 099 X\r\n\r\n", ruleStatusLine)
	refused("HTTP/1.1 200 O\x00K\r\n\r\n", ruleNUL)
	refused("\x15\x03\x01\x00\x02\x02\x46", ruleStatusLine+", but this is TLS, which needs a member with https")
	refused("\x00\x00\x00\x04\x00\x00\x00\x00\x00", ruleStatusLine+", but this is HTTP/2, which needs member_protocol: h2, and for WebSocket a member with RFC 8441")
	refused(ok+"X: a\x00\r\n\r\n", ruleNUL)
	refused(ok+"X: a\rContent-Length: 5\r\n\r\n", ruleNUL)
	refused(ok+"nocolon\r\n\r\n", ruleColon)
	refused(ok+": a\r\n\r\n", ruleColon)
	refused(ok+" X: a\r\n\r\n", ruleColon)
	refused(ok+"X A: a\r\n\r\n", ruleColon)
	refused(ok+"Content-Length: 5\r\nContent-Length: 6\r\n\r\n", ruleTwoLengths)
	refused(ok+"Content-Length: five\r\n\r\n", ruleLength)
	refused(ok+"Content-Length\x0b: 5\r\n\r\n", ruleColon)
	refused(ok+"Transfer-Encoding: gzip, chunked\r\n\r\n", ruleEncoding)
	refused(ok+"Content-Length: 5\r\nTransfer-Encoding : chunked\r\n\r\n", ruleContradict)
	refused("HTTP/1.0 200 OK\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n", ruleContradict)
	refused(ok+strings.Repeat("A: b\r\n", ResponseFieldsMax+1)+"\r\n", ruleTooMany)
	refused(ok+"A: "+strings.Repeat("b", ResponseHeadersMax), RuleTooLarge)
}

// TestResponseFraming: where the body of a response ends, by its headers and the
// method of the request.
func TestResponseFraming(t *testing.T) {
	f := func(method, head string, want Framing) {
		t.Helper()
		h := &Response{}
		if !h.parse([]byte("HTTP/1.1 "+head+"\r\n\r\n"), false) {
			t.Fatalf("%q is invalid", head)
		}
		if got := h.framing([]byte(method)); got != want {
			t.Errorf("%s, %q: framing %d, want %d", method, head, got, want)
		}
	}
	f("GET", "200 OK\r\nContent-Length: 5", Length)
	f("GET", "200 OK\r\nTransfer-Encoding: chunked", Chunks)
	f("GET", "200 OK", UntilClose)
	f("HEAD", "200 OK\r\nContent-Length: 5", NoBody)
	f("HEAD", "200 OK\r\nTransfer-Encoding: chunked", NoBody)
	f("HEAD", "200 OK", NoBody)
	f("GET", "304 Not Modified\r\nContent-Length: 5", NoBody)
	f("GET", "204 No Content", NoBody)
	f("GET", "103 Early Hints", NoBody)
}

// FuzzResponseHead is the same for responses.
func FuzzResponseHead(f *testing.F) {
	for _, s := range []string{"HTTP/1.1 200 OK\r\nContent-Length: 3\r\nX: y\r\n\r\n", "HTTP/1.0 304\r\n\r\n",
		"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nKeep-Alive: timeout=5\r\n\r\n"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		n, _, flt := findEnd(raw, 0)
		if flt != 0 || n == 0 {
			return
		}
		h := &Response{}
		if !h.parse(bytes.Clone(raw[:n]), false) {
			return
		}
		h.KeepAliveSeconds()
		r, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(raw[:n])), nil)
		if err != nil {
			if strings.Contains(err.Error(), "bad trailer key") {
				return
			}
			t.Fatalf("accepted %q, net/http: %v", raw[:n], err)
		}
		r.Body.Close()
		if r.StatusCode != h.Status {
			t.Fatalf("%q: status %d, net/http %d", raw[:n], h.Status, r.StatusCode)
		}
		if h.hasNoBody([]byte("GET")) {
			return
		}
		if h.Chunked != (len(r.TransferEncoding) > 0) || !h.Chunked && h.ContentLength != r.ContentLength {
			t.Fatalf("%q: framing differs: chunked %v length %d, net/http %v %d", raw[:n], h.Chunked, h.ContentLength, r.TransferEncoding, r.ContentLength)
		}
	})
}

// readBody reads a chunked body that arrives in pieces of step bytes.
func readBody(raw []byte, step int) (payload []byte, b *Body) {
	b = &Body{}
	b.start(Chunks, 0, false)
	for begin, end := 0, 0; ; {
		piece, used := b.Next(raw[begin:end], 100)
		begin += used
		payload = append(payload, piece...)
		if piece == nil {
			if b.Done || b.Invalid || end == len(raw) {
				return payload, b
			}
			end = min(end+step, len(raw))
		}
	}
}

func TestChunked(t *testing.T) {
	f := func(raw, want string, done bool) {
		t.Helper()
		for _, step := range []int{1, 3, 1000} {
			got, b := readBody([]byte(raw), step)
			if b.Done != done || done && string(got) != want {
				t.Fatalf("%q in steps of %d: %q done %v bad %v", raw, step, got, b.Done, b.Invalid)
			}
			if !done && !b.Invalid && !strings.HasSuffix(raw, "…") {
				t.Fatalf("%q in steps of %d is neither done nor bad", raw, step)
			}
		}
	}
	f("5\r\nhello\r\n0\r\n\r\n", "hello", true)
	f("5;a=b\r\nhello\r\n1\r\n!\r\n0\r\n\r\n", "hello!", true)
	f("5\r\nhello\r\n0\r\nX-T: 1\r\n\r\n", "hello", true)
	f("00005\r\nhello\r\n0\r\n\r\n", "hello", true)
	f("5  \r\nhello\r\n0\t\r\n\r\n", "hello", true)
	for _, bad := range []string{"0x5", "+5", "-5", "0_5", " 5", "5 x", "5 ;a", "", "g", "11111111111111111", "10000000000000005", "ffffffffffffffff", "5\rhello", "5;\x00", "5;a\x7f"} {
		f(bad+"\r\nhello\r\n0\r\n\r\n", "", false)
	}
	f("5;a\nhello\r\n0\r\n\r\n", "", false)
	f("5\nhello\r\n0\r\n\r\n", "", false)
	f("5\r\nhello0\r\n\r\n", "", false)
	f("5\r\nhello\n0\r\n\r\n", "", false)
	f("5\r\nhello\r\n0\n\n", "", false)
	f("5\r\nhello\r\n0\r\nX T: 1\r\n\r\n", "", false)
	f("5\r\nhello\r\n0\r\nX: a\nY: b\r\n\r\n", "", false)
	f("5;"+strings.Repeat("a", 300)+"\r\nhello\r\n0\r\n\r\n", "", false)
	f(strings.Repeat("1;"+strings.Repeat("a", 200)+"\r\nx\r\n", 50)+"0\r\n\r\n", "", false)
	f("5\r\nhello\r\n0\r\n"+strings.Repeat("X: "+strings.Repeat("a", 100)+"\r\n", 200)+"\r\n", "", false)
}

func TestTrailers(t *testing.T) {
	f := func(line string, all, usual bool) {
		t.Helper()
		_, b := readBody([]byte("0\r\n"+line+"\r\n\r\n"), 1000)
		if got := len(b.AppendTrailers(nil, HarmlessTrailers)) > 0; got != all {
			t.Errorf("%q reaches clients that accept trailers: %v, want %v", line, got, all)
		}
		if got := len(b.AppendTrailers(nil, UsualTrailers)) > 0; got != usual {
			t.Errorf("%q reaches other clients: %v, want %v", line, got, usual)
		}
	}
	f("Server-Timing: a", true, true)
	f("content-digest: a", true, true)
	f("X-Checksum: a", true, false)
	f("ETag: a", true, false)
	for _, name := range []string{"Content-Length", "Transfer-Encoding", "Transfer_Encoding", "Host", "Connection", "Upgrade", "Trailer", "TE",
		"Set-Cookie", "Set_Cookie", "Cookie", "Authorization", "WWW-Authenticate", "Location", "Content-Type", "Content-Encoding", "Cache-Control",
		"X-Forwarded-For", "X-Request-Id", "Strict-Transport-Security", "Access-Control-Allow-Origin", "Proxy-Connection"} {
		f(name+": a", false, false)
	}
}

// FuzzChunked: there is no panic, the size of the pieces does not matter, and a
// body that Jetway accepts is also complete for net/http.
func FuzzChunked(f *testing.F) {
	f.Add([]byte("5;a=b\r\nhello\r\n0\r\nX: y\r\n\r\n"))
	f.Add([]byte("0\r\n\r\n"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		one, b1 := readBody(raw, 1)
		all, b2 := readBody(raw, len(raw)+1)
		if b1.Done != b2.Done || b1.Done && !bytes.Equal(one, all) {
			t.Fatalf("%q: byte by byte %q %v, at once %q %v", raw, one, b1.Done, all, b2.Done)
		}
		if !b1.Done {
			return
		}
		req := "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n" + string(raw)
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(req)))
		if err != nil {
			t.Fatal(err)
		}
		theirs, err := io.ReadAll(r.Body)
		if err != nil || !bytes.Equal(theirs, one) {
			t.Fatalf("%q: %q, net/http %q %v", raw, one, theirs, err)
		}
	})
}

// BenchmarkParse parses the headers of a browser.
func BenchmarkParse(b *testing.B) {
	head := []byte("GET /t/acme.com/cart HTTP/1.1\r\nHost: app.example.com\r\nConnection: keep-alive\r\nsec-ch-ua: \"Chromium\";v=\"131\"\r\n" +
		"sec-ch-ua-mobile: ?0\r\nsec-ch-ua-platform: \"Linux\"\r\nUpgrade-Insecure-Requests: 1\r\nUser-Agent: Mozilla/5.0 (X11; Linux x86_64)\r\n" +
		"Accept: text/html,application/xhtml+xml\r\nSec-Fetch-Site: none\r\nSec-Fetch-Mode: navigate\r\nSec-Fetch-User: ?1\r\nSec-Fetch-Dest: document\r\n" +
		"Accept-Encoding: gzip, deflate, br\r\nAccept-Language: en-US,en;q=0.9\r\nX-Requested-With: XMLHttpRequest\r\nCookie: JSESSIONID=abc\r\n\r\n")
	rules := testRules()
	var r Request
	for b.Loop() {
		r.Reset()
		if r.Parse(head, rules) != 0 {
			b.Fatal("refused")
		}
	}
}

func TestClassesOfBytes(t *testing.T) {
	for c := range 256 {
		b := byte(c)
		token := b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9'
		for _, p := range []byte("!#$%&'*+-.^_`|~") { // RFC 9110, 5.6.2
			token = token || b == p
		}
		if (tokenChars[b] == '1') != token {
			t.Errorf("token class of %#x is %c", b, tokenChars[b])
		}
		if value := b == '\t' || b >= 0x20 && b != 0x7f; (valueChars[b] == '1') != value {
			t.Errorf("value class of %#x is %c", b, valueChars[b])
		}
		if target := b > 0x20 && b < 0x7f && b != '#' && b != '"'; (targetChars[b] == '1') != target && b != '"' {
			t.Errorf("target class of %#x is %c", b, targetChars[b])
		}
	}
}

// TestManyEmptyLines: a member that sends only empty lines costs little time. If
// the time grew with the square of their number, this test would need hours.
func TestManyEmptyLines(t *testing.T) {
	b := bytes.Repeat([]byte("\n"), 4<<20)
	if n, next := findMalformedEnd(b, 0); n != 0 || next != len(b) {
		t.Errorf("the headers end at %d, continue at %d", n, next)
	}
}

// TestValidValue: each byte counts the same at each place, whatever is beside it.
func TestValidValue(t *testing.T) {
	for _, other := range []byte{' ', '~', 0x80, 0xff} {
		for c := range 256 {
			for at := range 17 {
				b := bytes.Repeat([]byte{other}, 17)
				if b[at] = byte(c); ValidValue(b) != (valueChars[c] == '1') {
					t.Fatalf("%q: %v", b, ValidValue(b))
				}
			}
		}
	}
}

func TestKeepAliveSeconds(t *testing.T) {
	for value, want := range map[string]int{"timeout=5, max=100": 5, "timeout=0": 1, "max=100": 0} {
		h := Response{}
		h.Fields = []Field{{Value: []byte(value), kind: kindKeepAlive}}
		if got := h.KeepAliveSeconds(); got != want {
			t.Errorf("%s: %d, want %d", value, got, want)
		}
	}
}
