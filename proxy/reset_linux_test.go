package proxy

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"jetway/balancer"
	"jetway/test/harness"
)

// TestResetDuringUpload: a response without a length is incomplete after a reset, also if a write of the request body has
// got the error.
func TestResetDuringUpload(t *testing.T) {
	t.Parallel()
	f := func(endsFirst bool) {
		t.Helper()
		wasReset := make(chan struct{})
		p := startProxy(t, nil, startMember(t, func(c net.Conn) {
			defer close(wasReset)
			http.ReadRequest(bufio.NewReader(c))
			io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\nhalf")
			if endsFirst {
				c.(*net.TCPConn).CloseWrite()
			}
			c.(*net.TCPConn).SetLinger(0)
			c.Close()
		}))
		c := dial(t, p.address)
		io.WriteString(c, "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 500000\r\n\r\n")
		<-wasReset
		io.WriteString(c, "body")
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		if body, err := io.ReadAll(res.Body); string(body) != "half" || (err == nil) != endsFirst {
			t.Fatalf("%q, %v", body, err)
		}
	}
	f(false)
	f(true)
}

// TestResetDuringUploadWithTLS is TestResetDuringUpload for a member that does not end TLS.
func TestResetDuringUploadWithTLS(t *testing.T) {
	t.Parallel()
	cert, wasReset := newTestCert(t, "m.test"), make(chan struct{})
	member := startMember(t, func(raw net.Conn) {
		defer close(wasReset)
		c := tls.Server(raw, &tls.Config{Certificates: []tls.Certificate{cert.Certificate}})
		http.ReadRequest(bufio.NewReader(c))
		io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\nhalf")
		raw.(*net.TCPConn).SetLinger(0)
		raw.Close()
	})
	p := startCluster(t, nil, balancer.ClusterConfig{MemberScheme: balancer.SchemeHTTPS, MemberTLS: balancer.MemberTLS{CAFile: cert.certFile, ServerName: "m.test"}},
		[]balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTPS: portOf(t, member), Weight: 1}})
	c := dial(t, p.address)
	io.WriteString(c, "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 500000\r\n\r\n")
	<-wasReset
	io.WriteString(c, "body")
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	if body, err := io.ReadAll(res.Body); string(body) != "half" || err == nil {
		t.Fatalf("%q, %v", body, err)
	}
}

// TestResetAfterEndOfTLS: a response without a length is complete if the member has ended TLS before the reset.
func TestResetAfterEndOfTLS(t *testing.T) {
	t.Parallel()
	cert, wasReset := newTestCert(t, "m.test"), make(chan struct{})
	member := startMember(t, func(raw net.Conn) {
		defer close(wasReset)
		c := tls.Server(raw, &tls.Config{Certificates: []tls.Certificate{cert.Certificate}})
		http.ReadRequest(bufio.NewReader(c))
		io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\nwhole")
		raw.(*net.TCPConn).SetLinger(0)
		c.Close()
	})
	p := startCluster(t, nil, balancer.ClusterConfig{MemberScheme: balancer.SchemeHTTPS, MemberTLS: balancer.MemberTLS{CAFile: cert.certFile, ServerName: "m.test"}},
		[]balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTPS: portOf(t, member), Weight: 1}})
	c := dial(t, p.address)
	io.WriteString(c, "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 500000\r\n\r\n")
	<-wasReset
	io.WriteString(c, "body")
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	if body, err := io.ReadAll(res.Body); string(body) != "whole" || err != nil {
		t.Fatalf("%q, %v", body, err)
	}
}

// TestCutResponseForHTTP10: only a reset tells such a client, or nginx in front, that a response without a length is incomplete.
func TestCutResponseForHTTP10(t *testing.T) {
	t.Parallel()
	for _, isCut := range []bool{true, false} {
		rest, goOn := strings.Repeat("x", 1<<20), make(chan struct{})
		p := startProxy(t, nil, startMember(t, func(c net.Conn) {
			defer c.Close()
			http.ReadRequest(bufio.NewReader(c))
			io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\nhalf")
			<-goOn
			io.WriteString(c, rest)
		}))
		c := dial(t, p.address)
		io.WriteString(c, "GET / HTTP/1.0\r\nHost: a.test\r\n\r\n")
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		if isCut {
			p.conns.closeIf(anyConn)
		}
		close(goOn)
		if body, err := io.ReadAll(res.Body); errors.Is(err, syscall.ECONNRESET) != isCut || !isCut && string(body) != "half"+rest {
			t.Errorf("cut: %t; %d bytes, %v", isCut, len(body), err)
		}
	}
}

// TestTunnelDeliversLastData: the member has closed, and the client still sends while it reads the rest.
func TestTunnelDeliversLastData(t *testing.T) {
	t.Parallel()
	const size = 400_000
	closed := make(chan struct{})
	member := startMember(t, func(c net.Conn) {
		defer close(closed)
		defer c.Close()
		http.ReadRequest(bufio.NewReader(c))
		io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"+strings.Repeat("x", size))
		c.(*net.TCPConn).SetLinger(10) // Close returns when Jetway has all
	})
	p := startCluster(t, nil, balancer.ClusterConfig{Upgrades: []string{"websocket"}},
		[]balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: portOf(t, member), Weight: 1}})
	c := dial(t, p.address)
	io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
	<-closed
	if _, err := c.Write(make([]byte, 16<<20)); err != nil { // more than the kernel keeps, so Jetway has tried to pass it on
		t.Fatal(err)
	}
	if all, _ := io.ReadAll(c); !strings.HasSuffix(string(all), strings.Repeat("x", size)) {
		t.Errorf("the client has got %d bytes", len(all))
	}
	harness.Eventually(t, "the tunnel ends although the client stays", func() bool { return p.InFlight() == 0 })
}
