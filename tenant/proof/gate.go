package proof

import (
	"errors"
	"hash/maphash"
	"net/netip"
	"runtime"
	"sync/atomic"
	"time"

	"jetway/internal/connlimit"
)

// The errors of Gate.Check.
var (
	ErrTooManyFailures = errors.New("too many checks of this client have failed")
	ErrBusy            = errors.New("too many checks are waiting")
)

// Gate limits the processor time for checks of new credentials. Each client address may fail only at a certain rate.
// All addresses that have failed recently share one processor, so the others do not wait behind them.
type Gate struct {
	step, window int64
	seed         maphash.Seed
	// due has theoretical times of arrival, as in admission.Admission. An address has two entries, and the lower one
	// counts, because another address can use one of them.
	due            [1 << 14]atomic.Int64
	clean, suspect chan struct{}
}

const (
	suspectFor = time.Minute
	gateWait   = 5 * time.Second
)

// NewGate returns a Gate that allows each address so many failures per second, and burst of them after a pause.
func NewGate(perSecond, burst int64) *Gate {
	step := int64(time.Second) / perSecond
	return &Gate{step: step, window: step * burst, seed: maphash.MakeSeed(),
		clean: make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)), suspect: make(chan struct{}, 1)}
}

// Client returns the hash of an address. For IPv6 only its network counts.
func (g *Gate) Client(addr netip.Addr) uint64 {
	return maphash.Comparable(g.seed, connlimit.SourceOf(addr).Addr().As16())
}

// Check calls check when it is the client's turn, and returns its result.
func (g *Gate) Check(client uint64, check func() bool) (bool, error) {
	lane, ahead := g.clean, g.ahead(client)
	if ahead >= g.window {
		return false, ErrTooManyFailures
	} else if ahead > -int64(suspectFor) {
		lane = g.suspect
	}
	timeout := time.NewTimer(gateWait)
	defer timeout.Stop()
	select {
	case lane <- struct{}{}:
	case <-timeout.C:
		return false, ErrBusy
	}
	if lane == g.clean && g.ahead(client) > -int64(suspectFor) { // it has failed while this check waited
		<-lane
		return g.Check(client, check)
	}
	defer func() { <-lane }()
	if g.ahead(client) >= g.window {
		return false, ErrTooManyFailures
	}
	if check() {
		return true, nil
	}
	next := time.Now().UnixNano() + max(g.ahead(client), 0) + g.step
	for _, due := range g.entries(client) {
		due.Store(max(due.Load(), next))
	}
	return false, nil
}

// Predict is Check for explain: a failure does not count for the client. All callers together get the rate of one address, and wait
// for it, so this is no faster way to guess.
func (g *Gate) Predict(client uint64, check func() bool) (bool, error) {
	if g.ahead(client) >= g.window {
		return false, ErrTooManyFailures
	}
	all := maphash.String(g.seed, "explain")
	for by := time.Now().Add(gateWait); time.Now().Before(by); time.Sleep(time.Duration(g.step) / 4) {
		if ok, err := g.Check(all, check); err != ErrTooManyFailures {
			return ok, err
		}
	}
	return false, ErrBusy
}

func (g *Gate) entries(client uint64) [2]*atomic.Int64 {
	return [2]*atomic.Int64{&g.due[client%uint64(len(g.due))], &g.due[client>>32%uint64(len(g.due))]}
}

// ahead returns by how much the failures of a client are ahead of their rate.
func (g *Gate) ahead(client uint64) int64 {
	due, now := g.entries(client), time.Now().UnixNano()
	for _, d := range due {
		if d.Load() > now+g.window+int64(time.Minute) { // the clock was set back
			d.Store(now)
		}
	}
	return min(due[0].Load(), due[1].Load()) - now
}
