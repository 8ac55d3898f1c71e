package autoscale

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
)

// Decision is something that the Scaler did, or did not do although the load
// requires it, and the reason.
type Decision struct {
	Time      time.Time    `json:"time"`
	Domain    string       `json:"domain"`
	SubDomain string       `json:"sub_domain"`
	Policy    string       `json:"policy"`
	Demand    float64      `json:"demand"` // mean requests in flight during the last second, including queued and refused ones
	Queued    int64        `json:"queued"` // requests that wait for a member
	Ready     int          `json:"ready"`
	Booting   int          `json:"booting"`
	Stopping  int          `json:"stopping"`
	Lost      int          `json:"lost"` // members that are unavailable for so long that the Scaler replaces them
	Min       int          `json:"min"`
	Max       int          `json:"max"`
	Formula   string       `json:"formula"`
	Desired   int          `json:"desired"`
	Kind      DecisionKind `json:"action"`
	Result    string       `json:"result"` // the action with numbers and names
	Reason    string       `json:"reason,omitempty"`
	Order     string       `json:"order,omitempty"` // ID of the order that followed
	Alarm     bool         `json:"alarm,omitempty"`
}

// DecisionKind is the kind of a decision, without numbers and names, so that
// decisions can be counted.
type DecisionKind string

const (
	decisionStart            DecisionKind = "start"
	decisionStartFailed      DecisionKind = "start_failed"
	decisionStartUnconfirmed DecisionKind = "start_unconfirmed" // the driver did not confirm the order
	decisionJoined           DecisionKind = "joined"            // the ordered members have joined
	decisionAdopt            DecisionKind = "adopt"             // found an instance whose order was unknown
	decisionDrain            DecisionKind = "drain"
	decisionStop             DecisionKind = "stop"
	decisionStopFailed       DecisionKind = "stop_failed"
	decisionStopped          DecisionKind = "stopped"
	decisionRestStopped      DecisionKind = "cleared" // stopped the rest of a failed start
	decisionKeep             DecisionKind = "keep"
	decisionWait             DecisionKind = "wait"
	decisionLimited          DecisionKind = "limited" // by a configured maximum
	decisionSizeSet          DecisionKind = "set"     // by an operator
	decisionReleased         DecisionKind = "released"
	decisionPauseStarted     DecisionKind = "pause"  // no more orders from now on
	decisionStillPaused      DecisionKind = "paused" // no order, because scaling is paused
	decisionDryRun           DecisionKind = "dry_run"
)

// decisionResult is the kind of a decision and its text.
type decisionResult struct {
	kind DecisionKind
	text string
}

func newResult(k DecisionKind, format string, args ...any) decisionResult {
	return decisionResult{k, fmt.Sprintf(format, args...)}
}

// decisionsMax limits the remembered decisions.
const decisionsMax = 500

// recordDecisionLocked records a decision for c and logs it.
func (s *Scaler) recordDecisionLocked(c *cluster, o decisionResult, reason, order string, level zerolog.Level) {
	d := Decision{Time: s.now(), Domain: c.key.Domain, SubDomain: c.key.SubDomain, Policy: string(c.settings.Policy),
		Demand: c.input.Demand, Queued: c.queued, Ready: c.input.Ready, Booting: c.booting(), Stopping: c.input.Stopping, Lost: len(c.lost),
		Min: c.settings.Min, Max: c.settings.Max, Formula: c.recommendation.Formula, Desired: c.wantedMembers(), Kind: o.kind, Result: o.text, Reason: reason,
		Order: order, Alarm: c.saved.Alarm}
	if len(s.decisions) >= decisionsMax {
		s.decisions = s.decisions[:copy(s.decisions, s.decisions[1:])]
	}
	s.decisions = append(s.decisions, d)
	s.decisionCounts[DecisionCountKey{Domain: d.Domain, SubDomain: d.SubDomain, Kind: o.kind}]++
	e := s.log.WithLevel(level).Str("domain", d.Domain).Str("sub_domain", d.SubDomain).Str("policy", d.Policy).
		Float64("demand", float64(int(d.Demand*10))/10).Int64("queued", d.Queued).Int("ready", d.Ready).Int("booting", d.Booting).
		Int("stopping", d.Stopping).Int("lost", d.Lost).Int("min", d.Min).Int("max", d.Max).Str("formula", d.Formula).Int("desired", d.Desired).Str("action", string(o.kind)).Str("result", o.text)
	if reason != "" {
		e = e.Str("reason", reason)
	}
	if order != "" {
		e = e.Str("order", order)
	}
	e.Str("code", "scaling_decision").Msg("scaling decision")
}

// DecisionCountKey identifies a counter of decisions.
type DecisionCountKey struct {
	Domain, SubDomain string
	Kind              DecisionKind
}

// DecisionCount is the number of such decisions since the start.
type DecisionCount struct {
	DecisionCountKey
	Count uint64
}

// DecisionCounts returns the number of decisions since the start, by cluster
// and kind.
func (s *Scaler) DecisionCounts() []DecisionCount {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]DecisionCount, 0, len(s.decisionCounts))
	for d, n := range s.decisionCounts {
		list = append(list, DecisionCount{d, n})
	}
	slices.SortStableFunc(list, func(a, b DecisionCount) int {
		return cmp.Or(strings.Compare(a.Domain, b.Domain), strings.Compare(a.SubDomain, b.SubDomain), cmp.Compare(a.Kind, b.Kind))
	})
	return list
}

