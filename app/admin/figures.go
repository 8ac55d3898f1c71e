package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"jetway/app/order"
	"jetway/app/usage"
	"jetway/internal/problem"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// Figures describe some requests of a tenant, on all load balancers.
type Figures struct {
	usage.Amounts
	P50     float64           `json:"p50_seconds"` // within 5 %; 0: no request has ended
	P99     float64           `json:"p99_seconds"`
	Reasons map[string]uint64 `json:"reasons,omitempty"` // requests that Jetway refused or cut off, or whose client left
}

// TenantHour has the figures of one tenant in the last hour. A day has the same form, but no domains; its spans are hours, and its
// paths those of the last 18 to 24 hours.
type TenantHour struct {
	Figures
	Domains      []DomainFigures `json:"domains"`
	Spans        []SpanFigures   `json:"spans"`           // single minutes, or up to ten for a tenant that is neither busy nor suffers; none without requests
	Paths        []PathCost      `json:"paths,omitempty"` // the costliest in the last 30 to 60 minutes
	Suffering    string          `json:"suffering,omitempty"`
	Missing      []usage.Missing `json:"missing"`                  // load balancers that are not included
	MayLackHours bool            `json:"may_lack_hours,omitempty"` // the memory for days is full, and busier tenants have it
}

// PathCost has estimates for the requests with one method and path.
type PathCost struct {
	Service            string  `json:"service"`
	Path               string  `json:"path"` // such as GET /orders/{id}
	Requests           uint64  `json:"requests"`
	WholeMemberSeconds float64 `json:"whole_member_seconds"`
	Share              float64 `json:"share"` // of the tenant's time, from 0 to 1
}

// pathsShown is the number of paths in a TenantHour.
const pathsShown = 10

// DomainFigures are the figures in one domain.
type DomainFigures struct {
	Service string `json:"service"`
	Domain  string `json:"domain"` // empty: the requests were refused before
	Figures
}

// SpanFigures are the figures of some minutes.
type SpanFigures struct {
	From    time.Time `json:"from"`
	Minutes int       `json:"minutes"`
	Figures
}

// QuotaView is a quota of a tenant.
type QuotaView struct {
	Period  string    `json:"period"` // minute, day or month
	Of      string    `json:"of"`     // requests, bytes, member_seconds or an amount
	Used    float64   `json:"used"`
	Limit   float64   `json:"limit"`
	Until   time.Time `json:"until"`
	Service string    `json:"service,omitempty"` // missing: all
}

// TenantRanking has the tenants with the greatest figures.
type TenantRanking struct {
	SchemaVersion int             `json:"schema_version"`
	By            string          `json:"by"`
	Minutes       int             `json:"minutes"`
	Active        int             `json:"active"` // number of tenants with requests in this time, of those that match
	Tenants       []RankedTenant  `json:"tenants"`
	Others        Figures         `json:"others"`         // of the other active tenants
	WithoutTenant Figures         `json:"without_tenant"` // requests without a known tenant
	Missing       []usage.Missing `json:"missing"`        // load balancers that are not included
}

// RankedTenant is a tenant of a TenantRanking.
type RankedTenant struct {
	Name      string `json:"name"`
	Suffering string `json:"suffering,omitempty"`
	Figures
}

func figuresOf(f *meter.Figures) Figures {
	seconds := func(q float64) float64 { return f.Times.Quantile(q).Round(time.Microsecond).Seconds() }
	v := Figures{Amounts: usage.AmountsOf(&f.Counts, f.Amounts), P50: seconds(0.5), P99: seconds(0.99), Reasons: map[string]uint64{}}
	for _, r := range f.Reasons {
		v.Reasons[r.Code] = r.Requests
	}
	return v
}

// RankOrders are the values of the parameter "by".
const RankOrders = "requests, errors, latency, time or bytes"

// rankBy returns what an order compares; nil: there is no such order.
func rankBy(order string) func(*meter.Figures) uint64 {
	return map[string]func(*meter.Figures) uint64{
		"requests": func(f *meter.Figures) uint64 { return f.Counts.Requests() },
		"errors":   func(f *meter.Figures) uint64 { return f.Counts[meter.Status5xx] },
		"latency":  func(f *meter.Figures) uint64 { return uint64(f.Times.Quantile(0.99)) },
		"time":     func(f *meter.Figures) uint64 { return f.Counts[meter.MemberMicros] },
		"bytes":    func(f *meter.Figures) uint64 { return f.Counts[meter.BytesIn] + f.Counts[meter.BytesOut] },
	}[order]
}

