package autoscale

import (
	"cmp"
	"slices"
	"time"

	"jetway/app/autoscale/driver"
	"jetway/balancer"
)

// cluster is the state of one elastic cluster. It is guarded by Scaler.mu.
type cluster struct {
	key      balancer.ClusterID
	settings Settings
	policy   Policy
	driver   driver.Driver // nil: no orders, only recommendations
	saved    *SavedCluster // open orders and failures

	members          []MemberLoad
	unavailable      map[string]time.Time     // members that are down or ejected, and since when
	lost             []string                 // those that have been unavailable for too long, see findLost
	drained          int                      // members that drain, although the Scaler is not stopping them
	withoutStop      map[string]time.Time     // since when each drained member has had no stop
	loads            map[string]*reportedLoad // load by node; "" is this load balancer
	requestSeconds   float64                  // sum of request durations in seconds, and
	requestsEnded    float64                  // number of requests; both of about the last minute
	queued           int64
	scaleDownBlocked string // why the cluster must not shrink now; empty: it may
	limit            string // the maximum that keeps it from growing now; empty: none does
	input            Input
	recommendation   Recommendation
	spare            int // how many of its members other sub-domains may stop until the next tick

	// drainingAtPeers has the sums of Report.Draining, and reportAge the age of the oldest of these reports.
	drainingAtPeers map[string]int64
	reportAge       time.Duration

	instancesListed bool      // the driver has returned its list of instances
	nextListAt      time.Time // earliest time of the next list
	listInProgress  bool
	listHasFailed   bool                 // the last time
	listComplete    bool                 // the driver names the members that it starts, and its list is complete
	callsInProgress int                  // calls of the driver in progress
	unstoppable     map[string]time.Time // members that the driver cannot stop, and when to try again; zero: never
	stopCheck       stopCheck
	lastLogged      string // the last logged decision, if it still lasts
}

// reportedLoad is the load of a cluster at one load balancer.
type reportedLoad struct {
	last             Load
	measuredAt       time.Duration // when last was measured: time since the start of that load balancer
	receivedAt       time.Time     // when last arrived
	meanInFlight     float64       // requests in flight between the last two reports
	refusedPerSecond float64       // requests per second
}

const (
	driverCallsMax  = 4    // calls of one cluster's driver at a time
	unstoppableMax  = 1e4  // limits cluster.unstoppable
	lostShareMax    = 0.25 // largest share of the members that can count as lost
	endedMax        = 2    // ended members that are replaced at once; each holds a port while it is listed, so a loop of crashes must not go on
	otherMembersMax = 1e4  // limits the members that a start remembers
	// loadDecay is applied to the sums once a second, so that they cover about one
	// minute.
	loadDecay = 59.0 / 60
	// refusedRequestDurationMax limits the estimated duration of a refused
	// request.
	refusedRequestDurationMax = time.Second
)

// canOrder reports whether the Scaler may give orders for this cluster.
func (c *cluster) canOrder() bool { return c.driver != nil && !c.settings.DryRun }

// wantedMembers returns how many members the policy or an operator wants.
func (c *cluster) wantedMembers() int {
	if m := c.saved.ManualSize; m != nil {
		return *m
	}
	return max(min(c.recommendation.WantedMembers, c.settings.Max), c.settings.Min)
}

// isPaused reports whether failed starts have ended scaling by load.
func (c *cluster) isPaused() bool { return c.saved.Paused != "" && c.saved.ManualSize == nil }

// lacksMembers reports whether the Scaler is to add some.
func (c *cluster) lacksMembers() bool {
	return !c.isPaused() && c.wantedMembers() > c.input.Ready+c.booting()
}

// reason says why wantedMembers is not what the load needs.
func (c *cluster) reason() string {
	if c.saved.ManualSize != nil {
		return "an operator has set the size"
	}
	return c.recommendation.Reason
}

// booting returns the number of ordered members that have not joined yet.
func (c *cluster) booting() int {
	n := 0
	for _, s := range c.saved.Starts {
		n += s.missing()
	}
	return n
}

// setMembers stores the current members. problem says why there may be more of
// them; empty: these are all.
func (c *cluster) setMembers(members []MemberLoad, now time.Time, problem string) {
	if d, ok := c.driver.(driver.EndWatcher); ok { // gossip lists a killed member for long
		ended := 0
		members = slices.DeleteFunc(slices.Clone(members), func(m MemberLoad) bool {
			if m.State != balancer.StateDown && m.State != balancer.StateEjected || c.findStop(m.ID) != nil || !d.HasEnded(c.key.Domain, m.ID) {
				return false
			}
			ended++
			return ended <= endedMax
		})
	}
	c.members = members
	c.input.Ready, c.input.Stopping, c.drained, c.scaleDownBlocked = 0, 0, 0, problem
	c.findLost(now)
	for i := range members {
		switch m := &members[i]; {
		case m.State == balancer.StateDraining:
			if c.findStop(m.ID) != nil {
				c.input.Stopping++
			} else if !m.Static {
				c.drained++
			}
		case slices.Contains(c.lost, m.ID):
		case c.isStopped(m.ID): // an operator or another leader has ended its drain too late
			c.input.Stopping++
		default:
			c.input.Ready++
			if m.State != balancer.StateUp && c.scaleDownBlocked == "" {
				c.scaleDownBlocked = "member " + m.ID + " is " + m.State
			}
		}
	}
	c.input.Booting = c.booting()
}

