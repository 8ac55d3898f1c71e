package daemon

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// diary records what happens, in order.
type diary struct {
	mu    sync.Mutex // guards lines
	lines []string
}

func (j *diary) add(line string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, line)
}

// until returns a component that needs a second to stop.
func (j *diary) until(name string, s stage) component {
	return component{name: name, stage: s, run: func(ctx context.Context) error {
		<-ctx.Done()
		time.Sleep(time.Second)
		j.add(name + " ended")
		return nil
	}}
}

func TestPartsStopByStage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var j diary
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Minute, cancel)
		err := runComponents(ctx, []component{j.until("admin", stageAdmin), j.until("work", stageBackground), j.until("gossip", stageGossip),
			j.until("traffic", stageTraffic)}, func(bool) { j.add("draining") }, nil, zerolog.Nop(), usualTimeToLeave)
		want := []string{"draining", "traffic ended", "work ended", "gossip ended", "admin ended"}
		if err != nil || !slices.Equal(j.lines, want) {
			t.Fatalf("%v %v, want %v", err, j.lines, want)
		}
	})
}

func TestPartThatEndsTakesTheOthersAlong(t *testing.T) {
	f := func(want string, run func(context.Context) error) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			var j diary
			err := runComponents(t.Context(), []component{j.until("traffic", stageTraffic), {name: "sick", stage: stageBackground, run: run}},
				func(bool) { j.add("draining") }, j.add, zerolog.Nop(), usualTimeToLeave)
			if err == nil || !strings.Contains(err.Error(), want) || j.lines[len(j.lines)-1] != "traffic ended" {
				t.Fatalf("%v %v, want %q", err, j.lines, want)
			}
		})
	}
	f("sick stopped unexpectedly: no more", func(context.Context) error { return errors.New("no more") })
	f("sick stopped unexpectedly", func(context.Context) error { return nil })
	f("sick stopped unexpectedly: panic: boom", func(context.Context) error { panic("boom") })
}

func TestPartThatDoesNotStopIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var j diary
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		stuck := make(chan struct{})
		err := runComponents(ctx, []component{{name: "stuck", stage: stageBackground, run: func(context.Context) error { <-stuck; return nil }},
			j.until("gossip", stageGossip)}, func(bool) {}, j.add, zerolog.Nop(), usualTimeToLeave)
		if err == nil || !strings.Contains(err.Error(), "did not stop within") || !slices.Equal(j.lines, []string{"gossip ended"}) {
			t.Fatalf("%v %v", err, j.lines)
		}
		close(stuck)
	})
}

func usualTimeToLeave() time.Duration { return leaveTimeout }

func TestStopWaitsForALongHandOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		slow := component{name: "store", stage: stageBackground, run: func(ctx context.Context) error { <-ctx.Done(); time.Sleep(time.Minute); return nil }}
		if err := runComponents(ctx, []component{slow}, func(bool) {}, nil, zerolog.Nop(), func() time.Duration { return time.Minute }); err != nil {
			t.Error(err)
		}
	})
}
