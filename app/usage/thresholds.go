package usage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"jetway/app/webhook"
	"jetway/internal/loop"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// Each load balancer announces the shares of quotas that it finds reached. It remembers nothing of this, because the
// queue knows what has been announced. So a look at all tenants finds what a crash or a full queue has left out.

// thresholdsEvery is short, so that the event is saved and shared sooner than the usage itself.
const thresholdsEvery = 50 * time.Millisecond

// thresholds has the names whose used quotas have changed since the last look.
type thresholds struct {
	isOn       atomic.Bool
	lookAtAll  atomic.Bool
	configured chan struct{}

	mu      sync.Mutex // guards changed
	changed map[string]struct{}
}

func (t *thresholds) note(name string) {
	if !t.isOn.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.changed == nil {
		t.changed = map[string]struct{}{}
	}
	t.changed[name] = struct{}{}
}

func (t *thresholds) take() map[string]struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	changed := t.changed
	t.changed = nil
	return changed
}

func (k *Keeper) keepThresholds(ctx context.Context) {
	t := &k.ledger.thresholds
	for nextOfAll, pause := time.Now(), time.Duration(0); loop.Pause(ctx, pause); {
		if t.isOn.Store(k.Webhooks.Wants(webhook.QuotaReached)); !t.isOn.Load() {
			t.take()
			select {
			case <-ctx.Done():
			case <-t.configured:
			}
			continue
		}
		if pause = thresholdsEvery; !k.quotas.on.Load() || k.Store.Waiting() {
			continue
		}
		began := time.Now()
		if k.Replaced.Err() == nil {
			k.ledger.noteOwn(k.counted(false))
		}
		for name := range t.take() {
			k.announceThresholds(name)
		}
		if t.lookAtAll.Swap(false) || began.After(nextOfAll) {
			for _, name := range k.spenders() {
				k.announceThresholds(name)
			}
			nextOfAll = time.Now().Add(max(allSpentEvery, 50*time.Since(began)))
		}
		pause = max(pause, min(50*time.Since(began), 2*time.Second)) // many tenants must not cost a core
	}
}

// spenders returns the names with usage in this month, on any peer.
func (k *Keeper) spenders() []string {
	names := k.ledger.names()
	k.Meter.EachSpent(func(name string, _ meter.Spent) { names = append(names, name) })
	slices.Sort(names)
	return slices.Compact(names)
}

// reachedQuota is the data of an event. It lacks what is used, because that differs from one look to the next.
type reachedQuota struct {
	Percent int64     `json:"percent"`
	Quota   string    `json:"quota"`
	Measure string    `json:"measure"`
	Limit   float64   `json:"limit"`
	Service string    `json:"service,omitempty"`
	Site    string    `json:"site,omitempty"` // each counts by itself
	From    time.Time `json:"from"`
	To      time.Time `json:"to"`
}

func (k *Keeper) announceThresholds(account string) {
	h := holderOf(account)
	name := h.name
	who, plan := k.FindPlan(name)
	if h.who.ID > 0 && who.ID != h.who.ID && k.StoredName != nil { // a rename can have come during its last request
		name = cmp.Or(k.StoredName(h.who.ID), name)
		who, plan = k.FindPlan(name)
	}
	if !plan.HasQuota() {
		return
	}
	for _, q := range k.Meter.Quotas(meter.Label(name, who), plan) {
		if q.Period != tenant.Minute {
			k.announceQuota(name, who, &q)
		}
	}
}

func (k *Keeper) announceQuota(name string, who tenant.Who, q *meter.Quota) {
	r := reachedQuota{Quota: q.Period.Quota(), Measure: q.Name, Limit: float64(q.Limit) / q.Unit, Service: q.Service, Site: k.Site(), From: q.From, To: q.To}
	for _, r.Percent = range [...]int64{80, 100} {
		if q.Used < q.Limit-q.Limit/100*(100-r.Percent)-q.Limit%100*(100-r.Percent)/100 {
			break
		}
		// With another limit, it is another quota. The tenant is warned again after it has bought more.
		e := webhook.Event{Type: webhook.QuotaReached, Tenant: name, TenantID: who.ID, Until: r.To.Add(time.Hour),
			Fact: fmt.Sprintln(r.Site, r.Service, r.Quota, r.Measure, q.Limit, r.From.Unix(), r.Percent, who.Since)}
		if !k.Webhooks.Has(&e) {
			e.Data = webhook.Fields(r)
			k.Webhooks.Add(e) // if it has no room, a later look finds it again
		}
	}
}
