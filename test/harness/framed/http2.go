// Package framed has the clients of HTTP/2 and HTTP/3 for tests. It is apart from harness, so that other tests need not link their libraries.
package framed

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"jetway/test/harness"
)

// HTTP2Client is an HTTP/2 connection for raw frames. Its Framer writes them. Only one
// goroutine may write.
type HTTP2Client struct {
	net.Conn
	*http2.Framer
	// KeepWindows: do not let the server send more than the first 64 KiB.
	KeepWindows bool

	encoder *hpack.Encoder
	block   bytes.Buffer
	writing sync.Mutex

	mu      sync.Mutex // guards all below
	changed *sync.Cond
	streams map[uint32]*HTTP2Response
	goAways []http2.ErrCode
	err     error // why reading has ended
}

// HTTP2Response is what the server has sent on a stream.
type HTTP2Response struct {
	Status   int
	Interim  []int
	Fields   []harness.Field // of the final headers
	Body     []byte
	Trailers []harness.Field
	Complete bool
	Reset    http2.ErrCode // valid if IsReset
	IsReset  bool
}

// DialHTTP2 opens an HTTP/2 connection, with TLS if serverName is not empty. It closes
// when the test ends.
func DialHTTP2(t testing.TB, addr, serverName string, settings ...http2.Setting) *HTTP2Client {
	t.Helper()
	conn, err := net.DialTimeout("tcp", addr, harness.ClientTimeout)
	if err == nil && serverName != "" {
		secure := tls.Client(conn, &tls.Config{ServerName: serverName, InsecureSkipVerify: true, NextProtos: []string{"h2"}})
		if err = secure.Handshake(); err == nil && secure.ConnectionState().NegotiatedProtocol != "h2" {
			err = errors.New("the server does not offer HTTP/2")
		}
		conn = secure
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return NewHTTP2Client(conn, settings...)
}

// NewHTTP2Client begins HTTP/2 on a connection.
func NewHTTP2Client(conn net.Conn, settings ...http2.Setting) *HTTP2Client {
	c := &HTTP2Client{Conn: conn, Framer: http2.NewFramer(conn, conn), streams: map[uint32]*HTTP2Response{}}
	c.changed = sync.NewCond(&c.mu)
	c.encoder = hpack.NewEncoder(&c.block)
	conn.Write([]byte(http2.ClientPreface))
	c.WriteSettings(settings...)
	go c.read()
	return c
}

// Lock lets the caller write frames while other goroutines use the client.
func (c *HTTP2Client) Lock() func() {
	c.writing.Lock()
	return c.writing.Unlock
}

// Request sends headers on a stream: names and values in turn. end says that there is
// no body.
func (c *HTTP2Client) Request(id uint32, end bool, fields ...string) error {
	defer c.Lock()()
	c.block.Reset()
	for i := 0; i+1 < len(fields); i += 2 {
		c.encoder.WriteField(hpack.HeaderField{Name: fields[i], Value: fields[i+1]})
	}
	return c.WriteBlock(id, end, c.block.Bytes())
}

// WriteBlock sends a header block, in several frames if it is long.
func (c *HTTP2Client) WriteBlock(id uint32, end bool, block []byte) error {
	n := min(len(block), 16<<10)
	err := c.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block[:n], EndStream: end, EndHeaders: n == len(block)})
	for block = block[n:]; len(block) > 0 && err == nil; block = block[n:] {
		n = min(len(block), 16<<10)
		err = c.WriteContinuation(id, n == len(block), block[:n])
	}
	return err
}

// Get sends a GET request.
func (c *HTTP2Client) Get(id uint32, host, path string, more ...string) error {
	scheme := "http"
	if _, ok := c.Conn.(*tls.Conn); ok {
		scheme = "https"
	}
	return c.Request(id, true, append([]string{":method", "GET", ":scheme", scheme, ":authority", host, ":path", path}, more...)...)
}

// Await waits until done returns true for the response on a stream, or until no more
// can come. done nil means that it is complete.
func (c *HTTP2Client) Await(id uint32, done func(*HTTP2Response) bool) (HTTP2Response, error) {
	if done == nil {
		done = func(r *HTTP2Response) bool { return r.Complete }
	}
	defer time.AfterFunc(harness.ClientTimeout, func() { c.Conn.Close() }).Stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		r := c.response(id)
		switch {
		case done(r):
			return *r, nil
		case r.IsReset:
			return *r, fmt.Errorf("stream %d was reset: %v", id, r.Reset)
		case c.err != nil:
			return *r, c.err
		}
		c.changed.Wait()
	}
}

// AwaitEnd waits until the server closes the connection, and returns the codes of its
// GOAWAY frames.
func (c *HTTP2Client) AwaitEnd() []http2.ErrCode {
	defer time.AfterFunc(harness.ClientTimeout, func() { c.Conn.Close() }).Stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.err == nil {
		c.changed.Wait()
	}
	return c.goAways
}

// GoAways returns the codes of the GOAWAY frames so far.
func (c *HTTP2Client) GoAways() []http2.ErrCode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.goAways
}

func (c *HTTP2Client) response(id uint32) *HTTP2Response {
	if c.streams[id] == nil {
		c.streams[id] = &HTTP2Response{}
	}
	return c.streams[id]
}

func (c *HTTP2Client) read() {
	r := http2.NewFramer(c.Conn, c.Conn) // the test can be using the other one without Lock
	r.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	for {
		f, err := r.ReadFrame()
		if err == nil {
			err = c.handle(f, r)
		}
		if err != nil {
			c.mu.Lock()
			c.err = err
			c.changed.Broadcast()
			c.mu.Unlock()
			return
		}
	}
}

// handle stores what a frame says, and responds to it.
func (c *HTTP2Client) handle(f http2.Frame, replies *http2.Framer) error {
	id := f.Header().StreamID
	switch f := f.(type) {
	case *http2.SettingsFrame:
		if !f.IsAck() {
			defer c.Lock()()
			return replies.WriteSettingsAck()
		}
	case *http2.PingFrame:
		if !f.IsAck() {
			defer c.Lock()()
			return replies.WritePing(true, f.Data)
		}
	}
	if n := f.Header().Length; f.Header().Type == http2.FrameData && n > 0 && !c.KeepWindows {
		unlock := c.Lock()
		replies.WriteWindowUpdate(0, n)
		replies.WriteWindowUpdate(id, n)
		unlock()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.changed.Broadcast()
	switch f := f.(type) {
	case *http2.GoAwayFrame:
		c.goAways = append(c.goAways, f.ErrCode)
	case *http2.RSTStreamFrame:
		if s := c.response(id); !s.Complete {
			s.IsReset, s.Reset = true, f.ErrCode
		}
	case *http2.DataFrame:
		s := c.response(id)
		s.Body = append(s.Body, f.Data()...)
		s.Complete = f.StreamEnded()
	case *http2.MetaHeadersFrame:
		s := c.response(id)
		var fields []harness.Field
		for _, field := range f.RegularFields() {
			fields = append(fields, harness.Field{Name: field.Name, Value: field.Value})
		}
		status, _ := strconv.Atoi(f.PseudoValue("status"))
		switch {
		case status >= 200:
			s.Status, s.Fields = status, fields
		case status > 0:
			s.Interim = append(s.Interim, status)
		default:
			s.Trailers = fields
		}
		s.Complete = f.StreamEnded()
	}
	return nil
}
