package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"jetway/proxy/http1"
	"jetway/proxy/http2"
)

// grpcCall is what a gRPC request needs beyond HTTP. The zero value means that the
// request is none.
type grpcCall struct {
	is    bool
	endBy time.Time // when the client stops waiting; zero: it does not

	resetStatus int  // what the code means with which the member has reset the stream; 0: it has not
	endStatus   int  // with which the member has ended the call
	responds    bool // the response has messages, and ends with trailers
	messages    grpcMessages
}

// isGRPC reports whether a message has the content type of gRPC. grpc-web is plain HTTP.
func isGRPC(h *http1.Header) bool {
	const prefix = "application/grpc"
	t, _ := h.Field("content-type", 0)
	return len(t) >= len(prefix) && http1.EqualFold(t[:len(prefix)], prefix) && (len(t) == len(prefix) || t[len(prefix)] != '-')
}

// findGRPCCall finds out whether a request of an HTTP/2 client is a gRPC call. The time
// limit of the client is also that of the request.
func (x *exchange) findGRPCCall() {
	r := &x.request
	g := &r.grpc
	if g.is = isGRPC(&r.head.Header); !g.is {
		return
	}
	v, _ := r.head.Field("grpc-timeout", 0)
	if d, ok := parseGRPCTimeout(v); ok {
		g.endBy = r.startedAt.Add(d)
		if r.endBy.IsZero() || g.endBy.Before(r.endBy) {
			r.endBy = g.endBy // not for writes to the client: the status must follow the last message
		}
	}
}

// idleTimeout returns timeout, or timeouts.upgrade_idle for a gRPC call: it can be silent
// for long, like a WebSocket connection.
func (r *request) idleTimeout(timeout time.Duration) time.Duration {
	if r.grpc.is {
		return r.config.Timeouts.UpgradeIdle
	}
	return timeout
}

// timeoutPassed reports whether the client has stopped waiting.
func (g *grpcCall) timeoutPassed(now time.Time) bool {
	return !g.endBy.IsZero() && !now.Before(g.endBy)
}

// endedAtDeadline reports whether the member has ended the call with CANCELLED or DEADLINE_EXCEEDED after the client has stopped waiting.
func (g *grpcCall) endedAtDeadline() bool {
	return (g.endStatus == 1 || g.endStatus == 4) && g.timeoutPassed(time.Now())
}

