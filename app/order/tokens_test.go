package order

import (
	"crypto/sha256"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store/storetest"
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
