package httpcases

import (
	"crypto/sha1"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// holdingMember responds to /held when the returned function was called.
func holdingMember() (script harness.Script, arrived <-chan struct{}, release func()) {
	arrivals, released := make(chan struct{}, 100), make(chan struct{})
	return func(c *harness.MemberConn, r *harness.Request) {
		if strings.HasPrefix(r.Line, "GET /held ") {
			arrivals <- struct{}{}
			<-released
		}
		harness.Echo(c, r)
	}, arrivals, func() { close(released) }
}

// hold begins a request for /held on a new connection. The result checks its response.
func hold(t *testing.T, s *site, arrived <-chan struct{}) (c *framed.HTTP3Client, check func()) {
	t.Helper()
	c = framed.DialHTTP3(t, s.secure, host)
	held, _ := c.Begin(get3("/held"))
	held.SetDeadline(time.Time{})
	held.Close()
	<-arrived
	return c, func() {
		t.Helper()
		if r, err := framed.AwaitHTTP3(held, nil); err != nil || r.Status != 200 {
			t.Errorf("the request that was held: %v, %+v", err, r)
		}
	}
}

// TestHTTP3Upgrades: no request fails, also while all processes still have clients. The long form also loses packets.
func TestHTTP3Upgrades(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	if harness.Long() && os.Getenv("JETWAY_LOSS") == "" {
		defer harness.InNamespace(t, "JETWAY_LOSS=3")
	}
	if loss := os.Getenv("JETWAY_LOSS"); loss != "" {
		if out, err := exec.Command("nft", "add table inet loss; add chain inet loss in { type filter hook input priority 0; }; "+
			"add rule inet loss in meta l4proto udp numgen random mod 100 lt "+loss+" drop").CombinedOutput(); err != nil {
			t.Fatal(err, string(out))
		}
	}
	script, arrived, release := holdingMember()
	s, _ := startHTTP3(t, script, "  timeouts: {drain: 10m, response_header: 10m}", `https, address: "127.0.0.1`, `https, address: "`)
	s.secure = strings.Replace(s.secure, "127.0.0.1", "127.0.0.7", 1) // each process must respond from this address
	load := framed.StartHTTP3Load(t, framed.HTTP3Socket(t, "127.0.0.1"), s.secure, host, "/", harness.Scale(4, 16), 2*time.Millisecond)
	var checks []func()
	var old []int
	for i := range harness.Scale(2, 20) {
		load.Reach(t, load.Done.Load()+int64(harness.Scale(20, 1000)))
		if i%5 < 3 {
			_, check := hold(t, s, arrived)
			checks = append(checks, check)
		}
		if out, err := s.Upgrade(t); err != nil {
			t.Fatal(err, out)
		}
		old = append(old, s.Current())
		s.member.Take()
	}
	load.Reach(t, load.Done.Load()+50)
	release()
	for _, check := range checks {
		check()
	}
	for _, pid := range old[:len(old)-1] {
		harness.Eventually(t, "the old processes end", func() bool { return !harness.Running(pid) })
	}
	load.Reach(t, load.Done.Load()+20)
	load.StopClean(t)
	t.Logf("%d requests, the slowest took %v", load.Done.Load(), load.Slowest())
}

// TestHTTP3Reloads: requests continue if a reload or an upgrade switches HTTP/3 off, or if Jetway stops. The port is free afterwards.
func TestHTTP3Reloads(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	script, arrived, release := holdingMember()
	s, on := startHTTP3(t, script, "  timeouts: {drain: 10m, response_header: 10m}")
	off := strings.Replace(on, "http3: true, ", "", 1)
	reload := func(config string) {
		t.Helper()
		if ok, why := s.ReloadAndWait(t, config); !ok {
			t.Fatal(why)
		}
	}
	first := framed.DialHTTP3(t, s.secure, host)
	reload(strings.Replace(on, "c.test", "d.test", 1))
	if want3(t, first, 200, "", get3("/")); first.MustLeave.Load() {
		t.Error("a reload sends clients away")
	}
	isShown := func() bool {
		_, overview := s.Get("/api/v1/overview")
		return strings.Contains(overview, "http3_listeners")
	}
	before := isShown()
	if reload(off); !before || isShown() {
		t.Error("the status does not say whether HTTP/3 is on")
	}
	wantEnd(t, first, 0x100)
	var other net.PacketConn
	harness.EventuallyNil(t, "the port is free", func() (err error) {
		other, err = net.ListenPacket("udp", s.secure)
		return err
	})
	if ok, why := s.ReloadAndWait(t, on); ok || !strings.Contains(why, "with UDP") {
		t.Errorf("a port that is in use: %v, %s", ok, why)
	}
	other.Close()
	reload(on)
	c, check := hold(t, s, arrived)
	reload(off)
	harness.Eventually(t, "the client is asked to leave", c.MustLeave.Load)
	reload(on)
	_, checkSecond := hold(t, s, arrived)
	// The key keeps the old process from reloading the file by itself.
	s.WriteFile(t, "loadbalancer.conf", strings.Replace(off, "  access_log:", "  limits: {sessions: 2000}\n  access_log:", 1))
	if out, err := s.Upgrade(t); err != nil {
		t.Fatal(err, out)
	}
	_, err := framed.NewHTTP3Client(t.Context(), framed.HTTP3Socket(t, "127.0.0.1"), s.secure, &tls.Config{ServerName: host})
	if refusal, ok := errors.AsType[*quic.TransportError](err); !ok || refusal.ErrorCode != quic.ConnectionRefused {
		t.Errorf("the old process must begin no connection with its outdated configuration: %v", err)
	}
	// The old process still hears its clients. After some seconds, it tells those that stay to repeat new requests elsewhere.
	r, err := c.Ask(get3("/"))
	if rejection, ok := errors.AsType[*quic.StreamError](err); r.Status != 200 && (!ok || rejection.ErrorCode != 0x10b) {
		t.Errorf("on an old connection: %v, status %d", err, r.Status)
	}
	s.WriteFile(t, "loadbalancer.conf", on)
	if out, err := s.Upgrade(t); err == nil || !strings.Contains(out, "after http3 was switched off") || strings.Contains(out, "restart") {
		t.Errorf("HTTP/3 while the old process has its port: %v, %s", err, out)
	}
	release()
	check()
	checkSecond()
}

// TestHTTP3Restart: a stop finishes the requests. After a crash, clients learn at once that their connection is gone.
func TestHTTP3Restart(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	script, arrived, release := holdingMember()
	s, _ := startHTTP3(t, script, "  state_dir: state")
	lost := framed.DialHTTP3(t, s.secure, host)
	want3(t, lost, 200, "", get3("/"))
	s.KillAll()
	s.StartAgain(t)
	_, err := lost.Ask(get3("/"))
	if _, ok := errors.AsType[*quic.StatelessResetError](err); !ok {
		t.Errorf("after a crash: %v", err)
	}
	c, check := hold(t, s, arrived)
	s.Signal(syscall.SIGTERM)
	harness.Eventually(t, "the client is asked to leave", c.MustLeave.Load)
	want3(t, c, 200, "", get3("/")) // it was on its way
	release()
	check()
	wantEnd(t, c, 0x100)
	<-s.Gone()
}

// TestHTTP3Ngtcp2: a client with another QUIC library downloads and uploads while it loses packets and changes its port.
func TestHTTP3Ngtcp2(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	client, large := harness.RequireTool(t, "gtlsclient"), strings.Repeat("0123456789", 300_000)
	s, _ := startHTTP3(t, func(c *harness.MemberConn, r *harness.Request) {
		if r.ReadBody() == nil {
			text := fmt.Sprint(r.BodyLen, large)
			c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(text), text))
		}
	}, "")
	s.WriteFile(t, "upload", large)
	ip, port, _ := strings.Cut(s.secure, ":")
	f := func(uploaded int, args ...string) {
		t.Helper()
		dir := t.TempDir()
		out, err := exec.Command(client, append(args, "-q", "--exit-on-all-streams-close", "--timeout=60s", "--handshake-timeout=60s", "--download="+dir, ip, port, "https://a.test/file")...).CombinedOutput()
		if got, _ := os.ReadFile(dir + "/file"); err != nil || string(got) != fmt.Sprint(uploaded, large) {
			t.Errorf("%v: %v, %d bytes, %.100q\n%.1000s", args, err, len(got), got, out)
		}
	}
	f(0, "--rx-loss=0.03", "--tx-loss=0.03")
	f(len(large), "--http-method=POST", "--data="+s.Dir+"/upload")
	f(0, "--change-local-addr=10ms", "--delay-stream=100ms")
}

