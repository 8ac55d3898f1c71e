package daemon

import (
	"crypto/sha256"
	"fmt"

	"jetway/tenant"
)

// cachedAliases is what an upgrade hands over of a database or service, besides the tenants.
type cachedAliases struct {
	Source          string // see sourceSum
	Keys, IssuerIDs []tenant.Cached[string]
	Hosts           []tenant.Cached[tenant.OwnHost]
	Refusals        []string
}

// sourceSum changes if a lookup can have another result.
func (u *tenantDirectory) sourceSum() string {
	var parts []string
	if s := u.cfg.SQL; s != nil {
		parts = []string{s.DSN, s.Query, s.HostsQuery, s.KeysQuery, s.IssuerIDQuery}
	} else if h := u.cfg.HTTP; h != nil {
		parts = []string{h.Token, h.URL, h.HostsURL, h.KeysURL, h.IssuerIDURL}
	}
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
}

func (t *tenantComponent) handOverAliases() cachedAliases {
	u := t.current()
	return cachedAliases{u.sourceSum(), u.aliases.Keys.HandOver(), u.aliases.IssuerIDs.HandOver(), t.ownHosts.HandOver(u.hostCache), u.cache.HandOverRefusals()}
}

// takeOverAliases empties from.
func (t *tenantComponent) takeOverAliases(from *cachedAliases) {
	u := t.current()
	if u.cache.TakeOverRefusals(from.Refusals); from.Source == u.sourceSum() {
		u.aliases.Keys.TakeOver(from.Keys)
		u.aliases.IssuerIDs.TakeOver(from.IssuerIDs)
		t.ownHosts.TakeOver(u.hostCache, from.Hosts)
	}
	*from = cachedAliases{}
}
