// Package http2 carries HTTP/1.1 messages over HTTP/2.
//
// A Conn is one HTTP/2 connection, with a client (server.go) or with a member
// (client.go). Each of its streams is a net.Conn for one request and its response, and
// its user reads and writes HTTP/1.1 there. So the proxy routes, checks and forwards the
// messages of both protocols with the same code.
//
// headers.go is the only place where header fields of the other side become text.
// Package http1 then checks this text like that of any HTTP/1.1 connection.
//
// Conn.Serve reads the frames in the goroutine of its caller. Each request of a client
// has a goroutine of its own. Another one writes frames while there are any, or a response its own end. wire.go has
// their format, output.go decides which stream may write next, and flood.go limits frames
// that carry nothing.
package http2

import (
	"cmp"
	"errors"
	"net"
	"sync"
	"time"
)

const (
	// streamsMax is how many requests Jetway sends to a member on one connection at the same
	// time, and the default of Config.Streams.
	streamsMax = 128
	// frameMax is the largest payload of a frame in both directions. Larger ones
	// would let small responses wait for longer.
	frameMax = 16 << 10
	// streamWindow is how much of a body a client may send at first. It grows up to
	// windowMax. connWindow is how much of all bodies may be on its way at first. It opens
	// again as soon as they arrive, so that a body that nobody reads holds up no other.
	streamWindow, connWindow, windowMax = 256 << 10, 1 << 20, 16 << 20
	// windowsMax limits the memory of a connection: the first windows of all streams are
	// together no larger, unless each has only defaultWindow, and they grow by no more.
	windowsMax = 2 * windowMax
	// MemberWindow is the same as streamWindow for members. Jetway keeps so much of a
	// response if the client does not read it. Members are near, so that more would
	// hardly be faster.
	MemberWindow = 64 << 10
	// SmallBuffer is the size of Config.SmallBuffers.
	SmallBuffer = 1 << 10
	// crowdedMin is how much of a body waits for its member if that reads slowly.
	crowdedMin = streamWindow / 2
	// defaultWindow is the size of both if nobody says anything else (RFC 9113, 6.9.2).
	defaultWindow = 64<<10 - 1
)

// Transport is the connection that carries the frames.
type Transport interface {
	// Receive waits for data, or returns ErrParked. The result is valid until the next
	// call. Only Serve calls it.
	Receive() ([]byte, error)
	// Wake makes a waiting Receive look at the state of the Conn.
	Wake()
	// Send writes all of b. There is only one call at a time. After an error, Receive
	// must return one soon.
	Send(b []byte) error
}

// Config says how a Conn works.
type Config struct {
	HeaderBytes   int           // largest size of the headers of a message
	HeaderFields  int           // largest number of headers
	Streams       int           // how many requests of a client Jetway serves at a time, including cancelled ones that it still works on
	WindowMax     int           // up to which the window of a client's stream grows; 0: windowMax
	IsShared      bool          // the client is a proxy, so the invalid requests of one user must not end those of all
	Scheme        string        // of the requests to a member, http or https
	Expected      Limits        // what a member will probably say; zero: nothing is known
	OneRequest    bool          // the connection to a member ends with its first request
	Greeted       func(Limits)  // gets what it has said, and must not use the Conn; nil: nobody does
	Buffers       *sync.Pool    // of *[]byte: for data that has arrived but was not read
	SmallBuffers  *sync.Pool    // the same, with SmallBuffer bytes, for a request without a body; nil: none
	OutputBuffers *sync.Pool    // the same, with OutputBuffer bytes, for frames until they are written; nil: the connection has its own
	Yields        bool          // let other goroutines continue before frames are written, so that they can add some
	Serve         func(*Stream) // serves a request of the client in its own goroutine; nil: the other side is a member
	Go            func(Task)    // provides that goroutine, and the one that writes; it must not block; nil: a new one
}

// Task is the work of a goroutine.
type Task = interface{ Serve() }

// Conn is an HTTP/2 connection.
type Conn struct {
	config    Config
	transport Transport
	socket    net.Conn       // for the addresses
	tasks     sync.WaitGroup // goroutines of streams, and the one that writes

	// Only Serve uses these.
	input   input
	headers headerReader
	block   headerBlock
	greeted bool // both sides have sent the connection preface

	mu           sync.Mutex // guards all below
	output       output
	streams      map[uint32]*Stream
	arrived      []*Stream // requests that begin when all frames that have arrived are read, or when others end
	total        int       // requests so far
	endedAt      time.Time // when the last request of a client has ended
	lastID       uint32    // the newest stream
	openPings    uint32    // of awaitRestLocked; their answers are no flood
	lastCutID    uint32    // the newest stream that Jetway has reset or ignored; more of its request can be on its way
	window       receiveWindow
	unread       int   // bytes of bodies that have arrived but were not read
	grown        int   // by how much the windows of all streams have grown
	crowdedSince int64 // if there are more than crowdedMin: since when none was read, in Unix nanoseconds; otherwise 0
	sendWindow   int64 // how much the other side accepts for all streams together
	streamWindow int64 // how much it accepts for a new stream
	overhead     overhead
	shutdown     shutdownStep
	member       memberState
	failure      error // why the connection has ended; nil: it has not
}

