package admin

import (
	"context"
	"errors"
	"net/http"
	"time"

	"jetway/app/order"
	"jetway/discovery/gossip"
	"jetway/internal/problem"
)

// GossipKeysRequest is a change of the keys in the gossip pool.
type GossipKeysRequest struct {
	Verb        string `json:"-" path:"verb"`         // list, install, use or remove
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

// gossipOps returns the routes for the gossip pool.
func (s *Server) gossipOps() []*order.Op {
	return []*order.Op{
		order.Get("/gossip/keys", "which nodes of the gossip pool have which keys; keys are not shown", s.gossipKeys).
			Does(order.SlowRead),
		order.Post("/gossip/keys/{verb}", "install, use or remove a key of the gossip pool", s.changeGossipKeys).
			Does(order.LocalChange),
	}
}

// gossipKeysTimeout limits one change, which queries the whole gossip pool up
// to eight times.
const gossipKeysTimeout = 50 * time.Second

func (s *Server) gossipKeys(c *order.Call, _ *none) (*GossipKeys, error) {
	return s.manageGossipKeys(c, &GossipKeysRequest{Verb: "list"})
}

func (s *Server) changeGossipKeys(c *order.Call, in *GossipKeysRequest) (*GossipKeys, error) {
	if in.Verb != "install" && in.Verb != "use" && in.Verb != "remove" {
		return nil, refusal(http.StatusNotFound, problem.UnknownEndpoint.Mark(errors.New("no such endpoint; "+
			"expected GET /api/v1/gossip/keys, or POST /api/v1/gossip/keys/install, /use or /remove")))
	}
	v, err := s.manageGossipKeys(c, in)
	if err == nil {
		s.log.Info().Str("change", in.Verb).Int("nodes", v.Nodes).Msg("gossip keys changed by operator")
	}
	return v, err
}

func (s *Server) manageGossipKeys(ctx context.Context, in *GossipKeysRequest) (*GossipKeys, error) {
	if s.deps.Gossip == nil {
		return nil, refusal(http.StatusConflict, errors.New("gossip is off: membership.gossip is not configured"))
	}
	ctx, cancel := context.WithTimeout(ctx, gossipKeysTimeout)
	defer cancel()
	report, err := s.deps.Gossip.ManageKeys(ctx, in.Verb, in.Key, in.Fingerprint, in.Force)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, refusal(http.StatusGatewayTimeout, err)
	}
	report.Keys = nonNil(report.Keys)
	return &GossipKeys{KeyReport: report}, refusal(http.StatusConflict, err)
}