// findLost finds the lost members: those that have been down or ejected without
// a break for as long as a start may take. The Scaler replaces them.
//
// At most a quarter of the members can be lost. If more are unavailable, the
// cause is probably somewhere else, and new members would fail too. While the
// list of members may be incomplete, no time counts.
func (c *cluster) findLost(now time.Time) {
	unavailable := map[string]time.Time{}
	c.lost = c.lost[:0]
	for i := range c.members {
		m := &c.members[i]
		if m.State != balancer.StateDown && m.State != balancer.StateEjected {
			continue
		}
		since, before := c.unavailable[m.ID]
		if !before || c.scaleDownBlocked != "" { // it may have worked in the meantime
			since = now
		}
		unavailable[m.ID] = since
		if now.Sub(since) >= c.settings.StartupDelay {
			c.lost = append(c.lost, m.ID)
		}
	}
	c.unavailable = unavailable
	slices.SortStableFunc(c.lost, func(a, b string) int { return cmp.Or(unavailable[a].Compare(unavailable[b]), cmp.Compare(a, b)) })
	c.lost = c.lost[:min(len(c.lost), max(int(float64(len(c.members))*lostShareMax), 1))]
}

// totalMembers returns the number of members that exist or are starting,
// including the unavailable ones.
func (c *cluster) totalMembers() int { return c.input.Ready + c.booting() + c.countUnavailable() }

// countUnavailable returns the number of members that count towards the maximum, but do not serve. Drained ones are
// replaced, but not for ever: in a drained zone, each new one drains too.
func (c *cluster) countUnavailable() int { return len(c.lost) + max(c.drained-c.settings.Max, 0) }

func (c *cluster) findMember(id string) *MemberLoad {
	for i := range c.members {
		if c.members[i].ID == id {
			return &c.members[i]
		}
	}
	return nil
}

func (c *cluster) findStop(id string) *PendingStop {
	for _, s := range c.saved.Stops {
		if s.Member == id {
			return s
		}
	}
	return nil
}

// isStopped reports whether the driver is stopping a member, or has confirmed that.
func (c *cluster) isStopped(id string) bool {
	s := c.findStop(id)
	return s != nil && (s.callInProgress || s.Confirmed)
}

// measure updates c.input with the load at all load balancers. Each load
// consists of totals that only grow.
func (c *cluster) measure(now time.Time, loads map[string]measuredLoad) {
	in := &c.input
	in.SincePrevious, in.Now = now.Sub(in.Now), now
	if in.SincePrevious < 0 || in.SincePrevious > time.Hour { // the first time
		in.SincePrevious = 0
	}
	for node, l := range loads {
		s := c.loads[node]
		if s == nil {
			c.loads[node] = &reportedLoad{last: l.load, measuredAt: l.measuredAt, receivedAt: now.Add(-l.age)}
			continue
		}
		if d := l.measuredAt - s.measuredAt; d > 0 {
			area := balancer.RequestTimeBetween(s.last.RequestTime, l.load.RequestTime)
			s.meanInFlight = area.Seconds() / d.Seconds()
			s.refusedPerSecond = float64(l.load.Refused-min(s.last.Refused, l.load.Refused)) / d.Seconds()
			c.requestSeconds += area.Seconds()
			c.requestsEnded += float64(l.load.Ended - min(s.last.Ended, l.load.Ended))
			s.receivedAt = now.Add(-l.age)
		} else if d < 0 {
			s.receivedAt = now // that load balancer has restarted
		}
		s.last, s.measuredAt = l.load, l.measuredAt
	}
	in.Demand, in.InFlight, c.queued = 0, 0, 0
	refused := 0.0
	for node, s := range c.loads {
		age := now.Sub(s.receivedAt)
		if age > c.settings.PeerLoadTTL && node != "" {
			delete(c.loads, node)
			continue
		}
		if age > 3*time.Second && c.scaleDownBlocked == "" {
			c.scaleDownBlocked = "load balancer " + node + " has not reported its load for 3 seconds"
		}
		in.Demand += s.meanInFlight
		in.InFlight += s.last.InFlight
		c.queued += s.last.Queued
		refused += s.refusedPerSecond
	}
	in.Demand += refused * c.meanRequestDuration().Seconds()
	c.requestSeconds *= loadDecay
	c.requestsEnded *= loadDecay
}

