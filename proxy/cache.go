package proxy

import (
	"bytes"
	"cmp"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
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
	if !r.filters.HasServe() || r.isForeign() { // the responses here are from before its tenant was bound to other sites
		return noFault
	}
	if !r.Hold(2 * r.headBytes) { // for key and variant
		return overloaded
	}
	if r.reply = r.filters.RunServe(); r.filters.Refresh {
		r.repeatInBackground()
	}
	if r.reply == nil {
		r.recordWait()
	}
	if r.conn.left.Load() {
		return clientGone
	}
	return faultIf(r.reply != nil, filterReplied)
}

// WatchClient implements filter.Proxy.
func (r *request) WatchClient() (<-chan struct{}, func()) {
	left := make(chan struct{})
	r.watchWait(sync.OnceFunc(func() { close(left) }))
	return left, r.endWatch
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
	r.filters.SentAt = time.Unix(0, a.startedAt)
	if r.reply = r.filters.RunReplace(h); r.reply == nil {
		if r.filters.Refresh {
			r.repeatInBackground()
		}
		return false
	}
	if h.Status != 304 {
		r.counted.isHidden = h.Status >= 500
		return true
	}
	if a.confirmedBy = a.endpoint; setsCookie(h) {
		a.editCookies(r.affinity.update(a.endpoint, h))
		own := *r.reply
		own.Header = nil
		for _, f := range h.Fields {
			if !f.Drop && http1.EqualFold(f.Name, "set-cookie") {
				own.Header = append(own.Header, [2]string{"Set-Cookie", string(f.Value)})
			}
		}
		r.reply = &own
	}
	return true
}

// noteWrite removes the stored responses for the URLs that a request has changed: its own, and those on the same host that it or its
// response names, such as the page that shows the result (RFC 9111, 4.4). It does not matter whether this request has a cache.
func (a *attempt) noteWrite() {
	r := a.request
	target := a.forgetTarget()
	if target == nil {
		return
	}
	forget := func(named []byte) {
		if from, err := url.ParseRequestURI(string(target)); err == nil {
			if to, err := from.Parse(string(named)); err == nil && (to.Host == "" || http1.SameHost(r.head.Host, []byte(strings.TrimSuffix(to.Hostname(), ".")))) {
				r.forgetResponses([]byte(to.RequestURI()))
				// Package url escapes characters such as |, which browsers send as they are.
				if plain := asWritten(target, named); string(plain) != to.RequestURI() {
					r.forgetResponses(plain)
				}
			}
		}
	}
	if destination, next := r.head.Field("destination", 0); next >= 0 {
		forget(destination)
	}
	for _, f := range a.head.Fields {
		if !f.Drop && http1.IsLocation(f.Name) {
			forget(f.Value)
		}
	}
}

// forgetTarget removes the stored responses for the URL of a successful write, and returns its path and query; nil: it is none.
func (a *attempt) forgetTarget() []byte {
	r := a.request
	if r.head.IsSafe() || a.head.Status >= 400 {
		return nil
	}
	path := r.routing.Path
	if r.routing.Owner != "" {
		path = r.routing.SentPath
	}
	target := slices.Concat(path, r.head.Target[len(r.head.Path):])
	r.forgetResponses(target)
	return target
}

// asWritten returns the path and query that a URL names in a request for target, with each character as it is.
func asWritten(target, named []byte) []byte {
	named, _, _ = bytes.Cut(named, []byte("#"))
	if before, rest, ok := bytes.Cut(named, []byte("//")); ok && !bytes.ContainsAny(before, "/?") {
		named = append([]byte("/"), bytes.TrimPrefix(rest[bytes.IndexAny(append(slices.Clip(rest), '/'), "/?"):], []byte("/"))...)
	}
	switch path, _, _ := bytes.Cut(target, []byte("?")); {
	case len(named) == 0 || named[0] == '?':
		return slices.Concat(path, named)
	case named[0] != '/':
		return slices.Concat(path[:bytes.LastIndexByte(path, '/')+1], named)
	}
	return named
}

// forgetResponses removes the stored responses for a path and query at the host of the request.
func (r *request) forgetResponses(target []byte) {
	path, _, _ := bytes.Cut(target, []byte("?"))
	h, store := r.decision.Host, r.server.cache
	if r.added == nil || r.added.As != "" { // an added host has all its paths
		h = r.table.HostFor(&r.routing, r.routedPath(path))
	}
	if h == nil || !h.OfService.Caches {
		return
	}
	store.NoteWrite(r.decision.Tenant.Name(), r.head.Host, "", target)
	if r.routing.Proven != "" { // a reader without a credential can have no tenant
		store.NoteWrite(nil, r.head.Host, "", target)
	}
	if len(r.decision.Tenant.Name()) == 0 { // a reader can have proved one
		store.NoteWrite([]byte(cache.AnyTenant), r.head.Host, "", target)
	}
	if r.routing.Owner != "" {
		store.NoteWrite(r.decision.Tenant.Name(), r.routing.Host, "", slices.Concat(r.routedPath(path), target[len(path):]))
	}
	if h.OfService.SharesPaths {
		store.NoteWrite(nil, nil, h.Pattern, target)
	}
}

// replaceFault returns filterReplied if no member has served the request, and a filter has a response for it.
func (r *request) replaceFault(f fault) fault {
	switch f {
	case noMember, connectFailed, connectTimeout, memberDisconnected, invalidResponse, responseTimeout, overShare:
		if r.filters.HasServe() {
			if reply := r.filters.RunReplace(nil); reply != nil {
				r.reply, r.counted.isHidden = reply, f != overShare
				return filterReplied
			}
		}
	}
	return f
}

// repeatInBackground sends the request once more, for a client that is like this one but reads nothing. It takes all
// steps again, but is in no limit, no bill and no log.
func (r *request) repeatInBackground() {
	s, c := r.server, r.conn
	r.filters.Refresh = false
	if s.refreshes.Add(1) > refreshesMax || s.draining.Load() || r.wouldLeave() {
		s.refreshes.Add(-1)
		return
	}
	nobody, end := net.Pipe()
	other := &clientConn{server: s, listener: c.listener, socket: silentConn{nobody}, stream: tcp.Conn{Conn: silentConn{nobody}}, shardKey: c.shardKey,
		tls: c.tls, addr: c.addr, addrText: c.addrText, sni: c.sni, cert: c.cert, shown: c.shown, tlsInFrontPort: c.tlsInFrontPort, fromSite: c.fromSite,
		in: tcp.Buffer{Pool: &s.headBuffers}, background: true, consent: r.filters.GivenConsent()}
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
		other.serveExchange(head, noFault)
	}()
}

// backgroundTimeMax is how long a request in the background waits for a member.
const backgroundTimeMax = 5 * time.Minute

// silentConn is the connection of a client that sends nothing, and accepts everything.
type silentConn struct{ net.Conn }

func (silentConn) Write(b []byte) (int, error) { return len(b), nil }
