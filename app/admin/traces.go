package admin

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"time"

	"jetway/proxy/trace"
	"jetway/tenant"
)

// TracedTenants has the tenants whose requests are all stored as traces.
type TracedTenants struct {
	SchemaVersion int            `json:"schema_version"`
	Tenants       []TracedTenant `json:"tenants"`
	Notes         []string       `json:"notes,omitempty"` // why spans may not arrive
}

// TracedTenant is one of TracedTenants.
type TracedTenant struct {
	Name  string    `json:"name"`
	Until time.Time `json:"until"`
}

func (s *Server) traceRoutes() []route {
	return []route{
		{method: "GET", path: "/api/v1/traces", summary: "tenants whose requests are all traced", handle: s.tracedTenants, response: TracedTenants{}},
		{method: "POST", path: "/api/v1/tenants/{name}/trace", summary: "trace all requests of a tenant for a while, on all peers", handle: s.traceTenant, response: TracedTenants{},
			query: []parameter{{"for", "how long, at most 24h; default 10m; 0s ends it"}}},
	}
}

func (s *Server) tracedTenants(w http.ResponseWriter, _ *http.Request) { s.respondTraced(w, nil) }

func (s *Server) respondTraced(w http.ResponseWriter, notes []string) {
	v := TracedTenants{SchemaVersion: SchemaVersion, Tenants: []TracedTenant{}}
	if t := s.deps.Tracer; t != nil {
		all := t.Tenants.Followed()
		for _, name := range slices.Sorted(maps.Keys(all)) {
			v.Tenants = append(v.Tenants, TracedTenant{name, all[name]})
		}
		v.Notes = append(notes, t.Warnings()...)
	}
	respondJSON(w, http.StatusOK, v)
}

func (s *Server) traceTenant(w http.ResponseWriter, r *http.Request) {
	d, err := time.ParseDuration(cmp.Or(r.URL.Query().Get("for"), "10m"))
	switch {
	case err != nil || d < 0 || d > trace.FollowMax:
		respondError(w, http.StatusUnprocessableEntity, `"for" is wrong; expected a duration from 0s to 24h`)
		return
	case s.deps.Tracer == nil || d > 0 && s.deps.Tracer.Settings() == nil:
		respondError(w, http.StatusConflict, "there is no collector for traces; set loadbalancer.tracing or OTEL_EXPORTER_OTLP_ENDPOINT")
		return
	}
	var found tenant.Found
	if err = s.deps.Router.Table().Tenants().ResolveName(&found, r.PathValue("name"), time.Now().UnixNano()); err == nil {
		err = s.deps.Tracer.Tenants.Follow(string(found.Name()), d)
	}
	if err != nil {
		respondError(w, http.StatusUnprocessableEntity, err.Error())
		return
	}
	s.log.Info().EmbedObject(RequesterOf(r.Context())).Bytes("tenant", found.Name()).Stringer("for", d).Msg("operator changed the tracing of a tenant")
	var notes []string
	if found.Outcome == tenant.Unknown && d > 0 {
		notes = []string{"the directory has no tenant " + string(found.Name())}
	}
	s.respondTraced(w, notes)
}
