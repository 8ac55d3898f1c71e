package proxy

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"jetway/proxy/http1"
	"jetway/proxy/tcp"
)

// This file passes the requests for admin.host to the admin API, within this process. They meet no tenant, filter or cache.

const (
	// adminBodyTime is how long the body of such a request may take.
	adminBodyTime = time.Minute
	// adminBufferMax is the longest response that gets a length.
	adminBufferMax = 64 << 10
)

// UseAdminHandler sets what serves balancer.Config.AdminHost. Call it before Listen.
func (s *Server) UseAdminHandler(h http.HandlerFunc) { s.adminHandler = h }

// findAdminHost ends the steps for a request to the admin API.
func (x *exchange) findAdminHost() fault {
	r := &x.request
	if !r.table.IsAdminHost(r.head.Host) {
		return noFault
	}
	st, proto := r.conn.listener.state.Load(), r.forwarding.Proto
	switch _, hasNoToken := r.head.Field("authorization", 0); {
	case st.OnlyAdded || r.conn.fromSite:
		return unknownHost
	case r.conn.misdirected(st, r.head.Host):
		return misdirected
	case r.head.Path[0] != '/':
		return badPath
	case r.clientUsesHTTPS() && (len(proto) == 0 || http1.EqualFold(proto, "https")):
		return forAdmin
	case hasNoToken < 0 && r.redirects(st.RedirectPort): // a program that sends its token in the clear must notice this
		return redirected
	}
	return httpsRequired
}

// adminCall is the body of a request to the admin API, and the writer of its response.
type adminCall struct {
	x      *exchange
	cancel func() // ends the context of the request
	header http.Header
	status int
	body   []byte // not yet sent
	fault  fault
}

// serveAdmin is the rest of serve for such a request.
func (x *exchange) serveAdmin() (keep bool) {
	r, w := &x.request, &x.response
	target, err := url.ParseRequestURI(string(r.head.Target))
	if err != nil || r.server.adminHandler == nil {
		return x.fail(badPath)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	a := &adminCall{x: x, cancel: cancel, header: http.Header{}}
	req := &http.Request{Method: string(r.head.Method), URL: target, RequestURI: string(r.head.Target), Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Host: string(r.head.RawHost), Header: http.Header{}, RemoteAddr: r.forwarding.Client.String(), Body: io.NopCloser(a), ContentLength: r.head.ContentLength}
	for _, f := range r.head.Fields {
		if !f.Drop {
			req.Header.Add(string(f.Name), string(f.Value))
		}
	}
	w.endBy = time.Time{} // the API has its own limits of time
	func() {
		defer r.watch.stop(r.conn, nil)
		a.watchClient()
		r.server.adminHandler(a, req.WithContext(ctx))
	}()
	if a.fault == noFault {
		a.send(true)
	}
	if a.fault != noFault {
		return x.fail(a.fault)
	}
	r.conn.setWaitingForClientSince(r.conn.recentTime)
	r.conn.lingerOnClose = w.closesConn
	return !w.closesConn
}

// watchClient begins to wait for the client to leave, if the body is complete.
func (a *adminCall) watchClient() {
	if r := &a.x.request; r.body.Done && r.watch.ended == nil {
		r.watchClient(a.cancel)
	}
}

// Read implements io.Reader. The client is not asked for its body before the API has accepted its token.
func (a *adminCall) Read(b []byte) (int, error) {
	r := &a.x.request
	c, by := r.conn, r.startedAt.Add(adminBodyTime)
	for len(b) > 0 && !r.body.Done && a.fault == noFault {
		if piece := r.nextPiece(len(b)); piece != nil {
			return copy(b, piece), nil
		} else if r.body.Done {
			break
		} else if r.body.Invalid {
			a.fault = badChunk
			break
		}
		a.x.response.sendContinue(&r.head)
		c.setWaitingForBody(r.startedAt, r.body.Received)
		c.stream.SetReadBy(by)
		err := c.fill(r.headBytes + largeBufferSize)
		c.setWaitingForClientSince(time.Time{})
		switch {
		case err == nil:
		case c.closedBy() != noFault:
			a.fault = c.closedBy()
		case tcp.TimedOut(err) && time.Now().Before(by): // another goroutine has woken this one
			c.stream.ReadInterrupted()
		default:
			a.fault = c.readFault(err)
		}
	}
	if a.fault != noFault {
		return 0, io.ErrUnexpectedEOF
	} else if !r.body.Done {
		return 0, nil
	}
	a.watchClient()
	return 0, io.EOF
}

// Header implements http.ResponseWriter.
func (a *adminCall) Header() http.Header { return a.header }

// WriteHeader implements http.ResponseWriter.
func (a *adminCall) WriteHeader(status int) {
	if a.status == 0 {
		a.status = status
	}
}

// Write implements http.ResponseWriter.
func (a *adminCall) Write(b []byte) (int, error) {
	for piece := range slices.Chunk(b, adminBufferMax) {
		if len(a.body)+len(piece) > adminBufferMax {
			a.send(false)
		}
		if a.fault != noFault {
			return 0, io.ErrClosedPipe
		}
		a.body = append(a.body, piece...)
	}
	return len(b), nil
}

// FlushError is for http.ResponseController.
func (a *adminCall) FlushError() error {
	if a.send(false); a.fault != noFault {
		return io.ErrClosedPipe
	}
	return nil
}

// send sends what the API has written. isAll says that no more follows.
func (a *adminCall) send(isAll bool) {
	r, w := &a.x.request, &a.x.response
	if a.fault != noFault {
		return
	}
	a.WriteHeader(http.StatusOK)
	r.conn.readClock()
	sendsBody := hasBody(a.status) && string(r.head.Method) != http.MethodHead
	if w.takeBuffer(); !w.started {
		a.writeHead(isAll, sendsBody)
	}
	for piece := range slices.Chunk(a.body, bufferSize-32) { // with its framing, a chunk fits into the buffer
		if sendsBody && a.fault == noFault {
			a.fault = w.write(piece)
		}
	}
	if isAll && w.chunked {
		w.out = append(w.out, "0\r\n\r\n"...)
	}
	if a.body = a.body[:0]; a.fault == noFault {
		a.fault = w.flush()
	}
	r.conn.setWaitingForClientSince(time.Time{})
}

func (a *adminCall) writeHead(isAll, sendsBody bool) {
	r, w := &a.x.request, &a.x.response
	for isAll && !r.body.Done && r.nextPiece(bufferSize) != nil {
		// skip the part of the body that has arrived
	}
	w.status, w.started, r.phase = a.status, true, phaseResponse
	w.closesConn = !r.body.Done || r.isLast() || r.head.HTTP10 || a.header.Get("Connection") == "close"
	if a.header.Del("Connection"); w.closesConn {
		a.header.Set("Connection", "close")
	}
	switch {
	case a.header.Get("Content-Length") != "":
	case isAll && hasBody(a.status):
		a.header.Set("Content-Length", strconv.Itoa(len(a.body)))
	case sendsBody && !r.head.HTTP10:
		a.header.Set("Transfer-Encoding", "chunked")
		w.chunked = true
	}
	head := bytes.NewBuffer(r.appendStatus(w.out, a.status))
	a.header.Write(head) // it replaces line breaks, and a buffer returns no error
	w.out = append(head.Bytes(), "\r\n"...)
}
