package filter

import (
	"context"
	"hash/maphash"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/internal/metrics"
	"jetway/tenant/proof"
)

// Set has the filters of a load balancer, from reload to reload.
type Set struct {
	*common
	current  atomic.Pointer[Chains]
	changed  chan struct{} // capacity 1: current is another one
	isBeside bool
}

// common is what a Set shares with those Beside it.
type common struct {
	log     zerolog.Logger
	members Members
	seed    maphash.Seed

	Issuers                 *proof.Issuers // of tokens
	passwordGate, tokenGate *proof.Gate

	mu       sync.Mutex          // guards counters
	counters map[string]*counter // by name
}

type counter struct {
	help  string
	value atomic.Uint64
}

// NewSet returns a Set without filters.
func NewSet(log zerolog.Logger) *Set {
	s := &Set{changed: make(chan struct{}, 1), common: &common{log: log, seed: maphash.MakeSeed(), counters: map[string]*counter{}}}
	s.Issuers, s.passwordGate, s.tokenGate = proof.NewIssuers(log), proof.NewGate(2, 60), proof.NewGate(20, 200)
	s.current.Store(s.Prepare(nil))
	return s
}

// Prepare begins the filters of another configuration. They read their files with readFile.
func (s *Set) Prepare(readFile func(path string) ([]byte, error)) *Chains {
	return &Chains{set: s, readFile: readFile, instances: map[string][]*instance{}, byFirstRule: map[*Rule]*instance{}, byPointer: map[Settings]*instance{},
		clusters: map[balancer.ClusterID]balancer.Filters{}}
}

// Current returns the filters in use.
func (s *Set) Current() *Chains { return s.current.Load() }

// Commit notes that these filters are in use now.
func (s *Set) Commit(next *Chains) {
	s.current.Store(next)
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// FollowUsers ends the passwords and the keys of tokens that are no longer in the files of the filters in use, so that a reload
// that is refused keeps nobody in. It adds no user or key. Only one call can run at a time.
func (s *Set) FollowUsers() {
	c := s.Current()
	for f := range c.all() {
		if f.followUsers != nil {
			f.followUsers(c.readFile)
		}
	}
}

// Run does the background work of the filters in use, until ctx ends.
func (s *Set) Run(ctx context.Context) error {
	var work sync.WaitGroup
	defer work.Wait()
	if !s.isBeside {
		work.Go(func() { s.Issuers.Run(ctx) })
	}
	running := map[*instance]context.CancelFunc{}
	for {
		inUse := s.Current().all()
		for f, stop := range running {
			if !inUse[f] {
				stop()
				delete(running, f)
			}
		}
		for f := range inUse {
			if f.Run != nil && running[f] == nil {
				own, stop := context.WithCancel(ctx)
				running[f] = stop
				work.Go(func() { f.run(own) })
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-s.changed:
		}
	}
}

func (f *instance) run(ctx context.Context) {
	defer func() {
		if p := recover(); p != nil {
			f.env.Log.Error().Interface("panic", p).Bytes("stack", debug.Stack()).Msg("the background work of a filter has ended in a panic")
		}
	}()
	f.Run(ctx)
}

// Describe implements metrics.Collector, for the counters of Env.Counter.
func (s *Set) Describe() []metrics.Description { return s.collector().Describe() }

// AppendTo implements metrics.Collector.
func (s *Set) AppendTo(text []byte, f metrics.Filter) []byte {
	return s.collector().AppendTo(text, f)
}

func (s *Set) collector() metrics.Collector {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []metrics.Metric[*Set]
	for _, name := range slices.Sorted(maps.Keys(s.counters)) {
		c := s.counters[name]
		list = append(list, metrics.Counter(name, c.help, func(*Set) uint64 { return c.value.Load() }))
	}
	return metrics.New(func() *Set { return s }, list...)
}
