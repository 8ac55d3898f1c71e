package admin

import (
	"context"
	"errors"
	"net/http"

	"jetway/app/order"
	"jetway/app/standby"
)

// StandbyFuncs has the functions for load balancers with peers. Without peers,
// all except Health are nil.
type StandbyFuncs struct {
	Health                func() Health
	Peers                 func() []standby.PeerView
	PeersWithOtherConfig  func() []string // peers with another configuration, as text
	HandleKeepalivedState func(state string) error
	Handover              func(context.Context, standby.HandoverRequest) (standby.HandoverResult, error)
}

// Health says whether this load balancer may hold the virtual address. It may
// also do so if it is cold, because this is better than no load balancer.
type Health struct {
	SchemaVersion       int      `json:"schema_version"`
	OK                  bool     `json:"ok"` // may hold the virtual address
	Reason              string   `json:"reason,omitempty"`
	State               State    `json:"state"`
	Warm                bool     `json:"warm"` // has a full copy of its peers' state
	ColdReason          string   `json:"cold_reason,omitempty"`
	StandbyConfigured   bool     `json:"standby"`      // the configuration has a standby section
	Active              bool     `json:"active"`       // holds the virtual address
	ActiveKnown         bool     `json:"active_known"` // keepalived said whether it does
	Leader              bool     `json:"leader"`       // does what must happen once per installation
	HandingOver         bool     `json:"handing_over"`
	VirtualAddress      string   `json:"virtual_address,omitempty"`
	AddressHolders      []string `json:"holders,omitempty"`            // load balancers that hold the virtual address: this one and connected peers
	DisconnectedPeers   []string `json:"disconnected_peers,omitempty"` // seen in the last 10 minutes
	PeerWithNewerConfig string   `json:"config_behind,omitempty"`      // peer with a newer configuration
	PeerWithSameName    string   `json:"same_name,omitempty"`          // address of a peer with the name of this load balancer
	Peers               int      `json:"peers"`                        // connected peers
	ReceiveLag          float64  `json:"lag_seconds"`
	DivergentShards     int      `json:"divergent_shards"`
	InFlight            int64    `json:"in_flight"`
	Listeners           []string `json:"listeners"`
}

// KeepalivedNotifyRequest is the new state of the virtual address: master,
// backup or fault.
type KeepalivedNotifyRequest struct {
	State string `json:"state"`
}

// standbyOps returns the routes for peers and the virtual address.
func (s *Server) standbyOps() []*order.Op {
	return []*order.Op{
		order.Get("/health", "whether this load balancer may hold the virtual address; 503 if not", s.health).
			For(order.Everybody | order.ThisMachine),
		order.Get("/peers", "the other load balancers", s.peers).For(order.ThisMachine),
		order.Post("/standby/notify", "receive the state of the virtual address from keepalived", s.notify).
			Does(order.LocalChange),
		order.Post("/standby/handover", "hand the virtual address over to a peer", s.handover).Does(order.LocalChange),
	}
}

func (s *Server) health(c *order.Call, _ *none) (*Health, error) {
	h := s.deps.Standby.Health()
	if !h.OK {
		c.Status = http.StatusServiceUnavailable
	}
	return &h, nil
}

// PeerList has all other load balancers.
type PeerList struct {
	SchemaVersion int                `json:"schema_version"`
	Peers         []standby.PeerView `json:"peers"`
	Listed        []order.Listed     `json:"listed"` // all that orders must reach, at all sites, with this one
}

func (s *Server) peers(c *order.Call, _ *none) (*PeerList, error) {
	v := &PeerList{Peers: []standby.PeerView{}, Listed: c.Listed()}
	if s.deps.Standby.Peers != nil {
		v.Peers = append(v.Peers, s.deps.Standby.Peers()...)
	}
	return v, nil
}

var errNoStandby = errors.New("there is no standby section in the configuration")

func (s *Server) notify(c *order.Call, in *KeepalivedNotifyRequest) (*Health, error) {
	if s.deps.Standby.HandleKeepalivedState == nil {
		return nil, refusal(http.StatusConflict, errNoStandby)
	}
	if err := s.deps.Standby.HandleKeepalivedState(in.State); err != nil {
		return nil, refusal(http.StatusBadRequest, err)
	}
	return s.health(c, nil)
}

func (s *Server) handover(c *order.Call, in *standby.HandoverRequest) (*standby.HandoverResult, error) {
	if s.deps.Standby.Handover == nil {
		return nil, refusal(http.StatusConflict, errNoStandby)
	}
	result, err := s.deps.Standby.Handover(c, *in)
	if errors.Is(err, standby.ErrHandoverRefused) {
		return nil, refusal(http.StatusConflict, err)
	}
	result.Remarks = nonNil(result.Remarks)
	return &result, refusal(http.StatusInternalServerError, err)
}
