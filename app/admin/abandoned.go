package admin

import (
	"net/http"

	"jetway/app/order"
	"jetway/internal/loop"
)

// unlessAbandoned calls loop.CheckAbandoned before a change. Orders call it again after they have waited for others.
func (s *Server) unlessAbandoned(handle http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !changesNothing(r) {
			r = r.WithContext(loop.UntilReplaced(s.standstill.ForRequest(r.Context()), s.replaced))
		}
		if err := loop.CheckAbandoned(r.Context()); err != nil {
			respondRefusal(w, order.NotBegun(err))
			return
		}
		handle(w, r)
	}
}
