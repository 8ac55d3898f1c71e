package order

import (
	"encoding/json"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"jetway/tenant"
	"jetway/tenant/orders"
)

// withStates returns a load balancer whose tenant acme has got these states, one after the other.
func withStates(t *testing.T, states ...StateView) *Env {
	t.Helper()
	e := withStoredTenants(t, &batches{})
	importAcme(t, e, tenant.Active)
	desk := orders.Desk{Book: e.Book}
	for _, s := range states {
		state, _ := tenant.ParseState(s.State)
		if _, err := desk.SetState(t.Context(), orders.Order{Tenant: "acme", TenantID: 7, Service: s.Service}, orders.State{State: state, Status: s.Status, Message: s.Message}); err != nil {
			t.Fatal(err)
		}
	}
	return e
}

func importAcme(t *testing.T, e *Env, state tenant.State) *Imported {
	t.Helper()
	c := &Call{Context: t.Context(), Env: e, Param: func(Param) string { return "" }}
	c.Body = map[string]json.RawMessage{"tenants": []byte(encode([]WholeTenant{{Name: "acme", ID: 7, State: &state}}))}
	v, err := postTo("/stored-tenants").Run(c)
	if err != nil {
		t.Fatal(err)
	}
	return v.(*Imported)
}

func TestImportKeepsStateOfAService(t *testing.T) {
	unpaid := StateView{Service: "wiki", State: "suspended", SetBy: "operator", Status: 402, Message: "Please pay."}
	e := withStates(t, unpaid, StateView{Service: "shop", State: "read-only"})
	importAcme(t, e, tenant.Maintenance)
	want := []StateView{{State: "maintenance", SetBy: "operator"}, unpaid}
	if got := ViewOrders(e.Book.Get("acme", 7), 0).States; !slices.Equal(got, want) {
		t.Errorf("the states are %+v, want %+v", got, want)
	}
}

func TestImportCountsAState(t *testing.T) {
	e := withStates(t)
	f := func(state tenant.State, changed int) {
		t.Helper()
		if v := importAcme(t, e, state); v.Changed != changed {
			t.Errorf("%s: %d tenants have changed, want %d", state, v.Changed, changed)
		}
	}
	f(tenant.Active, 0)
	f(tenant.Suspended, 1)
	f(tenant.Suspended, 0)
	f(tenant.ReadOnly, 0) // the stricter state stays
}

// callForTenant runs a route that creates or changes a tenant.
func callForTenant(t *testing.T, e *Env, method string, params map[string]string) *TenantResult {
	t.Helper()
	ops := signUps().Ops
	op := ops[slices.IndexFunc(ops, func(op *Op) bool { return op.Method == method })]
	v, err := op.Run(&Call{Context: t.Context(), Env: e, Param: func(p Param) string { return params[p.Name] }})
	if err != nil {
		t.Fatal(err)
	}
	return v.(*TenantResult)
}

func TestUnchangedState(t *testing.T) {
	f := func(isUnchanged bool, before ...StateView) {
		t.Helper()
		v := callForTenant(t, withStates(t, before...), "PATCH", map[string]string{"tenant": "acme", "state": "suspended"})
		if v.IsUnchanged != isUnchanged {
			t.Errorf("unchanged is %t, with the notes %q", v.IsUnchanged, v.Notes)
		}
	}
	f(true, StateView{State: "suspended"})
	f(false, StateView{State: "suspended", Status: 402})
	f(false, StateView{State: "suspended", Message: "Please pay."})
	f(false, StateView{State: "suspended"}, StateView{Service: "billing", State: "active"})
}

func TestDryRunShowsTheState(t *testing.T) {
	e := withStates(t, StateView{State: "read-only"})
	f := func(method, key, name, state string) {
		t.Helper()
		v := callForTenant(t, e, method, map[string]string{key: name, "state": state, "dry_run": "true"})
		if v.Current != state || e.Book.Get("acme", 7).StateIn("").State != tenant.ReadOnly {
			t.Errorf("%s would be %s, and acme has the orders %+v", name, v.Current, e.Book.Get("acme", 7))
		}
	}
	f("POST", "name", "bolt", "suspended")
	f("PATCH", "tenant", "acme", "suspended")
	f("PATCH", "tenant", "acme", "active")
}