// figureOps returns the routes for what tenants use.
func (s *Server) figureOps() []*order.Op {
	return []*order.Op{
		order.Get("/figures", "the tenants with most requests, errors, time or bytes, on all load balancers",
			s.ranking).ForTenants().Does(order.SlowRead),
		order.Get("/usage", "what each tenant has used of each service, on all load balancers", s.usage).
			For(order.SignUpCode | order.OneTenant).Does(order.SlowRead),
		order.Get("/advice", "which tenants use how much of which domain, and moves that would even it out", s.advice).
			Does(order.SlowRead),
	}
}

func (s *Server) ranking(c *order.Call, in *struct {
	By      string `query:"by" default:"requests" doc:"requests, errors, latency, time or bytes"`
	Top     int    `query:"top" default:"20" max:"1000000" doc:"number of tenants"`
	Minutes int    `query:"minutes" default:"60" min:"1" max:"60" doc:"how far back"`
	Match   string `query:"match" doc:"only tenants whose name contains this"`
	Service string `query:"service" doc:"only this service"`
	Tenants string `query:"tenants" doc:"only these tenants, with commas between them"`
}) (*TenantRanking, error) {
	v := TenantRanking{By: in.By, Minutes: in.Minutes, Tenants: []RankedTenant{}}
	value := rankBy(v.By)
	if value == nil {
		return nil, refusal(http.StatusBadRequest,
			fmt.Errorf(`parameter "by" is %s; expected %s`, quote(v.By), RankOrders))
	}
	type ranked struct {
		name  string
		value uint64
		meter.Figures
	}
	all := map[string]*ranked{"": {}}
	q := meter.Query{Minutes: v.Minutes, Match: strings.ToLower(in.Match), Service: in.Service}
	if names := strings.ToLower(in.Tenants); names != "" {
		q.Tenants = strings.Split(names, ",")
	}
	v.Missing = nonNil(s.deps.Usage.Rows(c, q, func(row *meter.Row) {
		if all[row.Tenant] == nil {
			all[row.Tenant] = &ranked{name: row.Tenant}
		}
		all[row.Tenant].Add(&row.Figures)
	}))
	v.WithoutTenant = figuresOf(&all[""].Figures)
	delete(all, "")
	list := slices.Collect(maps.Values(all))
	for _, t := range list {
		t.value = value(&t.Figures)
	}
	slices.SortFunc(list, func(a, b *ranked) int {
		if a.value != b.value {
			return cmp.Compare(b.value, a.value)
		}
		return cmp.Or(cmp.Compare(b.Counts.Requests(), a.Counts.Requests()), cmp.Compare(a.name, b.name))
	})
	var others meter.Figures
	suffering := s.sufferingByName()
	for i, t := range list {
		if i < in.Top {
			v.Tenants = append(v.Tenants, RankedTenant{t.name, suffering[t.name], figuresOf(&t.Figures)})
		} else {
			others.Add(&t.Figures)
		}
	}
	v.Active, v.Others = len(list), figuresOf(&others)
	return &v, nil
}

// addFigures adds the last hour and the quotas to the view of a tenant; on request, also the last day.
func (s *Server) addFigures(ctx context.Context, v *TenantView, withDay bool) {
	if s.deps.Usage == nil {
		return
	}
	if v.LastHour = s.figuresOfTenant(ctx, v.Name, false); withDay {
		v.LastDay = s.figuresOfTenant(ctx, v.Name, true)
	}
	var f tenant.Found
	if tenants := s.deps.Router.Table().Tenants(); tenants.ResolveName(&f, v.Name, time.Now().UnixNano()) == nil {
		if f.Outcome == tenant.Inactive { // what it has used counts again when it is enabled
			f.Outcome = tenant.Known
		}
		v.Quotas, v.PlanInEffect = quotasOf(tenants.QuotaPlan(&f), s.deps.Usage.Meter, meter.Label(v.Name, f.Who())), tenants.PlanName(v.Name, f.Plan)
	}
}

