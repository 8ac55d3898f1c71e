package fair

const (
	// Idle requests are likely to be common if commonMin tenants have had old ones.
	commonMin = 2
	// commonTime is for how many seconds a finding of noteCommon holds.
	commonTime = 30.0
)

// common is what the long requests of all tenants show together. In many applications, each tenant has a few idle ones. They would
// mislead witnesses, and make all tenants suspects.
type common struct {
	someUntil   float64 // there are more than workers, so their sum says nothing about work
	sureUntil   float64 // that is so even without the tenant that has most
	likelyUntil float64 // several tenants have a few, and long requests have done no harm lately
}

// areIdleCommon reports whether a tenant is no suspect just because it has some long requests.
func (m *Member) areIdleCommon(now float64) bool {
	return now < max(m.common.sureUntil, m.common.likelyUntil)
}

// noteCommon counts the long requests that are in no queue: their response has begun, or a later one has come.
func (m *Member) noteCommon(now float64) {
	for _, f := range m.flows {
		f.long = f.parked
	}
	for r := m.first; r != nil && now-r.sent > oldAge; r = r.next {
		if !r.work && (r.hasBegun() || m.witnesses.last-r.sent > pollAge) {
			r.flow.long++
		}
	}
	c, size := &m.common, m.size.given
	all, most, tenants, modest, ofModest := 0, 0, 0, 0, 0
	for _, first := range m.flows {
		long, old := 0, 0
		for f := range m.ofTenantOnce(first) { // the paths of one tenant show nothing about the others
			if n := f.old + f.parked; float64(n) < size && f.nature == unknown && now-f.waitedAt > habitTime {
				old += n
			}
			if f.nature != idle || float64(f.long) < size {
				long += f.long
			}
		}
		all, most, tenants = all+long, max(most, long), tenants+min(long, 1)
		modest, ofModest = modest+min(old, 1), ofModest+old
	}
	if float64(all) > size {
		c.someUntil = now + commonTime
	}
	if float64(all-most) > size || float64(all-most) == size && tenants > 2 { // one tenant's work can have just all workers
		c.sureUntil = now + commonTime
	}
	if modest >= commonMin && float64(ofModest) >= size/4 && now-m.blamedAt > retryAfter {
		c.likelyUntil = now + commonTime
	}
}
