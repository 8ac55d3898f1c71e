package balancer

import (
	"bytes"
	"cmp"
	"slices"

	"jetway/tenant"
)

// Rule is what a rule of a host changes in routing. Package filter finds the rule of a request.
type Rule struct {
	Added *AddedRule // nil: it is one of the configuration
	ID    string     // from its conditions, so it is the same after a reload and on peers
	// the ID of the rule from which it has inherited its split; empty: it has not
	SplitID string
	// the domain of this service that gets the request, for all tenants
	Domain string `key:"domain,optional" is:"name" missing:"that of the tenant"`
	// `DOMAIN: weight`; divides the requests between these domains, see [splits](routing.md#splits). A request that waits while its domain is removed can still reach one of its members. Sessions that a weight of 0 has moved can return when it rises again. `check --against` does not count the tenants that a changed split moves. A move or release judges by the tenant's place without the split: it keeps no sessions in another domain of that, and can report tenants that the split does not let go. A cutover is refused beside any rule without the split, even one for another plan, and can blame a rule for the doubt that a move has caused
	Split Split `key:"split,optional" is:"split"`
	// tenant: all requests of a tenant go to the same domain of the split; request: its sessions are divided, too
	SplitByRequest bool `key:"split_by" words:"tenant,request"`
	// the sub-domain of the tenant's domain that gets the request; its `listeners` and `allow_from` apply too; without it, a `domain` that does not list the host uses `worker`
	SubDomain string `key:"sub_domain,optional" is:"name" missing:"that of the host"`
	// its requests are [served although](tenant-settings.md#paths-that-stay-open) the tenant is suspended, or has used up a quota; read-only and maintenance always count. A narrower rule without this key does not close its path for another case or a rewrite
	OpenWhen []string `key:"open_when,optional" words:"suspended,over_quota"`
	// work: its requests keep a worker busy for [as long as they last](sharing.md#long-requests); idle: they only wait, like long polls. Many long ones can make their tenant count as slow
	Long string `key:"long_requests,optional" words:"work,idle" missing:"Jetway finds out"`
	// true: its requests [wait first](sharing.md#inside-a-tenant), and are refused first, among those of their tenant
	Background bool `key:"background"`
	// what a request [costs](usage.md#amounts), such as 5 or `{tokens: 500}`, unless its member reports this amount. It counts only for the path as the client has sent it:
	// if members ignore case, or a rewrite leads here, give those paths a cost too. If the rule has a rewrite, domain or sub-domain, a preflight that members answer pays it too, and counts for the limits of the rule
	Cost tenant.Amounts `key:"cost,optional" is:"cost"`
	// replace those of the service, and 0s removes one
	Timeouts Timeouts `key:"timeouts"`
	// limits for the requests of this rule, which also count for the limits of the service
	_ struct{} `key:"limits"`
	// largest request body, in place of the limit of the service or plan; 0B: no limit
	Body int64 `key:"limits.body,optional" is:"size or none" missing:"that of the service"`
	// largest number of requests of one tenant at the same time; 0: no limit. If you change the conditions of a rule, its limits begin anew
	TenantInFlight int `key:"limits.tenant_in_flight"`
	// requests of one tenant per second; 0: no limit
	TenantRate float64 `key:"limits.tenant_rate" is:"rate"`
	// requests of one tenant allowed at once after a pause; 0: as many as in one second
	TenantBurst int `key:"limits.tenant_burst" max:"1000000"`
	// requests of one client address per second, as an average of 10 s; 0: only the limit of the service
	SourceRate float64 `key:"limits.source_rate" is:"rate"`
}

// IsWork reports whether the rule says that its requests keep a worker busy until they end. The rule can be nil.
func (r *Rule) IsWork() bool { return r != nil && r.Long == "work" }

// IsIdle reports whether the rule says that its requests only wait. The rule can be nil.
func (r *Rule) IsIdle() bool { return r != nil && r.Long == "idle" }

// Portions returns Domain as a Split, or else Split. Routing reads only Split.
func (r *Rule) Portions() Split {
	if r.Domain != "" {
		return Split{{r.Domain, 1}}
	}
	return r.Split
}

// NoSizeLimit is the Body of a Rule that allows any size.
const NoSizeLimit = 1<<63 - 1

// bodyLimit returns the limit for bodies; 0: none. The rule can be nil.
func (r *Rule) bodyLimit(inherited int64) int64 {
	if r == nil || r.Body == 0 {
		return inherited
	}
	return r.Body % NoSizeLimit
}

