package httpcases

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// withHTTP3 returns the configuration of a site whose listener has http3.
func withHTTP3(config string) string {
	return strings.Replace(config, "tls: {certificates", "http3: true, tls: {certificates", 1)
}

// startHTTP3 is startSite with http3. edits are texts of the configuration and their replacements.
func startHTTP3(t testing.TB, script harness.Script, more string, edits ...string) (s *site, config string) {
	t.Helper()
	_, cert, key := harness.Certificate(t, host, "b.test")
	s = &site{clear: harness.Loopback(harness.FreePort(t)), secure: harness.Loopback(harness.FreePort(t)), member: harness.StartMember(t, "m", script)}
	config = strings.NewReplacer(edits...).Replace(withHTTP3(s.config(harness.FreePort(t), more)))
	if !strings.Contains(config, s.secure) { // it listens on all addresses
		harness.ReleaseUDP(t, s.secure)
	}
	s.Jetway = harness.Start(t, config, harness.WithFile("cert.pem", cert), harness.WithFile("key.pem", key))
	return s, config
}

func get3(path string, more ...string) []byte { return framed.HTTP3Head("GET", host, path, more...) }

func want3(t testing.TB, c *framed.HTTP3Client, status int, text string, frames ...[]byte) framed.HTTP2Response {
	t.Helper()
	r, err := c.Ask(frames...)
	if err != nil || r.Status != status || !strings.Contains(string(r.Body), text) {
		t.Errorf("%v, status %d, %.200q; want %d with %q", err, r.Status, r.Body, status, text)
	}
	return r
}

// TestCasesHTTP3 sends the rows over HTTP/2 and HTTP/3. Clients and members must get the same.
func TestCasesHTTP3(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	b := newBench(t, "jetway")
	b.secure = true
	_, cert, key := harness.Certificate(t, "*.lb.test")
	harness.Start(t, withHTTP3(b.jetwayConfig(t, harness.FreePort(t), roomy())), harness.WithFile("site.crt", cert), harness.WithFile("site.key", key),
		harness.WithFile("tenants.csv", "name,id\nt1,1\nt2,2\n"), harness.WithFile("cookie.key", cookieSecret+"\n"))
	varies := regexp.MustCompile(`\b[pk][12]\b|(?i:x-request-id|date|set-cookie) [^}]*|\{Expect 100-continue\} |request[ _][^)}]*`) // members get no Expect if the body has arrived
	seen := func(sent *row, r framed.HTTP2Response) string {
		if r.IsReset {
			return "reset"
		}
		text := fmt.Sprintf("%d %v %v %q", r.Status, r.Interim, r.Fields, r.Body)
		for _, m := range b.takeFor(sent) {
			if m.Complete {
				text += fmt.Sprintf("\n%s %s %v %q %v", m.Member, m.Line, m.Fields, m.Body, m.Trailers)
			}
		}
		return varies.ReplaceAllString(text, "")
	}
	rows := 0
	for _, g := range groups() {
		for _, r := range g.rows {
			if r.in == "" || r.script != nil || len(r.methods) > 0 || r.slow != (limits{}) {
				continue
			}
			rows++
			t.Run(g.name+"/"+r.id, func(t *testing.T) {
				fields, body := r.asHTTP2()
				b.take()
				two := framed.DialHTTP2(t, b.addr, "t1.lb.test")
				two.Request(1, body == "", fields...)
				for part := range slices.Chunk([]byte(body), 16<<10) {
					unlock := two.Lock()
					two.WriteData(1, false, part)
					unlock()
				}
				frames := [][]byte{framed.HTTP3Fields(fields...)}
				if body != "" {
					frames = append(frames, framed.HTTP3Frame(0, body))
					unlock := two.Lock()
					two.WriteData(1, true, nil)
					unlock()
				}
				a, err := two.Await(1, func(a *framed.HTTP2Response) bool { return a.Complete || a.IsReset })
				want := seen(&r, a)
				b.take()
				a3, _ := framed.DialHTTP3(t, b.addr, "t1.lb.test").Ask(frames...)
				refuses := func(a framed.HTTP2Response) bool { return a.IsReset || a.Status >= 400 }
				if (err != nil || a.IsReset || a3.IsReset) && refuses(a3) && (err != nil || refuses(a)) {
					return // it depends on the packets whether a wrong length is known before the response
				}
				if at := slices.Index(fields, "content-length"); a3.IsReset && at >= 0 && fields[at+1] == "0" && body != "" {
					return // over HTTP/2, the headers were a whole request, which can get its response before the body is sent
				}
				if got := seen(&r, a3); got != want {
					t.Errorf("%s\nHTTP/2: %.1500s\nHTTP/3: %.1500s", r.what, want, got)
				}
			})
		}
	}
	t.Logf("%d rows", rows)
}

