package usage

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"jetway/app/standby"
	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/tenant/meter"
)

// lives is a site with real stores. Each request has a tenant of its own, so a bill shows which ones it lacks or repeats.
type lives struct {
	*testing.T
	*storetest.World
	dirs     map[*storetest.Folder]string
	records  *storetest.Database // and db are the two parts of the database
	db       *memoryDatabase
	requests []request
	restored map[string]bool // by digits
	story    string
	// A stay of a folder ends when it leaves or is forgotten. heard has those of which a folder or the database can have heard, whatever Jetway has
	// told them.
	leaves map[string]int // by digits
	heard  map[any]map[stay]bool
}

type stay struct {
	folder string
	n      int
}

type request struct {
	tenant string
	stay
	at        time.Time
	mayBeLost bool // without a warning
}

type peersInLives struct {
	*process
	lives *lives
	host  *storetest.Host
}

func (p peersInLives) Ask(ctx context.Context, name string, q []byte) (answers []standby.Answer) {
	for _, h := range p.lives.Hosts {
		if h != p.host && h.Process != nil && !h.Cut[p.host] {
			answers = append(answers, keeperAt(h).answer(ctx, name, q)...)
		}
	}
	return answers
}

func (p peersInLives) Call(ctx context.Context, to store.Contact, name string, q []byte) ([]byte, error) {
	if h := p.lives.at(to.Way); h != nil && !h.Cut[p.host] {
		return keeperAt(h).handlers[name](ctx, q)
	}
	return nil, standby.ErrNotConnected
}

func keeperAt(h *storetest.Host) *process { return h.Process.Value.(*process) }

func (l *lives) setUp(at *storetest.Process) {
	p := &process{handlers: map[string]standby.Handler{}}
	p.Keeper = New(Options{Meter: meter.New(time.Now()), Peers: peersInLives{p, l, at.Host}, Store: at.Store, FindTenant: p.find,
		Name: at.Host.Name, Node: at.Node, StateDir: l.dirs[at.Host.Folder], Replaced: context.Background()})
	p.Configure(Config{time.Minute, 24 * time.Hour}, nil)
	if at.Value = p; l.Database != nil {
		p.UseDatabase(l.db)
	}
}

func (l *lives) locked(change func()) { l.Lock(); change(); l.Unlock() }

func (l *lives) copyOf(f *storetest.Folder) (c *storetest.Folder) {
	l.locked(func() { c = f.Copy() })
	l.dirs[c], l.heard[c] = l.TempDir(), l.heard[f]
	os.CopyFS(l.dirs[c], os.DirFS(l.dirs[f]))
	return c
}

func (l *lives) giveNewFolder(h *storetest.Host) {
	l.locked(func() { h.Folder = &storetest.Folder{Digits: fmt.Sprintf("%08x", len(l.dirs)+1)} })
	l.dirs[h.Folder] = l.TempDir()
}

func (l *lives) running() []*storetest.Host {
	return slices.DeleteFunc(slices.Clone(l.Hosts), func(h *storetest.Host) bool { return h.Process == nil })
}

func (l *lives) at(node string) *storetest.Host {
	for _, h := range l.running() {
		if h.Process.Node == node {
			return h
		}
	}
	return nil
}

func (l *lives) stayOf(h *storetest.Host) stay {
	return stay{h.Folder.Digits, l.leaves[h.Folder.Digits]}
}

// hear lets all that run and the database know what one of them knows, even in a partition, and returns that.
func (l *lives) hear() map[stay]bool {
	all, listeners := map[stay]bool{}, []any{}
	if l.Database != nil {
		listeners = append(listeners, l.records)
	}
	for _, h := range l.running() {
		all[l.stayOf(h)], listeners = true, append(listeners, h.Folder)
	}
	for _, listener := range listeners {
		maps.Copy(all, l.heard[listener])
		l.heard[listener] = all
	}
	return all
}

// pass lets time pass, and does the work of Run.
func (l *lives) pass(d time.Duration) {
	l.hear()
	time.Sleep(d)
	for _, h := range l.running() {
		p := keeperAt(h)
		p.flush(nil)
		p.tidy(time.Now().Add(closeAfter))
		if u := p.uploads.Load(); u != nil {
			if run, err := p.upload(l.Context(), u, false); err == nil {
				p.refill(l.Context(), u, run)
			}
		}
	}
}

// moment is enough for a change to reach all stores.
const moment = 1300 * time.Millisecond

func newLives(t *testing.T, seed uint64, n int, hasDatabase bool) *lives {
	l := &lives{T: t, dirs: map[*storetest.Folder]string{}, records: storetest.NewDatabase(), db: newMemoryDatabase(), restored: map[string]bool{},
		leaves: map[string]int{}, heard: map[any]map[stay]bool{}}
	l.World = storetest.New(t, seed, l.setUp)
	l.useDatabase(hasDatabase)
	for _, name := range []string{"a", "b", "c", "d"}[:n] {
		l.giveNewFolder(l.Add(name, ""))
	}
	for _, h := range l.Hosts {
		l.Start(h)
	}
	l.pass(3 * time.Second)
	return l
}

func (l *lives) useDatabase(uses bool) {
	all := l.running()
	for _, h := range all {
		l.Crash(h)
	}
	l.locked(func() { l.Database = map[bool]*storetest.Database{true: l.records}[uses] })
	for _, h := range all {
		l.Start(h)
	}
	l.tell("they use the database:", uses)
}

