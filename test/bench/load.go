//go:build linux

package main

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// How a client process uses TLS.
const (
	tlsFull   = "full"   // a new session with every request
	tlsResume = "resume" // a resumed session with every request
	tlsKeep   = "keep"   // open connections
)

// load is the task of a client process, which it reads from standard input.
type load struct {
	Target netip.AddrPort
	Host   string // "%d" is replaced by a number below Vary
	Path   string // like Host
	Vary   int
	// HostVary is the number of hosts. The requests use them in turn. 0: as
	// many as Vary.
	HostVary int
	Sticky   bool   // requests have the cookie that the proxy has set for them
	Learned  bool   // requests belong to sessions of the application, which the client starts first
	Upload   int    // bytes of the request's body
	Length   int    // bytes of the expected response body
	Encoding string // that the response must have; then its length is unknown
	Fields   string // more headers, each with CRLF
	Wrk      bool   // the client is wrk
	Conns    int
	Close    bool    // each request has its own connection
	Socket   bool    // upgraded connections that echo messages of Length bytes
	TLS      string  // "": without TLS
	Streams  int     // with HTTP/2: requests at a time on each connection; 0: HTTP/1.1
	HTTP3    bool    // in place of HTTP/2
	Rate     float64 // requests per second, even if responses are slow; 0: the next request follows each response
	Patient  bool    // connections may end between requests, because the proxy reloads
	Warm     time.Duration
	Measure  time.Duration

	Proxy     int // process whose CPU time is measured, with its children
	LoadCore  int
	ProxyCore int
}

// outcome has the results of a client process for the measured time.
type outcome struct {
	Round      int // number of the round, from 0
	Requests   int64
	Errors     int64
	FirstError string
	BodyBytes  int   // of a compressed response, with its chunks
	Reconnects int64 // connections that the proxy ended between requests, with or without notice
	Unanswered int64 // those that ended with a request in flight, which was sent again
	Usage      usage
	Latency    *latency // only at a fixed rate
}

// latency is in microseconds. It counts from the time when a request was due,
// even if no connection was free then.
type latency struct{ P50, P99, P999 float64 }

// requestsMax is how many different requests a client prepares.
const requestsMax = 1 << 14

// requests prepares the requests. The client sends them in turn.
func (l *load) requests() [][]byte {
	if l.Socket {
		return [][]byte{frame(l.Length)}
	}
	n := max(l.Vary, 1)
	// If there are too many, use a fixed sample in random order, so that the
	// CPU cannot predict the next one.
	random := rand.New(rand.NewPCG(1, 2))
	all := make([][]byte, min(n, requestsMax))
	for i := range all {
		at := i
		if n > requestsMax {
			at = random.IntN(n)
		}
		all[i] = l.request(at)
	}
	random.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
	return all
}

func (l *load) request(number int) []byte {
	return l.requestWith(number, "")
}

// requestWith returns a request with more headers, each with CRLF.
func (l *load) requestWith(number int, fields string) []byte {
	fill := func(s string) string { return strings.ReplaceAll(s, "%d", fmt.Sprint(number)) }
	host := fill(l.Host)
	if l.HostVary > 0 {
		host = strings.ReplaceAll(l.Host, "%d", fmt.Sprint(number%l.HostVary))
	}
	if fields += l.Fields; l.Encoding != "" {
		fields += "Accept-Encoding: " + l.Encoding + "\r\n"
	}
	method, more := "GET", fields
	if l.Learned {
		more += fmt.Sprintf("Cookie: sid=%08x\r\n", number)
	}
	if l.Upload > 0 {
		method, more = "POST", fields+fmt.Sprintf("Content-Type: application/octet-stream\r\nContent-Length: %d\r\n", l.Upload)
	}
	if l.Close {
		more += "Connection: close\r\n"
	}
	head := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: jetway-bench\r\nAccept: */*\r\n%s\r\n",
		method, fill(l.Path), host, more)
	return append([]byte(head), pattern(l.Upload)...)
}

// bind sends each request once and adds the cookie from the response. If the
// proxy sets none, it adds a cookie that the client has created.
func (l *load) bind(requests int) ([][]byte, error) {
	conn, err := l.connect()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(30 * time.Second))
	all, buf := make([][]byte, requests), make([]byte, 64<<10)
	for i := range all {
		if _, err := conn.Write(l.request(i)); err != nil {
			return nil, fmt.Errorf("cannot ask for a cookie: %w", err)
		}
		head, body, err := readHead(conn, buf)
		if err != nil {
			return nil, err
		}
		if err := l.judge(head); err != nil {
			return nil, err
		}
		cookie := fmt.Sprintf("SRV=client%d", i)
		if set, _, _ := strings.Cut(string(value(head, "set-cookie")), ";"); set != "" {
			cookie = set
		}
		if _, err := io.CopyN(io.Discard, conn, int64(l.Length-len(body))); err != nil {
			return nil, fmt.Errorf("an answer ended early: %w", err)
		}
		all[i] = l.requestWith(i, "Cookie: "+cookie+"\r\n")
	}
	return all, nil
}

// upgrade returns a WebSocket handshake.
func (l *load) upgrade() []byte {
	return fmt.Appendf(nil, "GET /ws HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n", l.Host)
}

// frame is a masked binary message of n bytes, at most 125.
func frame(n int) []byte {
	return append([]byte{0x82, 0x80 | byte(n), 0, 0, 0, 0}, pattern(n)...)
}

// judge checks the headers of a response.
func (l *load) judge(head []byte) error {
	if !bytes.HasPrefix(head, []byte("HTTP/1.1 200 ")) {
		return fmt.Errorf("unexpected answer: %.120q", head)
	}
	if l.Encoding != "" {
		if string(value(head, "content-encoding")) != l.Encoding {
			return fmt.Errorf("answer is not compressed with %s: %.300q", l.Encoding, head)
		}
		return nil
	}
	length, err := strconv.Atoi(string(value(head, "content-length")))
	if err != nil || length != l.Length {
		return fmt.Errorf("answer is not %d bytes: %.200q", l.Length, head)
	}
	return nil
}
