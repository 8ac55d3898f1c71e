//go:build linux

package main

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/net/http2/hpack"
)

// browserFields returns the headers of a browser's request, 680 bytes with its cookies.
func browserFields() []hpack.HeaderField {
	const text = `sec-ch-ua: "Chromium";v="140", "Not=A?Brand";v="24"
sec-ch-ua-mobile: ?0
sec-ch-ua-platform: "Linux"
user-agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36
accept: application/json, text/plain, */*
sec-fetch-site: same-origin
sec-fetch-mode: cors
sec-fetch-dest: empty
referer: https://www.bench.test/orders
accept-encoding: gzip, deflate, br, zstd
accept-language: en-US,en;q=0.9
priority: u=1, i
cookie: session=9d1e47b06a3c58f2c7e0b49a15d8f63e2b7c90a4d5f1e683
cookie: csrf=h7TqL2wXc9RbV4nKe0YsM6uJa3PdG8fZ
cookie: visitor=1.2.8051726394.1798358400
cookie: theme=dark`
	var all []hpack.HeaderField
	for line := range strings.SplitSeq(text, "\n") {
		name, value, _ := strings.Cut(line, ": ")
		all = append(all, hpack.HeaderField{Name: name, Value: value})
	}
	return all
}

// fieldsText returns headers for HTTP/1.1, where the cookies at their end share one line.
func fieldsText(fields []hpack.HeaderField) (text string) {
	for i, f := range fields {
		if i > 0 && f.Name == fields[i-1].Name {
			text = strings.TrimSuffix(text, "\r\n") + "; " + f.Value + "\r\n"
		} else {
			text += f.Name + ": " + f.Value + "\r\n"
		}
	}
	return text
}

// browser is one connection of a site to a proxy. It checks every byte of the bodies.
type browser struct {
	site   *site
	to     *contender
	host   string
	socket socket
	conn   io.ReadWriter // socket, or TLS over it
	rest   []byte        // the beginning of a head or frame
	open   []fetch       // in flight; with HTTP/1.1 at most one
	h2     *http2State   // nil: HTTP/1.1
}

// fetch is a request in flight.
type fetch struct {
	stream    uint32
	size, got int           // of the body
	headed    bool          // the response has status 200
	began     time.Duration // by the site's clock
	delay     time.Duration // at the member
}

// socket lets crypto/tls work in an event loop. After the handshake, Read
// returns only what the loop has put into received.
type socket struct {
	net.Conn // nil: crypto/tls calls only Read and Write
	fd       int
	polled   bool
	received []byte
}

func (s *socket) Read(p []byte) (int, error) {
	for !s.polled {
		n, err := syscall.Read(s.fd, p) // waits, see dial
		if n > 0 {
			return n, nil
		}
		if err != syscall.EINTR {
			return 0, errors.Join(io.ErrUnexpectedEOF, err)
		}
	}
	if len(s.received) == 0 {
		return 0, os.ErrDeadlineExceeded // after this error, TLS can go on
	}
	n := copy(p, s.received)
	s.received = s.received[n:]
	return n, nil
}

func (s *socket) Write(p []byte) (int, error) {
	if n, e := write(s.fd, p, 0); n < len(p) {
		return n, fmt.Errorf("cannot send (%d)", int(e))
	}
	return len(p), nil
}

// connect opens the connection, and waits for the handshake.
func (b *browser) connect() (err error) {
	if b.socket.fd, err = dial(b.to.Addr); err != nil {
		return err
	}
	b.conn = &b.socket
	if protocol := b.site.Protocol; protocol != plainHTTP {
		config := clientTLS(b.host)
		config.NextProtos, config.DynamicRecordSizingDisabled = []string{protocol}, true
		conn := tls.Client(&b.socket, config)
		if err := conn.Handshake(); err != nil {
			return fmt.Errorf("cannot shake hands: %w", err)
		}
		if got := conn.ConnectionState(); got.NegotiatedProtocol != protocol || got.CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
			return fmt.Errorf("TLS with %q and %s", got.NegotiatedProtocol, tls.CipherSuiteName(got.CipherSuite))
		}
		b.conn = conn
	}
	b.socket.polled = true
	if b.site.Protocol == secureHTTP2 {
		return b.greet()
	}
	return nil
}

// add appends a request to the site's output.
func (b *browser) add(path []byte, f fetch) {
	if b.h2 != nil {
		f.stream = b.addStream(path)
	} else {
		out := &b.site.out
		out.WriteString("GET ")
		out.Write(path)
		for _, text := range [...]string{" HTTP/1.1\r\nHost: ", b.host, "\r\n", b.site.fieldsText, "\r\n"} {
			out.WriteString(text)
		}
	}
	f.began = b.site.now()
	b.open = append(b.open, f)
	b.to.open++
}

// flush sends the site's output.
func (b *browser) flush() error {
	defer b.site.out.Reset()
	_, err := b.conn.Write(b.site.out.Bytes())
	return err
}

// receive takes what has arrived.
func (b *browser) receive() error {
	s := b.site
	n, e := read(b.socket.fd, s.raw)
	if again(e) {
		return nil
	}
	if n == 0 {
		return fmt.Errorf("a connection ended (%d) with %d requests in flight", int(e), len(b.open))
	}
	b.socket.received = s.raw[:n]
	in := append(s.clear[:0], b.rest...)
	for {
		n, err := b.conn.Read(in[len(in):cap(in)])
		in = in[:len(in)+n]
		if err == os.ErrDeadlineExceeded {
			break
		}
		if err != nil || len(in) == cap(in) {
			return fmt.Errorf("cannot read after %d bytes: %v", len(in), err)
		}
	}
	take := b.takeMessage
	if b.h2 != nil {
		take = b.takeFrames
	}
	rest, err := take(in)
	b.rest = append(b.rest[:0], rest...)
	return err
}

// takeMessage takes a part of a response of HTTP/1.1, and returns what it cannot use yet.
func (b *browser) takeMessage(in []byte) (rest []byte, err error) {
	if len(in) == 0 {
		return nil, nil
	}
	if len(b.open) == 0 {
		return nil, fmt.Errorf("bytes that no one asked for: %.40q", in)
	}
	f := &b.open[0]
	if !f.headed {
		head, body, ok := bytes.Cut(in, []byte("\r\n\r\n"))
		if !ok {
			return in, nil
		}
		if n, _ := strconv.Atoi(string(value(head, "content-length"))); !bytes.HasPrefix(head, []byte("HTTP/1.1 200 ")) || n != f.size {
			return nil, fmt.Errorf("not status 200 with %d bytes: %.120q", f.size, head)
		}
		f.headed, in = true, body
	}
	if err := b.takeBody(f, in); err != nil || f.got < f.size {
		return nil, err
	}
	return nil, b.finish(0)
}

func (b *browser) takeBody(f *fetch, in []byte) error {
	if !bytes.HasPrefix(b.site.body[f.got:f.size], in) {
		return fmt.Errorf("wrong bytes after %d of a response: %.40q", f.got, in)
	}
	f.got += len(in)
	return nil
}

// finish ends request i of those in flight.
func (b *browser) finish(i int) error {
	f := b.open[i]
	if !f.headed || f.got != f.size {
		return fmt.Errorf("a response ended after %d of %d bytes", f.got, f.size)
	}
	b.open = append(b.open[:i], b.open[i+1:]...)
	b.site.answered(b, f)
	return nil
}
