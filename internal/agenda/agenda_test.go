package agenda

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

// TestEarliestTime: each name comes once, at the earliest time that it was given.
func TestEarliestTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, want, random := New(), map[string]time.Time{}, rand.New(rand.NewPCG(1, 2))
		for range 2000 {
			name, at := fmt.Sprint(random.IntN(500)), time.Now().Add(time.Duration(random.IntN(1e6))*time.Millisecond)
			if a.Add(name, at); want[name].IsZero() || at.Before(want[name]) {
				want[name] = at
			}
		}
		for waits := 0; len(want) > 0 && a.Wait(t.Context(), time.Hour); waits++ {
			for name, ok := a.Take(time.Now()); ok; name, ok = a.Take(time.Now()) {
				if !want[name].Equal(time.Now()) {
					t.Fatalf("%s comes at %v, want %v", name, time.Now(), want[name])
				}
				delete(want, name)
			}
			if waits > 501 {
				t.Fatalf("%d names never come", len(want))
			}
		}
	})
}

func TestClockIsSetBack(t *testing.T) {
	a, now := New(), time.Now().Round(0)
	ahead := now.AddDate(1, 0, 0)
	a.Take(ahead)
	a.Add("a", ahead.Add(time.Minute))
	if _, isDue := a.Take(now); isDue {
		t.Error("it is due at once")
	}
	if _, isDue := a.Take(now.Add(time.Minute + time.Second)); !isDue {
		t.Error("it is not due after its minute")
	}
}
