package proxy

import (
	"bytes"
	"cmp"
	"net"
	"time"

	"jetway/proxy/cache"
	"jetway/proxy/http1"
	"jetway/proxy/tcp"
)

// This file has what the proxy does for filters that keep responses, see filter.Cache.

const (
	// The cache has cacheBytes unless an operator sets its size, but at most cachePercent of the memory.
	cacheBytes, cachePercent = 256 << 20, 15
	// refreshesMax is how many requests run in the background at a time.
	refreshesMax = 256
)

// Cache returns the responses that are stored.
func (s *Server) Cache() *cache.Store { return s.cache }

func (s *Server) resizeCache(cfg *Config) {
	s.cache.Resize(cmp.Or(cfg.Limits.Cache, min(cacheBytes, s.memory.percent(cachePercent))))
}

// filterServe lets filters respond in place of a member. This can wait for the response to another request.
func (r *request) filterServe() fault {
	if !r.filters.HasServe() {
		return noFault
	}
	if r.reply = r.filters.RunServe(); r.filters.Refresh {
		r.repeatInBackground()
	}
	if r.reply == nil {
		r.conn.readClock()
	}
	return faultIf(r.reply != nil, filterReplied)
}

// isReplaced reports whether the client gets the reply of a filter in place of the member's response. The cookies of a 304
// still reach the client, and can begin a session.
func (a *attempt) isReplaced() bool {
	r, h := a.request, &a.head
	if !r.filters.HasServe() {
		return false
	}
	if r.goesElsewhere() {
		r.filters.LeaveCache()
		return false
	}
	if r.reply = r.filters.RunReplace(h); r.reply == nil {
		if r.filters.Refresh {
			r.repeatInBackground()
		}
		return false
	}
	if h.Status == 304 && setsCookie(h) {
		r.affinity.headerBuffer = r.affinity.headerBuffer[:0]
		sticky := r.affinity.update(a.endpoint, h)
		a.editCookies(sticky)
		own := *r.reply
		own.Head = append(bytes.Clone(own.Head), "Cache-Control: private\r\n"...)
		for _, f := range h.Fields {
			if !f.Drop && http1.EqualFold(f.Name, "set-cookie") {
				own.Head = append(own.Head, f.Line...)
			}
		}
		if r.reply = &own; sticky {
			own.Head = r.affinity.appendCookie(own.Head, a.endpoint, true)
		}
	}
	return true
}

// replaceFault returns filterReplied if no member has served the request, and a filter has a response for it.
func (r *request) replaceFault(f fault) fault {
	switch f {
	case noMember, connectFailed, connectTimeout, memberDisconnected, invalidResponse, responseTimeout, overShare:
		if r.filters.HasServe() {
			if reply := r.filters.RunReplace(nil); reply != nil {
				r.reply = reply
				return filterReplied
			}
		}
	}
	return f
}

// repeatInBackground sends the request once more, for a client that is like this one but reads nothing. It takes all
// steps again, but is in no bill and no log.
func (r *request) repeatInBackground() {
	s, c := r.server, r.conn
	r.filters.Refresh = false
	if s.refreshes.Add(1) > refreshesMax || s.draining.Load() {
		s.refreshes.Add(-1)
		return
	}
	nobody, end := net.Pipe()
	other := &clientConn{server: s, listener: c.listener, socket: silentConn{nobody}, stream: tcp.Conn{Conn: silentConn{nobody}}, shardKey: c.shardKey,
		tls: c.tls, addr: c.addr, addrText: c.addrText, sni: c.sni, cert: c.cert, tlsInFrontPort: c.tlsInFrontPort, fromSite: c.fromSite,
		in: tcp.Buffer{Pool: &s.headBuffers}, background: true}
	head := bytes.Clone(r.sentHead)
	go func() {
		stop := time.AfterFunc(backgroundTimeMax, func() { end.Close() })
		defer func() {
			s.logPanic("request in the background", recover())
			stop.Stop()
			other.discardMemberConn()
			other.in.Release()
			other.reduceMemoryTo(0)
			s.refreshes.Add(-1)
		}()
		other.serveExchange(s.activeConfig.Load(), head, noFault)
	}()
}

// backgroundTimeMax is how long a request in the background waits for a member.
const backgroundTimeMax = 5 * time.Minute

// silentConn is the connection of a client that sends nothing, and accepts everything.
type silentConn struct{ net.Conn }

func (silentConn) Write(b []byte) (int, error) { return len(b), nil }
