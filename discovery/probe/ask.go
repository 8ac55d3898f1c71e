package probe

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/valyala/fasthttp"

	"jetway/balancer"
)

const (
	// bodySizeMax is how many bytes of a response body are searched.
	bodySizeMax = 64 << 10
	// headerSizeMax limits the response headers of gRPC; longer headers are a failure.
	headerSizeMax = 16 << 10
	// userAgent is the User-Agent of health checks.
	userAgent = "jetway-check"
	// restTimeout is how long a check waits for the rest of a response. Then it
	// ends, also if the member keeps the connection open.
	restTimeout = 100 * time.Millisecond
)

// probeAll is probe for a member with several ports. If requests may fail at another one than that of the check, it
// then also tries theirs.
func (p *Prober) probeAll(ctx context.Context, j *job, t *balancer.CheckTarget, sendRequest bool) (balancer.CheckResult, bool) {
	own, usual := *t, *t
	own.Endpoint = cmp.Or(t.Separate, t.Endpoint)
	usual.Endpoint, usual.Health.Type = cmp.Or(t.FailingEndpoint, t.Endpoint), balancer.CheckTCP
	r, ran := p.probe(ctx, j, &own, sendRequest && t.Separate == nil)
	if r.Err != nil && t.Separate != nil { // requests may still work, so health.fall applies
		r.Err, r.Refused = fmt.Errorf("port %s: %w", t.Separate.Port(), r.Err), false
	}
	if r.Err != nil || !ran || !sendRequest || usual.Endpoint == own.Endpoint {
		return r, ran
	}
	other, ran := p.probe(ctx, j, &usual, true)
	if other.Err == nil {
		other.Detail, other.SiteDrains = r.Detail, r.SiteDrains
	}
	return other, ran
}

// probe makes one check. It returns false if the check could not run because of
// a problem on this machine. If sendRequest is set, a check of type tcp or tls also
// sends a request and waits for any response.
func (p *Prober) probe(ctx context.Context, j *job, t *balancer.CheckTarget, sendRequest bool) (_ balancer.CheckResult, ran bool) {
	path := cmp.Or(t.Health.Path, "/")
	r, ran := p.probeWith(ctx, j, t, sendRequest, "HEAD "+path)
	// Some healthy servers hang up: Python's websockets on all but GET, and nginx with "return 444" on all that it
	// can parse. Only they get OPTIONS *, on which applications such as Next.js fail.
	for _, request := range [...]string{"GET " + path, "OPTIONS *"} {
		if !takesAnyResponse(t) || !sendRequest || !ran || r.Err == nil || r.NoResponse ||
			!r.HungUp && !t.Endpoint.TLS && !t.Endpoint.HTTP2 { // these send bytes before they hang up
			break
		}
		r, ran = p.probeWith(ctx, j, t, sendRequest, request)
		r.DropsRequests = request == "OPTIONS *"
	}
	return r, ran
}

// takesAnyResponse reports whether the operator has not said which response is good.
func takesAnyResponse(t *balancer.CheckTarget) bool {
	return t.Health.Type == balancer.CheckTCP || t.Health.Type == balancer.CheckTLS
}

// probeWith takes the method and target for a check that has no request of its own.
func (p *Prober) probeWith(ctx context.Context, j *job, t *balancer.CheckTarget, sendRequest bool, request string) (_ balancer.CheckResult, ran bool) {
	began, whole := time.Now(), ctx
	ctx, cancel := context.WithTimeout(ctx, t.Health.Timeout)
	defer cancel()
	conn, err := p.opts.Dial(ctx, t.Endpoint)
	if err != nil {
		if ctx.Err() == context.Canceled || isLocalProblem(err) {
			return balancer.CheckResult{}, false
		}
		return balancer.CheckResult{Err: shortError(err, t), NoResponse: true, RequestSent: sendRequest, Refused: errors.Is(err, syscall.ECONNREFUSED)}, true
	}
	defer conn.Close()
	if t.Patience > 0 && takesAnyResponse(t) {
		t = new(*t)
		t.Health.Timeout = t.Patience
	}
	ctx, cancel = context.WithDeadline(whole, began.Add(t.Health.Timeout))
	defer cancel()
	conn.SetDeadline(began.Add(t.Health.Timeout))
	h, watched := &t.Health, &watchedConn{Conn: conn}
	conn = watched
	sendRequest = sendRequest || h.Type == balancer.CheckHTTP || h.Type == balancer.CheckGRPC
	if h.Type == balancer.CheckTLS || t.Endpoint.TLS && sendRequest {
		c, err := p.handshake(ctx, conn, j, t.Endpoint, h.Host)
		if h.Type == balancer.CheckTCP && t.Endpoint.MemberTLS.HostAsSNI && refusesName(err) { // it may accept only the names that clients use
			return balancer.CheckResult{RequestSent: true, Detail: "responds", Took: time.Since(began)}, true
		} else if err != nil {
			return balancer.CheckResult{Err: shortError(err, t), NoResponse: timedOut(err),
				HungUp: !watched.hasData.Load(),
				Slow:   timedOut(err) && h.Type == balancer.CheckTCP, RequestSent: true}, true
		}
		conn = c
	}
	if sendRequest {
		conn = p.beginHTTP2(ctx, conn, t.Endpoint)
		defer conn.Close()
	}
	r := balancer.CheckResult{RequestSent: true, Detail: "TLS handshake"}
	switch {
	case h.Type == balancer.CheckHTTP:
		var status int
		status, err = p.checkHTTP(conn, t)
		r.Detail, r.SiteDrains = fmt.Sprintf("status %d", status), t.Endpoint.MemberTLS.Site && status == balancer.SiteDrains
	case h.Type == balancer.CheckGRPC:
		r.Detail, err = checkGRPC(conn, t)
	case sendRequest:
		r.Status, err = p.awaitAnyResponse(conn, t, request)
		r.Detail, r.Slow = "responds", timedOut(err)
	case h.Type == balancer.CheckTCP:
		r.Detail, r.RequestSent = "connected", false
	}
	if err != nil {
		r.Err, r.NoResponse, r.HungUp = shortError(err, t), timedOut(err), !watched.hasData.Load()
	}
	r.Took = time.Since(began)
	if sendRequest && !r.NoResponse {
		readRest(conn, t.Endpoint)
	}
	return r, true
}