func (s *Server) figuresOfTenant(ctx context.Context, name string, ofDay bool) *TenantHour {
	var all meter.Figures
	var spans []meter.Row
	domains := usage.Sums{}
	id := s.deps.Router.Table().Tenants().WhoHas(name).ID // a peer can have given the name to another tenant
	missing := s.deps.Usage.Rows(ctx, meter.Query{Tenants: []string{name}, ID: id, Minutes: meter.HistoryMinutes, BySpan: true, Day: ofDay}, func(row *meter.Row) {
		span := meter.Row{First: row.First, Last: row.Last}
		if ofDay {
			span.First, span.Last = row.First/60*60, row.First/60*60+59
		} else {
			domains.Add(row)
		}
		all.Add(&row.Figures)
		span.Add(&row.Figures)
		spans = append(spans, span)
	})
	h := &TenantHour{Figures: figuresOf(&all), Domains: []DomainFigures{}, Spans: joinSpans(spans), Suffering: s.sufferingByName()[name], Missing: nonNil(missing),
		MayLackHours: ofDay && s.deps.Usage.Meter.MayLackHours(name)}
	for key, f := range domains {
		h.Domains = append(h.Domains, DomainFigures{key.Service, key.Domain, figuresOf(f)})
	}
	slices.SortFunc(h.Domains, func(a, b DomainFigures) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Domain, b.Domain))
	})
	paths := s.deps.Usage.Paths(ctx, name, id, ofDay)
	for _, p := range paths.List[:min(len(paths.List), pathsShown)] {
		h.Paths = append(h.Paths, PathCost{p.Service, p.Text, uint64(p.Requests + 0.5), float64(p.Micros) / 1e6, float64(p.Micros) / float64(max(paths.Micros, 1))})
	}
	return h
}

// joinSpans sorts spans, and adds up those that overlap, such as those of several load balancers.
func joinSpans(spans []meter.Row) []SpanFigures {
	slices.SortFunc(spans, func(a, b meter.Row) int { return cmp.Compare(a.First, b.First) })
	list := []SpanFigures{}
	for len(spans) > 0 {
		sum := spans[0]
		for spans = spans[1:]; len(spans) > 0 && spans[0].First <= sum.Last; spans = spans[1:] {
			sum.Last = max(sum.Last, spans[0].Last)
			sum.Add(&spans[0].Figures)
		}
		list = append(list, SpanFigures{time.Unix(sum.First*60, 0).UTC(), int(sum.Last-sum.First) + 1, figuresOf(&sum.Figures)})
	}
	return list
}

func quotasOf(plan *tenant.Plan, m *meter.Meter, label string) (list []QuotaView) {
	if !plan.HasQuota() {
		return nil
	}
	for _, q := range m.Quotas(label, plan) {
		list = append(list, QuotaView{q.Period.String(), q.Name, float64(q.Used) / q.Unit, float64(q.Limit) / q.Unit, q.To, q.Service})
	}
	return list
}

// howItSuffers returns a short sentence about a tenant, without its name.
func howItSuffers(s *meter.Sufferer) (what, more string) {
	switch {
	case s.Failed > 0.995:
		return "gets errors", "all of its requests fail"
	case s.Failed > 0:
		return "gets errors", fmt.Sprintf("%.0f %% of its requests fail", 100*s.Failed)
	}
	return "is slow", fmt.Sprintf("its requests take about %s instead of %s", ShortDuration(s.Took.Seconds()), ShortDuration(s.Usual.Seconds()))
}

// ShortDuration formats seconds with two or three digits.
func ShortDuration(seconds float64) string {
	switch {
	case seconds < 0.00995:
		return fmt.Sprintf("%.1f ms", seconds*1000)
	case seconds < 0.9995:
		return fmt.Sprintf("%.0f ms", seconds*1000)
	case seconds < 120:
		return fmt.Sprintf("%.1f s", seconds)
	case seconds < 7200:
		return fmt.Sprintf("%.1f min", seconds/60)
	}
	return fmt.Sprintf("%.1f h", seconds/3600)
}

func (s *Server) sufferingByName() map[string]string {
	all := map[string]string{}
	for _, t := range s.deps.Usage.Suffering() {
		_, all[t.Tenant] = howItSuffers(&t)
	}
	return all
}

