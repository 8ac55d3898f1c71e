package standby

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/rs/zerolog"

	"jetway/test/harness"
)

func TestAsk(t *testing.T) {
	harness.Thorough(t)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	var both [2]*Mesh
	for i, c := range connected(t) {
		m, err := New(Config{}, OwnIdentity{NodeID: "ab"[i : i+1]}, Options{Status: func() Status { return Status{} }}, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		m.ownHello.Generation = uint64(i + 1)
		m.Handle("twice", func(_ context.Context, q []byte) ([]byte, error) { return append(q, q...), nil })
		m.Handle("fail", func(context.Context, []byte) ([]byte, error) { return nil, errors.New("no") })
		m.Handle("panic", func(context.Context, []byte) ([]byte, error) { panic("test") })
		m.Handle("end", func(ctx context.Context, _ []byte) ([]byte, error) { c.Close(); <-ctx.Done(); return nil, nil })
		both[i] = m
		running.Go(func() { m.ServeProcess(ctx, c) })
	}
	harness.Eventually(t, "connected", func() bool { return both[0].HasProcessState() && both[1].HasProcessState() })
	var asking sync.WaitGroup
	for i, size := range []int{0, 1, messagePartSize, messagePartSize + 1, 3 << 20, 1 << 20} { // at the same time, in both directions
		asking.Go(func() {
			q := make([]byte, size)
			rand.NewChaCha8([32]byte{byte(i)}).Read(q)
			if a := both[i%2].AskProcesses(ctx, i%2 == 0, "twice", q); len(a) != 1 || a[0].Err != nil || !bytes.Equal(a[0].Body, bytes.Repeat(q, 2)) {
				t.Errorf("wrong answer to %d bytes", size)
			}
		})
	}
	asking.Wait()
	if a := both[0].AskProcesses(ctx, false, "twice", nil); len(a) != 0 {
		t.Errorf("the oldest process has an older one: %v", a)
	}
	replaced := &Mesh{peers: map[string]*peer{"gone": {}}}
	both[0].mu.Lock()
	for _, p := range both[0].processes {
		replaced.peers["back"] = &peer{conn: p.conn}
	}
	both[0].mu.Unlock()
	for node, want := range map[string]string{"back": "aa", "gone": ""} {
		if a := replaced.askAgain(ctx, Answer{Node: node, Err: ErrNotConnected}, "twice", []byte("a")); string(a.Body) != want || (a.Err == nil) != (want != "") {
			t.Errorf("asked again: %+v", a)
		}
	}
	for _, c := range [][2]string{{"fail", "no"}, {"panic", "it had an internal error"}, {"unknown", ErrOlderPeer.Error()}, {"end", ErrNotConnected.Error()}} {
		if a := both[0].AskProcesses(ctx, true, c[0], nil); len(a) != 1 || a[0].Err == nil || a[0].Err.Error() != c[1] {
			t.Errorf("%s: %v", c[0], a)
		}
	}
}
