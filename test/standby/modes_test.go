package standby

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// statelessDomains keep their sessions in cookies.
const statelessDomains = `      cookie.domain:
        hosts: [cookie.example.com]
        affinity: {mode: cookie, key_file: cookie.key}
      route.domain:
        hosts: [route.example.com]
        affinity: {mode: route}
`

// onlyLong skips a test with its own network if the short form already has
// another one.
func onlyLong(t *testing.T) {
	t.Helper()
	if !harness.Long() {
		t.Skip("takes half a minute: JETWAY_LONG=1 runs it")
	}
}

// nsView is a member in the admin API of a host.
type nsView struct {
	ID, Domain, State string
	Weight            int
}

// member returns the state of a member at this host.
func (h *host) member(domain, id string) (v nsView) {
	out, _ := h.command("members", "-o", "json")
	var list struct{ Members []nsView }
	json.Unmarshal([]byte(out), &list)
	for _, m := range list.Members {
		if m.Domain == domain && m.ID == id {
			return m
		}
	}
	return nsView{}
}

// TestFailoverModes: IPv6, peers that find each other by encrypted gossip, and
// sessions without a table.
func TestFailoverModes(t *testing.T) {
	onlyLong(t)
	w := newWorld(t, setup{ipv6: true, gossip: true, more: statelessDomains,
		domain: "        affinity: {mode: none}\n        balance: round_robin\n"})
	t.Run("handover", func(t *testing.T) { testHandover(t, w) })
	t.Run("cookie and route", func(t *testing.T) { testStateless(t, w) })
	t.Run("weight and ejection", func(t *testing.T) { testMembers(t, w) })
}

// killActive kills the active Jetway and waits until the other one has the
// address.
func (w *world) killActive(t *testing.T) (dead *host) {
	t.Helper()
	active, other := w.active()
	syscall.Kill(active.guard.jetway(t), syscall.SIGKILL)
	other.takesOver(t)
	<-active.guard.gone
	return active
}

// testStateless: sessions in cookies survive everything.
func testStateless(t *testing.T, w *world) {
	n := harness.Scale(100, 2000)
	sites := []string{"cookie.example.com", "route.example.com"}
	var all [][]nsSession
	w.settled()
	for _, site := range sites {
		all = append(all, w.login(t, site, n))
	}
	for range repeats(1) {
		dead := w.killActive(t)
		for i, site := range sites {
			stay := w.stay(site, all[i])
			t.Logf("%s: %d of %d sessions stay", site, stay, n)
			if stay != n {
				t.Errorf("%s: %d of %d sessions stay, want all", site, stay, n)
			}
		}
		dead.startJetway()
		w.settled()
	}
}

// testMembers: the change of an operator at one load balancer applies to the
// other one. A member that requests have ejected stays ejected after a
// failover.
func testMembers(t *testing.T, w *world) {
	w.settled()
	active, other := w.active()
	if out, err := other.command("weight", "as.domain/w3", "5"); err != nil {
		t.Fatal(out)
	}
	if out, err := active.command("drain", "as.domain/w2"); err != nil {
		t.Fatal(out)
	}
	harness.EventuallyNil(t, "both have weight and drain", func() error {
		for _, h := range w.hosts {
			if m, d := h.member("as.domain", "w3"), h.member("as.domain", "w2"); m.Weight != 5 || d.State != "draining" {
				return fmt.Errorf("%s: %+v %+v", h.name, m, d)
			}
		}
		return nil
	})
	w1 := w.members[0]
	harness.EventuallyNil(t, "w1 responds, so that a health check can repeat this request", func() error {
		if body, _, err := w.get("/", "", 5*time.Second, 10*time.Second); err != nil || body != "w1" {
			return fmt.Errorf("%q %v", body, err)
		}
		return nil
	})
	w1.broken.Store(true)
	defer w1.broken.Store(false)
	harness.EventuallyNil(t, "the active one ejects w1, the other takes its word", func() error {
		for range 10 {
			if _, _, err := w.get("/", "", 5*time.Second, 10*time.Second); err != nil {
				return err
			}
		}
		for _, h := range w.hosts { // it is down as soon as a health check fails, too
			if m := h.member("as.domain", "w1"); m.State != "ejected" && m.State != "down" {
				return fmt.Errorf("%s: %+v", h.name, m)
			}
		}
		return nil
	})
	heard := time.Now()
	dead := w.killActive(t)
	asked := w1.asked.Load()
	for range 20 {
		if body, _, err := w.get("/", "", 5*time.Second, 10*time.Second); err != nil || body != "w3" {
			t.Errorf("after the failover: %q %v", body, err)
		}
	}
	// A peer's report counts for ten seconds. It had arrived before we saw the
	// state.
	if more := w1.asked.Load() - asked; more > 0 && time.Since(heard) < 8*time.Second {
		t.Errorf("%d requests went to the ejected member", more)
	}
	dead.startJetway()
	harness.EventuallyNil(t, "the one that came back knows weight and drain", func() error {
		if m, d := dead.member("as.domain", "w3"), dead.member("as.domain", "w2"); m.Weight != 5 || d.State != "draining" {
			return fmt.Errorf("%+v %+v", m, d)
		}
		return nil
	})
}

