package certificate

import (
	"testing"
	"time"

	"jetway/test/harness"
)

// withCertificate returns a Manager that has a new certificate for shop.de, the host of a tenant.
func withCertificate(t *testing.T) (*Manager, *settings) {
	m := newManager(memoryDisk{}, nil, nil)
	commit, err := m.Prepare(&Config{Directory: "https://ca/dir"})
	if err != nil {
		t.Fatal(err)
	}
	commit()
	m.store.update("shop.de", func(r *record) {
		r.OnDemand, r.Tenant, r.Who.ID, r.Issued = true, "acme", 1, issue(t, "shop.de", 90)
		r.Issued.Directory = "https://ca/dir"
	})
	return m, m.settings.Load()
}

// Else due would take the same host again and again.
func TestNextLookIsLaterAfterClockWasSetForward(t *testing.T) {
	m, s := withCertificate(t)
	now := time.Now()
	m.agenda.Take(now)
	m.planAdviceAt("shop.de", now.Add(time.Minute))
	now = harness.Stepped(t, now, time.Hour)
	m.look(s, "shop.de", now)
	if _, isDue := m.agenda.Take(now); isDue {
		t.Error("it is due again at once")
	}
	if _, isDue := m.agenda.Take(now.Add(time.Minute + time.Second)); !isDue {
		t.Error("it is not due after a minute")
	}
}
