package http2

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"jetway/proxy/http1"

	"golang.org/x/net/http2/hpack"
)

// read returns the headers for a request with these fields, each "name=value".
func read(end bool, fields ...string) *headerReader {
	h := &headerReader{}
	h.init(&Config{HeaderBytes: 1 << 10, HeaderFields: 10, Serve: func(*Stream) {}})
	h.reset(request)
	for _, f := range fields {
		name, value, _ := strings.Cut(f[min(1, len(f)):], "=") // pseudo-headers begin with a colon
		h.add(hpack.HeaderField{Name: f[:min(1, len(f))] + name, Value: value})
	}
	h.finishRequest(end)
	return h
}

func TestHeaders(t *testing.T) {
	get := []string{":method=GET", ":scheme=https", ":authority=a.test", ":path=/x?y"}
	f := func(want string, end bool, fields ...string) {
		t.Helper()
		if h := read(end, fields...); string(h.text) != want || h.problem != 0 {
			t.Errorf("%q gives %q (problem %d), want %q", fields, h.text, h.problem, want)
		}
	}
	with := func(more ...string) []string { return append(get[:4:4], more...) }
	f("GET /x?y HTTP/1.1\r\nhost: a.test\r\n\r\n", true, get...)
	f("GET /x?y HTTP/1.1\r\nhost: a.test\r\naccept: */*\r\ncookie: a=b; c=d; e=f\r\n\r\n", true, with("cookie=a=b", "accept=*/*", "cookie=c=d", "cookie=e=f")...)
	f("GET /x?y HTTP/1.1\r\nhost: a.test\r\ncookie: a"+strings.Repeat("; a", 19)+"\r\n\r\n", true, with(strings.Split(strings.Repeat("cookie=a ", 20), " ")[:20]...)...) // they are one header
	f("GET /x?y HTTP/1.1\r\nhost: a.test\r\n\r\n", true, with("host=A.test")...)
	f("GET /x?y HTTP/1.1\r\nhost: a.test\r\nhost: b.test\r\n\r\n", true, with("host=b.test")...) // http1 refuses two hosts
	f("GET /x?y HTTP/1.1\r\nhost: a.test\r\ntransfer-encoding: chunked\r\n\r\n", false, get...)
	f("GET /x?y HTTP/1.1\r\nhost: a.test\r\ncontent-length: 5\r\n\r\n", false, with("content-length=5")...)
	f("POST / HTTP/1.1\r\nhost: a.test\r\ncontent-length: 0\r\n\r\n", true, ":method=POST", ":scheme=https", ":authority=a.test", ":path=/")
	f("GET / HTTP/1.1\r\nhost: a.test\r\n\r\n", true, ":method=GET", ":scheme=http", ":authority=a.test", ":path=/")
	f("GET /x?y HTTP/1.1\r\nhost: a.test\r\nx-a: b  c\r\nx-b: \r\ngrpc-message: %09a b:%20\r\n\r\n", true, with("x-a= b  c\t", "x-b= ", "grpc-message=\ta b: ")...)
	f("GET /x?y HTTP/1.1\r\nhost: a.test\r\ntrailer: x-a\r\ntransfer-encoding: chunked\r\n\r\n", false, with("content-length=5", "trailer=x-a", "content-length=5")...)
	f("CONNECT a.test:443 HTTP/1.1\r\nhost: a.test:443\r\n\r\n", true, ":method=CONNECT", ":authority=a.test:443") // http1 refuses the method

	h := read(false, ":method=CONNECT", ":protocol=websocket", ":scheme=https", ":authority=a.test", ":path=/ws", "sec-websocket-key=x", "sec-websocket-version=13")
	if text := string(h.text); h.problem != 0 || !h.websocket || h.chunked || strings.Count(strings.ToLower(text), "sec-websocket-key") != 1 ||
		!strings.Contains(text, "\r\nSec-WebSocket-Version: 13\r\n") ||
		!strings.HasPrefix(text, "GET /ws HTTP/1.1\r\nhost: a.test\r\nconnection: upgrade\r\nupgrade: websocket\r\nSec-WebSocket-Key: ") {
		t.Errorf("a WebSocket request gives %q", text)
	}
}

