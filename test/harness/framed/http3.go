package framed

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/qpack"
	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"

	"jetway/test/harness"
)

// HTTP3Client is an HTTP/3 connection for raw frames. It repeats nothing.
type HTTP3Client struct {
	*quic.Conn
	MustLeave atomic.Bool // the server has sent GOAWAY
}

// HTTP3Socket returns a socket for clients at this address. It closes when the test ends.
func HTTP3Socket(t testing.TB, ip string) *quic.Transport {
	t.Helper()
	os.Setenv("QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING", "true")
	socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(ip)})
	if err != nil {
		t.Error(err)
	}
	from := &quic.Transport{Conn: socket}
	t.Cleanup(func() {
		from.Close()
		socket.Close()
	})
	return from
}

// DialHTTP3 opens a connection from loopback. It closes when the test ends.
func DialHTTP3(t testing.TB, addr, serverName string) *HTTP3Client {
	t.Helper()
	c, err := NewHTTP3Client(context.Background(), HTTP3Socket(t, "127.0.0.1"), addr, &tls.Config{ServerName: serverName})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// NewHTTP3Client opens a connection. It accepts any certificate.
func NewHTTP3Client(ctx context.Context, from *quic.Transport, addr string, secure *tls.Config) (*HTTP3Client, error) {
	to, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return nil, err
	}
	secure.InsecureSkipVerify, secure.NextProtos = true, []string{"h3"}
	conn, err := from.Dial(ctx, to, secure, &quic.Config{HandshakeIdleTimeout: harness.ClientTimeout, MaxIdleTimeout: harness.ClientTimeout})
	if err != nil {
		return nil, err
	}
	c := &HTTP3Client{Conn: conn}
	control, err := conn.OpenUniStream()
	if err == nil {
		_, err = control.Write([]byte{0, 4, 0}) // its type, and no settings
	}
	go c.readControl()
	return c, err
}

func (c *HTTP3Client) readControl() {
	s, err := c.AcceptUniStream(context.Background())
	if err == nil {
		_, err = s.Read(make([]byte, 1))
	}
	for frame := uint64(0); err == nil; {
		if frame, _, err = readHTTP3Frame(s); frame == 7 {
			c.MustLeave.Store(true)
		}
	}
}

// Close closes the connection.
func (c *HTTP3Client) Close() { c.CloseWithError(0x100, "") }

// HTTP3Frame returns a frame. Type 0 has a part of a body.
func HTTP3Frame(frame uint64, payload string) []byte {
	return append(quicvarint.Append(quicvarint.Append(nil, frame), uint64(len(payload))), payload...)
}

// HTTP3Fields returns a frame with headers or trailers: names and values in turn.
func HTTP3Fields(fields ...string) []byte {
	var block bytes.Buffer
	e := qpack.NewEncoder(&block)
	for i := 0; i+1 < len(fields); i += 2 {
		e.WriteField(qpack.HeaderField{Name: fields[i], Value: fields[i+1]})
	}
	return HTTP3Frame(1, block.String())
}

// HTTP3Head is HTTP3Fields for a request.
func HTTP3Head(method, host, path string, more ...string) []byte {
	return HTTP3Fields(append([]string{":method", method, ":scheme", "https", ":authority", host, ":path", path}, more...)...)
}

// Begin sends frames on a new stream.
func (c *HTTP3Client) Begin(frames ...[]byte) (*quic.Stream, error) {
	s, err := c.OpenStreamSync(c.Context())
	if err != nil {
		return nil, err
	}
	s.SetDeadline(time.Now().Add(harness.ClientTimeout))
	s.Write(bytes.Join(frames, nil)) // the response can come before the end
	return s, nil
}

// Ask sends a whole request, and returns the response.
func (c *HTTP3Client) Ask(frames ...[]byte) (HTTP2Response, error) {
	s, err := c.Begin(frames...)
	if err != nil {
		return HTTP2Response{}, err
	}
	s.Close()
	return AwaitHTTP3(s, nil)
}

func readHTTP3Frame(s io.Reader) (frame uint64, payload []byte, err error) {
	in := quicvarint.NewReader(s)
	if frame, err = quicvarint.Read(in); err != nil {
		return 0, nil, err
	}
	size, err := quicvarint.Read(in)
	if err == nil {
		payload = make([]byte, size)
		_, err = io.ReadFull(in, payload)
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return frame, payload, err
}

// AwaitHTTP3 reads a response until done returns true; nil: until it is complete.
func AwaitHTTP3(s *quic.Stream, done func(*HTTP2Response) bool) (r HTTP2Response, err error) {
	for done == nil || !done(&r) {
		frame, payload, err := readHTTP3Frame(s)
		if _, r.IsReset = errors.AsType[*quic.StreamError](err); err != nil {
			if r.Complete = err == io.EOF; r.Complete {
				err = nil
			}
			return r, err
		}
		if frame == 0 {
			r.Body = append(r.Body, payload...)
		} else if err := r.addHTTP3Fields(payload); err != nil {
			return r, err
		}
	}
	return r, nil
}

func (r *HTTP2Response) addHTTP3Fields(block []byte) error {
	var fields []harness.Field
	status, next := 0, qpack.NewDecoder().Decode(block)
	for f, err := next(); err != io.EOF; f, err = next() {
		switch {
		case err != nil:
			return err
		case f.Name == ":status":
			status, _ = strconv.Atoi(f.Value)
		default:
			fields = append(fields, harness.Field{Name: f.Name, Value: f.Value})
		}
	}
	switch {
	case status >= 200:
		r.Status, r.Fields = status, fields
	case status > 0:
		r.Interim = append(r.Interim, status)
	default:
		r.Trailers = fields
	}
	return nil
}

// StartHTTP3Load is harness.StartLoad over HTTP/3, with GET and POST in turn. If Jetway tells them to leave, half of the
// clients keep the old connection open, as browsers do.
func StartHTTP3Load(t testing.TB, from *quic.Transport, addr, host, path string, n int, pace time.Duration) *harness.Load {
	requests := [2][]byte{HTTP3Head("GET", host, path), append(HTTP3Head("POST", host, path, "content-length", "5000"), HTTP3Frame(0, strings.Repeat("x", 5000))...)}
	return harness.StartLoadOf(t, n, pace, func(ctx context.Context, l *harness.Load, client int) error {
		c, err := NewHTTP3Client(context.Background(), from, addr, &tls.Config{ServerName: host})
		if err != nil {
			return err
		}
		for i := 0; i == 0 || ctx.Err() == nil && !c.MustLeave.Load(); i++ {
			start := time.Now()
			if r, err := c.Ask(requests[i%2]); err != nil || r.Status != 200 {
				c.Close()
				return cmp.Or(err, fmt.Errorf("status %d: %s", r.Status, r.Body))
			}
			l.Record(time.Since(start))
			time.Sleep(pace)
		}
		if client%2 == 0 || ctx.Err() != nil {
			c.Close()
		}
		return nil
	})
}