// TestHTTP3Requests: bodies, streams, trailers and errors in both directions.
func TestHTTP3Requests(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	large, left := strings.Repeat("0123456789", 100_000), make(chan error, 2)
	s, _ := startHTTP3(t, func(c *harness.MemberConn, r *harness.Request) {
		switch strings.Fields(r.Line)[1] {
		case "/chunks":
			c.Send("HTTP/1.1 103 Early Hints\r\nLink: </x>\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum\r\nX-Mixed-Case: Yes\r\n" +
				"ETag: 1\r\nLast-Modified: 2\r\nLocation: 3\r\nSet-Cookie: 4=4\r\nAccept-Ranges: 5\r\nCache-Control: 6\r\nContent-Encoding: 7\r\nContent-Type: 8\r\n" +
				"Strict-Transport-Security: 9\r\nVary: 10\r\nDate: 11\r\n\r\n3\r\nabc\r\n3\r\ndef\r\n0\r\nX-Sum: 6\r\n\r\n")
		case "/cut":
			c.Send("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nabc")
			c.Close()
		case "/events":
			c.Send("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n9\r\ndata: 1\n\n\r\n")
			_, err := c.AwaitClose(harness.ClientTimeout)
			left <- err
		default:
			if r.ReadBody() == nil {
				text := fmt.Sprint(string(r.Body), r.Trailers)
				c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(text), text))
			}
		}
	}, "  timeouts: {header: 10m}")
	c := framed.DialHTTP3(t, s.secure, host)
	_, port, _ := strings.Cut(s.secure, ":")
	altSvc := `{alt-svc h3=":` + port + `"; ma=3600}`
	r := want3(t, c, 200, "abcdef", get3("/chunks"))
	for _, want := range []string{"[103]", "{x-mixed-case Yes} {etag 1} {last-modified 2} {location 3} {set-cookie 4=4} {accept-ranges 5} {cache-control 6} {content-encoding 7} " +
		"{content-type 8} {strict-transport-security 9} {vary 10} {date 11}", altSvc, "[{x-sum 6}]"} {
		if got := fmt.Sprint(r.Interim, r.Fields, r.Trailers); !strings.Contains(got, want) || strings.Contains(got, "transfer-encoding") {
			t.Errorf("%s is missing in %s", want, got)
		}
	}
	for addr, offers := range map[string]bool{s.secure: true, s.clear: false} {
		two := framed.DialHTTP2(t, addr, map[bool]string{true: host}[offers])
		two.Get(1, "other.test", "/")
		if r, _ := two.Await(1, nil); r.Status == 0 || strings.Contains(fmt.Sprint(r.Fields), altSvc) != offers {
			t.Errorf("over TCP: %+v", r)
		}
	}
	if r, _ := c.Ask(get3("/cut")); !r.IsReset {
		t.Errorf("a response that is cut off: %+v", r)
	}
	post := func(more ...string) []byte { return framed.HTTP3Head("POST", host, "/", more...) }
	data := func(text string) []byte { return framed.HTTP3Frame(0, text) }
	unknown := framed.HTTP3Frame(0x21, large[:5000])
	want3(t, c, 200, large+"[]", post("content-length", fmt.Sprint(len(large))), data(large[:7]), data(large[7:]))
	want3(t, c, 200, large+"[]", unknown, post("trailer", "x-sum"), data(""), data(large[:7]), unknown, data(large[7:]), framed.HTTP3Fields("x-sum", "1"), unknown)
	want3(t, c, 400, "bad_path", get3("/%2e%2e/"))
	want3(t, c, 400, "", get3("/", "connection", "close"))
	want3(t, c, 400, "", get3("/", "x-a", "b\r\nx-b: c"))
	want3(t, c, 400, "", framed.HTTP3Head("CONNECT", host, "/", ":protocol", "websocket"))
	want3(t, c, 200, "", get3("/", "x-a", large[:30<<10]))
	want3(t, c, 431, "", get3("/", "x-a", large[:40<<10]))
	want3(t, c, 431, "", get3("/", "x-a", large))
	want3(t, c, 200, "", framed.HTTP3Head("GET", "b.test", "/"))
	want3(t, c, 421, "", framed.HTTP3Head("GET", "c.test", "/"))
	for _, body := range []string{"1234", "123456"} {
		if r, _ := c.Ask(post("content-length", "5"), data(body)); !r.IsReset && r.Status != 400 {
			t.Errorf("a body of %d bytes with the length 5: %+v", len(body), r)
		}
	}
	if r, _ := c.Ask(slices.Concat(post("content-length", "5"), data("12345"), framed.HTTP3Fields("X Sum", "1"))); !r.IsReset && r.Status != 400 {
		t.Errorf("a malformed trailer after a body with a length: %+v", r)
	}

	slow, _ := c.Begin()
	for _, b := range slices.Concat(post(), data("abc"), framed.HTTP3Fields("x-sum", "1")) {
		slow.Write([]byte{b})
		time.Sleep(200 * time.Microsecond) // so that most bytes have their own packet
	}
	slow.Close()
	if r, err := framed.AwaitHTTP3(slow, nil); err != nil || !strings.HasPrefix(string(r.Body), "abc[") {
		t.Errorf("byte by byte: %v, %+v", err, r)
	}
	waits, _ := c.Begin(post("expect", "100-continue", "content-length", "1"))
	if r, err := framed.AwaitHTTP3(waits, func(r *framed.HTTP2Response) bool { return len(r.Interim) > 0 }); err != nil || r.Status != 0 {
		t.Errorf("Expect: %v, %+v", err, r)
	}
	waits.CancelWrite(0x10c)

	for _, leave := range []func(*quic.Stream){func(s *quic.Stream) { s.CancelRead(0x10c) }, func(*quic.Stream) { c.Close() }} {
		events, _ := c.Begin(get3("/events"))
		events.Close()
		if r, err := framed.AwaitHTTP3(events, func(r *framed.HTTP2Response) bool { return len(r.Body) > 0 }); err != nil || string(r.Body) != "data: 1\n\n" {
			t.Fatalf("events: %v, %+v", err, r)
		}
		leave(events)
		if err := <-left; err != nil {
			t.Errorf("the member does not learn that the client has left: %v", err)
		}
	}
	harness.Eventually(t, "the access log has the protocol, and nothing is left", func() bool {
		log, err := os.ReadFile(s.Dir + "/access.log")
		return err == nil && strings.Count(string(log), `"target":"/events","proto":"HTTP/3.0"`) == 2 && s.Metric("jetway_http3_connections") == "0" && s.Metric("jetway_requests_in_flight") == "0"
	})
}

