package meter

import (
	"strings"

	"jetway/tenant"
)

// A quota for one service or one amount has an account of its own, named after the label of its tenant and its scope. So it is shared
// with peers, and follows a tenant that is renamed, like the account for all services.

// AccountName returns the name of what a tenant has spent in a service; with an empty one, in all.
func AccountName(label, service string) string {
	if service == "" {
		return label
	}
	return label + "/" + service
}

// SplitAccount is the opposite of AccountName. For an amount, service is SERVICE=AMOUNT.
func SplitAccount(name string) (label, service string) {
	label, service, _ = strings.Cut(name, "/")
	return label, service
}

// scope is what an account counts.
type scope struct {
	service string // empty: all
	amount  string // empty: requests, bytes and time
}

func (s scope) account(label string) string {
	if s.amount == "" {
		return AccountName(label, s.service)
	}
	return AccountName(label, s.service+"="+s.amount)
}

func scopeOf(account string) (label string, s scope) {
	label, rest := SplitAccount(account)
	s.service, s.amount, _ = strings.Cut(rest, "=")
	return label, s
}

// of returns what some usage adds to an account.
func (s scope) useOf(c *Counts, a Amounts) Use {
	if s.amount != "" {
		return Use{useAmount: int64(a.Get(s.amount))}
	}
	return Use{int64(c.Requests() - c[Refused]), int64(c[BytesIn] + c[BytesOut]), int64(c[MemberMicros] + a.Get(WorkMicros))}
}

// EachAccount calls add for the accounts to which some usage of a tenant in a service belongs.
func (m *Meter) EachAccount(label, service string, c *Counts, a Amounts, add func(account string, use Use)) {
	addTo := func(amount string) {
		use := scope{amount: amount}.useOf(c, a)
		if add(scope{"", amount}.account(label), use); service != "" && m.byService.Load() {
			add(scope{service, amount}.account(label), use)
		}
	}
	addTo("")
	for _, one := range a {
		if one.IsNamed() {
			addTo(one.Name)
		}
	}
}

// scopeUse is the part of an entry for one scope with a quota.
type scopeUse struct {
	scope
	account  string
	isBound  bool // OnTenant has got the account
	running  int32
	hasQuota bool
	amountUse
	next *scopeUse
}

// findUse returns nil if no quota has been checked for the scope. e can be nil.
func (e *entry) findUse(s scope) *scopeUse {
	if e == nil {
		return nil
	}
	u := e.uses
	for u != nil && u.scope != s {
		u = u.next
	}
	return u
}

func (e *entry) use(s scope) *scopeUse {
	if u := e.findUse(s); u != nil {
		return u
	}
	e.uses = &scopeUse{scope: s, account: s.account(e.label), next: e.uses}
	return e.uses
}

// SetCounting says to which accounts TakeUsage adds.
func (m *Meter) SetCounting(c tenant.Counting) {
	m.byService.Store(c == tenant.CountServices)
	m.quotas.Store(c != tenant.CountNothing)
}
