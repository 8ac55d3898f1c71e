package daemon

import (
	"context"
	"iter"
	"net/netip"
	"slices"
	"strings"
	"time"

	"jetway/app/config"
	"jetway/app/hosts"
	"jetway/app/order"
	"jetway/balancer"
	"jetway/tenant"
)

// newHosts creates what looks after the own hosts of tenants. The store must not be loaded yet.
func (lb *loadBalancer) newHosts(cfg *config.Config) {
	lb.hosts = hosts.New(hosts.Options{Store: lb.orders.Store, Directory: hostDirectory{lb}, Certificates: lb.certificates, Installation: cfg.Installation,
		NeedsCertificate: func(host string) bool { return lb.reloader.current.Load().OrdersFor(host) }, Announce: lb.webhooks.Announce, Log: lb.log,
		Serves: func(target, tenant string) bool {
			host, path, _ := strings.Cut(target, "/")
			named, isServed := lb.router.Table().TenantsAt(host, "/"+path)
			return isServed && (len(named) == 0 || named[0] == tenant)
		},
		IsDeleted: lb.isDeleted,
		Rivals:    hostDirectory{lb}.rivals,
		Prove:     func(c *hosts.Claim) { lb.tenants.stored.Prove(c.Host, c.Who.ID) },
		Leads: func() bool {
			return lb.orders.state() == order.Running && (lb.replication == nil || lb.mesh.Leader())
		}}, cfg.Tenants.OwnHosts)
	lb.orders.Hosts, lb.tenants.hosts, lb.tenants.stored.Hosts.OnChange = lb.hosts, lb.hosts, lb.hosts.Changed
}

// isDeleted implements hosts.Options.IsDeleted. With the zero Who, any deleted tenant with the name counts.
func (lb *loadBalancer) isDeleted(name string, who tenant.Who) bool {
	at := lb.orders.book.LastDeletedAt(name, who.ID)
	if who.ID < 0 { // it can have got an ID before its end
		at = max(at, lb.orders.book.IDEndedAt([]byte(name)))
	}
	l := lb.tenants.current().list // after a start, its deletions are not stored at once
	return at > who.Since || l != nil && l.DeletedAt(who.ID) > who.Since
}

func (lb *loadBalancer) prepareHosts(c *change) (commit, abort func(), err error) {
	return func() { lb.hosts.Configure(c.next.Tenants.OwnHosts) }, nil, nil
}

// hostDirectory implements hosts.Directory.
type hostDirectory struct{ lb *loadBalancer }

func (d hostDirectory) Claim(host string) (*hosts.Claim, bool) {
	t := d.lb.router.Table()
	if t.NamesHost([]byte(host)) {
		return nil, true
	}
	return d.listedClaim(t, host)
}

// listedClaim is Claim, also for a host that the configuration has.
func (d hostDirectory) listedClaim(t *balancer.Table, host string) (*hosts.Claim, bool) {
	h, outcome := t.Tenants().ClaimedHost([]byte(host), 0, time.Now().UnixNano())
	if h == nil {
		return nil, outcome != tenant.LookupFailed
	}
	return d.asClaim(t, h)
}

// rivals implements hosts.Options.Rivals.
func (d hostDirectory) rivals(host string) (list []*hosts.Claim) {
	for _, h := range d.lb.tenants.stored.UnprovedRivals(host) {
		if c, _ := d.asClaim(d.lb.router.Table(), &h); c != nil {
			c.IsRival = true
			list = append(list, c)
		}
	}
	return list
}

func (d hostDirectory) asClaim(t *balancer.Table, h *tenant.OwnHost) (_ *hosts.Claim, isKnown bool) {
	who, outcome := t.Tenants().FindWho(h.Tenant, 0, time.Now().UnixNano())
	if who.ID == 0 {
		return nil, outcome != tenant.LookupFailed
	}
	named, _ := t.TenantsAt(h.Target, "")
	loss := d.lb.tenants.nameLoss(h.Tenant)
	return &hosts.Claim{Host: strings.Clone(h.Host), Tenant: h.Tenant, Who: who, Target: h.Target + h.Path, NamesTenant: slices.Contains(named, h.Tenant),
		IsNameReused: loss.At != 0 && (loss.By != who.ID || loss.Before != 0), IsUnproved: h.IsUnproved}, true
}

