package autoscale

import (
	"fmt"
	"testing"
	"time"
)

// TestLastSizeOfEarlierLeader: its order counts also if it arrives when this load balancer leads, but a repeat is no order.
func TestLastSizeOfEarlierLeader(t *testing.T) {
	inRig(t, func(r *rig) {
		r.run()
		r.after(5 * time.Second)
		report := func(serial uint64, cluster string) *int {
			r.scaler.mu.Lock()
			defer r.scaler.mu.Unlock()
			r.scaler.takeEarlierSizesLocked("old", &Report{StateSerial: serial, SavedState: fmt.Appendf(nil, `{"version": 1, "clusters": {%q: {%s}}}`, simKey, cluster)})
			size, _ := r.sizes.SizeOrder("")
			return size
		}
		if size := report(100, `"manual": 3`); size == nil || *size != 3 || report(101, "") != nil {
			t.Error("the size was not set and ended")
		}
		if r.scale(new(2)); report(102, "") == nil {
			t.Error("a repeat has ended a later order")
		}
	})
}
