// Package outbound has what is common to the connections and requests that Jetway makes for itself, such as those to services of the operator.
package outbound

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"jetway/internal/pemfile"
)

// NewClient returns a client that follows no redirect, so that a request never goes to another server. caFile is empty
// for the system's CAs.
func NewClient(caFile string, timeout time.Duration, connections int) (*http.Client, error) {
	verify := &tls.Config{MinVersion: tls.VersionTLS12}
	if caFile != "" {
		roots, _, err := pemfile.ReadAuthorities(caFile)
		if err != nil {
			return nil, err
		}
		verify.RootCAs = roots
	}
	t := NewTransport(verify)
	t.MaxConnsPerHost, t.MaxIdleConnsPerHost, t.TLSHandshakeTimeout = connections, connections, timeout
	return &http.Client{Timeout: timeout, Transport: Watch(t), CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}, nil
}

// NewTransport returns a transport that uses the proxy of the environment. net/http goes on connecting after a request
// has ended, so that has limits of its own: otherwise each request to a silent server would leave a connection.
func NewTransport(verify *tls.Config) *http.Transport {
	return &http.Transport{Proxy: http.ProxyFromEnvironment, OnProxyConnectResponse: CheckTunnel, DialContext: Dial(10 * time.Second),
		TLSClientConfig: verify, TLSHandshakeTimeout: 30 * time.Second, IdleConnTimeout: time.Minute}
}

// Watch returns a transport that closes its idle connections when a request gets no response on one, and no other one has got
// any meanwhile. A failover or a firewall silences all connections at once, and net/http would wait for each in turn.
// It also does so now and then while the server fails, because its name may lead to another one by now.
// t must not use HTTP/2, whose one connection may never be idle.
func Watch(t *http.Transport) *Watched { return &Watched{Transport: t} }

// Watched is the result of Watch.
type Watched struct {
	*http.Transport
	responses atomic.Uint64
	failedAt  atomic.Int64 // of the first 5xx since it has closed its connections, in Unix nanoseconds; 0: there is none
}

// leaveAfter is how long a watched transport keeps its connections after a 5xx.
const leaveAfter = 5 * time.Second

// RoundTrip implements http.RoundTripper.
func (w *Watched) RoundTrip(r *http.Request) (*http.Response, error) {
	if at := w.failedAt.Load(); at != 0 && time.Since(time.Unix(0, at)) >= leaveAfter && w.failedAt.CompareAndSwap(at, 0) {
		w.CloseIdleConnections()
	}
	var hadConn atomic.Bool // without one, closing would only end the attempts to connect, which the next request can use
	before, trace := w.responses.Load(), &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { hadConn.Store(true) }}
	res, err := w.Transport.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	if err == nil {
		w.responses.Add(1)
		if res.StatusCode >= 500 {
			w.failedAt.CompareAndSwap(0, time.Now().UnixNano())
		}
	} else if hadConn.Load() && w.responses.Load() == before {
		w.CloseIdleConnections()
	}
	return res, err
}

// WithoutQuery removes the query, which can have a secret, from the URL in the error of a request.
func WithoutQuery(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		failed.URL, _, _ = strings.Cut(failed.URL, "?")
	}
	return err
}

// RetryAfter reads seconds or a date (RFC 9110, 10.2.3), and returns 0 if there is neither. A date counts by the clock
// of the server.
func RetryAfter(h http.Header, most time.Duration) time.Duration {
	if seconds, err := strconv.ParseUint(h.Get("Retry-After"), 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, most)
	}
	until, _ := http.ParseTime(h.Get("Retry-After")) // a wrong one is in the past
	now, err := http.ParseTime(h.Get("Date"))
	if err != nil {
		now = time.Now()
	}
	return min(max(until.Sub(now), 0), most)
}
