package proxy_test

import (
	"encoding/binary"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

const streaming = `app: {hosts: [app.test, "*.app.test"], affinity: {drain: 50ms},
	domains: {web: {}, new: {tenant_range: none}}, rules: [{path: /billing, open_when: [suspended]}]}`

// endless echoes on a WebSocket, and sends what it has got there to closed. Other requests get the first part of a
// response with the type that they accept, and the rest when more has a value.
func endless(closed chan<- string, more <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			c, _, _ := w.(http.Hijacker).Hijack()
			defer c.Close()
			var got strings.Builder
			io.WriteString(c, "HTTP/1.1 101 OK\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n")
			if io.Copy(io.MultiWriter(&got, c), c); closed != nil {
				closed <- got.String()
			}
			return
		}
		if kind := r.Header.Get("Accept"); kind != "" {
			w.Header().Set("Content-Type", kind)
			io.WriteString(w, "data: 1\n\n")
			w.(http.Flusher).Flush()
		}
		select {
		case <-more:
		case <-r.Context().Done():
		}
	}
}

// webSocket is the connection of a client to endless.
type webSocket struct{ client }

func (s *site) webSocket(url string) webSocket {
	s.t.Helper()
	c := s.dial()
	c.send("GET " + url + "\nUpgrade: websocket\nConnection: Upgrade")
	if r := must(http.ReadResponse(c.in, nil)); r.StatusCode != http.StatusSwitchingProtocols {
		s.t.Fatalf("%s: %s", url, r.Status)
	}
	return webSocket{c}
}

// works reports whether a frame comes back.
func (w webSocket) works() bool {
	const frame = "\x81\x02hi"
	io.WriteString(w, frame)
	got := make([]byte, len(frame))
	io.ReadFull(w.in, got)
	return string(got) == frame
}

// closeCode waits for the end, and returns the code of the close frame; 0: something else has come.
func (w webSocket) closeCode() int {
	rest, err := io.ReadAll(w.in)
	if err != nil || len(rest) < 4 || rest[0] != 0x88 || int(rest[1]) != len(rest)-2 {
		return 0
	}
	return int(binary.BigEndian.Uint16(rest[2:]))
}

func (s *site) suspend() {
	s.order(orders.Record{ChangedAt: 1, States: map[string]orders.State{"": {State: tenant.Suspended, Number: 1}}})
}

func TestEndOfAccessClosesWebSockets(t *testing.T) {
	t.Parallel()
	f := func(ended, other string, code int, before, end func(*site)) {
		t.Helper()
		closed := make(chan string, 2)
		s := start(t, plan{app: endless(closed, nil), services: streaming})
		if before != nil {
			before(s)
		}
		socket, bystander := s.webSocket(ended), s.webSocket(other)
		if !socket.works() {
			t.Fatalf("%s does not work", ended)
		}
		end(s)
		if got := socket.closeCode(); got != code {
			t.Errorf("%s ends with %d, want %d", ended, got, code)
		}
		if got := <-closed; len(got) != 4+8 || got[4:6] != "\x88\x82" {
			t.Errorf("the member of %s has got %q", ended, got)
		}
		if !bystander.works() {
			t.Errorf("%s has ended with %s", other, ended)
		}
	}
	toNew := func(s *site) { s.release("web", "new", 0, "acme") }
	f("acme.app.test/", "bolt.app.test/", 1008, nil, (*site).suspend)
	f("acme.app.test/", "acme.app.test/billing", 1008, nil, (*site).suspend)
	f("acme.app.test/", "bolt.app.test/", 1008, nil, func(s *site) {
		s.router.Blocks.Set(balancer.Block{Network: netip.MustParsePrefix("127.0.0.0/8"), Tenant: 1}, 1<<62)
		s.orders.Wake()
	})
	f("acme.app.test/", "bolt.app.test/", 1001, nil, func(s *site) { s.TenantLoad("acme", 1, "", true) })
	f("acme.app.test/", "bolt.app.test/", 1001, toNew, func(s *site) {
		s.router.SetReleases([]balancer.Release{{Service: "app", From: "web", To: "new", State: balancer.Aborted}})
	})
	f("app.test/", "acme.app.test/", 1001, toNew, func(s *site) { // without a tenant
		var members []balancer.Member
		for _, u := range s.router.Table().Upstreams() {
			members = append(members, *u.Member())
			members[len(members)-1].Draining = u.Member().Domain == "web"
		}
		s.router.SetMembers(members)
	})
}

