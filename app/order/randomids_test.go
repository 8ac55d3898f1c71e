package order

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/loop"
	"jetway/internal/store/storetest"
	"jetway/tenant"
	"jetway/tenant/directory"
	"jetway/tenant/stored"
	"jetway/test/harness"
)

// idWorld has load balancers that decide their digits and take sign-ups. It fails the test if two tenants get one ID.
type idWorld struct {
	*storetest.World
	t        *testing.T
	backups  map[*storetest.Host]*storetest.Folder
	restored map[*storetest.Host]bool
	dump     *storetest.Database

	mu     sync.Mutex // guards all below
	given  map[tenant.ID]bool
	serial int
	steps  []string
}

func newIDWorld(t *testing.T, seed uint64, hasDatabase bool) *idWorld {
	w := &idWorld{t: t, given: map[tenant.ID]bool{}, backups: map[*storetest.Host]*storetest.Folder{}, restored: map[*storetest.Host]bool{}}
	var tidying sync.WaitGroup
	t.Cleanup(tidying.Wait)
	w.World = storetest.New(t, seed, func(p *storetest.Process) {
		e := &Env{Store: p.Store, Node: p.Node, Stored: stored.New(p.Store, new(tenant.PlanNumbers))}
		e.DirectoryConfig = func() *directory.Config { return &directory.Config{Store: true} }
		e.Add(idDigits())
		e.Stored.OwnDigit, e.Stored.OwnerOfDigit, p.Value = e.OwnDigit, e.OwnerOfDigit, e.Stored
		tidying.Go(func() {
			for loop.Pause(p.Ctx, time.Second) {
				idDigits().Tidy(p.Ctx, e)
			}
		})
	})
	if w.HidesAbsent = true; hasDatabase {
		w.Database, w.dump = storetest.NewDatabase(), storetest.NewDatabase()
	}
	return w
}

// signUp creates n tenants in one call, and returns their IDs; nil: it has failed.
func (w *idWorld) signUp(p *storetest.Process, n int) (ids []tenant.ID) {
	w.mu.Lock()
	w.serial++
	serial, tenants := w.serial, make([]*stored.Tenant, n)
	w.mu.Unlock()
	_, err := p.Value.(*stored.Directory).Change(p.Ctx, stored.Change{Edit: func(d *stored.Draft) (err error) {
		for i := 0; i < n && err == nil; i++ {
			tenants[i], err = d.Create(fmt.Sprint("t", serial, "-", i), 0, "")
		}
		return err
	}})
	if err != nil {
		return nil
	}
	w.note(p.Host, fmt.Sprint("gives ", tenants[0].ID, " to ", tenants[n-1].ID))
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range tenants {
		if w.given[x.ID] && !w.t.Failed() {
			w.t.Errorf("two tenants have the ID %d, after:\n%s", x.ID, strings.Join(w.steps, "\n"))
		}
		w.given[x.ID], ids = true, append(ids, x.ID)
	}
	return ids
}

func (w *idWorld) note(h *storetest.Host, step string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps = append(w.steps, time.Now().Format("04:05.00 ")+h.Name+" "+step)
}

// do takes a step at a host, if its state allows that.
func (w *idWorld) do(h *storetest.Host, step string) (isDone bool) {
	switch p := w.ProcessOf(h); {
	case step == "start" && p == nil:
		if p = w.Start(h); w.restored[h] {
			p.Store.NoteRestore(0)
			w.restored[h] = p.Store.Save() != nil
		}
	case step == "kill" && p != nil:
		w.Crash(h)
	case step == "stop" && p != nil:
		p.Store.Stop(p.Ctx, func(context.Context, string) error { return nil })
		w.Crash(h)
	case step == "upgrade" && p != nil && !w.restored[h]:
		w.Upgrade(p)
	case step == "forget" && p != nil:
		other, _ := w.Pick()
		p.Store.Forget(p.Ctx, other.Name, nil)
		step += " " + other.Name
	case step == "isolate":
		w.Isolate(h)
	case step == "heal":
		w.Heal()
	case !w.change(h, step):
		return false
	}
	w.note(h, step)
	return true
}

// change is do for disks, the database and the loss of messages.
func (w *idWorld) change(h *storetest.Host, step string) (isDone bool) {
	soon := 1 + w.Chance(8)
	w.Lock()
	defer w.Unlock()
	switch d := w.Database; {
	case step == "full" || step == "failing" || step == "room":
		h.Folder.Full, h.Folder.KeepsNone = step != "room", step == "full"
	case step == "lossy":
		w.Lossy = true
	case step == "backup" && !w.restored[h]:
		w.backups[h] = h.Folder.Copy()
	case step == "restore" && h.Process == nil && w.backups[h] != nil:
		h.Folder, w.restored[h] = w.backups[h].Copy(), true
	case d == nil:
		return false
	case step == "wipe" && h.Process == nil:
		h.Folder, w.backups[h], w.restored[h] = storetest.NewFolder(), nil, false
	case step == "db-cut":
		d.Cut[h] = true
	case step == "db-fails-soon":
		d.IsDown, d.FailsAt = false, soon
	case step == "db-fails-after-list":
		d.IsDown, d.FailsAt = false, 3
	case step == "db-restart":
		d.IsDown = false
		d.Restore(d)
	case step == "db-backup":
		w.dump = d.Copy()
	case step == "db-restore":
		d.Restore(w.dump)
	default:
		return false
	}
	return true
}

