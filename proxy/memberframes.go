package proxy

import (
	"io"
	"net"
	"sync/atomic"
	"time"

	"jetway/balancer"
	"jetway/proxy/http2"
	"jetway/proxy/tcp"
)

// memberFrames implements http2.Transport for a connection to a member.
type memberFrames struct {
	mc    atomic.Pointer[memberConn] // nil: it is being opened
	in    tcp.Buffer
	http2 *http2.Conn

	watched atomic.Bool  // see watchDelivery
	written atomic.Int64 // bytes that the kernel has got, at least
}

// Receive implements http2.Transport.
func (t *memberFrames) Receive() ([]byte, error) {
	mc := t.mc.Load()
	t.in.ReleaseUnused()
	for began := time.Now(); ; {
		mc.SetReadTimeout(uploadCheckInterval, time.Now())
		if t.http2.Left() {
			return nil, io.EOF
		}
		err := mc.fill(bufferSize)
		if err == nil {
			b := t.in.Unread()
			t.in.Take(len(b))
			return b, nil
		}
		if !tcp.TimedOut(err) {
			return nil, err
		}
		mc.ReadInterrupted()
		if _, retransmits := tcp.Unacknowledged(mc.tcpConn()); retransmits >= retransmitsMax { // new requests must not use it
			return nil, errConnectionLost
		}
		t.http2.NoteSilence()
		if t.http2.Idle() && time.Since(began) >= http2IdleTimeout {
			t.http2.Leave()
		}
	}
}

// Wake implements http2.Transport.
func (t *memberFrames) Wake() {
	if mc := t.mc.Load(); mc != nil {
		mc.SetReadDeadline(time.Unix(1, 0))
	}
}

// Send implements http2.Transport.
func (t *memberFrames) Send(b []byte) error {
	mc := t.mc.Load()
	mc.SetWriteTimeout(http2IdleTimeout, time.Now())
	t.watchDelivery()
	n, err := mc.Write(b)
	if below, ok := mc.tcpConn().(*countedStream); ok {
		t.written.Store(below.written.Load())
	} else {
		t.written.Add(int64(n))
	}
	if tcp.TimedOut(err) { // after other errors, reads end, too
		mc.abandon()
	}
	return err
}

// BeginHTTP2 begins to use HTTP/2 on a connection to a member that speaks it. It returns
// a connection for one request in HTTP/1.1, which closes conn at its end. Health checks
// use it.
func BeginHTTP2(conn net.Conn, e *balancer.Endpoint) net.Conn {
	hs := e.ConnPool.(*endpointPool).http2
	h := http2.NewClient(&checkFrames{conn}, conn, hs.config())
	s := h.Open(0) // the connection may end at any time
	go func() {
		hs.serve(h)
		conn.Close()
		h.Close()
	}()
	return checkStream{s, conn}
}

type checkStream struct {
	*http2.Stream
	conn net.Conn
}

func (s checkStream) Close() error { return s.conn.Close() }

// checkFrames implements http2.Transport for BeginHTTP2.
type checkFrames struct{ net.Conn }

func (t *checkFrames) Receive() ([]byte, error) {
	b := make([]byte, bufferSize)
	n, err := t.Read(b)
	if n > 0 {
		return b[:n], nil
	}
	return nil, err
}

func (t *checkFrames) Wake() {}

func (t *checkFrames) Send(b []byte) error {
	_, err := t.Write(b)
	return err
}
