package admin

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"jetway/proxy/cache"
)

// CacheView describes the cache of one load balancer.
type CacheView struct {
	SchemaVersion int               `json:"schema_version"`
	SizeBytes     int64             `json:"size_bytes"` // limits.cache
	UsedBytes     int64             `json:"used_bytes"`
	Entries       int               `json:"entries"`
	Evictions     uint64            `json:"evictions"`
	Requests      map[string]uint64 `json:"requests"` // by result, since the start
}

// PurgeResult is the result of a purge.
type PurgeResult struct {
	SchemaVersion int      `json:"schema_version"`
	Removed       int      `json:"removed"`         // responses, at this load balancer
	Notes         []string `json:"notes,omitempty"` // why it may not count on all peers yet
}

// purgeTextMax limits each condition of a purge, because peers keep it for days.
const purgeTextMax = 2000

func (s *Server) cacheRoutes() []route {
	return []route{
		{method: "GET", path: "/api/v1/cache", summary: "use of the cache", handle: s.cache, response: CacheView{}},
		{method: "POST", path: "/api/v1/cache/purge", summary: "remove responses from the cache, on all peers and sites", handle: s.purgeCache, response: PurgeResult{},
			query: []parameter{{"tenant", "only those of this tenant"}, {"host", "only those of this host name"}, {"prefix", "only those whose path begins like this"},
				{"all", "true, in place of the others"}}},
	}
}

func (s *Server) cache(w http.ResponseWriter, _ *http.Request) {
	stats := s.deps.CacheStats()
	v := CacheView{SchemaVersion, stats.Size, stats.Bytes, stats.Entries, stats.Evictions, map[string]uint64{}}
	for result, n := range stats.Results {
		v.Requests[cache.Result(result).String()] = n
	}
	respondJSON(w, http.StatusOK, v)
}

func (s *Server) purgeCache(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	p := cache.Purge{Tenant: strings.ToLower(q.Get("tenant")), Host: strings.TrimSuffix(strings.ToLower(q.Get("host")), "."), Prefix: q.Get("prefix")}
	if err := checkPurge(p, q.Get("all") == "true"); err != nil {
		respondError(w, http.StatusUnprocessableEntity, err.Error())
		return
	}
	removed, notes := s.deps.PurgeCache(p)
	s.log.Info().EmbedObject(RequesterOf(r.Context())).Str("tenant", p.Tenant).Str("host", p.Host).Str("prefix", p.Prefix).Int("removed", removed).Msg("operator purged the cache")
	respondJSON(w, http.StatusOK, PurgeResult{SchemaVersion, removed, notes})
}

// checkPurge refuses conditions that nothing could meet.
func checkPurge(p cache.Purge, all bool) error {
	switch {
	case all == (p != cache.Purge{}):
		return errors.New("expected a tenant, a host or a prefix, or else all")
	case max(len(p.Tenant), len(p.Host), len(p.Prefix)) > purgeTextMax:
		return fmt.Errorf("a condition is too long; expected at most %d characters", purgeTextMax)
	case strings.ContainsAny(p.Host, "/* ") || strings.Contains(p.Host, ":") && !strings.HasSuffix(p.Host, "]"):
		return fmt.Errorf("%s is no host name; expected one such as shop.example.com, without scheme, port and path", quote(p.Host))
	case p.Prefix != "" && p.Prefix[0] != '/' || strings.HasSuffix(p.Prefix, "*"):
		return fmt.Errorf("%s is no prefix; expected the beginning of a path, such as /static/, without *", quote(p.Prefix))
	}
	return nil
}
