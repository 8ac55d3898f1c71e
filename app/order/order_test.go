package order

import (
	"testing"

	"jetway/internal/store"
)

// TestNewKind: a Kind alone gives a route with checked parameters, saving, and a line in "jetway orders".
func TestNewKind(t *testing.T) {
	type result struct{ Head }
	var effect string
	paint := Post("/walls/{wall}/paint", "paint a wall", func(c *Call, in *struct {
		Wall  string `path:"wall"`
		Coats int    `query:"coats" default:"1" min:"1" max:"3"`
	}) (*result, error) {
		return &result{}, c.Order("paint", store.Put(store.Record{Key: in.Wall, Value: encode(in.Coats)}))
	})
	e := &Env{Store: store.New(store.Options{}), State: func() State { return Running }}
	list := overview()
	e.Add(list, Kind{Ops: []*Op{paint},
		Records: func(*Env) store.Kind {
			return store.Kind{Name: "paint", Changed: func(_, r store.Record, _ store.Origin) { effect = r.Value }}
		},
		InEffect: func(e *Env, _ int, add func(Item)) int {
			for _, r := range inEffect(e.Table("paint")) {
				add(itemOf("paint", r.Key, r.Value, "", r))
			}
			return 0
		}})
	e.Store.Load(&store.Folder{Path: t.TempDir()})
	run := func(op *Op, params map[string]string) (Response, error) {
		return op.Run(&Call{Context: t.Context(), Env: e, By: "ann at lb1", Param: func(p Param) string { return params[p.Name] }})
	}
	if _, err := run(paint, map[string]string{"wall": "north", "coats": "4"}); err == nil || effect != "" {
		t.Errorf("a wrong parameter: %v, effect %q", err, effect)
	}
	if r, err := run(paint, map[string]string{"wall": "north"}); err != nil || effect != "1" ||
		len(HeadOf(r).Lacking) > 0 {
		t.Errorf("%+v, %v, effect %q", r, err, effect)
	}
	r, err := run(list.Ops[0], nil)
	if items := r.(*ItemList).Orders; err != nil || len(items) != 1 || items[0].Subject != "north" || items[0].By != "ann at lb1" {
		t.Errorf("%+v, %v", r, err)
	}
}

// TestStateThatNobodyHasSaved: it is in effect all the same, and the notes say who could not save it.
func TestStateThatNobodyHasSaved(t *testing.T) {
	for n, want := range []string{"acme is suspended", "acme is suspended on 1 load balancer"} {
		r := &OrderResult{Balancers: n, TenantOrders: TenantOrders{Tenant: "acme", States: []StateView{{State: "suspended"}}}}
		if got := tenants().Commands[0].Print(r)[0]; got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
