package admin

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"jetway/discovery/gossip"
	"jetway/internal/problem"
)

// GossipKeysRequest is a change of the keys in the gossip pool.
type GossipKeysRequest struct {
	Verb        string `json:"-"`                     // list, install, use or remove
	Key         string `json:"key,omitempty"`         // base64; only for install
	Fingerprint string `json:"fingerprint,omitempty"` // beginning of the fingerprint of a key
	Force       bool   `json:"force,omitempty"`       // also if not all nodes have confirmed the previous step
}

// GossipKeys says which nodes of the gossip pool have which keys. It does not
// contain the keys themselves.
type GossipKeys struct {
	SchemaVersion int `json:"schema_version"`
	gossip.KeyReport
}

// gossipRoutes lists the endpoints for the gossip pool.
func (s *Server) gossipRoutes() []route {
	path := "/api/v1/gossip/keys"
	return []route{
		{method: "GET", path: path, summary: "which nodes of the gossip pool have which keys; keys are not shown", handle: s.manageGossipKeys, response: GossipKeys{}},
		{method: "POST", path: path + "/{verb}", summary: "install, use or remove a key of the gossip pool", handle: s.manageGossipKeys, body: GossipKeysRequest{}, response: GossipKeys{}},
	}
}

// gossipKeysTimeout limits one change, which queries the whole gossip pool up
// to eight times.
const gossipKeysTimeout = 50 * time.Second

// manageGossipKeys lists or changes the keys of the gossip pool.
func (s *Server) manageGossipKeys(w http.ResponseWriter, r *http.Request) {
	order := GossipKeysRequest{}
	if r.Method == http.MethodPost {
		d := json.NewDecoder(io.LimitReader(r.Body, bodySizeMax))
		d.DisallowUnknownFields()
		if err := d.Decode(&order); err != nil {
			respondError(w, http.StatusBadRequest, `expected JSON: {"key": "base64"} for install, {"fingerprint": "..."} for use and remove`) // without the error, because it may contain the key
			return
		}
	}
	order.Verb = r.PathValue("verb")
	switch {
	case order.Verb == "" && r.Method != http.MethodPost:
		order.Verb = "list"
	case order.Verb != "install" && order.Verb != "use" && order.Verb != "remove":
		respondFailure(w, http.StatusNotFound, problem.UnknownEndpoint.Mark(errors.New("no such endpoint; expected GET /api/v1/gossip/keys, or POST /api/v1/gossip/keys/install, /use or /remove")))
		return
	}
	if s.deps.Gossip == nil {
		respondError(w, http.StatusConflict, "gossip is off: membership.gossip is not configured")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), gossipKeysTimeout)
	defer cancel()
	report, err := s.deps.Gossip.ManageKeys(ctx, order.Verb, order.Key, order.Fingerprint, order.Force)
	if err != nil {
		status := http.StatusConflict
		if errors.Is(err, context.DeadlineExceeded) {
			status = http.StatusGatewayTimeout
		}
		respondError(w, status, err.Error())
		return
	}
	if order.Verb != "list" {
		s.log.Info().Str("change", order.Verb).Int("nodes", report.Nodes).Msg("gossip keys changed by operator")
	}
	report.Keys = nonNil(report.Keys)
	respondJSON(w, http.StatusOK, GossipKeys{SchemaVersion, report})
}
