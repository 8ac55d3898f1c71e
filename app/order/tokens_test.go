package order

import (
	"crypto/sha256"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store/storetest"
	"jetway/tenant"
	"jetway/tenant/stored"
)

// TestRevocationIsForAName: it also ends a token that its load balancer has lacked, but none that is made after it.
func TestRevocationIsForAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kind := tokens()
		create, list, revoke := kind.Ops[0], kind.Ops[1], kind.Ops[2]
		w := storetest.New(t, 1, func(p *storetest.Process) {
			e := &Env{Store: p.Store, State: func() State { return Running }}
			e.Add(tokens())
			p.Value = e
		})
		x, y := w.Add("a", "", "a", "b"), w.Add("b", "", "a", "b")
		x.Skew = time.Hour
		a, b := w.Start(x).Value.(*Env), w.Start(y).Value.(*Env)
		run := func(e *Env, op *Op) Response {
			t.Helper()
			time.Sleep(time.Second)
			r, err := op.Run(&Call{Context: t.Context(), Env: e, Param: func(p Param) string { return map[string]string{"name": "ci", "scope": "read"}[p.Name] }})
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		expect := func(token Response, count int) {
			t.Helper()
			for _, e := range []*Env{a, b} {
				_, counts := e.FindToken(sha256.Sum256([]byte(token.(*NewToken).Secret)))
				if listed := run(e, list).(*TokenList).Tokens; counts != (count > 0) || len(listed) != count {
					t.Errorf("it counts: %v, and the list has %v; want %d", counts, listed, count)
				}
			}
		}
		run(b, create)
		w.Isolate(y)
		run(b, revoke)
		second := run(b, create)
		run(a, revoke)
		w.Heal()
		time.Sleep(3 * time.Second)
		expect(second, 0)
		expect(run(b, create), 1) // by a clock that is behind the revocation
	})
}

// TestTokenFollowsRenameAcrossDirectories: an import or export keeps the ID, but an ID alone can be that of another tenant.
func TestTokenFollowsRenameAcrossDirectories(t *testing.T) {
	e := withStoredTenants(t, &batches{})
	c := &Call{Context: t.Context(), Env: e}
	if err := c.changeStored(func(w *stored.Draft) error { _, err := w.Create("acme", 1, ""); return err }, nil, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := c.changeOne(&aTenant{Tenant: "acme"}, func(t *stored.Tenant) error { t.Rename("bolt"); return nil },
		nil, nil); err != nil {
		t.Fatal(err)
	}
	ofStore := e.issuerOf(1)
	expect := func(madeFor, issuer, name string, want bool) {
		t.Helper()
		f, token := e.Router.Table().Tenants().Peek(name), Token{Tenant: madeFor, who: tenant.Who{ID: 1}, issuer: issuer}
		if token.IsOf(e, &f) != want {
			t.Errorf("a token for %s from %q counts for %s: want %t", madeFor, issuer, name, want)
		}
	}
	expect("acme", "site ", "bolt", true)
	expect("core", "site ", "bolt", false)
	expect("acme", "site us", "bolt", false)
	expect("acme", "store 1", "bolt", false)
	useFile(t, e, "name,id\nbolt,1\n")
	expect("acme", ofStore, "bolt", true)
	expect("acme", "store 1", "bolt", false)
	useFile(t, e, "name,id\ncore,1\n")
	expect("acme", ofStore, "core", false)
}

// TestListedTokenHasPresentName: the name for which it was made can be that of another tenant by now.
func TestListedTokenHasPresentName(t *testing.T) {
	e, kind := withStoredTenants(t, &batches{}), tokens()
	e.Add(kind)
	c := &Call{Context: t.Context(), Env: e, Param: func(p Param) string { return map[string]string{"name": "portal", "tenant": "acme"}[p.Name] }}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	signUp := func(id tenant.ID) {
		must(nil, c.changeStored(func(w *stored.Draft) error { _, err := w.Create("acme", id, ""); return err }, nil, nil))
	}
	signUp(1)
	must(kind.Ops[0].Run(c))
	must(c.changeOne(&aTenant{Tenant: "acme"}, func(t *stored.Tenant) error { t.Rename("bolt"); return nil }, nil, nil))
	signUp(2)
	for _, op := range kind.Ops[1:] { // list and revoke
		r, err := op.Run(c)
		if must(r, err); r.(*TokenList).Tokens[0].ScopeText() != "tenant bolt (ID 1)" {
			t.Errorf("%+v", r)
		}
	}
}
