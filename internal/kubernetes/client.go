// Package kubernetes is a small client for the API server of Kubernetes. It knows
// how to reach the server, how to authenticate and how to watch, and little about the objects. Of
// client-go it uses the reader of kubeconfigs and the settings of the transport.
//
// It starts no goroutine. Everything that the server sends is
// untrusted input, so each response has a size limit.
package kubernetes

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"k8s.io/client-go/rest"

	"jetway/internal/outbound"
	"jetway/internal/text"
)

const (
	connectTimeout = 5 * time.Second
	headerTimeout  = 15 * time.Second // until the server begins to respond
	pingAfter      = 15 * time.Second // without any data; a connection without a response to the ping is closed
	pingTimeout    = 10 * time.Second
	idleTimeout    = 10 * time.Second // a request that is ending can outlast Close

	retryAfterMax = 5 * time.Minute

	messageSizeMax = 64 << 10 // of a response with an error
	messageTextMax = 500      // what is kept of it
)

// Connector makes the Clients for one Access. It keeps the credentials that the program of a
// kubeconfig has printed. It is safe for concurrent use.
type Connector struct {
	Access Access

	renewed atomic.Pointer[Access] // nil: Access counts

	mu      sync.Mutex          // guards printed; held while the program runs
	printed *printedCredentials // nil: there are none
}

// Client sends requests to one API server. It is safe for concurrent use.
type Client struct {
	connector *Connector
	server    string
	tokenFile string              // read for each request, because tokens are renewed
	printed   *printedCredentials // nil: the credentials are not from a program
	transport *http.Transport
	http      *http.Client
}

// Renew takes the kubeconfig of a reload for the next connections, unless it names another server.
func (c *Connector) Renew(a Access) {
	if a.Server == c.Access.Server {
		c.renewed.Store(&a)
	}
}

// Connect returns a Client with the current credentials and certificates. Close it after use.
func (c *Connector) Connect(ctx context.Context) (*Client, error) {
	a, err := cmp.Or(c.renewed.Load(), &c.Access).InPod()
	if err != nil {
		return nil, err
	}
	cfg, tokenFile, err := a.restConfig()
	if err != nil {
		return nil, fmt.Errorf("the kubeconfig %w", err)
	}
	client := &Client{connector: c, server: strings.TrimSuffix(cfg.Host, "/"), tokenFile: tokenFile}
	if cfg.ExecProvider != nil {
		if client.printed, err = c.credentials(ctx, cfg); err != nil {
			return nil, fmt.Errorf("cannot get credentials for Kubernetes: %w", err)
		}
		client.printed.replaceProgram(cfg)
	}
	t, err := rest.TLSConfigFor(cfg)
	if err != nil {
		return nil, fmt.Errorf("cannot use the certificates for Kubernetes: %w", err)
	}
	client.transport = &http.Transport{
		Proxy: http.ProxyFromEnvironment, OnProxyConnectResponse: outbound.CheckTunnel,
		DialContext: outbound.Dial(connectTimeout), TLSClientConfig: t,
		TLSHandshakeTimeout: connectTimeout, ResponseHeaderTimeout: headerTimeout, IdleConnTimeout: idleTimeout,
		ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingTimeout},
	}
	if cfg.Proxy != nil {
		client.transport.Proxy = cfg.Proxy
	}
	if a.Dial != nil {
		client.transport.DialContext = a.Dial
	}
	client.http = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }} // another server must not get the token
	if client.http.Transport, err = rest.HTTPWrappersForConfig(cfg, client.transport); err != nil {
		return nil, fmt.Errorf("cannot use the kubeconfig: %w", err)
	}
	return client, nil
}

// Close closes the connections that are idle.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

// StatusError is a response that says why the API server refused a request.
type StatusError struct {
	Code       int
	Message    string
	retryAfter time.Duration
}

func (e *StatusError) Error() string {
	if e.Code == http.StatusUnauthorized {
		return "the Kubernetes API server does not accept the token or certificate of Jetway: it has expired or is invalid"
	}
	if e.Message == "" {
		return fmt.Sprintf("the Kubernetes API server responded with status %d", e.Code)
	}
	return e.Message
}

// IsRefused reports whether the API server has refused a request with this status.
func IsRefused(err error, code int) bool {
	refused, ok := errors.AsType[*StatusError](err)
	return ok && refused.Code == code
}

// RetryAfter returns how long the API server wants Jetway to wait after an error; 0: it did not say.
func RetryAfter(err error) time.Duration {
	if refused, ok := errors.AsType[*StatusError](err); ok {
		return refused.retryAfter
	}
	return 0
}

// Do sends a request and returns the body of the response. path can have a query.
// patch is a JSON merge patch, or the object of a POST; nil: none. The error is a *StatusError if the server
// refused the request.
func (c *Client) Do(ctx context.Context, method, path string, patch []byte) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.server+path, bytes.NewReader(patch))
	if err != nil {
		return nil, fmt.Errorf("cannot send a request to Kubernetes: %w", err)
	}
	req.Header.Set("Accept", "application/json")
	req.Header.Set("User-Agent", "jetway")
	if method == http.MethodPost {
		req.Header.Set("Content-Type", "application/json")
	} else if patch != nil {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	if c.tokenFile != "" {
		token, err := text.Read(c.tokenFile, text.SmallFile)
		if err != nil {
			return nil, fmt.Errorf("cannot read the token for Kubernetes: %w", err)
		}
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("cannot reach the Kubernetes API server: %w", StableError(err))
	}
	if resp.StatusCode/100 == 2 {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusUnauthorized {
		c.connector.forget(c.printed)
	}
	var status struct{ Message string }
	json.NewDecoder(io.LimitReader(resp.Body, messageSizeMax)).Decode(&status) // a proxy can send something else
	seconds, _ := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 31)
	return nil, &StatusError{resp.StatusCode, printable(status.Message), min(time.Duration(seconds)*time.Second, retryAfterMax)}
}

// StableError removes the changing parts of a network error, so that the same problem
// always has the same text.
func StableError(err error) error {
	if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err
	}
	var network *net.OpError
	if errors.As(err, &network) && network.Addr != nil {
		return fmt.Errorf("%s %s: %w", network.Op, network.Addr, network.Err)
	}
	return err
}

// printable shortens a message of the server and removes control characters.
func printable(s string) string {
	s = s[:min(len(s), messageTextMax)]
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) || r == unicode.ReplacementChar {
			return -1
		}
		return r
	}, s)
}
