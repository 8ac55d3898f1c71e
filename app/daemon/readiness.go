package daemon

import (
	"context"
	"slices"
	"time"

	"jetway/app/admin"
	"jetway/app/standby"
	"jetway/internal/loop"
)

// serve serves clients as soon as the members, the orders and the learned sessions are known. Until then, their
// connections wait in the accept queue.
func (lb *loadBalancer) serve(ctx context.Context) error {
	select {
	case <-lb.membersKnown:
	case <-ctx.Done():
	}
	end := time.Now().Add(ordersTimeout)
	for (lb.orders.Store.Waiting() || lb.isCopyingSessions()) && time.Now().Before(end) && loop.Pause(ctx, membersPoll) {
	}
	lb.usage.AwaitQuotas(ctx)
	err := lb.server.Run(ctx)
	if ctx.Err() != nil && (lb.replication != nil || lb.orders.Store.HasDatabase()) { // an heir must get the usage of both
		lb.outlivePredecessor()
	}
	return err
}

// isCopyingSessions reports whether a connected peer is about to send newer sessions than those of the file. Until then, a request
// would miss its session, or renew an outdated one and so move it back to its former member at all peers.
func (lb *loadBalancer) isCopyingSessions() bool {
	isSending := func(p standby.PeerView) bool { return p.Connected && p.ShardsToReceive > 0 }
	return lb.before == nil && lb.sessions.learns() && slices.ContainsFunc(lb.mesh.Peers(), isSending)
}

const (
	membersTimeout = 3 * time.Second // do not wait longer than this, even if no gossip node responds
	membersPoll    = 20 * time.Millisecond
	// ordersTimeout is short, because a peer that is down costs all clients this time. Requests of tenants wait longer.
	ordersTimeout = time.Second
)

// becomeReady waits for the first complete list of members. Then Jetway is
// ready.
func (lb *loadBalancer) becomeReady(ctx context.Context) error {
	lb.ingress.Await(ctx)
	step := time.NewTicker(membersPoll)
	defer step.Stop()
	began := time.Now()
	for known := false; ; {
		late := time.Since(began) >= membersTimeout
		if !known && (late || lb.before != nil || lb.members.WhyIncomplete() == "") {
			known = true
			if lb.before == nil {
				lb.reloader.save(false) // the next start compares with what clients have seen, however soon this process dies
				close(lb.membersKnown)
			}
		}
		if late || known && lb.allMembersChecked() {
			break
		}
		select {
		case <-ctx.Done():
			return nil
		case <-step.C:
		}
	}
	if lb.pods.awaitState(ctx); ctx.Err() != nil {
		return nil
	}
	// It would hold the requests of tenants, and serve others without the blocks, maintenance and releases of the database.
	for s := lb.orders.Store; s.Waiting() && !s.Joined() && (s.HasDatabase() || lb.router.Table().Tenants().NamesMatter()); {
		if !loop.Pause(ctx, membersPoll) {
			return nil
		}
	}
	if lb.before != nil {
		if err := lb.takeOver(ctx); err != nil || ctx.Err() != nil {
			return err
		}
	}
	lb.ready.Store(true)
	if err := lb.manager.Notify("READY=1"); err != nil {
		lb.log.Error().Err(err).Msg("systemd does not know that Jetway has started, and will end it")
	}
	t := lb.router.Table()
	lb.log.Info().Int("members", len(t.Upstreams())).Int("unused_members", len(t.Unused())).Msg("ready")
	<-ctx.Done()
	return nil
}

func (lb *loadBalancer) state() (_ admin.State, reason string) {
	switch cutOff := lb.pods.cutOff.Load(); {
	case lb.draining.Load():
		return admin.Draining, "Jetway is stopping"
	case cutOff != nil:
		return admin.Starting, *cutOff
	case !lb.ready.Load() && lb.orders.Store.Waiting() && !lb.orders.Store.Joined():
		if lb.database.problem() != "" {
			return admin.Starting, "waiting for the database of the store"
		}
		return admin.Starting, "waiting for the orders of the other load balancers"
	case !lb.ready.Load():
		return admin.Starting, "waiting for the first list of members and their first health checks"
	}
	return admin.Ready, ""
}
