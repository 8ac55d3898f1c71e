package store_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/test/harness"
)

// tables are those of a simulated process.
type tables struct{ orders, ids *store.Table }

func setUp(p *storetest.Process) {
	p.Value = tables{p.Store.Table(store.Kind{Name: "order"}), p.Store.Table(store.Kind{Name: "id", GoesLast: true})}
}

func of(p *storetest.Process) tables { return p.Value.(tables) }

// given is an order that an operator has seen confirmed. Its value is unique.
type given struct {
	key, value string
	record     store.Record
	earlier    map[string]bool // values that it must outrank, by what happened and not by versions
	toAll      bool            // the answer named nobody as lacking it
	excused    bool            // its last copy was destroyed
}

// trial is one random run.
type trial struct {
	*storetest.World
	t              *testing.T
	skewed, gentle bool // clocks jump; no folder is lost or set back
	pods           bool
	vanished       []string

	mu      sync.Mutex // guards all below
	orders  []*given
	owners  map[string]string // to whom each ID was given
	faults  int
	losses  int // of folders
	backups map[*storetest.Host]*storetest.Folder
	serial  int
	backup  *storetest.Database
}

func (r *trial) name(prefix string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.serial++
	return fmt.Sprint(prefix, r.serial)
}

// key goes out of use after a while, so that later orders do not hide a wrong result.
func (r *trial) key() string { return fmt.Sprint(time.Now().Unix()/5 + int64(r.Chance(3))) }

