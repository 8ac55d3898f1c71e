package admin

import (
	"jetway/app/order"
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

func (s *Server) cache(*order.Call, *none) (*CacheView, error) {
	stats := s.deps.CacheStats()
	v := CacheView{SchemaVersion, stats.Size, stats.Bytes, stats.Entries, stats.Evictions, map[string]uint64{}}
	for result, n := range stats.Results {
		v.Requests[cache.Result(result).String()] = n
	}
	return &v, nil
}