// watchedConn notes whether the member has sent anything.
type watchedConn struct {
	net.Conn
	hasData atomic.Bool // HTTP/2 reads in a goroutine of its own
}

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.hasData.Store(true)
	}
	return n, err
}

// readRest reads the rest of a response, as far as it arrives soon. Otherwise the
// member would get a TCP reset, which some servers log as an error. With HTTP/2, there
// is none, and conn does not end with the response.
func readRest(conn net.Conn, e *balancer.Endpoint) {
	if e.HTTP2 {
		return
	}
	conn.SetReadDeadline(time.Now().Add(restTimeout))
	io.CopyN(io.Discard, conn, bodySizeMax)
}

// beginHTTP2 returns conn, or one for a request over HTTP/2 if the member speaks that.
func (p *Prober) beginHTTP2(ctx context.Context, conn net.Conn, e *balancer.Endpoint) net.Conn {
	if !e.HTTP2 {
		return conn
	}
	conn = p.opts.BeginHTTP2(conn, e)
	if deadline, ok := ctx.Deadline(); ok {
		conn.SetDeadline(deadline)
	}
	return conn
}

// handshake begins TLS for a request with this host; empty: the member's address.
func (p *Prober) handshake(ctx context.Context, conn net.Conn, j *job, e *balancer.Endpoint, host string) (net.Conn, error) {
	if j.tlsEndpoint != e {
		cfg, err := p.opts.TLS(e)
		if err != nil {
			return nil, err
		}
		j.tls, j.tlsEndpoint = cfg, e
	}
	cfg := j.tls
	if e.MemberTLS.HostAsSNI && host != "" {
		cfg = cfg.Clone()
		cfg.ServerName = host
	}
	c := tls.Client(conn, cfg)
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	return c, nil
}

// checkHTTP sends a GET request, and checks status and body of the response. It returns the status.
func (p *Prober) checkHTTP(conn net.Conn, t *balancer.CheckTarget) (int, error) {
	var req fasthttp.RequestHeader
	h := &t.Health
	req.SetMethod(fasthttp.MethodGet)
	req.SetRequestURI(h.Path)
	req.SetHost(t.Endpoint.Address)
	if strings.Contains(h.Host, ":") {
		req.SetHost("[" + h.Host + "]")
	} else if h.Host != "" {
		req.SetHost(h.Host)
	}
	req.SetUserAgent(userAgent)
	req.Set(fasthttp.HeaderAccept, "*/*")
	if h.ExpectedText != "" { // without the header, a member may compress
		req.Set(fasthttp.HeaderAcceptEncoding, "identity")
	}
	req.SetConnectionClose()
	w := bufio.NewWriter(conn)
	if err := req.Write(w); err != nil {
		return 0, err
	}
	if err := w.Flush(); err != nil {
		return 0, err
	}
	bodyMax := 0
	if h.ExpectedText != "" {
		bodyMax = bodySizeMax
	}
	status, body, err := p.opts.ReadResponse(conn, bodyMax)
	switch {
	case status != 0 && !isGoodStatus(status, h.ExpectedStatus):
		return 0, fmt.Errorf("unexpected status %d", status)
	case err != nil:
		return 0, err
	case !bytes.Contains(body, []byte(h.ExpectedText)):
		return 0, fmt.Errorf("the body of the response (status %d) does not contain %.60q", status, h.ExpectedText)
	}
	return status, nil
}

