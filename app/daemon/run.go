// Package daemon is one running load balancer. It creates all parts from a
// configuration, connects them, and starts and stops them.
//
// run.go creates a load balancer, and components.go starts and stops its parts.
// reload.go changes the configuration while it runs. For the next run, identity.go
// writes the node ID to state_dir, and laststart.go a copy of the configuration.
package daemon

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/admin"
	"jetway/app/autoscale"
	"jetway/app/certificate"
	"jetway/app/config"
	"jetway/app/hosts"
	"jetway/app/ingress"
	"jetway/app/release"
	"jetway/app/standby"
	"jetway/app/traffic"
	"jetway/app/usage"
	"jetway/app/webhook"
	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/gossip"
	"jetway/discovery/probe"
	"jetway/internal/compat"
	"jetway/internal/files"
	"jetway/internal/loop"
	"jetway/internal/problem"
	"jetway/internal/systemd"
	"jetway/proxy"
	"jetway/proxy/filter"
	"jetway/proxy/trace"
)

// ErrLogged says that the load balancer has stopped with an error, which is in the
// log.
var ErrLogged = errors.New("jetway stopped with an error; see the log")

// Run runs a load balancer with this configuration file until ctx ends or an operator
// stops it.
func Run(ctx context.Context, file string, logging *Logging) (err error) {
	earlyHangup := make(chan os.Signal, 1) // reading the files can take seconds, and SIGHUP would end the process
	signal.Notify(earlyHangup, syscall.SIGHUP)
	log := logging.logger()
	program := findProgram()
	guard := connectGuard()
	before, inherited, err := connectPredecessor(guard)
	defer func() { before.fail(err) }()
	if err != nil {
		return err
	}
	files := files.NewWatcher()
	files.RecordBeforeLoad([]string{file})
	cfg, problem, err := before.loadConfig(file)
	if err != nil {
		return err
	}
	logging.release = cfg.Compatibility
	if problem != nil {
		message := "restarted after a crash or reboot with a changed configuration; still using the previous one; check the file, then run jetway reload"
		if errors.Is(problem, errEndsOrders) {
			message = "the changed configuration would end orders; still using the previous one; follow the advice, then run jetway reload"
		}
		log.Error().Str("file", file).Strs("problems", strings.Split(problem.Error(), "\n")).Msg(message)
		files.SetOutdated(file) // the reloader tries it again and reports the problem
	}
	if err := compat.CheckStored(cfg.StateDir); err != nil {
		return err
	}
	self := identity{before: before, stateDir: cfg.StateDir}
	lock, err := before.lockStateDir(cfg.StateDir)
	if err != nil {
		if errors.Is(err, errStateInUse) { // else it may be read-only, and its orders still count
			self.stateDir = ""
		}
		log.Warn().Err(err).Msg("running without saved state; a restart forgets members, sessions and keys")
		cfg.DisableStateDir()
	} else {
		defer lock.Close()
	}
	if err := compat.MigrateTenants(cfg.Tenants.Directory.TenantsFile); err != nil {
		log.Warn().Err(err).Msg("cannot migrate the embedded directory to a tenants file; reading its database instead")
	}
	self.node = before.nodeName(cfg.Name, self.stateDir)
	lb, err := newLoadBalancer(cfg, self, files, log, logging)
	logWarnings(cfg, log) // with those of the tenants file
	if err != nil {
		return err
	}
	lb.program, lb.guard, lb.stateLock = program, guard, lock
	if lb.manager, err = systemd.Connect(inherited); err != nil {
		log.Warn().Err(err).Msg("cannot connect to systemd")
	}
	lb.useSockets()
	ctx, stop := UntilSignal(ctx, log, lb.reloader.hangup)
	defer stop()
	if len(earlyHangup) > 0 {
		loop.Signal(lb.reloader.hangup)
	}
	defer context.AfterFunc(lb.replaced, func() { lb.passOn(ctx) })()
	if err = lb.run(guard.untilStop(ctx, log)); err != nil {
		before.fail(err)
		log.Error().Err(err).Msg("stopped with an error") // in the log, like everything else
	}
	if lb.manager.IsConnected() { // when the main process has ended, systemd sends a second SIGTERM to all others, which would end them at once
		lb.outlivePredecessor()
	}
	switch replaced := lb.replaced.Err() != nil; {
	case replaced && lb.follower != nil: // also after an error, such as a request that took too long
		log.Info().Int("pid", os.Getpid()).Msg("upgrade: the old process has no clients any more; it waits for the new one, because its parent knows only this one")
		lb.next.endMessages()
		lock.Close() // the new process has its own copy, if it uses the same folder
		debug.FreeOSMemory()
		if lb.follower.AwaitEnd() != 0 {
			return ErrLogged
		}
	case err != nil:
		return ErrLogged
	case replaced:
		log.Info().Int("pid", os.Getpid()).Msg("upgrade: the old process has ended")
	default:
		log.Info().Msg("stopped")
	}
	return nil
}

