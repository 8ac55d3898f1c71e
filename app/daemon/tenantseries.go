package daemon

import (
	"strconv"
	"sync"

	"jetway/app/traffic"
	"jetway/internal/metrics"
	"jetway/tenant"
)

// tenantSeries turns the usage of the busiest tenants into counters that never
// decrease, although the busiest tenants change. A tenant gets its own counter
// when it first appears among them. Its earlier requests stay in the counter of
// all others.
type tenantSeries struct {
	mu           sync.Mutex // guards all below
	counts       map[tenantLabels]tenantCount
	started      bool   // update was called before
	countedAsOwn uint64 // requests that were reported in own counters that no longer exist
}

// tenantLabels identifies a counter. A renamed tenant begins a new one.
type tenantLabels struct {
	id   int64
	name string
}

type tenantCount struct {
	countedAsOther uint64 // requests that were reported as those of others
	own            uint64 // requests in its own counter
}

// otherTenants is the name in the counter of all others, which has no ID.
const otherTenants = "other"

// send sends all counters. A tenant that would have the labels of all others counts as one of them.
func (s *tenantSeries) send(busiest []traffic.TenantUsage, others uint64, send metrics.Send) {
	var top []traffic.TenantUsage
	for _, u := range busiest {
		if u.Name == otherTenants && tenant.ID(u.ID).Public() == 0 {
			others += u.Requests
		} else {
			top = append(top, u)
		}
	}
	own, other := s.update(top, others)
	for i, u := range top {
		id := ""
		if tenant.ID(u.ID).Public() != 0 {
			id = strconv.FormatInt(u.ID, 10)
		}
		send(float64(own[i]), u.Name, id)
	}
	send(float64(other), otherTenants, "")
}

// update returns the counters of the busiest tenants, in the same order, and
// the counter of all others.
func (s *tenantSeries) update(top []traffic.TenantUsage, others uint64) (own []uint64, other uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := make(map[tenantLabels]tenantCount, len(top))
	own = make([]uint64, len(top))
	other = others
	for i, t := range top {
		labels := tenantLabels{t.ID, t.Name}
		c, known := s.counts[labels]
		switch {
		case known && t.Requests < c.countedAsOther+c.own: // it was removed from the usage counter and is back
			s.countedAsOwn += c.own
			c = tenantCount{}
		case !known && s.started:
			c.countedAsOther = t.Requests
		}
		c.own = t.Requests - c.countedAsOther
		now[labels] = c
		own[i] = c.own
		other += c.countedAsOther
	}
	for labels, c := range s.counts {
		if _, stays := now[labels]; !stays {
			s.countedAsOwn += c.own
		}
	}
	s.counts, s.started = now, true
	return own, other - s.countedAsOwn
}
