package outbound

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"

	"jetway/internal/problem"
)

// proxyOp is how net/http marks the error of a connection to a proxy.
const proxyOp = "proxyconnect"

// CheckTunnel is for Transport.OnProxyConnectResponse. If a proxy refuses, the error of net/http is only a word such as
// "Forbidden", which seems to come from the server.
func CheckTunnel(_ context.Context, proxy *url.URL, _ *http.Request, res *http.Response) error {
	if res.StatusCode == http.StatusOK {
		return nil
	}
	return &net.OpError{Op: proxyOp, Net: "tcp", Err: fmt.Errorf("the proxy %s responded with %.60q", proxy.Host, res.Status)}
}

// IsOfProxy reports whether a request has failed because its proxy refuses it or cannot be reached.
func IsOfProxy(err error) bool {
	network, ok := errors.AsType[*net.OpError](err)
	return ok && network.Op == proxyOp
}

// CheckProxies returns an error if a variable names a proxy in a way that net/http misreads. It says nothing of that, and
// connects directly or to a wrong host. The error does not repeat the value, which can have a password.
func CheckProxies(getenv func(string) string) error {
	for _, name := range []string{"HTTPS_PROXY", "HTTP_PROXY"} {
		if getenv(name) == "" {
			name = strings.ToLower(name)
		}
		text := getenv(name)
		if text == "" {
			continue
		}
		if !strings.Contains(text, "://") {
			text = "http://" + text
		}
		if u, err := url.Parse(text); err != nil || u.Hostname() == "" || strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") {
			return problem.New(name+" is no URL", "one such as http://USER:PASSWORD@proxy:3128, with %23 for #, %25 for %, %2F for / and %3F for ? in the password")
		}
	}
	return nil
}
