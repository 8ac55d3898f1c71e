package gossip

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"jetway/internal/files"

	"github.com/hashicorp/serf/serf"
	"github.com/rs/zerolog"
)

const (
	cachedNodesMax    = 256            // addresses kept
	nodesFileSizeMax  = 64 << 10       // bytes read of the file
	lostNodeTTL       = 72 * time.Hour // how long to retry a lost node
	nodesSaveInterval = 30 * time.Second
	lostNodesTried    = 4 // lost nodes to try at a time, besides the configured join addresses
	nodesFile         = "gossip.nodes"
)

// nodeCache remembers the addresses of gossip nodes for longer than Serf does,
// and across restarts. A node can use them to join if none of its configured
// join addresses works, and two halves of a pool can find each other again
// after days. Nodes that left properly are forgotten.
//
// The snapshot of Serf is no replacement: it contains only the nodes that were
// alive at the end, Serf tries them only once, and a full disk breaks the file
// permanently.
type nodeCache struct {
	path string // empty: no file
	log  zerolog.Logger

	mu         sync.Mutex // guards what follows
	nodes      map[netip.AddrPort]cachedNode
	savedText  string      // content of the file
	nextSave   time.Time   // earliest time of the next write
	saveFailed bool        // the last write failed
	saver      files.Saver // the list of members waits for each save
}

type cachedNode struct {
	name string
	seen time.Time // when it was last alive
	lost bool
}

func newNodeCache(stateDir string, log zerolog.Logger) *nodeCache {
	p := &nodeCache{log: log, nodes: map[netip.AddrPort]cachedNode{}}
	if stateDir != "" {
		p.path = filepath.Join(stateDir, nodesFile)
	}
	return p
}

// load reads the file of the previous process. An invalid file only causes a
// warning.
func (p *nodeCache) load(now time.Time) {
	f, err := os.Open(p.path)
	if os.IsNotExist(err) {
		return
	}
	defer f.Close() // after an error, it is nil and reads nothing
	p.mu.Lock()
	defer p.mu.Unlock()
	bad := err != nil
	for lines := bufio.NewScanner(io.LimitReader(f, nodesFileSizeMax)); lines.Scan() && len(p.nodes) < cachedNodesMax; {
		a, err := netip.ParseAddrPort(lines.Text())
		if err != nil || a.Port() == 0 {
			bad = true
			continue
		}
		p.nodes[a] = cachedNode{seen: now, lost: true}
	}
	if bad {
		p.log.Warn().Str("file", p.path).Str("kept_as", files.KeepDamaged(p.path)).Err(err).Int("usable", len(p.nodes)).Msg("cannot read all stored gossip addresses; using the valid ones")
	}
}

func (p *nodeCache) len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.nodes)
}

func (p *nodeCache) addresses() []netip.AddrPort {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.nodes))
}

// suggest adds a node that a peer knows. It returns false if the node is known.
func (p *nodeCache) suggest(node netip.AddrPort, now time.Time) (added bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.nodes[node]; known || len(p.nodes) >= cachedNodesMax {
		return false
	}
	p.nodes[node] = cachedNode{seen: now, lost: true}
	return true
}

// update applies the current state of the nodes in the gossip pool.
func (p *nodeCache) update(nodes []serf.Member, self string, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	gone := map[string]bool{}
	for a, k := range p.nodes {
		k.lost = true
		p.nodes[a] = k
	}
	for _, n := range nodes {
		switch {
		case n.Name == self:
		case n.Status == serf.StatusAlive:
			p.nodes[gossipAddress(n)] = cachedNode{name: n.Name, seen: now}
		case n.Status == serf.StatusLeft:
			gone[n.Name] = true
		}
	}
	maps.DeleteFunc(p.nodes, func(_ netip.AddrPort, k cachedNode) bool {
		return k.lost && (gone[k.name] || now.Sub(k.seen) > lostNodeTTL)
	})
	newestFirst := slices.SortedFunc(maps.Keys(p.nodes), func(a, b netip.AddrPort) int {
		return cmp.Or(p.nodes[b].seen.Compare(p.nodes[a].seen), a.Compare(b))
	})
	for _, a := range newestFirst[min(len(newestFirst), cachedNodesMax):] {
		delete(p.nodes, a)
	}
}

// randomLostNodes returns up to most random nodes that are not in the gossip
// pool now.
func (p *nodeCache) randomLostNodes(most int) []netip.AddrPort {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []netip.AddrPort
	for a, k := range p.nodes {
		if k.lost {
			out = append(out, a)
		}
	}
	rand.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out[:min(len(out), most)]
}

// save writes the file if its content has changed. Unless last is set, it pauses for up to 30 seconds after a write, but less with
// few nodes: these can all be load balancers that crash together. It returns an error if the write failed.
func (p *nodeCache) save(now time.Time, last bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.path == "" || !last && now.Before(p.nextSave) {
		return nil
	}
	var text strings.Builder
	for _, a := range slices.SortedFunc(maps.Keys(p.nodes), netip.AddrPort.Compare) { // the same nodes, the same file
		text.WriteString(a.String() + "\n")
	}
	if text.String() == p.savedText || text.Len() == 0 {
		return nil // keep the old file if there is no node to store
	}
	p.nextSave = now.Add(min(time.Duration(len(p.nodes))*time.Second, nodesSaveInterval))
	if last {
		p.saver.Wait()
		defer p.saver.Wait()
	}
	err := p.saver.Save(text.String(), func(text string) error { return files.ReplaceText(p.path, 0o600, time.Time{}, text) })
	if err != nil {
		p.savedText = "" // the write can still end
		err = fmt.Errorf("cannot store the addresses of gossip nodes: %w", err)
		if !p.saveFailed {
			p.log.Warn().Err(err).Msg("cannot store the addresses of gossip nodes; after a restart only the configured join addresses are left")
		}
	} else {
		p.savedText = text.String()
	}
	p.saveFailed = err != nil
	return err
}
