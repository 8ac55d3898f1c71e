package usage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"jetway/app/standby"
	"jetway/internal/files"
	"jetway/internal/loop"
	"jetway/internal/replica"
	"jetway/internal/store"
)

// A load balancer that leaves gives a copy of its records to its heir, which then answers for it. If it returns, it answers
// for itself again. Either can be restored from a backup, so all who have a copy keep it, and offer it to the one that answers.

const (
	// leftFolder has a folder for each such load balancer, named after its node.
	leftFolder = "left"
	// askInherit has an offer, and gets the stems of the files that differ. askInheritFile has one of them, and gets a byte if
	// it is taken.
	askInherit     = "inherit usage/2"
	askInheritFile = "inherit a file of usage/2"
	// askInheritSync returns when all copies are on the disk. To wait for that with each file would take longer than a stop may.
	askInheritSync = "sync inherited usage/2"
	// giveBackEvery is how often copies are offered without a bill.
	giveBackEvery = 5 * time.Minute
)

// offer describes the records of a node that overlap a time.
type offer struct {
	Node         string
	Fingerprints map[string]string // by stem

	from folder
	of   period
}

func allTime() period { return period{0, lastSecond} }

// HandOver gives all usage to a peer, or to store.DatabaseHeir. Call it after Run has ended.
func (k *Keeper) HandOver(ctx context.Context, heir string) error {
	if k.StateDir == "" {
		return nil
	}
	if err := k.flush(nil); err != nil {
		return err
	}
	if err := k.closeForHeir(heir); err != nil {
		return err
	}
	if u := k.uploads.Load(); heir == store.DatabaseHeir && u != nil {
		_, err := k.upload(ctx, u, true)
		return err
	}
	renames := k.renames()
	for _, node := range append(k.copies(), k.Node) {
		if err := k.give(ctx, heir, k.offerOf(node, renames, allTime())); err != nil {
			return err
		}
	}
	if _, err := k.Peers.Call(ctx, store.Contact{Way: heir}, askInheritSync, nil); err != standby.ErrOlderPeer { // that waits with each file
		return err
	}
	return nil
}

func (k *Keeper) offerOf(node string, renames map[string]string, of period) *offer {
	return &offer{Node: cmp.Or(renames[node], node), from: folder{path: k.folderOf(node)}, of: of}
}

// give merges records into the copy of a load balancer, which can be this one.
func (k *Keeper) give(ctx context.Context, to string, o *offer) (err error) {
	call := func(name string, here standby.Handler, question []byte) ([]byte, error) {
		if to == k.Node {
			return here(ctx, question)
		}
		return k.Peers.Call(ctx, store.Contact{Way: to}, name, question)
	}
	if o.Fingerprints, err = o.from.fingerprints(o.of); err != nil {
		return err
	}
	question, _ := json.Marshal(o) // never fails
	answer, err := call(askInherit, k.answerInherit, question)
	var wanted []string
	if err == nil {
		err = json.Unmarshal(answer, &wanted)
	}
	wanted = slices.DeleteFunc(wanted, func(stem string) bool { return o.Fingerprints[stem] == "" })
	for i := 0; i < len(wanted) && err == nil; i++ {
		var c fileCopy
		if c, err = o.from.copyOf(wanted[i]); err != nil {
			break
		}
		var e replica.Encoder
		e.Text(o.Node)
		e.Text(c.stem)
		e.Uint(uint64(max(c.modified.UnixMilli(), 0)))
		e.Text(string(c.seal))
		if answer, err = call(askInheritFile, k.answerInheritFile, append(e.Bytes, c.records...)); len(answer) > 0 {
			k.gaveAt.Store(time.Now().UnixMilli())
		}
	}
	return err
}

