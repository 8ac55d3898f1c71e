package standby

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/standby"
	"jetway/balancer/session"
	"jetway/test/harness"
)

// fill is a peer that sends sessions, because clients would need minutes to
// start a million of them.
func fill(t *testing.T, to *harness.Node, n int) (stop func()) {
	t.Helper()
	file := filepath.Join(to.Dir, "peer.key")
	table, err := session.New(session.Options{Max: 2 * n, Node: session.NodeID("filler"), Replicated: true})
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	for i := range n {
		var k session.SessionKey
		x := uint64(i)*0x9e3779b97f4a7c15 + 1
		y := (x ^ x>>29) * 0xbf58476d1ce4e5b9
		for b := range 8 {
			k[b], k[8+b] = byte(x>>(8*b)), byte(y>>(8*b))
		}
		table.Learn(session.Session{Key: k, Member: session.MemberID("as.domain", "w1"), Timeout: 30 * time.Minute}, now)
	}
	mesh, err := standby.New(standby.Config{Listen: "127.0.0.1:0", KeyFile: file, Priority: 1,
		FullSyncRate: 1 << 30, Peers: []string{to.Peer}},
		standby.OwnIdentity{Installation: "default", NodeID: "filler-1", Name: "filler"},
		standby.Options{Status: func() standby.Status { return standby.Status{} }}, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	mesh.Share("sessions", table)
	if err := mesh.Listen(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		mesh.Run(ctx)
	}()
	return func() {
		cancel()
		<-done
	}
}

// pace sends requests at a fixed rate until over returns true, and returns how
// long each response took, sorted.
func pace(t *testing.T, addr string, over func() bool) []time.Duration {
	t.Helper()
	c := &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 4}}
	defer c.CloseIdleConnections()
	var took []time.Duration
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for ; !over() && len(took) < 1<<20; <-tick.C {
		start := time.Now()
		req, err := http.NewRequest("GET", "http://"+addr+"/", nil)
		if err != nil {
			t.Error(err)
			break
		}
		req.Host = "as.example.com"
		res, err := c.Do(req)
		if err != nil {
			t.Error(err)
			break
		}
		io.Copy(io.Discard, res.Body)
		res.Body.Close()
		took = append(took, time.Since(start))
	}
	slices.Sort(took)
	return took
}

func p99(all []time.Duration) time.Duration { return harness.P99(all).Round(10 * time.Microsecond) }

// TestMillion measures the copy of a million sessions between two processes,
// its effect on requests at the active one, and the memory of both.
func TestMillion(t *testing.T) {
	harness.Thorough(t)
	n := 20_000
	if harness.Long() {
		n = 1_000_000
	}
	members := []string{harness.Loopback(harness.StartMember(t, "w", nil).Port)}
	text := strings.Replace(pairConf(members, "        affinity: {mode: learn, timeout: 30m}\n"),
		"  timeouts:", "  limits: {sessions: 2000000}\n  timeouts:", 1)
	a, b := newPair(t)
	a.Start(text)
	empty := a.RSS()
	stop := fill(t, a, n)
	sessions := func(j *harness.Node) func() error {
		return func() error {
			var v struct{ Sessions int }
			_, body := j.Get("/api/v1/sessions")
			if err := json.Unmarshal([]byte(body), &v); err != nil || v.Sessions != n {
				return fmt.Errorf("%d sessions, %v", v.Sessions, err)
			}
			return nil
		}
	}
	harness.EventuallyNil(t, "a has all sessions", sessions(a))
	stop()
	calmFor := 200 * time.Millisecond
	if harness.Full() {
		calmFor = time.Duration(harness.Scale(1, 5)) * time.Second
	}
	calmTill := time.Now().Add(calmFor)
	calm := pace(t, a.HTTP, func() bool { return time.Now().After(calmTill) })
	var over atomic.Bool
	during := make(chan []time.Duration, 1)
	go func() { during <- pace(t, a.HTTP, over.Load) }()
	b.Start(text)
	start := time.Now()
	harness.EventuallyNil(t, "b has all sessions", sessions(b))
	took := time.Since(start)
	over.Store(true)
	busy := <-during
	t.Logf("%d sessions: copied %v after the new one was ready", n, took.Round(time.Millisecond))
	t.Logf("p99 of requests at the active one: %v before, %v during the start and the copy; max %v and %v", p99(calm), p99(busy),
		calm[len(calm)-1].Round(10*time.Microsecond), busy[len(busy)-1].Round(10*time.Microsecond))
	if !harness.Long() { // the memory of small tables is mostly overhead
		return
	}
	t.Logf("memory: %d MiB without sessions, %d MiB at the active one, %d MiB at the standby: %d and %d bytes a session", empty>>20, a.RSS()>>20, b.RSS()>>20,
		(a.RSS()-empty)/int64(n), (b.RSS()-empty)/int64(n))
	if took > 2*time.Second {
		t.Errorf("the copy took %v, want at most 2 s", took)
	}
}
