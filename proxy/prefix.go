package proxy

import (
	"bytes"
	"slices"
	"strings"

	"jetway/proxy/http1"
	"jetway/tenant"
)

// This file translates the paths in headers if the member has other ones than the client: because a filter has replaced a prefix,
// or the own host of a tenant has added one. Only those are translated that belong to the application.

// hasOtherURLs reports whether the member knows its pages by other paths or another host than the client does.
func (r *request) hasOtherURLs() bool {
	_, _, replaced := r.filters.Prefixes()
	return (replaced || r.filters.NewHost() != nil || r.ownPath() != "") && !r.goesElsewhere()
}

// editURLs changes the URLs in the headers of a response to those that the client uses. It begins with the header at from, which is
// 0 for those of the member.
func (a *attempt) editURLs(from int) {
	r := a.request
	all := from == 0 && r.hasOtherURLs()
	for i := from; i < len(a.head.Fields); i++ {
		if f := &a.head.Fields[i]; !f.Drop && (all || http1.IsLocation(f.Name)) {
			r.affinity.headerBuffer = f.SetValue(r.affinity.headerBuffer, http1.URLsInResponse(f.Name).Replace(f.Value, a.clientURL))
		}
	}
}

// clientURL returns a URL of the member as the client must have it.
func (a *attempt) clientURL(url []byte) []byte {
	r := a.request
	rewrites := r.decision.Cluster.Config.RewriteLocation
	if rewrites {
		url = a.withClientOrigin(url)
	}
	if origin, path, ok := r.splitOwnURL(url); ok && (rewrites || origin == nil) && r.hasOtherURLs() && isServedScheme(origin) {
		return slices.Concat(origin, r.clientPath(path, false))
	}
	return url
}

// withClientPath returns a cookie with the Path that the client must have. Browsers accept a __Host- cookie only for "/".
func (r *request) withClientPath(cookie []byte) []byte {
	const forHost = "__host-"
	if !r.hasOtherURLs() || len(cookie) > len(forHost) && http1.EqualFold(cookie[:len(forHost)], forHost) {
		return cookie
	}
	for out := []byte(nil); ; { // of several, browsers take the last
		begin, end := http1.CookiePath(cookie)
		if begin < 0 {
			return append(out, cookie...)
		}
		path := cookie[begin:end]
		if len(path) > 0 && path[0] == '/' {
			path = r.clientPath(path, true)
		}
		out, cookie = append(append(out, cookie[:begin]...), path...), cookie[end:]
	}
}

// splitOwnURL returns the parts of a URL before and from its path. ok is false if it has no absolute path, or leads to another host
// or to a port that neither Jetway nor the proxy in front has.
func (r *request) splitOwnURL(url []byte) (origin, path []byte, ok bool) {
	origin, authority, path := http1.SplitURL(url)
	if origin == nil {
		return nil, path, len(path) > 0 && path[0] == '/'
	}
	host, port := splitPort(authority)
	_, clientPort := splitPort(r.head.RawHost)
	_, frontPort := splitPort(r.forwarding.Host)
	secure := len(origin) > 6 && http1.EqualFold(origin[:6], "https:")
	isOwnPort := port == "" || port == clientPort || port == frontPort || port == string(r.forwarding.Port) ||
		port == defaultPort(secure) || r.config.HasPublicPort(port, secure)
	if len(path) == 0 || path[0] != '/' {
		path = append([]byte("/"), path...)
	}
	return origin, path, isOwnPort && http1.SameHost(bytes.TrimSuffix(host, []byte(".")), r.head.Host)
}

// isServedScheme reports whether clients fetch URLs with this origin by HTTP, unlike the callback of a mobile app.
func isServedScheme(origin []byte) bool {
	scheme, _, _ := bytes.Cut(origin, []byte("//"))
	return slices.ContainsFunc([]string{"", "http:", "https:", "ws:", "wss:", "webcal:", "webcals:"}, func(s string) bool { return http1.EqualFold(scheme, s) })
}

// clientPath returns a path of the member, which can have a query, as the client must have it. A cookie is never for a neighbour.
func (r *request) clientPath(path []byte, ofCookie bool) []byte {
	if old, new, ok := r.filters.Prefixes(); ok && (ofCookie || r.isInFolderOfRequest(path, old, new) || !r.leadsToNeighbour(path, new)) {
		path = replaceParent(path, new, old, ofCookie)
	}
	if own := r.ownPath(); own != "" {
		if short := replaceParent(path, own, "", ofCookie); !isBelowEscaped(short, own) { // else a request for it would not get the prefix
			path = short
		}
	}
	return path
}

// isInFolderOfRequest reports whether a path of the member begins with the same name as the one that it has got. Then it is the
// application's own, although a neighbour has that name too. But a redirect to the very same path is meant for the neighbour.
func (r *request) isInFolderOfRequest(target []byte, old, new string) bool {
	if i := bytes.IndexAny(target, "?#"); i >= 0 {
		target = target[:i]
	}
	if !isBelowEscaped(target, new) || !isBelowEscaped(r.routing.Path, old) {
		return false
	}
	path, isOwn := bytes.CutPrefix(target[len(new):], []byte("/"))
	asked, isBelow := bytes.CutPrefix(r.routing.Path[len(old):], []byte("/"))
	folder, _, _ := bytes.Cut(path, []byte("/"))
	askedFolder, _, _ := bytes.Cut(asked, []byte("/"))
	return isOwn && isBelow && len(folder) > 0 && isBelowEscaped(folder, string(askedFolder)) && !bytes.Equal(path, asked)
}

