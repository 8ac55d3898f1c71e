package admin

import (
	"net/http"
)

// zoneRoutes lists the endpoints for zones.
func (s *Server) zoneRoutes() []route {
	dry := []parameter{{dryRunParameter, "1: only return the members"}}
	return []route{
		{method: "POST", path: "/api/v1/zones/{zone}/drain", summary: "drain all members in a zone, also those that join later", handle: s.drainZone(true), response: MembersResponse{}, query: dry},
		{method: "POST", path: "/api/v1/zones/{zone}/undrain", summary: "use the members in a drained zone again", handle: s.drainZone(false), response: MembersResponse{}, query: dry},
	}
}

func (s *Server) drainZone(drain bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if state, _ := s.deps.State(); state == Draining {
			respondError(w, http.StatusServiceUnavailable, "Jetway is stopping; use another load balancer, or try again when it has started")
			return
		}
		zone := r.PathValue("zone")
		hit, err := s.deps.Router.SetZoneDrained(zone, drain, isDryRun(r))
		if err != nil {
			respondError(w, http.StatusNotFound, err.Error())
			return
		}
		if !isDryRun(r) {
			if s.deps.SaveOverrides != nil {
				s.deps.SaveOverrides()
			}
			s.log.Info().EmbedObject(RequesterOf(r.Context())).Str("zone", zone).Bool("drained", drain).Int("members", len(hit)).Msg("zone changed by operator")
		}
		respondJSON(w, http.StatusOK, newMembersResponse(hit, isDryRun(r)))
	}
}
