package meter

import (
	"hash/maphash"
	"time"

	"jetway/tenant"
)

// Use has what quotas limit: requests, bytes, and microseconds at members.
type Use [3]int64

// Indexes of Use.
const (
	UseRequests = iota
	UseBytes
	UseMemberMicros
	useAmount = 0 // the account of an amount has only this
)

// LimitsOf returns the limits of a quota; 0: no limit.
func LimitsOf(q *tenant.Quota) Use {
	return Use{int64(q.Requests), q.Bytes, q.MemberTime.Microseconds()}
}

// Spent is what a tenant has used on a day, and in its month up to then. Days are those of UTC.
type Spent struct {
	Date       int32 // see DateOf
	Day, Month Use
}

const secondsPerDay = 24 * 60 * 60

// DateOf returns the number of a day, since 1970.
func DateOf(t time.Time) int32 { return int32(t.Unix() / secondsPerDay) }

// Bounds returns the beginning and the end of the day or the month of a date.
func Bounds(date int32, monthly bool) (from, to time.Time) {
	from = time.Unix(int64(date)*secondsPerDay, 0).UTC()
	if !monthly {
		return from, from.AddDate(0, 0, 1)
	}
	from = from.AddDate(0, 0, 1-from.Day())
	return from, from.AddDate(0, 1, 0)
}

// On returns what still counts on another day.
func (s Spent) On(date int32) Spent {
	if date == s.Date {
		return s
	}
	if from, to := Bounds(date, true); s.Date >= DateOf(from) && s.Date < DateOf(to) {
		return Spent{Date: date, Month: s.Month}
	}
	return Spent{Date: date}
}

// Add adds more. The result is for the date of more.
func (s *Spent) Add(more Spent) {
	*s = s.On(more.Date)
	for i := range s.Day {
		s.Day[i] += more.Day[i]
		s.Month[i] += more.Month[i]
	}
}

// Negative returns what must be added to take s away.
func (s Spent) Negative() Spent {
	for i := range s.Day {
		s.Day[i], s.Month[i] = -s.Day[i], -s.Month[i]
	}
	return s
}

// account is what a tenant has spent: on this load balancer up to the last TakeUsage, and on all peers.
type account struct{ own, peers Spent }

func (sh *shard) account(tenant string) *account {
	a := sh.spent[tenant]
	if a == nil {
		if sh.spent == nil {
			sh.spent = map[string]*account{}
		}
		a = &account{}
		sh.spent[tenant] = a
	}
	return a
}

// HasQuotas reports whether SetCounting has asked for any accounts.
func (m *Meter) HasQuotas() bool { return m.quotas.Load() }

// Date returns the day of SetDay.
func (m *Meter) Date() int32 { return m.day.Load() }

// SetDay says which day it is for quotas.
func (m *Meter) SetDay(date int32) {
	if m.day.Swap(date) == date {
		return
	}
	m.eachShard(func(sh *shard) {
		for name, a := range sh.spent {
			if a.own, a.peers = a.own.On(date), a.peers.On(date); a.own.Month == (Use{}) && a.peers.Month == (Use{}) {
				delete(sh.spent, name)
			}
		}
	})
}

// AddSpent adds what another process of this load balancer has counted.
func (m *Meter) AddSpent(tenant string, more Spent) {
	more = more.On(m.day.Load())
	m.shardOf(tenant).locked(func(sh *shard) { sh.account(tenant).own.Add(more) })
}

// SetPeersSpent takes the sum of what counts for a tenant beside its own account on this load balancer.
func (m *Meter) SetPeersSpent(tenant string, sum Spent) {
	sum = sum.On(m.day.Load())
	m.shardOf(tenant).locked(func(sh *shard) {
		if sum.Month != (Use{}) || sh.spent[tenant] != nil {
			sh.account(tenant).peers = sum
		}
	})
}

// EachSpent calls f with what each tenant has spent on this load balancer, up to the last TakeUsage. f must
// not block or call the Meter.
func (m *Meter) EachSpent(f func(tenant string, s Spent)) {
	m.eachShard(func(sh *shard) {
		for name, a := range sh.spent {
			if a.own.Month != (Use{}) {
				f(name, a.own)
			}
		}
	})
}

// RecentlySpent is EachSpent up to now, but only for the tenants with a quota that have had requests
// since the last call, or have some running.
func (m *Meter) RecentlySpent(f func(tenant string, s Spent)) {
	date := m.day.Load()
	m.eachShard(func(sh *shard) {
		for name, e := range sh.tenants {
			if e.hasQuota {
				e.hasQuota = e.running > 0
				f(name, e.spent(sh.spent[name], scope{}, date, false))
			}
			for u := e.uses; u != nil; u = u.next {
				if u.hasQuota {
					u.hasQuota = u.running > 0
					f(u.account, e.spent(sh.spent[u.account], u.scope, date, false))
				}
			}
		}
	})
}

// spent returns what a tenant has spent up to now. e and a can be nil.
func (e *entry) spent(a *account, of scope, date int32, withPeers bool) Spent {
	s := Spent{Date: date}
	if a != nil {
		if s = a.own.On(date); withPeers {
			s.Add(a.peers.On(date))
		}
	}
	for i := 0; e != nil && i < len(e.rows); i++ {
		if of.service != "" && e.rows[i].service != of.service {
			continue
		}
		c := e.rows[i].unbilled()
		use := of.useOf(&c, e.rows[i].amounts)
		s.Add(Spent{date, use, use})
	}
	return s
}

// Spent returns what a tenant has spent on all load balancers.
func (m *Meter) Spent(tenant string) Spent { return m.spentBy(tenant, true) }

