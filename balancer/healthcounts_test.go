package balancer

import "testing"

// TestAvailableDuringFirstCount: after a reload, one request counts the members of the new view. Those that come meanwhile
// must not find the view empty, or they would go to another site, or be given back to it.
func TestAvailableDuringFirstCount(t *testing.T) {
	w := newWorld(t, "least_requests", workers(2), 1)
	v := w.view
	v.healthCounts = &healthCounts{slots: v.slots}
	v.healthCounts.countedAt.Store(w.nanos()) // the other request has got this far
	if !v.IsAvailable(w.nanos()) {
		t.Error("no member is available")
	}
}
