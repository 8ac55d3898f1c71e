package diff

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"reflect"
	"slices"
	"strings"

	"jetway/app/config"
	"jetway/balancer"
	"jetway/proxy"
	"jetway/proxy/filter"
	"jetway/tenant"
)

// This file finds what loses a login, a bill or a host.

// change is the cluster of some requests before and after.
type change struct{ before, after balancer.ClusterID }

// compareAccess names the protection that requests lose, in the clusters that stay and on their way to other ones.
func (d *Changes) compareAccess(before, after *Side) {
	were, are := clustersByKey(before.cfg), clustersByKey(after.cfg)
	for id := range were {
		if are[id] != nil {
			d.changes[change{id, id}] = true
		}
	}
	type comparison struct {
		old, next *config.RuleAccess
		rest      string
	}
	losses, seen := map[string]bool{}, map[comparison]bool{}
	for _, text := range slices.Concat(lostClientCerts(before, after), lostNetworks(&before.cfg.Tenants, &after.cfg.Tenants), lostChecks(before, after), lostByRoutes(before.cfg, after.cfg),
		RenamedFields(before.cfg, after.cfg)) {
		losses[text] = true
	}
	headersBefore, headersAfter := before.cfg.LoginHeadersByService(), after.cfg.LoginHeadersByService()
	ofRules := config.NewAccessChange(before.cfg, after.cfg)
	for _, text := range ofRules.SideDoors() {
		losses[text] = true
	}
	for c := range d.changes {
		if were[c.before] == nil || are[c.after] == nil || !are[c.after].HasDomain() {
			continue
		}
		who := c.before.WithGuest()
		if c.after != c.before {
			who = fmt.Sprintf("requests that go from %s to %s", who, c.after.WithGuest())
		}
		old, oldRules := before.cfg.AccessOf(c.before)
		next, nextRules := after.cfg.AccessOf(c.after)
		keys := config.GuardKeys(next)
		for _, key := range balancer.LostKeys(were[c.before], are[c.after], old.Guards(), next.Guards()) {
			text := "%s: %s no longer keeps clients out"
			if slices.Contains(keys, key) {
				text = "%s: %s has changed, so it can let other clients in"
			}
			losses[fmt.Sprintf(text, who, key)] = true
		}
		service := "service " + are[c.after].Service + ": "
		if from := were[c.before].Service; from != are[c.after].Service {
			service = fmt.Sprintf("requests that go from service %s to %s: ", from, are[c.after].Service)
		}
		for _, text := range lostSettings(were[c.before], are[c.after]) {
			losses[who+": "+text] = true
		}
		for _, name := range headersBefore[were[c.before].Service] {
			if !slices.ContainsFunc(headersAfter[are[c.after].Service], func(kept string) bool { return strings.EqualFold(kept, name) }) {
				losses[service+"no login sets the header "+name+" any more, so clients can send it to members unless request_headers removes it"] = true
			}
		}
		ended, changed, opened := ofRules.Lost(c.before, c.after)
		for _, k := range changed {
			losses[service+fmt.Sprintf(ruleChanged, k.Key, k.Rule)] = true
		}
		for _, k := range ended {
			losses[service+fmt.Sprintf(ruleEnded, k.Key, k.Rule)] = true
		}
		for _, k := range opened {
			losses[service+fmt.Sprintf(ruleOpened, k.Rule, k.Key)] = true
		}
		if requiresCredential(old) && next.Identify != nil && !reflect.DeepEqual(old.Identify, next.Identify) {
			losses[service+identifyChanged] = true
		}
		if next.Proves() && !old.Proves() {
			losses[who+": "+onlyProven] = true
		}
		if rules := (comparison{oldRules, nextRules, fmt.Sprint(keys, old.Proves())}); !seen[rules] { // many clusters have the same
			seen[rules] = true
			for _, text := range compareRules(oldRules, nextRules.WithPathsOf(oldRules), keys, old.Proves()) {
				losses[service+text] = true
			}
		}
	}
	d.Losses = append(d.Losses, slices.Sorted(maps.Keys(losses))...)
}

// lostSettings names the checks that a cluster switches off.
func lostSettings(old, next *balancer.ClusterConfig) (losses []string) {
	if next.MemberTLS.Insecure && !old.MemberTLS.Insecure {
		losses = append(losses, "with member_tls.insecure, the certificates of members are not checked")
	}
	if next.LimitsDryRun && !old.LimitsDryRun {
		losses = append(losses, "with limits.dry_run, limits and quotas refuse nothing")
	}
	return losses
}

