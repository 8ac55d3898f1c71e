package usage

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/test/harness"
)

// exists reports whether a running load balancer has a request in its folder.
func (l *lives) exists(tenant string) bool {
	return slices.ContainsFunc(l.running(), func(h *storetest.Host) bool {
		p := keeperAt(h)
		return slices.ContainsFunc(append(p.copies(), p.Node), func(node string) bool {
			r, _ := ReadFolder(p.folderOf(node), Query{From: time.Unix(0, 0), Tenant: &tenant})
			return r.Total.Requests > 0
		})
	})
}

// check compares a bill with the requests. With allAreBack, no warning excuses it.
func (l *lives) check(h *storetest.Host, q Query, allAreBack bool) {
	r, err := keeperAt(h).Usage(l.Context(), q)
	billed, isStored, warns := map[string]uint64{}, map[string]bool{}, len(r.Missing) > 0
	for _, note := range r.Notes {
		warns = warns || !strings.HasSuffix(note, notBySQL)
	}
	for _, s := range r.Sums {
		billed[s.Tenant] += s.Requests
	}
	l.db.Rows(l.Context(), Selection{}, func(r *Row) { isStored[r.Tenant] = allAreBack })
	heard := l.hear()
	fail := func(what any) {
		l.Fatalf("%v; the bill of %s from %s to %s misses %v, and notes %q\n%s", what, h.Process.Node, q.From.Format("04:05"), q.To.Format("04:05"), r.Missing, r.Notes, l.story)
	}
	for _, one := range l.requests {
		switch n := billed[one.tenant]; {
		case n > 1:
			fail(one.tenant + " counts twice")
		case n == 1, one.at.Before(q.From), !q.To.IsZero() && !one.at.Before(q.To), warns && !allAreBack:
		case isStored[one.tenant], len(h.Cut) == 0 && l.exists(one.tenant):
			fail(one.tenant + " is lacking although it exists")
		case !heard[one.stay]: // all folders that knew of its load balancer are away
		case !warns && !one.mayBeLost && !(l.Database != nil && l.restored[one.folder]): // "No bill warns of what both lack."
			fail(one.tenant + " is lacking without a warning")
		}
	}
	if err != nil || allAreBack && len(r.Missing) > 0 {
		fail(err)
	}
}

// checkWithAllBack starts all, follows the advice of a bill, and then expects whole ones.
func (l *lives) checkWithAllBack() {
	l.Heal()
	for _, h := range l.Hosts {
		if h.Process == nil {
			l.tell(l.Start(h).Node, "is back")
		}
	}
	for slices.ContainsFunc(l.Hosts, func(h *storetest.Host) bool { _, err := h.Process.Store.SyncDatabase(l.Context()); return err != nil }) {
		time.Sleep(time.Second)
	}
	l.pass(3 * time.Second)
	for range 2 {
		if l.Database == nil {
			l.fetch(l.Hosts[0])
		}
		for _, m := range keeperAt(l.Hosts[0]).usage(l.T, "2000-01", "").Missing {
			l.forget(l.Hosts[0], m.LoadBalancer)
		}
		l.pass(time.Second)
	}
	for _, h := range l.Hosts {
		l.check(h, Query{From: time.Unix(0, 0)}, true)
	}
}

// TestRandomLives: a bill counts no request twice, lacks none without saying so, and has all that exist when all are back.
// A third of the lives have no database, a third have one, and the others change between both. Some have clones.
func TestRandomLives(t *testing.T) {
	harness.Thorough(t)
	harness.Play(t, 12, func(t *testing.T, seed uint64) {
		random, began := rand.New(rand.NewPCG(seed, 1)), time.Now()
		chance := random.IntN
		l := newLives(t, seed, 3+chance(2), seed%3 == 1)
		restore, restoreDatabase := map[*storetest.Host]func(){}, l.backUpDatabase()
		// Each life has only some kinds of steps, so that long chains of them are likely.
		steps := append(random.Perm(16)[:3+chance(9)], 3, 7, 8, 12, 16, 17, 18)
		for range 8 + chance(30) {
			h := l.Hosts[max(chance(len(l.Hosts)+1)-1, 0)]
			switch step := steps[chance(len(steps))]; {
			case step == 0:
				l.endPeriod()
			case step <= 2 && restore[h] != nil:
				restore[h]()
			case step <= 3:
				restore[h], restoreDatabase = l.backUp(h), l.backUpDatabase()
			case step == 4 && l.Database != nil:
				restoreDatabase()
			case step == 5 && l.Database != nil && seed%5 > 2:
				l.locked(func() { l.records.Cut[h] = !l.records.Cut[h] })
				l.tell(h.Name, "is cut off from the database:", l.records.Cut[h])
			case step == 5 && l.Database != nil:
				l.locked(func() { l.records.IsDown = !l.records.IsDown })
				l.tell("the database is down:", l.records.IsDown)
			case step == 5 && len(h.Cut) == 0:
				l.tell(h.Name, "is cut off")
				l.Isolate(h)
			case step == 5:
				l.tell("the network heals")
				l.Heal()
			case (step == 6 || step == 11) && seed%3 == 2:
				l.useDatabase(l.Database == nil)
			case h.Process == nil && seed%7 < 2 && step <= 8 && h != l.Hosts[0] && h.Folder.Digits != l.Hosts[0].Folder.Digits:
				l.startClone(h, l.Hosts[0])
				delete(restore, h)
			case h.Process == nil:
				if step == 7 || step == 8 && chance(2) == 0 {
					l.giveNewFolder(h)
					delete(restore, h)
				} else if step < 13 {
					l.locked(func() { h.Name = h.Name[:1] + strings.Repeat("x", chance(3)) })
				}
				l.tell(l.Start(h).Node, "starts")
			case step < 9:
				gone := slices.DeleteFunc(slices.Clone(h.Process.Store.Balancers()), func(b store.Balancer) bool { return l.at(b.Node) != nil })
				if len(gone) > 0 && chance(3) > 0 {
					l.forget(h, gone[chance(len(gone))].Node)
				} else {
					l.fetch(h)
				}
			default:
				if l.count(h); step >= 16 {
					l.leave(h)
				} else if step >= 14 {
					l.stop(h)
				}
			}
			l.pass(moment)
			q := Query{From: began.Add(time.Duration(chance(int(time.Since(began)/time.Minute)+1)*chance(2)) * time.Minute)}
			if chance(4) == 0 {
				q.To = q.From.Add(time.Minute)
			}
			for _, h := range l.running() {
				if seed%4 == 0 || chance(8) == 0 { // bills also move copies, so most lives have few
					l.check(h, q, false)
				}
			}
		}
		l.checkWithAllBack()
	})
}
