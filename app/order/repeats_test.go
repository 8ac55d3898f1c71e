package order

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func callWithKey(t *testing.T, e *Env, path string, params map[string]string) (Response, error) {
	params["Idempotency-Key"] = "k"
	return postTo(path).Run(&Call{Context: t.Context(), Env: e, Param: func(p Param) string { return params[p.Name] }})
}

// TestReceiptIsSavedWithItsKey: no crash leaves an API key without its receipt, and no file has the secret.
func TestReceiptIsSavedWithItsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &batches{}
		addKey := func(e *Env) *NewAPIKey {
			v, err := callWithKey(t, e, "/keys", map[string]string{"tenant": "acme"})
			if err != nil {
				t.Fatal(err)
			}
			return v.(*NewAPIKey)
		}
		e := withStoredTenants(t, disk)
		if _, err := callWithKey(t, e, "/tenants", map[string]string{"name": "acme", "id": "7"}); err != nil {
			t.Fatal(err)
		}
		signedUp, first := len(disk.all), addKey(e)
		for n := signedUp; n <= len(disk.all); n++ {
			e := withStoredTenants(t, &batches{all: disk.all[:n:n]})
			if addKey(e); len(e.Stored.Named("acme").Keys()) != 1 {
				t.Errorf("after a crash with %d batches, the tenant has the keys %v", n, e.Stored.Named("acme").Keys())
			}
			if strings.Contains(string(disk.all[n-1]), first.Secret) {
				t.Error("a file has the secret")
			}
		}
		time.Sleep(ReceiptLifetime - time.Second)
		if v := addKey(withStoredTenants(t, disk)); v.Hash != first.Hash || v.Secret != "" {
			t.Errorf("a late repeat gives %+v, and the first call %+v", v, first)
		}
		time.Sleep(2 * time.Second)
		e = withStoredTenants(t, disk)
		if v := addKey(e); v.Secret == "" {
			t.Errorf("after the lifetime, the key gives %+v", v)
		}
		if _, err := callWithKey(t, e, "/tenants", map[string]string{"name": "acme"}); err != nil {
			t.Errorf("a sign-up can be repeated for longer, but gives %v", err)
		}
	})
}