// checkGRPC calls the health service of a gRPC server. A response has a prefix of 5 bytes
// and one field, whose value is 1 if the server serves.
func checkGRPC(conn net.Conn, t *balancer.CheckTarget) (string, error) {
	var message []byte
	if name := t.Health.Service; name != "" { // field 1, with a length
		message = append(binary.AppendUvarint([]byte{1<<3 | 2}, uint64(len(name))), name...)
	}
	body := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
	_, err := io.WriteString(conn, "POST /grpc.health.v1.Health/Check HTTP/1.1\r\nHost: "+t.Endpoint.Address+
		"\r\nUser-Agent: "+userAgent+"\r\nContent-Type: application/grpc\r\nTE: trailers\r\nContent-Length: "+strconv.Itoa(len(body))+"\r\n\r\n"+string(body))
	if err != nil {
		return "", err
	}
	var resp fasthttp.Response
	if err := readResponse(conn, &resp); err != nil {
		return "", err
	}
	switch status := resp.Header.Peek("Grpc-Status"); {
	case string(status) == "5" && t.Health.Service != "": // NOT_FOUND
		return "", fmt.Errorf("it does not know the service %q", t.Health.Service)
	case len(status) > 0 && string(status) != "0":
		return "", fmt.Errorf("grpc.health.v1.Health/Check returned status %.20q", status)
	case len(resp.Body()) == 7 && string(resp.Body()[5:]) == "\x08\x01":
		return "serving", nil
	case resp.StatusCode() != fasthttp.StatusOK:
		return "", fmt.Errorf("unexpected status %d", resp.StatusCode())
	}
	return "", errors.New("it is not serving")
}

func readResponse(conn net.Conn, resp *fasthttp.Response) error {
	r := bufio.NewReaderSize(conn, headerSizeMax)
	if _, err := r.Peek(1); err != nil { // fasthttp would replace it by EOF
		return err
	}
	return resp.ReadLimitBody(r, bodySizeMax)
}

func isGoodStatus(status int, good []balancer.StatusRange) bool {
	if len(good) == 0 {
		return status >= 200 && status <= 399
	}
	for _, r := range good {
		if status >= r.Lo && status <= r.Hi {
			return true
		}
	}
	return false
}

// hostFor returns the Host of a request. Many applications for Node append the target to it, and crash if that
// gives no URL, as a * after a port or a bracket does.
func hostFor(request, address string) string {
	host, _, err := net.SplitHostPort(address)
	switch {
	case !strings.HasSuffix(request, "*"):
		return address
	case err != nil || strings.Contains(host, ":"):
		return "localhost"
	}
	return host
}

// awaitAnyResponse sends a request with this method and target. Any response is good if a client would get it.
func (p *Prober) awaitAnyResponse(conn net.Conn, t *balancer.CheckTarget, request string) (status int, err error) {
	_, err = fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: %s\r\nUser-Agent: %s\r\nAccept: */*\r\nConnection: close\r\n\r\n",
		request, hostFor(request, t.Endpoint.Address), userAgent)
	if err == nil {
		status, _, err = p.opts.ReadResponse(conn, 0)
	}
	return status, err
}

// shortError returns a short text for the usual network errors.
func shortError(err error, t *balancer.CheckTarget) error {
	const noApplicationProtocol tls.AlertError = 120 // RFC 7301, 3.2; the error itself has a private type of package tls
	var op *net.OpError
	switch {
	case errors.As(err, &op) && op.Err.Error() == noApplicationProtocol.Error() && t.Endpoint.HTTP2:
		return errors.New("the member does not offer HTTP/2; if it speaks only HTTP/1.1, remove member_protocol: h2")
	case timedOut(err):
		return fmt.Errorf("no response within %s", t.Health.Timeout)
	case errors.Is(err, syscall.ECONNREFUSED) && errors.Is(err, syscall.ENOENT):
		return errors.New("connection refused, because the socket does not exist")
	case errors.Is(err, syscall.ECONNREFUSED):
		return errors.New("connection refused")
	case errors.Is(err, syscall.ECONNRESET):
		return errors.New("connection reset")
	case errors.As(err, &op):
		return op.Err
	}
	return err
}

// refusesName reports whether the member has ended a handshake as servers do that have no certificate for its name.
func refusesName(err error) bool {
	const internalError, unrecognizedName tls.AlertError = 80, 112 // RFC 8446, 6; servers in Go send the former
	op, is := errors.AsType[*net.OpError](err)
	return is && op.Op == "remote error" && (op.Err.Error() == internalError.Error() || op.Err.Error() == unrecognizedName.Error())
}

func timedOut(err error) bool {
	var timeout interface{ Timeout() bool } // not net.Error: the errors of fasthttp have only this method
	return errors.As(err, &timeout) && timeout.Timeout() || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}

// isLocalProblem reports whether an error is a problem of this machine, not of
// the member.
func isLocalProblem(err error) bool {
	for _, e := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EADDRNOTAVAIL} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
