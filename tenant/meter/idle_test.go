package meter

import (
	"testing"
	"time"
)

func TestLongPollsAreNotSlow(t *testing.T) {
	for _, isIdle := range []bool{true, false} {
		p := pulse{usual: float32(bucketOf(3 * time.Millisecond))}
		for range 100 {
			p.count(bucketOf(7*time.Second), &Sample{IsIdle: isIdle})
		}
		if p.isSlow() == isIdle {
			t.Errorf("idle and slow: %t", isIdle)
		}
	}
}
