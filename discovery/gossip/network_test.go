package gossip

import (
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// network joins memberlists in memory, as a real one does: packets that nobody
// takes in time are lost. memberlist's own MockNetwork keeps the sender waiting
// instead, and many nodes that all answer each other then wait in a circle for
// ever.
type network struct {
	mu      sync.Mutex // guards nodes
	nodes   map[string]*wire
	dropped atomic.Int64  // packets
	slower  time.Duration // factor of the pace of gossip; 0: none
	fast    bool          // at the pace of gossip on loopback, not on a network
}

// wire is one node's end; it implements memberlist.Transport.
type wire struct {
	net     *network
	ip      net.IP
	port    int
	packets chan *memberlist.Packet
	streams chan net.Conn
	done    chan struct{}
	once    sync.Once
	deaf    atomic.Bool // packets to it are lost; connections work

	hasBacklog atomic.Bool                 // its node has just had a standstill
	deafIf     atomic.Pointer[func() bool] // decides this for each packet
	replyDelay atomic.Int64                // how much later the first response on a connection to it arrives, in nanoseconds
}

// slowReply is a connection whose first response arrives late.
type slowReply struct {
	net.Conn
	delay time.Duration
}

func (c *slowReply) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(c.delay)
	c.delay = 0
	return n, err
}

var errUnreachable = errors.New("connection refused")

// attach gives a pool an address on the network and returns it.
func (n *network) attach(p *serfRunner) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := &wire{net: n, ip: net.IPv4(127, 0, 0, 1), port: 20000 + len(n.nodes), done: make(chan struct{}),
		packets: make(chan *memberlist.Packet, 256), // about what a socket holds
		streams: make(chan net.Conn)}
	n.nodes[w.address()] = w
	p.settings.transport, p.hasBacklog = w, w.hasBacklog.Load
	p.settings.intervalFactor = n.slower
	p.settings.loopbackOnly = n.fast
	return w.address()
}

func (w *wire) address() string { return net.JoinHostPort(w.ip.String(), strconv.Itoa(w.port)) }

// FinalAdvertiseAddr implements memberlist.Transport, as do all that follow.
func (w *wire) FinalAdvertiseAddr(string, int) (net.IP, int, error) { return w.ip, w.port, nil }

// PacketCh gives out what came by packet.
func (w *wire) PacketCh() <-chan *memberlist.Packet { return w.packets }

// StreamCh gives out connections.
func (w *wire) StreamCh() <-chan net.Conn { return w.streams }

// Shutdown makes the node unreachable.
func (w *wire) Shutdown() error {
	w.once.Do(func() { close(w.done) })
	return nil
}

func (n *network) node(address string) *wire {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.nodes[address]
}

// WriteTo sends a packet, or loses it.
func (w *wire) WriteTo(b []byte, address string) (time.Time, error) {
	now := time.Now()
	to := w.net.node(address)
	if to == nil {
		return now, errUnreachable
	}
	if when := to.deafIf.Load(); to.deaf.Load() || when != nil && (*when)() {
		return now, nil
	}
	select {
	case <-to.done: // as lost as on a network
	case to.packets <- &memberlist.Packet{Buf: append([]byte(nil), b...), From: &net.UDPAddr{IP: w.ip, Port: w.port}, Timestamp: now}:
	default:
		w.net.dropped.Add(1)
	}
	return now, nil
}

// DialTimeout connects to a node that takes the connection in time.
func (w *wire) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	to := w.net.node(address)
	if to == nil {
		return nil, errUnreachable
	}
	ours, theirs := net.Pipe()
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case to.streams <- theirs:
		return &slowReply{ours, time.Duration(to.replyDelay.Load())}, nil
	case <-to.done:
	case <-late.C:
	}
	ours.Close()
	theirs.Close()
	return nil, errUnreachable
}