// tenantLimitsOfRule returns the limits that the rule has for the tenant, and the name under which they are counted;
// empty: it has none.
func (t *Table) tenantLimitsOfRule(d *RoutingDecision) (limits tenant.Limits, name string) {
	r := d.rule
	if r == nil || r.TenantInFlight == 0 && r.TenantRate == 0 || !t.tenants.HasLimits(&d.Tenant) {
		return limits, ""
	}
	if limits.InFlight = r.TenantInFlight; !d.WasHeld {
		limits.Rate, limits.Burst = r.TenantRate, r.TenantBurst
	}
	return limits, d.allowance() + " " + r.ID
}

// subDomainFor returns another sub-domain of the cluster's domain; nil: the client may not use it.
func (c *Cluster) subDomainFor(name string, r *Request) *Cluster {
	other := c.subDomains[name]
	if other == nil || other.refuses(r) {
		return nil
	}
	return other
}

// linkSubDomains lets each cluster know the others of its domain in its service.
func linkSubDomains(clusters []*Cluster) {
	domains := map[[2]string]map[string]*Cluster{}
	for _, c := range clusters {
		key := [2]string{c.Config.Service, c.Config.Key.Domain}
		if domains[key] == nil {
			domains[key] = map[string]*Cluster{}
		}
		c.subDomains = domains[key]
		c.subDomains[c.Config.Key.SubDomain] = c
	}
}

// CanStayIn reports whether some requests of the rule go to the cluster that they would have without it.
func (r *Rule) CanStayIn(id ClusterID) bool {
	split := r.Portions()
	for _, p := range split {
		if p.Domain == id.Domain {
			return r.SubDomain == "" || r.SubDomain == id.SubDomain
		}
	}
	return split == nil && (r.SubDomain == "" || r.SubDomain == id.SubDomain)
}

// Guards is what the filters of a request know about access.
type Guards interface {
	// Guard returns what the rules among these filters do with a new path: they can refuse it, or have a rule that leads
	// to a restricted cluster.
	Guard(f Filters, path []byte) (*Rule, RouteResult)
	// HasLoginsOf reports whether the request has all logins among these filters, and they do not refuse it. It follows Guard.
	HasLoginsOf(f Filters) bool
	// HasLoginsOfNeighbour is HasLoginsOf for filters whose refusal says nothing about the member of the request.
	HasLoginsOfNeighbour(f Filters) bool
	// GuardOwn is Guard for the rules of the request's own host pattern, and a new path that is outside of it.
	GuardOwn(path []byte) (*Rule, RouteResult)
}

// CheckRewrite says whether the member of a routed request may get another host name and path. They must not be ones
// that the client may not use, and they must not name another tenant. host is nil if it stays.
func (t *Table) CheckRewrite(r *Request, d *RoutingDecision, host, path []byte, guards Guards) RouteResult {
	changed := *r
	changed.Path = path
	if d.Host.isAdded { // its rules say nothing about the paths of each other's members
		guards = nil
	} else if result := t.checkAccess(&changed, d, t.host(r.name(), path), guards); result != OK {
		return result
	} else if result := t.checkOwnRules(&changed, d, guards); result != OK {
		return result
	}
	if host != nil {
		changed.Host, changed.As = host, nil
		if h := t.host(host, path); h != nil && !h.hasAnyName() && guards != nil {
			if result := t.checkAccess(&changed, d, h, guards); result != OK {
				return result
			}
		}
	}
	if !t.tenants.NamesMatter() {
		return OK
	}
	if d.Host.identify.EncodedSlashesAmbiguous(path) {
		return BadPath
	}
	// Without the name that has counted so far, a member could use one in the query.
	if d.namesOtherTenant(&tenant.Request{Path: path}) ||
		d.namesOtherTenant(&tenant.Request{Host: changed.Host, Path: path, Query: r.Query, Fields: r.Fields, Trusted: r.FromTrustedProxy}) {
		return AmbiguousTenant
	}
	return OK
}

// checkOwnRules says whether the rules of the request's own pattern let it have a new path that is outside of that pattern.
// They guard the same members, such as /admin at app.test, which example.com/app/admin can give them too.
func (t *Table) checkOwnRules(r *Request, d *RoutingDecision, guards Guards) RouteResult {
	if h := t.host(r.name(), r.Path); h == d.Host || h != nil && h.Filters == d.Host.Filters {
		return OK // checkAccess has asked them
	}
	rule, result := guards.GuardOwn(r.Path)
	if rule != nil && !t.mayFollow(rule, r, d, d.Host, d.Cluster, guards) {
		return UnknownHost
	}
	return result
}