// loadBalancer is a load balancer with all its components.
type loadBalancer struct {
	log          zerolog.Logger
	logging      *Logging
	started      time.Time
	node         string
	stateDir     string                 // see identity
	ownAddress   atomic.Pointer[string] // the one in standby.peers that leads here; nil: not known
	router       *balancer.Router
	server       *proxy.Server
	filters      *filter.Set
	releases     *release.Keeper
	tracer       *trace.Tracer
	credentials  credentialStorage
	orders       *orderKeeper
	pods         podKeeper
	members      *discovery.Membership
	gossip       *gossip.Gossip // nil: not configured
	admin        *admin.Server
	traffic      *traffic.Meter
	usage        *usage.Keeper
	database     databaseComponent
	webhooks     *webhook.Queue
	prober       *probe.Prober
	reloader     *reloader
	tenants      *tenantComponent
	mesh         *standby.Mesh
	replication  *replication // nil: no standby section
	manager      *systemd.Manager
	sessions     *sessionStorage
	scaler       *autoscale.Scaler
	certificates *certificate.Manager
	hosts        *hosts.Watcher
	ingress      *ingress.Controller // nil: not configured
	parts        []component         // see components
	panicked     sync.Map            // the names of components that ended in a panic
	*succession

	membersKnown chan struct{} // closed when the first list of members is complete
	ready        atomic.Bool
	draining     atomic.Bool
}

// identity says which load balancer a process is.
type identity struct {
	node     string       // name in the gossip pool
	before   *predecessor // the process that it replaces; nil: none
	stateDir string       // that has its orders, even if it cannot write there
}

