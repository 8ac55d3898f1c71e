package autoscale

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/autoscale/driver"
	"jetway/balancer"
)

// rig is a Scaler in virtual time with simulated members. Its driver can fail
// in several ways.
type rig struct {
	sizes sizeOrders
	*world
	t        *testing.T
	asked    atomic.Int64 // requests in flight
	settings Settings
	dir      string
	peers    Coordinator
	max      int

	ownsState func() bool // see Options

	fleet   Fleet               // nil: the rig itself
	driver  driver.Driver       // nil: the rig itself
	carried map[string][]string // members by order
	// start and stop replace the functions of the driver. They may call those
	// of world.
	start func(ctx context.Context, o driver.Order) ([]string, error)
	stop  func(ctx context.Context, o driver.Order) error
	list  func() (driver.InstanceList, error)

	orders sync.Mutex // guards given and doubt
	given  []driver.Order
	doubt  string
	scaler *Scaler
	ended  chan error
	cancel context.CancelFunc
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, world: &world{unit: 1, boot: 3 * time.Second, begun: time.Now()},
		settings: Settings{Policy: PolicyConcurrency, Min: 1, Max: 10, StartupDelay: time.Minute, DrainTimeout: 30 * time.Second, PeerLoadTTL: time.Minute,
			Concurrency: ConcurrencyConfig{Target: 10, StableWindow: 10 * time.Second, PanicWindow: time.Second, ScaleDownDelay: 20 * time.Second},
			Driver:      driver.Config{Exec: &driver.ExecConfig{}}}}
	r.tr = &trace{at: func(time.Duration) float64 { return float64(r.asked.Load()) }}
	return r
}

func (r *rig) Start(ctx context.Context, o driver.Order) ([]string, error) {
	r.note(o)
	if r.start != nil {
		return r.start(ctx, o)
	}
	r.orders.Lock()
	defer r.orders.Unlock()
	if names := r.carried[o.ID]; names != nil {
		return names, nil // the same ID means the same order
	}
	names, err := r.world.Start(ctx, o)
	if r.carried == nil {
		r.carried = map[string][]string{}
	}
	r.carried[o.ID] = names
	return names, err
}

func (r *rig) Stop(ctx context.Context, o driver.Order) error {
	r.note(o)
	if r.stop != nil {
		return r.stop(ctx, o)
	}
	return r.world.Stop(ctx, o)
}

func (r *rig) note(o driver.Order) {
	r.orders.Lock()
	defer r.orders.Unlock()
	r.given = append(r.given, o)
}

func (r *rig) List(ctx context.Context, _ balancer.ClusterID) (driver.InstanceList, error) {
	if r.list != nil {
		return r.list()
	}
	return driver.InstanceList{}, driver.ErrNoList
}

func (r *rig) Problem() string {
	r.orders.Lock()
	defer r.orders.Unlock()
	return r.doubt
}

func (r *rig) say(doubt string) {
	r.orders.Lock()
	defer r.orders.Unlock()
	r.doubt = doubt
}

// run starts a Scaler, as a new process does.
func (r *rig) run() {
	r.t.Helper()
	var err error
	r.scaler, err = New(Config{StateDir: r.dir, MaxMembers: r.max, Clusters: []ClusterConfig{{simKey, r.settings}}},
		Options{Fleet: cmp.Or[Fleet](r.fleet, r), Sizes: &r.sizes, Coordinator: r.peers, OwnsState: r.ownsState, Log: zerolog.Nop(), NewDriver: func(driver.Config) (driver.Driver, error) { return cmp.Or[driver.Driver](r.driver, r), nil }})
	if err != nil {
		r.t.Fatal(err)
	}
	if p, ok := r.peers.(relayPeer); ok {
		p.join(r.scaler)
	}
	var ctx context.Context
	ctx, r.cancel = context.WithCancel(context.Background())
	scaler, ended := r.scaler, make(chan error, 1)
	r.ended = ended
	go func() { ended <- scaler.Run(ctx) }()
}

func (r *rig) end() {
	r.cancel()
	<-r.ended
}

// after waits, and then returns the number of members in each state.
func (r *rig) after(d time.Duration) string {
	time.Sleep(d)
	r.mu.Lock()
	defer r.mu.Unlock()
	n := map[string]int{}
	for _, m := range r.members {
		n[m.State]++
	}
	return fmt.Sprintf("%d up, %d draining", n["up"], n["draining"])
}

func (r *rig) want(got, want string) {
	r.t.Helper()
	if got != want {
		for _, d := range slices.Backward(r.scaler.Decisions()) {
			r.t.Logf("%s %s: want %d of %d+%d, %s; %s", d.Time.Format(time.TimeOnly), d.Result, d.Desired, d.Ready, d.Booting, d.Formula, d.Reason)
		}
		r.t.Fatalf("%s, want %s", got, want)
	}
}

func (r *rig) starts() (ids []string) {
	r.orders.Lock()
	defer r.orders.Unlock()
	for _, o := range r.given {
		if o.Action == driver.ActionStart {
			ids = append(ids, fmt.Sprintf("%s x%d", o.ID[strings.LastIndexByte(o.ID, '/')+1:], o.Count))
		}
	}
	return ids
}

func inRig(t *testing.T, f func(r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		defer func() { r.end() }()
		f(r)
	})
}

// sizeOrders has the last order for the only cluster.
type sizeOrders struct {
	mu     sync.Mutex
	size   *int
	number int64
}

func (o *sizeOrders) SizeOrder(string) (*int, int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.size, o.number
}

func (o *sizeOrders) set(size *int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.size, o.number = size, o.number+1
}

// scale gives an order as an operator does; nil: release.
func (r *rig) scale(size *int) error {
	err := r.scaler.CheckSize(simKey, size)
	if err == nil {
		r.sizes.set(size)
		r.scaler.FollowSizes()
	}
	return err
}
