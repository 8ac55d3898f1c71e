package gossip

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"jetway/internal/connlimit"
)

// filterTransport limits what strangers can do at the gossip port: hosts that do
// not have the key of the gossip pool.
//
// memberlist has no limit of connections, and it keeps up to 20 MiB for each one
// before it checks the key. So filterTransport checks the key first, see
// gossipStream.
//
// It also drops messages with encryption version 0, which prevents a remote
// crash that needs no key. The version byte of a message is not authenticated.
// An attacker who has recorded one packet can set this byte to 0. memberlist
// 0.7.0 (decryptPayload) then uses a random byte as the padding length and
// panics, in a goroutine where Jetway cannot recover. No protocol version of
// Serf sends version 0.
type filterTransport struct {
	memberlist.Transport // not the NetTransport itself, whose other ways to connect would bypass the filter
	*gossipFilter
	allows   func(net.IP) error // returns an error for addresses outside allowed_cidrs
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	stopping chan struct{} // closed when nobody receives packets and streams any more
	stopped  chan struct{} // closed when no more can arrive
	once     sync.Once
}

// gossipFilter is the part of a filterTransport that survives a restart of Serf.
type gossipFilter struct {
	keys         *memberlist.Keyring // nil: gossip is not encrypted
	strangers    *connlimit.Limiter
	outsideCIDRs atomic.Uint64 // refused connections from outside allowed_cidrs
	forged       atomic.Uint64 // dropped messages that no real node sends

	authenticating sync.Mutex // one message at a time, because each one needs a copy
}

// strangerBytesMax limits the memory for messages whose key is not checked yet.
// The state of a gossip pool with 2,000 nodes has about 1.5 MB.
const strangerBytesMax = 32 << 20

func newGossipFilter(keys *keyring) *gossipFilter {
	f := &gossipFilter{strangers: connlimit.New(connlimit.PortMax(), strangerBytesMax)}
	if keys != nil {
		f.keys = keys.ring
	}
	return f
}

const (
	encryptionVersion0      = 0  // memberlist's encryptionVersion 0
	encryptedMessageType    = 10 // memberlist's encryptMsg, before a length of 4 bytes and the encryption version
	encryptionVersionOffset = 5
)

func newFilterTransport(nt *memberlist.NetTransport, f *gossipFilter, allows func(net.IP) error) *filterTransport {
	g := &filterTransport{Transport: nt, gossipFilter: f, allows: allows, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		stopping: make(chan struct{}), stopped: make(chan struct{})}
	go g.forwardPackets()
	go g.forwardStreams()
	return g
}

// forwardPackets forwards packets until Shutdown. Then it discards all that
// still arrive, because the transport waits until they are received.
func (g *filterTransport) forwardPackets() {
	for {
		select {
		case <-g.stopped:
			return
		case p := <-g.Transport.PacketCh():
			if g.keys != nil && len(p.Buf) > 0 && p.Buf[0] == encryptionVersion0 {
				g.forged.Add(1)
				continue
			}
			select {
			case g.packets <- p:
			case <-g.stopping:
			}
		}
	}
}

// forwardStreams is like forwardPackets, for streams.
func (g *filterTransport) forwardStreams() {
	for {
		select {
		case <-g.stopped:
			return
		case c := <-g.Transport.StreamCh():
			if !g.allowsStream(c) {
				g.outsideCIDRs.Add(1)
				c.Close()
				continue
			}
			go g.forwardStream(g.strangers.Add(c))
		}
	}
}

// allowsStream reports whether the other side is inside allowed_cidrs. A node on
// this machine can connect from a loopback address and announce another one.
func (g *filterTransport) allowsStream(c net.Conn) bool {
	a := connlimit.AddrOf(c.RemoteAddr())
	return a.IsLoopback() || g.allows(a.AsSlice()) == nil
}

// forwardStream forwards a stream when its message has arrived. Without
// encryption, that cannot be known, so it forwards the stream at once.
func (g *filterTransport) forwardStream(c *connlimit.Conn) {
	s := &gossipStream{Conn: c, filter: g.gossipFilter, reserve: c.Reserve}
	select {
	case <-g.stopping: // after this, nobody closes new strangers
		c.Close()
		return
	default:
	}
	if g.keys != nil {
		c.SetDeadline(time.Now().Add(joinTimeout))
		authenticated, err := s.receive()
		if err != nil {
			c.Close()
			return
		}
		if authenticated {
			c.Trust()
		}
	}
	select {
	case g.streams <- s:
	case <-g.stopping:
		c.Close()
	}
}

// PacketCh implements memberlist.Transport.
func (g *filterTransport) PacketCh() <-chan *memberlist.Packet { return g.packets }

// StreamCh implements memberlist.Transport.
func (g *filterTransport) StreamCh() <-chan net.Conn { return g.streams }

// DialTimeout implements memberlist.Transport. Responses on our own
// connections are untrusted too, so they are checked as well.
func (g *filterTransport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	c, err := g.Transport.DialTimeout(address, timeout)
	if err != nil {
		return nil, err
	}
	return &gossipStream{Conn: c, filter: g.gossipFilter, reserve: func(int) bool { return true }}, nil
}

// Shutdown implements memberlist.Transport.
func (g *filterTransport) Shutdown() error {
	var err error
	g.once.Do(func() {
		close(g.stopping)
		g.strangers.CloseStrangers()
		err = g.Transport.Shutdown()
		close(g.stopped)
	})
	return err
}