// newLoadBalancer creates and connects all components. It starts nothing, opens no
// port and writes no file.
func newLoadBalancer(cfg *config.Config, self identity, files *files.Watcher, log zerolog.Logger, logging *Logging) (*loadBalancer, error) {
	node := self.node
	lb := &loadBalancer{log: log, logging: logging, started: time.Now(), node: node, stateDir: self.stateDir, membersKnown: make(chan struct{}), reloader: newReloader(cfg, files, log), succession: newSuccession(self.before)}
	logging.hideSecrets(cfg)
	lb.tenants = newTenants(log)
	lb.newStore(cfg)
	lb.tenants.newHostOwners(lb.orders.Store, lb.orders.site)
	directory, err := lb.tenants.prepare(cfg)
	if err != nil {
		return nil, err
	}
	routing, err := lb.tenants.routingConfig(cfg, directory)
	if err != nil {
		return nil, err
	}
	lb.filters = filter.NewSet(log)
	chains, err := cfg.NewFilters(lb.filters)
	if err != nil {
		return nil, err
	}
	chains.Fill(&routing)
	lb.filters.Commit(chains)
	if lb.sessions, err = newSessions(cfg, node, log); err != nil {
		return nil, err
	}
	if self.before != nil {
		lb.sessions.secret = self.before.CookieKey
	}
	useKeys, err := lb.sessions.prepare(cfg, &routing)
	if err != nil {
		return nil, err
	}
	useKeys()
	if lb.router, err = balancer.NewRouter(routing, balancer.Options{NewConnPool: proxy.NewPools(log).NewEndpointPool, OnStateChange: logStateChanges(log), OnNewTable: lb.wakeProber, CheckNow: lb.wakeProber, Sessions: lb.sessions.store, Orders: lb.orders.book, IsProcess: lb.isProcess}); err != nil {
		return nil, err
	}
	lb.tenants.router = lb.router
	lb.prober = probe.New(probe.Options{Checks: func() []*balancer.Check { return lb.router.Table().Checks() }, TLS: proxy.MemberTLSConfig, Dial: proxy.DialMemberTCP, BeginHTTP2: proxy.BeginHTTP2, ReadResponse: proxy.ReadResponse}, log)
	lb.tenants.admission = lb.router.Admission()
	directory.followRanges(cfg)
	lb.tenants.commit(directory)
	if lb.server, err = proxy.New(cfg.Proxy, lb.router, log); err != nil {
		return nil, err
	}
	lb.server.UseHTTP3Secret(lb.sessions.currentHTTP3Secret)
	lb.filters.UseMembers(filter.Members{Dial: proxy.DialMemberTCP, TLS: proxy.ServiceTLSConfig})
	lb.newTracer(cfg)
	if err := lb.newMembership(cfg); err != nil {
		return nil, err
	}
	if err := lb.newMesh(cfg); err != nil {
		return nil, err
	}
	if err := lb.newScaler(cfg); err != nil {
		return nil, err
	}
	if err := lb.newCertificates(cfg); err != nil {
		return nil, err
	}
	lb.newIngress(cfg)
	lb.traffic = traffic.NewMeter(lb.router, cfg.Name)
	if err := lb.newWebhooks(cfg); err != nil {
		return nil, err
	}
	lb.newHosts(cfg)
	lb.newUsage(cfg)
	lb.database.lb = lb
	lb.newReleases(cfg)
	lb.shareStates()
	lb.connectOrders()
	lb.pods.lb = lb
	listener := cfg.Admin.Config
	if listener.ConfigFile, err = filepath.Abs(cfg.File); err != nil {
		return nil, err
	}
	if lb.admin, err = admin.New(listener, lb.adminDependencies(cfg), log); err != nil {
		return nil, err
	}
	lb.server.UseAdminHandler(lb.admin.ServeHost)
	lb.parts = lb.components()
	lb.reloader.components, lb.reloader.renewKeys, lb.reloader.tenants = lb.parts, lb.renewCookieKeys, lb.tenants
	lb.reloader.applied, lb.reloader.isAnybodyAway, lb.reloader.isUpgrading = lb.orders.Applied, lb.orders.IsAnybodyAway, lb.upgrading.Load
	return lb, nil
}

