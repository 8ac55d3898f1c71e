package mixed

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"

	"jetway/test/harness"
)

// slot is the place of a tenant. Its clients pause while it changes, so each response is known in advance.
type slot struct {
	sync.RWMutex
	id, name             string
	isPrivate, suspended bool
}

// order changes a tenant at a load balancer, and returns its ID when all load balancers have the change.
func (s *site) order(r *rand.Rand, method, path, body string) string {
	var result struct {
		ID      int64
		Lacking []string
	}
	key := fmt.Sprint(r.Uint64())
	harness.EventuallyNil(s.t, method+" "+path, func() error {
		result.Lacking = nil
		err := s.balancers[r.IntN(2)].call(method, path, body, &result, "Idempotency-Key", key)
		if err == nil && len(result.Lacking) > 0 {
			err = fmt.Errorf("%v lack it", result.Lacking)
		}
		if err != nil && s.requests.Load() > 0 {
			s.t.Log("repeated:", err)
		}
		return err
	})
	return strconv.FormatInt(result.ID, 10)
}

func (s *site) signUp(r *rand.Rand, at *slot, name string) {
	id := s.order(r, "POST", "/tenants", fmt.Sprintf(`{"name": %q, "plan": %q}`, name, []string{"free", "pro"}[r.IntN(2)]))
	if _, isKnown := s.accounts.LoadOrStore(id, new(account)); isKnown {
		s.t.Errorf("%s got the ID %s of an earlier tenant", name, id)
	}
	at.id, at.name, at.isPrivate, at.suspended = id, name, false, false
}

// changeTenant replaces a tenant, every other time by one with its name, or suspends or moves it, or takes that back.
func (s *site) changeTenant(r *rand.Rand, round int) {
	at := s.slots[r.IntN(len(s.slots))]
	at.Lock()
	defer at.Unlock()
	path := "/tenants/" + at.name
	switch kind := round % 4; {
	case kind < 2:
		s.order(r, "DELETE", path+"?id="+at.id, "")
		s.signUp(r, at, []string{at.name, fmt.Sprint("later", round)}[kind])
	case kind == 2:
		at.suspended = !at.suspended
		s.order(r, "PATCH", path, map[bool]string{true: `{"state": "suspended"}`, false: `{"state": "active"}`}[at.suspended])
	default:
		at.isPrivate = !at.isPrivate
		s.order(r, "PATCH", path, map[bool]string{true: `{"domain": "private"}`, false: `{"domain": null}`}[at.isPrivate])
	}
}

// replaceMember starts a member, and then ends another one of that domain. Every other one refuses connections before it leaves the list.
func (s *site) replaceMember(r *rand.Rand, round int) {
	i := r.IntN(len(s.members))
	old := s.members[i]
	s.members = append(s.members, s.startMember(old.Domain))
	s.writeMembers()
	s.awaitMembers()
	if round%2 == 0 {
		old.leaves.Store(true)
		old.listener.Close()
	}
	s.members = append(s.members[:i], s.members[i+1:]...)
	s.writeMembers()
	s.awaitMembers()
}

// change runs f, which changes what mu guards.
func (s *site) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *site) reload() {
	s.change(func() { s.generation++ })
	for _, b := range s.balancers {
		b.WriteFile(s.t, "loadbalancer.conf", b.Config(s.config(b)))
		b.run(s.t, "reload")
	}
}

// release takes the tenants to the other domain. Every third one is taken back.
func (s *site) release(r *rand.Rand, round int) {
	at := func() *balancer { return s.balancers[r.IntN(2)] }
	s.change(func() { s.releases++ })
	at().run(s.t, "release", "start", "web", "--to", other(s.current), "--percent", "50")
	s.awaitRequests(harness.Scale(50, 3000))
	if s.reload(); round%3 == 1 {
		at().run(s.t, "release", "abort", "api")
	} else {
		at().run(s.t, "release", "finish", "web")
		s.change(func() { s.current = other(s.current) })
		s.reload()
	}
	s.change(func() { s.releases++ })
}

// upgrade is for lb1 only, so that lb2 shows what one process collects in a whole run.
func (s *site) upgrade(*rand.Rand, int) {
	harness.EventuallyNil(s.t, "an upgrade", func() error {
		out, err := s.balancers[0].Upgrade(s.t)
		if err != nil {
			s.t.Logf("repeated: %v: %s", err, out)
		}
		return err
	})
}

func (s *site) awaitRequests(n int) {
	for until := s.requests.Load() + int64(n); s.requests.Load() < until && !s.t.Failed(); { // in steps, because only a standstill is a failure
		next := min(until, s.requests.Load()+1000)
		harness.Eventually(s.t, "more requests", func() bool { return s.requests.Load() >= next || s.t.Failed() })
	}
}