// lostByRoutes names the protection that the routes of Kubernetes get from services.defaults, and lose.
func lostByRoutes(before, after *config.Config) (losses []string) {
	old, next := before.IngressBase, after.IngressBase
	if old == nil || next == nil {
		return nil
	}
	for _, key := range balancer.LostKeys(&old.Cluster, &next.Cluster, old.Filters.Guards(), next.Filters.Guards()) {
		losses = append(losses, "routes of Kubernetes: "+key+" of services.defaults has changed, so it can let other clients in")
	}
	if requiresCredential(&old.Filters) && next.Filters.Identify != nil && !reflect.DeepEqual(old.Filters.Identify, next.Filters.Identify) {
		losses = append(losses, "routes of Kubernetes: "+identifyChanged)
	}
	return losses
}

// lostNetworks names the lists of allowed networks that tenants lose.
func lostNetworks(old, next *config.Tenants) (losses []string) {
	if was, is := &old.Directory, &next.Directory; (was.Columns.Settings != "" || was.Store) && is.Columns.Settings == "" && !is.Store {
		losses = append(losses, "tenants: without settings_column, their own allow_from, limits and quotas no longer count")
	}
	for _, was := range old.Plans {
		var is *tenant.Plan
		if at := slices.IndexFunc(next.Plans, func(p tenant.Plan) bool { return p.Name == was.Name }); at >= 0 {
			is = &next.Plans[at]
		}
		switch {
		case !allowsMore(&was, is):
		case !keepsOut(is):
			losses = append(losses, "plan "+was.Name+": allow_from no longer keeps clients out")
		default:
			losses = append(losses, "plan "+was.Name+": allow_from has changed, so it can let other clients in")
		}
	}
	return losses
}

// keepsOut reports whether a plan, which can be nil, refuses some clients.
func keepsOut(p *tenant.Plan) bool { return p != nil && len(p.AllowFrom) > 0 && !p.AllowFromDryRun }

// allowsMore reports whether the next plan lets a client in that the old one does not. Both can be nil.
func allowsMore(old, next *tenant.Plan) bool {
	return keepsOut(old) && (!keepsOut(next) || balancer.AllowsMoreClients(old.AllowFrom, next.AllowFrom))
}

// lostChecks names what Jetway no longer checks of a request, whatever its service is.
func lostChecks(before, after *Side) (losses []string) {
	if old, next := before.cfg.Proxy.TrustedProxies, after.cfg.Proxy.TrustedProxies; len(next) > 0 && (len(old) == 0 || balancer.AllowsMoreClients(old, next)) {
		losses = append(losses, "trusted_proxies has more addresses, and each can name any address as that of its client")
	}
	if old, next := before.cfg.Proxy.TrustedProxies, after.cfg.Proxy.TrustedProxies; len(old) > 0 && (len(next) == 0 || balancer.AllowsMoreClients(next, old)) {
		losses = append(losses, "trusted_proxies loses addresses; a proxy at one of them counts as the client, also for allow_from, and its headers name no tenant")
	}
	for _, next := range after.cfg.Proxy.Listeners {
		at := slices.IndexFunc(before.cfg.Proxy.Listeners, func(old proxy.ListenerConfig) bool { return sameAddress(old.Address, next.Address) })
		if at < 0 {
			at = slices.IndexFunc(before.cfg.Proxy.Listeners, func(old proxy.ListenerConfig) bool { return old.Name == next.Name })
		}
		switch had := at >= 0 && before.cfg.Proxy.Listeners[at].ProxyProtocol; {
		case next.ProxyProtocol && (!had || isWider(before.cfg.Proxy.Listeners[at].Address, next.Address)):
			losses = append(losses, "listener "+next.Name+": with proxy_protocol, whoever reaches it can name any address as that of its client")
		case had && !next.ProxyProtocol:
			losses = append(losses, "listener "+next.Name+": without proxy_protocol, a proxy in front counts as the client, also for allow_from")
		}
	}
	if before.table.Tenants().RefuseUnknown() && !after.table.Tenants().RefuseUnknown() {
		losses = append(losses, "tenants: requests for unknown tenants are no longer refused")
	}
	return losses
}

// sameAddress reports whether two listeners have one address. That of all interfaces has three spellings.
func sameAddress(a, b string) bool {
	short := func(s string) string { return strings.TrimPrefix(strings.TrimPrefix(s, "0.0.0.0"), "[::]") }
	return short(a) == short(b)
}