func (l *lives) count(h *storetest.Host) {
	one := request{tenant: fmt.Sprint("t", len(l.requests)), stay: l.stayOf(h), at: time.Now()}
	one.mayBeLost = len(h.Cut) > 0 || len(l.running()) == 1 && (l.records.IsDown || l.records.Cut[h]) // the others need not know that it runs
	keeperAt(h).flush(nil)
	keeperAt(h).serve(one.tenant, 1)
	l.requests = append(l.requests, one)
	l.tell(h.Process.Node, "counts", one.tenant)
	l.pass(0)
}

func (l *lives) endPeriod() {
	l.tell("a period ends")
	l.pass(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute)))
}

func (l *lives) stop(h *storetest.Host) {
	l.tell(h.Process.Node, "stops", h.Process.Store.Save())
	l.Crash(h)
}

func (l *lives) leave(h *storetest.Host) {
	heir := h.Process.Store.Stop(l.Context(), keeperAt(h).HandOver)
	l.tell(h.Process.Node, "leaves to", heir)
	if l.Crash(h); heir != "" {
		l.leaves[h.Folder.Digits]++
	}
}

func (l *lives) backUp(h *storetest.Host) (restore func()) {
	l.tell(h.Name, "is backed up")
	backup, at := l.copyOf(h.Folder), time.Now()
	return func() {
		l.Crash(h)
		f := l.copyOf(backup)
		l.locked(func() { h.Folder = f })
		l.Start(h).Store.NoteRestore(at.UnixMilli())
		l.tell(h.Process.Node, "is restored")
		l.restored[f.Digits] = true
	}
}

// startClone starts a host with a copy of the folder of another one.
func (l *lives) startClone(h, of *storetest.Host) {
	f := l.copyOf(of.Folder)
	l.locked(func() { h.Folder = f })
	l.Start(h).Store.NoteRestore(time.Now().UnixMilli())
	l.tell(h.Process.Node, "starts as a clone of", of.Name)
}

func (l *lives) backUpDatabase() (restore func()) {
	l.Lock()
	defer l.Unlock()
	l.tell("the database is backed up")
	records, usage := l.records.Copy(), l.db.copy()
	return func() {
		l.tell("the database is restored")
		l.locked(func() { l.records.Restore(records) })
		*l.db = *usage.copy()
	}
}

func (l *lives) fetch(h *storetest.Host) {
	n, err := keeperAt(h).Fetch(l.Context(), l.db)
	l.tell(h.Process.Node, "fetches", n, err)
}

func (l *lives) forget(h *storetest.Host, node string) {
	p := keeperAt(h)
	_, err := p.Store.Forget(l.Context(), node, p.UntilByNode(l.Context()))
	l.tell(p.Node, "forgets", node, err)
	l.leaves[folderID(node)]++
	for i, r := range l.requests {
		l.requests[i].mayBeLost = r.mayBeLost || r.folder == folderID(node)
	}
}

func (l *lives) tell(words ...any) {
	l.story += time.Now().UTC().Format("04:05 ") + fmt.Sprintln(words...)
}

// memoryDatabase is a Database for one site, in which the rows of a file only grow.
type memoryDatabase struct {
	Database
	files map[[2]string]StoredFile // by stem and folder
	rows  map[[3]string]Row        // and by tenant
	nodes map[string]StoredNode
}

func newMemoryDatabase() *memoryDatabase {
	return &memoryDatabase{nil, map[[2]string]StoredFile{}, map[[3]string]Row{}, map[string]StoredNode{}}
}

func (db *memoryDatabase) copy() *memoryDatabase {
	return &memoryDatabase{nil, maps.Clone(db.files), maps.Clone(db.rows), maps.Clone(db.nodes)}
}

func (db *memoryDatabase) WriteFile(_ context.Context, _ string, f StoredFile, rows []Row) error {
	if key := [2]string{f.Stem, f.Folder}; db.files[key].Total <= f.Total {
		db.files[key] = f
		for _, r := range rows {
			r.From, r.To = f.From, f.To
			db.rows[[3]string{f.Stem, f.Folder, r.Tenant}] = r
		}
		maps.DeleteFunc(db.rows, func(_ [3]string, r Row) bool { return r.CountedAt == 0 })
	}
	return nil
}

func (db *memoryDatabase) WriteNode(_ context.Context, _ string, n StoredNode) error {
	if !n.OnlyIfLater || !db.nodes[n.Node].Until.After(n.Until) {
		db.nodes[n.Node] = n
	}
	return nil
}

func (db *memoryDatabase) CheckRun(context.Context, string) error { return nil }

func (db *memoryDatabase) Nodes(context.Context) ([]StoredNode, error) {
	return slices.SortedFunc(maps.Values(db.nodes), func(a, b StoredNode) int { return a.Until.Compare(b.Until) }), nil
}

func (db *memoryDatabase) Files(_ context.Context, s Selection) (list []StoredFile, _ error) {
	for _, key := range slices.SortedFunc(maps.Keys(db.files), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		if f := db.files[key]; selects(s, f) {
			list = append(list, f)
		}
	}
	return list, nil
}

func (db *memoryDatabase) Rows(_ context.Context, s Selection, add func(*Row)) error {
	for key, r := range db.rows {
		if selects(s, db.files[[2]string(key[:2])]) {
			add(&r)
		}
	}
	return nil
}

func selects(s Selection, f StoredFile) bool {
	return (s.Folders == nil || slices.Contains(s.Folders, f.Folder)) && !slices.Contains(s.NotFolders, f.Folder) &&
		(s.Stem == "" || s.Stem == f.Stem) && f.To.After(s.From) && (s.To.IsZero() || f.From.Before(s.To))
}