// SpentHere is Spent without what SetPeersSpent has got.
func (m *Meter) SpentHere(tenant string) Spent { return m.spentBy(tenant, false) }

func (m *Meter) spentBy(account string, withPeers bool) (s Spent) {
	tenant, of := scopeOf(account)
	m.shardOf(tenant).locked(func(sh *shard) { s = sh.tenants[tenant].spent(sh.spent[account], of, m.day.Load(), withPeers) })
	return s
}

// Exceeded is a quota that a tenant has used up.
type Exceeded struct {
	Period     tenant.Period
	Kind       int    // index of Use
	Amount     string // in place of Kind
	Limit      int64
	IsReserved bool // some is left, but running requests have reserved it
}

// Admit checks the quotas of a tenant for a request to a service. If the request may go on and reserve is set, it counts as one
// request from now on, and one of its samples must have Admitted.
func (m *Meter) Admit(label []byte, service string, plan *tenant.Plan, reserve bool) (over Exceeded, admitted bool) {
	sh, date := &m.shards[maphash.Bytes(m.seed, nameIn(label))%shardCount], m.day.Load()
	ofService := service != "" && (plan.Daily.Service == service || plan.Monthly.Service == service)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e := sh.tenants[string(label)]
	if u := e.findUse(scope{service: service}); m.OnTenant != nil && (e == nil || !e.isBound || ofService && (u == nil || !u.isBound)) {
		sh.mu.Unlock()
		if m.OnTenant(string(label)); ofService {
			m.OnTenant(AccountName(string(label), service))
		}
		if sh.mu.Lock(); reserve {
			e = sh.entry(label)
			if e.isBound = true; ofService {
				e.use(scope{service: service}).isBound = true
			}
		}
	}
	s := sh.used(label, service, plan, date)
	for i, q := range [...]*tenant.Quota{&plan.Monthly, &plan.Daily} { // the month ends later
		used := [...]Use{s.Month, s.Day}[i]
		for kind, limit := range LimitsOf(q) {
			if limit > 0 && used[kind] >= limit && q.Limits(service) {
				return Exceeded{Period: tenant.Period(i), Kind: kind, Limit: limit}, false
			}
		}
	}
	if reserve {
		e = sh.entry(label)
		e.running++
		if e.hasQuota = true; ofService {
			u := e.use(scope{service: service})
			u.running++
			u.hasQuota = true
		}
	}
	return Exceeded{}, true
}

// Used returns what Admit compares with the quotas: Day with the daily one, and Month with the monthly one.
func (m *Meter) Used(label []byte, service string, plan *tenant.Plan) Spent {
	sh := &m.shards[maphash.Bytes(m.seed, nameIn(label))%shardCount]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return sh.used(label, service, plan, m.day.Load())
}

func (sh *shard) used(label []byte, service string, plan *tenant.Plan, date int32) Spent {
	e := sh.tenants[string(label)]
	s := e.spent(sh.spent[string(label)], scope{}, date, true)
	if e != nil {
		s.addRunning(e.running)
	}
	if service == "" || plan.Daily.Service != service && plan.Monthly.Service != service {
		return s
	}
	var part Spent
	if u := e.findUse(scope{service: service}); u != nil {
		part = e.spent(sh.spent[u.account], scope{service: service}, date, true)
		part.addRunning(u.running)
	} else {
		part = e.spent(sh.spent[AccountName(string(label), service)], scope{service: service}, date, true)
	}
	if plan.Daily.Service == service {
		s.Day = part.Day
	}
	if plan.Monthly.Service == service {
		s.Month = part.Month
	}
	return s
}

func (s *Spent) addRunning(requests int32) {
	s.Day[UseRequests] += int64(requests)
	s.Month[UseRequests] += int64(requests)
}

// SpentOf returns what a tenant has spent of its quotas on all load balancers: Day of the daily one, and Month of the monthly one.
func (m *Meter) SpentOf(label string, plan *tenant.Plan) Spent {
	daily, monthly := AccountName(label, plan.Daily.Service), AccountName(label, plan.Monthly.Service)
	if m.OnTenant != nil { // it may have had no request under this name
		m.OnTenant(daily)
		m.OnTenant(monthly)
	}
	s := m.Spent(daily)
	s.Month = m.Spent(monthly).Month
	return s
}

// Quota is one limit of a tenant, with what it has used on all load balancers.
type Quota struct {
	tenant.AmountLimit // its Name can also be requests, bytes or member_seconds
	Used               int64
	Unit               float64 // Used and Limit are so many times what users see
	From, To           time.Time
}

// Quotas returns all limits of a plan's quotas.
func (m *Meter) Quotas(label string, plan *tenant.Plan) (list []Quota) {
	spent := m.SpentOf(label, plan)
	add := func(period tenant.Period, q *tenant.Quota, used Use) {
		from, to := Bounds(spent.Date, period == tenant.Month)
		for kind, limit := range LimitsOf(q) {
			if name := [...]string{"requests", "bytes", "member_seconds"}[kind]; limit > 0 {
				list = append(list, Quota{tenant.AmountLimit{Period: period, Name: name, Service: q.Service, Limit: limit}, used[kind], [...]float64{1, 1, 1e6}[kind], from, to})
			}
		}
	}
	add(tenant.Day, &plan.Daily, spent.Day)
	add(tenant.Month, &plan.Monthly, spent.Month)
	for _, l := range plan.AppendAmountLimits(nil) {
		from, to := m.Bounds(l.Period)
		list = append(list, Quota{l, m.AmountSpent(label, &l), 1, from, to})
	}
	return list
}
