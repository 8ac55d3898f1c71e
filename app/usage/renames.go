package usage

import (
	"cmp"
	"slices"
	"time"

	"jetway/internal/store"
)

// This file tells which nodes are names of one folder.

// renames returns the last node of each folder by its earlier ones, of which it has the files. Each folder says itself which name
// it had, so a clone never passes for an earlier name.
func (k *Keeper) renames() map[string]string {
	next, renames := map[string]string{}, map[string]string{}
	for _, b := range k.Store.Balancers() {
		if b.NextNode == "" {
			continue
		}
		if _, isKnown := k.Store.Balancer(b.NextNode); isKnown {
			next[b.Node] = b.NextNode
		}
	}
	for node, last := range next {
		for i := 0; i < len(next) && next[last] != ""; i++ {
			last = cmp.Or(renames[last], next[last])
		}
		if next[last] == "" { // else clones name each other
			renames[node] = last
		}
	}
	return renames
}

// likelyRenames is renames by the times of the list, for quotas and webhooks, which cannot compare files. It includes the names that
// a restore has undone. But a clone can pass for one, so nothing in a bill may depend on it.
func (k *Keeper) likelyRenames() map[string]string {
	all, last, renames := k.Store.OfThisSite(), map[string]store.Balancer{}, k.renames()
	k.redateRestored(all)
	for _, b := range all {
		if id := folderID(b.Node); (b.End != store.Forgotten || b.Heir != "") && b.Since >= last[id].Since {
			last[id] = b
		}
	}
	for _, b := range all {
		next := last[folderID(b.Node)] // a clone would have run at the same time
		if b.End != 0 && next.Since > max(b.Since, b.EndedAt-time.Minute.Milliseconds()) && next.NextNode != b.Node {
			renames[b.Node] = next.Node
		}
	}
	return renames
}

// redateRestored lets a name begin with its restore, if the folder has had another one since the backup. The backup has brought
// back an earlier time.
func (k *Keeper) redateRestored(all []store.Balancer) {
	for _, r := range k.Store.Restores() {
		i := slices.IndexFunc(all, func(b store.Balancer) bool { return b.Node == r.Node })
		if i >= 0 && slices.ContainsFunc(all, func(b store.Balancer) bool {
			return b.Node != r.Node && folderID(b.Node) == folderID(r.Node) && b.Since >= r.Since.UnixMilli() && b.Since <= r.At.UnixMilli()
		}) {
			all[i].Since = max(all[i].Since, r.At.UnixMilli())
		}
	}
}
