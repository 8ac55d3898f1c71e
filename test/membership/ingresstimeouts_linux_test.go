package membership

import (
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestIngressTimeouts: the annotations give more time than the configuration has, and limit the rate.
func TestIngressTimeouts(t *testing.T) {
	harness.LongOnly(t)
	r := startRoutes(t)
	if ok, why := r.j.ReloadAndWait(t, strings.Replace(r.conf, "  admin:", "  timeouts: {header: 1s, idle: 1s, connect: 100ms}\n  admin:", 1)); !ok {
		t.Fatal(why)
	}
	full, port := must(syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)), harness.FreePort(t) // it accepts one connection, and then drops the packets
	defer syscall.Close(full)
	syscall.SetsockoptInt(full, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) // connections of an earlier test can linger on the port
	if syscall.Bind(full, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}) != nil || syscall.Listen(full, 0) != nil {
		t.Fatal("cannot listen")
	}
	defer must(net.Dial("tcp", harness.Loopback(port))).Close()
	r.api.ServiceWithPorts("ns", "full", "http:80")
	r.api.Pods("ns", "full", "full", fmt.Sprint("http:", port), "full 127.0.0.1 ready")
	r.ingress("patient", "proxy-connect-timeout: '8'; proxy-send-timeout: '30'", "", "Prefix /full full", "Prefix / a")
	r.ingress("hasty", "limit-rps: '1'", "", "Prefix / a")
	r.settle()
	for host, want := range map[string]string{"patient": "HTTP/1.1 200", "hasty": "HTTP/1.1 408"} {
		conn := must(net.Dial("tcp", harness.Loopback(r.http)))
		defer conn.Close()
		fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: %s.test\r\nConnection: close\r\nContent-Length: 2\r\n\r\na", host)
		if time.Sleep(3 * time.Second); host == "patient" {
			fmt.Fprint(conn, "b")
		}
		if got, _ := io.ReadAll(conn); !strings.HasPrefix(string(got), want) {
			t.Errorf("a slow body for %s: %q", host, got)
		}
	}
	for sent := 0; !strings.HasPrefix(r.ask("hasty.test/"), "429"); sent++ {
		if sent > 100 {
			t.Fatal("limit-rps refuses nothing")
		}
	}
	began := time.Now()
	if got := r.ask("patient.test/full"); !strings.Contains(got, "connect_timeout") || time.Since(began) < 7*time.Second {
		t.Errorf("after %v: %q", time.Since(began), got)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
