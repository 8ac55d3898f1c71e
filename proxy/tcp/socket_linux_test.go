package tcp

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/nettest"
)

// network has loops and a listener.
type network struct {
	*Loops
	listener *Listener
	buffers  sync.Pool
}

func inEachMode(t *testing.T, f func(*testing.T, *network)) {
	t.Parallel()
	for _, mode := range []Mode{Ring, Epoll} {
		t.Run(string(mode), func(t *testing.T) {
			t.Parallel()
			ls, err := NewLoops(mode, 1024)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(ls.Close)
			if got, why := ls.Mode(); got != mode {
				t.Skip(why)
			}
			n := &network{Loops: ls}
			n.buffers.New = func() any { b := make([]byte, 4096); return &b }
			if n.listener, err = Listen("test", "127.0.0.1:0", false); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { n.listener.Close() })
			n.listener.UseLoops(ls)
			f(t, n)
		})
	}
}

func (n *network) pair(t *testing.T) (dialed, accepted *Socket) {
	t.Helper()
	a, err := connect(WithLoops(context.Background(), n.Loops), n.listener.Addr().String(), nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := n.listener.Accept()
	if err != nil || b.RemoteAddr().String() != a.LocalAddr().String() {
		t.Fatal(b, err)
	}
	return a.(*Socket), b.(*Socket)
}

func TestSocketIsConn(t *testing.T) {
	inEachMode(t, func(t *testing.T, n *network) {
		nettest.TestConn(t, func() (_, _ net.Conn, stop func(), err error) {
			a, b := n.pair(t)
			return a, b, func() { a.Close(); b.Close() }, nil
		})
	})
}

// pass copies like a tunnel.
func (n *network) pass(src, dst *Socket, moved *atomic.Int64) {
	in := Buffer{Pool: &n.buffers}
	for in.FillOrPass(src, dst, func(b []byte) { moved.Add(int64(len(b))) }) == nil {
		sent, _ := dst.Write(in.Unread())
		moved.Add(int64(sent))
		in.Release()
	}
	dst.CloseWrite()
}

// TestManySockets: pieces of random sizes go through a tunnel to an echo and back, on so many connections that the loops
// make batches. Deadlines come at random moments. Every byte arrives once, in order, and at its own connection.
func TestManySockets(t *testing.T) {
	inEachMode(t, func(t *testing.T, n *network) {
		var all sync.WaitGroup
		var sent, moved atomic.Int64
		for seed := range uint64(40) {
			client, front := n.pair(t)
			back, echo := n.pair(t)
			LimitUnsent(back, 1) // so that some pieces do not fit
			echo.SetReadBuffer(1)
			all.Go(func() { n.pass(front, back, &moved) })
			all.Go(func() { n.pass(back, front, &moved) })
			all.Go(func() { io.Copy(struct{ io.Writer }{echo}, struct{ io.Reader }{echo}); echo.Close() })
			all.Go(func() {
				defer client.CloseWrite()
				source := rand.NewChaCha8([32]byte{byte(seed)})
				random := rand.New(source)
				for range 30 {
					piece, in := make([]byte, 1+random.IntN(1<<random.IntN(13))), Buffer{Pool: &n.buffers}
					source.Read(piece)
					sent.Add(int64(len(piece)))
					client.SetReadDeadline(time.Now().Add(time.Duration(random.IntN(2000)) * time.Microsecond))
					_, writeErr, err := client.writeRead(piece, &in, true)
					for writeErr == nil && in.Len() < len(piece) && (err == nil || TimedOut(err)) {
						client.SetReadDeadline(time.Time{})
						in.Reserve(1 << 20)
						err = in.Fill(client)
					}
					if !bytes.Equal(in.Unread(), piece) {
						t.Errorf("seed %d: %d of %d bytes, %v, %v; %.32x, want %.32x", seed, in.Len(), len(piece), writeErr, err, in.Unread(), piece)
						return
					}
					in.Release()
				}
			})
		}
		if all.Wait(); moved.Load() != 2*sent.Load() {
			t.Errorf("%d bytes were counted, and %d sent each way", moved.Load(), sent.Load())
		}
	})
}

// TestNotSilent: a request is not sent after surplus data or the end of the connection, also not in a batch.
func TestNotSilent(t *testing.T) {
	inEachMode(t, func(t *testing.T, n *network) {
		var kicks sync.WaitGroup
		defer kicks.Wait() // after the loops close, their descriptors belong to other tests
		for i := range 20 {
			ours, member := n.pair(t)
			if i%2 == 0 {
				member.Write([]byte("surplus"))
			} else {
				member.CloseWrite()
			}
			for Silent(uintptr(ours.fd)) { // until it has arrived
				time.Sleep(time.Millisecond)
			}
			if l := ours.loop; i%4 < 2 {
				l.mu.Lock()
				l.collects = true
				l.mu.Unlock()
				kicks.Go(func() { time.Sleep(time.Millisecond); l.kick() })
			}
			if sent, err, _ := ours.writeRead([]byte("request"), &Buffer{Pool: &n.buffers}, true); sent != 0 || err != ErrNotSilent || !member.Silent() {
				t.Errorf("round %d: %d bytes, %v", i, sent, err)
			}
		}
	})
}

func TestWatch(t *testing.T) {
	inEachMode(t, func(t *testing.T, n *network) {
		for _, end := range []func(ours, other *Socket){func(_, other *Socket) { other.Write([]byte{1}) }, func(_, other *Socket) { other.Close() }, func(ours, _ *Socket) { ours.Close() },
			func(ours, _ *Socket) { ours.SetReadDeadline(time.Unix(1, 0)) }, func(ours, _ *Socket) { ours.SetReadDeadline(time.Now().Add(time.Millisecond)) }} {
			ours, other := n.pair(t)
			called := make(chan struct{})
			if !ours.Watch(func() { t.Error("it was undone") }) || !ours.Unwatch() || !ours.Watch(func() { close(called) }) {
				t.Fatal("it cannot watch a silent socket")
			}
			end(ours, other)
			if <-called; ours.Unwatch() || ours.Watch(func() {}) {
				t.Error("it watches although there is something")
			}
		}
	})
}

func TestConnectErrors(t *testing.T) {
	inEachMode(t, func(t *testing.T, n *network) {
		ctx := WithLoops(context.Background(), n.Loops)
		_, want := connectByNet(ctx, "127.0.0.1:1", nil)
		if _, err := connect(ctx, "127.0.0.1:1", nil); !errors.Is(err, syscall.ECONNREFUSED) || err.Error() != want.Error() {
			t.Errorf("%v, want %v", err, want)
		}
		over, cancel := context.WithTimeout(ctx, 0)
		defer cancel()
		if _, err := connect(over, n.listener.Addr().String(), nil); !TimedOut(err) {
			t.Error(err)
		}
	})
}

// TestAwaited: a connection whose request the loop has read is silent, but not idle.
func TestAwaited(t *testing.T) {
	inEachMode(t, func(t *testing.T, n *network) {
		ours, client := n.pair(t)
		read := make(chan struct{})
		go func() { ours.Read(make([]byte, 16)); close(read) }()
		for !ours.Awaited() {
			time.Sleep(time.Millisecond)
		}
		client.Write([]byte("request"))
		if <-read; !ours.Silent() || ours.Awaited() {
			t.Errorf("silent %v, awaited %v", ours.Silent(), ours.Awaited())
		}
	})
}

// TestConnectWithLateLoop: a connection that the kernel has made counts, even if its event comes after the timeout.
func TestConnectWithLateLoop(t *testing.T) {
	inEachMode(t, func(t *testing.T, n *network) {
		late := &Loops{epoch: time.Now(), mode: Epoll, sockets: make([]atomic.Pointer[socketPage], len(n.sockets))}
		late.ops.New = n.ops.New
		l, err := late.newLoop() // it never runs
		if err != nil {
			t.Fatal(err)
		}
		late.all = []*loop{l}
		defer late.Close()
		ctx, cancel := context.WithTimeout(WithLoops(context.Background(), late), time.Minute)
		defer cancel()
		if _, err := Dial(ctx, n.listener.Addr().String(), func() bool { t.Error("it tries a second connection"); return false }, nil); err != nil {
			t.Error(err)
		}
	})
}

// TestHeldWrite: Close sends it, also if input is unread.
func TestHeldWrite(t *testing.T) {
	inEachMode(t, func(t *testing.T, n *network) {
		ours, client := n.pair(t)
		for client.Write([]byte("\r\n")); ours.Silent(); {
			time.Sleep(time.Millisecond)
		}
		ours.HoldNextWrite()
		ours.Write([]byte("response"))
		ours.Close()
		if got, _ := io.ReadAll(client); string(got) != "response" {
			t.Errorf("%q", got)
		}
	})
}

// TestQueueOfPausedSocket: a socket can outlive a process that has ended during a pause.
func TestQueueOfPausedSocket(t *testing.T) {
	t.Parallel()
	before, err := Listen("test", "127.0.0.1:0", false)
	if err != nil {
		t.Fatal(err)
	}
	defer before.Close()
	length := func() uint32 { return socketInfo(before.Listener.(*net.TCPListener)).Sacked }
	want := length()
	before.setBacklog(0)
	before.paused.Store(&pause{resumed: make(chan struct{})})
	if before.RestoreQueue(); length() != 0 {
		t.Errorf("the queue has %d places during the pause", length())
	}
	if Use("test", before.Listener).RestoreQueue(); length() != want {
		t.Errorf("the queue has %d places, expected %d", length(), want)
	}
}

// TestReadAfterUrgentData: splice(2) stops at urgent data although a read would go on, and no further event comes.
func TestReadAfterUrgentData(t *testing.T) {
	inEachMode(t, func(t *testing.T, n *network) {
		client, from := n.pair(t)
		client.control(func(fd int) error { return syscall.Sendto(fd, []byte("!"), syscall.MSG_OOB, nil) })
		client.Write([]byte("rest"))
		p := newPipe()
		defer p.close()
		(*rawSocket)(from).Read(func(fd uintptr) bool {
			from.mu.Lock()
			hasEvent := from.unsure
			from.mu.Unlock()
			_, err := spliceOnce(int(fd), p.w, 100)
			if hasEvent {
				from.SetReadDeadline(time.Unix(1, 0)) // the step has taken too long
			}
			return err != syscall.EAGAIN
		})
		from.SetReadDeadline(time.Time{})
		from.SetNoWait(true)
		if _, err := from.Read(make([]byte, 10)); err != nil {
			t.Error(err)
		}
	})
}

// TestSpliceBeforeEnd: at urgent data of a stream that has ended, splice(2) returns 0 although more follows.
func TestSpliceBeforeEnd(t *testing.T) {
	inEachMode(t, func(t *testing.T, n *network) {
		client, from := n.pair(t)
		to, _ := n.pair(t)
		client.control(func(fd int) error { return syscall.Sendto(fd, []byte("!"), syscall.MSG_OOB, nil) })
		client.Write([]byte("rest"))
		client.CloseWrite()
		s := Splicer{Limit: 1}
		_, srcErr, dstErr := s.Splice(&Conn{Conn: to}, &Conn{Conn: from}, spliceBytesMin, func(time.Time, int64) bool { return true }, func() {})
		s.CloseUnused()
		s.CloseUnused()
		from.SetReadDeadline(time.Time{})
		if rest, err := io.ReadAll(from); srcErr != nil || dstErr != nil || string(rest) != "rest" {
			t.Error(srcErr, dstErr, rest, err)
		}
	})
}