// components returns all parts of the load balancer, in the order in which they
// prepare a new configuration and put it into effect.
func (lb *loadBalancer) components() []component {
	list := []component{
		{name: "orders", prepare: func(c *change) (commit, abort func(), err error) {
			return func() { lb.orders.noteTenants(c.directory) }, nil, nil
		}},
		{name: "tenants", stage: stageBackground, run: lb.tenants.Run, metrics: lb.tenantMetrics(),
			warnings: func() []problem.Problem { return lb.tenants.current().warnings() }, prepare: lb.tenants.prepareChange},
		{name: "sessions", stage: stageBackground, run: lb.exclusively(lb.sessions.Run), prepare: func(c *change) (commit, abort func(), err error) {
			commit, err = lb.sessions.prepare(c.next, &c.routing)
			return commit, nil, err
		}},
		{name: "webhooks", stage: stageBackground, run: lb.webhooks.Run, metrics: lb.webhooks.Metrics(), prepare: lb.prepareWebhooks},
		{name: "usage", stage: stageBackground, run: lb.orders.runUsage, metrics: lb.usage.Metrics(lb.tenantSeries), prepare: lb.prepareUsage},
		{name: "database", stage: stageGossip, run: lb.database.run, metrics: lb.database.metrics(), warnings: lb.database.warnings, prepare: lb.database.prepareChange},
		{name: "routes", prepare: lb.prepareRoutes},
		{name: "store", stage: stageBackground, run: lb.orders.runStore, warnings: lb.orders.warnings, prepare: lb.orders.prepareChange},
		{name: "pods", stage: stageBackground, run: lb.pods.Run, warnings: lb.pods.warnings},
		{name: "filters", stage: stageBackground, run: lb.filters.Run, metrics: lb.filters, warnings: coded(problem.Issuer, lb.filters.Issuers.Warnings)},
		{name: "members", stage: stageGossip, run: lb.members.Run, metrics: lb.members.Metrics(config.SourceKinds()),
			warnings: lb.codedWithoutSecrets(problem.Membership, lb.members.Warnings), prepare: lb.prepareMembership},
		{name: "scaling", stage: stageBackground, run: lb.scaler.Run, prepare: func(c *change) (commit, abort func(), err error) {
			commit, err = lb.scaler.Prepare(c.next.Autoscale)
			return commit, nil, err
		}},
		{name: "certificates", stage: stageBackground, run: lb.exclusively(lb.certificates.Run), metrics: lb.certificates.Metrics(),
			warnings: coded(problem.Certificate, lb.certificates.Warnings), prepare: func(c *change) (commit, abort func(), err error) {
				commit, err = lb.certificates.Prepare(c.next.ACME)
				return commit, nil, err
			}},
		{name: "hosts", stage: stageBackground, run: lb.exclusively(lb.hosts.Run), prepare: lb.prepareHosts},
		{name: "admin", stage: stageAdmin, run: lb.exclusively(lb.admin.Run), prepare: func(c *change) (commit, abort func(), err error) {
			commit, err = lb.admin.Prepare(c.next.Admin.Config)
			return commit, nil, err
		}},
		{name: "audit log", stage: stageLogs, run: lb.logging.Run, prepare: func(c *change) (commit, abort func(), err error) {
			return lb.logging.audit.Prepare(c.next.Admin.AuditLog)
		}},
		{name: "listeners", stage: stageTraffic, run: lb.serve, metrics: lb.server.Metrics(),
			warnings: func() []problem.Problem { return lb.server.Warnings(time.Now()) }, prepare: func(c *change) (commit, abort func(), err error) {
				return lb.server.Prepare(c.next.Proxy)
			}},
		{name: "traffic", stage: stageBackground, run: lb.traffic.Run},
		{name: "traces", stage: stageBackground, run: lb.tracer.Run, metrics: lb.tracer.Metrics(), warnings: coded(problem.Traces, lb.tracer.Warnings), prepare: lb.prepareTraces},
		{name: "troubles", stage: stageBackground, run: lb.exclusively(lb.announceTroubles)},
		{name: "readiness", stage: stageBackground, run: lb.becomeReady},
		{name: "checks", stage: stageBackground, run: lb.prober.Run, metrics: lb.prober.Metrics()},
		{name: "reload", stage: stageBackground, run: lb.exclusively(lb.reloader.Run)},
		{name: "logs", stage: stageBackground, run: lb.reopenLogs},
		{name: "memory", stage: stageBackground, run: freeMemory},
		{name: "releases", stage: stageBackground, run: lb.exclusively(lb.releases.Run), metrics: lb.releases.Metrics(), warnings: lb.releases.Warnings},
		{name: "sizes", stage: stageBackground, run: lb.exclusively(lb.keepSizes)},
		{name: "credentials", stage: stageBackground, run: lb.exclusively(lb.keepCredentials), warnings: coded(problem.APIKeys, lb.tenants.revoked.Warnings)},
		{name: "orders", stage: stageBackground, run: lb.exclusively(lb.orders.Run)},
		{name: "shared state", warnings: coded(problem.SharedState, lb.mesh.Warnings)},
		{name: "process", metrics: lb.panicMetrics(), warnings: lb.processWarnings},
	}
	if lb.gossip != nil {
		list = append(list, component{name: "gossip", metrics: lb.gossip.Metrics()}) // "members" runs it
	}
	if lb.replication != nil {
		list = append(list, component{name: "peers", stage: stageBackground, run: lb.exclusively(lb.replication.run), metrics: lb.replication.address.Metrics()},
			component{name: "traffic of peers", metrics: lb.traffic.Metrics()},
			component{name: "ready connections", stage: stageBackground, run: lb.server.KeepMembersConnected},
			component{name: "cache changes", stage: stageBackground, run: lb.sendCacheChanges})
	}
	return append(list, lb.ingressComponents()...)
}

// prepareRoutes prepares the routing table, and the filters and static members with it.
func (lb *loadBalancer) prepareRoutes(c *change) (commit, abort func(), err error) {
	chains, err := c.next.NewFilters(lb.filters)
	if err != nil {
		return nil, nil, err
	}
	chains.Fill(&c.routing)
	apply := func() {
		// Add new members before their domain, and remove old members after their
		// domain. So no request reaches a domain without members.
		lb.members.SetStatic(memberUnion(c.old.AllStaticMembers(), c.next.AllStaticMembers()))
		lb.router.Configure(c.routing)
		lb.filters.Commit(chains)
		lb.members.SetStatic(c.next.AllStaticMembers())
	}
	return func() { lb.releases.Reconfigure(c.next.MemberChecksums(), c.undoes, apply) }, nil, nil
}

