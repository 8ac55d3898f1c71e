package order

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"jetway/internal/store"
	"jetway/internal/text"
	"jetway/internal/value"
	"jetway/proxy/cache"
	"jetway/tenant"
)

// Purges is the kind whose key is a purgeKey in JSON, so that a repeated one takes no room.
const Purges = "purge"

const (
	// purgeLifetime is how long a load balancer can be away, and still learn of a purge.
	purgeLifetime = 7 * 24 * time.Hour
	// purgesMax is how many different ones are kept. After that, each further one purges all.
	purgesMax = 50_000
	// purgeTextMax limits each condition of a purge.
	purgeTextMax = 2000
)

type purgeKey struct {
	cache.Purge
	// Node is set if that load balancer has not reached all others. They can give the same purge meanwhile, and only
	// the record with the later clock would be carried out everywhere.
	Node string `json:"node,omitempty"`
}

// PurgeResult is the result of a purge.
type PurgeResult struct {
	Head
	Removed int `json:"removed"` // responses, at this load balancer
}

func purges() Kind {
	return Kind{
		Records: func(e *Env) store.Kind {
			return store.Kind{Name: Purges, Lifetime: purgeLifetime, Changed: func(_, r store.Record, from store.Origin) {
				var p cache.Purge
				if from != store.Elsewhere && from != store.OtherSite || json.Unmarshal([]byte(r.Key), &p) != nil {
					return
				}
				if from == store.OtherSite && !e.usesStore() { // it can have other IDs
					p.ID = 0
				}
				removed := e.Cache.Purge(p)
				if from == store.OtherSite && e.State() != Starting {
					e.Log.Info().Str("tenant", p.Tenant).Str("host", p.Host).Str("prefix", p.Prefix).Int("removed", removed).
						Msg("operator purged the cache at another site; purged here too")
				}
			}}
		},
		Ops: []*Op{Post("/cache/purge", "remove responses from the cache, on all peers and sites", purgeCache)},
	}
}

func purgeCache(c *Call, in *struct {
	Tenant string `query:"tenant" names:"tenant" doc:"only those of the tenant with this 'name'"`
	Host   string `query:"host" doc:"only those of this host 'name'"`
	Prefix string `query:"prefix" doc:"only those whose 'path' begins like this, as clients ask for it, also at own hosts"`
	All    bool   `query:"all" doc:"all responses, in place of the others"`
}) (*PurgeResult, error) {
	p := cache.Purge{Tenant: strings.ToLower(in.Tenant), Host: strings.TrimSuffix(strings.ToLower(value.ASCIIHost(in.Host)), "."), Prefix: in.Prefix}
	switch {
	case in.All == (p != cache.Purge{}):
		return nil, errors.New("expected a tenant, a host or a prefix, or else all")
	case max(len(p.Tenant), len(p.Host), len(p.Prefix)) > purgeTextMax:
		return nil, fmt.Errorf("a condition is too long; expected at most %d characters", purgeTextMax)
	case strings.Contains(p.Tenant+p.Host, ","):
		return nil, errors.New("there are several tenants or hosts; expected one at a time")
	case p.Tenant != "" && !tenant.ValidName(p.Tenant):
		return nil, fmt.Errorf("%s is no name of a tenant; expected letters, digits, dots, hyphens and underscores", text.Quote(p.Tenant))
	case strings.ContainsAny(p.Host, "/* \t\r\n") || strings.Contains(p.Host, ":") && !strings.HasSuffix(p.Host, "]"):
		return nil, fmt.Errorf("%s is no host name; expected one such as shop.example.com, without scheme, port and path", text.Quote(p.Host))
	case p.Prefix != "" && p.Prefix[0] != '/' || strings.HasSuffix(p.Prefix, "*"):
		return nil, fmt.Errorf("%s is no prefix; expected the beginning of a path, such as /static/, without *", text.Quote(p.Prefix))
	}
	if addr, err := netip.ParseAddr(strings.Trim(p.Host, "[]")); err == nil && addr.Is6() { // requests have the shortest form
		p.Host = "[" + addr.String() + "]"
	}
	p.ID = max(c.Router.Table().Tenants().WhoHas(p.Tenant).ID, 0)
	removed := c.Cache.Purge(p)
	if err := c.Order(Purges, func() ([]store.Record, error) { return []store.Record{c.purgeRecord(p)}, nil }); err != nil {
		return nil, err
	}
	c.Audit().Str("tenant", p.Tenant).Str("host", p.Host).Str("prefix", p.Prefix).Int("removed", removed).Msg("operator purged the cache")
	return &PurgeResult{Removed: removed}, nil
}

func (e *Env) purgeRecord(p cache.Purge) store.Record {
	key := purgeKey{Purge: p}
	if slices.ContainsFunc(e.Store.Standings(), func(s store.Standing) bool { return !s.IsConnected }) {
		key.Node = e.Node
	}
	if t := e.Table(Purges); t.Len() >= purgesMax && t.Get(encode(key)).Key == "" {
		key.Purge = cache.Purge{}
	}
	return store.Record{Key: encode(key)}
}