// busyPage loads 200 files and opens a WebSocket. Then it posts until it may stop, and reports the result to the member.
const busyPage = `<!doctype html><title>x</title><script>
onload = async () => {
  const protocol = async () => {
    const url = new URL("/protocol?" + Math.random(), location).href
    await (await fetch(url)).text()
    await new Promise(done => setTimeout(done, 20))
    return performance.getEntriesByName(url)[0]?.nextHopProtocol
  }
  performance.setResourceTimingBufferSize(1e6)
  while (await protocol() != "h3") {}
  const files = await Promise.all([...Array(200).keys()].map(i => fetch("/file/" + i).then(r => r.text())))
  const good = files.filter((text, i) => text == "m GET /file/" + i).length
  const socket = new WebSocket("wss://" + location.host + "/socket")
  const message = await new Promise(done => { socket.onmessage = m => done(m.data); socket.onerror = () => done("no-socket") })
  socket.close()
  let failed = 0, stop = false, n = 0
  await Promise.all([1, 2, 3, 4].map(async () => {
    while (!stop) await fetch("/post/" + n++, {method: "POST", body: "x"}).then(r => { stop ||= r.status == 204; failed += !r.ok; return r.text() }).catch(() => failed++)
  }))
  fetch("/result/" + [good, message, failed, await protocol()].join("/"))
}
</script>`

