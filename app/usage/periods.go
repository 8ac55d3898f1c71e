package usage

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"jetway/app/webhook"
	"jetway/internal/loop"
	"jetway/internal/store"
	"jetway/tenant"
)

// Each record of a tenant becomes one event. Records never change, and the bill is their sum, so that of the events is the
// same, without any agreement between peers. A load balancer announces its own files, and those that it has inherited.
// The leader announces those that only the database has. A file is due if the one that has counted it had a webhook in its
// period, because the one that announces it can be newer.

const (
	// The events of a period must arrive within 35 days of its beginning, because Stripe refuses older ones.
	announceWithin = 28 * 24 * time.Hour
	deliverWithin  = 7 * 24 * time.Hour
	// restoreWait is how long a restored folder waits for a peer that is away. It covers a weekend.
	restoreWait = 3 * 24 * time.Hour
)

// announcedKind has a record for each file, by NODE/STEM. Its step is the number of batches in the queue. It ends with the last one.
func announcedKind() store.Kind {
	return store.Kind{Name: "usage_announced", Reach: store.OneSite, Lifetime: announceWithin + deliverWithin}
}

// recordedUsage is the data of an event.
type recordedUsage struct {
	Service      string    `json:"service"`
	LoadBalancer string    `json:"load_balancer"` // that has counted it
	From         time.Time `json:"from"`
	To           time.Time `json:"to"`
	Amounts
	Plan          string    `json:"plan,omitempty"`
	AfterDeletion time.Time `json:"after_deletion,omitzero"` // see Identity
}

// keepPeriods announces the records after each tidy.
func (k *Keeper) keepPeriods(ctx context.Context) {
	for hasFailed := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-k.tidied:
		}
		if !k.Webhooks.Wants(webhook.UsageRecorded) || k.StateDir == "" {
			continue
		}
		for k.Store.Waiting() { // the others know what has been announced
			if !loop.Pause(ctx, thresholdsEvery) {
				return
			}
		}
		var err error
		aliases := k.aliases()
		for _, node := range append(k.inherited(), k.Node) {
			err = errors.Join(err, k.announceFolder(ctx, &folder{path: k.folderOf(node), node: node}, aliases(node)))
		}
		if _, problem := k.databaseRun(); problem == nil { // the store reports one
			err = errors.Join(err, k.announceDatabase(ctx, aliases))
		}
		if err != nil && !hasFailed {
			k.Log.Error().Err(err).Msg("cannot read the usage for webhooks; Jetway tries again each minute")
		}
		hasFailed = err != nil
	}
}

// aliases returns a function that gives all nodes that the folder of a node has been, the last one first.
func (k *Keeper) aliases() func(node string) []string {
	renames, earlier := k.likelyRenames(), map[string][]string{}
	for node, last := range renames {
		earlier[last] = append(earlier[last], node)
	}
	return func(node string) []string {
		last := cmp.Or(renames[node], node)
		return append([]string{last}, earlier[last]...)
	}
}

// isDue reports whether the records of a file are still to be announced. nodes are the aliases of its folder.
func (k *Keeper) isDue(nodes []string, stem string, from, to time.Time) bool {
	if time.Since(from) >= announceWithin || slices.ContainsFunc(nodes, func(node string) bool { return k.announced.Get(node + "/" + stem).Ended }) {
		return false
	}
	counting := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { // nobody ends the webhook of a former name
		b, _ := k.Store.Balancer(node)
		return node != nodes[0] && b.EndedAt < from.UnixMilli()
	})
	return to.After(k.Webhooks.Since(webhook.UsageRecorded, counting...))
}

// awaitsPeer reports whether a file that begins at a time must wait. A restored folder can have only a part of it, while the
// events of the whole file wait at a peer. They have the same IDs, so the receiver would keep the smaller numbers.
func (k *Keeper) awaitsPeer(node string, from time.Time) bool {
	return !k.Store.CaughtUp() && k.isRestoredSince(node, from) && k.isRestoredSince(node, time.Now().Add(-restoreWait)) &&
		time.Since(from) < announceWithin-time.Hour
}

func (k *Keeper) announceFolder(ctx context.Context, f *folder, nodes []string) error {
	list, err := f.list()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, in := range list {
		if from, to := in.times(); in.suffix == recordsSuffix && k.isDue(nodes, in.stem, from, to) && !k.awaitsPeer(f.node, from) && ctx.Err() == nil {
			err = errors.Join(err, k.announceFile(ctx, f.node+"/"+in.stem, to, func(add func(*Record)) error { return k.readFullerCopy(ctx, f, &in, add) }))
		}
	}
	return err
}

