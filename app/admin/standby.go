package admin

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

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

// standbyRoutes lists the endpoints for peers and the virtual address.
func (s *Server) standbyRoutes() []route {
	return []route{
		{method: "GET", path: "/api/v1/health", public: true, summary: "whether this load balancer may hold the virtual address; 503 if not", handle: s.health, response: Health{}},
		{method: "GET", path: "/api/v1/peers", public: true, summary: "the other load balancers", handle: s.peers, response: PeerList{}},
		{method: "POST", path: "/api/v1/standby/notify", summary: "receive the state of the virtual address from keepalived", handle: s.handleKeepalivedState, body: KeepalivedNotifyRequest{}, response: Health{}},
		{method: "POST", path: "/api/v1/standby/handover", summary: "hand the virtual address over to a peer", handle: s.handover, body: standby.HandoverRequest{}, response: standby.HandoverResult{}},
	}
}

func (s *Server) health(w http.ResponseWriter, _ *http.Request) {
	h := s.deps.Standby.Health()
	h.SchemaVersion = SchemaVersion
	status := http.StatusOK
	if !h.OK {
		status = http.StatusServiceUnavailable
	}
	respondJSON(w, status, h)
}

// PeerList has all other load balancers.
type PeerList struct {
	SchemaVersion int                `json:"schema_version"`
	Peers         []standby.PeerView `json:"peers"`
	Listed        []order.Listed     `json:"listed"` // all that orders must reach, at all sites, with this one
}

func (s *Server) peers(w http.ResponseWriter, _ *http.Request) {
	v := PeerList{SchemaVersion: SchemaVersion, Peers: []standby.PeerView{}, Listed: s.deps.Orders.Listed()}
	if s.deps.Standby.Peers != nil {
		v.Peers = append(v.Peers, s.deps.Standby.Peers()...)
	}
	respondJSON(w, http.StatusOK, v)
}

// handleKeepalivedState receives the state of the virtual address from keepalived.
func (s *Server) handleKeepalivedState(w http.ResponseWriter, r *http.Request) {
	var order KeepalivedNotifyRequest
	switch {
	case s.deps.Standby.HandleKeepalivedState == nil:
		respondError(w, http.StatusConflict, "there is no standby section in the configuration")
		return
	case !decodeOptionalBody(w, r, &order):
		return
	}
	if err := s.deps.Standby.HandleKeepalivedState(order.State); err != nil {
		respondError(w, http.StatusBadRequest, err.Error())
		return
	}
	s.health(w, r)
}

func (s *Server) handover(w http.ResponseWriter, r *http.Request) {
	var order standby.HandoverRequest
	switch {
	case s.deps.Standby.Handover == nil:
		respondError(w, http.StatusConflict, "there is no standby section in the configuration")
		return
	case !decodeOptionalBody(w, r, &order):
		return
	}
	http.NewResponseController(w).SetWriteDeadline(time.Time{}) // it can take as long as the requests of clients
	result, err := s.deps.Standby.Handover(r.Context(), order)
	switch {
	case errors.Is(err, standby.ErrHandoverRefused):
		respondError(w, http.StatusConflict, err.Error())
		return
	case err != nil:
		respondError(w, http.StatusInternalServerError, err.Error())
		return
	}
	result.SchemaVersion, result.Remarks = SchemaVersion, nonNil(result.Remarks)
	respondJSON(w, http.StatusOK, result)
}

// decodeOptionalBody decodes a body, which may be empty. If it returns false,
// it has sent an error response.
func decodeOptionalBody(w http.ResponseWriter, r *http.Request, into any) bool {
	body := bufio.NewReader(r.Body)
	if _, err := body.Peek(1); errors.Is(err, io.EOF) {
		return true
	}
	r.Body = io.NopCloser(body)
	return decodeBody(w, r, into)
}
