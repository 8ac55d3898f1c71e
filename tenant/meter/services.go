package meter

import (
	"strings"

	"jetway/tenant"
)

// A quota for one service has an account of its own, named after the label of its tenant and the service. So it is shared with peers,
// and follows a tenant that is renamed, like the account for all services.

// AccountName returns the name of what a tenant has spent in a service; with an empty one, in all.
func AccountName(label, service string) string {
	if service == "" {
		return label
	}
	return label + "/" + service
}

// SplitAccount is the opposite of AccountName.
func SplitAccount(name string) (label, service string) {
	label, service, _ = strings.Cut(name, "/")
	return label, service
}

// serviceUse is the part of an entry for one service with a quota.
type serviceUse struct {
	service, account string
	isBound          bool // OnTenant has got the account
	running          int32
	hasQuota         bool
	next             *serviceUse
}

// findUse returns nil if Admit has not seen the service. e can be nil.
func (e *entry) findUse(service string) *serviceUse {
	if e == nil {
		return nil
	}
	u := e.services
	for u != nil && u.service != service {
		u = u.next
	}
	return u
}

func (e *entry) use(service string) *serviceUse {
	if u := e.findUse(service); u != nil {
		return u
	}
	e.services = &serviceUse{service: service, account: AccountName(e.label, service), next: e.services}
	return e.services
}

// SetCounting says to which accounts TakeUsage adds.
func (m *Meter) SetCounting(c tenant.Counting) {
	m.byService.Store(c == tenant.CountServices)
	m.quotas.Store(c != tenant.CountNothing)
}

// CountsServices reports whether services have accounts.
func (m *Meter) CountsServices() bool { return m.byService.Load() }
