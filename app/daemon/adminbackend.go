package daemon

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/order"
	"jetway/balancer"
	"jetway/internal/metrics"
	"jetway/internal/problem"
	"jetway/tenant"
)

// adminDependencies returns the functions with which the admin API reads and
// changes the load balancer.
func (lb *loadBalancer) adminDependencies(cfg *config.Config) admin.Dependencies {
	s := admin.Dependencies{
		Router:            lb.router,
		Name:              cfg.Name,
		Started:           lb.started,
		Build:             admin.ThisBuild(),
		State:             lb.state,
		Config:            lb.configView,
		EffectiveConfig:   lb.effectiveConfig,
		LastReload:        func() admin.Reload { return *lb.reloader.lastResult.Load() },
		Reload:            func(by admin.Requester) error { return lb.reloader.reloadFor(by, "admin API") },
		Upgrade:           lb.upgrade,
		InFlight:          lb.server.InFlight,
		EventLoops:        func() string { return string(lb.server.EventLoops()) },
		Listeners:         lb.server.Addresses,
		HTTP3Listeners:    lb.server.HTTP3Addresses,
		HostURL:           func() string { return lb.reloader.current.Load().AdminHostURL() },
		RejectedNodes:     lb.members.Rejected,
		LostMembers:       lb.members.LostMembers,
		CacheStats:        lb.server.Cache().Stats,
		Orders:            &lb.orders.Env,
		Warnings:          lb.warnings,
		Tenants:           lb.installationTenants,
		Tenant:            lb.tenant,
		Usage:             lb.usage,
		Traffic:           lb.traffic,
		Events:            lb.logging.events,
		LogLevel:          lb.logging.Level,
		SetLogLevel:       lb.setLogLevel,
		CheckReload:       lb.reloader.dryRun,
		ConfigTransaction: admin.ConfigTransaction{Prepare: lb.reloader.prepareConfig, Commit: lb.reloader.commitConfig, Rollback: lb.reloader.rollbackConfig},
		FindSession:       lb.findSession,
		Scaler:            lb.scaler,
		Certificates:      lb.certificateFuncs(),
		Collectors:        lb.collectors,
		Standby:           lb.standbyFuncs(),
		Explain:           lb.explain,
		WriteKnownTenants: lb.tenants.writeKnownTenants,
	}
	if lb.gossip != nil {
		s.Gossip = lb.gossip
	}
	return s
}

func (lb *loadBalancer) panicMetrics() metrics.Collector {
	return metrics.New(func() *sync.Map { return &lb.panicked },
		metrics.Counters("component_panics_total{component}", "Components of the program that ended in a panic.", func(panicked *sync.Map, send metrics.Send) {
			for name := range panicked.Range {
				send(1, name.(string)) // Jetway then stops, so it happens once
			}
		}))
}

func (lb *loadBalancer) configView() admin.ConfigView {
	cfg := lb.reloader.current.Load()
	v := admin.ConfigView{File: cfg.File, Version: lb.reloader.configHashes().version(), OtherFiles: cfg.FilesOfFilters(), ClientAuthorities: cfg.ClientAuthorities()}
	for _, w := range cfg.Warnings {
		v.Warnings = append(v.Warnings, w.String())
	}
	return v
}

func (lb *loadBalancer) effectiveConfig(short bool) string {
	if short {
		return string(lb.reloader.current.Load().ShortYAML())
	}
	return string(lb.reloader.current.Load().EffectiveYAML())
}

// processWarnings returns those that are of no other component.
func (lb *loadBalancer) processWarnings() (list []problem.Problem) {
	if lb.program.changed() { // and the package could not upgrade Jetway
		list = append(list, problem.ProgramChanged.Say("the program file has changed, but the previous version still runs; run jetway upgrade"))
	}
	if lb.stateLock == nil {
		list = append(list, problem.StateDir.Say("Jetway cannot save its state, so a restart forgets members, sessions and keys, and bills lack its requests; the log has the reason"))
	} else if !isLockOf(lb.stateLock, lb.stateDir) {
		list = append(list, problem.StateDir.Say("state_dir was moved or replaced, or cannot be read, so bills can lack its earlier usage; keep the former folder for jetway usage --folder, and restart Jetway"))
	}
	if err := lb.logging.auditError.Load(); err != nil && *err != nil && lb.logging.audit.Path() != "" {
		list = append(list, problem.AuditLog.Sayf("the audit log loses lines: %v", *err))
	} else if at := lb.logging.auditFullAt.Load(); at != nil && time.Since(*at) < time.Hour {
		list = append(list, problem.AuditLog.Say("the audit log has lost lines in the last hour, because its disk or reader was too slow"))
	}
	return list
}

// tenant returns the view of one tenant. It can query the tenant directory.
func (lb *loadBalancer) tenant(ctx context.Context, name string) (admin.TenantView, error) {
	t := lb.router.Table()
	var f tenant.Found
	if err := t.Tenants().ResolveName(&f, name, time.Now().UnixNano()); err != nil {
		return admin.TenantView{}, err
	}
	v := admin.TenantView{Name: string(f.Name()), State: f.Outcome.String(), ID: f.ID.Public(), Plan: lb.tenants.plans.PlanOf(&f.Facts)}
	v.Sites, v.TenantDetails = t.Tenants().Sites(&f), lb.orders.RowOf(&f).TenantDetails
	v.SettingsInEffect, v.SettingsProblem = t.AllSettingsOf(&f), t.Tenants().SettingsProblem(&f)
	v.HostStates = lb.hosts.StatusesOf(v.Name)
	record := t.OrdersOf(&f)
	if record.IsPaused() {
		v.Pause = order.ViewOrders(record.Decode(), lb.orders.held(ctx)[v.Name]).Pause
	}
	cfg := lb.reloader.current.Load()
	for _, p := range t.RoutesOf(&f) {
		if len(cfg.Tenants.RulesOf(p.Host.Service)) == 0 && !lb.mayHaveOwnHostAt(&v, p.Host) {
			continue // no request there is of this tenant
		}
		route := admin.TenantRoute{Service: p.Host.Service, Host: p.Host.Pattern, SubDomain: p.Host.SubDomains, PlacedBy: p.By, MissingDomain: p.Missing, Rules: p.Host.Detours(&f, p.Place)}
		route.State = order.ViewCondition(p.Host.Service, t.ConditionOf(&f, record, p.Host.Service))
		route.ServiceClosed = lb.router.ClosedFor(p.Host.Service, netip.Addr{}) != nil
		if p.Cluster != nil {
			route.Domain, route.SubDomain = p.Cluster.Config.Key.Domain, p.Cluster.Config.Key.SubDomain
		}
		v.Routes = append(v.Routes, route)
	}
	return v, nil
}

// mayHaveOwnHostAt reports whether an own host of a tenant can lead to a host pattern.
func (lb *loadBalancer) mayHaveOwnHostAt(v *admin.TenantView, h *balancer.Host) bool {
	t, u := lb.router.Table(), lb.tenants.current()
	if u.hostList != nil {
		for own := range u.hostList.All() {
			if own.Tenant == v.Name && t.LeadsTo(own.Target+own.Path, h) {
				return true
			}
		}
	}
	return u.hostCache != nil || slices.ContainsFunc(v.Hosts, func(own order.Host) bool { return t.LeadsTo(own.Target, h) })
}

func (lb *loadBalancer) setLogLevel(level string) error {
	before := lb.logging.Level()
	if err := lb.logging.SetLevel(level); err != nil {
		return err
	}
	if before != level {
		lb.log.Info().Str("before", before).Str("now", level).Msg("log level changed")
	}
	return nil
}
