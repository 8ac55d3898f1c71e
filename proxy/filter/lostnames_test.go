package filter

import (
	"crypto/x509"
	"testing"
	"time"

	"jetway/tenant"
	"jetway/tenant/proof"
)

func TestCertificateOfEarlierTenant(t *testing.T) {
	lost := time.Now()
	r, _ := tenant.NewResolver(tenant.Config{}, nil)
	r.SetNameLosses(func(name string) tenant.NameLoss {
		return map[string]tenant.NameLoss{"acme": {At: lost.UnixMilli()}}[name]
	})
	f := func(name string, begins time.Time, proves bool) {
		t.Helper()
		x := &Exchange{Tenants: r, CertSubject: "CN=" + name, Certificates: []*x509.Certificate{{NotBefore: begins}}}
		if refusal := (&identify{gate: proof.NewGate(1, 1), certs: []string{"CN"}}).checkCert(x); (refusal == nil) != proves || (x.tenant == name) != proves {
			t.Errorf("it proves %q; refusal: %v", x.tenant, refusal)
		}
	}
	f("acme", lost.Add(-time.Second), false)
	f("acme", lost, true)
	f("beta", lost.Add(-time.Second), true)
}

// TestConsentOfConflictsLoser: after a partition, a name can pass to the earlier of two tenants.
func TestConsentOfConflictsLoser(t *testing.T) {
	live := tenant.NewLive(new(tenant.PlanNumbers))
	live.Put(&tenant.Entry{Name: "acme", ID: 2})
	r, _ := tenant.NewResolver(tenant.Config{}, live)
	x, v := &Exchange{Tenants: r}, &verdict{tenant: "acme"}
	if !v.bindToTenants(x, "") || v.holders != v.holdersNow(x, "") {
		t.Error("the consent does not count for its own tenant")
	}
	if live.Put(&tenant.Entry{Name: "acme", ID: 1}); v.holders == v.holdersNow(x, "") {
		t.Error("the consent counts for the winner")
	}
}