var (
	errClosed = errors.New("the HTTP/2 connection has ended")
	// ErrParked from Receive makes Serve return. The streams go on, and Serve can be called again.
	// Receive must not return it while State.Incomplete.
	ErrParked = errors.New("the connection waits without a goroutine")
	// ErrNotProcessed means that a member has not looked at a request, so that it can
	// be sent again.
	ErrNotProcessed = errors.New("the member has refused the HTTP/2 stream")
	// ErrHeadersTooLarge means that a request was not sent, because the member accepts no such headers.
	ErrHeadersTooLarge = errors.New("the headers are larger than the member allows")
	errNotHTTP2        = errors.New("the member did not respond in HTTP/2; if it speaks only HTTP/1.1, remove member_protocol: h2")
)

// Reset is the error of a stream that either side has reset. Its value is the code (RFC 9113, 7).
type Reset uint32

func (Reset) Error() string { return "the HTTP/2 stream was cancelled" }

func newConn(t Transport, socket net.Conn, cfg Config) *Conn {
	cfg.Streams = cmp.Or(cfg.Streams, streamsMax)
	c := &Conn{config: cfg, transport: t, socket: socket, streams: map[uint32]*Stream{}, sendWindow: defaultWindow, streamWindow: defaultWindow}
	c.window = receiveWindow{size: connWindow, left: connWindow, sizeMax: windowsMax}
	c.headers.init(&c.config)
	c.input.conn = c
	c.output.encoder, c.output.pool = encoder{sizeMax: tableSizeMax, isPlain: cfg.Serve == nil}, cfg.OutputBuffers
	return c
}

// Serve reads frames until the connection ends or is parked.
func (c *Conn) Serve() error {
	for {
		err := c.greet()
		if err == nil {
			err = c.readFrame()
		}
		if err != nil {
			return c.end(err)
		}
	}
}

func (c *Conn) readFrame() error {
	f, err := c.nextFrame()
	if err == nil {
		err = c.handle(f)
	}
	if mistake, ok := err.(streamError); ok {
		return c.resetStream(mistake)
	}
	return err
}

// greet exchanges the connection preface with a client (RFC 9113, 3.4).
func (c *Conn) greet() error {
	if c.greeted {
		return nil
	}
	c.sendSettings(setting{settingMaxStreams, uint32(c.config.Streams)}, setting{settingEnableConnect, 1})
	preface, err := c.input.take(len(clientPreface))
	if err == nil && string(preface) != clientPreface {
		err = protocolError
	}
	c.greeted = err == nil
	return err
}

// sendSettings sends the first frames of a connection.
func (c *Conn) sendSettings(more ...setting) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.output.addSettings(append(more, setting{settingMaxHeaderBytes, uint32(c.config.HeaderBytes)}, setting{settingNoPriorities, 1}, setting{settingWindowSize, uint32(c.newStreamWindow().size)})...)
	c.output.addNumbers(windowUpdateFrame, 0, connWindow-defaultWindow)
}

// finishRound begins the requests that have arrived, and sends the responses to
// control frames. Requests begin late so that the body of a small one is complete.
// It returns an error if a client reads none of them.
func (c *Conn) finishRound() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.startArrivedLocked()
	c.flushLocked()
	if greeted := c.config.Greeted; greeted != nil && c.member.speaksHTTP2 {
		c.config.Greeted, c.member.limits.Window = nil, c.sendWindow
		greeted(c.member.limits)
	}
	if c.config.Serve != nil && len(c.output.data) > controlMax {
		return enhanceYourCalm
	}
	return nil
}

// end ends the connection after an error. It tells the other side if that made a
// mistake.
func (c *Conn) end(err error) error {
	if err == ErrParked {
		return err
	}
	c.mu.Lock()
	if mistake, ok := err.(errorCode); ok {
		c.output.addNumbers(goAwayFrame, 0, c.lastID, uint32(mistake))
	}
	c.flushLocked()
	if c.config.Serve == nil && !c.member.speaksHTTP2 {
		c.failLocked(errNotHTTP2)
	}
	c.failLocked(errClosed)
	c.mu.Unlock()
	return err
}

// Release reduces the memory of a connection, and reports whether it could, because there is nothing to do. Only Receive may call it.
func (c *Conn) Release() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.streams) > 0 || c.output.writing || c.incomplete() {
		return false
	}
	c.input.joined = nil
	c.output.release()
	return true
}

// Fail ends all streams with an error of the transport, which the caller then closes.
func (c *Conn) Fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failLocked(err)
}

// failLocked ends all streams.
func (c *Conn) failLocked(err error) {
	if c.failure == nil {
		c.failure = err
	}
	for _, s := range c.streams {
		s.failLocked(err)
	}
	for _, s := range c.output.waiting { // a request that has not begun
		s.failLocked(err)
	}
}

// Close ends all streams, and returns when all goroutines have ended.
func (c *Conn) Close() {
	c.mu.Lock()
	c.failLocked(errClosed)
	c.startArrivedLocked() // removes them
	c.mu.Unlock()
	c.tasks.Wait()
}
