package autoscale

import (
	"time"

	"jetway/balancer"
)

// Fleet connects the Scaler to the members of the load balancer. Several
// goroutines call its methods, which must not block.
type Fleet interface {
	// Observe returns the current state of every elastic cluster. It returns
	// nothing until the first list of members is known.
	Observe(now time.Time) []Observation
	// Drain keeps new requests away from a member, or ends that. The member may
	// be gone already.
	Drain(key balancer.ClusterID, member string, drain bool) error
	// Problem says why there may be more members or more load than Observe
	// returns; empty: there is no problem.
	Problem() string
}

// Observation is the state of one cluster at one moment.
type Observation struct {
	Key     balancer.ClusterID
	Totals  balancer.LoadTotals
	Members []MemberLoad
}

// MemberLoad is the state and the load of one member.
type MemberLoad struct {
	ID, Host  string
	State     string // see balancer.MemberStatus
	Static    bool   // configured as a static member, so the Scaler never stops it
	InFlight  int64
	Sessions  int  // bound to it; 1 if they cannot be counted
	IsDrained bool // by an order, and not by itself
	IsFailing bool // down or ejected, also while it drains
	// HasCookies says that the clients keep its sessions, so Sessions is no count.
	HasCookies bool
}

// RouterFleet is the Fleet of a running load balancer.
type RouterFleet struct {
	Router *balancer.Router
	// SetDrained drains a member on all peers, or ends this.
	SetDrained func(domain, id string, drain bool) error
	// MembersKnown reports whether the members are known; nil: they always are.
	MembersKnown func() bool
	// Problems returns the first non-empty text of these functions.
	Problems []func() string
}

// Observe implements Fleet.
func (f *RouterFleet) Observe(now time.Time) []Observation {
	if f.MembersKnown != nil && !f.MembersKnown() {
		return nil
	}
	var all []Observation
	for _, c := range f.Router.Table().Pools() {
		if !c.Config.Elastic {
			continue
		}
		o := Observation{Key: c.Config.Key, Totals: c.State.LoadTotals(now), Members: make([]MemberLoad, 0, len(c.Upstreams))}
		for _, u := range c.Upstreams {
			s := u.Status(now.UnixNano())
			if s.Member.Backup {
				continue // it only helps until there are enough others
			}
			m := MemberLoad{ID: s.Member.ID, Host: s.Member.Host, State: s.State, Static: s.Member.Source == balancer.SourceStatic, InFlight: s.InFlight, IsDrained: s.Drained, IsFailing: c.IsFailing(u)}
			switch c.Config.Affinity.Mode {
			case balancer.AffinityCookie, balancer.AffinityRoute:
				m.Sessions, m.HasCookies = 1, true // stored at the clients, so there may be some until the end of the drain
			default:
				m.Sessions = f.Router.SessionsOf(u)
			}
			o.Members = append(o.Members, m)
		}
		all = append(all, o)
	}
	return all
}

// Drain implements Fleet.
func (f *RouterFleet) Drain(key balancer.ClusterID, member string, drain bool) error {
	return f.SetDrained(key.Domain, member, drain)
}

// Problem implements Fleet.
func (f *RouterFleet) Problem() string {
	for _, doubt := range f.Problems {
		if why := doubt(); why != "" {
			return why
		}
	}
	return ""
}