func (d hostDirectory) Find(ctx context.Context, had *hosts.Claim) hosts.Presence {
	u, now := d.lb.tenants.current(), time.Now().UnixNano()
	if u.cache != nil && u.cache.Refresh(ctx, had.Tenant) != nil {
		return hosts.Unsure
	}
	t := d.lb.router.Table()
	if t.NamesHost([]byte(had.Host)) { // the operator can take that back, and the tenant need not have given the host up
		if c, isKnown := d.listedClaim(t, had.Host); !isKnown {
			return hosts.Unsure
		} else if c != nil && c.Who == had.Who {
			return hosts.Missing
		}
	}
	tenants := t.Tenants()
	switch who, outcome := tenants.FindWho(had.Tenant, 0, now); {
	case who.ID != 0, tenants.FileHasID(had.Who.ID), u.live != nil && d.lb.tenants.stored.WithID(had.Who.ID).Exists():
		return hosts.Present
	case outcome == tenant.LookupFailed:
		return hosts.Unsure
	case u.hostCache == nil:
		return hosts.Missing
	}
	if h, _ := tenants.ClaimedHost([]byte(had.Host), 0, now); h != nil && h.Tenant == had.Tenant { // as in the middle of a rename
		return hosts.Missing
	}
	return hosts.MissingOrRenamed
}

func (d hostDirectory) IsCached(host string) bool {
	c := d.lb.tenants.current().hostCache
	return c == nil || c.Inspect([]byte(host), time.Now().UnixNano()).Outcome != tenant.NotCached
}

func (d hostDirectory) Refresh(ctx context.Context, host string) error {
	if u := d.lb.tenants.current(); u.hostCache != nil && tenant.ValidName(host) {
		if err := u.hostCache.Refresh(ctx, host); err != nil {
			return err
		}
		if h, _ := d.lb.router.Table().Tenants().ClaimedHost([]byte(host), 0, time.Now().UnixNano()); h != nil {
			return u.cache.Refresh(ctx, h.Tenant)
		}
	} else if u.list != nil {
		return d.lb.reloader.catchUp()
	}
	return nil
}

func (d hostDirectory) HostsOf(name string) (who tenant.Who, list []string) {
	switch u := d.lb.tenants.current(); {
	case u.live != nil:
		for _, h := range d.lb.tenants.stored.Named(name).Hosts() {
			list = append(list, h.Host)
		}
	case u.hostCache != nil:
		list = slices.DeleteFunc(d.lb.tenants.ownHosts.Of(name), func(host string) bool { return !d.IsCached(host) })
	default:
		list = u.hostList.Of(name)
	}
	return d.lb.router.Table().Tenants().WhoHas(name), list
}

func (d hostDirectory) Hosts() iter.Seq[string] {
	u := d.lb.tenants.current()
	if u.hostCache != nil {
		return nil
	}
	return u.knownHosts
}

// knownHosts yields the own hosts that need no lookup.
func (u *tenantDirectory) knownHosts(yield func(string) bool) {
	for h := range u.hostList.All() {
		if !yield(h.Host) {
			return
		}
	}
	if u.hostCache != nil {
		u.hostCache.Each(func(host []byte, _ tenant.Facts) bool { return yield(string(host)) })
	} else if u.live != nil {
		u.live.Hosts.All()(func(host string, _ *tenant.OwnHost) bool { return yield(host) })
	}
}

// tenantOfHost implements certificate.OwnHost.
func (lb *loadBalancer) tenantOfHost(host string, client netip.Addr) (name string, who tenant.Who, known bool) {
	t, now := lb.router.Table(), time.Now().UnixNano()
	h, reason := t.OwnHost([]byte(host), client, now)
	if h != nil {
		who, outcome := t.Tenants().FindWho(h.Tenant, 0, now)
		return h.Tenant, who, outcome != tenant.LookupFailed
	}
	if acme := lb.reloader.current.Load().ACME; acme != nil && acme.IsPerTenant(host) && tenant.ValidName(host) {
		name, who, reason = t.TenantNamedBy(host, client, now)
	}
	return name, who, reason == balancer.OK
}

// OnlyTarget is that of balancer.Table for a configuration whose other files need not exist.
func OnlyTarget(file, name string) (string, error) {
	cfg, err := config.Outline(file)
	if err != nil {
		return "", err
	}
	routing, err := cfg.RoutingConfig(nil, new(tenant.PlanNumbers))
	if err != nil {
		return "", err
	}
	router, err := balancer.NewRouter(routing, balancer.Options{})
	if err != nil {
		return "", err
	}
	return router.Table().OnlyTarget(name)
}
