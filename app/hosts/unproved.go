package hosts

import (
	"context"
	"slices"
)

// In the store, a new claim is unproved until a check finds its tenant in the DNS of the host. Several tenants can have
// such a claim of one host. The directory names the earliest, which has the record of the host. The others are its
// rivals: they have no record, and are checked together with it. Package stored keeps which claims are proved, for all
// sites.

// ClaimOf is Directory.Claim for one tenant, which can be a rival.
func (w *Watcher) ClaimOf(host, name string) (c *Claim, isKnown bool) {
	if c, isKnown = w.Directory.Claim(host); c == nil || c.Tenant == name {
		return c, isKnown
	}
	return w.rivalOf(host, name), true
}

// rivals returns the claims of a host that wait beside the one of the directory.
func (w *Watcher) rivals(host string) []*Claim {
	if !w.config.Load().IsStored {
		return nil
	}
	return w.Rivals(host)
}

// rivalOf returns that of a tenant; nil: it has none.
func (w *Watcher) rivalOf(host, name string) *Claim {
	all := w.rivals(host)
	if i := slices.IndexFunc(all, func(c *Claim) bool { return c.Tenant == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// unprovedClaim returns the claim that the directory has for a host, if that is unproved.
func (w *Watcher) unprovedClaim(cfg *Config, host string) *Claim {
	if cfg.IsStored {
		if c, _ := w.Directory.Claim(host); c != nil && c.IsUnproved {
			return c
		}
	}
	return nil
}

// isContested reports whether a rival can still take the host of a claim.
func (w *Watcher) isContested(c *Claim) bool { return c.IsUnproved && len(w.rivals(c.Host)) > 0 }

// checkRivals gives a host to the first rival that its DNS names. Each takes a turn, as a host of its own would.
func (w *Watcher) checkRivals(ctx context.Context, host string) {
	cfg := w.config.Load()
	for _, c := range w.rivals(host) {
		if w.unprovedClaim(cfg, host) == nil || !w.awaitTurn(ctx, day) {
			return
		}
		if w.Inspect(ctx, cfg, w.questionFor(cfg, c)).IsProof {
			w.Prove(c)
		}
	}
}

// lacksProof reports whether that keeps a claim from serving.
func (w *Watcher) lacksProof(cfg *Config, c *Claim) bool {
	return c.IsUnproved || cfg.Proof && !w.isProved(c.Host, c.Tenant, c.Who)
}
