package proxy_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// askHTTP3 is client.ask over HTTP/3.
func askHTTP3(c *framed.HTTP3Client, request string) reply {
	q, body := parts(request)
	var fields []string
	for _, f := range q.Headers[1:] {
		fields = append(fields, strings.ToLower(f[0]), f[1])
	}
	frames := [][]byte{framed.HTTP3Head(q.Method, q.Headers[0][1], q.Target, fields...)}
	if body != "" {
		frames = append(frames, framed.HTTP3Frame(0, body))
	}
	got, err := c.Ask(frames...)
	if err != nil {
		return reply{&http.Response{}, err.Error()}
	}
	r := &http.Response{StatusCode: got.Status, Header: http.Header{}}
	for _, f := range got.Fields {
		r.Header.Add(f.Name, f.Value)
	}
	if len(r.Header["Alt-Svc"]) != 1 {
		return reply{&http.Response{}, fmt.Sprint("Alt-Svc is ", r.Header["Alt-Svc"])}
	}
	r.Header.Del("Alt-Svc")
	return unpacked(r, got.Body)
}

// TestHTTP3ShortRequest: a client that sees an error may end its body too early, and still gets the rest of the response.
func TestHTTP3ShortRequest(t *testing.T) {
	t.Parallel()
	s := start(t, plan{http3: true, services: "app: {hosts: [app.test], domains: {web: {}}}", app: func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		control.EnableFullDuplex()
		w.WriteHeader(http.StatusForbidden)
		control.Flush()
		io.CopyN(io.Discard, r.Body, 1)
		w.Write(make([]byte, 1<<20)) // Jetway sees the end of the request meanwhile
		control.Flush()
		control.SetReadDeadline(time.Now())
	}})
	upload := must(s.quic.Begin(framed.HTTP3Head("POST", "app.test", "/", "content-length", "5000000")))
	must(framed.AwaitHTTP3(upload, func(r *framed.HTTP2Response) bool { return r.Status != 0 }))
	upload.Write(framed.HTTP3Frame(0, "x"))
	upload.Close()
	if n, err := io.Copy(io.Discard, upload); n < 1<<20 || err != nil {
		t.Errorf("%d bytes: %v", n, err)
	}
}

// TestHTTP3RefusedUpload: Chromium never sees a response if it cannot send the whole body. A silent client must stop.
func TestHTTP3RefusedUpload(t *testing.T) {
	t.Parallel()
	s := start(t, plan{http3: true, services: "app: {hosts: [app.test], limits: {body: 1KiB}, domains: {web: {}}}"})
	upload := must(s.quic.Begin(framed.HTTP3Head("POST", "app.test", "/", "content-length", "5000000")))
	if r := must(framed.AwaitHTTP3(upload, nil)); r.Status != http.StatusRequestEntityTooLarge {
		t.Fatalf("%+v", r)
	}
	if _, err := upload.Write(framed.HTTP3Frame(0, strings.Repeat("x", 300<<10))); err != nil {
		t.Fatalf("the body cannot be sent: %v", err)
	}
	harness.Eventually(t, "the client is told to stop", func() bool { return upload.Context().Err() != nil })
}

// TestHTTP3ToHTTP2: a call has data in both directions at once, and trailers in both. Jetway's own errors are those of gRPC.
func TestHTTP3ToHTTP2(t *testing.T) {
	t.Parallel()
	s := start(t, plan{http3: true, services: "app: {hosts: [app.test], member_protocol: h2, member_scheme: http, domains: {web: {}}}", app: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		w.Write([]byte("\x00\x00\x00\x00\x01a"))
		w.(http.Flusher).Flush()
		io.Copy(w, r.Body)
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		w.Header().Set(http.TrailerPrefix+"X-Got", r.Trailer.Get("X-Sum"))
	}})
	head := func(host string) []byte {
		return framed.HTTP3Head("POST", host, "/s/Call", "content-type", "application/grpc", "te", "trailers", "trailer", "x-sum")
	}
	call := must(s.quic.Begin(head("app.test")))
	must(framed.AwaitHTTP3(call, func(r *framed.HTTP2Response) bool { return len(r.Body) == 6 }))
	call.Write(append(framed.HTTP3Frame(0, "\x00\x00\x00\x00\x01b"), framed.HTTP3Fields("x-sum", "7")...))
	call.Close()
	r := must(framed.AwaitHTTP3(call, nil))
	if got := fmt.Sprint(r.Trailers); string(r.Body) != "\x00\x00\x00\x00\x01b" || !strings.Contains(got, "{grpc-status 0}") || !strings.Contains(got, "{x-got 7}") {
		t.Errorf("%+v", r)
	}
	r = must(s.quic.Ask(head("other.test")))
	if got := fmt.Sprint(r.Fields); r.Status != 200 || !strings.Contains(got, "{grpc-status ") || strings.Contains(got, "content-length") {
		t.Errorf("an unknown host: %+v", r)
	}
}

