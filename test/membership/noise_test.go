package membership

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestNoise sends random bytes and real packets of this pool to the gossip
// port, complete and truncated, and with changed bits if it is encrypted.
// Nothing changes: neither the list of members nor the routing table, no
// request fails, and Jetway still takes part in gossip.
func TestNoise(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	t.Run("encrypted", func(t *testing.T) { t.Parallel(); noise(t, true) })
	t.Run("plain", func(t *testing.T) { harness.Thorough(t); t.Parallel(); noise(t, false) })
}

func noise(t *testing.T, encrypted bool) {
	serf := harness.Serf(t)
	s := newSite(t)
	r := newRelay(t, s.gossip)
	s.gossipMore = fmt.Sprintf(`, advertise: "%s"`, r.address)
	var options []harness.Option
	var more []string
	if encrypted {
		key := mustRun(t, "", "keygen", "gossip")
		s.gossipMore += ", key_file: gossip.key"
		options, more = append(options, harness.WithFile("gossip.key", key)), append(more, "-encrypt="+key)
	}
	j := s.start(t, options...)
	// Each member needs its own application. If two announce the same address,
	// the newer one replaces a lost one, which can happen during the attack.
	tags := func() string {
		return fmt.Sprintf("domain=as.domain http=%d", harness.StartMember(t, "app", nil).Port)
	}
	// These messages could do harm if they are sent again: a node that joins,
	// changed tags, a node that leaves, and one that returns.
	stay := startAgent(t, serf, "stays", r.port, tags()+" weight=2", more...)
	awaitMember(t, j, "stays", "has weight 2", func(m state) bool { return m.Weight == 2 })
	stay.tags("-set", "weight=3")
	awaitMember(t, j, "stays", "has weight 3", func(m state) bool { return m.Weight == 3 })
	stay.tags("-set", "weight=4")
	awaitMember(t, j, "stays", "has weight 4", func(m state) bool { return m.Weight == 4 })
	tagsOfBack := tags()
	back := startAgent(t, serf, "back", r.port, tagsOfBack, more...)
	awaitState(t, j, "back", "up")
	back.leave()
	awaitGone(t, j, "back")
	<-back.Gone()
	startAgentAt(t, serf, "back", back.bind, r.port, tagsOfBack+" weight=5", more...)
	awaitMember(t, j, "back", "has weight 5", func(m state) bool { return m.State == "up" && m.Weight == 5 })
	gone := startAgent(t, serf, "gone", r.port, tags(), more...)
	awaitState(t, j, "gone", "up")
	gone.leave()
	awaitGone(t, j, "gone")
	built, since := generation(t, j), time.Now()
	harness.Eventually(t, "nothing changes for a second", func() bool {
		if now := generation(t, j); now != built {
			built, since = now, time.Now()
		}
		return time.Since(since) > time.Second
	})
	packets, streams := r.recorded()
	if len(packets) < 10 || len(streams) < 2 {
		t.Fatalf("recorded %d packets and %d streams", len(packets), len(streams))
	}

	shape := func() string {
		byID, rejected := members(t, j)
		text := ""
		for _, id := range []string{"stays", "back", "gone"} {
			text += fmt.Sprintf("%s %d %s; ", id, byID[id].Weight, byID[id].State)
		}
		return fmt.Sprintf("%d %d %s", len(byID), len(rejected), text)
	}
	before := shape()
	l := startLoad(t, s)
	length := time.Second
	switch {
	case harness.Long():
		length = time.Minute
	case harness.Full():
		length = 4 * time.Second
	}
	sent := flood(t, s.gossip, packets, streams, encrypted, length, func() {
		if now := shape(); now != before {
			t.Fatalf("members became %q, were %q", now, before)
		}
	})
	if now := generation(t, j); now != built {
		t.Errorf("the table was rebuilt: generation %v, was %v", now, built)
	}
	if n := l.Failed.Load(); n > 0 {
		t.Errorf("%d requests failed: %v", n, l.FirstFailure())
	}
	// Gossip still works: new members and changes arrive.
	startAgent(t, serf, "late", r.port, tags(), more...)
	awaitState(t, j, "late", "up")
	stay.tags("-set", "weight=6")
	awaitMember(t, j, "stays", "has weight 6", func(m state) bool { return m.Weight == 6 })
	t.Logf("%d packets and streams of noise in %v, %d requests served, 0 failed", sent, length, l.Done.Load())
	if n := strings.Count(j.Log(), "\n"); n > 2000 {
		t.Errorf("%d lines logged", n)
	}
}

// flood sends packets to a gossip port, and checks from time to time that
// nothing has changed.
func flood(t *testing.T, port int, packets, streams [][]byte, flip bool, length time.Duration, look func()) (sent int) {
	t.Helper()
	udp, err := net.Dial("udp", harness.Loopback(port))
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	random := rand.New(rand.NewPCG(1, 2))
	spoil := func(p []byte) []byte {
		p = append([]byte(nil), p...)
		switch random.IntN(4) {
		case 0: // unchanged
		case 1:
			p = p[:random.IntN(len(p)+1)]
		case 2:
			if !flip {
				break
			}
			for range 1 + random.IntN(8) {
				if len(p) > 0 {
					p[random.IntN(len(p))] ^= 1 << random.IntN(8)
				}
			}
		case 3:
			p = make([]byte, random.IntN(1500))
			for i := range p {
				p[i] = byte(random.Uint32())
			}
		}
		return p
	}
	looked := time.Now()
	for end := looked.Add(length); time.Now().Before(end); sent++ {
		udp.Write(spoil(packets[random.IntN(len(packets))])) // an error does not matter
		if sent%20 == 0 {
			tcp(port, spoil(streams[random.IntN(len(streams))]))
			time.Sleep(5 * time.Millisecond)
		}
		if time.Since(looked) > 500*time.Millisecond {
			look()
			looked = time.Now()
		}
	}
	look()
	return sent
}

// tcp sends bytes on a new connection and closes it.
func tcp(port int, content []byte) {
	conn, err := net.DialTimeout("tcp", harness.Loopback(port), time.Second)
	if err != nil {
		return
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Second))
	conn.Write(content)
}

// generation returns how often the routing table was rebuilt.
func generation(t testing.TB, j *harness.Jetway) int {
	t.Helper()
	var v struct {
		Generation int `json:"generation"`
	}
	_, body := j.Get("/api/v1/overview")
	if err := json.Unmarshal([]byte(body), &v); err != nil {
		t.Fatal(err)
	}
	return v.Generation
}
