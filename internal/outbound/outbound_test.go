package outbound

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// TestNameLeadsElsewhere: the former server keeps its connections open, and responds with 503.
func TestNameLeadsElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dials := 0
		client := http.Client{Transport: Watch(&http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			dials++
			return serverWith([]int{503, 200}[min(dials-1, 1)]), nil
		}})}
		defer client.CloseIdleConnections()
		for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(time.Second) {
			res, err := client.Get("http://service.test/")
			if err != nil || (res.StatusCode == 200) != (time.Since(began) >= leaveAfter) || dials > 2 {
				t.Fatalf("after %v and %d connections: %v, %v", time.Since(began), dials, res, err)
			}
			res.Body.Close()
		}
	})
}

// serverWith returns a connection to a server that responds to all with this status.
func serverWith(status int) net.Conn {
	ours, theirs := net.Pipe()
	go func() {
		for in := bufio.NewReader(theirs); ; fmt.Fprintf(theirs, "HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n", status) {
			if _, err := http.ReadRequest(in); err != nil {
				return
			}
		}
	}()
	return ours
}

// TestSlowConnectionServesNextRequest: behind a silent name server, each connection needs longer than a request waits.
func TestSlowConnectionServesNextRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := http.Client{Timeout: time.Second, Transport: Watch(&http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			select {
			case <-time.After(5 * time.Second):
				return serverWith(200), nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}})}
		defer client.CloseIdleConnections()
		if _, err := client.Get("http://service.test/"); err == nil {
			t.Fatal("the first request has a response")
		}
		time.Sleep(10 * time.Second)
		res, err := client.Get("http://service.test/")
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
	})
}
