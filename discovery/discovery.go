// Package discovery finds the members. Each Source finds them in one place, such
// as gossip or the output of a command. Membership runs the sources, joins what
// they found, and gives the router one complete list each time it changes. If a
// source fails, its last list stays in use.
//
// To add a source, write a type in package source that implements Source, and add it to
// type sources in package config.
//
// Constructors validate and start nothing. Run of Membership starts goroutines and
// ends them before it returns.
package discovery

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery/announce"
	"jetway/internal/kubernetes"
)

// Source finds members in one place.
//
// Membership compares sources to find out which ones a reload has changed. So a
// Source must contain only its settings, and Run keeps everything else in local
// variables. Gossip is the exception: a reload never replaces it.
type Source interface {
	// String returns the key of the source in section membership of the
	// configuration. If there can be several, its name follows: "exec cloud".
	String() string
	// Run publishes everything that the source knows, again and again, until ctx
	// ends. publish can wait some seconds for DNS. Run returns an error only if the
	// source cannot start; then Jetway stops.
	Run(ctx context.Context, env Env, publish func(Found)) error
}

// Env is what a Source can use of this load balancer.
type Env struct {
	Log zerolog.Logger
	DNS func() DNSConfig // current settings; a reload can change them
}

// Found is everything that a Source knows at one time.
type Found struct {
	// Err says why the source could not find out anything. The other fields are
	// ignored then, and the last list stays in use.
	Err error

	// Members has all members, with an IP address or DNS name as Host. If several have
	// the same ID, the first one is used. A member that ends, but still serves its
	// sessions, is draining.
	Members []balancer.Member
	// Nodes says who announced the member with the same index. It is empty if the
	// source itself vouches for all members.
	Nodes []Node
	// Announced has what these nodes have announced, so that their source can check it again.
	Announced []announce.Node
	// DomainKeys says for which clusters the nodes need a signature.
	DomainKeys announce.DomainKeys
	// Peers has the addresses, as ip:port, at which other load balancers of this
	// installation accept peers. They are untrusted: both sides must authenticate.
	Peers []string
	// Zone is the one in which this load balancer runs; empty: the source does not know it, or it has
	// returned it before.
	Zone string
	// ReadyPods has the other pods in the Service of OwnPod that are ready and not ending; without OwnPod, those of any Service of peers.
	ReadyPods []kubernetes.Pod
	// PeerPods has the pods of Peers, and OwnPod the one of this load balancer; empty: not known.
	PeerPods []kubernetes.Pod
	OwnPod   kubernetes.Pod
	Rejected []Rejection
	Lost     []LostMember
	Warnings []string // problems that an operator should solve

	// At is when the oldest part of the list was last known to be right; zero: now.
	At time.Time
	// Unknown reports the members about which the source could find out nothing. Those of the last
	// list stay in use. nil: the list is complete. A source with Nodes cannot use it.
	Unknown func(*balancer.Member) bool
}

// Node is a node of the gossip pool.
type Node struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

// Rejection says why a member that a source has found is not used.
type Rejection struct {
	Node
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"` // set by Membership

	source string // set by Membership
}

// LostMember is a member that failed and did not come back in time.
type LostMember struct {
	Member balancer.Member
	Since  time.Time // when the source lost it
}