// wantEnd checks with which code Jetway closes a connection.
func wantEnd(t testing.TB, c *framed.HTTP3Client, code quic.ApplicationErrorCode) {
	t.Helper()
	<-c.Context().Done()
	_, err := c.OpenStream()
	if e, ok := errors.AsType[*quic.ApplicationError](err); !ok || !e.Remote || e.ErrorCode != code {
		t.Errorf("the connection ends with %v, want code %#x", err, code)
	}
}

// TestHTTP3BadClients: mistakes and floods end a connection, and silence has a limit.
func TestHTTP3BadClients(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, _ := startHTTP3(t, nil, "  timeouts: {header: 2s, idle: 1s}")
	half, _ := framed.DialHTTP3(t, s.secure, host).Begin(get3("/")[:5])
	stalled, _ := framed.DialHTTP3(t, s.secure, host).Begin(framed.HTTP3Head("POST", host, "/"), framed.HTTP3Frame(0, "abcdef")[:5])
	unused, idle := framed.DialHTTP3(t, s.secure, host), framed.DialHTTP3(t, s.secure, host)
	want3(t, idle, 200, "", get3("/")) // only after a response has a client some seconds to read GOAWAY
	f := func(code quic.ApplicationErrorCode, frames ...[]byte) {
		t.Helper()
		c := framed.DialHTTP3(t, s.secure, host)
		c.Ask(frames...)
		wantEnd(t, c, code)
	}
	f(0x105, framed.HTTP3Frame(0, "a body first"))
	f(0x105, get3("/"), framed.HTTP3Frame(4, ""))
	f(0x106, get3("/")[:5])
	f(0x200, framed.HTTP3Frame(1, "\x05\x00\x80")) // it uses a dynamic table
	f(0x107, slices.Repeat(framed.HTTP3Frame(0x21, ""), 5000))
	for _, incomplete := range []*quic.Stream{half, stalled} {
		if r, err := framed.AwaitHTTP3(incomplete, nil); err != nil || r.Status != 408 {
			t.Errorf("an incomplete request: %v, %+v", err, r)
		}
	}
	wantEnd(t, unused, 0x100)
	if wantEnd(t, idle, 0x100); !idle.MustLeave.Load() {
		t.Error("an idle client was not asked to leave")
	}
	harness.Eventually(t, "the flood is counted", func() bool { return s.Metric("jetway_http3_floods_total") == "1" })
}