func (r *trial) order(p *storetest.Process) {
	o := &given{key: r.key(), value: r.name("v"), earlier: map[string]bool{}}
	r.mu.Lock()
	losses := r.losses
	for _, before := range r.orders { // whatever the clocks say, if that order has reached all
		if before.key == o.key && !before.excused && (!r.skewed || before.toAll && p.Store.Joined()) {
			o.earlier[before.value] = true
		}
	}
	r.mu.Unlock()
	if own := of(p).orders.Get(o.key); own.Key != "" {
		o.earlier[own.Value] = true
	}
	joined := p.Store.Joined()
	records := []store.Record{{Key: o.key, Value: o.value, Ended: r.Chance(3) == 0}} // the order gives it its version
	round, err := of(p).orders.Order(p.Ctx, store.Order{Plan: func() ([]store.Record, error) { return records, nil }})
	if o.record = records[0]; err != nil {
		r.t.Error(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ProcessOf(p.Host) == p && !slices.Contains(round.Lacking(), p.Host.Name) && losses == r.losses {
		o.toAll = len(round.Lacking()) == 0 && joined && round.NotInDatabase == ""
		r.orders = append(r.orders, o)
	}
}

// follow is what Jetway does by itself, such as beginning a move or aborting a release.
func (r *trial) follow(p *storetest.Process) {
	if old := of(p).orders.Get(r.key()); old.IsOn() {
		of(p).orders.Follow(old.Key, old, store.Record{Version: store.Version{Step: old.Step + 1}, Value: old.Value, Ended: r.Chance(2) == 0})
	}
}

func (r *trial) giveID(p *storetest.Process) {
	doubt := p.Store.DoubtedAt()
	id, owner := 1+1000*doubt, r.name("t")
	for of(p).ids.Get(fmt.Sprint(id)).Key != "" {
		id++
	}
	err := of(p).ids.Decide(p.Ctx, fmt.Sprint(id), "", func(old store.Record) (string, error) {
		if old.Key != "" || p.Store.DoubtedAt() != doubt {
			return "", errors.New("taken")
		}
		return owner, nil
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if before := r.owners[fmt.Sprint(id)]; err == nil && before != "" {
		r.t.Errorf("ID %d went to %s and to %s", id, before, owner)
	} else if err == nil {
		r.owners[fmt.Sprint(id)] = owner
	}
}

// checkServing: nobody that has joined serves without an order of which the answer said that all have it.
func (r *trial) checkServing(p *storetest.Process) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range r.orders {
		got := of(p).orders.Get(o.key)
		if o.toAll && !o.excused && p.Store.Joined() && !p.Store.Waiting() && r.ProcessOf(p.Host) == p && (got.Key == "" || o.earlier[got.Value]) {
			r.t.Errorf("%s serves with %q in place of %s", p.Host.Name, got.Value, o.value)
		}
	}
}

// destroy replaces a folder. No design can keep what only that folder had, so the checks leave this out.
func (r *trial) destroy(h *storetest.Host, next *storetest.Folder, isOld bool) {
	r.Crash(h)
	r.Lock()
	h.Folder = next
	r.Unlock()
	r.excuse(isOld)
}

func (r *trial) excuse(isOld bool) {
	var folders []*storetest.Folder
	r.Lock()
	for _, h := range r.Hosts {
		folders = append(folders, h.Folder)
	}
	if r.Database != nil {
		folders = append(folders, r.Database.Folder())
	}
	r.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.losses++
	saved := map[string][]*store.Table{}
	for _, f := range folders {
		for _, kind := range []string{"order", "id"} {
			saved[kind] = append(saved[kind], r.Saved(f, store.Kind{Name: kind}))
		}
	}
	isKept := func(kind, key string, is func(store.Record) bool) bool {
		return slices.ContainsFunc(saved[kind], func(t *store.Table) bool { return is(t.Get(key)) })
	}
	for _, o := range r.orders {
		o.excused = o.excused || !isKept("order", o.key, func(saved store.Record) bool { return store.Later(saved, o.record) == saved })
		o.toAll = o.toAll && !isOld // an old folder serves what it has, until it reaches somebody
	}
	maps.DeleteFunc(r.owners, func(id, owner string) bool {
		return !isKept("id", id, func(saved store.Record) bool { return saved.Value == owner && saved.IsDecided() })
	})
}

func (r *trial) fault() {
	h, p := r.Pick()
	other, _ := r.Pick()
	r.mu.Lock()
	r.faults++
	backup := r.backups[h]
	r.mu.Unlock()
	switch x := r.Chance(16); {
	case p == nil:
		r.Start(h)
	case r.Database != nil && r.Chance(3) == 0:
		r.faultWithDatabase(h)
	case r.Database != nil && r.Chance(3) == 0: // otherwise hardly an order would reach all
		r.Heal()
		r.Sleep(4 * time.Second)
		for _, b := range p.Store.Listed() {
			if slices.Contains(r.vanished, b.Name) {
				p.Store.Lose(b)
			}
		}
	case x < 2:
		r.Crash(h)
	case x < 3:
		r.Isolate(h)
	case x < 7:
		r.Heal()
	case x < 9 && r.pods:
		r.replace(h, p)
	case x < 8 && !r.gentle && backup != nil && backup.Digits == h.Folder.Digits:
		r.destroy(h, backup.Copy(), true)
	case x < 9 && !r.gentle:
		r.destroy(h, storetest.NewFolder(), false)
	default:
		r.Lock()
		defer r.Unlock()
		switch {
		case x < 11:
			h.Cut[other] = h != other
		case x < 12:
			h.Folder.Full = true
		case x < 13 && r.skewed:
			h.Skew = []time.Duration{0, -time.Hour, time.Hour, 1000 * time.Hour}[r.faults%4]
		case x < 14:
			r.Lossy = true
		default:
			r.backups[h] = h.Folder.Copy()
		}
	}
}

// faultWithDatabase stops it, cuts a host off, restores a backup as a failover can, or lets pods vanish.
func (r *trial) faultWithDatabase(h *storetest.Host) {
	x := r.Chance(8)
	r.Lock()
	d, hosts := r.Database, r.Hosts
	switch {
	case x < 1:
		d.IsDown = true
		d.Restore(d)
	case x < 2:
		d.Cut[h] = true
	case x < 4:
		r.backup = d.Copy()
	case x < 6:
		d.Restore(r.backup)
	}
	r.Unlock()
	if x == 4 || x == 5 {
		r.excuse(true)
	}
	for _, gone := range hosts {
		if r.pods && (x == 6 && gone == h || x == 7) {
			r.Crash(gone)
			r.vanished = append(r.vanished, gone.Name)
			defer r.newPodFor(gone, true)
		}
	}
}

func (r *trial) newPodFor(h *storetest.Host, isLost bool) {
	r.Lock()
	r.Hosts = slices.DeleteFunc(slices.Clone(r.Hosts), func(other *storetest.Host) bool { return other == h })
	r.Unlock()
	next := r.Add(r.name("pod"), "")
	next.Pod = next.Name
	if isLost {
		r.excuse(false)
	}
	r.Start(next)
}

// replace stops a pod in order. If it has left, its folder goes, and a new pod comes.
func (r *trial) replace(h *storetest.Host, p *storetest.Process) {
	heir := p.Store.Stop(p.Ctx, func(context.Context, string) error { return nil })
	if r.Crash(h); heir != "" {
		r.vanished = append(r.vanished, h.Name) // a restore can list it again
		r.newPodFor(h, false)
	}
}

func (r *trial) checkEnd() {
	r.Heal()
	for _, h := range r.Hosts {
		if r.ProcessOf(h) == nil {
			r.Start(h)
		}
	}
	if time.Sleep(12 * time.Second); r.Database != nil {
		time.Sleep(10 * time.Second) // until a silent call has ended
		for _, name := range r.vanished {
			r.Hosts[0].Process.Store.Forget(r.t.Context(), name, nil)
		}
		time.Sleep(3 * time.Second)
	}
	first := of(r.Hosts[0].Process)
	all := func(t *store.Table) []store.Record {
		return slices.SortedFunc(t.All(), func(a, b store.Record) int { return strings.Compare(a.Key, b.Key) })
	}
	for _, h := range r.Hosts {
		if p := h.Process; !slices.Equal(all(of(p).orders), all(first.orders)) || !slices.Equal(all(of(p).ids), all(first.ids)) || !p.Store.Joined() || p.Store.Waiting() {
			r.t.Errorf("%s differs from %s, or has not joined: %v", h.Name, r.Hosts[0].Name, p.Store.Problems())
		}
	}
	if round := first.orders.Confirm(r.t.Context(), ""); len(round.Answers) != len(r.Hosts) || round.Err() != nil {
		r.t.Errorf("%d of %d answer: %v", len(round.Answers), len(r.Hosts), round.Err())
	}
	for _, o := range r.orders {
		if got := first.orders.Get(o.key); !o.excused && (got.Key == "" || o.earlier[got.Value]) {
			r.t.Errorf("order %s is lost or undone: %+v", o.value, got)
		}
	}
	if r.Database != nil {
		r.Lock()
		folder := r.Database.Folder()
		r.Unlock()
		saved := r.Saved(folder, store.Kind{Name: "order"})
		for record := range first.orders.All() {
			if got := saved.Get(record.Key); got != record {
				r.t.Errorf("the database has %+v in place of %+v", got, record)
			}
		}
	}
	for id, owner := range r.owners {
		if got := first.ids.Get(id).Value; got != owner {
			r.t.Errorf("ID %s went to %s, and now has %q", id, owner, got)
		}
	}
}

// TestRandomFaults runs the real store through crashes, partitions, full disks, jumping clocks, lost and older folders,
// and pods that leave.
func TestRandomFaults(t *testing.T) { randomFaults(t, 20, false) }

// TestRandomFaultsWithDatabase adds a database that stops, fails over and is restored, and pods that vanish.
func TestRandomFaultsWithDatabase(t *testing.T) { randomFaults(t, 10, true) }

func randomFaults(t *testing.T, rounds int, hasDatabase bool) {
	harness.Thorough(t)
	var orders, toAll, excused, ids, faults int
	runs := harness.Play(t, rounds, func(t *testing.T, seed uint64) {
		r := &trial{World: storetest.New(t, seed, setUp), t: t, skewed: seed/5%2 == 1, gentle: seed/10%2 == 0, pods: seed%5 == 4,
			owners: map[string]string{}, backups: map[*storetest.Host]*storetest.Folder{}}
		shape := seed % 5
		if hasDatabase {
			r.Database, r.backup = storetest.NewDatabase(), storetest.NewDatabase()
			if r.pods = r.pods || shape == 1; r.pods {
				shape = 4
			}
		}
		abc := []string{"a", "b", "c"}
		for i, name := range abc {
			switch shape {
			case 0: // a pair
				if i < 2 {
					r.Add(name, "", abc[:2]...)
				}
			case 1:
				r.Add(name, "", abc...)
			case 2:
				r.Add(name, []string{"eu", "eu", "us"}[i], abc...)
			case 3: // b is in no list of the other site
				r.Add(name, []string{"eu", "eu", "us"}[i], [][]string{abc, abc, {"a"}}[i]...)
			case 4:
				r.Add(name, "")
			}
		}
		for _, h := range r.Hosts {
			r.Start(h)
		}
		time.Sleep(3 * time.Second)
		var actors sync.WaitGroup
		end := time.Now().Add(40 * time.Second)
		repeat := func(pause time.Duration, act func(*storetest.Process)) {
			actors.Go(func() {
				for r.Sleep(pause) && time.Now().Before(end) && !t.Failed() {
					if _, p := r.Pick(); p != nil && !p.Store.Waiting() {
						act(p)
					}
				}
			})
		}
		repeat(time.Second, r.order)
		repeat(time.Second, r.order)
		repeat(time.Second, r.follow)
		repeat(2*time.Second, r.giveID)
		repeat(2*time.Second, r.giveID)
		repeat(100*time.Millisecond, r.checkServing)
		actors.Go(func() {
			for r.Sleep(time.Duration(1+seed%3*2)*time.Second) && time.Now().Before(end) {
				r.fault()
			}
		})
		actors.Wait()
		r.checkEnd()
		orders, ids, faults = orders+len(r.orders), ids+len(r.owners), faults+r.faults
		for _, o := range r.orders {
			if o.excused {
				excused++
			} else if o.toAll {
				toAll++
			}
		}
	})
	t.Logf("%d runs, %d faults: %d orders, %d of them to all, %d not judged; %d IDs", runs, faults, orders, toAll, excused, ids)
	if toAll < 5*runs || ids < 2*runs || excused > orders/4 {
		t.Error("too little was judged")
	}
}