// usageProblems returns the tenants that suffer while the others are well, and whether usage cannot be written.
// A tenant that floods is a problem already.
func (s *Server) usageProblems(r *http.Request, floods []Flood) (list []problem.Problem) {
	if s.deps.Usage == nil {
		return nil
	}
	for i, t := range s.deps.Usage.Suffering() {
		what, more := howItSuffers(&t)
		code := problem.TenantSlow
		if t.Failed > 0 {
			code = problem.TenantErrors
		}
		p := code.Say("a tenant " + what).See("jetway tenants top --by errors")
		if isOperator(r) {
			p = code.Say(t.Tenant + " " + what).See("jetway tenants show " + t.Tenant).OfTenant(t.Tenant)
		}
		p = p.And(more)
		p.Text += ", while other tenants are well" // the code says this too
		if i < problemNamesMax && !slices.Contains(list, p) && !slices.ContainsFunc(floods, func(f Flood) bool { return f.Tenant == t.Tenant }) {
			list = append(list, p)
		}
	}
	if why := s.deps.Usage.Failure(); why != "" {
		if !isOperator(r) {
			hide(&why)
		}
		list = append(list, because(problem.UsageNotWritten.Say("usage cannot be written").And("Jetway keeps it in memory, and a stop would lose it"), why).See("jetway events"))
	}
	return list
}

// UsageReport is what tenants have used.
type UsageReport struct {
	SchemaVersion int `json:"schema_version"`
	usage.Result
	Warnings []string `json:"warnings,omitempty"` // the tenant can be a mistyped name, or have a namesake
}

// UsageRequest says which usage to return.
type UsageRequest struct {
	From    string `query:"from" doc:"a month, a day or a time; default: this month"`
	To      string `query:"to" doc:"a month or a day, which is included, or a time; default: now"`
	Tenant  string `query:"tenant" doc:"only this tenant; empty: all"`
	Records bool   `query:"records" doc:"also return the records"`
}

// Query checks the request, and returns it for package usage.
func (in *UsageRequest) Query() (usage.Query, error) {
	q, err := usage.NewQuery(in.From, in.To, time.Now())
	if name := strings.ToLower(in.Tenant); name != "" {
		if q.Tenant = &name; err == nil && !tenant.ValidName(name) {
			err = fmt.Errorf("tenant is %s; expected letters, digits, dots, hyphens and underscores", quote(name))
		}
	}
	q.Records = in.Records
	return q, err
}

// bill returns the usage, with all amounts of the configuration in its total.
func (s *Server) bill(ctx context.Context, q usage.Query) (usage.Result, error) {
	result, err := s.deps.Usage.Usage(ctx, q)
	if tenants := s.deps.Router.Table().Tenants(); tenants != nil {
		result.Total.Include(tenants.Amounts())
	}
	return result, err
}

func (s *Server) usage(c *order.Call, in *UsageRequest) (*UsageReport, error) {
	r := c.Request
	if operatorOf(r).scope == order.ScopeOneTenant {
		return s.ownUsage(c, in)
	}
	q, err := in.Query()
	if err != nil {
		return nil, refusal(http.StatusBadRequest, err)
	}
	ctx, cancel := context.WithTimeout(c, LongRequestTimeout-time.Minute)
	defer cancel()
	if q.Tenant != nil {
		if err := c.CatchUpOnNames(ctx, *q.Tenant); err != nil {
			return nil, err
		}
	}
	q.FindWho(s.deps.Router.Table().Tenants())
	result, err := s.bill(ctx, q)
	if err != nil {
		return nil, err
	}
	v := UsageReport{Result: result, Warnings: result.LeftOut()}
	for _, name := range slices.Sorted(maps.Keys(r.URL.Query())) {
		if !slices.Contains([]string{"from", "to", "tenant", "records"}, name) {
			v.Warnings = append(v.Warnings, "the parameter "+quote(name)+" is ignored; expected from, to, tenant or records")
			break
		}
	}
	if q.Tenant == nil && r.URL.Query().Has("tenant") { // probably an empty variable of a script
		v.Warnings = append(v.Warnings, "the parameter tenant is empty, so the bill has all tenants")
	}
	if q.Tenant != nil && len(v.Sums)+len(v.Records)+v.Namesakes == 0 {
		unknown, _ := s.unknownTenantWarningsIn(ctx, *q.Tenant, q, true)
		v.Warnings = append(v.Warnings, unknown...)
	}
	return &v, nil
}
