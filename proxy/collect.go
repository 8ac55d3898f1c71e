package proxy

import (
	"time"

	"jetway/balancer"
	"jetway/internal/value"
	"jetway/proxy/filter"
	"jetway/proxy/tcp"
)

// collects reports whether the body has no length, and the members need one. gRPC calls are streams, so they stay as they are for
// members with HTTP/2.
func (r *request) collects() bool {
	c := r.decision.Cluster.Config
	return c.CollectBody != 0 && r.head.Chunked && !(r.grpc.is && c.MemberProtocol == balancer.MemberHTTP2)
}

// explainCollecting describes collectBody like a filter.
func (r *request) explainCollecting(f fault) []filter.Explained {
	if f != noFault || r.decision.Cluster == nil || !r.collects() {
		return nil
	}
	about := "replaces Transfer-Encoding by Content-Length when the body has arrived, and refuses more than " + value.FormatSize(r.decision.Cluster.Config.CollectBody)
	return []filter.Explained{{Key: "collect_body", About: about}}
}

// collectBody receives the whole body. From then on, the request looks as if it had come with a length.
func (x *exchange) collectBody() fault {
	r := &x.request
	c, limit := r.conn, r.decision.Cluster.Config.CollectBody
	if !r.collects() || r.dryRun {
		return noFault
	}
	x.response.sendContinue(&r.head)
	r.head.ExpectsContinue = false
	defer r.recordWait()
	defer c.setWaitingForClientSince(time.Time{})
	body, f := r.receiveBody(limit)
	if f != noFault {
		return f
	}
	r.head.SetLength(int64(len(body)))
	r.head.StartBody(&r.body)
	body = append(body, c.in.Unread()...) // the next request
	r.useLargeReadBuffer()
	r.collected = int64(cap(body))
	c.addMemory(r.collected)
	c.in.Replace(body)
	return noFault
}

// receiveBody returns the body if it has at most limit bytes, with room for what the client has sent after it. While memory is short,
// slow clients lose their connection first.
func (r *request) receiveBody(limit int64) ([]byte, fault) {
	var body []byte
	c := r.conn
	defer func() { c.addMemory(int64(-cap(body))) }()
	for progress := r.routedAt(); ; {
		piece := r.nextPiece(largeBufferSize)
		switch {
		case r.body.Received > limit, r.bodyTooLarge():
			return nil, bodyTooLarge
		case r.body.Invalid:
			return nil, badChunk
		case piece != nil:
			if !c.growCounted(&body, len(piece), int(limit)) {
				return nil, overloaded
			}
			body, progress = append(body, piece...), time.Time{}
			continue
		case r.body.Done:
			if !c.growCounted(&body, len(c.in.Unread()), 0) {
				return nil, overloaded
			}
			return body, noFault
		case progress.IsZero():
			progress = c.readClock()
		}
		c.setWaitingForBody(r.startedAt, int64(len(body)))
		by := r.waitUntil(progress, max(r.config.Timeouts.Idle, r.config.Timeouts.Header))
		c.stream.SetReadBy(by)
		switch err := c.fill(r.headBytes + largeBufferSize); {
		case err == nil:
		case c.closedBy() != noFault:
			return nil, c.closedBy()
		case tcp.TimedOut(err) && (by.IsZero() || time.Now().Before(by)): // another goroutine has woken this one
			c.stream.ReadInterrupted()
		default:
			return nil, c.readFault(err)
		}
	}
}

// growCounted makes room for n more bytes in a buffer whose capacity the connection counts, and up to limit for later ones. It reports
// false if memory is too short: many uploads can have been admitted while they were small.
func (c *clientConn) growCounted(buffer *[]byte, n, limit int) bool {
	old, s := *buffer, c.server
	if len(old)+n <= cap(old) {
		return true
	}
	size := max(len(old)+n, min(cap(old)+cap(old)/2, limit))
	if c.addMemory(int64(size)); s.memory.limit > 0 && s.clientMemory() > s.memory.percent(refusePercent) {
		c.addMemory(int64(-size))
		return false
	}
	*buffer = append(make([]byte, 0, size), old...)
	c.addMemory(int64(-cap(old)))
	return true
}
