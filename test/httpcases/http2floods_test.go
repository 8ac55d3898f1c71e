package httpcases

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
	"jetway/test/harness/framed"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// flood attacks on a new connection until that ends. Each call of its result sends one
// more part.
type flood func(c *framed.HTTP2Client) (next func(id uint32) error)

// frames returns a flood of the same frame.
func frames(write func(f *http2.Framer, id uint32) error) flood {
	return func(c *framed.HTTP2Client) func(uint32) error {
		c.Get(1, host, "/")
		return func(id uint32) error { return write(c.Framer, id) }
	}
}

func floods() map[string]flood {
	request := []string{":method", "GET", ":scheme", "http", ":authority", host, ":path", "/"}
	return map[string]flood{
		// CVE-2023-44487
		"rapid reset": func(c *framed.HTTP2Client) func(uint32) error {
			return func(id uint32) error {
				c.Get(id, host, "/")
				return c.WriteRSTStream(id, http2.ErrCodeCancel)
			}
		},
		// CVE-2025-8671: the client makes a mistake, so that the server resets the stream
		"made you reset": func(c *framed.HTTP2Client) func(uint32) error {
			return func(id uint32) error {
				c.Get(id, host, "/")
				return c.WriteRawFrame(http2.FrameWindowUpdate, 0, id, make([]byte, 4))
			}
		},
		// CVE-2023-45288
		"continuation": func(c *framed.HTTP2Client) func(uint32) error {
			c.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x82}})
			field := hpack.AppendHuffmanString([]byte{0, 1, 'x', 0x80 | 100}, strings.Repeat("0", 160))
			return func(uint32) error { return c.WriteContinuation(1, false, field) }
		},
		// CVE-2026-49975: each byte is a header that was sent before, and the client reads
		// no response
		"references": func(c *framed.HTTP2Client) func(uint32) error {
			c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
			c.Request(1, true, append(request[:8:8], "cookie", strings.Repeat("a", 1000))...)
			return func(id uint32) error {
				block := append([]byte{0x82, 0x86, 0x84}, []byte(strings.Repeat("\xbe", 16000))...)
				return c.WriteBlock(id+2, true, block)
			}
		},
		"ping":          frames(func(f *http2.Framer, _ uint32) error { return f.WritePing(false, [8]byte{}) }),
		"settings":      frames(func(f *http2.Framer, _ uint32) error { return f.WriteSettings() }),
		"priority":      frames(func(f *http2.Framer, id uint32) error { return f.WritePriority(id, http2.PriorityParam{}) }),
		"window update": frames(func(f *http2.Framer, _ uint32) error { return f.WriteWindowUpdate(0, 1) }),
		"empty data": func(c *framed.HTTP2Client) func(uint32) error {
			c.Request(1, false, request...)
			return func(uint32) error { return c.WriteData(1, false, nil) }
		},
		"slow readers": func(c *framed.HTTP2Client) func(uint32) error {
			c.KeepWindows = true
			c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1})
			return func(id uint32) error {
				if id > 2*128 {
					time.Sleep(10 * time.Millisecond)
					return nil
				}
				return c.Get(id, host, "/large")
			}
		},
	}
}

// TestHTTP2UnreadUploads: clients upload to a member that reads nothing. Jetway closes their
// connections when memory is short, and other clients notice nothing.
func TestHTTP2UnreadUploads(t *testing.T) {
	harness.Thorough(t)
	s := startSite(t, func(c *harness.MemberConn, r *harness.Request) {
		if !strings.HasPrefix(r.Line, "POST ") {
			harness.Echo(c, r)
			return
		}
		<-t.Context().Done()
	}, "", harness.WithEnv("GOMEMLIMIT=64MiB"))
	normal := harness.StartLoad(t, "127.9.9.9", s.clear, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n", 2, 5*time.Millisecond)
	zeros, err := os.Open("/dev/zero")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for range 40 {
		protocols := new(http.Protocols)
		protocols.SetUnencryptedHTTP2(true)
		client := &http.Client{Transport: &http.Transport{Protocols: protocols}}
		for range 5 { // together, they use the window of the connection
			all.Go(func() {
				q, _ := http.NewRequestWithContext(ctx, "POST", "http://"+s.clear+"/", io.NopCloser(zeros))
				q.Host = host
				if r, err := client.Do(q); err == nil {
					r.Body.Close()
				}
			})
		}
	}
	harness.Eventually(t, "connections were closed", func() bool { return s.Metric("jetway_connections_shed_total") != "0" })
	normal.Reach(t, normal.Done.Load()+100)
	normal.StopGood(t, "normal client")
	stop()
	all.Wait()
}

// TestHTTP2Floods: a normal client notices none of the floods, and they need little memory.
// They run one after the other, and slowly enough to leave some processor time.
func TestHTTP2Floods(t *testing.T) {
	harness.Thorough(t)
	const attackers = 4
	checkMemory := harness.Large() // the race detector needs much more
	s := startSite(t, func(c *harness.MemberConn, r *harness.Request) {
		if strings.HasPrefix(r.Line, "GET /large ") {
			c.Send("HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n" + strings.Repeat("x", 1000000))
			return
		}
		harness.Echo(c, r)
	}, "")
	for name, attack := range floods() {
		t.Run(name, func(t *testing.T) {
			normal := harness.StartLoad(t, "127.9.9.9", s.clear, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n", 2, 5*time.Millisecond)
			normal.Reach(t, 50)
			memory := s.RSS()

			ctx, stop := context.WithCancel(t.Context())
			var all sync.WaitGroup
			var parts, ended atomic.Int64
			for range attackers {
				all.Go(func() {
					for ctx.Err() == nil {
						conn, err := net.Dial("tcp", s.clear)
						if err != nil {
							continue
						}
						c := framed.NewHTTP2Client(conn)
						end := context.AfterFunc(ctx, func() { conn.Close() })
						next := attack(c)
						for id := uint32(3); ctx.Err() == nil && next(id) == nil; id += 2 {
							if parts.Add(1)%50 == 0 {
								time.Sleep(5 * time.Millisecond)
							}
						}
						end()
						conn.Close()
						ended.Add(1)
					}
				})
			}
			harness.Eventually(t, "the flood has begun", func() bool { return parts.Load() > 1000 || name == "slow readers" && parts.Load() >= attackers*128 })
			if harness.Long() {
				time.Sleep(30 * time.Second)
			}
			normal.Reach(t, normal.Done.Load()+100)
			more := s.RSS() - memory
			stop()
			all.Wait()
			normal.StopGood(t, "normal client")
			text := fmt.Sprintf("%d parts on %d connections, %d MiB more memory", parts.Load(), ended.Load(), more>>20)
			if t.Log(text); checkMemory && more > 64<<20 {
				t.Error("too much memory: " + text)
			}
		})
	}
}
