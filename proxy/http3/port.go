// Package http3 serves clients with HTTP/3 (RFC 9114). quic-go does QUIC, and this package
// the frames. As in package http2, whose rules for fields it uses, each request is a
// net.Conn that speaks HTTP/1.1. Package proxy decides about all limits and timeouts.
//
// A Port is a UDP socket, and has a goroutine that reads it. In an upgrade, two processes
// have this socket, see packets.go. A Conn is one client, from its first packet on. Its
// owner calls Establish, then Accept until Finished, and provides a goroutine for each Stream.
package http3

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/qlogwriter"
)

// Owner decides about the new connections of a Port. Its methods must not block.
type Owner interface {
	// Accepts reports whether connections may begin now. If not, their clients get no response, and try again soon.
	Accepts() bool
	// MustCheckAddress reports whether a new client must first prove that it has its address (RFC 9000, 8.1.2).
	MustCheckAddress() bool
	// Config returns the limits of a new connection.
	Config() Config
	// Admit takes a new connection, or returns false to refuse it. isProved says that the client has its address.
	Admit(c *Conn, isProved bool) bool
	// Recovered gets the result of recover at the end of each request, and after a panic on another stream.
	Recovered(p any)
}

// Config has the limits of a connection.
type Config struct {
	HeaderBytes   int           // largest size of the headers of a request
	HeaderFields  int           // largest number of headers
	Streams       int           // how many requests Jetway serves at a time, including cancelled ones that it still works on
	HeaderTimeout time.Duration // for the handshake, and for the headers of a request; 0: no limit
}

const (
	// firstPacketBytes is the size of packets until the path has passed larger ones. With its headers, the default of quic-go
	// does not fit into an MTU of 1280, as some VPNs have it.
	firstPacketBytes = 1200
	// streamWindow is how much of a body a client may send at first. It grows up to windowMax if it is read fast.
	streamWindow, windowMax = 128 << 10, 8 << 20
	// windowsMax is the same for all streams of a connection. Up to this, a body that nobody reads holds up no other.
	windowsMax = 32 << 20
	// After probeAfter without a packet, Jetway asks whether the client is still there. After silenceMax it is not.
	probeAfter, silenceMax = 15 * time.Second, 2 * time.Minute
	// otherStreams is how many streams a client may have beside its requests. It needs three.
	otherStreams = 8
)

// Port is the UDP socket of a listener.
type Port struct {
	packets    *packets
	owner      Owner
	transport  quic.Transport
	started    bool
	handshakes atomic.Int64
	scratch    sync.Pool // of *scratch
}

// NewPort returns a Port for a bound socket. previous leads to the process that reads it now; nil: there is none.
func NewPort(socket *net.UDPConn, previous *net.UnixConn, owner Owner) *Port {
	return &Port{packets: newPackets(socket, previous, owner), owner: owner}
}

// Socket returns the socket, to pass it on.
func (p *Port) Socket() *net.UDPConn { return p.packets.UDPConn }

// Handshakes returns the number of connections that are not established yet.
func (p *Port) Handshakes() int { return int(p.handshakes.Load()) }

type connKey struct{}

var errRefused = errors.New("the connection is refused")

// Start begins to serve clients, unless it has already. Whoever has the same secret later can tell them
// at once that their connections are gone (RFC 9000, 10.3).
func (p *Port) Start(secret [32]byte) error {
	if p.started {
		return nil
	}
	p.started = true
	os.Setenv("QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING", "true") // it would be no line of the log; see BufferBytes
	resetKey := quic.StatelessResetKey(sha256.Sum256(append([]byte("reset"), secret[:]...)))
	tokenKey := quic.TokenGeneratorKey(sha256.Sum256(append([]byte("token"), secret[:]...)))
	p.transport = quic.Transport{Conn: p.packets, ConnectionIDGenerator: p.packets, StatelessResetKey: &resetKey, TokenGeneratorKey: &tokenKey,
		VerifySourceAddress: func(net.Addr) bool { return p.owner.MustCheckAddress() }, ConnContext: p.admit}
	listener, err := p.transport.Listen(&tls.Config{GetConfigForClient: tlsFor}, &quic.Config{GetConfigForClient: p.quicFor}) // without 0-RTT
	if err != nil {
		return err
	}
	go func() {
		for {
			q, err := listener.Accept(context.Background())
			if err != nil { // the port is closed
				return
			}
			connOf(q.Context()).established <- q
		}
	}()
	return nil
}

func (p *Port) quicFor(*quic.ClientInfo) (*quic.Config, error) {
	cfg := p.owner.Config()
	return &quic.Config{HandshakeIdleTimeout: cfg.HeaderTimeout / 2, MaxIdleTimeout: silenceMax, KeepAlivePeriod: probeAfter, InitialPacketSize: firstPacketBytes,
		MaxIncomingStreams: int64(cfg.Streams), MaxIncomingUniStreams: otherStreams, RequireStreamCreditRelease: true,
		InitialStreamReceiveWindow: streamWindow, MaxStreamReceiveWindow: windowMax,
		InitialConnectionReceiveWindow: min(uint64(cfg.Streams+otherStreams)*streamWindow, windowsMax), MaxConnectionReceiveWindow: windowsMax, Tracer: traceFor}, nil
}

func traceFor(ctx context.Context, _ bool, _ quic.ConnectionID) qlogwriter.Trace {
	return &connOf(ctx).arrived
}

func (p *Port) admit(ctx context.Context, client *quic.ClientInfo) (context.Context, error) {
	c := newConn(ctx, p, client.RemoteAddr)
	if p.handshakes.Add(1); p.packets.hasLeft() || !p.owner.Admit(c, client.AddrVerified) {
		p.handshakes.Add(-1)
		return nil, errRefused
	}
	return context.WithValue(ctx, connKey{}, c), nil
}

func connOf(ctx context.Context) *Conn { return ctx.Value(connKey{}).(*Conn) }

func tlsFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	c, err := connOf(hello.Context()).TLS(hello)
	if err == nil {
		c.NextProtos, c.GetConfigForClient = []string{"h3"}, nil
	}
	return c, err
}

// BufferBytes returns how much the kernel buffers for the port, in the direction in which this is less. It
// has its final size after Start.
func (p *Port) BufferBytes() (n int) {
	raw, err := p.packets.SyscallConn()
	if err != nil {
		return 0
	}
	raw.Control(func(fd uintptr) {
		in, _ := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF)
		out, _ := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_SNDBUF)
		n = min(in, out)
	})
	return n
}

// Close closes the port. Clients that still have a connection do not learn it.
func (p *Port) Close() {
	p.packets.close()
	if p.started {
		p.transport.Close()
	}
}