// giveBack offers the copies that overlap a time to the load balancers that answer for them. It returns what a bill may lack
// because this has failed.
func (k *Keeper) giveBack(ctx context.Context, of period) (gaps []string) {
	select {
	case k.giving <- struct{}{}:
		defer func() { <-k.giving }()
	case <-ctx.Done(): // each offer fails
	}
	renames := k.renames()
	for _, node := range k.copies() {
		o := k.offerOf(node, renames, of)
		b, isKnown := k.Store.Balancer(o.Node)
		if b.End != 0 {
			b, isKnown = k.Store.Balancer(k.heirOf(b))
		}
		if !isKnown || b.End != 0 || b.Node == k.Node && o.Node == node {
			continue
		}
		if err := k.give(ctx, b.Node, o); err != nil && k.isRestoredSince(b.Node, time.Unix(of.from, 0)) {
			gaps = append(gaps, fmt.Sprintf("it cannot give its copy of the usage of %s to %s, which may have been restored: %v", nameOf(node), b.Name, err))
		}
	}
	return gaps
}

// keepGivingBack lets the files of a restored load balancer become whole, also if nobody asks for a bill.
func (k *Keeper) keepGivingBack(ctx context.Context) {
	for loop.Pause(ctx, giveBackEvery) && k.Replaced.Err() == nil {
		giving, cancel := context.WithTimeout(ctx, giveBackEvery)
		k.giveBack(giving, allTime()) // a bill tries again, and reports a failure
		cancel()
	}
}

func (k *Keeper) folderOf(node string) string {
	if node == k.Node {
		return k.folder.path
	}
	return filepath.Join(k.folder.path, leftFolder, node)
}

// createFolderOf returns the folder for the usage of a node that another load balancer has named.
func (k *Keeper) createFolderOf(node string) (*folder, error) {
	switch {
	case k.StateDir == "":
		return nil, errors.New("it has no state_dir")
	case !filepath.IsLocal(node) || node == "." || strings.Contains(node, "/"):
		return nil, errors.New("it does not take this file")
	}
	path := k.folderOf(node)
	return &folder{path: path}, errors.Join(files.CreateFolder(k.folder.path), files.CreateFolder(filepath.Dir(path)), files.CreateFolder(path))
}

func (k *Keeper) answerInherit(_ context.Context, question []byte) ([]byte, error) {
	var o offer
	if err := json.Unmarshal(question, &o); err != nil {
		return nil, err
	}
	f, err := k.createFolderOf(o.Node)
	if err != nil {
		return nil, err
	}
	wanted := []string{}
	removed, hasRemoved := f.removedUntil()
	for _, stem := range slices.Sorted(maps.Keys(o.Fingerprints)) {
		if p, ok := periodOfStem(stem); ok && (!hasRemoved || p.to > removed.Unix()) && f.fingerprint(stem) != o.Fingerprints[stem] {
			wanted = append(wanted, stem)
		}
	}
	return json.Marshal(wanted)
}

func (k *Keeper) answerInheritFile(_ context.Context, question []byte) ([]byte, error) {
	d := replica.Decoder{Bytes: question}
	node, c := string(d.Text()), fileCopy{stem: string(d.Text())}
	if modified := d.Uint(); modified != 0 {
		c.modified = time.UnixMilli(int64(modified))
	}
	c.seal = d.Text()
	c.records = d.Bytes
	f, err := k.createFolderOf(node)
	if err != nil {
		return nil, err
	}
	if isTaken, err := f.merge(&c, node == k.Node); !isTaken || err != nil {
		return nil, err
	}
	if node == k.Node {
		k.quotas.reread.Store(true)
		loop.Signal(k.wake)
		return []byte{1}, nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, path := range []string{f.pathOf(c.stem, recordsSuffix), f.pathOf(c.stem, sealSuffix), f.path} {
		k.unsynced[path] = true
	}
	return []byte{1}, nil
}

func (k *Keeper) answerInheritSync(context.Context, []byte) ([]byte, error) {
	k.syncing.Lock()
	defer k.syncing.Unlock()
	k.mu.Lock()
	paths := k.unsynced
	k.unsynced = map[string]bool{}
	k.mu.Unlock()
	err := files.SyncAll(slices.Collect(maps.Keys(paths)))
	if err != nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		maps.Copy(k.unsynced, paths)
	}
	return nil, err
}