// TestCloseFrameFollowsWholeFrame: inside of one, it would be a part of the message.
func TestCloseFrameFollowsWholeFrame(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: streaming, app: func(w http.ResponseWriter, _ *http.Request) {
		c, in, _ := w.(http.Hijacker).Hijack()
		defer c.Close()
		io.WriteString(c, "HTTP/1.1 101 OK\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n\x81\x04ab")
		in.ReadByte() // of its own close frame
		io.WriteString(c, "cd\x81\x04late")
	}})
	socket, got := s.webSocket("acme.app.test/"), make([]byte, 6)
	io.ReadFull(socket.in, got[:4])
	s.suspend()
	if io.ReadFull(socket.in, got[4:]); string(got) != "\x81\x04abcd" || socket.closeCode() != 1008 {
		t.Errorf("the client has got %q", got)
	}
}

// TestEndOfAccessEndsResponses: only events may look complete, and a write that the member has gets its response.
func TestEndOfAccessEndsResponses(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	more := make(chan struct{})
	s := start(t, plan{app: endless(nil, more), services: streaming})
	begin := func(request string) client {
		c := s.dial()
		c.SetDeadline(time.Now().Add(3 * harness.ClientTimeout))
		c.send(request)
		return c
	}
	write, poll := begin("POST acme.app.test/\n\na"), begin("GET acme.app.test/")
	upload := begin("POST acme.app.test/\nContent-Length: 1000000")
	events := begin("GET acme.app.test/\nAccept: text/event-stream")
	answer := begin("POST acme.app.test/\nAccept: text/event-stream")
	download, other := begin("GET acme.app.test/\nAccept: text/csv"), begin("GET bolt.app.test/\nAccept: text/csv")
	harness.Eventually(t, "all run", func() bool { return s.TenantLoad("acme", 1, "", false).InFlight == 6 })
	s.suspend()
	f := func(what string, c client, status int) {
		t.Helper()
		if r := c.receive("GET"); r.StatusCode != status {
			t.Errorf("%s: got %s, want %d", what, r, status)
		}
	}
	f("events", events, 200)
	f("events for a POST", answer, 0)
	f("download", download, 0)
	f("long poll", poll, 403)
	f("upload", upload, 403)
	close(more)
	f("write", write, 200)
	f("another tenant", other, 200)
}

func TestHeldRequestsMeetNoLimit(t *testing.T) {
	t.Parallel()
	const held = 8
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}},
		limits: {tenant_rate: 0.01, tenant_burst: 1, tenant_in_flight: 2, source_rate: 0.2},
		rules: [{path: /, limits: {tenant_rate: 0.01, tenant_burst: 1}}]}`})
	s.order(orders.Record{ChangedAt: 1, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Holding}})
	statuses := make(chan int)
	for range held {
		go func() { statuses <- s.ask("GET acme.app.test/").StatusCode }()
	}
	harness.Eventually(t, "all are held", func() bool { return s.HeldRequests()["acme"] == held })
	s.order(orders.Record{ChangedAt: 2, Pause: orders.Pause{Number: 2}})
	for range held {
		if status := <-statuses; status != 200 {
			t.Errorf("status %d", status)
		}
	}
	s.want("GET acme.app.test/", "status 200")
	s.want("GET acme.app.test/", "status 429")
}
