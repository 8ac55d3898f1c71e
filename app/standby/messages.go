package standby

import (
	"cmp"
	"errors"
	"fmt"

	"jetway/internal/replica"
)

// hello is the first frame of each side. It identifies a load balancer and its
// protocol.
type hello struct {
	VersionMin, VersionMax int
	Installation           string
	NodeID                 string // name and digits, unique in the installation
	Name                   string
	Generation             uint64         // start time of the process; greater after a restart
	Program                string         `json:",omitempty"` // version of the program, such as 1.2.0
	Shards                 map[string]int // number of shards, by kind of state
	Continues              bool           `json:",omitempty"` // it has just continued an earlier process, with all its state
	Port                   uint16         `json:",omitempty"` // at which it accepts peers
	Answers                []string       `json:",omitempty"` // the kinds of questions that it answers
}

func parseHello(body []byte) (h hello, err error) {
	if err = parseJSON(body, &h); err == nil && (h.VersionMin > h.VersionMax || h.NodeID == "") {
		err = errInvalidFrame
	}
	return h, err
}

// checkPeer returns why h cannot be a peer of own, or nil if it can.
func (h *hello) checkPeer(own *hello) error {
	switch {
	case h.Installation != own.Installation:
		return fmt.Errorf("%w: the peer belongs to installation %q, this load balancer to %q", errMisconfigured, h.Installation, own.Installation)
	case h.VersionMin > own.VersionMax || h.VersionMax < own.VersionMin:
		return fmt.Errorf("%w: %w", errVersion, h.tooDifferent(own))
	case h.NodeID == own.NodeID && h.Generation == own.Generation:
		return errSelf
	case h.NodeID != own.NodeID && StableNode(h.NodeID) == StableNode(own.NodeID) && (h.Continues || own.Continues):
		return errSelf // in an upgrade, both processes accept at one address
	case h.NodeID == own.NodeID:
		return fmt.Errorf("%w: the peer has the same node id %q; give each load balancer a different name or state_dir", errMisconfigured, h.NodeID)
	}
	return nil
}

// tooDifferent returns an error for both peers, which says that their versions do not
// work together.
func (h *hello) tooDifferent(own *hello) error {
	return fmt.Errorf("versions %s (protocol %d to %d) and %s (protocol %d to %d) of Jetway do not work together; upgrade the older load balancer",
		cmp.Or(own.Program, "unknown"), own.VersionMin, own.VersionMax, cmp.Or(h.Program, "unknown"), h.VersionMin, h.VersionMax)
}

// Reasons to refuse a connection.
var (
	errMisconfigured = errors.New("cannot use this peer")
	errVersion       = errors.New("no common protocol version")
	errSelf          = errors.New("connected to itself")
	errDuplicate     = errors.New("another connection to the same peer is kept")
	errOutdated      = errors.New("the peer has restarted since")
)

// Status is the state of a load balancer. It sends it to its peers twice a
// second.
type Status struct {
	Version       string `json:"version"`          // of the program
	AdminAddress  string `json:"admin,omitempty"`  // host:port of its admin API
	GossipAddress string `json:"gossip,omitempty"` // ip:port to join its gossip pool

	Ready       bool `json:"ready"`        // has its members and accepts clients
	Draining    bool `json:"draining"`     // is stopping
	Active      bool `json:"active"`       // has the virtual address
	ActiveKnown bool `json:"active_known"` // keepalived has reported whether it is active
	Warm        bool `json:"warm"`         // has a full copy of its peers' state
	HandingOver bool `json:"handing_over"` // is handing over the virtual address, or has just done so

	Priority      int    `json:"priority"`
	InFlight      int64  `json:"in_flight"`
	ConfigVersion string `json:"config_version"` // hash of the settings that must be the same, in hexadecimal
	ConfigEpoch   uint64 `json:"config_epoch"`   // a newer configuration has a greater number
}

// heartbeat is the body of frameStatus.
type heartbeat struct {
	Status
	Clock replica.Stamp
	Ping  int64 // the next acknowledgement returns it; 0: not necessary
	// LagMillis is the delay with which the receiver gets the changes of the
	// sender. Only the sender can measure it.
	LagMillis int64
}
