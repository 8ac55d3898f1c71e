package admin

import (
	"cmp"
	"fmt"
	"slices"

	"jetway/app/traffic"
	"jetway/balancer"
	"jetway/balancer/fair"
)

// floodMin is the smallest number of requests that is worth the word.
const floodMin = 10

// Floods returns the domains in which one tenant uses more than its share while all members are
// busy.
func Floods(r *balancer.Router) (floods []Flood) {
	for _, c := range r.Table().Pools() {
		if c.State.Waiting() == 0 {
			continue
		}
		var l fair.Load
		inFlight, waiting := 0, 0
		for _, other := range c.Loads() {
			if inFlight, waiting = inFlight+other.InFlight, waiting+other.Waiting; other.Full && other.Waiting > l.Waiting {
				l = other
			}
		}
		if l.Waiting == 0 || l.InFlight+l.Waiting < floodMin {
			continue
		}
		f := Flood{Domain: c.Config.Key.Domain, SubDomain: c.Config.Key.SubDomain, Tenant: "a group of requests without a known tenant",
			Percent: 100 * l.InFlight / max(inFlight, 1), Waiting: l.Waiting, Others: waiting - l.Waiting}
		busiest, _ := r.Admission().Usage.Top(topTenantsMax) // it has the names
		for _, u := range busiest {
			if number, _ := r.Table().NumberOf(u); number == balancer.TenantOfLoad(l) {
				f.Tenant = u.Name
			}
		}
		floods = append(floods, f)
	}
	return floods
}

// Effect says what the tenant gets, and how many of its requests wait.
func (f Flood) Effect() string {
	gets := fmt.Sprintf("it has %d %% of the requests at the members", f.Percent)
	if f.Percent == 100 { // the others had none at this moment; the figure would read as if they got nothing
		gets = "it uses only the capacity that other tenants leave free"
	}
	return fmt.Sprintf("%s, and %d of its requests wait", gets, f.Waiting)
}

// AddPeers adds the requests at all connected peers to the busiest tenants. v then
// also contains tenants that are busy only there. The busiest tenant comes first.
func (v *TenantsOverview) AddPeers(m *traffic.Meter, most int) {
	v.IncludesPeers = true
	index := map[int64]int{} // position in v.Top, by ID
	for i := range v.Top {
		t := &v.Top[i]
		index[t.ID], t.InstallationTotals = i, &traffic.TenantTotals{Requests: t.Requests, OverLimit: t.OverLimit, InFlight: t.InFlight}
	}
	for _, r := range m.ReportsOfPeers() {
		for _, u := range r.Tenants {
			i, known := index[u.ID]
			if !known {
				i = len(v.Top)
				index[u.ID], v.Top = i, append(v.Top, traffic.TenantUsage{Name: u.Name, ID: u.ID, InstallationTotals: &traffic.TenantTotals{}})
			}
			sum := v.Top[i].InstallationTotals
			sum.Requests, sum.OverLimit, sum.InFlight = sum.Requests+u.Requests, sum.OverLimit+u.OverLimit, sum.InFlight+u.InFlight
		}
	}
	slices.SortStableFunc(v.Top, func(a, b traffic.TenantUsage) int {
		return cmp.Or(cmp.Compare(b.InstallationTotals.Requests, a.InstallationTotals.Requests), cmp.Compare(a.ID, b.ID))
	})
	for _, t := range v.Top[min(most, len(v.Top)):] { // the others are added up
		v.Others.Requests += t.Requests
		v.Others.OverLimit += t.OverLimit
	}
	v.Top = v.Top[:min(most, len(v.Top))]
}
