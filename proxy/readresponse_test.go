package proxy

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"jetway/test/harness"
)

func TestReadResponse(t *testing.T) {
	harness.Thorough(t)
	f := func(raw string, bodyMax int, want string) {
		t.Helper()
		for _, r := range []io.Reader{strings.NewReader(raw), iotest.OneByteReader(strings.NewReader(raw)), iotest.DataErrReader(strings.NewReader(raw))} {
			status, body, err := ReadResponse(r, bodyMax)
			if got := fmt.Sprintf("%d %s %v", status, body, err); !strings.HasPrefix(got, want) {
				t.Errorf("%.60q: got %q, want %q", raw, got, want)
			}
		}
	}
	const ok, chunked, hints = "HTTP/1.1 200 OK\r\n", "Transfer-Encoding: chunked\r\n\r\n", "HTTP/1.1 103 Early Hints\r\n\r\n"
	f("HTTP/1.1 204 No Content\r\n\r\n", 9, "204  <nil>")
	f("HTTP/1.1 200 OK\nX: a\n\nbody", 9, "200 body <nil>")
	f(ok+"Content-Length: 4\r\n\r\nbody", 2, "200 bo <nil>")
	f(ok+"Content-Length: 4\r\n\r\n", 0, "200  <nil>")
	f(ok+"Content-Length: 4\r\n\r\nbo", 9, "200  it closed the connection before the end")
	f(ok+chunked+"2\r\nbo\r\n2\r\ndy\r\n0\r\n\r\n", 9, "200 body <nil>")
	f(ok+chunked+"x\r\n", 9, "200  it sent an invalid response: a chunk")
	f(hints+"HTTP/1.1 503 Busy\r\n\r\n", 0, "503  <nil>")
	f(strings.Repeat(hints, interimResponsesMax+1)+ok+"\r\n", 0, "0  it sent no final response")
	f(ok+"X", 0, "0  it closed the connection without a response")
	f("", 0, "0  it closed the connection without a response")
	f(ok+"X: "+strings.Repeat("x", 200<<10), 0, "0  it sent an invalid response")
	f(ok+"Content-Length: x\r\n\r\n", 0, "0  it sent an invalid response")
	f("220 mail.test ESMTP\r\n", 0, "0  it sent an invalid response")
}
