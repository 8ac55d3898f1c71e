package daemon

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"math"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/app/admin"
	"jetway/app/order"
	"jetway/balancer"
	"jetway/internal/value"
	"jetway/proxy"
	"jetway/tenant"
)

// explain simulates a request. The load balancer does not have to run.
func (lb *loadBalancer) explain(q admin.ExplainRequest) (v admin.Explanation, err error) {
	defer lb.hideCredentials(&v)
	q = withUserInHeader(q)
	asked, err := toProxyRequest(q)
	if err != nil {
		return admin.Explanation{}, err
	}
	began := time.Now()
	e, err := lb.server.Explain(asked)
	if err != nil {
		return admin.Explanation{}, err
	}
	v = admin.Explanation{Live: lb.ready.Load(), Site: e.Site, SiteReason: e.SiteReason, TableGeneration: lb.router.Table().Generation(), Request: q,
		Arrival: admin.ExplainedArrival{Listener: e.Listener, PublicPort: e.PublicPort, TLS: e.TLS, Client: e.Client.String(), FromTrustedProxy: e.Trusted}}
	if v.Route = e.Origin; e.Status != 0 {
		v.Response = &admin.ExplainedResponse{Status: e.Status, Reason: e.Reason, Text: e.Text, RetryAfter: e.RetryAfter}
	}
	for _, f := range e.Filters {
		v.Filters = append(v.Filters, admin.ExplainedFilter(f))
	}
	if e.MaxQueueTime > 0 {
		v.Queued = &admin.ExplainedQueue{Busy: e.Prediction.Choice != nil, Timeout: e.MaxQueueTime.String(), Ahead: e.RequestsAhead}
	}
	d := e.RoutingDecision
	h := d.Host
	if h == nil {
		h = e.ForbiddenHost
	}
	if h == nil {
		return v, nil
	}
	v.Host = &admin.ExplainedHost{Name: e.Host, Pattern: h.Pattern, Service: cmp.Or(h.Service, d.Service()), SubDomain: h.SubDomains, Restricted: e.ForbiddenHost != nil, Target: e.Target}
	if d.Host == nil || d.Cluster != nil && !d.Cluster.Config.HasDomain() {
		return v, nil
	}
	v.Tenant = lb.explainedTenant(e, time.Since(began))
	v.Tenant.Sites, v.Tenant.MissingDomain = d.Sites, d.Place.Missing
	v.Tenant.State = order.ViewCondition(d.Service(), lb.router.Table().ConditionOf(&d.Tenant, d.Orders, d.Service()))
	if d.Orders.Holds(d.Service(), false) {
		v.Tenant.Pause = order.ViewOrders(d.Orders.Decode(), lb.orders.held(context.Background())[string(d.Tenant.Name())]).Pause
	}
	if d.Cluster == nil {
		return v, nil
	}
	addDomainAndChoice(&v, e)
	return v, nil
}

// withUserInHeader moves the user and the password of a URL into Authorization, as clients do, unless there is such a header.
func withUserInHeader(q admin.ExplainRequest) admin.ExplainRequest {
	scheme, rest, _ := strings.Cut(q.URL, "://")
	at := strings.LastIndexByte(rest[:strings.IndexAny(rest+"/", "/?#")], '@')
	if at < 0 || strings.HasPrefix(q.URL, "/") {
		return q
	}
	q.URL = scheme + "://" + rest[at+1:]
	if at == 0 || hasHeader(q, "authorization") {
		return q
	}
	user, password, _ := strings.Cut(rest[:at], ":")
	login := user + ":" + password
	if plain, err := url.PathUnescape(login); err == nil {
		login = plain
	}
	q.Headers = append(slices.Clip(q.Headers), [2]string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(login))})
	return q
}

func hasHeader(q admin.ExplainRequest, name string) bool {
	return slices.ContainsFunc(q.Headers, func(f [2]string) bool { return strings.EqualFold(f[0], name) })
}