// isWider reports whether other hosts may reach the next address of a listener than the old one.
func isWider(old, next string) bool {
	was, _, _ := net.SplitHostPort(old)
	is, _, _ := net.SplitHostPort(next)
	return was != is && was != "" && !net.ParseIP(was).IsUnspecified() && !net.ParseIP(is).IsLoopback()
}

// compareNetworks names the tenants that lose allowed networks by another plan or their own settings. lostNetworks has the others.
func (d *Changes) compareNetworks(before, after *Side, names []string) {
	var lost []string
	old, next := before.table.Tenants(), after.table.Tenants()
	formerNames := map[tenant.ID]string{}
	for _, name := range names {
		if id := old.Peek(name).ID; id != 0 && id != next.Peek(name).ID {
			formerNames[id] = name
		}
	}
	for _, name := range slices.AppendSeq(slices.Clip(names), old.NamesInPlans()) {
		was, is := old.Peek(name), next.Peek(name)
		former := cmp.Or(formerNames[is.ID], name)
		if former != name {
			was = old.Peek(former)
		}
		isRefused := is.Outcome == tenant.Inactive || is.Outcome == tenant.Unknown && next.RefuseUnknown()
		if !isRefused && allowsMore(old.Terms(&was), next.Terms(&is)) && (was.Own != nil || is.Own != nil || old.PlanName(former, was.Plan) != next.PlanName(name, is.Plan)) {
			lost = append(lost, name)
		}
	}
	if slices.Sort(lost); lost != nil {
		d.Losses = append(d.Losses, "the allow_from of these tenants has changed, so it can let other clients in: "+fewOf(slices.Compact(lost)))
	}
}

// lostClientCerts names the listeners that let in clients whom a demand for certificates has kept out. A new listener counts if all
// old ones had that demand.
func lostClientCerts(before, after *Side) (losses []string) {
	for _, next := range after.cfg.Proxy.Listeners {
		demands, isNew, allDid := next.TLS != nil && next.TLS.RequireClientCert, true, len(before.cfg.Proxy.Listeners) > 0
		for _, old := range before.cfg.Proxy.Listeners {
			did := old.TLS != nil && old.TLS.RequireClientCert
			if allDid = allDid && did; old.Name != next.Name && !sameAddress(old.Address, next.Address) {
				continue
			}
			if isNew = false; did && !demands {
				losses = append(losses, "listener "+next.Name+": require_client_cert no longer keeps clients out")
			} else if trustsMore(old, next, before, after) {
				key := "require_client_cert"
				if !did {
					key = "client_cert of identify"
				}
				if did || after.identifiesByCert() {
					losses = append(losses, "listener "+next.Name+": client_ca_file has changed, so "+key+" can let other clients in")
				}
			}
		}
		if isNew && allDid && !demands {
			losses = append(losses, "listener "+next.Name+" is new, and the first without require_client_cert")
		}
	}
	return losses
}

// trustsMore reports whether a listener accepts the certificates of another authority than before. If the contents are not
// known, the name of the file decides.
func trustsMore(old, next proxy.ListenerConfig, before, after *Side) bool {
	if old.TLS == nil || next.TLS == nil || old.TLS.ClientCAFile == "" || next.TLS.ClientCAFile == "" {
		return false
	}
	were, are := before.Authorities[old.Name], after.Authorities[next.Name]
	if were == nil || are == nil {
		return old.TLS.ClientCAFile != next.TLS.ClientCAFile
	}
	return slices.ContainsFunc(are, func(hash string) bool { return !slices.Contains(were, hash) })
}

// identifiesByCert reports whether a client certificate can prove a tenant.
func (s *Side) identifiesByCert() bool {
	byCert := func(rules []tenant.Rule) bool {
		return slices.ContainsFunc(rules, func(r tenant.Rule) bool { return r.ClientCert != nil })
	}
	return byCert(s.cfg.Tenants.Identify) || slices.ContainsFunc(slices.Collect(maps.Values(s.cfg.Tenants.Services)), byCert)
}

func requiresCredential(f *filter.Config) bool {
	return f.Credential == filter.CredentialRequired || slices.ContainsFunc(f.Rules, func(r filter.Rule) bool { return r.Filters.Credential == filter.CredentialRequired })
}

const (
	ruleEnded   = "the %s of the rule for %s no longer keeps clients out"
	ruleChanged = "the %s of the rule for %s has changed, so it can let other clients in"
	ruleOpened  = "the rule for %s now lets clients in without %s"
)

