package order

import (
	"strings"
	"testing"
)

func TestStateIsMissing(t *testing.T) {
	c := &Call{Context: t.Context(), Env: withStoredTenants(t, &batches{}), Param: func(p Param) string { return map[string]string{"tenant": "acme"}[p.Name] }}
	for _, op := range tenants().Ops {
		if op.Path != "/api/v1/tenants/{tenant}/state" {
			continue
		}
		if _, err := op.Run(c); err == nil || !strings.Contains(err.Error(), "the state is missing") {
			t.Fatal(err)
		}
		return
	}
	t.Fatal("there is no such route")
}