// parseGRPCTimeout parses up to eight digits and a unit, such as 100m for 100
// milliseconds.
func parseGRPCTimeout(v []byte) (time.Duration, bool) {
	if len(v) < 2 || len(v) > 9 {
		return 0, false
	}
	n, ok := http1.ParseLength(v[:len(v)-1])
	unit := map[byte]time.Duration{'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond}[v[len(v)-1]]
	if !ok || unit == 0 || time.Duration(n) > (1<<62)/unit {
		return 0, false
	}
	return time.Duration(n) * unit, true
}

// appendGRPCRefusal appends the headers of an error response for a gRPC client. Its status is in
// them, and the status of HTTP is always 200.
func (r *request) appendGRPCRefusal(b []byte, f fault) []byte {
	return r.appendGRPCStatus(append(b, "HTTP/1.1 200 OK\r\nContent-Type: application/grpc\r\nContent-Length: 0\r\n"...), f)
}

// appendGRPCStatus appends the last headers or the trailers of a call that has failed, without the empty line.
func (r *request) appendGRPCStatus(b []byte, f fault) []byte {
	i := r.describe(f)
	if i.foreignText {
		i.text, i.code = url.PathEscape(cmp.Or(i.text, http.StatusText(i.status))), cmp.Or(i.code, strconv.Itoa(i.status)) // clients undo the escapes
	}
	if f == invalidBackend {
		i.status = http.StatusServiceUnavailable // the Gateway API wants UNAVAILABLE
	}
	b = fmt.Appendf(b, "Grpc-Status: %d\r\nGrpc-Message: %s (%s, request %s)\r\n", r.grpc.status(i.status), i.text, i.code, r.id())
	return http1.AppendField(b, "X-Request-Id", r.id())
}

// beginResponse looks at the final headers of the member.
func (g *grpcCall) beginResponse(h *http1.Response, chunked bool) {
	g.responds = g.is && chunked && h.Status == 200 && isGRPC(&h.Header)
	if g.is {
		text, _ := h.Field("grpc-status", 0)
		g.noteStatus(text)
	}
}

// statusForHealth returns the status of a response, but 503 if the member has refused a call with UNAVAILABLE. Such a member is never
// busy, so it would get most calls.
func (g *grpcCall) statusForHealth(h *http1.Response) int {
	if g.is {
		if text, _ := h.Field("grpc-status", 0); string(text) == "14" {
			return http.StatusServiceUnavailable
		}
	}
	return h.Status
}

// write forwards a piece of the response, of a call or of any other request.
func (g *grpcCall) write(w *response, piece []byte) fault {
	if g.responds {
		return g.messages.write(w, piece)
	}
	return w.write(piece)
}

// endGRPCResponse ends a response that has begun with the status for f, if it is that of a call. A reset
// would mean INTERNAL, which clients do not repeat.
func (r *request) endGRPCResponse(w *response, f fault) {
	if r.grpc.responds {
		w.endBy = time.Time{}
		w.out = append(r.appendGRPCStatus(append(w.takeBuffer(), "0\r\n"...), f), "\r\n"...)
		w.flush()
	}
}

// noteStatus notes the value of Grpc-Status, if there is one. It is in the trailers, or in the headers if there is no message.
func (g *grpcCall) noteStatus(text []byte) {
	if n, ok := http1.ParseLength(text); ok {
		g.endStatus = int(min(n, 1000))
	}
}

// failure returns the name of the status of a call that has ended with f, if OpenTelemetry counts it as an error of the server;
// empty: it does not.
func (g *grpcCall) failure(f fault) string {
	if !g.is {
		return ""
	}
	status := g.endStatus
	if f != noFault && g.timeoutPassed(time.Now()) {
		status = 4
	}
	return map[int]string{2: "UNKNOWN", 4: "DEADLINE_EXCEEDED", 12: "UNIMPLEMENTED", 13: "INTERNAL", 14: "UNAVAILABLE", 15: "DATA_LOSS"}[status]
}

// noteReset notes the status that a client would see if err is a reset of the member's stream.
func (g *grpcCall) noteReset(err error) {
	switch code, ok := errors.AsType[http2.Reset](err); {
	case !ok:
	case code == 0x7: // REFUSED_STREAM
		g.resetStatus = 14 // UNAVAILABLE
	case code == 0x8: // CANCEL
		g.resetStatus = 1 // CANCELLED
	case code == 0xb: // ENHANCE_YOUR_CALM
		g.resetStatus = 8 // RESOURCE_EXHAUSTED
	case code == 0xc: // INADEQUATE_SECURITY
		g.resetStatus = 7 // PERMISSION_DENIED
	default:
		g.resetStatus = 13 // INTERNAL
	}
}

// status returns the gRPC status for a status of HTTP, as gRPC clients would translate
// it.
func (g *grpcCall) status(status int) int {
	if g.timeoutPassed(time.Now()) { // whatever Jetway waited for
		return 4 // DEADLINE_EXCEEDED
	}
	if g.resetStatus != 0 && status == memberDisconnected.status() {
		return g.resetStatus
	}
	switch status {
	case http.StatusBadRequest:
		return 13 // INTERNAL
	case http.StatusUnauthorized:
		return 16 // UNAUTHENTICATED
	case http.StatusForbidden, http.StatusPaymentRequired:
		return 7 // PERMISSION_DENIED
	case http.StatusNotFound:
		return 12 // UNIMPLEMENTED
	case http.StatusRequestEntityTooLarge, http.StatusRequestHeaderFieldsTooLarge:
		return 8 // RESOURCE_EXHAUSTED
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return 14 // UNAVAILABLE
	}
	return 2 // UNKNOWN
}
