package proxy

import (
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/proxy/tcp"
)

// TestShortageIsLogged: the log names what this host lacks, a few times. The limit is that of the process, so the test is not parallel.
func TestShortageIsLogged(t *testing.T) {
	var log strings.Builder
	p := NewPools(zerolog.New(&log)).NewEndpointPool(&balancer.Endpoint{Address: startMember(t, func(net.Conn) {})}).(*endpointPool)
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	for range 2 * failureLogsMax {
		p.dialTCP(t.Context())
	}
	if strings.Count(log.String(), "too many open files") != failureLogsMax {
		t.Fatal(log.String())
	}
}

// crowdedListener has no descriptor for every second client.
type crowdedListener struct {
	net.Listener
	calls int
}

func (l *crowdedListener) Accept() (net.Conn, error) {
	switch l.calls++; {
	case l.calls > 4*failureLogsMax:
		return nil, net.ErrClosed
	case l.calls%2 == 0:
		return nil, os.NewSyscallError("accept4", syscall.EMFILE)
	}
	c, client := net.Pipe()
	client.Close()
	return c, nil
}

// TestAcceptErrorsAreLimited: a client that gets in between two errors does not cause one more message.
func TestAcceptErrorsAreLimited(t *testing.T) {
	var log strings.Builder
	s, err := New(Config{Listeners: []ListenerConfig{{Name: "http", Address: "127.0.0.1:0", PublicPort: 80}}}, newTestRouter(t, balancer.ClusterConfig{}), zerolog.New(zerolog.SyncWriter(&log)))
	if err != nil {
		t.Fatal(err)
	}
	s.memory.full.Store(true) // so that clients get no goroutine
	l := s.listeners[0]
	l.socket = tcp.Use("http", &crowdedListener{})
	l.run(s)
	if strings.Count(log.String(), "cannot accept") != failureLogsMax {
		t.Fatal(log.String())
	}
}
