package tenant

import (
	"strings"
	"sync/atomic"
)

// Own has the settings of one tenant in the form that requests use. It is immutable. nil means that there are none.
type Own struct {
	text       string
	values     Plan
	given      uint32 // a bit for each settingKey that values has
	unreadable bool   // only text is valid, so it is not known who may reach the tenant
	problem    error  // of the latest text of the directory; nil: it is this one, and valid
}

// parseOwn returns nil if the text has no settings, or is invalid.
func parseOwn(text string) (*Own, error) {
	if text == "" {
		return nil, nil
	}
	o := &Own{}
	if err := o.apply(text); err != nil || o.given == 0 {
		return nil, err
	}
	o.text = o.format()
	return o, nil
}

// ownOf is parseOwn for a text that counts in any case.
func ownOf(text string) *Own {
	o, err := parseOwn(text)
	if err != nil {
		return &Own{text: strings.Clone(text[:min(len(text), settingsSizeMax+1)]), unreadable: true, problem: err}
	}
	return o
}

// Text returns the settings as Entry.Settings has them.
func (o *Own) Text() string {
	if o == nil {
		return ""
	}
	return o.text
}

// IsUnreadable reports whether the tenant has settings, but it is not known what they say.
func (o *Own) IsUnreadable() bool { return o != nil && o.unreadable }

// Problem says why the settings of the directory do not count; empty: they do.
func (o *Own) Problem() string {
	switch {
	case o == nil || o.problem == nil:
		return ""
	case o.unreadable:
		return "its settings are invalid, so it gets 503: " + o.problem.Error()
	}
	return "its settings are invalid, so the last valid ones count: " + o.problem.Error()
}

// orLast returns the last settings of a tenant in place of unreadable ones, unless these can be about its first allow_from.
func (o *Own) orLast(last *Own) *Own {
	if !o.IsUnreadable() || last.IsUnreadable() {
		return o
	}
	var kept Own
	if last != nil {
		kept = *last
	}
	if (!kept.has(keyAllowFrom) || kept.values.AllowFromDryRun) && strings.Contains(strings.ToLower(o.text), "allow") {
		return o
	}
	kept.problem = o.problem
	return &kept
}

func (o *Own) has(k settingKey) bool { return o != nil && o.given&(1<<k) != 0 }

// Equal reports whether two entries say the same. Use it in place of ==.
func (f Facts) Equal(other Facts) bool {
	sameSettings := f.Own.Text() == other.Own.Text() && f.Own.Problem() == other.Own.Problem()
	f.Own = other.Own
	return sameSettings && f == other
}

// ownPageSize is the number of table entries in an ownPage.
const ownPageSize = 16

// ownPage has the settings of neighboring entries. A table has a page only if one of them has had settings.
type ownPage [ownPageSize]atomic.Pointer[Own]

// factsAt returns the facts of entry i, whose meta is m.
func (t *table) factsAt(i int, m uint64) Facts {
	f := factsOf(m, t.entries[i].id.Load())
	if flagsOf(m)&hasOwn != 0 {
		f.Own = t.ownAt(i)
	}
	return f
}

func (t *table) ownAt(i int) *Own {
	if pages := t.own.Load(); pages != nil {
		if page := (*pages)[i/ownPageSize].Load(); page != nil {
			return page[i%ownPageSize].Load()
		}
	}
	return nil
}

// setOwn sets the settings of entry i. Call it before meta says that there are some.
func (t *table) setOwn(i int, o *Own) {
	if t.ownAt(i) == o {
		return
	}
	if t.own.Load() == nil {
		t.own.Store(new(make([]atomic.Pointer[ownPage], len(t.entries)/ownPageSize+1)))
	}
	page := &(*t.own.Load())[i/ownPageSize]
	if page.Load() == nil {
		page.Store(new(ownPage))
	}
	page.Load()[i%ownPageSize].Store(o)
}

// Terms returns the plan of the tenant in f as its own settings change it; nil: it has neither. It can be part of f, and
// has no name if the tenant has no plan. It allocates nothing.
func (r *Resolver) Terms(f *Found) *Plan {
	p := r.Plan(f)
	if f.Own == nil {
		return p
	}
	if f.terms = (Plan{Limits: Limits{Inherit, Inherit, Inherit, Inherit}, Weight: 1}); p != nil {
		f.terms = *p
	}
	f.Own.replace(&f.terms)
	f.terms.reported = r.amounts
	if r.hasService(f.Own.values.Daily.Service) {
		f.Own.replaceQuota(keyDaily, &f.terms.Daily, &f.Own.values.Daily)
	}
	if r.hasService(f.Own.values.Monthly.Service) {
		f.Own.replaceQuota(keyMonthly, &f.terms.Monthly, &f.Own.values.Monthly)
	}
	if r.hasService(f.Own.values.Minute.Service) {
		f.Own.replaceAmounts(keyMinute, &f.terms.Minute, &f.Own.values.Minute)
	}
	return &f.terms
}

