package http1

import "testing"

// TestTenantHeadersNamedLikeForwarded: a trusted proxy may send any X-Forwarded-*, and passes on those of its clients.
func TestTenantHeadersNamedLikeForwarded(t *testing.T) {
	rules := &Rules{Trusted: true, ProofHeader: "x-forwarded-proof", TenantHeaders: [2]string{"x-forwarded-tenant-id", "x-forwarded-tenant"}}
	for name, want := range map[string]kind{"X-Forwarded-Proof": kindAlwaysDropped, "X-Forwarded-Tenant-Id": kindTenantID, "X-Forwarded-Tenant": kindTenantID + 1,
		"X_Forwarded_Tenant": kindAlwaysDropped, "X-Forwarded-User": kindForwardedOther} {
		if got, _ := classifyRequestHeader([]byte(name), rules); got != want {
			t.Errorf("%s is of kind %d, want %d", name, got, want)
		}
	}
}