// memberUnion returns old plus the members of next that are new.
func memberUnion(old, next []balancer.Member) []balancer.Member {
	all := slices.Clone(old)
	for _, m := range next {
		if !slices.ContainsFunc(old, func(o balancer.Member) bool { return o.Domain == m.Domain && o.ID == m.ID }) {
			all = append(all, m)
		}
	}
	return all
}

// renewCookieKeys sets the cookie keys of all clusters again, because the peers have
// shared other ones.
func (lb *loadBalancer) renewCookieKeys() error {
	cfg := lb.reloader.current.Load()
	routing, err := lb.tenants.routingConfig(cfg, lb.tenants.current())
	if err != nil {
		return err
	}
	useKeys, err := lb.sessions.prepare(cfg, &routing)
	if err != nil {
		return err
	}
	useKeys()
	lb.filters.Current().Fill(&routing)
	lb.router.Configure(routing)
	lb.ingress.SetBase(cfg.IngressBase)
	return nil
}

// run starts all components and stops them in order when ctx ends.
func (lb *loadBalancer) run(ctx context.Context) error {
	defer lb.endSharing()
	cfg := lb.reloader.current.Load()
	useDatabase, _, err := lb.database.prepare(cfg)
	if err != nil {
		return err
	}
	useDatabase()
	lb.restoreCredentials(lb.stateDir)
	lb.orders.restore(lb.stateDir)
	defer lb.orders.folder.Close()
	if lb.tenants.keepOwners = lb.tenants.restoreOwners(lb.tenants.current().list, cfg, lb.stateDir); !lb.orders.Store.Waiting() {
		lb.tenants.keepOwners()
	}
	lb.tenants.noteLeftKeys(cfg, nil, lb.tenants.current().list)
	lb.restoreSizes(cfg.StateDir)
	lb.members.SetStatic(cfg.AllStaticMembers())
	if lb.before != nil {
		lb.members.Inherit(lb.before.Members)
	} else {
		lb.sessions.restore()
	}
	lb.sessions.saveKey()
	lb.configureSources(cfg)
	lb.ingress.Restore()
	useAudit, _, err := lb.logging.audit.Prepare(cfg.Admin.AuditLog)
	if err != nil {
		return err
	}
	useAudit()
	if err := lb.server.Listen(); err != nil {
		return err
	}
	if err := lb.admin.Listen(); err != nil {
		return err
	}
	if lb.replication != nil {
		if err := lb.replication.mesh.Listen(); err != nil {
			return err
		}
	}
	lb.logStart(cfg)
	if lb.before != nil {
		lb.shareWith(lb.before.state)
	}
	untilStop := ctx
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(lb.replaced, stop)()
	stopping := func(failed bool) {
		if lb.leaves(untilStop, failed) {
			return
		}
		lb.manager.Notify("STOPPING=1")
		if !failed && context.Cause(ctx) != errGuardDied {
			lb.reloader.save(true)
		}
		if lb.replication != nil {
			lb.replication.handOverBeforeStop(failed)
		}
		lb.draining.Store(true)
	}
	return runComponents(ctx, lb.components(), stopping, func(component string) { lb.panicked.Store(component, nil) }, lb.log)
}

// serve serves clients as soon as the members and the orders are known. Until then, their
// connections wait in the accept queue.
func (lb *loadBalancer) serve(ctx context.Context) error {
	select {
	case <-lb.membersKnown:
	case <-ctx.Done():
	}
	end := time.Now().Add(ordersTimeout)
	lb.usage.AwaitQuotas(ctx)
	for lb.orders.Store.Waiting() && time.Now().Before(end) && loop.Pause(ctx, membersPoll) {
	}
	err := lb.server.Run(ctx)
	if ctx.Err() != nil && (lb.replication != nil || lb.orders.Store.HasDatabase()) { // an heir must get the usage of both
		lb.outlivePredecessor()
	}
	return err
}

const (
	membersTimeout = 3 * time.Second // do not wait longer than this, even if no gossip node responds
	membersPoll    = 20 * time.Millisecond
	// ordersTimeout is short, because a peer that is down costs all clients this time. Requests of tenants wait longer.
	ordersTimeout = time.Second
)

