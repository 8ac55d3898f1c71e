package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/proxy/cache"
	"jetway/test/harness"
)

// live is a site whose member sends a beginning, and the rest when finish is called.
type live struct {
	*site
	fetches atomic.Int32
	rest    chan bool
}

// startLive takes the keys of the cache, and the two parts of the response to the nth request.
func startLive(t *testing.T, keys string, parts func(n int32, w http.ResponseWriter, r *http.Request) (begin, rest string)) *live {
	l := &live{rest: make(chan bool)}
	l.site = start(t, plan{services: `app: {hosts: [app.test], cache: {wait: 1h, ` + keys + `}, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=600")
		begin, rest := parts(l.fetches.Add(1), w, r)
		io.WriteString(w, begin)
		w.(http.Flusher).Flush()
		select {
		case <-l.rest:
		case <-r.Context().Done():
		}
		if rest == "fail" {
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, rest)
	}})
	return l
}

// viewer has read the first bytes of its response.
type viewer struct {
	client
	*http.Response
	begin []byte
}

func (l *live) join(request string) *viewer {
	l.t.Helper()
	v := &viewer{client: l.dial(), begin: make([]byte, len("begin"))}
	v.send(request)
	v.Response = must(http.ReadResponse(v.in, nil))
	must(io.ReadFull(v.Body, v.begin))
	return v
}

func (l *live) wantBody(v *viewer, want string) {
	l.t.Helper()
	rest, err := io.ReadAll(v.Body)
	got := string(v.begin) + string(rest)
	if err != nil {
		got += " and no end"
	}
	if got != want {
		l.t.Errorf("%.40q (%d bytes, %v), want %.40q (%d bytes)", got, len(got), err, want, len(want))
	}
}

// wantEnd checks how many requests the member has got, and that all memory comes back.
func (l *live) wantEnd(fetches int32) {
	l.t.Helper()
	l.awaitIdle()
	l.Cache().Purge(cache.Purge{})
	if n, bytes := l.fetches.Load(), l.Cache().Stats().Bytes; n != fetches || bytes != 0 {
		l.t.Errorf("%d fetches, want %d; %d bytes are left", n, fetches, bytes)
	}
}

// TestArrivingResponseIsShared: the others get it from the same fetch, whatever the first client does.
func TestArrivingResponseIsShared(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("0123456789abcde\n", 7<<16) // more than the kernel takes for a client that does not read
	for _, first := range []string{"reads", "stalls", "leaves"} {
		for _, hasLength := range []bool{false, true} {
			t.Run(fmt.Sprint(first, hasLength), func(t *testing.T) {
				t.Parallel()
				l := startLive(t, "", func(n int32, w http.ResponseWriter, _ *http.Request) (_, _ string) {
					if hasLength {
						w.Header().Set("Content-Length", fmt.Sprint(len("begin1")+len(long)))
					}
					return fmt.Sprint("begin", n), long
				})
				one, two, three := l.join("GET /"), l.join("GET /"), l.join("GET /\nUser-Agent: Another/1.0")
				if status := two.Header.Get("Cache-Status"); !strings.Contains(status, "collapsed") || two.ContentLength != one.ContentLength {
					t.Errorf("%s, length %d", status, two.ContentLength)
				}
				if three.TCPConn.Close(); first == "leaves" {
					one.TCPConn.Close()
				}
				harness.Eventually(t, "Jetway sees a client leave", func() bool { return l.InFlight() == 2 })
				if close(l.rest); first == "reads" {
					l.wantBody(one, "begin1"+long)
				}
				l.wantBody(two, "begin1"+long)
				if r := two.ask("GET /"); !strings.Contains(r.Header.Get("Cache-Status"), hit) {
					t.Error(r.Header)
				}
				if l.Cache().Purge(cache.Purge{}); first == "stalls" {
					l.wantBody(one, "begin1"+long)
				}
				l.wantEnd(1)
			})
		}
	}
}

// TestArrivingResponseEndsEarly: the second client gets the rest from a member, and never a mix of two responses.
func TestArrivingResponseEndsEarly(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 100<<10)
	f := func(name, wantFirst, wantSecond string, parts func(n int32, w http.ResponseWriter, r *http.Request) (_, _ string)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := startLive(t, "max_body: 64KiB", parts)
			one, two := l.join("GET /\nCookie: sid=ann-12345678"), l.join("GET /\nCookie: sid=bob-12345678")
			if n := l.fetches.Load(); n != 1 {
				t.Errorf("%d fetches at first", n)
			}
			close(l.rest)
			l.wantBody(one, wantFirst)
			l.wantBody(two, wantSecond)
			l.wantEnd(2)
		})
	}
	of := func(n int32, texts ...string) string { return texts[n-1] }
	f("too large", "begin"+long, "begin"+long, func(int32, http.ResponseWriter, *http.Request) (_, _ string) { return "begin", long })
	f("member fails", "begin and no end", "begin, end", func(n int32, _ http.ResponseWriter, _ *http.Request) (_, _ string) {
		return "begin", of(n, "fail", ", end")
	})
	f("cookie", "begin sid=ann-12345678", "begin sid=bob-12345678", func(_ int32, _ http.ResponseWriter, r *http.Request) (_, _ string) {
		cookie := r.Header.Get("Cookie")
		return "begin " + cookie[:10], cookie[10:]
	})
	f("other bytes", "begin1 and no end", "begin1 and no end", func(n int32, _ http.ResponseWriter, _ *http.Request) (_, _ string) {
		return fmt.Sprint("begin", n), of(n, "fail", "end")
	})
	f("shorter", "begin1 and no end", "begin1 and no end", func(n int32, _ http.ResponseWriter, _ *http.Request) (_, _ string) {
		return of(n, "begin1", "begin"), of(n, "fail", "")
	})
	f("other status", "begin and no end", "begin and no end", func(n int32, w http.ResponseWriter, _ *http.Request) (_, _ string) {
		w.WriteHeader([]int{200, 404}[n-1])
		return "begin", of(n, "fail", "end")
	})
}

// TestArrivingResponseIsNotForAll: these clients get their own at once.
func TestArrivingResponseIsNotForAll(t *testing.T) {
	t.Parallel()
	f := func(name, second, header, value string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := startLive(t, "ttl: 1h", func(n int32, w http.ResponseWriter, r *http.Request) (_, _ string) {
				w.Header().Set(header, value)
				if name == "ID" {
					return fmt.Sprint("begin", r.Header.Get("X-Request-Id")), ""
				}
				return fmt.Sprint("begin", r.UserAgent()), ""
			})
			one := l.join("GET /\nUser-Agent: Browser/1.0\nAccept-Encoding: gzip")
			if name == "purged" {
				l.Cache().Purge(cache.Purge{})
			}
			two := l.join("GET /\nAccept-Encoding: gzip\nUser-Agent: Browser/" + second)
			if n := l.fetches.Load(); n != 2 {
				t.Errorf("%d fetches", n)
			}
			one.TCPConn.Close()
			two.TCPConn.Close()
			l.wantEnd(2) // no fetch goes on without a client
		})
	}
	f("repeats", "2.0", "X-A", "b")
	f("ID", "1.0", "X-A", "b")
	f("purged", "1.0", "X-A", "b")
	f("range", "1.0\nRange: bytes=0-9", "X-A", "b")
	f("varies", "1.0\nDNT: 1", "Vary", "DNT")
	f("credential", "1.0\nCookie: a=b", "Cache-Control", "max-age=600")
	f("compressed", "1.0", "Content-Encoding", "gzip")
	f("may never end", "1.0", "Cache-Control", "public")
}
