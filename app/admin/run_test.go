package admin

import (
	"context"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestStopServesFirstRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		client, server := net.Pipe()
		s.listener = &oneConn{conn: server, closed: make(chan struct{})}
		ctx, stop := context.WithCancel(t.Context())
		go s.Run(ctx)
		synctest.Wait()
		stop()
		time.Sleep(firstRequestWait / 2)
		go io.WriteString(client, "GET /ping HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if response, _ := io.ReadAll(client); !strings.HasPrefix(string(response), "HTTP/1.1 ") {
			t.Errorf("the response is %q", response)
		}
		time.Sleep(stopTimeout)
	})
}

func TestStopLeavesSilentConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		_, server := net.Pipe()
		s.listener = &oneConn{conn: server, closed: make(chan struct{})}
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		err := s.Run(ctx)
		if end, _ := ctx.Deadline(); err != nil || time.Since(end) > 2*firstRequestWait {
			t.Errorf("the stop took %v: %v", time.Since(end), err)
		}
	})
}

// replaceDuringReload returns a server that was replaced a minute ago, while a reload waited for finish. The client's response is empty if it was cut off.
func replaceDuringReload(t *testing.T, ctx context.Context) (s *fixture, finish chan struct{}, response chan string) {
	s, finish, response = newFixture(t, Config{}), make(chan struct{}), make(chan string, 1)
	s.deps.Reload = func(Requester) error { <-finish; return nil }
	client, server := net.Pipe()
	s.listener = &oneConn{conn: &operatorConn{Conn: server, group: -1, leave: func() {}}, closed: make(chan struct{})}
	go s.Run(ctx)
	go func() {
		io.WriteString(client, "POST /api/v1/reload HTTP/1.1\r\nHost: localhost\r\n\r\n")
		text, _ := io.ReadAll(client)
		response <- string(text)
	}()
	synctest.Wait()
	s.StopAccepting()
	synctest.Sleep(time.Minute)
	return s, finish, response
}

func TestUpgradeLetsRequestsFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, finish, response := replaceDuringReload(t, t.Context())
		began := time.Now()
		time.AfterFunc(time.Minute, func() { close(finish) })
		if s.AwaitRequests(t.Context()); time.Since(began) < time.Minute {
			t.Errorf("it has waited only %v", time.Since(began))
		}
		if text := <-response; !strings.HasPrefix(text, "HTTP/1.1 200 ") {
			t.Errorf("the response is %q", text)
		}
	})
}

// TestReplacedProcessBeginsNoChange: the new process would not learn of all, and has the present files.
func TestReplacedProcessBeginsNoChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		token := s.token(t, "ann", "all")
		lateLevel, lateToken := heldBackAt(s.do, token, "/api/v1/log-level"), heldBackAt(s.do, token, "/api/v1/tokens")
		s.StopAccepting()
		for _, w := range []*httptest.ResponseRecorder{lateLevel(`{"level": "error"}`), lateToken(`{"name": "bob"}`), s.do(request("POST", "/api/v1/reload"))} {
			if w.Code != 503 || !strings.Contains(w.Body.String(), "being upgraded; try again") {
				t.Errorf("%d: %s", w.Code, w.Body)
			}
		}
		if w := s.do(request("GET", "/api/v1/tokens")); w.Code != 200 || strings.Contains(w.Body.String(), "bob") {
			t.Errorf("%d: %s", w.Code, w.Body)
		}
	})
}

// TestUpgradeRespondsAfterLastRequest: then the operator can remove a token, which only the new process learns.
func TestUpgradeRespondsAfterLastRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		s.deps.Upgrade = func(context.Context, UpgradeRequest) (UpgradeResult, error) {
			s.StopAccepting()
			return UpgradeResult{}, nil
		}
		client, server := net.Pipe()
		s.listener = &oneConn{conn: server, closed: make(chan struct{})}
		go s.Run(t.Context())
		synctest.Wait()
		r := request("POST", "/api/v1/upgrade")
		r.Body = io.NopCloser(strings.NewReader("{}"))
		if w := s.do(r); w.Code != 200 || !s.hasStopped() {
			t.Errorf("%d: %s", w.Code, w.Body)
		}
		if response, _ := io.ReadAll(client); len(response) > 0 {
			t.Errorf("the silent connection gets %q", response)
		}
		s.AwaitRequests(t.Context())
	})
}

func TestEndCutsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, end := context.WithCancel(t.Context())
		_, finish, response := replaceDuringReload(t, ctx)
		defer close(finish)
		began := time.Now()
		end()
		if text := <-response; text != "" || time.Since(began) != stopTimeout {
			t.Errorf("after %v: %q", time.Since(began), text)
		}
	})
}

// TestStopAwaitsOnlyChanges: requests that read go on until the end of the process, so they could keep it from stopping.
func TestStopAwaitsOnlyChanges(t *testing.T) {
	f := func(method, path string, want time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			s, began := newFixture(t, Config{}), time.Now()
			s.deps.Reload = func(Requester) error { time.Sleep(time.Minute); return nil }
			s.deps.LastReload = func() Reload { time.Sleep(time.Minute - time.Since(began)); return Reload{} }
			go s.do(request(method, path))
			synctest.Wait()
			if s.AwaitRequests(t.Context()); time.Since(began).Round(time.Second) != want {
				t.Errorf("it has waited %v for %s, want %v", time.Since(began), path, want)
			}
			time.Sleep(time.Minute)
		})
	}
	f("POST", "/api/v1/reload", time.Minute)
	f("GET", "/metrics", 0)
}

// TestStopServesConnectionOfLastMoment: on a busy machine, much time can pass between the kernel's accept and that of net/http.
func TestStopServesConnectionOfLastMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		client, server := net.Pipe()
		s.listener = &oneConn{conn: server, delay: 2 * firstRequestWait, closed: make(chan struct{})}
		go s.Run(t.Context())
		synctest.Wait()
		s.StopAccepting()
		go io.WriteString(client, "GET /ping HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if response, _ := io.ReadAll(client); !strings.HasPrefix(string(response), "HTTP/1.1 200 ") {
			t.Errorf("the response is %q", response)
		}
		<-s.stopped // net/http polls for the end of the connection
	})
}

// oneConn is a listener with one connection.
type oneConn struct {
	net.Listener
	conn   net.Conn
	delay  time.Duration // of its Accept
	closed chan struct{}
	once   sync.Once
}

func (l *oneConn) Accept() (net.Conn, error) {
	if c := l.conn; c != nil {
		l.conn = nil
		time.Sleep(l.delay)
		return c, nil
	}
	<-l.closed
	return nil, net.ErrClosed
}

func (l *oneConn) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}
