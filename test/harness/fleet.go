package harness

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The texts of peer.key and site.key, which all load balancers of a Fleet have.
const (
	PeerKey = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"
	SiteKey = "ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA=\n"
)

// WithKeys writes peer.key and site.key. Node.Start does this by itself.
func WithKeys() Option {
	return func(s *settings) { s.files["peer.key"], s.files["site.key"] = PeerKey, SiteKey }
}

// Fleet is several load balancers on loopback. Those of the same site are peers.
type Fleet struct {
	Nodes []*Node

	t      testing.TB
	relays map[route]*Relay // nil: the nodes dial each other directly
}

// route is the way from one node to an address of another.
type route struct {
	from    *Node
	address string
}

// Node is a load balancer of a Fleet. A test can change its fields until the first node starts.
type Node struct {
	*Jetway // nil until Start

	Name        string // lb1, lb2 and so on; empty: the configuration has none
	Site        string // empty: there are no sites
	HTTP, Admin string // addresses for clients and operators
	Peer, Link  string // addresses for peers and other sites
	LinkVia     string // the address that the key sites has for it; empty: Link
	Unlisted    bool   // no peer lists it, as with a pod: it dials them, or gossip finds it
	StandbyKeys string // more keys of the section standby, such as "priority: 150"

	fleet *Fleet
}

// NewFleet returns a fleet with one node for each site in the list. It starts nothing.
func NewFleet(t testing.TB, sites ...string) *Fleet {
	f := &Fleet{t: t}
	for _, site := range sites {
		f.Add(site)
	}
	return f
}

// NewPeers returns a fleet of n peers without sites.
func NewPeers(t testing.TB, n int) *Fleet { return NewFleet(t, make([]string, n)...) }

// Add adds a node. Configurations that are already written do not list it.
func (f *Fleet) Add(site string) *Node {
	address := func() string { return Loopback(FreePort(f.t)) }
	n := &Node{fleet: f, Name: fmt.Sprint("lb", len(f.Nodes)+1), Site: site,
		HTTP: address(), Admin: address(), Peer: address(), Link: address()}
	f.Nodes = append(f.Nodes, n)
	return n
}

// WithRelays makes the nodes dial each other through relays, so that Cut works. Call it before a node starts.
func (f *Fleet) WithRelays() *Fleet {
	f.relays = map[route]*Relay{}
	return f
}

// Start starts one node after the other, all with the same text.
func (f *Fleet) Start(text string, opts ...Option) *Fleet {
	f.t.Helper()
	for _, n := range f.Nodes {
		n.Start(text, opts...)
	}
	return f
}

// AwaitPeers waits until each node is warm, and is connected to all of its peers.
func (f *Fleet) AwaitPeers() *Fleet {
	f.t.Helper()
	for _, n := range f.Nodes {
		EventuallyNil(f.t, n.Name+" has its peers", func() error {
			var health struct {
				Peers int
				Warm  bool
			}
			_, text := n.Call("GET", "/api/v1/health", "")
			json.Unmarshal([]byte(text), &health) // the error shows the text
			if peers := len(n.peers()); health.Peers != peers || peers > 0 && !health.Warm {
				return fmt.Errorf("its health is %s", text)
			}
			return nil
		})
	}
	return f
}

// Mend opens all links between the nodes.
func (f *Fleet) Mend() {
	for _, r := range f.relays {
		r.Set(Open)
	}
}

// Cut sets the state of all connections between two nodes.
func (n *Node) Cut(state Link, other *Node) {
	n.CutOutgoing(state, other)
	other.CutOutgoing(state, n)
}

// CutOutgoing sets the state of the connections that n dials to another node.
func (n *Node) CutOutgoing(state Link, to *Node) {
	if n.fleet.relays == nil {
		panic("BUG: the fleet has no relays")
	}
	for _, address := range []string{to.Peer, to.listedLink()} {
		if r := n.fleet.relays[route{n, address}]; r != nil {
			r.Set(state)
		}
	}
}

// Start is the function Start for Config(text) and the keys, in a new folder.
func (n *Node) Start(text string, opts ...Option) *Node {
	n.fleet.t.Helper()
	n.Jetway = Start(n.fleet.t, n.Config(text), append([]Option{WithKeys()}, opts...)...)
	return n
}

var firstSection = regexp.MustCompile(`^.*(\n( .*)?)*`)

// Config returns the whole configuration of the node. It adds the section standby and the keys for sites to text.
// It also adds name, listeners and admin, unless text has them. There, @HTTP and @ADMIN stand for the addresses.
func (n *Node) Config(text string) string {
	const section = "loadbalancer:\n"
	if !strings.HasPrefix(text, section) {
		text = section + text
	}
	keys, own := n.sites(), firstSection.FindString(text)
	for _, key := range [][2]string{
		{"name", n.Name}, {"listeners", `[{address: "@HTTP"}]`}, {"admin", `{address: "@ADMIN"}`},
	} {
		if key[1] != "" && !strings.Contains(own, "\n  "+key[0]+":") {
			keys += fmt.Sprintf("  %s: %s\n", key[0], key[1])
		}
	}
	text = n.Standby() + section + keys + text[len(section):]
	return strings.NewReplacer("@HTTP", n.HTTP, "@ADMIN", n.Admin).Replace(text)
}

// Standby returns the section standby, for a test that writes all the rest itself. It is empty for a node alone.
func (n *Node) Standby() string {
	if len(n.peers()) == 0 && !n.Unlisted {
		return ""
	}
	var listed []string
	for _, peer := range n.peers() {
		if !peer.Unlisted {
			listed = append(listed, n.dial(peer.Peer))
		}
	}
	keys := fmt.Sprintf("listen: %q, key_file: peer.key, peers: [%s]", n.Peer, strings.Join(listed, ", "))
	if n.StandbyKeys != "" {
		keys += ", " + n.StandbyKeys
	}
	return "standby: {" + keys + "}\n"
}

// sites returns the lines of the section loadbalancer that link the sites.
func (n *Node) sites() string {
	if n.Site == "" {
		return ""
	}
	var names []string
	links := map[string][]string{}
	for _, other := range n.fleet.Nodes {
		if links[other.Site] == nil {
			names = append(names, other.Site)
		}
		link := strconv.Quote(n.listedLink())
		if other != n {
			link = n.dial(other.listedLink())
		}
		links[other.Site] = append(links[other.Site], link)
	}
	text := fmt.Sprintf("  site: %s\n  site_link: {listen: %q, key_file: site.key}\n  sites:\n", n.Site, n.Link)
	for _, name := range names {
		text += fmt.Sprintf("    %s: {balancers: [%s]}\n", name, strings.Join(links[name], ", "))
	}
	return text
}

func (n *Node) listedLink() string { return cmp.Or(n.LinkVia, n.Link) }

func (n *Node) peers() []*Node {
	isNoPeer := func(other *Node) bool { return other == n || other.Site != n.Site }
	return slices.DeleteFunc(slices.Clone(n.fleet.Nodes), isNoPeer)
}

// dial returns, in quotes, what n must dial to reach an address.
func (n *Node) dial(address string) string {
	relays, way := n.fleet.relays, route{n, address}
	if relays == nil {
		return strconv.Quote(address)
	}
	if relays[way] == nil {
		relays[way] = StartRelay(n.fleet.t, address)
	}
	return strconv.Quote(relays[way].Addr)
}
