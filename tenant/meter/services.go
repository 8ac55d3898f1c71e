package meter

import (
	"crypto/sha256"
	"encoding/binary"
	"strconv"
	"strings"

	"jetway/tenant"
)

// A quota for one service has an account of its own, with a name and an ID that no tenant has. So it is shared with peers,
// and follows a tenant that is renamed, like the account for all services.

// AccountName returns the name of what a tenant has spent in a service; with an empty one, in all.
func AccountName(tenant, service string) string {
	if service == "" {
		return tenant
	}
	return tenant + "/" + service
}

// SplitAccount is the opposite of AccountName.
func SplitAccount(name string) (tenant, service string) {
	tenant, service, _ = strings.Cut(name, "/")
	return tenant, service
}

// AccountID returns the ID that belongs to AccountName.
func AccountID(id tenant.ID, service string) tenant.ID {
	if id <= 0 || service == "" {
		return id
	}
	sum := sha256.Sum256([]byte(strconv.FormatInt(int64(id), 10) + "/" + service))
	return tenant.ID(binary.BigEndian.Uint64(sum[:])>>2 | 1<<62)
}

// serviceUse is the part of an entry for one service with a quota.
type serviceUse struct {
	service, account string
	id               tenant.ID // of the tenant, when OnTenant has got the account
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
	e.services = &serviceUse{service: service, account: AccountName(e.name, service), next: e.services}
	return e.services
}

// SetCounting says to which accounts TakeUsage adds.
func (m *Meter) SetCounting(c tenant.Counting) {
	m.byService.Store(c == tenant.CountServices)
	m.quotas.Store(c != tenant.CountNothing)
}

// CountsServices reports whether services have accounts.
func (m *Meter) CountsServices() bool { return m.byService.Load() }
