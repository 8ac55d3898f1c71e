package proxy

import (
	"bytes"

	"jetway/balancer/fair"
	"jetway/proxy/http1"
)

// noteUser says whose turn a request waits for among those of its tenant, and how urgent it is.
func (r *request) noteUser() {
	class, user := fair.Usual, r.filters.User()
	switch rule := r.routing.Rule; {
	case rule != nil && rule.Background, r.conn.background, asksForBackground(&r.head):
		class = fair.Background
	case user != nil:
		class = fair.Proved
	}
	r.decision.SetUser(user, class)
}

// notePath lets the long requests of a tenant be told from its others.
func (r *request) notePath() {
	if r.decision.NeedsPath() {
		r.decision.SetPath(r.server.meter.HashPath(r.head.Method, r.head.Path))
	}
}

// asksForBackground reports whether the client has given its request the lowest urgency (RFC 9218, 4.1).
func asksForBackground(h *http1.Request) bool {
	for value, next := h.Field("priority", 0); next >= 0; value, next = h.Field("priority", next) {
		for item := range bytes.SplitSeq(value, []byte(",")) {
			if item, _, _ = bytes.Cut(item, []byte(";")); string(http1.Trim(item)) == "u=7" {
				return true
			}
		}
	}
	return false
}
