package standby

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestStop: the service manager stops the load balancer that has the address.
// No request of a client fails, short or long, although the clients repeat
// nothing.
func TestStop(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	w := newWorld(t, setup{})
	for range repeats(2) {
		w.unlessPaused(t, func() (wrong []string) {
			active, other := w.active()
			l := w.rawLoad()
			l.More(t, 50)
			start := time.Now()
			stopLikeSystemd(t, active)
			took := time.Since(start)
			l.More(t, 50)
			done, slowest, failed := end(l)
			t.Logf("%s stopped in %v; %d requests, slowest %v more than usual", active.name, took.Round(time.Millisecond), done, slowest.Round(time.Millisecond))
			other.takesOver(t)
			active.startJetway()
			if len(failed) > 0 {
				return []string{fmt.Sprintf("%d of %d requests failed, first: %v", len(failed), done, failed[0])}
			}
			return nil
		})
	}
	t.Run("alone", func(t *testing.T) { testStopAlone(t, w) })
	t.Run("guard killed", func(t *testing.T) { testGuardKilled(t, w) })
	t.Run("both killed", func(t *testing.T) { testBothKilled(t, w) })
}

// stopLikeSystemd sends a signal to all processes of the service, as
// KillMode=control-group does, and waits for their end.
func stopLikeSystemd(t *testing.T, h *host) {
	t.Helper()
	child := h.guard.jetway(t)
	syscall.Kill(h.guard.cmd.Process.Pid, syscall.SIGTERM)
	syscall.Kill(child, syscall.SIGTERM)
	h.awaitEnd(t, child)
}

// awaitEnd waits until guard and the load balancer have ended.
func (h *host) awaitEnd(t *testing.T, child int) {
	t.Helper()
	harness.EventuallyNil(t, "the load balancer has ended", func() error {
		select {
		case <-h.guard.gone:
		default:
			return errors.New("guard is there")
		}
		if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", child)); err == nil && strings.HasPrefix(string(b), "jetway") {
			return errors.New("its child is there")
		}
		return nil
	})
}

// testStopAlone: without a peer, the address stays until the last response.
func testStopAlone(t *testing.T, w *world) {
	w.settled()
	active, other := w.active()
	stopLikeSystemd(t, other)
	harness.EventuallyNil(t, "the active one knows that it is alone", func() error {
		if out, _ := active.command("peers"); strings.Contains(out, " true ") {
			return errors.New(out)
		}
		return nil
	})
	result := make(chan error, 1)
	go func() {
		_, _, err := w.get("/held", "", harness.ClientTimeout, harness.ClientTimeout)
		result <- err
	}()
	harness.Eventually(t, "the request is in flight", func() bool {
		out, err := active.command("health", "-o", "json")
		return err == nil && strings.Contains(strings.ReplaceAll(out, " ", ""), `"in_flight":1`)
	})
	time.AfterFunc(2*time.Second, func() { close(w.held) })
	stopLikeSystemd(t, active)
	if err := <-result; err != nil {
		t.Errorf("the request in flight failed: %v", err)
	}
	active.startJetway()
	other.startJetway()
}

// testGuardKilled: the load balancer gives up the address, finishes and ends.
func testGuardKilled(t *testing.T, w *world) {
	w.unlessPaused(t, func() (wrong []string) {
		active, other := w.active()
		child := active.guard.jetway(t)
		l := w.rawLoad()
		l.More(t, 50)
		syscall.Kill(active.guard.cmd.Process.Pid, syscall.SIGKILL)
		active.awaitEnd(t, child)
		l.More(t, 50)
		done, _, failed := end(l)
		other.takesOver(t)
		active.startJetway()
		if len(failed) > 0 {
			return []string{fmt.Sprintf("%d of %d requests failed, first: %v", len(failed), done, failed[0])}
		}
		return nil
	})
}

// testBothKilled: no process is left to write the track file, but the address
// still moves.
func testBothKilled(t *testing.T, w *world) {
	w.settled()
	active, other := w.active()
	child := active.guard.jetway(t)
	syscall.Kill(active.guard.cmd.Process.Pid, syscall.SIGKILL)
	syscall.Kill(child, syscall.SIGKILL)
	harness.Eventually(t, "the other host has the address", func() bool { return other.has() && !active.has() })
	active.awaitEnd(t, child)
	active.startJetway()
}

// rawLoad starts clients that send each request once, repeat nothing and obey Connection: close. Their times are in
// addition to the time of the member.
func (w *world) rawLoad() *harness.Load {
	long := time.Duration(harness.Scale(2, 5)) * time.Second
	return harness.StartLoadOf(w.t, 12, 0, func(ctx context.Context, l *harness.Load, i int) error {
		path, takes, keep := "/slow", 300*time.Millisecond, i%2 == 0
		if i%4 == 3 {
			path, takes = "/sleep"+long.String(), long
		}
		start := time.Now()
		conn, err := w.dialIn("cl", w.virtual(), 20*time.Second)
		if err != nil {
			return err
		}
		defer conn.Close()
		for c := harness.NewClient(conn); ctx.Err() == nil; start = time.Now() {
			isOpen, err := c.Fetch("GET " + path + " HTTP/1.1\r\nHost: as.example.com\r\n\r\n")
			if took := time.Since(start); err != nil || took > 30*time.Second {
				return fmt.Errorf("after %v: %v", took.Round(time.Millisecond), err)
			}
			if l.Record(time.Since(start) - takes); !isOpen || !keep {
				break
			}
		}
		return nil
	})
}
