package membership

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// gossip is the state of the pool in the admin API.
type gossip struct {
	Node      string `json:"node"`
	Joined    bool   `json:"joined"`
	Stalls    uint64 `json:"stalls"`
	Overloads uint64 `json:"overloads"`
	Conflicts uint64 `json:"name_conflicts"`
	Problem   string `json:"last_problem"`
}

func gossipOf(t testing.TB, j *harness.Jetway) gossip {
	t.Helper()
	var v struct {
		Gossip gossip `json:"gossip"`
	}
	_, body := j.Get("/api/v1/overview")
	if err := json.Unmarshal([]byte(body), &v); err != nil {
		t.Fatalf("overview: %v: %s", err, body)
	}
	return v.Gossip
}

// startPool starts a Jetway with three members of stock agents, under load.
func startPool(t *testing.T) (s site, j *harness.Jetway, apps []*harness.TestMember, l *harness.Load) {
	t.Helper()
	serf := harness.Serf(t)
	s = newSite(t)
	s.gossipMore = ", failed_grace: 2s"
	j = s.start(t)
	for i := range 3 {
		app := harness.StartMember(t, fmt.Sprint("m", i), nil)
		startAgent(t, serf, app.Name, s.gossip, fmt.Sprintf("domain=as.domain http=%d", app.Port))
		apps = append(apps, app)
	}
	for _, app := range apps {
		awaitState(t, j, app.Name, "up")
	}
	l = startLoad(t, s)
	l.More(t, 50)
	return s, j, apps, l
}

// TestOwnStall: Jetway itself is paused for longer than gossip needs to declare
// a node dead, and longer than failed_grace. The members are not blamed for
// this time: the list stays, and no request fails.
func TestOwnStall(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, j, apps, l := startPool(t)
	pause := 8 * time.Second
	if harness.Long() {
		pause = 45 * time.Second
	}
	l.Stop() // a request to a paused process would only wait
	j.Signal(syscall.SIGSTOP)
	time.Sleep(pause)
	j.Signal(syscall.SIGCONT)
	l = startLoad(t, s)
	harness.Eventually(t, "the stall is reported", func() bool {
		g := gossipOf(t, j)
		return g.Stalls >= 1 && j.Metric("jetway_gossip_stalls_total") != "0" && strings.Contains(j.Log(), "process was paused")
	})
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if byID, _ := members(t, j); len(byID) != len(apps) {
			t.Fatalf("after the stall the members are %v", byID)
		}
	}
	l.More(t, 200)
	for _, app := range apps {
		awaitState(t, j, app.Name, "up")
	}
	if n := l.Failed.Load(); n > 0 {
		t.Errorf("%d of %d requests failed after the stall: %v", n, l.Done.Load(), l.FirstFailure())
	}
	t.Logf("stood still for %v; 0 of %d requests failed afterwards", pause, l.Done.Load())
}

// TestEventOverload: messages arrive much faster than Serf can process them.
// Jetway reports this, the list stays, no request fails, and later changes
// arrive.
func TestEventOverload(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, j, apps, l := startPool(t)
	conn, err := net.Dial("udp", harness.Loopback(s.gossip))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	flood := make(chan int, 1)
	go func() {
		for sent, clock := 0, uint64(1000); ; {
			packet, n := userEvents(clock)
			if _, err := conn.Write(packet); errors.Is(err, net.ErrClosed) {
				flood <- sent
				return
			}
			clock += uint64(n)
			sent += n
		}
	}()
	harness.Eventually(t, "a flood of events is an overload", func() bool { return gossipOf(t, j).Overloads > 0 })
	conn.Close()
	sent := <-flood
	if byID, _ := members(t, j); len(byID) != len(apps) {
		t.Errorf("after the flood the members are %v", byID)
	}
	late := harness.StartMember(t, "late", nil)
	startAgent(t, harness.Serf(t), "late", s.gossip, fmt.Sprintf("domain=as.domain http=%d", late.Port))
	t.Logf("%d events; one that joined then is known after %v", sent, awaitState(t, j, "late", "up"))
	l.More(t, 200)
	if n := l.Failed.Load(); n > 0 {
		t.Errorf("%d of %d requests failed: %v", n, l.Done.Load(), l.FirstFailure())
	}
	if v := j.Metric("jetway_gossip_overloads_total"); v == "" || v == "0" {
		t.Errorf("jetway_gossip_overloads_total is %q", v)
	}
	if n := strings.Count(j.Log(), "\n"); n > 500 {
		t.Errorf("%d lines logged", n)
	}
}

// userEvents returns a packet of memberlist with as many user events of Serf as
// possible, from this time of Serf's clock on.
func userEvents(clock uint64) (packet []byte, n int) {
	const compound, user, userEvent = 7, 8, 3 // types of memberlist, memberlist and Serf
	const most = 255
	lengths, bodies := []byte{}, []byte{}
	for i := range uint64(most) {
		body := []byte{user, userEvent, 0x84} // msgpack: a map of four
		body = append(body, "\xa2CC\xc2\xa5LTime\xcf"...)
		body = binary.BigEndian.AppendUint64(body, clock+i)
		body = append(body, "\xa4Name\xa1x\xa7Payload\xa1y"...)
		lengths = binary.BigEndian.AppendUint16(lengths, uint16(len(body)))
		bodies = append(bodies, body...)
	}
	return append(append([]byte{compound, most}, lengths...), bodies...), most
}

// TestNameConflict: a node with Jetway's own name joins the pool. The list
// stays, Jetway stays in the pool, and no request fails.
func TestNameConflict(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, j, apps, l := startPool(t)
	name := gossipOf(t, j).Node
	double := startAgent(t, harness.Serf(t), name, s.gossip, "domain=as.domain http=1")
	harness.Eventually(t, "the conflict is reported", func() bool {
		g := gossipOf(t, j)
		return g.Conflicts > 0 && g.Problem != "" && j.Metric("jetway_gossip_name_conflicts_total") != "0"
	})
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if byID, _ := members(t, j); len(byID) != len(apps) {
			t.Fatalf("during the conflict the members are %v", byID)
		}
	}
	double.Kill()
	harness.Eventually(t, "gossip is up and joined", func() bool { return gossipOf(t, j).Joined })
	l.More(t, 200)
	for _, app := range apps {
		awaitState(t, j, app.Name, "up")
	}
	if n := l.Failed.Load(); n > 0 {
		t.Errorf("%d of %d requests failed: %v", n, l.Done.Load(), l.FirstFailure())
	}
	t.Logf("%d conflicts, 0 of %d requests failed", gossipOf(t, j).Conflicts, l.Done.Load())
}