// play takes steps like "a start, a signs", and lets each have its effect. It returns the IDs in their order.
func (w *idWorld) play(scene string) (ids []tenant.ID) {
	w.t.Helper()
	for step := range strings.SplitSeq(scene, ", ") {
		name, what, _ := strings.Cut(step, " ")
		h := w.Hosts[name[0]-'a']
		if what != "signs" {
			w.do(h, what)
			time.Sleep(6 * time.Second)
		} else if got := w.signUp(w.ProcessOf(h), 11); got != nil {
			ids = append(ids, got...)
		} else {
			w.t.Errorf("%s: %s refuses a sign-up", scene, name)
		}
	}
	return ids
}

// TestIDsInScenes: each sign-up succeeds with an ID of its own, and ordinary days leave no gap.
func TestIDsInScenes(t *testing.T) {
	harness.Thorough(t)
	const byOne, noGap, anyGap = 1, 200, 1 << 31
	f := func(name string, hasDatabase bool, stepMax tenant.ID, scene string) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newIDWorld(t, 1, hasDatabase)
				w.Add("a", "")
				w.Add("b", "")
				ids := w.play("a start, a signs, " + scene)
				slices.Sort(ids)
				for i := 1; i < len(ids); i++ {
					if ids[i]-ids[i-1] > stepMax {
						t.Errorf("the ID after %d is %d", ids[i-1], ids[i])
					}
				}
			})
		})
	}
	for _, db := range []bool{false, true} {
		f("alone", db, byOne, "a stop, a start, a signs, a kill, a db-restart, a start, a signs, a upgrade, a db-restart, a signs")
		f("rolling restart", db, noGap, "b start, a stop, b signs, a wipe, a start, b stop, a signs, b start, b upgrade, b signs")
		f("survivor", db, noGap, "b start, a kill, b db-cut, b signs, b heal, a start, a isolate, a signs, b signs")
		f("return to a full disk", db, anyGap, "b start, b stop, a full, b start, b signs, b kill, a kill, a room, a start, a signs")
		f("upgrade without peers", db, anyGap, "b start, a full, a stop, a room, b signs, b kill, a start, a upgrade, a signs")
		f("heir that was never saved", db, anyGap, "a full, b start, a stop, b signs, b kill, a room, a start, a signs")
	}
	f("alone in an outage", true, noGap, "a db-cut, a signs, a heal, a signs")
	f("only the list", true, anyGap, "b start, a kill, b signs, b stop, a db-fails-after-list, a start, a signs")
}

// TestRandomIDs: no order of faults gives one ID to two tenants. Each run has only some kinds of faults, so that these meet often.
func TestRandomIDs(t *testing.T) {
	harness.Thorough(t)
	given := 0
	runs := harness.Play(t, 8, func(t *testing.T, seed uint64) {
		w := newIDWorld(t, seed, seed%2 == 1)
		names := []string{"a", "b", "c"}[:2+w.Chance(3)/2]
		peers := [][]string{nil, names}[w.Chance(6)/5]
		for _, name := range names {
			w.Start(w.Add(name, "", peers...))
		}
		time.Sleep(6 * time.Second)
		steps := strings.Fields("start start stop kill") // steps with a plus follow each other at once
		for _, kind := range []string{"full full kill+room kill+room+start", "full+stop+room failing room", "upgrade start+upgrade", "isolate lossy heal", "forget",
			"backup restore", "wipe stop+wipe+start", "db-cut heal", "db-fails-soon db-fails-after-list+start db-restart db-restart", "db-backup db-restore"} {
			if w.Chance(3) == 0 {
				steps = append(steps, strings.Fields(kind)...)
			}
		}
		var callers sync.WaitGroup
		for i := 0; i < 150 && !t.Failed(); i++ {
			h, _ := w.Pick()
			isDone := false
			for step := range strings.SplitSeq(steps[w.Chance(len(steps))], "+") {
				isDone = w.do(h, step) || isDone
			}
			if !isDone {
				continue
			}
			w.Sleep([]time.Duration{6 * time.Second, 50 * time.Millisecond}[w.Chance(4)/3])
			for _, h := range w.Hosts {
				if p := w.ProcessOf(h); p != nil && w.Chance(3) > 0 {
					callers.Go(func() { w.signUp(p, 1+w.Chance(11)) })
				}
			}
			if w.Sleep(100 * time.Millisecond); w.Chance(2) == 0 { // otherwise the next fault can hit a sign-up
				callers.Wait()
			}
		}
		callers.Wait()
		given += len(w.given)
	})
	if t.Logf("%d runs, %d IDs", runs, given); runs > 1 && given < 20*runs {
		t.Error("too little was judged")
	}
}