// SetServices sets the names of all services. A tenant's own quota for another one does not count, so that it keeps that of
// its plan. Call it before the resolver is used.
func (r *Resolver) SetServices(names []string) {
	r.allServices = map[string]bool{}
	for _, name := range names {
		r.allServices[name] = true
	}
}

// hasService reports whether the service of a quota exists.
func (r *Resolver) hasService(name string) bool {
	return name == "" || r.allServices == nil || r.allServices[name]
}

// counts reports whether a tenant has a setting that Terms uses.
func (r *Resolver) counts(o *Own, k settingKey) bool {
	switch {
	case !o.has(k):
		return false
	case k >= keyDaily && k <= keyDaily+quotaService:
		return r.hasService(o.values.Daily.Service)
	case k >= keyMonthly && k <= keyMonthly+quotaService:
		return r.hasService(o.values.Monthly.Service)
	case k == keyMinute || k == keyMinute+1:
		return r.hasService(o.values.Minute.Service)
	}
	return true
}

// SettingsProblem says why settings of the tenant in f, or those of its plan, do not count; empty: all do.
func (r *Resolver) SettingsProblem(f *Found) string {
	own := r.ownProblem(f)
	if plan := r.plans.numbers.PlanOf(&f.Facts); r.AwaitsPlan(f) {
		return "only a configuration that is not in use yet has plan " + plan + ", so the tenant gets 503; run jetway reload"
	} else if own == "" && plan != "" && r.Plan(f) == nil {
		return "tenants.plans has no " + plan + ", so the limits, quotas and allow_from of its plan do not count"
	}
	return own
}

func (r *Resolver) ownProblem(f *Found) string {
	if f.Own == nil || f.Own.problem != nil {
		return f.Own.Problem()
	}
	for _, service := range [...]string{f.Own.values.Daily.Service, f.Own.values.Monthly.Service, f.Own.values.Minute.Service} {
		if !r.hasService(service) {
			return "there is no service " + service + ", so its own quota for that does not count"
		}
	}
	for period := Month; period <= Minute; period++ {
		if name := f.Own.values.amountQuota(period).Amounts.UnknownIn(r.Amounts()); name != "" {
			return "tenants.amounts has no " + name + ", so its own limit for that does not count"
		}
	}
	return ""
}

// replace puts the settings into a plan, apart from the quotas.
func (o *Own) replace(p *Plan) {
	v := &o.values
	if o.has(keyRate) {
		p.Rate, p.Burst = v.Rate, Inherit // the burst of the plan belongs to its own rate
	}
	o.take(keyBody, &p.Body, v.Body)
	o.take(keyInFlight, &p.InFlight, v.InFlight)
	o.take(keyBurst, &p.Burst, v.Burst)
	o.take(keyWeight, &p.Weight, v.Weight)
	o.take(keyGuaranteed, &p.Guaranteed, v.Guaranteed)
	if o.has(keyAllowFrom) {
		p.AllowFrom, p.AllowFromDryRun = v.AllowFrom, false // the dry run of the plan belongs to its own list
	}
	o.take(keyDryRun, &p.AllowFromDryRun, v.AllowFromDryRun)
}

func (o *Own) replaceQuota(first settingKey, q, own *Quota) {
	o.take(first+quotaRequests, &q.Requests, own.Requests)
	o.take(first+quotaBytes, &q.Bytes, own.Bytes)
	o.take(first+quotaMemberTime, &q.MemberTime, own.MemberTime)
	o.replaceAmounts(first+quotaAmounts, &q.AmountQuota, &own.AmountQuota)
}

// replaceAmounts gets the key of the amounts, which that of the service follows.
func (o *Own) replaceAmounts(k settingKey, q, own *AmountQuota) {
	if o.has(k) {
		q.Amounts, q.ofPlan = own.Amounts, q.Amounts
	}
	o.take(k+1, &q.Service, own.Service)
}

func (o *Own) take[T comparable](k settingKey, to *T, own T) {
	if o.has(k) {
		*to = own
	}
}