// readFullerCopy calls add with the records of a file. If the folder is a snapshot, the database can have more of them.
func (k *Keeper) readFullerCopy(ctx context.Context, f *folder, in *file, add func(*Record)) error {
	if u := k.uploads.Load(); u != nil && k.isRestoredSince(f.node, time.Unix(in.from, 0)) {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		var total uint64
		_, err := f.read(in, func(_ payer, l *line) { total += l.total() })
		list, failure := u.Files(ctx, Selection{Folders: []string{folderOfFile(in.stem, f.node)}, Stem: in.stem})
		if err = errors.Join(err, failure); err != nil {
			return err
		} else if len(list) > 0 && uint64(list[0].Total) > total && !list[0].LacksRows {
			return recordsInDatabase(ctx, u, &list[0], true, add)
		}
	}
	_, err := f.readRecords(in, add) // a bill reports damaged lines
	return err
}

func (k *Keeper) announceDatabase(ctx context.Context, aliases func(string) []string) (err error) {
	u := k.uploads.Load()
	if u != nil && k.Webhooks.Leads() {
		err = k.announceGone(ctx, u, aliases)
	}
	if u != nil && k.isRestoredSince(k.Node, time.Now().Add(-announceWithin)) {
		err = errors.Join(err, k.announceLost(ctx, u, aliases))
	}
	return err
}

// announceLost announces the files that the folder has lost by a restore. No process counts into them any more.
func (k *Keeper) announceLost(ctx context.Context, db Database, aliases func(string) []string) error {
	reading, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	own := &folder{path: k.folderOf(k.Node)}
	list, err := db.Files(reading, Selection{Folders: []string{folderID(k.Node)}, From: time.Now().Add(-announceWithin)})
	for _, f := range list {
		if f.LacksRows || time.Since(f.To) < closeAfter || !k.isDue(aliases(f.Node), f.Stem, f.From, f.To) || reading.Err() != nil {
			continue
		}
		// In the order in which a file gets these names.
		if !exists(own.pathOf(f.Stem, openSuffix)) && !exists(own.pathOf(f.Stem, closingSuffix)) && !own.hasRecords(f.Stem) {
			err = errors.Join(err, k.announceFile(ctx, f.Node+"/"+f.Stem, f.To, func(add func(*Record)) error { return recordsInDatabase(reading, db, &f, true, add) }))
		}
	}
	return err
}

func (k *Keeper) announceGone(ctx context.Context, db Database, aliases func(string) []string) error {
	reading, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	byNode, err := k.filesOfGone(reading, db, time.Now().Add(-announceWithin))
	for node, list := range byNode {
		for _, f := range list {
			if !f.LacksRows && (f.IsClosed || time.Since(f.To) >= settleTime) && k.isDue(aliases(node), f.Stem, f.From, f.To) && reading.Err() == nil {
				err = errors.Join(err, k.announceFile(ctx, node+"/"+f.Stem, f.To, func(add func(*Record)) error { return recordsInDatabase(reading, db, &f, true, add) }))
			}
		}
	}
	return err
}

// announceFile continues where it has stopped the last time. It waits while the queue has no room.
func (k *Keeper) announceFile(ctx context.Context, key string, end time.Time, each func(add func(*Record)) error) error {
	before := k.announced.Get(key)
	progress, isStopped := store.Record{Key: key, Version: store.Version{Number: end.UnixMilli()}}, false
	var batch []webhook.Event
	add := func() {
		progress.Step++
		for !isStopped && progress.Step > before.Step && !k.Webhooks.Add(batch...) {
			isStopped = !k.Webhooks.Wants(webhook.UsageRecorded) || !loop.Pause(ctx, time.Second)
			batch[0].Until = time.Now().Add(deliverWithin)
		}
		if batch, isStopped = batch[:0], isStopped || ctx.Err() != nil; !isStopped {
			k.announced.Take(store.Here, progress)
		}
	}
	err := each(func(r *Record) {
		if r.Tenant == "" || isStopped {
			return
		}
		// A time within the period, because its end can belong to the next month.
		batch = append(batch, webhook.Event{Type: webhook.UsageRecorded, Fact: r.ID, Tenant: r.Tenant, TenantID: tenant.ID(r.TenantID), TextID: r.TenantTextID, Time: r.From, Until: time.Now().Add(deliverWithin),
			Data: webhook.Fields(recordedUsage{r.Service, r.LoadBalancer, r.From, r.To, r.Amounts, r.Plan, r.AfterDeletion})})
		if len(batch) == webhook.BatchMax {
			add()
		}
	})
	if err == nil && len(batch) > 0 {
		add()
	}
	if progress.Ended, progress.Step = true, max(progress.Step, before.Step); err == nil && !isStopped {
		k.announced.Take(store.Here, progress)
	}
	return err
}

// closeForHeir writes the records of the open period too, because only records are given to a peer, or announced.
func (k *Keeper) closeForHeir(heir string) error {
	if heir == store.DatabaseHeir && !k.Webhooks.Wants(webhook.UsageRecorded) {
		return nil
	}
	return k.tidy(time.Unix(lastSecond, 0))
}
