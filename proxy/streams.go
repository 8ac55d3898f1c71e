package proxy

import "jetway/proxy/http2"

// This file has what an attempt does only if the client or the member is an HTTP/2 stream.

// http2Stream returns the stream that this connection is; nil: it is none.
func (c *clientConn) http2Stream() *http2.Stream {
	s, _ := c.socket.(*http2.Stream)
	return s
}

// http2Stream returns the stream that this connection is; nil: it is none.
func (mc *memberConn) http2Stream() *http2.Stream {
	if !mc.isStream {
		return nil
	}
	return mc.Conn.Conn.(*http2.Stream)
}

// joinStreams passes on between two sides with HTTP/2 what their text cannot say.
func (a *attempt) joinStreams() {
	member, client := a.mc.http2Stream(), a.request.conn.http2Stream()
	if client != nil {
		client.PassOn(member)
	}
	if member == nil {
		return
	}
	member.PassOn(client)
	if a.request.conn.carrier != nil || a.request.takesAmounts() || a.request.head.Trailers && !a.request.head.HTTP10 {
		member.ExpectTrailers()
	}
}

// restoreLength gives a client with HTTP/2 the length of a response that arrives in chunks because trailers may
// follow. A gRPC call gets none, so that Jetway can end it early with a status.
func (a *attempt) restoreLength() {
	if r := a.request; a.mc.isStream && r.conn.carrier != nil && !r.grpc.is {
		if n := a.mc.http2Stream().Length(); n >= 0 {
			a.head.AddLength(n, a.lengthLine[:0])
		}
	}
}
