package daemon

import (
	"jetway/app/admin"
	"jetway/app/traffic"
	"jetway/internal/metrics"
	"jetway/tenant"
)

// tenantSeries returns how many tenants have their own metrics.
func (lb *loadBalancer) tenantSeries() int { return lb.reloader.current.Load().Admin.TenantSeries }

// tenantMetrics returns the metrics of the tenant directory and of the busiest
// tenants.
func (lb *loadBalancer) tenantMetrics() metrics.Collector {
	type overview = admin.TenantsOverview
	var series tenantSeries
	byName := func(counts func(overview) map[string]uint64) func(overview, metrics.Send) {
		return func(v overview, send metrics.Send) {
			for name, n := range counts(v) {
				send(float64(n), name)
			}
		}
	}
	return metrics.New(func() overview { return lb.localTenants(lb.tenantSeries()) },
		metrics.Gauge("directory_up", "1 if the last query of the tenant directory worked, or if the directory is a file.", func(v overview) float64 { return metrics.Bool(v.DirectoryUp) }),
		metrics.Gauge("directory_tenants", "Tenants in the cache or in the file.", func(v overview) float64 { return float64(v.KnownTenants) }),
		metrics.Gauge("directory_unknown_names", "Cached names that are no tenants.", func(v overview) float64 { return float64(v.UnknownNames) }),
		metrics.Counters("directory_lookups_total{result}", "Lookups in the tenant directory, by result.", byName(func(v overview) map[string]uint64 { return v.Lookups })),
		metrics.Counters("directory_refused_total{reason}", "Requests refused because the directory did not respond, by reason.", byName(func(v overview) map[string]uint64 { return v.RefusedLookups })),
		metrics.Counter("directory_refresh_failures_total", "Refreshes that failed; the last known record stays in use.", func(v overview) uint64 { return v.RefreshFailures }),
		metrics.Counter("directory_evicted_total", "Tenants removed because the cache was full.", func(v overview) uint64 { return v.Evicted }),
		metrics.Counter("directory_from_peers_total", "Tenant records received from peers.", func(v overview) uint64 { return v.FromPeers }),
		metrics.Gauge("tenants_busy", "Tenants with limits that have a request in flight or had one recently.", func(v overview) float64 { return float64(v.TrackedTenants) }),
		metrics.Counters("tenant_requests_total{tenant,id}", "Requests of the busiest tenants since they became busy, and of all others together; without preflights, redirects to HTTPS, and refusals for a state, a quota, a login or source_rate.", func(v overview, send metrics.Send) {
			series.send(v.Top, v.Others.Requests, send)
		}),
	)
}

// installationTenants is localTenants with the requests at all peers.
func (lb *loadBalancer) installationTenants(most int) admin.TenantsOverview {
	v := lb.localTenants(most)
	if lb.replication != nil {
		v.AddPeers(lb.traffic, most)
	}
	for i := range v.Top { // last, because AddPeers needs an ID for each tenant
		v.Top[i].ID = tenant.ID(v.Top[i].ID).Public()
	}
	return v
}

// localTenants returns the state of the tenant directory and the busiest
// tenants, for operators.
func (lb *loadBalancer) localTenants(most int) admin.TenantsOverview {
	u := lb.tenants.current()
	v := admin.TenantsOverview{DirectoryKind: u.cfg.Kind(), DirectoryUp: true, Lookups: map[string]uint64{}, RefusedLookups: map[string]uint64{}}
	v.ListsKeys = u.cfg.Store || u.cfg.KeysFile != ""
	if u.list != nil {
		v.KnownTenants = u.list.Len()
	}
	if u.live != nil {
		if v.KnownTenants, v.DirectoryUp = u.live.Len(), u.live.Missing() == tenant.Unknown; !v.DirectoryUp {
			v.LastError = "this load balancer has not yet heard from its peers or its database which tenants there are"
		}
	}
	if u.cache != nil {
		s := u.cache.Status()
		v.DirectoryUp, v.Incomplete, v.KnownTenants, v.UnknownNames = s.Up, s.Incomplete, s.Known, s.Unknown
		v.Lookups = map[string]uint64{"found": s.Found, "not_found": s.NotFound, "failed": s.Failed}
		v.RefusedLookups = map[string]uint64{"down": s.RefusedDown, "busy": s.RefusedBusy, "rate": s.RefusedRate, "timeout": s.WaitTimeouts}
		v.RefreshFailures, v.Evicted, v.FromPeers = s.RefreshFailures, s.Evicted, s.FromPeers
		if e := s.LastError; e != nil {
			at := e.Time.UTC()
			v.LastError, v.LastErrorTime = e.Text, &at
		}
	}
	v.TrackedTenants, v.InFlight = lb.tenants.admission.TrackedTenants()
	v.Top, v.Others = traffic.BusiestTenants(lb.router, most)
	v.Floods = admin.Floods(lb.router)
	return v
}
