package admin

import (
	"context"
	"net/http"

	"jetway/app/order"
)

type onHostKey struct{}

// ServeHost serves a request that a listener for clients has got over HTTPS, for Config.Host. Only a token counts there, or
// a login that was made there with one. Without it, a client gets the files of the dashboard, and learns that it must log in.
func (s *Server) ServeHost(w http.ResponseWriter, r *http.Request) {
	r = r.WithContext(context.WithValue(r.Context(), onHostKey{}, true))
	if s.hasStopped() { // the listeners can go on for a while
		w.Header().Set("Connection", "close")
		if !s.changesNothing(r) || s.mayBeOutdated(r) {
			respondRefusal(w, stoppingError())
			return
		}
	}
	s.http.Handler.ServeHTTP(w, r)
}

func (s *Server) hasStopped() bool {
	select {
	case <-s.stopping:
		return true
	default:
		return false
	}
}

func stoppingError() error { return order.Busy("Jetway is stopping; use another load balancer, or") }

// mayBeOutdated reports whether the token of a request can have ended unnoticed. After an upgrade, this process still follows
// the store, but it would not learn that a token has left its file.
func (s *Server) mayBeOutdated(r *http.Request) bool {
	if isOnSocket(r) || !s.hasStopped() {
		return false
	}
	who, known := s.identify(r)
	return known && who.stored == nil
}

// isOnHost reports whether a request came through ServeHost.
func isOnHost(r *http.Request) bool { return r.Context().Value(onHostKey{}) != nil }

// letsEverybodyRead reports whether the sender of a request is a user of this machine, who may read what is harmless.
func (s *Server) letsEverybodyRead(r *http.Request) bool {
	return IsLoopbackAddress(s.cfg.Address) && !isOnHost(r)
}