// TestHandoverToPeerWithoutKeepalived: the command must fail, or the operator would switch off the only host that can have the address.
func TestHandoverToPeerWithoutKeepalived(t *testing.T) {
	onlyLong(t)
	w := newWorld(t, setup{})
	active, other := w.active()
	other.killKeepalived()
	if out, err := active.command("handover", "--drain", "100ms"); err == nil || !strings.Contains(out, "keepalived runs at the peers") {
		t.Errorf("handover: %v, %s", err, out)
	}
	active.takesOver(t)
}

// TestHandoverToPeerThatGoes: the peer was ready at the start, and is out of reach before the address moves.
func TestHandoverToPeerThatGoes(t *testing.T) {
	onlyLong(t)
	w := newWorld(t, setup{})
	w.settled()
	active, other := w.active()
	said := make(chan string, 1)
	go func() {
		out, _ := active.command("handover", "--drain", "5s")
		said <- out
	}()
	harness.Eventually(t, "the handover has begun", func() bool { return strings.Contains(active.guard.text(), "moving clients") })
	other.guard.stop()
	if out := <-said; !strings.Contains(out, "no peer can take over") || !active.has() {
		t.Errorf("handover: %s", out)
	}
}

// TestHandoverWithoutRights: without CAP_NET_ADMIN, a handover loses almost no
// request, and says what it did instead. A request that does not end prevents
// it, unless it is forced.
func TestHandoverWithoutRights(t *testing.T) {
	onlyLong(t)
	w := newWorld(t, setup{noAdmin: true})
	active, other := w.active()
	l := w.load()
	l.More(t, 500)
	out, err := active.command("handover")
	if err != nil {
		t.Fatalf("handover: %s\n%s", out, active.guard.tail())
	}
	l.More(t, 1000)
	done, _, failed := end(l)
	t.Logf("%s%d of %d requests failed", out, len(failed), done)
	if !strings.Contains(out, "delayed new connections by full accept queues") || !strings.Contains(out, "nft: ") {
		t.Errorf("it does not say what is missing: %s", out)
	}
	if len(failed)*1000 > done { // clients that were in the middle of a handshake
		t.Errorf("%d of %d requests failed, the first with %v", len(failed), done, failed[0])
	}
	if !other.has() || active.has() {
		t.Error("the address did not move")
	}
	w.settled()
	active, other = w.active()
	ended := make(chan error, 1)
	go func() {
		_, _, err := w.get("/long", "", 5*time.Second, time.Minute)
		ended <- err
	}()
	harness.EventuallyNil(t, "the long request is under way", func() error {
		if out, _ := active.command("status", "-o", "json"); strings.Contains(out, `"in_flight": 0`) {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	try := func(more ...string) (out string, err error) {
		harness.EventuallyNil(t, "somebody can take over", func() error { // on a busy machine, peers can be cold for a moment
			out, err = active.command(append([]string{"handover", "--drain", "100ms", "--wait", "1s"}, more...)...)
			if strings.Contains(out, "no peer can take over") {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
		return out, err
	}
	if out, err := try(); err == nil || !strings.Contains(out, "--force") || !active.has() {
		t.Errorf("a hand-over with a request in flight: %v %s", err, out)
	}
	if out, err := try("--force"); err != nil || !strings.Contains(out, "1 connections cut off") || !other.has() {
		t.Errorf("a forced one: %v %s", err, out)
	}
	if err := <-ended; err == nil {
		t.Log("the long request ended well all the same")
	}
}
