package usage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/files"
	"jetway/internal/loop"
	"jetway/internal/replica"
	"jetway/tenant/meter"
)

// The meter checks quotas. This file tells it what it has not counted itself: the usage of earlier processes, from the
// folder, and that of peers. What a peer has reported stays when it fails, and is saved for a restart.

const (
	spentEvery    = time.Second // to ask peers for the tenants with new requests
	allSpentEvery = time.Minute // for all tenants
	// recentRounds is in how many answers a tenant is after its last request.
	recentRounds = 5
	// peersFolder has a file for each peer: what its tenants have spent. Its time says when the peer was last seen.
	peersFolder = "peers"
	peerMark    = "jetway spent 1\n"
)

type quotaState struct {
	on       atomic.Bool // a plan has a quota
	reread   atomic.Bool // the folder has usage that the meter does not know
	isBusy   atomic.Bool // it is being read, or was a moment ago
	reading  sync.WaitGroup
	loaded   chan struct{} // closed when it has been read once
	loadOnce sync.Once

	peers map[string]*peerBook // by node; only keepPeersSpent uses it

	mu     sync.Mutex         // guards recent
	recent [recentRounds]book // the newest first; each peer must get them
}

// book has what tenants have spent on one load balancer.
type book map[string]meter.Spent

func (b book) encode() []byte {
	var e replica.Encoder
	for tenant, s := range b {
		e.Text(tenant)
		e.Uint(uint64(s.Date))
		for i := range s.Day {
			e.Uint(uint64(max(s.Day[i], 0)))
			e.Uint(uint64(max(s.Month[i], 0)))
		}
	}
	return e.Bytes
}

func decodeBook(text []byte) (b book, ok bool) {
	b = book{}
	d := replica.Decoder{Bytes: text}
	for len(d.Bytes) > 0 {
		tenant, s := string(d.Text()), meter.Spent{Date: int32(d.Uint())}
		for i := range s.Day {
			s.Day[i], s.Month[i] = int64(d.Uint()), int64(d.Uint())
		}
		b[tenant] = s
	}
	return b, d.Done()
}

func (k *Keeper) setDateLocked() { k.Meter.SetDate(meter.DateOf(k.takenAt), k.quotas.on.Load()) }

