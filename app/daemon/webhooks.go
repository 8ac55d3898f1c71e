package daemon

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/order"
	"jetway/app/webhook"
	"jetway/internal/loop"
	"jetway/tenant"
)

// newWebhooks creates the queue of events. The store must not be loaded yet.
func (lb *loadBalancer) newWebhooks(cfg *config.Config) error {
	lb.webhooks = webhook.New(webhook.Options{Store: lb.orders.Store, Installation: cfg.Installation, Node: lb.node, Log: lb.log, TextID: lb.tenants.plans.TextID, Leads: func() bool {
		return lb.ownsState.Load() && lb.orders.state() == order.Running && (lb.replication == nil || lb.mesh.Leader())
	}})
	lb.orders.Webhooks = lb.webhooks
	commit, err := lb.webhooks.Prepare(cfg.Webhooks)
	if err == nil {
		commit()
	}
	return err
}

func (lb *loadBalancer) prepareWebhooks(c *change) (commit, abort func(), err error) {
	commit, err = lb.webhooks.Prepare(c.next.Webhooks)
	return commit, nil, err
}

// trouble is the data of an event about a tenant that is limited, floods or suffers.
type trouble struct {
	Domain string `json:"domain,omitempty"` // that it floods
	Cause  string `json:"cause,omitempty"`  // of its suffering
}

// event returns the Event of a tenant. A deleted one with its name or ID can have had the same trouble in this hour.
func (t trouble) event(eventType, name string, who tenant.Who) webhook.Event {
	fact := fmt.Sprint(t.Domain, " ", t.Cause)
	if who.Since != 0 { // a later tenant with the ID of a deleted one
		fact += fmt.Sprint(" ", who.Since)
	}
	return webhook.Event{Type: eventType, Fact: fact, Tenant: name, TenantID: who.ID, Data: webhook.Fields(t)}
}

// announceTroubles tells webhooks of the tenants that are limited, flood or suffer at this load balancer.
func (lb *loadBalancer) announceTroubles(ctx context.Context) error {
	troubles := webhook.Troubles{Queue: lb.webhooks}
	announce := func(eventType, name string, counted tenant.Who, t trouble) {
		troubles.Announce(t.event(eventType, name, cmp.Or(counted, lb.orders.whoHas(name))))
	}
	var floodedBefore map[string]bool
	for wantedLimited := lb.webhooks.Wants(webhook.TenantLimited); loop.Pause(ctx, time.Second); {
		isNew := !wantedLimited
		if wantedLimited = lb.webhooks.Wants(webhook.TenantLimited); wantedLimited {
			for _, t := range lb.server.Meter().TakeLimited() {
				if !isNew { // else it can be long ago
					announce(webhook.TenantLimited, t.Name, t.Who, trouble{})
				}
			}
		}
		if !lb.webhooks.Wants(webhook.TenantFlooding) && !lb.webhooks.Wants(webhook.TenantSuffering) {
			continue
		}
		floods := map[string]bool{}
		for _, f := range admin.Floods(lb.router) {
			if floods[f.Tenant] = true; floodedBefore[f.Tenant] && tenant.ValidName(f.Tenant) { // one burst is no flood
				announce(webhook.TenantFlooding, f.Tenant, tenant.Who{}, trouble{Domain: f.Domain})
			}
		}
		for _, s := range lb.usage.SufferingHere() {
			switch {
			case floods[s.Tenant]: // by its own doing
			case s.Who.ID != 0 && s.Who != lb.orders.whoHas(s.Tenant): // if it still suffers, it does so under its new name
			case s.Failed > 0:
				announce(webhook.TenantSuffering, s.Tenant, s.Who, trouble{Cause: "errors"})
			default:
				announce(webhook.TenantSuffering, s.Tenant, s.Who, trouble{Cause: "slow"})
			}
		}
		floodedBefore = floods
	}
	return nil
}
