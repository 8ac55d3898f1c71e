package outbound

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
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