// replaceParent replaces parent at the beginning of a path with prefix.
func replaceParent(path []byte, parent, prefix string, ofCookie bool) []byte {
	var rest []byte
	switch {
	case len(prefix) > len(parent) && isBelowEscaped(path, prefix):
		return path // the application knows the prefix
	case isBelowEscaped(path, parent):
		if rest = path[len(parent):]; prefix == "" && len(rest) > 1 && rest[0] == '/' && (rest[1] == '/' || rest[1] == '\\') {
			return path // browsers take //evil.com for another host; the complete path works, too
		}
	case ofCookie && len(path) > 1 && http1.IsBelow(parent, string(bytes.TrimSuffix(path, []byte("/")))):
		// The cookie is for a folder above, which the client does not see.
	default:
		return path
	}
	switch {
	case prefix == "" && (len(rest) == 0 || rest[0] != '/'):
		prefix = "/"
	case prefix != "" && ofCookie && string(rest) == "/":
		rest = nil // so that it also counts for the prefix itself
	}
	return append([]byte(prefix), rest...)
}

// isBelowEscaped is http1.IsBelow for a path whose escapes can have the other case (RFC 3986, 6.2.2.1).
func isBelowEscaped(path []byte, parent string) bool {
	if len(path) < len(parent) {
		return false
	}
	for i := range len(parent) {
		isDigit := strings.Contains(parent[max(i-2, 0):i], "%")
		if path[i] != parent[i] && (!isDigit || !http1.EqualFold(path[i:i+1], parent[i:i+1])) {
			return false
		}
	}
	return http1.IsBelow(path[len(parent):], "")
}

// leadsToNeighbour reports whether another host pattern or rule claims a path, by a longer prefix than the application's own.
// target can have a query.
func (r *request) leadsToNeighbour(target []byte, own string) bool {
	target, _, _ = bytes.Cut(target, []byte("#"))
	path, _, _ := bytes.Cut(target, []byte("?"))
	if h := r.table.HostFor(&r.routing, path); h != nil && h != r.decision.Host && (len(h.EscapedFolder) > len(own) || r.useOwnFilters().LeadsElsewhereIn(h.Filters, target, own)) {
		return true
	}
	return r.filters.LeadsElsewhere(target, own)
}

// editRequestURLs changes the URLs in a request line with headers, such as the Destination of WebDAV, to those that the member uses.
func (r *request) editRequestURLs(head []byte) []byte {
	if _, rest, has := bytes.Cut(head, []byte("\nIf: ")); has { // compress can have written it anew
		value, _, _ := bytes.Cut(rest, []byte("\r\n"))
		head = slices.Concat(head[:len(head)-len(rest)], http1.URLsInRequest([]byte("If")).Replace(value, r.memberURL), rest[len(value):])
	}
	for i := range r.head.Fields {
		if f := &r.head.Fields[i]; !f.Drop && http1.URLsInRequest(f.Name) != http1.NoURL && !bytes.HasPrefix(f.Line, []byte("If: ")) {
			changed := *f
			changed.SetValue(nil, http1.URLsInRequest(f.Name).Replace(f.Value, r.memberURL))
			head = bytes.Replace(head, slices.Concat([]byte("\n"), f.Line), slices.Concat([]byte("\n"), changed.Line), 1)
		}
	}
	return head
}

// memberURL returns a URL of the client as the member must have it.
func (r *request) memberURL(url []byte) []byte {
	origin, target, ok := r.splitOwnURL(url)
	path, _, _ := bytes.Cut(target, []byte("?"))
	if !ok || tenant.PathAmbiguity(path) != "" {
		return url
	}
	query := target[len(path):]
	path = r.routedPath(path)
	if old, _, ok := r.filters.Prefixes(); ok {
		if !tenant.IsBelow(path, tenant.AppendNormalPath(nil, []byte(old)), false) || r.leadsToNeighbour(slices.Concat(path, query), old) {
			return url
		}
		path = r.filters.WithNewPrefix(path)
	}
	if host := r.filters.NewHostHeader(); host != "" && origin != nil {
		origin = slices.Concat(origin[:bytes.Index(origin, []byte("//"))+2], []byte(host))
	}
	return slices.Concat(origin, path, query)
}

// hasAmbiguousDestination reports whether the Destination of WebDAV has a path that memberURL cannot translate, such as one with a
// dot segment.
func (r *request) hasAmbiguousDestination() bool {
	for i := range r.head.Fields {
		if f := &r.head.Fields[i]; !f.Drop && http1.EqualFold(f.Name, "destination") {
			origin, target, ok := r.splitOwnURL(f.Value)
			if path, _, _ := bytes.Cut(target, []byte("?")); ok && tenant.PathAmbiguity(path) != "" ||
				!ok && origin == nil && tenant.PathAmbiguity(slices.Concat([]byte("/"), path)) != "" {
				return true
			}
		}
	}
	return false
}
