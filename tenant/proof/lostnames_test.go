package proof

import (
	"testing"
	"testing/synctest"
	"time"

	"jetway/tenant"
)

func TestTokensOfEarlierTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, j, now := newSigner("1"), usual(), time.Now().Unix()
		f := func(claims fields, named, before, after string) {
			t.Helper()
			s, token := newScene(t, j, nil, k), k.sign(claims)
			s.named = named
			s.want(t, token, before)
			s.tenants.SetNameLosses(func(name string) tenant.NameLoss {
				return map[string]tenant.NameLoss{"acme": {At: now*1000 + 900}, "77": {At: now * 1000}}[name]
			})
			s.want(t, token, after) // it is remembered by now
		}
		const refused = "an earlier tenant"
		f(fields{"iat": now - 1}, "", "acme", refused)
		f(fields{"iat": float64(now) - 0.5}, "", "acme", refused)
		f(fields{"iat": now}, "", "acme", "acme")
		f(nil, "", "acme", "acme")
		f(fields{"iat": -5, "org": "beta"}, "", "beta", "beta")
		both := fields{"iat": now - 1, "org": []string{"acme", "beta"}}
		f(both, "acme", "acme", refused)
		f(both, "beta", "beta", "beta")
		f(both, "", "several tenants", "beta")
		f(fields{"iat": now - 1, "org": []string{"acme", "everyone"}}, "", "acme", "names no tenant")
		j.IsIssuerID = true
		f(fields{"iat": now - 1, "org": "77"}, "", "acme", "acme")
		j = tenant.JWT{Issuer: issuerURL + "/{tenant}"}
		f(fields{"iat": now - 1, "iss": issuerURL + "/acme"}, "", "acme", refused)
	})
}
