package proxy

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"jetway/balancer"
	"jetway/proxy/http1"
)

// This file replaces the member's address in a response by the one that the client has used.

// withClientOrigin returns a URL with the client's scheme, host and port if it has those of the member, and otherwise as it is.
func (a *attempt) withClientOrigin(url []byte) []byte {
	r := a.request
	if mapped := a.withOtherPublicPort(url); mapped != nil {
		return mapped
	}
	rest, ok := a.refersToMember(url)
	if !ok {
		return url
	}
	toHTTPS := len(url) > 8 && http1.EqualFold(url[:8], "https://") && (!a.endpoint.TLS || r.filters.NewHost() != nil && a.requestsAgain(rest))
	switch port := cmp.Or(r.config.HTTPSPort(r.decision.Cluster.Config.Listeners...), r.config.HTTPSPort()); {
	case r.clientUsesHTTPS():
		return slices.Concat([]byte("https://"), r.head.RawHost, rest)
	case toHTTPS && port != 0: // with http, the client would request the same URL again
		return append(r.appendHTTPSOrigin(nil, port), rest...)
	}
	return slices.Concat([]byte("http://"), r.head.RawHost, rest)
}

// withOtherPublicPort returns the URL for the client if it has the client's scheme, and another port of the member that is mapped to a
// public one; otherwise nil.
func (a *attempt) withOtherPublicPort(url []byte) []byte {
	r, m := a.request, a.endpoint.Upstream.Member()
	if len(m.Ports) == 0 || len(r.decision.Cluster.Config.Listeners) > 0 { // the other listener may not lead there
		return nil
	}
	origin, authority, rest := http1.SplitURL(url)
	host, port := splitPort(authority)
	clientHost, clientPort := splitPort(r.head.RawHost)
	secure, scheme := r.clientUsesHTTPS(), "http://"
	if secure {
		scheme = "https://"
	}
	isOwn := isMemberHost(m, bytes.Trim(host, "[]")) || http1.SameHost(host, r.head.Host) && !r.config.HasPublicPort(port, secure)
	isDirect := cmp.Or(clientPort, defaultPort(secure)) == portText(r.conn.publicPort()) // else the other ports may be out of reach
	if !isOwn || !isDirect || port == a.endpoint.Port() || !bytes.HasPrefix(origin, []byte(scheme)) {
		return nil
	}
	for _, p := range m.Ports {
		if public := portText(p.PublicPort); portText(p.MemberPort) == port && r.config.HasPublicPort(public, secure) {
			return slices.Concat([]byte(scheme), clientHost, []byte(strings.TrimSuffix(":"+public, ":"+defaultPort(secure))), rest)
		}
	}
	return nil
}

// refersToMember reports whether a URL refers to the member: by its address, or
// by the client's host name with the member's port or scheme. rest is the part
// after host and port.
//
// A URL without the member's port can be the application's own choice, such as a
// redirect to another host name or to plain HTTP. So it does not count if the
// client would then request the same URL again, for ever.
func (a *attempt) refersToMember(ref []byte) (rest []byte, own bool) {
	secure := false
	switch {
	case len(ref) > 8 && http1.EqualFold(ref[:8], "https://"):
		ref, secure = ref[8:], true
	case len(ref) > 7 && http1.EqualFold(ref[:7], "http://"):
		ref = ref[7:]
	case len(ref) > 2 && string(ref[:2]) == "//":
		ref, secure = ref[2:], a.endpoint.TLS
	default:
		return nil, false
	}
	end := bytes.IndexAny(ref, "/?#")
	if end < 0 {
		end = len(ref)
	}
	authority, rest := ref[:end], ref[end:]
	if bytes.IndexByte(authority, '@') >= 0 {
		return nil, false
	}
	host, port := splitPort(authority)
	if a.request.isRewrittenHost(host) && !a.isAtClient(host, port) && (!a.requestsAgain(rest) || a.mayRequestAgain(authority, secure)) {
		return rest, true
	}
	if name := bytes.Trim(host, "[]"); isMemberHost(a.endpoint.Upstream.Member(), name) && a.isMemberPort(name, port, secure, rest) {
		return rest, true
	}
	return rest, http1.SameHost(bytes.TrimSuffix(host, []byte(".")), a.request.head.Host) && a.hidesClientPort(port, secure, rest)
}

// isAtClient reports whether a URL with the host that a filter has given the member is for a program on the client's machine.
func (a *attempt) isAtClient(host []byte, port string) bool {
	_, given := splitPort([]byte(a.request.filters.NewHostHeader()))
	isOurs := slices.Contains([]string{"", "80", "443", given, portText(a.request.conn.publicPort())}, port) || a.request.config.HasPublicPort(port, true) || a.request.config.HasPublicPort(port, false)
	return isLoopback(bytes.Trim(host, "[]")) && given != "" && !isOurs && !a.isMemberPort(host, port, false, nil)
}

func isLoopback(host []byte) bool {
	addr, _ := netip.ParseAddr(string(host))
	return addr.IsLoopback() || http1.EqualFold(host, "localhost")
}

// mayRequestAgain reports whether the client can follow a redirect to the same page at the host that a filter has given the member.
// It can if its next request differs: it has a new cookie for the very URL that the member has got, or it uses HTTPS.
func (a *attempt) mayRequestAgain(authority []byte, secure bool) bool {
	r := a.request
	if secure && !r.clientUsesHTTPS() {
		return r.config.HTTPSPort() != 0
	}
	_, cookie := a.head.Field("set-cookie", 0)
	return (cookie >= 0 || a.head.Status/100 != 3) && secure == a.endpoint.TLS && http1.EqualFold(authority, r.filters.NewHostHeader())
}

