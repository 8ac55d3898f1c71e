package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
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
