package admin

import (
	"net/http"
	"time"
)

// databaseProblems says whether the database of the store lacks something.
func (s *Server) databaseProblems(r *http.Request) []Problem {
	if s.deps.Usage == nil {
		return nil
	}
	v, _ := s.deps.Usage.Store.DatabaseState()
	what, why := "the database of the store cannot be used, so only load balancers have the orders and the usage since "+v.InStepAt.UTC().Format(time.RFC3339), v.Problem
	if why == "" {
		what, why = "the database of the store lacks usage, which the files keep meanwhile", s.deps.Usage.UploadFailure()
	} else if s.deps.Usage.Store.Waiting() {
		what = "this load balancer serves no tenant until it can read the database of the store"
	}
	if why == "" {
		return nil
	}
	if !isOperator(r) {
		hide(&why)
	}
	return []Problem{{Text: what + ": " + why, Command: "jetway events"}}
}
