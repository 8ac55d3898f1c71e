package admin

import (
	"net/http"
	"time"

	"jetway/app/order"
	"jetway/internal/loop"
)

const (
	backlogTime  = 5 * time.Second        // after a standstill, the requests that have waited in the kernel arrive within it
	noticeClosed = 250 * time.Millisecond // net/http needs a moment to notice that a client has left
)

// unlessAbandoned drops a change whose client has left while this process stood still. It would count as the newest order, and so
// undo what was ordered at a peer meanwhile. At other times, a client may close its half of the connection after the request.
func (s *Server) unlessAbandoned(handle http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !changesNothing(r) && s.standstill.EndedWithin(backlogTime) && !loop.Pause(r.Context(), noticeClosed) {
			respondRefusal(w, order.Busy("this process has stood still, and the client has closed its connection;"))
			return
		}
		handle(w, r)
	}
}
