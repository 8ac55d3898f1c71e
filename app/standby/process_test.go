package standby

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/rs/zerolog"

	"jetway/internal/replica"
	"jetway/test/harness"
)

// connected returns both ends of a connection.
func connected(t *testing.T) (ends [2]net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if ends[0], err = net.Dial("tcp", l.Addr().String()); err == nil {
		ends[1], err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	return ends
}

// TestServeProcess: in an upgrade, the new process gets the state of the old one, and later
// changes too. They are no peers for each other.
func TestServeProcess(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	defer serving.Wait()
	defer cancel()
	ends := connected(t)
	var processes [2]*Mesh
	var cells [2]replica.Map
	for i, node := range []string{"lb1-1", "lb1-1.2"} {
		m, err := New(Config{}, OwnIdentity{NodeID: node, Name: "lb1"}, Options{Status: func() Status { return Status{Active: i == 0, ActiveKnown: true} }}, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		m.Share("cells", &cells[i])
		processes[i] = m
	}
	before, next := processes[0], processes[1]
	before.warm.Store(true)
	cells[0].Put("early", "v")
	for i, m := range processes {
		serving.Go(func() { m.ServeProcess(ctx, ends[i]) })
	}
	harness.Eventually(t, "the new process has everything", next.HasProcessState)
	if _, ok := cells[1].Get("early"); !ok {
		t.Error("it has no state")
	}
	if s := next.ContinueProcess(); !s.Active {
		t.Errorf("status %+v", s)
	}
	if warm, why := next.Warm(); !warm {
		t.Errorf("it is cold: %s", why)
	}
	cells[0].Put("late", "v")
	harness.Eventually(t, "a late change arrives", func() bool { _, ok := cells[1].Get("late"); return ok })
	if n := len(before.Peers()) + len(next.Peers()); n > 0 {
		t.Errorf("%d peers", n)
	}
}

// TestOwnProcessIsNoPeer: a new process that dials its own address can reach the old one.
func TestOwnProcessIsNoPeer(t *testing.T) {
	next := hello{NodeID: "lb1-1.20", Generation: 2, Continues: true}
	for node, want := range map[string]error{"lb1-1": errSelf, "lb1-1.10": errSelf, "lb1-2": nil, "lb2-1.20": nil} {
		other := hello{NodeID: node, Generation: 1}
		if here, there := other.checkPeer(&next), next.checkPeer(&other); !errors.Is(here, want) || !errors.Is(there, want) {
			t.Errorf("%s: %v and %v, want %v", node, here, there, want)
		}
	}
}
