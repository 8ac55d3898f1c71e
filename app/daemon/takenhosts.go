package daemon

import (
	"slices"
	"sync"
	"time"
	"weak"

	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/tenant"
)

// takenHostsFor is how long a search holds while the configuration stays. A peer with another one can give out such a host.
const takenHostsFor = time.Minute

// takenHosts finds the own hosts in a file or the store that the configuration has too. A search visits all hosts, so its result is kept.
type takenHosts struct {
	mu    sync.Mutex
	with  weak.Pointer[tenant.Resolver] // each configuration and tenants file has its own, which can be large
	at    time.Time
	hosts []string
}

func (h *takenHosts) warnings(t *balancer.Table, u *tenantDirectory) (list []problem.Problem) {
	if u.hostCache != nil { // Jetway never looks such a host up
		return nil
	}
	const few = 10
	for _, host := range h.search(t, u) {
		owner := loserOf(t, host)
		if owner == "" {
			continue
		}
		if len(list) == few {
			return append(list, problem.TenantConflict.Say("the configuration takes more own hosts from their tenants"))
		}
		list = append(list, problem.TenantConflict.Sayf("the configuration takes the own host %s from tenant %s, whose state, limits and bill do not count there; "+
			"remove the host from one of them", host, owner).OfTenant(owner))
	}
	return list
}

func (h *takenHosts) search(t *balancer.Table, u *tenantDirectory) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now := weak.Make(t.Tenants()); h.with != now || time.Since(h.at) > takenHostsFor {
		h.with, h.at, h.hosts = now, time.Now(), nil
		for host := range u.knownHosts {
			if loserOf(t, host) != "" {
				h.hosts = append(h.hosts, host)
			}
		}
		slices.Sort(h.hosts)
	}
	return h.hosts
}

// loserOf returns the tenant whose own host the configuration takes; empty: there is none, or the host names this tenant anyway.
func loserOf(t *balancer.Table, host string) string {
	if !t.NamesHost([]byte(host)) {
		return ""
	}
	own, _ := t.Tenants().ClaimedHost([]byte(host), 0, time.Now().UnixNano())
	if own != nil && !own.IsUnproved && t.TakesOwnHost(own) {
		return own.Tenant
	}
	return ""
}
