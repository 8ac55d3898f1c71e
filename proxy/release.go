package proxy

// This file keeps the parts of a page on the version that has made it, see balancer.Table.VersionCookie.

func (r *request) readVersion() {
	cookie := r.table.VersionCookie(r.decision.Host)
	if cookie == "" {
		return
	}
	r.routing.WantsPage = r.head.WantsPage()
	for name, value := range r.head.Cookies() {
		if string(name) == cookie {
			r.routing.Version = value
		}
	}
}

// appendVersion appends the cookie to the headers of a page, unless the browser has it.
func (r *request) appendVersion(b []byte) []byte {
	name, value := r.decision.Version()
	if name == "" || value == string(r.routing.Version) {
		return b
	}
	b = append(append(append(append(b, "Set-Cookie: "...), name...), '='), value...)
	return append(b, "; Path=/; HttpOnly; SameSite=Lax\r\n"...)
}
