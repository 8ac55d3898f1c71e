package certificate

import (
	"testing"
	"time"
)

func TestClockAheadRemovesNoCertificateInUse(t *testing.T) {
	f := func(change func(*record), stays bool) {
		t.Helper()
		m, s := withCertificate(t)
		m.store.update("shop.de", change)
		if m.look(s, "shop.de", time.Now().AddDate(1, 0, 0)); m.store.has("shop.de") != stays {
			t.Errorf("it stays: %v", !stays)
		}
	}
	f(func(*record) {}, true)
	f(func(r *record) { r.Failures = 100 }, true) // by this clock, the certificate of the authority has expired too
	f(func(r *record) { r.IsRemoved = true }, false)
	f(func(r *record) { r.Refusals.IsStopped = true }, false)
	f(func(r *record) { r.OnDemand = false }, false)
}

func TestPauseOfClockAheadStopsNoRenewal(t *testing.T) {
	m, s := withCertificate(t)
	now := time.Now().AddDate(0, 0, 70)
	for pause, want := range map[time.Duration]bool{retryAfterMax: false, 50 * week: true} {
		m.store.update("shop.de", func(r *record) { r.RetryAt = now.Add(pause) })
		if task, isDue := m.look(s, "shop.de", now); isDue != want || task.kind != renew {
			t.Errorf("with a pause of %s, task %d is due: %v", pause, task.kind, isDue)
		}
	}
}
