package meter

import (
	"fmt"
	"testing"
	"time"

	"jetway/tenant"
)

func refusal(reason string, barred bool) *Sample {
	s := request(403, time.Millisecond)
	s.Reason, s.Unserved, s.Barred = reason, true, barred
	return s
}

func TestTroubles(t *testing.T) {
	m := New(start())
	count := func(name string, n int, s *Sample) {
		for range n {
			m.Count([]byte(name), 0, s)
		}
	}
	f := func(passed time.Duration, want string) {
		t.Helper()
		m.Review(passed)
		got := ""
		for _, one := range m.Survey().Troubles {
			got += fmt.Sprintf("%s %s %v; ", one.Tenant, one.Reason, one.IsBarred || one.IsShutOut)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	ok := request(200, time.Millisecond)
	count("unlucky", 2, refusal("bad_path", false))
	count("unpaid", 1, refusal("tenant_suspended", true))
	count("broken", 4, request(500, time.Millisecond))
	for range 20 {
		count("busy", 3, ok)
		count("busy", 1, refusal("limited", false))
	}
	count("busy", 1, refusal("bad_path", false))
	f(3*time.Second, "broken member_error true; unpaid tenant_suspended true; busy limited false; ")
	count("busy", 100, ok)
	f(time.Minute, "broken member_error true; unpaid tenant_suspended true; ")
	f(time.Minute, "unpaid tenant_suspended true; ")
	f(barredTime, "")

	for i := range 5 * TroublesMax {
		count(fmt.Sprint("t", i), 3, refusal("no_member", false))
		s := refusal("unknown_tenant", false)
		if s.Stranger = fmt.Append(nil, "invented", i); i%3 == 0 {
			s.Stranger = []byte("removed")
		}
		count("", 1, s)
	}
	m.Review(3 * time.Second)
	if s := m.Survey(); len(s.Troubles) != TroublesMax || s.MoreShutOut != 4*TroublesMax || s.Unserved != s.Requests || len(s.Strangers) != 1 || s.Strangers[0].Tenant != "removed" {
		t.Errorf("%d troubles, %d more, strangers %v", len(s.Troubles), s.MoreShutOut, s.Strangers)
	}
}

// TestTroublesSayWhoHadThem: the name can have another tenant by the time that they are announced.
func TestTroublesSayWhoHadThem(t *testing.T) {
	m, who := New(time.Now()), tenant.Who{ID: 7}
	for range 20 {
		m.Count([]byte(Label("acme", who)), 0, &Sample{Ended: true, Failed: true, Limited: true, Reason: "rate"})
		m.Count([]byte("bolt"), 0, &Sample{Ended: true})
	}
	if limited, suffering := m.TakeLimited(), m.Review(time.Second); len(limited) != 1 || limited[0].Who != who || len(suffering) != 1 || suffering[0].Who != who {
		t.Errorf("limited: %v, suffering: %v", limited, suffering)
	}
}
