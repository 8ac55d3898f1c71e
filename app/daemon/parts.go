package daemon

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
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
	"jetway/internal/files"
	"jetway/internal/problem"
	"jetway/internal/systemd"
	"jetway/proxy"
	"jetway/proxy/filter"
	"jetway/proxy/trace"
)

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
	lb.reloader.followUsers = append(lb.reloader.followUsers, lb.filters.FollowUsers)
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
	lb.reloader.followUsers = append(lb.reloader.followUsers, lb.admin.FollowTokens)
	lb.parts = lb.components()
	lb.reloader.components, lb.reloader.renewKeys, lb.reloader.tenants = lb.parts, lb.renewCookieKeys, lb.tenants
	lb.reloader.applied, lb.reloader.isAnybodyAway, lb.reloader.isUpgrading = lb.orders.Applied, lb.orders.IsAnybodyAway, lb.upgrading.Load
	lb.reloader.neededOrders, lb.reloader.paused = lb.neededOrders, lb.orders.book.Paused
	lb.reloader.peerVersions = func() (list []string) {
		for _, p := range lb.mesh.Peers() {
			if p.Connected {
				list = append(list, p.ConfigVersion)
			}
		}
		return list
	}
	lb.reloader.saveFilesAge = lb.orders.saveFilesAge
	lb.reloader.awaitsOrders = func() bool { return lb.orders.Store.Waiting() }
	lb.reloader.catchUpOrders = func() { lb.orders.Store.CatchUpSettled(context.Background()) }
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
			warnings: func() []problem.Problem { return lb.tenants.warnings(lb.router.Table()) }, prepare: lb.tenants.prepareChange},
		{name: "sessions", stage: stageBackground, run: lb.exclusively(lb.sessions.Run), prepare: func(c *change) (commit, abort func(), err error) {
			commit, err = lb.sessions.prepare(c.next, &c.routing)
			return commit, nil, err
		}},
		{name: "webhooks", stage: stageBackground, run: lb.webhooks.Run, metrics: lb.webhooks.Metrics(), prepare: lb.prepareWebhooks},
		{name: "usage", stage: stageBackground, run: lb.orders.runUsage, metrics: lb.usage.Metrics(lb.tenantSeries), prepare: lb.prepareUsage},
		{name: "database", stage: stageGossip, run: lb.database.run, metrics: lb.database.metrics(), warnings: lb.database.warnings, prepare: lb.database.prepareChange},
		{name: "routes", prepare: lb.prepareRoutes},
		{name: "store", stage: stageBackground, run: lb.orders.runStore, warnings: lb.orders.warnings, prepare: lb.orders.prepareChange},
		{name: "migration", stage: stageBackground, run: lb.exclusively(lb.orders.finishMigration)},
		{name: "pods", stage: stageBackground, run: lb.pods.Run, warnings: lb.pods.warnings},
		{name: "filters", stage: stageBackground, run: lb.filters.Run, metrics: lb.filters, warnings: coded(problem.Issuer, lb.filters.Issuers.Warnings)},
		{name: "members", stage: stageGossip, run: lb.members.Run, metrics: lb.members.Metrics(config.SourceKinds()),
			warnings: lb.codedWithoutSecrets(problem.Membership, lb.members.Warnings), prepare: lb.prepareMembership},
		{name: "scaling", stage: stageBackground, run: lb.scaler.Run, warnings: coded(problem.Membership, lb.scaler.Warnings), prepare: func(c *change) (commit, abort func(), err error) {
			commit, err = lb.scaler.Prepare(c.next.Autoscale)
			return commit, nil, err
		}},
		{name: "certificates", stage: stageBackground, run: lb.exclusively(lb.certificates.Run), metrics: lb.certificates.Metrics(),
			warnings: coded(problem.Certificate, lb.certificates.Warnings), prepare: func(c *change) (commit, abort func(), err error) {
				commit, err = lb.certificates.Prepare(c.next.ACME)
				return commit, nil, err
			}},
		{name: "hosts", stage: stageBackground, run: lb.exclusively(lb.hosts.Run), prepare: lb.prepareHosts},
		{name: "admin", stage: stageAdmin, run: lb.runAdmin, prepare: func(c *change) (commit, abort func(), err error) {
			commit, err = lb.admin.Prepare(c.next.Admin.Config)
			return commit, nil, err
		}},
		{name: "admin requests", stage: stageTraffic, run: lb.finishAdminRequests},
		{name: "audit log", stage: stageLogs, run: lb.logging.Run, prepare: func(c *change) (commit, abort func(), err error) {
			return lb.logging.prepareAudit(c.next.Admin.AuditLog)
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
		{name: "certificate files", warnings: coded(problem.Certificate, func() []string { return endingCertificates(lb.reloader.current.Load(), time.Now()) })},
		{name: "shared state", warnings: coded(problem.SharedState, lb.mesh.Warnings)},
		{name: "process", metrics: lb.panicMetrics(), warnings: lb.processWarnings},
	}
	if lb.gossip != nil {
		list = append(list, component{name: "gossip", metrics: lb.gossip.Metrics()}) // "members" runs it
	}
	if lb.replication != nil {
		list = append(list, component{name: "peers", stage: stageBackground, run: lb.exclusively(lb.replication.run), metrics: lb.replication.address.Metrics(lb.orders.absentPeers),
			warnings: lb.replication.address.Warnings},
			component{name: "keys of peers", prepare: lb.replication.keys.prepareChange, warnings: lb.replication.keys.warnings},
			component{name: "traffic of peers", metrics: lb.traffic.Metrics()},
			component{name: "cache changes", stage: stageBackground, run: lb.sendCacheChanges})
	}
	return append(list, lb.ingressComponents()...)
}