// isMemberPort reports whether a URL with the member's host and this port leads to the member. Without a port it
// usually does. But with a loopback address, it can be for a program on the client's machine, as in OAuth.
func (a *attempt) isMemberPort(host []byte, port string, secure bool, rest []byte) bool {
	m := a.endpoint.Upstream.Member()
	has := func(port string) bool {
		return port == a.endpoint.Port() || port != "0" && (port == portText(m.HTTP) || port == portText(m.HTTPS))
	}
	if port != "" {
		return has(port)
	}
	return (!isLoopback(host) || has(defaultPort(secure))) && !a.requestsAgain(rest)
}

// hidesClientPort reports whether a URL with the client's host has the port or the scheme of the member, in place
// of the client's. No port is the same as the default port of the scheme.
func (a *attempt) hidesClientPort(port string, secure bool, rest []byte) bool {
	r, m := a.request, a.endpoint.Upstream.Member()
	_, clientPort := splitPort(r.head.RawHost)
	full := cmp.Or(port, defaultPort(secure))
	toHTTPS := secure && !r.clientUsesHTTPS()
	isOwnPort := full == a.endpoint.Port() || port == "" && m.Socket() != ""
	switch {
	case isOwnPort && (port != "" || secure == a.endpoint.TLS):
		return port != "" && !(toHTTPS && a.endpoint.TLS && r.config.HasPublicPort(port, true)) || !a.requestsAgain(rest)
	case full == portText(m.HTTP), full == portText(m.HTTPS):
		if full != "0" && !r.config.HasPublicPort(full, secure) && (port != "" || toHTTPS && r.config.HTTPSPort() != 0) {
			return true
		}
	}
	onlyScheme := port == clientPort || clientPort == "" && (full == defaultPort(secure) || port == defaultPort(r.clientUsesHTTPS()))
	return onlyScheme && secure == a.endpoint.TLS && secure != r.clientUsesHTTPS() && !a.requestsAgain(rest)
}

func defaultPort(secure bool) string {
	if secure {
		return "443"
	}
	return "80"
}

// requestsAgain reports whether the client has just requested this path and
// query. After a POST, a redirect to the same path is normal.
func (a *attempt) requestsAgain(rest []byte) bool {
	if m := string(a.request.head.Method); m != "GET" && m != "HEAD" {
		return false
	}
	rest, _, _ = bytes.Cut(rest, []byte("#"))
	if _, cookie := a.head.Field("set-cookie", 0); cookie < 0 && a.head.Status/100 == 3 { // below a prefix, only a certain loop counts
		rest = a.request.clientPath(rest, false)
	}
	return bytes.Equal(bytes.TrimPrefix(rest, []byte("/")), bytes.TrimPrefix(a.request.head.Target, []byte("/")))
}

// isMemberHost reports whether host is the member's address or DNS name.
func isMemberHost(m *balancer.Member, host []byte) bool {
	if ipv4, isMapped := strings.CutPrefix(m.Host, "::ffff:"); isMapped && string(host) == ipv4 {
		return true
	}
	return http1.SameHost(host, []byte(m.Host)) || http1.EqualFold(host, []byte(m.CertificateName()))
}

// splitPort removes ":port" from host and port.
func splitPort(authority []byte) (host []byte, port string) {
	i := bytes.LastIndexByte(authority, ':')
	if i < 0 || bytes.IndexByte(authority[i:], ']') >= 0 {
		return authority, ""
	}
	return authority[:i], string(authority[i+1:])
}

func portText(port uint16) string { return strconv.Itoa(int(port)) }

// withClientDomain returns a cookie without a Domain that the client would reject: the host that a filter has given the member, a parent
// of that, or with rewrite.cookies the member's own. With that key, it also adds Secure if only the client uses TLS.
func (a *attempt) withClientDomain(cookie []byte) []byte {
	r := a.request
	rewrites := r.decision.Cluster.Config.RewriteCookies
	if !rewrites && r.filters.NewHost() == nil {
		return cookie
	}
	parts, secure := bytes.Split(cookie, []byte(";")), false
	attributes := slices.DeleteFunc(parts[1:], func(part []byte) bool {
		name, value, _ := bytes.Cut(part, []byte("="))
		name, value = http1.Trim(name), bytes.TrimPrefix(http1.Trim(value), []byte("."))
		secure = secure || http1.EqualFold(name, "secure")
		return http1.EqualFold(name, "domain") &&
			(r.isRewrittenHost(value) || r.isOnlyAboveNewHost(value) || rewrites && isMemberHost(a.endpoint.Upstream.Member(), value))
	})
	cookie = bytes.Join(parts[:1+len(attributes)], []byte(";"))
	if rewrites && r.clientUsesHTTPS() && !a.endpoint.TLS && !secure {
		cookie = append(cookie, "; Secure"...)
	}
	return cookie
}

// isOnlyAboveNewHost reports whether a domain contains the host that a filter has given the member, but not the client's. Without
// rewrite.location, the new host can be the public one, which a proxy in front has replaced.
func (r *request) isOnlyAboveNewHost(domain []byte) bool {
	return r.decision.Cluster.Config.RewriteLocation && isInDomain(r.filters.NewHost(), domain) && !isInDomain(r.head.Host, domain)
}

// isInDomain reports whether a host is this domain or below it (RFC 6265, 5.1.3).
func isInDomain(host, domain []byte) bool {
	n := len(host) - len(domain)
	return len(domain) > 0 && n >= 0 && http1.EqualFold(host[n:], domain) && (n == 0 || host[n-1] == '.')
}
