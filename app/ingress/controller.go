package ingress

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/rs/zerolog"

	"jetway/app/certificate"
	"jetway/balancer"
	"jetway/discovery"
	"jetway/internal/kubernetes"
	"jetway/internal/loop"
	"jetway/proxy"
	"jetway/proxy/filter"
)

const (
	// A change is used when no other one came for quietTime, and after burstTime at the latest. Then the next one waits
	// twice as long as that took, or burstTime.
	quietTime = time.Millisecond
	pollTime  = 10 * time.Millisecond
	burstTime = 100 * time.Millisecond
	// lazyTime is the interval for what is not urgent: a status that has changed, ports that were in use.
	lazyTime     = 2 * time.Second
	saveInterval = 5 * time.Second
	// How long a start waits for the first list of objects: if there are saved ones, and if only the configuration has routes.
	waitWithSaved, waitWithFile = 3 * time.Second, 30 * time.Second
	warningsMax                 = 10
	// From manyHosts on, routes are most of the heap. It need not double then before the garbage is collected.
	// That costs a change 6 to 20 % more CPU time, see BenchmarkChange.
	manyHosts, gcPercent = 2000, 40
)

// Options connect a Controller with the load balancer.
type Options struct {
	Router   *balancer.Router
	Server   *proxy.Server
	Filters  *filter.Set                          // only for these routes
	AddKeys  func([]balancer.ClusterConfig) error // gives clusters the keys for their cookies
	Leads    func() bool                          // this load balancer writes the status
	OwnsDisk func() bool                          // it may write to StateDir
	StateDir string                               // empty: nothing is saved
	Log      zerolog.Logger
}

// Controller keeps the routes of a load balancer in step with Kubernetes. A nil Controller has none.
type Controller struct {
	Options
	Connector kubernetes.Connector

	settings    Settings
	namespace   string
	placeholder *tls.Certificate
	store       *store
	writer      writer
	names       *externalNames
	counts      balancer.SourceCounts
	base        atomic.Pointer[Base]
	current     atomic.Pointer[translation] // nil: there are no objects yet
	listed      atomic.Bool                 // they are from the API server
	problem     atomic.Pointer[error]       // why the latest ones are not in use; nil: they are

	// Only one goroutine at a time uses these.
	unbound     map[string]error
	isBehind    bool // the status of objects has changed since the last translation
	savesMemory bool
}

// New returns a Controller without routes.
func New(settings Settings, base *Base, o Options) *Controller {
	access, _ := settings.Access.InPod() // the watches report the error
	c := &Controller{Options: o, settings: settings, namespace: access.Namespace, names: newExternalNames(), store: newStore(&settings, access.Namespace)}
	c.Connector.Access = settings.Access
	c.writer.leads, c.writer.changed = o.Leads, make(chan struct{}, 1)
	c.placeholder, _ = certificate.SelfSigned(&x509.Certificate{Subject: pkix.Name{CommonName: "Jetway has no certificate for this host"}}) // nil after an error
	c.base.Store(base)
	return c
}

// SetBase makes all routes again, after a reload or with other keys for cookies.
func (c *Controller) SetBase(base *Base) {
	if c == nil {
		return
	}
	other := *base
	c.base.Store(&other)
	loop.Signal(c.store.changed)
}

// Restore uses the objects of the previous process. Call it before the listeners are opened.
func (c *Controller) Restore() {
	if c == nil || c.StateDir == "" {
		return
	}
	if o, err := restore(c.StateDir, time.Now()); err != nil {
		c.Log.Warn().Err(err).Msg("cannot read the saved routes of Kubernetes; starting without them")
	} else if o != nil {
		c.use(o)
	}
}

// Await waits until there are routes, or until it is better to start without the latest ones. A load balancer without any
// would only respond with 404, so it never becomes ready.
func (c *Controller) Await(ctx context.Context) {
	for began := time.Now(); c != nil && !c.listed.Load() && loop.Pause(ctx, pollTime); {
		if waited := time.Since(began); waited > waitWithSaved && c.current.Load() != nil || waited > waitWithFile && len(c.base.Load().Services) > 0 {
			return
		}
	}
}

// Run follows the objects until ctx ends.
func (c *Controller) Run(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() { c.store.run(ctx, &c.Connector, c.Log) })
	all.Go(func() { c.writer.run(ctx, &c.Connector) })
	all.Go(func() { c.keepSaved(ctx) })
	if c.settings.ExternalNames {
		all.Go(func() { c.names.run(ctx, c.store.changed) })
	}
	all.Go(func() {
		for loop.Pause(ctx, lazyTime) {
			loop.Signal(c.store.changed)
		}
	})
	var usedAt time.Time
	problem := ""
	return loop.RunThroughPanics(ctx, c.Log, "routes of Kubernetes", func(ctx context.Context) error {
		loop.Debounce(ctx, c.store.changed, quietTime, burstTime, func() {
			if began := time.Now(); c.update(began.Sub(usedAt) > lazyTime) {
				usedAt = time.Now()
				c.saveMemory()
				loop.Pause(ctx, min(2*usedAt.Sub(began), burstTime))
			}
			if err := c.store.problem(); err == nil {
				problem = ""
			} else if problem == "" {
				problem = err.Error()
				c.Log.Warn().Err(err).Msg("cannot watch the routes in Kubernetes; still using the last ones, if there are any")
			}
		})
		return nil
	})
}

// saveMemory lowers GOGC for the rest of the process, unless the operator has set it.
func (c *Controller) saveMemory() {
	if t := c.current.Load(); t != nil && len(t.hostList) >= manyHosts && !c.savesMemory && os.Getenv("GOGC") == "" {
		c.savesMemory = true
		debug.SetGCPercent(gcPercent)
	}
}

