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
	// askInherit has offers, and gets for each the stems of the files that differ. askInheritFiles has a batch of them, and
	// gets a byte if any is taken.
	askInherit      = "inherit usage/3"
	askInheritFiles = "inherit files of usage/3"
	// A batch ends when it has so many files or bytes.
	batchFilesMax, batchSize = 256, 4 << 20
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

var errReadOnly = errors.New("it has not opened its usage, because it could not write its state_dir at its start")

// HandOver gives all usage to a peer, or to store.DatabaseHeir. Call it after Run has ended.
func (k *Keeper) HandOver(ctx context.Context, heir string) error {
	if k.IsReadOnly {
		return errReadOnly
	} else if k.StateDir == "" {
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
	var offers []*offer
	renames := k.renames()
	for _, node := range append(k.copies(), k.Node) {
		offers = append(offers, k.offerOf(node, renames, allTime()))
	}
	if err := k.give(ctx, heir, offers...); err != nil {
		return err
	}
	_, err := k.Peers.Call(ctx, store.Contact{Way: heir}, askInheritSync, nil)
	return err
}

func (k *Keeper) offerOf(node string, renames map[string]string, of period) *offer {
	return &offer{Node: cmp.Or(renames[node], node), from: folder{path: k.folderOf(node)}, of: of}
}

// give merges records into the copies of a load balancer, which can be this one. It makes few calls, because a pod has the
// files of all pods before it.
func (k *Keeper) give(ctx context.Context, to string, offers ...*offer) (err error) {
	call := func(name string, here standby.Handler, question []byte) ([]byte, error) {
		if to == k.Node {
			return here(ctx, question)
		}
		return k.Peers.Call(ctx, store.Contact{Way: to}, name, question)
	}
	for _, o := range offers {
		if o.Fingerprints, err = o.from.fingerprints(o.of); err != nil {
			return err
		}
	}
	question, _ := json.Marshal(offers) // never fails
	answer, err := call(askInherit, k.answerInherit, question)
	if err != nil {
		return err
	}
	var wanted [][]string
	if json.Unmarshal(answer, &wanted) != nil || len(wanted) != len(offers) {
		return errors.New("its answer is invalid")
	}
	var batch replica.Encoder
	count := 0
	send := func() error {
		if count == 0 {
			return nil
		}
		answer, err := call(askInheritFiles, k.answerInheritFiles, batch.Bytes)
		if batch, count = (replica.Encoder{}), 0; len(answer) > 0 {
			k.gaveAt.Store(time.Now().UnixMilli())
		}
		return err
	}
	for i, o := range offers {
		for _, stem := range slices.DeleteFunc(wanted[i], func(stem string) bool { return o.Fingerprints[stem] == "" }) {
			c, err := o.from.copyOf(stem)
			if err != nil {
				return errors.Join(err, send())
			}
			batch.Text(o.Node)
			c.encode(&batch)
			if count++; count >= batchFilesMax || len(batch.Bytes) >= batchSize {
				if err := send(); err != nil {
					return err
				}
			}
		}
	}
	return send()
}

// giveBack offers the copies that overlap a time to the load balancers that answer for them. It returns the nodes of the other
// copies, which must count here.
func (k *Keeper) giveBack(ctx context.Context, of period) (kept []string) {
	select {
	case k.giving <- struct{}{}:
		defer func() { <-k.giving }()
	case <-ctx.Done(): // each offer fails
	}
	renames, likely := k.renames(), sync.OnceValue(k.likelyRenames)
	for _, node := range k.copies() {
		o := k.offerOf(node, renames, of)
		switch to := k.whoAnswersFor(o.Node); {
		case to.Node == "" && k.hasLeftAtOtherSite(o.Node):
		case to.Node == "", to.Node == k.Node && o.Node == node:
			kept = append(kept, node)
		case to.Site != k.Site(): // the folder has moved, and the bills of sites add up
		case k.give(ctx, to.Node, o) != nil:
			kept = append(kept, node)
		}
		for _, lost := range k.lostTimes(node) { // the backup can be from before this name; only quotas need that
			if to, _ := k.Store.Balancer(likely()[node]); to.Node != "" && to.Node != o.Node && to.End == 0 && lost.overlaps(of) {
				k.give(ctx, to.Node, &offer{Node: to.Node, from: o.from, of: lost})
			}
		}
	}
	return kept
}

// hasLeftAtOtherSite reports whether a node has moved, and the database of its last site has all its usage.
func (k *Keeper) hasLeftAtOtherSite(node string) bool {
	b, _ := k.Store.Balancer(node)
	return b.End == store.Left && b.Site != k.Site() && b.StoredAs != "" && b.StoredAs != k.Store.StoredAs()
}

// whoAnswersFor returns a listed node itself, or else its listed heir; zero: nobody. Each one with a copy answers for a forgotten node
// without an heir, unless a database has more of its usage.
func (k *Keeper) whoAnswersFor(node string) store.Balancer {
	b, _ := k.Store.Balancer(node)
	switch heir, isKnown := k.Store.Balancer(k.Store.HeirOf(b)); {
	case b.End == 0:
		return b
	case isKnown && (heir.End == 0 || heir.Node == k.Node):
		return heir
	case b.End == store.Forgotten && !b.HasDatabase && (b.Heir == "" || heir.End == store.Forgotten):
		return k.self()
	}
	return store.Balancer{}
}

// keepGivingBack lets the files of a restored load balancer become whole, also if nobody asks for a bill.
func (k *Keeper) keepGivingBack(ctx context.Context) {
	for loop.Pause(ctx, giveBackEvery) && k.Replaced.Err() == nil {
		giving, cancel := context.WithTimeout(ctx, giveBackEvery)
		k.giveBack(giving, allTime()) // after a failure, the copy counts here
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
	var offers []offer
	if err := json.Unmarshal(question, &offers); err != nil {
		return nil, err
	}
	wanted := make([][]string, len(offers))
	for i, o := range offers {
		f, err := k.createFolderOf(o.Node)
		if err != nil {
			return nil, err
		}
		wanted[i] = f.differing(o.Fingerprints)
	}
	return json.Marshal(wanted)
}

func (k *Keeper) answerInheritFiles(_ context.Context, question []byte) (answer []byte, err error) {
	folders := map[string]*folder{}
	for d := (replica.Decoder{Bytes: question}); len(d.Bytes) > 0; {
		node, c := string(d.Text()), decodeCopy(&d)
		if d.Invalid {
			return nil, errors.New("the question is invalid")
		}
		if folders[node] == nil {
			if folders[node], err = k.createFolderOf(node); err != nil {
				return nil, err
			}
		}
		if isTaken, err := folders[node].merge(&c, node == k.Node); err != nil {
			return nil, err
		} else if isTaken {
			answer = []byte{1}
			k.noteTaken(node, folders[node], c.stem)
		}
	}
	return answer, nil
}

// noteTaken follows the merge of a file into the folder of a node.
func (k *Keeper) noteTaken(node string, f *folder, stem string) {
	if node == k.Node {
		k.quotas.reread.Store(true)
		loop.Signal(k.wake)
		return
	}
	k.quotas.recount.Store(true)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, path := range []string{f.pathOf(stem, recordsSuffix), f.pathOf(stem, sealSuffix), f.path} {
		k.unsynced[path] = true
	}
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

// avoidOldJournalsLocked gives this process journals of its own if an heir may have a later copy of those in the folder, or a clone
// may write to them. Otherwise each copy would have counts that the other one lacks. The caller holds k.writing.
func (k *Keeper) avoidOldJournalsLocked() {
	const periodMax = 24 * time.Hour
	isOtherName := func(b store.Balancer) bool { return b.Node != k.Node && folderID(b.Node) == folderID(k.Node) }
	if k.folder.number == 0 && (k.Store.HasReturned() || k.isRestoredSince(k.Node, time.Now().Add(-periodMax)) || slices.ContainsFunc(k.Store.Balancers(), isOtherName)) {
		k.folder.useOwnJournals()
	}
}

// restoredIn returns notes on the load balancers that may have lost usage of the time of a query with their folder.
func (k *Keeper) restoredIn(q *Query) (notes []string) {
	for _, r := range k.Store.Restores() {
		if r.At.After(q.From) && (q.To.IsZero() || r.Since.Before(q.To) || k.hasLostCopies(r)) {
			notes = append(notes, noteRestore(r))
		}
	}
	slices.Sort(notes)
	return notes
}

func noteRestore(r store.Restore) string {
	return fmt.Sprintf("%s started at %s with a copy of its folder, or after its machine had failed; if that was a backup, this can lack usage that only its lost folder had, or count an open period twice and was unpacked over that folder",
		nameOf(r.Node), r.At.UTC().Format(time.RFC3339))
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
		return k.whoAnswersFor(node).Node != k.Node || renames()[node] != ""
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
