package bridge

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"jetway/app/order"
	"jetway/internal/store"
	"jetway/proxy/cache"
	"jetway/tenant"
)

// notice is an order that a site of the earlier release takes one at a time, and never asks for.
type notice struct {
	Purge  *cache.Purge `json:"purge,omitempty"`
	Revoke string       `json:"revoke,omitempty"` // the hash of an API key
}

// noticeOf returns nil for a kind that has no notices.
func noticeOf(about store.Subject) *notice {
	switch about.Kind {
	case order.Revocations:
		hash, _ := order.RevocationOf(store.Record{Key: about.Key})
		return &notice{Revoke: hash.String()}
	case order.Purges:
		n := &notice{Purge: new(cache.Purge)}
		json.Unmarshal([]byte(about.Key), n.Purge) // a process of this release has written it
		return n
	}
	return nil
}

// delivery is a notice for the load balancer at an address.
type delivery struct {
	address string
	store.Subject
	number int64
}

// noticesAtOnce keeps one exchange short.
const noticesAtOnce = 20

// sendMissedNotices sends what a load balancer has not confirmed to this process, the newest first. It has just confirmed sent.
func (b *Bridge) sendMissedNotices(ctx context.Context, address string, sent store.Subject) {
	if noticeOf(sent) != nil {
		b.delivered.Store(delivery{address, sent, b.table(sent.Kind).Get(sent.Key).Number}, nil)
		return
	}
	var missed []delivery
	for kind, since := range map[string]int64{order.Revocations: 0, order.Purges: b.began.UnixMilli()} { // an old purge would empty its cache again
		for r := range b.table(kind).All() {
			d := delivery{address, store.Subject{Kind: kind, Key: r.Key}, r.Number}
			if _, has := b.delivered.Load(d); !has && r.Number >= since {
				missed = append(missed, d)
			}
		}
	}
	slices.SortFunc(missed, func(x, y delivery) int { return cmp.Compare(y.number, x.number) })
	for _, d := range missed[:min(len(missed), noticesAtOnce)] {
		m := &SiteMessage{Notice: noticeOf(d.Subject)}
		m.Sum, _ = b.book.Digest(0)
		if reply, err := b.CallSite(ctx, address, m); err != nil || reply.Notice == nil {
			return // the next exchange tries again
		}
		b.delivered.Store(d, nil)
	}
}

// takeNotice returns the notice as a confirmation; nil: it is invalid, or a restart would forget the revocation.
func (b *Bridge) takeNotice(ctx context.Context, n *notice) *notice {
	hash, isKey := tenant.ParseKeyHash(n.Revoke)
	t, r := b.table(order.Revocations), order.Revocation(hash, time.Now())
	if n.Purge != nil {
		key, _ := json.Marshal(n.Purge) // it has only texts
		t, r = b.table(order.Purges), store.Record{Key: string(key)}
	} else if !isKey {
		return nil
	}
	r.Number = max(time.Now().UnixMilli(), t.Get(r.Key).Number+1)
	t.Take(store.OtherSite, r)
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	b.Orders.Store.Ask(ctx, store.Question{Reach: store.OneSite}) // the earlier release only asks whether it has arrived
	if n.Purge == nil && b.Orders.Store.Save() != nil && b.Orders.State() != order.Upgrading {
		return nil // its operator is told to repeat the command
	}
	return n
}