// becomeReady waits for the first complete list of members. Then Jetway is
// ready.
func (lb *loadBalancer) becomeReady(ctx context.Context) error {
	lb.ingress.Await(ctx)
	step := time.NewTicker(membersPoll)
	defer step.Stop()
	began := time.Now()
	for known := false; ; {
		late := time.Since(began) >= membersTimeout
		if !known && (late || lb.before != nil || lb.members.WhyIncomplete() == "") {
			known = true
			if lb.before == nil {
				close(lb.membersKnown)
			}
		}
		if late || known && lb.allMembersChecked() {
			break
		}
		select {
		case <-ctx.Done():
			return nil
		case <-step.C:
		}
	}
	if lb.pods.awaitState(ctx); ctx.Err() != nil {
		return nil
	}
	// It would hold the requests of tenants, and serve others without the blocks, maintenance and releases of the database.
	for s := lb.orders.Store; s.Waiting() && !s.Joined() && (s.HasDatabase() || lb.router.Table().Tenants().NamesMatter()); {
		if !loop.Pause(ctx, membersPoll) {
			return nil
		}
	}
	if lb.before != nil {
		if err := lb.takeOver(ctx); err != nil || ctx.Err() != nil {
			return err
		}
	}
	lb.ready.Store(true)
	if err := lb.manager.Notify("READY=1"); err != nil {
		lb.log.Error().Err(err).Msg("systemd does not know that Jetway has started, and will end it")
	}
	t := lb.router.Table()
	lb.log.Info().Int("members", len(t.Upstreams())).Int("unused_members", len(t.Unused())).Msg("ready")
	<-ctx.Done()
	return nil
}

func (lb *loadBalancer) state() (_ admin.State, reason string) {
	switch cutOff := lb.pods.cutOff.Load(); {
	case lb.draining.Load():
		return admin.Draining, "Jetway is stopping"
	case cutOff != nil:
		return admin.Starting, *cutOff
	case !lb.ready.Load() && lb.orders.Store.Waiting() && !lb.orders.Store.Joined():
		if lb.database.problem() != "" {
			return admin.Starting, "waiting for the database of the store"
		}
		return admin.Starting, "waiting for the orders of the other load balancers"
	case !lb.ready.Load():
		return admin.Starting, "waiting for the first list of members and their first health checks"
	}
	return admin.Ready, ""
}

// isOwnListener reports whether Jetway itself listens on an address. A member
// with such an address would make Jetway forward requests to itself.
func (lb *loadBalancer) isOwnListener(host string, port uint16) bool {
	addrs := lb.server.Addresses()
	if a := lb.admin.Address(); a != nil {
		addrs = append(slices.Clone(addrs), a)
	}
	for _, a := range addrs {
		ap, err := netip.ParseAddrPort(a.String())
		if err == nil && ap.Port() == port && (ap.Addr().Unmap().String() == host || ap.Addr().IsUnspecified() && isOwnAddress(host)) {
			return true
		}
	}
	return false
}

func isOwnAddress(host string) bool {
	ip := net.ParseIP(host)
	addrs, err := net.InterfaceAddrs()
	if ip == nil || err != nil {
		return false
	}
	return ip.IsLoopback() || slices.ContainsFunc(addrs, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(ip)
	})
}

func (lb *loadBalancer) logStart(cfg *config.Config) {
	listeners := lb.server.Addresses()
	texts := make([]string, len(listeners))
	for i, a := range listeners {
		texts[i] = a.String()
	}
	e := lb.log.Info().Str("code", "started").Str("version", admin.ThisBuild().Version).Str("file", cfg.File).Str("name", cfg.Name).
		Int("pid", os.Getpid()).Strs("listeners", texts).Int("clusters", len(cfg.Clusters))
	if http3 := lb.server.HTTP3Addresses(); len(http3) > 0 {
		e = e.Strs("http3_listeners", http3)
	}
	if a := lb.admin.Address(); a != nil {
		e = e.Stringer("admin", a)
	}
	if path := lb.admin.SocketPath(); path != "" {
		e = e.Str("admin_socket", path)
	}
	if cfg.Gossip != nil {
		e = e.Str("gossip", cfg.Gossip.Bind).Str("node", lb.node)
	}
	e.Msg("jetway started")
}