// TestHTTP3Memory: what a client sends counts with its real memory while it is unread, also without a request.
func TestHTTP3Memory(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := start(t, plan{http3: true, services: "app: {hosts: [app.test], domains: {web: {}}}", app: func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) }})
	for _, host := range []string{"app.test", "other.test", "other.test", "other.test"} { // Jetway reads only the first body
		must(s.quic.Ask(framed.HTTP3Head("POST", host, "/"), framed.HTTP3Frame(0, strings.Repeat("x", 300<<10))))
	}
	harness.Eventually(t, "uploads that have ended count no more", func() bool {
		s.ask("GET /")
		return s.ClientMemory() < 200<<10
	})
	const pieces = 400
	unread := must(s.quic.OpenUniStream())
	for range pieces {
		before := s.quic.ConnectionStats().PacketsSent
		unread.Write([]byte(strings.Repeat("\x02", 128))) // the first byte makes it the stream of a table for fields
		for s.quic.ConnectionStats().PacketsSent == before && s.quic.Context().Err() == nil {
			runtime.Gosched()
		}
	}
	harness.Eventually(t, "each piece counts with its buffer", func() bool { return s.ClientMemory() > pieces*1000 })
}

// TestHTTP3DecoderStream: a client can report each request that it cancels there, for as long as its connection lasts.
func TestHTTP3DecoderStream(t *testing.T) {
	t.Parallel()
	s := start(t, plan{http3: true, services: "app: {hosts: [app.test], domains: {web: {}}}"})
	decoder := must(s.quic.OpenUniStream())
	decoder.SetWriteDeadline(time.Now().Add(harness.ClientTimeout))
	if _, err := decoder.Write([]byte("\x03" + strings.Repeat("\x40", 160<<10))); err != nil { // its type, and more than its window
		t.Fatal(err)
	}
	harness.Eventually(t, "the reports need no memory", func() bool {
		s.want("GET /", "status 200")
		return s.ClientMemory() < 200<<10
	})
}

// TestHTTP3HandshakePanic: it ends only that handshake, although it happens in a goroutine of a library.
func TestHTTP3HandshakePanic(t *testing.T) {
	t.Parallel()
	s := start(t, plan{http3: true, services: "app: {hosts: [app.test], domains: {web: {}}}"})
	s.PanicInHTTP3Handshakes()
	_, err := framed.NewHTTP3Client(t.Context(), framed.HTTP3Socket(t, "127.0.0.1"), s.HTTP3Addresses()[0], &tls.Config{ServerName: "app.test"})
	if err == nil || s.ForgetPanics() != 1 {
		t.Errorf("the error is %v", err)
	}
}

// TestUDPBufferWarning: the status says if the kernel buffers too little.
func TestUDPBufferWarning(t *testing.T) {
	t.Parallel()
	s := start(t, plan{http3: true, services: "app: {hosts: [app.test], domains: {web: {}}}"})
	sockets, passed, err := s.Sockets()
	if passed(); err != nil {
		t.Fatal(err)
	}
	sockets["packets "+s.address].(*net.UDPConn).SetReadBuffer(100 << 10)
	if got := fmt.Sprint(s.Warnings(time.Now())); !strings.Contains(got, "KiB for HTTP/3") || !strings.Contains(got, "net.core.rmem_max") {
		t.Errorf("the warnings are %s", got)
	}
}

// TestAltSvc: clients get one offer of HTTP/3, also from the cache, unless the operator decides about the header.
func TestAltSvc(t *testing.T) {
	t.Parallel()
	s := start(t, plan{http3: true, services: `app: {hosts: [app.test], cache: true, member_scheme: http, domains: {web: {}}, rules: [` +
		`{path: /none, response_headers: {Alt-Svc: ""}}, {path: /clear, response_headers: {alt-svc: clear}}, {path: /own, respond: 200, response_headers: {Alt-Svc: ""}}]}`,
		app: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Alt-Svc", `h3=":1"`)
			w.Header().Set("Cache-Control", "max-age=60")
		}})
	f := func(path, wantEnd string) {
		t.Helper()
		for range 2 {
			var offers []string
			for _, f := range must(s.quic.Ask(framed.HTTP3Head("GET", "app.test", path))).Fields {
				if f.Name == "alt-svc" {
					offers = append(offers, f.Value)
				}
			}
			if got := fmt.Sprint(offers); len(offers) > 1 || !strings.HasSuffix(got, wantEnd) {
				t.Errorf("%s has %s", path, got)
			}
		}
	}
	f("/", "ma=3600]")
	f("/none", "[]")
	f("/clear", "[clear]")
	f("/own", "[]")
}