func TestForbiddenHeaders(t *testing.T) {
	get := []string{":method=GET", ":scheme=https", ":authority=a.test", ":path=/"}
	f := func(want http1.Error, fields ...string) {
		t.Helper()
		if h := read(true, fields...); h.problem != want || len(h.text) > 0 {
			t.Errorf("%q gives %q and problem %d, want %d", fields, h.text, h.problem, want)
		}
	}
	for _, field := range []string{"connection=close", "keep-alive=timeout=5", "proxy-connection=close", "transfer-encoding=chunked", "upgrade=h2c", "te=gzip",
		"X-A=b", "x a=b", "x:a=b", "=b", "x-a\r\n=b", "x-a=b\r\nx-b: c", "x-a=b\nc", "x-a=b\x00", ":status=200", ":path=/y", ":x=y",
		"content-length=1", "content-length=-1", "content-length=0x0"} {
		f(http1.BadHeader, append(get[:4:4], field)...)
	}
	f(http1.BadHeader, ":method=GET", ":scheme=https", "x-a=b", ":path=/")
	f(http1.BadHeader, ":method=GET", ":scheme=https", ":path=x")
	f(http1.BadHeader, ":method=GET", ":scheme=https", ":path=")
	f(http1.BadHeader, ":method=GET", ":path=/")
	f(http1.BadHeader, ":method=GET", ":scheme=https", ":path=/ ")
	f(http1.BadHeader, ":scheme=https", ":path=/")
	f(http1.BadHeader)
	f(http1.BadHeader, append(get[:4:4], "content-length=0", "content-length=00")...)
	f(http1.BadHeader, ":method=GET", ":scheme=https://a.test/admin?", ":authority=a.test", ":path=/")
	f(http1.HeadersTooLarge, append(get[:4:4], strings.Split(strings.Repeat("x-a=b ", 11), " ")[:11]...)...)
	f(http1.HeadersTooLarge, append(get[:4:4], strings.Split(strings.Repeat("cookie=a=b ", 100), " ")[:100]...)...)
	f(http1.HeadersTooLarge, append(get[:4:4], "x-a="+strings.Repeat("b", 1<<10))...)
}

// FuzzHeaders: whatever the fields are, the text is one request, and http1 finds the
// same end of the body as this package.
func FuzzHeaders(f *testing.F) {
	const get = ":method\x1fGET\x1e:scheme\x1fhttps\x1e:authority\x1fa.test\x1e:path\x1f/"
	f.Add(get, true)
	f.Add(get+"\x1econtent-length\x1f5\x1ecookie\x1fa=b", false)
	f.Add(get+"\x1ex-a\x1fb\r\n\r\nGET /smuggled HTTP/1.1", true)
	f.Add(get+"\x1etransfer-encoding\x1fchunked", false)
	f.Add(strings.Replace(get, "GET", "CONNECT", 1)+"\x1e:protocol\x1fwebsocket", false)
	f.Fuzz(func(t *testing.T, fields string, end bool) {
		h := &headerReader{}
		h.init(&Config{HeaderBytes: 1 << 10, HeaderFields: 10, Serve: func(*Stream) {}})
		h.reset(request)
		for field := range strings.SplitSeq(fields, "\x1e") {
			name, value, _ := strings.Cut(field, "\x1f")
			if h.problem != 0 {
				return
			}
			h.add(hpack.HeaderField{Name: name, Value: value})
		}
		if h.finishRequest(end); h.problem != 0 {
			return
		}
		if n := bytes.Index(h.text, []byte("\r\n\r\n")); n != len(h.text)-4 {
			t.Fatalf("%q gives more than one request: %q", fields, h.text)
		}
		skip, n, err := new(http1.RequestScanner).Scan(h.text, 1<<20)
		if err != 0 {
			return
		}
		if skip != 0 || n != len(h.text) {
			t.Fatalf("%q gives %q, of which %d bytes are the headers", fields, h.text, n)
		}
		var r http1.Request
		if r.Parse(h.text, &http1.Rules{FieldsMax: 100}) != 0 {
			return
		}
		if r.Chunked != h.chunked || !h.chunked && r.ContentLength != h.length && (h.length >= 0 || r.ContentLength != 0) {
			t.Fatalf("%q gives %q: http1 finds another body", fields, h.text)
		}
		var path strings.Builder // http1 escapes bytes that are not ASCII
		for i := range len(h.path) {
			if c := h.path[i]; c > 127 {
				fmt.Fprintf(&path, "%%%02X", c)
			} else {
				path.WriteByte(c)
			}
		}
		if string(r.Target) != path.String() || h.authority != "" && string(r.RawHost) != h.authority {
			t.Fatalf("%q gives %q: http1 finds %s at %s", fields, h.text, r.Target, r.RawHost)
		}
	})
}