// toProxyRequest converts a request of the admin API for the proxy. It does not
// change the path, because an unusual path can be the reason for the result.
func toProxyRequest(q admin.ExplainRequest) (proxy.ExplainRequest, error) {
	p := proxy.ExplainRequest{Method: q.Method, Target: q.URL, Listener: q.Listener, Client: netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	if p.Method == "" {
		p.Method = "GET"
	}
	host := ""
	if scheme, rest, absolute := strings.Cut(q.URL, "://"); absolute && !strings.HasPrefix(q.URL, "/") {
		rest, _, _ = strings.Cut(rest, "#")
		host, p.Target = rest, "/"
		if i := strings.IndexAny(rest, "/?"); i >= 0 {
			host, p.Target = rest[:i], rest[i:]
		}
		if !strings.HasPrefix(p.Target, "/") {
			p.Target = "/" + p.Target
		}
		p.TLS = strings.EqualFold(scheme, "https")
		if host == "" || !p.TLS && !strings.EqualFold(scheme, "http") {
			return p, fmt.Errorf("cannot explain %q: expected http://HOST/PATH, https://HOST/PATH or /PATH with a Host header", q.URL)
		}
		p.PublicPort = portOf(host, p.TLS)
	}
	hosted := hasHeader(q, "host")
	switch {
	case host == "" && !hosted:
		return p, fmt.Errorf("cannot explain %q: it has no host; expected http://HOST/PATH, or a Host header", q.URL)
	case !hosted:
		p.Headers = append(p.Headers, [2]string{"Host", value.ASCIIHost(host)})
	}
	p.Headers = append(p.Headers, q.Headers...)
	if q.Client != "" {
		var err error
		if p.Client, err = netip.ParseAddr(q.Client); err != nil {
			return p, fmt.Errorf("cannot use client %q: expected an IP address", q.Client)
		}
	}
	return p, nil
}

// portOf returns the port of host, or the default port of the scheme.
func portOf(host string, tls bool) uint16 {
	if _, port, err := net.SplitHostPort(host); err == nil {
		if n, err := strconv.ParseUint(port, 10, 16); err == nil {
			return uint16(n)
		}
	}
	if tls {
		return 443
	}
	return 80
}

// explainedTenant says which tenant the request has and where this information
// comes from.
func (lb *loadBalancer) explainedTenant(e *proxy.Explanation, took time.Duration) *admin.ExplainedTenant {
	f, k := &e.RoutingDecision.Tenant, e.TenantInfo
	t := &admin.ExplainedTenant{Name: string(f.Name()), Outcome: f.Outcome.String(), Rule: e.RoutingDecision.TenantRule(), Stale: k.RefreshFailed, FromPeer: k.FromPeer}
	t.Proof, t.OnlyNamed = e.Proof, e.RoutingDecision.IsOnlyNamed() && f.Outcome == tenant.Known
	t.SettingsInEffect, t.SettingsProblem, t.NotAllowed = e.Settings, lb.router.Table().Tenants().SettingsProblem(f), e.NotAllowed
	if f.Outcome == tenant.Ambiguous {
		t.Proof = "" // the name is the other one
	}
	if f.Outcome == tenant.Known || f.Outcome == tenant.Inactive {
		t.ID, t.TextID = f.ID.Public(), f.TextID
	}
	if f.Outcome == tenant.None || f.Outcome == tenant.Super || t.Name == "" {
		return t
	}
	u := lb.tenants.current()
	if t.Directory = u.cfg.Kind(); u.cfg.TenantsFile != "" {
		t.Directory += " " + u.cfg.TenantsFile
		t.Age = time.Since(u.loadedAt).Round(time.Second).String()
	}
	if k.FromCache && k.Age >= 0 {
		t.Age, t.LookedUp = k.Age.Round(time.Millisecond).String(), k.Age <= took
	}
	t.RefreshDue = k.FromCache && !k.Fresh
	return t
}

func addDomainAndChoice(v *admin.Explanation, e *proxy.Explanation) {
	d := e.RoutingDecision
	c := d.Cluster.Config
	v.Domain = &admin.ExplainedDomain{Name: c.Key.Domain, SubDomain: c.Key.SubDomain, Range: "*", PlacedBy: d.PlacedBy(), Balance: c.Balance, LowerScoreWins: true}
	if i := tenant.FindIDRange(c.TenantRanges.IDRanges(), d.Tenant.ID); d.Tenant.Outcome == tenant.Known && i >= 0 {
		v.Domain.Range = c.TenantRanges.IDRanges()[i].String()
	} else if !c.TenantRanges.HasWildcard() {
		v.Domain.Range = ""
	}
	v.Domain.Rule = d.DescribeSplit()
	if l := e.Limits; l != (tenant.Limits{}) {
		v.Limits = &admin.ExplainedLimits{Rate: l.Rate, Burst: l.BurstSize(), InFlight: l.InFlight, Body: l.Body, DryRun: c.LimitsDryRun,
			Result: [...]string{"admitted", "in_flight", "rate"}[e.LimitResult]}
	}
	if e.Affinity != "" {
		v.Session = &admin.ExplainedSession{Mode: string(e.Affinity), Result: e.Session.String()}
		if e.SessionEndpoint != nil {
			v.Session.Member = e.SessionEndpoint.Upstream.Member().ID
		}
	}
	for i := range e.Candidates {
		v.Candidates = append(v.Candidates, explainedCandidate(&e.Candidates[i], e))
	}
	if len(e.MemberHeaders) > 0 {
		v.ForwardedRequest = strings.Split(strings.TrimRight(string(e.MemberHeaders), "\r\n"), "\r\n")
	}
	f := e.Prediction
	if f.Choice == nil {
		return
	}
	v.Choice = &admin.ExplainedChoice{ID: f.Choice.Upstream.Member().ID, Address: f.Choice.Address, TLS: f.Choice.TLS,
		Reason: whyChosen(e), Certain: f.Certain}
	if !f.Certain {
		for _, a := range f.PossibleChoices {
			v.Choice.PossibleMembers = append(v.Choice.PossibleMembers, a.Upstream.Member().ID)
		}
	}
}

func explainedCandidate(c *balancer.Candidate, e *proxy.Explanation) admin.ExplainedCandidate {
	s := c.Upstream.Status(e.Now.UnixNano())
	v := admin.ExplainedCandidate{ID: s.Member.ID, State: s.State, Grade: c.Grade, InFlight: s.InFlight, Weight: s.Weight, Zone: s.Member.Zone,
		Chosen: c.Endpoint != nil && c.Endpoint == e.Prediction.Choice}
	if c.Endpoint == nil {
		reason, cure := e.RoutingDecision.Cluster.Config.WhyNoPort(&s.Member, balancer.Listener{PublicPort: e.PublicPort, TLS: e.TLS})
		v.Reason = reason + "; needs " + cure
		return v
	}
	if !math.IsNaN(c.Score) && !math.IsInf(c.Score, 0) {
		v.Score = &c.Score
	}
	v.Address, v.TLS = c.Endpoint.Address, c.Endpoint.TLS
	switch {
	case s.State != balancer.StateUp:
		v.Reason = s.Reason
	case c.BackupShare == 0:
		v.Reason = "backup member, not needed now"
	case c.BackupShare < 1:
		v.Reason = fmt.Sprintf("backup member: %.0f%% of its share", 100*c.BackupShare)
	case s.SlowStartFactor < 1:
		v.Reason = fmt.Sprintf("slow start: %.0f%% of its share", 100*s.SlowStartFactor)
	default:
		if r := proxy.LastInvalidResponse(c.Endpoint); r != nil {
			v.Reason = fmt.Sprintf("sent an invalid response %s ago: %s", e.Now.Sub(r.Time).Round(time.Second), r.Rule)
		}
	}
	return v
}

// whyChosen returns the reason for the choice as text.
func whyChosen(e *proxy.Explanation) string {
	f := e.Prediction
	switch {
	case e.SessionEndpoint != nil && f.Choice == e.SessionEndpoint:
		return "it has the session"
	case e.ChosenByHash && e.Affinity == balancer.AffinitySource:
		return "by the hash of the client's address or header"
	case e.ChosenByHash:
		return "by the hash of the session cookie"
	case len(e.Candidates) == 1:
		return "the only member"
	case f.Certain:
		return whyZone(e) + f.Reason
	}
	return whyZone(e) + "random choice between equal members"
}

// whyZone says why the choice is in its zone, if this matters. The result is the beginning of a text.
func whyZone(e *proxy.Explanation) string {
	f := e.Prediction
	switch stay := math.Round(100 * f.SameZone); {
	case f.Zone == "":
		return ""
	case stay > 0 && stay < 100:
		return fmt.Sprintf("%.0f%% of the requests stay in zone %s, the others go to zones with less load; ", stay, f.Zone)
	case f.Choice.Upstream.Member().Zone == f.Zone:
		return "in the same zone; "
	}
	return fmt.Sprintf("no member in zone %s can take it; ", f.Zone)
}