// update uses the latest objects if something that matters has changed, and reports whether it has.
func (c *Controller) update(lazy bool) bool {
	changes, last := c.store.takeChanges(), c.current.Load()
	c.isBehind = c.isBehind || changes.status
	checkStatus := c.isBehind && c.Leads() && !c.writer.busy.Load() // most changes are its own writes
	checkStatus = checkStatus || c.isBehind && last != nil && len(last.losses) > 0 && !c.Leads()
	// If a port has just been opened, the last translation still lacks its routes.
	needed := last == nil || last.base != c.base.Load() || last.resolved != c.names.found.Load() || lazy && (checkStatus || len(c.unbound)+len(last.unbound) > 0 || c.problem.Load() != nil)
	matters := needed || changes.spec || !c.listed.Load()
	if !matters && (changes.named == nil || !slices.ContainsFunc(last.wanted, func(name lookup) bool { return changes.named[name] })) {
		return false
	}
	c.writer.turn.Lock()
	defer c.writer.turn.Unlock()
	o := c.store.snapshot()
	if o == nil {
		if last != nil && needed {
			c.use(last.objects)
		}
		return needed
	}
	c.isBehind = false
	c.writer.set(c.use(o).writes)
	c.listed.Store(true)
	return true
}

// use translates objects and puts the result into effect.
func (c *Controller) use(o *objects) *translation {
	in := input{objects: o, settings: &c.settings, base: c.base.Load(), namespace: c.namespace, unbound: c.unbound, placeholder: c.placeholder,
		counts: &c.counts, resolved: c.names.found.Load(), now: time.Now().UTC().Format(time.RFC3339)}
	for _, network := range discovery.LocalNetworks() {
		if network.Addr().IsGlobalUnicast() { // others come and go with pods
			in.ownIPs = append(in.ownIPs, network.Addr())
		}
	}
	in.ownIPs = append(in.ownIPs, netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	last := c.current.Load()
	if last != nil && last.base == in.base && slices.Equal(last.ownIPs, in.ownIPs) {
		in.knownBackends = last.backends
	}
	if last != nil {
		in.knownDialect, in.knownInternal, in.lastHosts, in.lastWrites = last.dialect, last.internal, len(last.hostList), len(last.writes)
		in.knownIngresses, in.knownPublished = last.Ingresses, last.published
	}
	t := translate(in)
	c.names.want(t.externalNames)
	if err := c.apply(cmp.Or(last, new(translation)), t); err != nil {
		if c.problem.Swap(&err) == nil {
			c.Log.Error().Err(err).Msg("cannot use the latest routes of Kubernetes; still using the previous ones")
		}
		return &translation{}
	}
	t.reportRefused(t)
	if !maps.EqualFunc(in.unbound, c.unbound, func(a, b error) bool { return a.Error() == b.Error() }) {
		in.unbound, in.knownBackends, in.knownDialect = c.unbound, t.backends, t.dialect
		again := translate(in)
		again.reportRefused(t)
		t.writes, t.problems = again.writes, again.problems
	}
	c.logNews(last, t)
	c.problem.Store(nil)
	c.current.Store(t)
	return t
}

// logNews logs the first problems that the last translation did not have.
func (c *Controller) logNews(last, t *translation) {
	known := map[string]bool{}
	if last != nil {
		for _, p := range last.problems {
			known[p] = true
		}
	}
	logged := 0
	for _, p := range t.problems {
		if !known[p] && logged < warningsMax {
			known[p], logged = true, logged+1
			c.Log.Warn().Str("problem", p).Msg("an object in Kubernetes has a problem; the others are not affected")
		}
	}
}

// keepSaved saves the objects in use at intervals, and when ctx ends.
func (c *Controller) keepSaved(ctx context.Context) {
	var last weak.Pointer[translation]
	var lastAt, rightAt time.Time
	failed := false
	for running := c.StateDir != ""; running; {
		running = loop.Pause(ctx, saveInterval)
		if rightAt.IsZero() || c.store.isCurrent() {
			rightAt = time.Now().Truncate(time.Hour)
		}
		t := c.current.Load()
		if t == nil || !c.listed.Load() || t == last.Value() && rightAt.Equal(lastAt) || !c.OwnsDisk() {
			continue
		}
		err := save(c.StateDir, t.inUse(), rightAt)
		if err == nil {
			last, lastAt = weak.Make(t), rightAt
		} else if !failed {
			c.Log.Warn().Err(err).Msg("cannot save the routes of Kubernetes; if Jetway restarts while the API server is down, it has none")
		}
		failed = err != nil
	}
}

// Warnings returns the problems that an operator should solve.
func (c *Controller) Warnings() (lines []string) {
	if c == nil {
		return nil
	}
	t := c.current.Load()
	if err := c.store.problem(); err != nil && t != nil {
		lines = append(lines, fmt.Sprintf("cannot watch the routes in Kubernetes; using the last ones: %v", err))
	} else if err != nil {
		lines = append(lines, fmt.Sprintf("there are no routes from Kubernetes: %v", err))
	}
	if err := c.problem.Load(); err != nil {
		lines = append(lines, fmt.Sprintf("cannot use the latest routes of Kubernetes: %v", *err))
	}
	if err := c.writer.problem.Load(); err != nil {
		lines = append(lines, fmt.Sprintf("cannot write the status of objects in Kubernetes: %v", *err))
	}
	if t == nil {
		return lines
	}
	lines = append(lines, t.problems[:min(len(t.problems), warningsMax)]...)
	if more := len(t.problems) - warningsMax; more > 0 {
		lines = append(lines, fmt.Sprintf("objects in Kubernetes have %d more problems; see their status and events", more))
	}
	return lines
}
