package fair

import (
	"testing"
	"time"
)

// TestNewConnectionsAreOvertaken: a member has to accept new connections first, so for a moment their requests are no part of
// what a request on an old one proves. And those that are sent at once prove nothing about each other.
func TestNewConnectionsAreOvertaken(t *testing.T) {
	var m Member
	var flood [20]Request
	now := second
	start := func(r *Request) {
		m.contestedUntil, m.size.small.mean = 2*clockStart, 1
		if m.Start(r, Claim{Tenant: 1}, false, now); r.Pause() == 0 {
			t.Fatal("nobody competes for the member")
		}
	}
	for i := range flood {
		start(&flood[i])
	}
	for i := range flood {
		if flood[i].Send(true, now); flood[i].found != min(i+1, 2) {
			t.Fatalf("request %d on a new connection has found %d", i+1, flood[i].found)
		}
	}
	f := func(after time.Duration, want int) {
		t.Helper()
		var r Request
		now += int64(after)
		start(&r)
		if r.Send(false, now); r.found != want {
			t.Errorf("%s later, a request on an old connection has found %d, want %d", after, r.found, want)
		}
		r.End(false, now)
	}
	f(0, 1)
	f(10*time.Millisecond, 14)
	for i := range 18 {
		flood[i].End(false, now)
	}
	f(0, 1) // at least itself
	f(30*time.Millisecond, 3)
}
