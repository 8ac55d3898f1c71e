package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"jetway/internal/loop"
	"jetway/proxy/cache"
	"jetway/tenant"
)

// noticeTimeout is how long a command waits for the other sites.
const noticeTimeout = 3 * time.Second

// siteNotice is a command that also counts at the other sites. It is sent once, and can be repeated without harm.
type siteNotice struct {
	Purge  *cache.Purge `json:"purge,omitempty"`
	Revoke string       `json:"revoke,omitempty"` // the hash of an API key
}

// tellSites returns when the load balancers of the other sites have carried out a notice. notes name those that have not.
func (lb *loadBalancer) tellSites(n *siteNotice) (notes []string) {
	ctx, cancel := context.WithTimeout(context.Background(), noticeTimeout)
	defer cancel()
	addresses := lb.orders.siteAddresses()
	notes = make([]string, len(addresses))
	loop.InParallel(len(addresses), len(addresses), func(i int) {
		reply, err := lb.orders.callSite(ctx, addresses[i], &siteMessage{Notice: n})
		if err == nil && reply.Notice == nil {
			err = errors.New("it has failed there")
		}
		if err != nil {
			notes[i] = fmt.Sprintf("the load balancer at %s has not confirmed this; repeat the command later, or run it at that site: %v", addresses[i], err)
		}
	})
	return slices.DeleteFunc(notes, func(note string) bool { return note == "" })
}

// takeNotice carries out the notice of another site. It returns the notice as a confirmation; nil: it has failed.
func (lb *loadBalancer) takeNotice(n *siteNotice) *siteNotice {
	switch hash, ok := tenant.ParseKeyHash(n.Revoke); {
	case n.Purge != nil:
		removed := lb.purgeSite(*n.Purge)
		lb.log.Info().Str("tenant", n.Purge.Tenant).Str("host", n.Purge.Host).Str("prefix", n.Purge.Prefix).Int("removed", removed).
			Msg("operator purged the cache at another site; purged here too")
	case ok && lb.tenants.revoked.Revoke(hash, time.Now()) == nil:
		lb.log.Info().Stringer("sha256", hash).Msg("operator revoked an API key at another site; revoked here too")
	default:
		return nil
	}
	return n
}
