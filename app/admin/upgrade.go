package admin

import (
	"net/http"

	"jetway/app/order"
)

// UpgradeRequest says when and how to replace the process. It names no program and no
// arguments: these are always those with which an operator has started Jetway.
type UpgradeRequest struct {
	IfNeeded       bool    `json:"if_needed"`       // if a reload is enough, only reload the configuration
	TimeoutSeconds float64 `json:"timeout_seconds"` // for the new process to become ready; 0: one minute
}

// UpgradeResult is the result of an upgrade.
type UpgradeResult struct {
	SchemaVersion int     `json:"schema_version"`
	Upgraded      bool    `json:"upgraded"` // false: a reload was enough
	OldVersion    string  `json:"old_version"`
	OldPID        int     `json:"old_pid"`
	NewVersion    string  `json:"new_version"`
	NewPID        int     `json:"new_pid"`
	Connections   int     `json:"connections"` // that stay with the old process until their clients leave
	Took          float64 `json:"took_seconds"`
}

func (s *Server) upgrade(c *order.Call, in *UpgradeRequest) (*UpgradeResult, error) {
	result, err := s.deps.Upgrade(c, *in)
	if err != nil {
		return nil, refusal(http.StatusConflict, err)
	}
	s.awaitLastRequest(c)
	return &result, nil
}