// TestHTTP3Addresses: limits count connections of both kinds, and lists see the address of each request.
func TestHTTP3Addresses(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, _ := startHTTP3(t, nil, "  limits: {connections: 4, connections_per_source: 2}", "{tenant_range: \"*\"}", "{tenant_range: \"*\", allow_from: [127.0.0.1]}",
		`https, address: "127.0.0.1`, `https, address: "`)
	_, port, _ := strings.Cut(s.secure, ":")
	dial := func(from string) (*framed.HTTP3Client, error) {
		return framed.NewHTTP3Client(t.Context(), framed.HTTP3Socket(t, from), "127.0.0.7:"+port, &tls.Config{ServerName: host})
	}
	two := framed.DialHTTP2(t, s.secure, host)
	two.Get(1, host, "/")
	wantEcho(t, two, 1, "GET /")
	c, err := dial("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	want3(t, c, 200, "", get3("/"))
	if over, err := dial("127.0.0.1"); err == nil {
		wantEnd(t, over, 0x107)
	}
	path, err := c.AddPath(framed.HTTP3Socket(t, "127.0.0.2"))
	if err == nil {
		err = errors.Join(path.Probe(t.Context()), path.Switch())
	}
	if err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "the new address is refused", func() bool {
		r, _ := c.Ask(get3("/"))
		return r.Status == 404
	})
	harness.Eventually(t, "two are open", func() bool { return s.Metric("jetway_open_connections") == "2" })
	for i, fits := range []bool{true, true, false} {
		other, err := dial(fmt.Sprint("127.0.1.", i+1))
		if (err == nil) != fits {
			t.Fatalf("connection %d of 4: %v", i+3, err)
		}
		if fits {
			defer other.Close()
		}
	}
	for _, name := range []string{`connections_refused_total{limit="connections"}`, `connections_refused_total{limit="connections_per_source"}`, "http3_address_checks_total"} {
		if n := s.Metric("jetway_" + name); n == "0" || n == "" {
			t.Errorf("%s is %q", name, n)
		}
	}
}

// TestHTTP3Certificates: client certificates and strict_sni work as over TCP, and a resumed session has no 0-RTT.
func TestHTTP3Certificates(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, _ := startHTTP3(t, nil, "", "key.pem}]", "key.pem}], client_ca_file: cert.pem, require_client_cert: true, strict_sni: true")
	pair, err := tls.LoadX509KeyPair(s.Dir+"/cert.pem", s.Dir+"/key.pem")
	if err != nil {
		t.Fatal(err)
	}
	pair.Leaf.RawSubject, pair.Leaf.Subject.CommonName = nil, "ann"
	issuer, _ := x509.ParseCertificate(pair.Certificate[0])
	if pair.Certificate[0], err = x509.CreateCertificate(rand.Reader, pair.Leaf, issuer, pair.Leaf.PublicKey, pair.PrivateKey); err != nil {
		t.Fatal(err)
	}
	pair.Leaf = nil
	from := framed.HTTP3Socket(t, "127.0.0.1")
	if c, err := framed.NewHTTP3Client(t.Context(), from, s.secure, &tls.Config{ServerName: host}); err == nil {
		if r, err := c.Ask(get3("/")); err == nil {
			t.Errorf("without a certificate: %+v", r)
		}
	}
	secure := &tls.Config{ServerName: host, Certificates: []tls.Certificate{pair}, ClientSessionCache: tls.NewLRUClientSessionCache(1)}
	c, err := framed.NewHTTP3Client(t.Context(), from, s.secure, secure)
	if err != nil {
		t.Fatal(err)
	}
	want3(t, c, 200, "", get3("/", "x-client-cert-subject", "CN=other", "x-forwarded-for", "10.0.0.1"))
	want3(t, c, 421, "", framed.HTTP3Head("GET", "b.test", "/"))
	c.Close()
	for _, want := range []string{"{X-Client-Cert-Subject CN=ann}", "{X-Forwarded-For 127.0.0.1}", "{X-Forwarded-Proto https}"} {
		if got := fmt.Sprint(s.member.Requests()[0].Fields); !strings.Contains(got, want) {
			t.Errorf("%s is missing in %s", want, got)
		}
	}
	to, _ := net.ResolveUDPAddr("udp", s.secure)
	early, err := from.DialEarly(t.Context(), to, secure, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer early.CloseWithError(0x100, "")
	<-early.HandshakeComplete()
	if state := early.ConnectionState(); !state.TLS.DidResume || state.Used0RTT {
		t.Errorf("resumed: %v, 0-RTT: %v", state.TLS.DidResume, state.Used0RTT)
	}
}

// TestHTTP3Check: what cannot work is refused with its line.
func TestHTTP3Check(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for keys, want := range map[string]string{"tls_in_front: true": "http3 needs tls", "proxy_protocol: true, tls: {}": "proxy_protocol cannot have http3"} {
		if err := os.WriteFile(dir+"/lb.conf", []byte("loadbalancer:\n  listeners: [{address: \":8443\", http3: true, "+keys+"}]\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command(harness.Binary(t), "check", "-c", dir+"/lb.conf").CombinedOutput()
		if err == nil || !regexp.MustCompile(`lb.conf:2:\d+: .*`+want).Match(out) {
			t.Errorf("%s: %v, %s", keys, err, out)
		}
	}
}
