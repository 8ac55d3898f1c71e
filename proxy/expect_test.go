package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"

	"jetway/test/harness"
)

// TestExpect: the member decides whether the client sends its body. If it ignores the header, the client sends it later.
func TestExpect(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	p := startProxy(t, nil, startMember(t, func(c net.Conn) {
		q, err := http.ReadRequest(bufio.NewReader(c))
		if err != nil || q.Header.Get("Expect") != "100-continue" {
			return
		}
		switch q.URL.Path {
		case "/refuse":
			io.WriteString(c, "HTTP/1.1 401 No\r\nContent-Length: 0\r\n\r\n")
			return
		case "/accept":
			io.WriteString(c, "HTTP/1.1 100 Continue\r\n\r\n")
		}
		body, _ := io.ReadAll(q.Body)
		io.WriteString(c, "HTTP/1.1 200 "+string(body)+"\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
	}))
	for path, want := range map[string]string{"/refuse": "401 No", "/accept": "100 Continue, 200 hello", "/ignore": "100 Continue, 200 hello"} {
		c := dial(t, p.address)
		io.WriteString(c, "PUT "+path+" HTTP/1.1\r\nHost: a.test\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n")
		got := ""
		for in := bufio.NewReader(c); ; io.WriteString(c, "hello") {
			r, err := http.ReadResponse(in, nil)
			if err != nil {
				t.Fatal(path, got, err)
			}
			if got += r.Status; r.StatusCode != 100 {
				break
			}
			got += ", "
		}
		if got != want {
			t.Errorf("%s: %s, want %s", path, got, want)
		}
	}
}

func TestExpectWithEmptyBody(t *testing.T) {
	t.Parallel()
	p := startProxy(t, nil, startMember(t, func(c net.Conn) {
		if _, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
			io.WriteString(c, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
		}
	}))
	c := dial(t, p.address)
	io.WriteString(c, "PUT / HTTP/1.1\r\nHost: a.test\r\nExpect: 100-continue\r\nContent-Length: 0\r\n\r\n")
	in := bufio.NewReader(c)
	for _, want := range []int{100, 204} {
		if r, err := http.ReadResponse(in, nil); err != nil || r.StatusCode != want {
			t.Fatalf("got %v, %v, want %d", r, err, want)
		}
	}
	io.WriteString(c, "PUT / HTTP/1.1\r\nHost: unknown.invalid\r\nExpect: 100-continue\r\nContent-Length: 0\r\n\r\n")
	if r, err := http.ReadResponse(in, nil); err != nil || r.StatusCode != 404 || !r.Close {
		t.Errorf("a refusal without a 100 must close the connection: %v, %v", r, err)
	}
}