// greetSocket accepts a WebSocket, and sends one text. A browser that has no HTTP/2 connection uses HTTP/1.1, and checks the key.
func greetSocket(c *harness.MemberConn, r *harness.Request) {
	sum := sha1.Sum([]byte(strings.Join(harness.Values(r.Fields, "Sec-WebSocket-Key"), "") + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	c.Send("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: " +
		base64.StdEncoding.EncodeToString(sum[:]) + "\r\n\r\n\x81\x05hello")
	c.SetReadDeadline(time.Now().Add(harness.ClientTimeout))
	c.Read(make([]byte, 1)) // until the browser has the text, and closes
	c.Close()
}

// TestHTTP3Chromium: a browser finds HTTP/3 by Alt-Svc, uses TCP for its WebSocket, and neither loses nor repeats a request in upgrades.
func TestHTTP3Chromium(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	var posts, repeated atomic.Int64
	var seen sync.Map
	var stop atomic.Bool
	var result atomic.Value
	s, _ := startHTTP3(t, func(c *harness.MemberConn, r *harness.Request) {
		switch {
		case strings.HasPrefix(r.Line, "GET / "):
			c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: %d\r\n\r\n%s", len(busyPage), busyPage))
			return
		case strings.HasPrefix(r.Line, "GET /socket "):
			greetSocket(c, r)
			return
		case strings.HasPrefix(r.Line, "GET /result/"):
			result.Store(r.Line)
		case strings.HasPrefix(r.Line, "POST ") && stop.Load():
			r.ReadBody()
			c.Send("HTTP/1.1 204 No Content\r\n\r\n")
			return
		case strings.HasPrefix(r.Line, "POST "):
			posts.Add(1)
			if _, again := seen.LoadOrStore(r.Line, nil); again {
				repeated.Add(1)
			}
		}
		harness.Echo(c, r)
	}, "")
	pair, err := tls.LoadX509KeyPair(s.Dir+"/cert.pem", s.Dir+"/key.pem")
	if err != nil {
		t.Fatal(err)
	}
	key := sha256.Sum256(pair.Leaf.RawSubjectPublicKeyInfo)
	// Chromium uses QUIC with an unknown authority only for hosts that are named here. With port 1, it still needs Alt-Svc.
	openInChromium(t, s, "--ignore-certificate-errors-spki-list="+base64.StdEncoding.EncodeToString(key[:]), "--origin-to-force-quic-on=a.test:1")
	for i := 0; ; i++ {
		goal := posts.Load() + 50
		harness.Eventually(t, "the page posts", func() bool { return posts.Load() >= goal })
		if i == harness.Scale(2, 20) {
			break
		}
		if out, err := s.Upgrade(t); err != nil {
			t.Fatal(err, out)
		}
	}
	stop.Store(true)
	harness.Eventually(t, "the page reports its result", func() bool { return result.Load() != nil })
	want := `^GET /result/200/hello/\d+/h3 `
	if harness.Long() { // on a busy machine, Chromium needs longer for a request than Jetway waits, see http3.Conn.Shutdown
		want = `^GET /result/200/hello/0/h3 `
	}
	if got := result.Load().(string); !regexp.MustCompile(want).MatchString(got) || repeated.Load() > 0 {
		t.Errorf("the page reports %q, and has repeated %d of %d requests", got, repeated.Load(), posts.Load())
	}
}

// TestHTTP3SlowReader: a program gets a whole response that has arrived before a stop, although it reads it only later.
func TestHTTP3SlowReader(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	for _, size := range []int{100, 500 << 10} { // it fits into the client's buffer
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			t.Parallel()
			readLate(t, size)
		})
	}
}

func readLate(t *testing.T, size int) {
	s, _ := startHTTP3(t, func(c *harness.MemberConn, _ *harness.Request) {
		c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", size, strings.Repeat("x", size)))
	}, "")
	c := framed.DialHTTP3(t, s.secure, host)
	stream, _ := c.Begin(get3("/"))
	stream.Close()
	stream.Peek(make([]byte, 1))
	s.Signal(syscall.SIGTERM)
	stream.Peek(make([]byte, size))
	select {
	case <-c.Context().Done():
	case <-time.After(600 * time.Millisecond): // longer than packets need
	}
	if r, err := framed.AwaitHTTP3(stream, nil); err != nil || len(r.Body) != size {
		t.Errorf("%v, %d bytes", err, len(r.Body))
	}
	c.Close()
	<-s.Gone()
}
