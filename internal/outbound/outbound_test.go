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
			ours, theirs := net.Pipe()
			status := []int{503, 200}[min(dials, 1)]
			dials++
			go func() {
				for in := bufio.NewReader(theirs); ; fmt.Fprintf(theirs, "HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n", status) {
					if _, err := http.ReadRequest(in); err != nil {
						return
					}
				}
			}()
			return ours, nil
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
