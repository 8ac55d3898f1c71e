package migrate

import (
	"bytes"
	"errors"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"jetway/internal/store"
)

// Release 0.3.0 has a file for each peer, with what its tenants have spent. Its time says when the peer was last seen.
const (
	spentFiles = "usage/peers/*.spent"
	spentMark  = "jetway spent 1\n"
)

// stayWithoutStore is how long release 0.4.0 lists a load balancer of an earlier one after it was last seen.
const stayWithoutStore = 30 * 24 * time.Hour

// importPeers takes the load balancers that release 0.3.0 has known, and the quota that was used at each.
func (f *Folder) importPeers(known map[string]savedBalancer) {
	for node, b := range known {
		seen := time.Now() // it was connected until the process ended
		if b.LostAt != 0 {
			seen = time.UnixMilli(b.LostAt)
		}
		f.importBalancer(node, b.Name, seen)
	}
	for _, name := range f.find(spentFiles) {
		f.readWith(name, func(text []byte, seen time.Time) error {
			node, err := url.PathUnescape(strings.TrimSuffix(filepath.Base(name), ".spent"))
			if err != nil {
				return err
			}
			f.importBalancer(node, node[:max(strings.LastIndexByte(node, '-'), 0)], seen)
			if book, isMarked := bytes.CutPrefix(text, []byte(spentMark)); !isMarked ||
				!f.Usage.ImportSpent(node, book) {
				return errors.New("it is no list of used quotas")
			}
			return nil
		})
	}
}

// importBalancer notes one that has been stopped for the upgrade. Bills need it, and it lists itself when it starts
// again.
func (f *Folder) importBalancer(node, name string, seen time.Time) {
	if _, isKnown := f.Orders.Store.Balancer(node); !isKnown {
		f.Orders.Store.Import(store.Balancer{Node: node, Name: name, Site: f.Site, End: store.Lost}, seen)
	}
}

// endBalancersWithoutStore ends the entries that release 0.4.0 has made for load balancers of earlier ones. These
// cannot leave the list, so their entries have the time at which they run out.
func (f *Folder) endBalancersWithoutStore() {
	list := f.Orders.Store.Kind(store.ListKind)
	for _, r := range list.Select(store.Record.IsOn) {
		entry, _ := fromJSON[struct {
			store.Balancer
			Until int64 `json:"until"`
		}]([]byte(r.Value)) // without its fields, it stays
		if entry.Until != 0 {
			entry.EndedAt = entry.Until - stayWithoutStore.Milliseconds()
			r.Value, r.Step, r.Ended = toJSON(entry.Balancer), int32(store.Lost), true
			list.Take(store.Here, r)
		}
	}
}