// isRestoredSince reports whether the folder of a node, under any name, may have been restored after a time.
func (k *Keeper) isRestoredSince(node string, t time.Time) bool {
	return slices.ContainsFunc(k.Store.Restores(), func(r store.Restore) bool { return folderID(r.Node) == folderID(node) && r.At.After(t) })
}

// avoidOldJournalsLocked gives this process journals of its own if an heir may have a later copy of those in the folder.
// Otherwise each copy would have counts that the other one lacks. The caller holds k.writing.
func (k *Keeper) avoidOldJournalsLocked() {
	const periodMax = 24 * time.Hour
	if k.folder.number == 0 && (k.Store.HasReturned() || k.isRestoredSince(k.Node, time.Now().Add(-periodMax))) {
		k.folder.number = time.Now().UnixMilli()
	}
}

// restoredIn returns notes on the load balancers that may have lost usage of the time of a query with their folder.
func (k *Keeper) restoredIn(q *Query) (notes []string) {
	for _, r := range k.Store.Restores() {
		if r.At.After(q.From) && (q.To.IsZero() || r.Since.Before(q.To)) {
			notes = append(notes, fmt.Sprintf("%s started at %s with a copy of its folder, or after its machine had failed; if that was a backup, this can lack usage that only its lost folder had",
				nameOf(r.Node), r.At.UTC().Format(time.RFC3339)))
		}
	}
	slices.Sort(notes)
	return notes
}

// heirOf returns the load balancer that answers for one that has left, which can have left in turn; empty: nobody.
func (k *Keeper) heirOf(b store.Balancer) string {
	if b.End == 0 || b.Heir == "" {
		return ""
	}
	for seen := map[string]bool{}; b.End != 0 && b.Heir != "" && !seen[b.Node]; b, _ = k.Store.Balancer(b.Heir) {
		seen[b.Node] = true
	}
	return b.Node
}

// renames returns the last node of each folder by its earlier ones. Those must not count, because it has their files.
func (k *Keeper) renames() map[string]string {
	all, last, renames := k.Store.OfThisSite(), map[string]store.Balancer{}, map[string]string{}
	for _, b := range all {
		if id := folderID(b.Node); b.End != store.Forgotten && b.Since >= last[id].Since {
			last[id] = b
		}
	}
	for _, b := range all {
		switch next := last[folderID(b.Node)]; {
		case b.End == 0:
		case next.Since > max(b.Since, b.EndedAt-time.Minute.Milliseconds()) && next.Heir != b.Node: // a clone would have run at the same time
			renames[b.Node] = next.Node
		case b.End == store.Left && folderID(b.Node) == folderID(b.Heir):
			renames[b.Node] = b.Heir
		}
	}
	return renames
}

// copies returns the nodes of whose usage this load balancer has a copy.
func (k *Keeper) copies() (nodes []string) {
	entries, _ := os.ReadDir(filepath.Join(k.folder.path, leftFolder)) // there are none unless one has left
	for _, e := range entries {
		if e.IsDir() && e.Name() != k.Node {
			nodes = append(nodes, e.Name())
		}
	}
	return nodes
}

// inherited returns the nodes for which this load balancer answers.
func (k *Keeper) inherited() []string {
	renames := sync.OnceValue(k.renames)
	return slices.DeleteFunc(k.copies(), func(node string) bool {
		b, _ := k.Store.Balancer(node)
		return k.heirOf(b) != k.Node || renames()[node] != ""
	})
}

// tidyInherited removes the copies that have only usage from before a time, and such files of those who have returned.
func (k *Keeper) tidyInherited(before time.Time) {
	for _, node := range k.copies() { // what cannot be removed only stays
		switch b, isKnown := k.Store.Balancer(node); {
		case !isKnown:
		case b.End == 0:
			(&folder{path: k.folderOf(node)}).tidy(time.Time{}, before)
		case b.EndedAt < before.UnixMilli():
			os.RemoveAll(k.folderOf(node))
		}
	}
}
