package usage

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"jetway/internal/loop"
	"jetway/tenant/meter"
)

// The store has the parts only of tenants with a quota, and a load balancer that has left reports none any more. So if a tenant
// gets its quota later, the heir takes the part from its copy. It does not take all at once, because each pod has one for each tenant.

// keepInheritedSpent reads the copies when they have changed, or when one of their tenants has got a quota.
func (k *Keeper) keepInheritedSpent(ctx context.Context) {
	var read, skipped []string // nodes and labels
	hasQuota := func(label string) bool { return !k.ledger.lacksQuota(label) }
	hasFailed := false
	for pause := spentEvery; loop.Pause(ctx, pause) && k.Replaced.Err() == nil; {
		if pause = allSpentEvery; !k.quotas.on.Load() || k.StateDir == "" {
			continue
		}
		began, nodes := time.Now(), k.inherited()
		if !k.quotas.recount.Swap(false) && !hasFailed && slices.Equal(nodes, read) && !slices.ContainsFunc(skipped, hasQuota) {
			continue
		}
		var err error
		labels := map[string]bool{}
		for _, node := range nodes {
			err = errors.Join(err, k.takeCopy(ctx, node, labels))
		}
		if err != nil && !hasFailed && ctx.Err() == nil {
			k.Log.Error().Err(err).Msg("cannot read the usage of load balancers that have left; until this works, new quotas lack it")
		}
		read, skipped, hasFailed = nodes, slices.Collect(maps.Keys(labels)), err != nil
		pause = max(pause, 20*time.Since(began)) // many copies must not keep a core busy
	}
}

// takeCopy gives the ledger what a node has counted in this month. It adds the labels of tenants without a quota to skipped.
func (k *Keeper) takeCopy(ctx context.Context, node string, skipped map[string]bool) error {
	if ctx.Err() != nil { // spentIn would first read a file, and the stop waits for that of each node
		return ctx.Err()
	}
	f, date := &folder{path: k.folderOf(node), node: node}, k.Meter.Date()
	from, to := meter.Bounds(date, true)
	list, release, err := f.snapshot(period{from.Unix(), to.Unix()})
	defer release()
	if err != nil {
		return err
	}
	sums, err := k.spentIn(ctx, f, list, date)
	for account, s := range sums {
		label, _ := meter.SplitAccount(account)
		if p := (spentPart{node: node, Spent: s}); k.ledger.lacksQuota(label) {
			skipped[label] = true
		} else if !k.ledger.has(account, p) {
			k.ledger.raise(account, p)
		}
	}
	return err
}
