// Package autoscale starts and stops members according to the load.
//
// A Policy (concurrency.go, wso2.go) calculates how many members a cluster
// should have. It depends only on the measured load and the time. Once a
// second, the Scaler (scaler.go) asks the policy of each elastic cluster and
// gives orders to its Driver (exec.go, webhook.go, process.go), within the
// configured limits.
//
// Several things make orders safe. Each order has an ID. The Scaler writes it
// to the saved state (savedstate.go) before it sends it, and follows it up until
// the members have joined or are gone (orders.go, stops.go). Only the leader of
// the installation gives orders (coordinator.go).
//
// The package owns the saved state and its file, and the local processes that
// the process driver has started. These processes outlive Jetway. New starts
// nothing. Run starts one goroutine for each call of a driver.
package autoscale

import (
	"time"

	"jetway/app/autoscale/driver"
	"jetway/balancer"
)

// Config is the configuration of autoscaling.
type Config struct {
	StateDir string // empty: orders are forgotten at a restart
	// largest number of members in all elastic clusters together, including starting ones; a member of two clusters counts twice; 0: no limit
	MaxMembers int `key:"max_members" max:"1000000"`
	Clusters   []ClusterConfig
}

// ClusterConfig is one elastic cluster.
type ClusterConfig struct {
	Key      balancer.ClusterID
	Settings Settings
}

// Settings configure the size of one cluster.
type Settings struct {
	// smallest number of members of an elastic cluster; 0: no members while there are no requests
	Min int `key:"min_app_instances" default:"1" max:"10000"`
	// largest number of members of an elastic cluster, including starting ones
	Max  int        `key:"max_app_instances" default:"5" min:"1" max:"10000"`
	WSO2 WSO2Config `key:",inline"`
	// how long the last load report of a peer counts, also that of the old process after an upgrade. A restart ends the wait for a silent peer
	PeerLoadTTL time.Duration `key:"message_expiry_time" default:"60s" min:"1ms"`
	// how Jetway calculates the number of members
	Policy PolicyName `key:"autoscale.policy" words:"concurrency,wso2" default:"concurrency"`
	// automatic scaling; a cluster is elastic if it has a driver or dry_run is true
	Concurrency ConcurrencyConfig `key:"autoscale"`
	// how long a member may finish its requests and learned sessions before Jetway stops it
	DrainTimeout time.Duration `key:"autoscale.drain" default:"5m"`
	// only log the decisions; start and stop no members. A member that autoscaling drains stays so, until `jetway undrain`
	DryRun       bool `key:"autoscale.dry_run"`
	Driver       driver.Config
	StartupDelay time.Duration // a member that has not joined after this time counts as failed
}

// PolicyName is the name of a policy.
type PolicyName string

const (
	PolicyConcurrency PolicyName = "concurrency"
	PolicyWSO2        PolicyName = "wso2"
)

// Policy calculates how many members a cluster should have. It starts nothing
// and does not read the clock. Only one goroutine may use it.
type Policy interface {
	// Decide returns a recommendation for the newest measurements. The Scaler
	// calls it about once a second.
	Decide(in Input) Recommendation
}

// Input is what a policy knows about a cluster.
type Input struct {
	Now           time.Time
	SincePrevious time.Duration // time since the previous Input; 0: this is the first
	Demand        float64       // mean requests in flight during SincePrevious, including queued and refused ones
	InFlight      int64         // at Now, including queued ones
	Ready         int           // members that serve requests, including suspect ones
	Booting       int           // ordered, but not joined yet
	Stopping      int           // draining or ordered to stop, but still there
	Min, Max      int
	// Incomplete means that there may be more load or more members than
	// measured. Then the cluster must not shrink, and this time does not count
	// towards ScaleDownDelay.
	Incomplete bool
}

// currentMembers returns the number of members if no order is given.
func (in *Input) currentMembers() int { return in.Ready + in.Booting }

// Recommendation is the result of a policy.
type Recommendation struct {
	WantedMembers int    // members, within Min and Max
	NeededMembers int    // members that the load alone needs
	SpareMembers  int    // members that it could do without, also while it waits for its next step
	Formula       string // the calculation of NeededMembers
	Reason        string // why WantedMembers differs from NeededMembers
}

// clamp limits n to Min and Max.
func (in *Input) clamp(n int) int { return max(min(n, in.Max), in.Min) }

// NewPolicy returns the policy of s.
func NewPolicy(s *Settings) Policy {
	if s.Policy == PolicyWSO2 {
		return NewWSO2Policy(s.WSO2)
	}
	return NewConcurrencyPolicy(s.Concurrency)
}
