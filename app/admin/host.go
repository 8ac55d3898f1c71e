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
	select {
	case <-s.stopping: // the listeners can go on for a while
		w.Header().Set("Connection", "close")
		// After an upgrade, this process still follows the store, but it would not learn that a token has left its file.
		if who, known := s.identify(r); !changesNothing(r) || known && who.stored == nil {
			respondRefusal(w, order.Busy("Jetway is stopping; use another load balancer, or"))
			return
		}
	default:
	}
	s.http.Handler.ServeHTTP(w, r)
}

// isOnHost reports whether a request came through ServeHost.
func isOnHost(r *http.Request) bool { return r.Context().Value(onHostKey{}) != nil }

// letsEverybodyRead reports whether the sender of a request is a user of this machine, who may read what is harmless.
func (s *Server) letsEverybodyRead(r *http.Request) bool {
	return IsLoopbackAddress(s.cfg.Address) && !isOnHost(r)
}