// checkAccess says whether the client could have sent the changed request itself. h is its pattern.
func (t *Table) checkAccess(r *Request, d *RoutingDecision, h *Host, guards Guards) RouteResult {
	if h != nil {
		c := t.PlaceOf(h, &d.Tenant).Cluster
		if h != d.Host && h.restricted && (c == nil || c.refuses(r)) {
			return UnknownHost
		}
		rule, result := guards.Guard(h.Filters, r.Path)
		if h == d.Host {
			c = d.Cluster // the tenant can be moving
		} else if c != nil && !tenant.IsBelow(d.Host.folder, h.folder, false) && !d.passesPattern(c, r.Path, guards) {
			return UnknownHost // the login of a pattern above does not count, because that of the request has overruled it
		}
		if result != OK {
			return result
		}
		if rule != nil && !t.mayFollow(rule, r, d, h, c, guards) {
			return UnknownHost
		}
	}
	if t.folderAmbiguous(r, h) {
		return BadPath
	}
	return OK
}

// passesPattern reports whether the request passes the guards of c, which has the host pattern of its new path. The refusal of another
// service counts only if it takes that path out of the request's own pattern.
func (d *RoutingDecision) passesPattern(c *Cluster, path []byte, guards Guards) bool {
	if c.Config.Service != d.Service() && !tenant.IsBelow(path, d.Host.folder, true) {
		return guards.HasLoginsOfNeighbour(c.Config.Filters)
	}
	return guards.HasLoginsOf(c.Config.Filters)
}

// HasGuardedNeighbour reports whether another pattern for the host name of a routed request can keep its client out.
func (t *Table) HasGuardedNeighbour(r *Request, d *RoutingDecision, guards Guards) bool {
	keepsOut := func(h *Host) bool {
		if h == nil || h == d.Host {
			return false
		}
		c := t.PlaceOf(h, &d.Tenant).Cluster
		return h.ruleGuards != nil || c != nil && (c.refuses(r) || !guards.HasLoginsOf(c.Config.Filters))
	}
	for key := r.name(); ; { // as in Table.host
		whole := t.hosts[string(key)]
		if keepsOut(whole) || slices.ContainsFunc(t.folders[string(key)], keepsOut) {
			return true
		} else if whole != nil || len(key) == 0 {
			return false
		}
		if i := bytes.IndexByte(key[1:], '.'); i >= 0 {
			key = key[1+i:]
		} else {
			key = nil
		}
	}
}

// CheckPublicPath says whether the client could have asked for another path, which gives the member the same one.
func (t *Table) CheckPublicPath(r *Request, d *RoutingDecision, path []byte, guards Guards) RouteResult {
	if d.Host.isAdded {
		return OK
	}
	changed := *r
	changed.Path = path
	return t.checkAccess(&changed, d, t.host(r.name(), path), guards)
}

// MayFollow is mayFollow for a rule of the request's own host.
func (t *Table) MayFollow(rule *Rule, r *Request, d *RoutingDecision, c *Cluster, guards Guards) bool {
	return t.mayFollow(rule, r, d, d.Host, c, guards)
}

// mayFollow reports whether the client may use all clusters to which a rule of h leads. c is the one without the rule.
func (t *Table) mayFollow(rule *Rule, r *Request, d *RoutingDecision, h *Host, c *Cluster, guards Guards) bool {
	mayUse := func(c *Cluster) bool {
		if c != nil {
			c = c.subDomainFor(cmp.Or(rule.SubDomain, c.Config.Key.SubDomain), r)
		}
		return c != nil && guards.HasLoginsOf(c.Config.Filters)
	}
	for _, p := range rule.Split {
		if !mayUse(cmp.Or(h.clusterOf(p.Domain, &d.Tenant), t.clusterIn(h.Service, p.Domain, cmp.Or(rule.SubDomain, DefaultSubDomain)))) {
			return false
		}
	}
	return rule.Split != nil || rule.SubDomain == "" || mayUse(c)
}

func (d *RoutingDecision) namesOtherTenant(r *tenant.Request) bool {
	var named tenant.Found
	return d.Host.identify.Find(&named, r) && (named.IsAmbiguous() || d.Tenant.Outcome == tenant.None || !bytes.Equal(named.Name(), d.Tenant.Name()))
}