// recordDecisionOnceLocked is recordDecisionLocked for a state that lasts. It
// records only the beginning.
func (s *Scaler) recordDecisionOnceLocked(c *cluster, o decisionResult, reason string) {
	if text := o.text + reason; c.lastLogged != text {
		c.lastLogged = text
		s.recordDecisionLocked(c, o, reason, "", zerolog.InfoLevel)
	}
}

// Decisions returns the recorded decisions, the newest first.
func (s *Scaler) Decisions() []Decision {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := slices.Clone(s.decisions)
	slices.Reverse(list)
	return list
}

// ClusterStatus is the state of one elastic cluster.
type ClusterStatus struct {
	Domain           string     `json:"domain"`
	SubDomain        string     `json:"sub_domain"`
	Policy           string     `json:"policy"`
	DryRun           bool       `json:"dry_run"`
	Leader           bool       `json:"leader"` // this load balancer gives the orders
	Min              int        `json:"min"`
	Max              int        `json:"max"`
	Ready            int        `json:"ready"`
	Booting          int        `json:"booting"`
	Stopping         int        `json:"stopping"`
	Lost             []string   `json:"lost"` // members that are unavailable for so long that the Scaler replaces them
	Demand           float64    `json:"demand"`
	Queued           int64      `json:"queued"`
	Desired          int        `json:"desired"`
	Formula          string     `json:"formula"`
	Reason           string     `json:"reason,omitempty"`
	ManualSize       *int       `json:"manual,omitempty"` // set by an operator
	Paused           string     `json:"paused,omitempty"` // why no orders are given; empty: scaling is not paused
	Alarm            bool       `json:"alarm"`
	Failures         int        `json:"failures"` // failed starts in a row
	RetryAt          *time.Time `json:"retry_at,omitempty"`
	ScaleDownBlocked string     `json:"scale_down_blocked,omitempty"` // why it does not shrink now; empty: it may
	Orders           []string   `json:"orders"`                       // open orders
	Limit            string     `json:"-"`                            // the maximum that keeps it from growing; only the leader knows it
	AwaitsList       bool       `json:"-"`                            // the leader gives no order, because the driver fails to list its instances
}

// CanStart reports whether a request for a cluster without members can expect one. It can wait for the second attempt.
// After further failures, it can again when the next attempt has begun, or could begin at once.
func (s *Scaler) CanStart(key balancer.ClusterID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch c := s.clusters[key]; {
	case c == nil: // a reload is about to add it
		return true
	case c.booting() > 0:
		return true
	case !c.canOrder() || c.saved.Failures > 1 && s.now().Before(c.saved.RetryAt):
		return false
	case c.saved.ManualSize != nil:
		return *c.saved.ManualSize > 0
	default:
		return c.saved.Paused == ""
	}
}

// IsStarting reports whether a cluster waits for members: they have not joined yet, have failed to start a moment ago, or
// requests wait for them.
func (s *Scaler) IsStarting(key balancer.ClusterID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.clusters[key]
	return c != nil && (c.booting() > 0 || s.now().Before(c.saved.RetryAt) || c.queued > 0)
}

// Warnings names the processes that nothing will stop, because their cluster has lost its driver. They keep their
// version of the application, and serve again if the name of the domain returns.
func (s *Scaler) Warnings() (lines []string) {
	running := s.drivers.RunningProcesses()
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, pids := range running {
		if c := s.clusters[key]; c != nil && c.settings.Driver.Process != nil {
			continue
		}
		stop := "kill --"
		for _, pid := range pids {
			stop += fmt.Sprintf(" -%d", pid) // with the rest of its group
		}
		lines = append(lines, fmt.Sprintf("%s does not have the driver process any more, but members that it has started still run; stop them with %q", key, stop))
	}
	slices.Sort(lines)
	return lines
}

// Status returns the state of all elastic clusters.
func (s *Scaler) Status() []ClusterStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.followSizesLocked()
	list := make([]ClusterStatus, 0, len(s.clusters))
	for _, c := range s.sortedClustersLocked() {
		v := ClusterStatus{Domain: c.key.Domain, SubDomain: c.key.SubDomain, Policy: string(c.settings.Policy), DryRun: !c.canOrder(), Leader: s.leader,
			Min: c.settings.Min, Max: c.settings.Max, Ready: c.input.Ready, Booting: c.booting(), Stopping: c.input.Stopping,
			Demand: c.input.Demand, Queued: c.queued, Desired: c.wantedMembers(), Formula: c.recommendation.Formula, Reason: c.reason(), ManualSize: c.saved.ManualSize,
			Paused: c.saved.Paused, Alarm: c.saved.Alarm, Failures: c.saved.Failures, ScaleDownBlocked: c.scaleDownBlocked, Orders: []string{},
			Lost: append([]string{}, c.lost...), Limit: c.limit, AwaitsList: s.leader && c.canOrder() && c.listHasFailed && !c.instancesListed}
		if at := c.saved.RetryAt; at.After(s.now()) {
			v.RetryAt = &at
		}
		for _, st := range c.saved.Starts {
			v.Orders = append(v.Orders, st.Order.ID)
		}
		for _, st := range c.saved.Stops {
			if st.Order != nil {
				v.Orders = append(v.Orders, st.Order.ID)
			}
		}
		list = append(list, v)
	}
	return list
}
