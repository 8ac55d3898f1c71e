package traffic

import (
	"jetway/balancer"
	"jetway/tenant"
)

// reportedTenantsMax is how many of its busiest tenants each load balancer
// reports to its peers.
const reportedTenantsMax = 100

// TenantUsage is the number of requests of one tenant since the start.
type TenantUsage struct {
	Name      string `json:"name"`
	ID        int64  `json:"id,omitempty"`
	Requests  uint64 `json:"requests"`
	OverLimit uint64 `json:"refused"` // over a limit, including dry runs
	InFlight  int    `json:"in_flight,omitempty"`
	Waiting   int    `json:"waiting,omitempty"` // requests that wait because the members are busy
	// InstallationTotals is the sum for this load balancer and its connected
	// peers. Each peer reports only its busiest tenants. It is missing if there
	// are no peers.
	InstallationTotals *TenantTotals `json:"installation,omitempty"`
}

// TenantTotals is the number of requests of one tenant on several load
// balancers.
type TenantTotals struct {
	Requests  uint64 `json:"requests"`
	OverLimit uint64 `json:"refused"`
	InFlight  int    `json:"in_flight"`
}

// BusiestTenants returns the tenants with the most requests, and the sum of all
// others.
func BusiestTenants(r *balancer.Router, most int) (top []TenantUsage, others TenantUsage) {
	list, other := r.Admission().Usage.Top(most)
	others = TenantUsage{Name: "other", Requests: other.Requests, OverLimit: other.OverLimit}
	if len(list) == 0 { // the loads would lock each member
		return nil, others
	}
	admitted, inFlight, waiting := r.Admission().InFlight(), map[tenant.ID]int{}, map[tenant.ID]int{}
	for _, c := range r.Table().Pools() {
		for _, l := range c.Loads() {
			id := balancer.TenantOfLoad(l)
			inFlight[id], waiting[id] = max(inFlight[id], l.InFlight+l.Waiting), waiting[id]+l.Waiting
		}
	}
	for _, u := range list {
		number, key := r.Table().NumberOf(u)
		top = append(top, TenantUsage{Name: u.Name, ID: int64(u.ID), Requests: u.Requests, OverLimit: u.OverLimit,
			InFlight: max(admitted[key], inFlight[number]), Waiting: waiting[number]})
	}
	return top, others
}
