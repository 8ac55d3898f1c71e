package autoscale

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"
)

// TestDiskHangs: members start, the status shows, and the file catches up afterwards.
func TestDiskHangs(t *testing.T) {
	inRig(t, func(r *rig) {
		var hangs atomic.Bool
		thaw := make(chan struct{})
		r.dir, r.settings.Min = t.TempDir(), 0
		r.ownsState = func() bool {
			if hangs.Load() {
				<-thaw
			}
			return true
		}
		r.run()
		r.after(1500 * time.Millisecond)
		hangs.Store(true)
		r.asked.Store(5)
		if got := r.after(time.Minute); got != "1 up, 0 draining" {
			t.Errorf("while the disk hangs: %s", got)
		} else {
			r.want(fmt.Sprint(r.scaler.Status()[0].Ready, r.scaler.Warnings()), "1 []")
		}
		close(thaw)
		r.after(2 * time.Second)
		past, err := (&stateStore{dir: r.dir}).load()
		if err != nil || past.Clusters[simKey.String()].LastOrderSequence == 0 || len(past.Clusters[simKey.String()].Starts) > 0 {
			t.Errorf("the file is behind: %s, %v", past.encode(), err)
		}
	})
}