// TestSuspensionDuringImport: the import has read the tenant before a peer suspends it, and writes afterwards.
func TestSuspensionDuringImport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, b := pair(t)
		importAcme(t, a.Env, tenant.Active)
		w.Isolate(w.Hosts[1])
		time.AfterFunc(100*time.Millisecond, func() { b.Book.PutState(nil, "acme", 7, tenant.Suspended, "") })
		importAcme(t, a.Env, tenant.ReadOnly)
		w.Heal()
		time.Sleep(10 * time.Second)
		if got := a.Book.Get("acme", 7).StateIn("").State; got != tenant.Suspended {
			t.Errorf("the tenant is %v", got)
		}
	})
}

// TestImportRepeatedAtPeer: the operator goes by the response to the repeat.
func TestImportRepeatedAtPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, b := pair(t)
		importAt := func(c *Call, name string, more ...WholeTenant) tenant.ID {
			c.Param, c.Body = func(Param) string { return "" }, map[string]json.RawMessage{"tenants": []byte(encode(append(more, WholeTenant{Name: name})))}
			if _, err := postTo("/stored-tenants").Run(c); err != nil {
				t.Fatal(err)
			}
			return c.Stored.Named(name).ID
		}
		importAt(a, "first") // so both have IDs to give
		importAt(b, "second")
		w.Isolate(w.Hosts[1])
		importAt(a, "acme")
		want := map[string]tenant.ID{"bolt": importAt(a, "bolt"), "acme": importAt(b, "acme")}
		importAt(b, "bolt", WholeTenant{Name: "of-another-file"})
		w.Heal()
		time.Sleep(10 * time.Second)
		for name, id := range want {
			if got := a.Stored.Named(name).ID; got != id {
				t.Errorf("%s has the ID %d, want %d", name, got, id)
			}
		}
	})
}

// TestSignUpRepeatedAtPeer: the peer has not heard of the first one, nor of the changes since.
func TestSignUpRepeatedAtPeer(t *testing.T) {
	f := func(first, then tenant.State) {
		synctest.Test(t, func(t *testing.T) {
			w, a, b := pair(t)
			w.Isolate(w.Hosts[1])
			signUp := map[string]string{"name": "acme", "id": "7", "state": first.String(), "active": "false"}
			callForTenant(t, a.Env, "POST", signUp)
			time.Sleep(time.Second)
			callForTenant(t, a.Env, "PATCH", map[string]string{"tenant": "acme", "name": "apex", "state": then.String(), "active": "true"})
			time.Sleep(time.Second)
			callForTenant(t, b.Env, "POST", signUp)
			if got := b.Book.Get("acme", 7).StateIn("").State; got != first {
				t.Errorf("the peer has it as %v", got)
			}
			w.Heal()
			time.Sleep(10 * time.Second)
			for _, c := range []*Call{a, b} {
				if entry, state := c.Stored.WithID(7).Entry(), c.Book.Get("apex", 7).StateIn("").State; entry.Name != "apex" || entry.Inactive || state != then {
					t.Errorf("%v, then %v: it is %v, %+v", first, then, state, entry)
				}
			}
		})
	}
	f(tenant.ReadOnly, tenant.Suspended)
	f(tenant.Suspended, tenant.Active)
}

// TestImportRepeatedAfterSuspension: the peer has heard neither of the tenant nor of its suspension.
func TestImportRepeatedAfterSuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, b := pair(t)
		w.Isolate(w.Hosts[1])
		importAcme(t, a.Env, tenant.ReadOnly)
		a.Book.PutState(nil, "acme", 7, tenant.Suspended, "")
		time.Sleep(time.Second)
		importAcme(t, b.Env, tenant.ReadOnly)
		w.Heal()
		time.Sleep(10 * time.Second)
		if got := b.Book.Get("acme", 7).StateIn("").State; got != tenant.Suspended {
			t.Errorf("the tenant is %v", got)
		}
	})
}
