package balancer

import (
	"math"
	"time"

	"jetway/balancer/fair"
)

// placesSyncInterval is how often load balancers report what they use of the clusters.
const placesSyncInterval = 500 * time.Millisecond

// placesReport says what a load balancer uses of the clusters. The keys are domain/sub-domain
// and domain/ID.
type placesReport struct {
	Clusters map[string]fair.Tenants `json:",omitempty"`
	Members  map[string]memberUse    `json:",omitempty"`
	// Broken has the tenants whose requests broke a member, see ListenerView.RecordBroken.
	Broken map[string][]uint64 `json:",omitempty"`
	// Zone is that of the load balancer; empty: not known. Requests has those of each cluster
	// per second, see PoolState.updateRequestRate.
	Zone     string             `json:",omitempty"`
	Requests map[string]float64 `json:",omitempty"`
}

type memberUse struct {
	InFlight int64 `json:",omitempty"` // without streams
	Rate     int64 `json:",omitempty"` // responses per second
	Places   int64 `json:",omitempty"` // what the load balancer has measured; 0: nothing
	// Mean is InFlight as an average, without long polls. If requests wait, Light is that of the other tenants.
	Mean, Light *float64 `json:",omitempty"`
	Work        int      `json:",omitempty"` // see fair.Peers
}

// useOf returns what peers must know of a member.
func useOf(u *Upstream, rate, now int64) memberUse {
	s := u.places.Status(now)
	use := memberUse{InFlight: u.InFlight() - u.streams.Load(), Rate: rate, Places: s.Measured, Work: s.Use.Work}
	if mean := math.Round(s.Use.InFlight*10) / 10; mean > 0 || use.InFlight > 0 {
		use.Mean = &mean
	}
	if s.Use.Queues > 0 {
		use.Light = new(math.Round(s.Use.Light*10) / 10)
	}
	return use
}

// addTo adds what a peer uses to that of the others.
func (use memberUse) addTo(p *fair.Peers) {
	all := float64(use.InFlight)
	if use.Mean != nil {
		all = *use.Mean
	}
	light := all
	if use.Light != nil {
		light, p.Queues, p.Work = *use.Light, p.Queues+1, p.Work+max(use.Work, 0)
	}
	p.InFlight, p.Light = p.InFlight+max(all, 0), p.Light+max(light, 0)
}

// syncPlaces tells the peers what this load balancer uses of the members, and applies what they
// use. All of them then share the places like one: first, tenants within their share get what they
// need anywhere. The others get the rest where they want it.
func (r *Router) syncPlaces(now int64) {
	seconds := placesSyncInterval.Seconds()
	if r.placesSyncedAt != 0 {
		seconds = max(seconds, float64(now-r.placesSyncedAt)/1e9)
	}
	r.placesSyncedAt = now
	table := r.Table()
	own := placesReport{Clusters: map[string]fair.Tenants{}, Members: map[string]memberUse{},
		Broken: map[string][]uint64{}, Zone: table.zone, Requests: map[string]float64{}}
	for _, c := range table.Pools() {
		s := c.State
		if tenants := s.sharing.tenants.Report(now); tenants.Recent != nil {
			own.Clusters[c.Config.Key.String()] = tenants
		}
		if n := s.updateRequestRate(seconds); n > 0 && own.Zone != "" {
			own.Requests[c.Config.Key.String()] = n
		}
	}
	sameZone, otherZones := uint64(0), uint64(0)
	for _, u := range table.upstreams {
		ended := u.ended()
		switch u.Member().Zone {
		case "":
		case own.Zone:
			sameZone += ended - u.reportedEnded
		default:
			otherZones += ended - u.reportedEnded
		}
		use := useOf(u, int64(float64(ended-u.reportedEnded)/seconds), now)
		if u.reportedEnded = ended; use != (memberUse{}) {
			own.Members[u.name] = use
		}
		if tenants := u.reportBroken(); len(tenants) > 0 {
			own.Broken[u.name] = tenants
		}
	}
	r.updateZoneUse(own.Zone, seconds, sameZone, otherZones)
	r.Shared.Places.Publish(own)
	reports := r.Shared.Places.OfPeers()
	for _, c := range table.Pools() {
		for _, p := range reports {
			if use := p.Value.Clusters[c.Config.Key.String()]; !p.ConnectedSince.IsZero() {
				c.State.sharing.tenants.Add(use, now)
			}
		}
		c.updateZones(&own, reports, now)
	}
	for _, c := range table.guests {
		for i := 0; i < len(c.views) && own.Zone != ""; i++ {
			c.views[i].updateZones(now)
		}
	}
	isProcess, isSuccessor := make([]bool, len(reports)), make([]bool, len(reports))
	for i, p := range reports {
		if r.opts.IsProcess != nil {
			isProcess[i], isSuccessor[i] = r.opts.IsProcess(p.Node)
		}
	}
	for _, u := range table.upstreams {
		sum, inFlight, broken := fair.Peers{}, int64(0), []uint64(nil)
		for i, p := range reports {
			broken = append(broken, p.Value.Broken[u.name]...)
			if use := p.Value.Members[u.name]; !p.ConnectedSince.IsZero() {
				// The old process of an upgrade has only until timeouts.drain for its queue, so it goes first.
				if isSuccessor[i] && use.Light != nil {
					use.Mean, use.Light, sum.Work = use.Light, nil, sum.Work+max(use.Work, 0)
				}
				sum.Count++
				sum.GoFirst = sum.GoFirst || isProcess[i] && use.Light != nil
				use.addTo(&sum)
				inFlight += max(use.InFlight, 0)
				u.places.Adopt(use.Places)
			}
		}
		u.setBrokenOnPeers(broken)
		u.peersInFlight.Store(inFlight)
		u.places.SetPeers(sum)
	}
}
