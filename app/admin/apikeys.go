package admin

import (
	"net/http"
	"time"

	"jetway/tenant"
)

// RevokedKeyList has the API keys that no longer count.
type RevokedKeyList struct {
	SchemaVersion int                  `json:"schema_version"`
	Keys          map[string]time.Time `json:"sha256"` // when each was revoked
}

// RevokedKey is the result of an order.
type RevokedKey struct {
	SchemaVersion int      `json:"schema_version"`
	Hash          string   `json:"sha256"`
	Tenant        string   `json:"tenant,omitempty"` // that had it until now
	Notes         []string `json:"notes,omitempty"`  // why the order may not last, or not count on all peers
}

// apiKeyRoutes lists the endpoints for the API keys of tenants.
func (s *Server) apiKeyRoutes() []route {
	return []route{
		{method: "GET", path: "/api/v1/api-keys/revoked", summary: "hashes of the API keys that were revoked", handle: s.revokedKeys, response: RevokedKeyList{}},
		{method: "POST", path: "/api/v1/api-keys/{sha256}/revoke", summary: "end an API key for good, on all peers and sites", handle: s.revokeKey, response: RevokedKey{}},
	}
}

func (s *Server) revokedKeys(w http.ResponseWriter, _ *http.Request) {
	respondJSON(w, http.StatusOK, RevokedKeyList{SchemaVersion, s.deps.RevokedKeys()})
}

func (s *Server) revokeKey(w http.ResponseWriter, r *http.Request) {
	hash, ok := tenant.ParseKeyHash(r.PathValue("sha256"))
	if !ok {
		respondError(w, http.StatusUnprocessableEntity, "this is no hash; expected the 64 hexadecimal digits of the key's SHA-256")
		return
	}
	owner, notes, err := s.deps.RevokeKey(hash)
	if err != nil {
		respondError(w, http.StatusUnprocessableEntity, err.Error())
		return
	}
	s.log.Info().EmbedObject(RequesterOf(r.Context())).Stringer("sha256", hash).Str("tenant", owner).Msg("operator revoked an API key")
	respondJSON(w, http.StatusOK, RevokedKey{SchemaVersion, hash.String(), owner, notes})
}
