package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/spf13/cobra"
)

// TestBehindBrokenProxy: a command says what is known if a proxy drops the response, sends its own page, or falls silent.
func TestBehindBrokenProxy(t *testing.T) {
	f := func(method, response, want string) {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			go func() {
				defer far.Close()
				if http.ReadRequest(bufio.NewReader(far)); response != "" {
					io.WriteString(far, response)
					io.Copy(io.Discard, far)
				}
			}()
			defer near.Close()
			cl, c := client{baseURL: "http://lb.test"}, &cobra.Command{}
			cl.http.Transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return near, nil }}
			var err error
			if c.SetContext(t.Context()); method == "GET" {
				err = cl.followEvents(c, "/", outputJSON)
			} else {
				_, _, err = cl.request(t.Context(), method, "/", nil)
			}
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%v, want %q", err, want)
			}
		})
	}
	f("POST", "", "may have taken effect")
	f("GET", "HTTP/1.1 502 Bad Gateway\r\nContent-Length: 6\r\n\r\n<html>", "bad gateway (status 502) from another server")
	f("GET", "HTTP/1.1 200 OK\r\n\r\n: here\n", "nothing has come")
}
