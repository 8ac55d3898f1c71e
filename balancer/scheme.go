package balancer

import (
	"cmp"
	"fmt"
)

// Scheme is the protocol between Jetway and members.
type Scheme string

const (
	SchemeAuto  Scheme = "auto"  // the same as the client, or the other one if the member has only that; see PortFor
	SchemeSame  Scheme = "same"  // the same as the client
	SchemeHTTP  Scheme = "http"  // always plain HTTP; Jetway terminates TLS
	SchemeHTTPS Scheme = "https" // always TLS
)

// MemberProtocol is the HTTP version between Jetway and members.
type MemberProtocol string

const (
	MemberHTTP1 MemberProtocol = "http/1.1"
	MemberHTTP2 MemberProtocol = "h2" // with TLS by ALPN, otherwise immediately
)

// PortFor returns the port of a member for requests from a listener, and
// whether Jetway uses TLS there. The port is 0 if the member gets none of these
// requests. https says that at least one member of the cluster has an HTTPS
// port.
//
// With SchemeAuto, requests of HTTPS clients go to a plain HTTP port only if
// nothing suggests that members use TLS. So a member that announces only a
// plain port gets no requests that others receive encrypted.
func (c *ClusterConfig) PortFor(m *Member, l Listener, https bool) (port uint16, tls bool) {
	if m.Socket() != "" { // nobody can listen in
		return socketPort, c.MemberScheme == SchemeHTTPS || c.MemberScheme == SchemeSame && l.TLS
	}
	port, tls = m.mappedPort(l.PublicPort), l.TLS
	switch c.MemberScheme {
	case SchemeHTTP, SchemeHTTPS:
		if tls = c.MemberScheme == SchemeHTTPS; port == m.port(!tls) { // it is mapped to the port for the other scheme
			port = cmp.Or(m.port(tls), port)
		}
	case SchemeAuto:
		if port == 0 {
			port = cmp.Or(m.port(l.TLS), m.port(!l.TLS))
		}
		if port == m.HTTP || port == m.HTTPS { // other mapped ports use the client's scheme
			tls = port == m.HTTPS
		}
		if l.TLS && !tls && (https || c.MemberTLS != MemberTLS{}) {
			return m.HTTPS, true
		}
	}
	return cmp.Or(port, m.port(tls)), tls
}

func (m *Member) port(tls bool) uint16 {
	if tls {
		return m.HTTPS
	}
	return m.HTTP
}

// WhyNoPort says why PortFor returns no port, and what would help.
func (c *ClusterConfig) WhyNoPort(m *Member, l Listener) (reason, cure string) {
	switch {
	case m.HTTP == 0 && m.HTTPS == 0:
		return fmt.Sprintf("it has no port for requests on public port %d", l.PublicPort), "http or https"
	case m.HTTP == 0:
		return "it has no http port", "http, or member_scheme: auto"
	case c.MemberScheme != SchemeAuto:
		return "it has no https port", "https, or member_scheme: auto"
	case c.MemberTLS != MemberTLS{}:
		return "it has no https port, and member_tls is set", "https, or member_scheme: http"
	}
	return "it has no https port, but other members of its cluster have one", "https, or member_scheme: http"
}

// checkRank says how well a port of a member suits its health checks: best is one that gets the cluster's requests, and is not only mapped.
func checkRank(getsRequests bool, m *Member, port uint16) (rank uint8) {
	if rank = 1; getsRequests {
		rank += 2
	}
	if port == m.HTTP || port == m.HTTPS {
		rank++
	}
	return rank
}