const identifyChanged = "identify has changed, so credential can let other clients in"

const onlyProven = "requests that only name their tenant are no longer in its bill, and have no quota"

// compareRules names what the next rules no longer do. Both can be nil. keys are those that their cluster has for all requests.
func compareRules(old, next *config.RuleAccess, keys []string, didProve bool) (losses []string) {
	if old == nil {
		old = &config.RuleAccess{}
	}
	if next == nil {
		next = &config.RuleAccess{}
	}
	for _, k := range without(old.Guards, next.Guards) {
		if !slices.Contains(keys, k.Key) {
			losses = append(losses, fmt.Sprintf(ruleEnded, k.Key, k.Rule))
		}
	}
	for _, k := range without(next.Openings, old.Openings) {
		if k.Key == "respond" && !slices.ContainsFunc(old.Guards, func(g config.RuleKey) bool { return g.Key == k.Key }) { // nothing was refused before
			continue
		}
		losses = append(losses, fmt.Sprintf(ruleOpened, k.Rule, k.Key))
	}
	for _, k := range without(next.Proofs, old.Proofs) {
		if !didProve {
			losses = append(losses, fmt.Sprintf("in the rule for %s, %s", k.Rule, onlyProven))
		}
	}
	return losses
}

// without returns the list after taking away one element for each of the others.
func without(list, others []config.RuleKey) []config.RuleKey {
	counts := map[config.RuleKey]int{}
	for _, k := range others {
		counts[k]++
	}
	return slices.DeleteFunc(slices.Clone(list), func(k config.RuleKey) bool {
		counts[k]--
		return counts[k] >= 0
	})
}

// noteLosses notes where a test request has gone, and whether it has lost its tenant.
func (g *hostGroup) noteLosses() {
	b, a := &g.beforeDecision, &g.afterDecision
	if b.Cluster == nil || a.Cluster == nil {
		return
	}
	g.changes[change{b.Cluster.Config.Key, a.Cluster.Config.Key}] = true
	if b.Tenant.Outcome == tenant.Known && a.Tenant.Outcome != tenant.Known {
		name := string(b.Tenant.Name()) // not always the one that the request tried to name
		if strings.HasPrefix(name, testName) {
			name = "(those that are not listed)"
		}
		g.unbilled[name] = true
	}
}

// compareOwnHosts names the own hosts of tenants that no longer reach a member.
func (d *Changes) compareOwnHosts(before, after *Side) {
	var lost []string
	were, are, next := clustersByKey(before.cfg), clustersByKey(after.cfg), after.List.Hosts(before.List.Hosts(nil))
	for old := range cmp.Or(before.List.Hosts(nil), next).All() { // a running Jetway tells only those of the store
		own := next.Find(old.Host)
		isTaken := own != nil && after.table.TakesOwnHost(own) && !before.table.TakesOwnHost(old) // also from an inactive tenant
		if isTaken || before.serves(old, were) && (own == nil || own.Tenant != old.Tenant || !after.serves(own, are)) {
			lost = append(lost, old.Host+" of "+old.Tenant)
		}
	}
	slices.Sort(lost)
	if lost != nil {
		d.Losses = append(d.Losses, "these own hosts no longer reach their tenant: "+fewOf(lost))
	}
	if after.cfg.Tenants.OwnHosts.Proof && !before.cfg.Tenants.OwnHosts.Proof {
		d.Losses = append(d.Losses, "own hosts without a certificate from acme stop until they are proved")
	}
}

// serves reports whether the requests for an own host get to a cluster that takes them.
func (s *Side) serves(own *tenant.OwnHost, clusters map[balancer.ClusterID]*balancer.ClusterConfig) bool {
	r := testRequest(own.Target+own.Path, tenant.Rule{}, "")
	r.Owner, r.SentPath = own.Tenant, []byte("/")
	var d balancer.RoutingDecision
	s.table.Route(&r, &d)
	if s.table.NamesHost([]byte(own.Host)) {
		return !s.table.TakesOwnHost(own)
	}
	if d.Cluster == nil {
		return false
	}
	c := clusters[d.Cluster.Config.Key]
	return len(c.Listeners)+len(c.AllowFrom) == 0
}

// few is how many items of a list a message names.
const few = 10

func fewOf(names []string) string {
	if len(names) > few {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:few], ", "), len(names)-few)
	}
	return strings.Join(names, ", ")
}