// meanRequestDuration returns the mean duration of recent requests (Little's
// law: requests in flight = rate x duration).
func (c *cluster) meanRequestDuration() time.Duration {
	if c.requestsEnded < 1 {
		return refusedRequestDurationMax / 10
	}
	return min(time.Duration(c.requestSeconds/c.requestsEnded*float64(time.Second)), refusedRequestDurationMax)
}

// measuredLoad is the load in a report and its time.
type measuredLoad struct {
	load            Load
	measuredAt, age time.Duration
}

// assignJoined assigns new members to the starts that ordered them. It removes
// the complete starts and returns them.
func (c *cluster) assignJoined() (complete []*PendingStart, changed bool) {
	named := map[string]*PendingStart{}
	credited := map[string]bool{}
	for _, s := range c.saved.Starts {
		for _, id := range s.Order.Members {
			named[id] = s
		}
		for _, id := range s.Joined {
			credited[id] = true
		}
	}
	credit := func(s *PendingStart, id string) {
		credited[id], changed = true, true
		s.Joined = append(s.Joined, id)
		for _, other := range c.saved.Starts {
			if other != s && len(other.OtherMembers) < otherMembersMax {
				other.OtherMembers = append(other.OtherMembers, id)
			}
		}
	}
	for i := range c.members {
		if id := c.members[i].ID; named[id] != nil && !credited[id] {
			credit(named[id], id)
		}
	}
	// A member without an order can belong to any start. Begin with the oldest one that has not named its members.
	unnamedFirst := slices.SortedStableFunc(slices.Values(c.saved.Starts), func(a, b *PendingStart) int {
		return min(len(a.Order.Members), 1) - min(len(b.Order.Members), 1)
	})
	for _, s := range unnamedFirst {
		if c.listComplete && len(s.Order.Members) > 0 {
			continue
		}
		for i := range c.members {
			id, isLeaving := c.members[i].ID, c.members[i].State == balancer.StateDraining // AWS also lists an instance that ends without having served
			if s.missing() > 0 && !credited[id] && !isLeaving && !slices.Contains(s.OtherMembers, id) {
				credit(s, id)
			}
		}
	}
	changed = c.spareLateMembers(credited) || changed
	c.saved.Starts = slices.DeleteFunc(c.saved.Starts, func(s *PendingStart) bool {
		if s.missing() > 0 || s.callInProgress {
			return false
		}
		complete, changed = append(complete, s), true
		return true
	})
	c.input.Booting = c.booting()
	return complete, changed
}

// spareLateMembers adds new members to the open stops of failed starts, because they serve, and so must not end without a drain.
// credited has those that count for a start.
func (c *cluster) spareLateMembers(credited map[string]bool) (changed bool) {
	for _, st := range c.saved.Stops {
		if st.Member != "" || st.Order == nil {
			continue
		}
		for i := range c.members {
			m, o := &c.members[i], *st.Order
			if m.Static || m.State == balancer.StateDraining || slices.Contains(o.Joined, m.ID) || len(o.Members) > 0 && !slices.Contains(o.Members, m.ID) {
				continue
			}
			if o.Count > 0 && (!credited[m.ID] || len(o.Members) > 0) {
				credited[m.ID] = true
				o.Count--
			}
			o.Joined = append(slices.Clip(o.Joined), m.ID) // a call of the driver can be reading the old order
			st.Order, changed = new(o), true
		}
	}
	return changed
}

// scaleDownCandidates returns the members that can be stopped: first those with the fewest
// sessions, then those with the fewest requests.
func (c *cluster) scaleDownCandidates() []MemberLoad {
	var list []MemberLoad
	for _, m := range c.members {
		if c.stoppable(&m) && !slices.Contains(c.lost, m.ID) {
			list = append(list, m)
		}
	}
	slices.SortStableFunc(list, func(a, b MemberLoad) int {
		return cmp.Or(cmp.Compare(a.Sessions, b.Sessions), cmp.Compare(a.InFlight, b.InFlight), cmp.Compare(b.ID, a.ID))
	})
	return list
}

// stoppable reports whether the Scaler may drain and stop a member.
func (c *cluster) stoppable(m *MemberLoad) bool {
	again, failed := c.unstoppable[m.ID]
	return m.State != balancer.StateDraining && !m.Static && (!failed || !again.IsZero() && c.input.Now.After(again)) && c.findStop(m.ID) == nil
}

func memberIDs(members []MemberLoad) []string {
	list := make([]string, len(members))
	for i, m := range members {
		list[i] = m.ID
	}
	return list
}
