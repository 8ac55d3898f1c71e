package daemon

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"jetway/app/traffic"
	"jetway/tenant"
	"jetway/tenant/admission"
	"jetway/test/harness"
)

// TestTenantSeries: while the busiest tenants change, no counter decreases,
// unless the tenant was removed in the meantime. The sum of all counters is the
// number of requests.
func TestTenantSeries(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	a := admission.New()
	r := rand.New(rand.NewPCG(1, 2))
	var s tenantSeries
	var otherBefore, sent, ended uint64
	before := map[int64]uint64{}
	for round := range 300 {
		for range r.IntN(3000) {
			n := tenant.ID(r.ExpFloat64() * 200)
			a.Usage.Count((n+tenant.ID(round*7))%5000, []byte(fmt.Sprint("t", n)), false)
			sent++
		}
		top, others := a.Usage.Top(20)
		v := make([]traffic.TenantUsage, len(top))
		for i, c := range top {
			v[i] = traffic.TenantUsage{ID: int64(c.ID), Requests: c.Requests}
		}
		own, other := s.update(v, others.Requests)
		if other < otherBefore {
			t.Fatalf("round %d: others run backwards from %d to %d", round, otherBefore, other)
		}
		otherBefore = other
		now, sum := map[int64]uint64{}, other
		for i, u := range v {
			now[u.ID] = own[i]
			sum += own[i]
		}
		for id, n := range before {
			// Requests of tenants that have no counter any more, or a new one,
			// still count.
			if m, ok := now[id]; !ok || m < n {
				ended += n
			}
		}
		if sum+ended != sent {
			t.Fatalf("round %d: %d in all, expected %d", round, sum+ended, sent)
		}
		before = now
	}
	if ended == 0 {
		t.Error("the busiest were always the same ones: nothing was tested")
	}
}

// TestTenantNamedOther: Prometheus takes only one of two series with the same labels.
func TestTenantNamedOther(t *testing.T) {
	var s tenantSeries
	var got []string
	top := []traffic.TenantUsage{{ID: 7, Name: "other", Requests: 1}, {Name: "other", Requests: 2}}
	s.send(top, 4, func(n float64, labels ...string) { got = append(got, fmt.Sprint(labels, n)) })
	if want := "[[other 7] 1 [other ] 6]"; fmt.Sprint(got) != want {
		t.Errorf("%v, expected %s", got, want)
	}
}

func TestTenantSeriesOfRenamedTenant(t *testing.T) {
	var s tenantSeries
	for _, step := range []struct {
		name                 string
		requests, own, other uint64
	}{{"a", 5, 5, 0}, {"b", 5, 0, 0}, {"b", 305, 300, 0}, {"a", 306, 0, 1}} {
		own, other := s.update([]traffic.TenantUsage{{ID: 1, Name: step.name, Requests: step.requests}}, 0)
		if own[0] != step.own || other != step.other {
			t.Errorf("%+v: got %d and %d", step, own[0], other)
		}
	}
}