// AwaitQuotas waits until the quotas know the usage from before the start, but not for long. Run must be running.
func (k *Keeper) AwaitQuotas(ctx context.Context) {
	if k.quotas.on.Load() {
		select {
		case <-k.quotas.loaded:
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// flushAndReread is flush. If the folder has usage that the meter does not know, it begins to read it.
func (k *Keeper) flushAndReread(ctx context.Context) error {
	q := &k.quotas
	if !q.reread.Load() || q.isBusy.Load() {
		return k.flush(nil)
	}
	return k.flush(func() (after func()) {
		date, known := meter.DateOf(k.takenAt), book{}
		if q.reread.Store(false); !k.savesLocked() || !q.on.Load() {
			return func() { q.loadOnce.Do(func() { close(q.loaded) }) }
		}
		k.Meter.EachSpent(func(tenant string, s meter.Spent) { known[tenant] = s })
		q.reread.Store(true) // unless the flush succeeds
		return func() {
			from, to := meter.Bounds(date, true)
			list, release, err := k.folder.snapshot(period{from.Unix(), to.Unix()})
			q.reread.Store(false)
			q.isBusy.Store(true)
			q.reading.Go(func() {
				began := time.Now()
				if err == nil {
					err = k.correctSpent(ctx, date, known, list)
				}
				release()
				q.loadOnce.Do(func() { close(q.loaded) })
				pause := 20 * time.Since(began) // a long upgrade must not keep a core busy
				if err != nil && ctx.Err() == nil {
					k.Log.Error().Err(err).Msg("cannot read the usage of this month; until this works, quotas lack what was used before the start")
					q.reread.Store(true)
					pause = time.Minute
				}
				loop.Pause(ctx, pause)
				if q.isBusy.Store(false); q.reread.Load() {
					loop.Signal(k.wake)
				}
			})
		}
	})
}

// correctSpent tells the meter by how much the files differ from what it knew when they were opened.
func (k *Keeper) correctSpent(ctx context.Context, date int32, known book, list []file) error {
	more := book{}
	add := func(tenant string, s meter.Spent) {
		sum := more[tenant]
		sum.Add(s.On(date))
		more[tenant] = sum
	}
	for i := range list {
		from, _ := list[i].times()
		_, err := k.folder.read(&list[i], func(p payer, c *meter.Counts) {
			if use := meter.UseOf(c); p.tenant != "" {
				add(p.tenant, meter.Spent{Date: meter.DateOf(from), Day: use, Month: use})
			}
		})
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
	}
	for tenant, s := range known {
		add(tenant, s.Negative())
	}
	for tenant, s := range more {
		k.Meter.AddSpent(tenant, s, true)
	}
	return nil
}

// tellNextProcess lets the process that has replaced this one know that there is more usage in the folder.
func (k *Keeper) tellNextProcess() {
	k.writing.Lock()
	tell := k.written && k.Replaced.Err() != nil
	k.written = k.written && !tell
	k.writing.Unlock()
	if tell {
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		defer cancel()
		k.Peers.AskProcesses(ctx, true, askReread, nil)
	}
}

func (k *Keeper) noteOtherWriter(ctx context.Context, _ []byte) ([]byte, error) {
	k.Peers.AskProcesses(ctx, true, askReread, nil) // this one may have been replaced, too
	k.quotas.reread.Store(true)
	loop.Signal(k.wake)
	return nil, nil
}

// answerSpent returns the book of the tenants with recent requests; with a question that is not empty, of all.
func (k *Keeper) answerSpent(_ context.Context, all []byte) ([]byte, error) {
	if !k.quotas.on.Load() {
		return nil, nil
	}
	b := book{}
	if len(all) > 0 {
		k.Meter.EachSpent(func(tenant string, s meter.Spent) { b[tenant] = s })
	}
	k.quotas.mu.Lock()
	k.Meter.RecentlySpent(func(tenant string, s meter.Spent) { k.quotas.recent[0][tenant] = s })
	for _, recent := range slices.Backward(k.quotas.recent[:]) {
		maps.Copy(b, recent)
	}
	k.quotas.mu.Unlock()
	return b.encode(), nil
}

// peerBook is what is known of a peer.
type peerBook struct {
	spent     book
	connected bool
	changed   bool // since it was saved
	savedAt   time.Time
}

// keepPeersSpent asks the peers what their tenants have spent, and remembers which peers there were.
func (k *Keeper) keepPeersSpent(ctx context.Context) {
	q := &k.quotas
	var askedAll time.Time
	defer func() { k.savePeers(true) }()
	for round, pause := 0, time.Duration(0); round == 0 || loop.Pause(ctx, pause); round++ {
		var question []byte
		on := q.on.Load()
		pause = spentEvery
		if q.beginRound(); on && time.Since(askedAll) >= allSpentEvery {
			question, askedAll = []byte{1}, time.Now()
		}
		if k.Replaced.Err() != nil || !on && round%5 != 1 { // without quotas, it only matters who is there
			continue
		}
		limited, cancel := context.WithTimeout(ctx, askTimeout)
		for _, a := range k.ask(limited, askSpent, question) {
			p := k.peer(a.Node)
			spent, ok := decodeBook(a.Body)
			if ok = ok && a.Err == nil; ok && on {
				k.raise(p, spent)
			}
			if ok != p.connected {
				p.connected, p.savedAt = ok, time.Time{}
				if ok && on && question == nil {
					askedAll, pause = time.Time{}, time.Millisecond
				}
			}
		}
		cancel()
		k.savePeers(false)
	}
}

// beginRound forgets the oldest of the recent tenants.
func (q *quotaState) beginRound() {
	q.mu.Lock()
	defer q.mu.Unlock()
	copy(q.recent[1:], q.recent[:])
	q.recent[0] = book{}
}

func (k *Keeper) peer(node string) *peerBook {
	if k.quotas.peers[node] == nil {
		k.quotas.peers[node] = &peerBook{spent: book{}}
	}
	return k.quotas.peers[node]
}

// raise takes over the numbers of a peer that are greater than those before. So their order does not matter, nor
// whether the peer has read its folder yet.
func (k *Keeper) raise(p *peerBook, reported book) {
	date := k.Meter.Date()
	for tenant, s := range reported {
		if s.Date > date {
			continue // its day has begun earlier; it reports this again
		}
		before, s := p.spent[tenant].On(date), s.On(date)
		for i := range s.Day {
			s.Day[i], s.Month[i] = max(s.Day[i], before.Day[i]), max(s.Month[i], before.Month[i])
		}
		if s != before {
			p.spent[tenant], p.changed = s, true
			s.Add(before.Negative())
			k.Meter.AddSpent(tenant, s, false)
		}
	}
}

func (k *Keeper) peerPath(node string) string {
	return filepath.Join(k.StateDir, Folder, peersFolder, url.PathEscape(node)+".spent")
}

// savePeers saves the books about once a minute, and when a peer has come or gone. A changed one is saved sooner, the
// smaller it is, so that a restart or an upgrade begins with it.
func (k *Keeper) savePeers(all bool) {
	k.mu.Lock()
	saves := k.savesLocked() && k.Replaced.Err() == nil
	k.mu.Unlock()
	date := k.Meter.Date()
	for node, p := range k.quotas.peers {
		every := allSpentEvery
		if p.changed {
			every = min(spentEvery+time.Duration(len(p.spent))*time.Millisecond, every)
		}
		if !p.connected && !p.changed || !all && time.Since(p.savedAt) < every {
			continue
		}
		maps.DeleteFunc(p.spent, func(_ string, s meter.Spent) bool { return s.On(date).Month == meter.Use{} })
		if p.savedAt = time.Now(); saves && (p.changed || os.Chtimes(k.peerPath(node), p.savedAt, p.savedAt) != nil) {
			p.changed = files.CreateFolder(k.folder.path) != nil || files.ReplaceCopy(k.peerPath(node), 0o640, peerMark+string(p.spent.encode())) != nil // keepFiles reports a full disk
		}
	}
}

// seenPeers returns when each peer was last seen, by node.
func (k *Keeper) seenPeers() map[string]time.Time {
	seen := map[string]time.Time{}
	entries, _ := os.ReadDir(filepath.Dir(k.peerPath(""))) // there are none without peers
	for _, e := range entries {
		name, isPeer := strings.CutSuffix(e.Name(), ".spent")
		node, err1 := url.PathUnescape(name)
		if info, err2 := e.Info(); isPeer && err1 == nil && err2 == nil && k.StateDir != "" {
			seen[node] = info.ModTime()
		}
	}
	return seen
}

// restorePeers reads what peers had reported before the start. They may not be there now.
func (k *Keeper) restorePeers() {
	for node := range k.seenPeers() {
		text, err := files.ReadMax(k.peerPath(node), 1<<30)
		rest, marked := strings.CutPrefix(string(text), peerMark)
		spent, ok := decodeBook([]byte(rest))
		if err == nil && (!marked || !ok) {
			err = fmt.Errorf("%q is damaged", k.peerPath(node))
		}
		if err != nil {
			k.Log.Warn().Err(err).Msg("cannot read what tenants have used on a peer; quotas lack this until the peer is connected")
			continue
		}
		p := k.peer(node)
		k.raise(p, spent)
		p.changed = false
	}
}
