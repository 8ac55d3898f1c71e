package http2

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	h2 "golang.org/x/net/http2"
)

// TestStalledStreams: bodies that nobody reads any more hold up no other, and their memory has a limit.
func TestStalledStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release, servers := make(chan struct{}), make(chan *Conn, 1)
		c := connect(t, func(s *Stream) {
			r, _ := http.ReadRequest(bufio.NewReader(s))
			io.CopyN(io.Discard, r.Body, 600<<10) // the window grows
			if r.URL.Path == "/stall" {
				<-release
				return
			}
			servers <- s.conn
			io.WriteString(s, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		})
		defer close(release)
		piece := make([]byte, 1<<20)
		for range 10 {
			s := c.Open(0)
			go func() {
				_, err := io.WriteString(s, "POST /stall HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1000000000\r\n\r\n")
				for err == nil {
					_, err = s.Write(piece)
				}
			}()
			defer s.Close()
			synctest.Wait()
		}
		ask(t, c, fmt.Sprintf("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n%s", 600<<10, strings.Repeat("x", 600<<10)))
		server := <-servers
		server.mu.Lock()
		defer server.mu.Unlock()
		if n := server.unread; n > windowsMax+10*streamWindow {
			t.Errorf("%d bytes are not read", n)
		}
	})
}

// TestWindowMax: with little memory, a fast client must wait for a slow member, instead of losing its connection.
func TestWindowMax(t *testing.T) {
	for most, want := range map[int]int{0: 8 * streamWindow, 1: streamWindow, 3 * streamWindow: 3 * streamWindow} {
		synctest.Test(t, func(t *testing.T) {
			sizes := make(chan int, 1)
			c := connect(t, func(s *Stream) {
				s.conn.mu.Lock()
				s.conn.config.WindowMax, s.window.left = most, 0 // as if a whole window had been read
				s.returnWindowLocked()
				sizes <- s.window.size
				s.conn.mu.Unlock()
			})
			s := c.Open(0)
			defer s.Close()
			io.WriteString(s, "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1000000000\r\n\r\n")
			if got := <-sizes; got != want {
				t.Errorf("with at most %d, the window has %d bytes, want %d", most, got, want)
			}
		})
	}
}

// TestCancels: a client may cancel any number of requests for which it has waited.
func TestCancels(t *testing.T) {
	for wait, flood := range map[time.Duration]bool{honestWait: false, honestWait / 2: true} {
		synctest.Test(t, func(t *testing.T) {
			c := startServer(t, func(s *Stream) { io.Copy(io.Discard, s) })
			var err error
			for first := uint32(1); first < 10*overheadMax && err == nil; first += 200 {
				receive(c, func(f *h2.Framer) {
					for id := first; id < first+200; id += 2 {
						writeGet(f, id)
					}
				})
				time.Sleep(wait)
				err = receive(c, func(f *h2.Framer) {
					for id := first; id < first+200; id += 2 {
						f.WriteRSTStream(id, h2.ErrCodeCancel)
					}
				})
				synctest.Wait()
			}
			if IsFlood(err) != flood || !flood && err != nil {
				t.Errorf("after %v: %v", wait, err)
			}
		})
	}
}
