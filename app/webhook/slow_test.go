package webhook

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/test/harness"
)

// oneWorker is a receiver that does one attempt after the other, also those that the sender has given up.
type oneWorker struct {
	network
	each   time.Duration
	freeAt time.Time
}

func (w *oneWorker) RoundTrip(r *http.Request) (*http.Response, error) {
	w.mu.Lock()
	w.freeAt = time.Now().Add(max(time.Until(w.freeAt), 0) + w.each)
	done := time.After(time.Until(w.freeAt))
	w.mu.Unlock()
	select {
	case <-done:
		return w.network.RoundTrip(r)
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

func TestReceiverWithOneWorker(t *testing.T) {
	for _, each := range []time.Duration{1500 * time.Millisecond, 4 * time.Second, 7 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			const events = 60
			w := &oneWorker{each: each}
			p := begin(t, &w.network, "")
			p.transport = w
			p.reload(t, to("a"))
			for i := range events {
				p.Announce(fact(i))
			}
			synctest.Sleep(3 * events * each)
			equal(t, fmt.Sprint("delivered, with ", each, " for each"), len(w.delivered("a")), events)
		})
	}
}

// TestSlowReceiverCatchesUp: it needs most of the timeout for each event, and new ones take half of its time.
func TestSlowReceiverCatchesUp(t *testing.T) {
	harness.Thorough(t)
	for _, each := range []time.Duration{6 * time.Second, 7 * time.Second, 8 * time.Second, 10 * time.Second, 12 * time.Second, 13 * time.Second} {
		for _, burst := range []int{3, 8} {
			synctest.Test(t, func(t *testing.T) {
				const events = 100
				w := &oneWorker{each: each}
				p := begin(t, &w.network, "")
				p.transport = w
				p.reload(t, to("a"))
				for i := range events {
					if p.Announce(fact(i)); i+1 >= burst {
						synctest.Sleep(2 * each)
					}
				}
				if got := len(w.delivered("a")); got != events {
					t.Errorf("%d of %d delivered, with %s for each and %d at once", got, events, each, burst)
				}
			})
		}
	}
}

func TestHangingEventsDelayNoRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{respond: always(-1)}
		p := begin(t, n, "", to("a"))
		for i := range 24 {
			p.Announce(fact(i))
		}
		synctest.Sleep(5 * time.Minute)
		statuses := []int{503, 204}
		n.set(func(a *attempt, _ http.Header) (status int) {
			if !strings.Contains(a.body, "t99.") {
				return -1
			}
			status, statuses = statuses[0], statuses[1:]
			return status
		})
		p.Announce(fact(99))
		synctest.Sleep(40 * time.Second)
		equal(t, "delivered", len(n.delivered("a")), 1)
	})
}
