package filter

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// A rewrite must lead past no guard. The request gets 404 if the client may not use the new path or host, or if these have a
// refusal or a login that it has not passed. It gets 400 if the changed request names another tenant.
//   - The rules of the request's host pattern also judge a new path outside of that pattern. The refusal of another service
//     counts only for paths below the request's own pattern.
//   - "respond: off" in the rewriting rule lifts the refusal of a service or domain, but not that of a rule which matches only
//     the new path.
//   - A refusal below a redirect does not count if both match the new path as it is written. So all pages can go to /index.php,
//     while /index.php itself redirects and \.php$ is refused.
//   - Nor does the refusal of an ending count for the last slash of the home page, as in /index.php/$1 or /index.php$1.

// NewPath is the path of a redirect or a rewrite.
type NewPath struct {
	// replaces the `path_prefix` of the rule, or else the path of the host pattern; `/` removes it. A member's own path that begins like the
	// public prefix is not translated, nor is one with unescaped UTF-8, a cookie gets the prefix even if it is meant for a neighbour, and the prefix without its slash is not redirected. The new path must not name another tenant, as most do with `path: "/{tenant}/"`.
	// Only the rule of a request and its host pattern count for its response, so put the prefix of a whole application into the pattern: else a rule
	// below it gives cookies and redirects other paths. A member that redirects `/a/` to `/a` loops if `/a` replaces the root, and a `Location` with other escapes or a second slash can keep its prefix. Thousands of links in the headers of a response cost CPU time, the more the longer the path is
	Prefix string `key:"replace_prefix_match,optional" is:"URL path"`
	// replaces the whole path; `$1` to `$9` are the groups of the rule's `path_regex`, and any other `$` is text; the query stays. Jetway does not translate
	// `Location`, cookies or `Destination` for it
	Full string `key:"replace_full_path,optional" is:"new path"`
}

func (p NewPath) check() error {
	path := p.Prefix + p.Full
	if strings.HasPrefix(path, "$") {
		path = "/" + path
	}
	switch {
	case lastGroup(p.Prefix) > 0:
		return problem.New("replace_prefix_match cannot have the group of a regular expression", "replace_full_path")
	case p.Prefix != "" && p.Full != "":
		return problem.New("it has replace_prefix_match and replace_full_path", "one of them")
	case path != "" && (!http1.ValidPath([]byte(path)) || tenant.PathAmbiguity([]byte(path)) != "" || strings.Contains(path, "//") || strings.ContainsAny(path, `\{}`)):
		return problem.New(fmt.Sprintf("%q cannot be the new path", path), "a path such as /v2, without placeholders, and empty or dot segments; for a query, replace_full_path of url_rewrite, or url of redirect_to")
	}
	return nil
}

// matchedPrefix returns the first segments of the path by which the request was routed, without a slash at the end.
func (x *Exchange) matchedPrefix() string {
	folder := x.Route.Host.EscapedFolder
	if x.rule != nil && len(x.rule.prefix) > len(folder) {
		return x.rule.prefix
	}
	return folder
}

// URLRewrite changes the path and the Host that members get.
type URLRewrite struct {
	Path NewPath `key:",inline"`
	// the `Host` that members get; it can have a port. If `identify` finds another tenant in it, the request gets 400.
	// With `localhost` and no port, Jetway also rewrites redirects that are meant for the client's machine. Without a port, it does so for all ports of the name
	Hostname string `key:"hostname,optional" is:"Host header" missing:"that of the request"`
}

// New implements Settings.
func (s *URLRewrite) New(*Env) (Filter, error) {
	var about []string
	for _, part := range [][2]string{{"prefix", s.Path.Prefix}, {"path", s.Path.Full}, {"Host", s.Hostname}} {
		if part[1] != "" {
			about = append(about, "replaces the "+part[0]+" with "+part[1])
		}
	}
	if about == nil {
		return Filter{}, problem.New("it changes nothing", "replace_prefix_match, replace_full_path or hostname")
	}
	name := []byte(strings.ToLower(s.Hostname))
	if i := bytes.LastIndexByte(name, ':'); i > bytes.LastIndexByte(name, ']') {
		name = name[:i]
	}
	path := s.Path
	full, query, _ := strings.Cut(path.Full, "?")
	if path.Full = full; strings.ContainsAny(query, "{}") {
		return Filter{}, problem.New("the query has a placeholder", "plain text, and $1 to $9")
	}
	return Filter{About: strings.Join(about, ", "), Request: func(x *Exchange) *Reply {
		if s.Hostname != "" {
			x.host, x.hostHeader = name, s.Hostname
			x.SetHeader("Host", s.Hostname)
		}
		switch old := x.matchedPrefix(); {
		case x.Path[0] != '/': // OPTIONS *
		case s.Path.Full != "":
			path, query := x.withGroups(full, query)
			x.SetPath(path)
			x.path.query, x.path.written = query, full
		case s.Path.Prefix == "":
		case s.Path.Prefix == "/" && x.opensFolderWithoutSlash(old):
			return redirectTo(302, joinOrigin(x.origin())+string(x.SentPath)+"/"+x.query())
		default:
			x.ReplacePrefix(old, s.Path.Prefix)
			if _, repeats := x.repeatedPrefix(x.rule); repeats {
				old = x.Route.Host.EscapedFolder
			}
			if i := x.editOf("X-Forwarded-Prefix"); i < 0 || x.edits[i].add || len(x.edits[i].value) == 0 { // else request_headers has set it
				x.SetHeader("X-Forwarded-Prefix", old)
			}
		}
		return nil
	}}, path.check()
}

// opensFolderWithoutSlash reports whether a browser asks for the page /app. If it got the member's page /, the
// relative links there would lead out of /app/.
func (x *Exchange) opensFolderWithoutSlash(folder string) bool {
	if folder == "" || len(afterPrefix(x.Path, folder)) > 0 || string(x.Request.Method) != "GET" {
		return false
	}
	accept, _ := x.Request.Field("accept", 0)
	return bytes.Contains(accept, []byte("text/html"))
}

// isHomeOfScript reports whether a rule refuses some ending, and the new path is the fixed part of the rewrite with a last slash.
func (x *Exchange) isHomeOfScript(found *rule, path []byte) bool {
	fixed, _, _ := strings.Cut(x.path.written, "$")
	if x.path.isPrefix {
		fixed = x.path.new
	}
	isAnchored := strings.Count(found.Match.Regex, "^") > strings.Count(found.Match.Regex, "[^")
	return string(path) == strings.TrimSuffix(fixed, "/")+"/" && found.Filters.Refuses() && found.regex != nil && !isAnchored
}

// CheckPublicPath judges a request whose rule lets the client choose any path below the replace_prefix_match of the service.
// With app.test/app, the member can get the same for /app/upload/admin as for /app/admin, so the guards of that path count.
func (r *Runner) CheckPublicPath(routed *balancer.Request) balancer.RouteResult {
	if r.rule == nil {
		return balancer.OK
	}
	folder, rest := r.Route.Host.EscapedFolder, []byte(nil)
	if root, _, hasGroup := strings.Cut(r.path.written, "$"); hasGroup && r.chain.replacesPrefixWith(strings.TrimSuffix(root, "/")) {
		rest = afterPrefix([]byte(r.path.new), strings.TrimSuffix(root, "/"))
	} else if r.path.isPrefix && len(r.rule.prefix) > len(folder) && r.chain.replacesPrefixWith(r.path.new) {
		rest = afterPrefix(r.Path, r.path.old)
	}
	if rest = bytes.TrimLeft(rest, "/"); len(rest) == 0 || r.leavesUsualDomain() { // without a rest, the rule names this very path
		return balancer.OK
	}
	public := slices.Concat([]byte(folder), []byte("/"), rest)
	if result := r.Table.CheckPublicPath(routed, r.Route, public, r); result != balancer.OK {
		return result
	}
	// A rule with its own url_rewrite says what it opens. So does one for preflights, which have no credentials.
	isForPreflights := string(r.Request.Method) == "OPTIONS" && r.rule.methods != nil
	if r.rule.Filters.URLRewrite == nil && !isForPreflights && !r.chain.asksLogin(r.rule) && r.ofHost != nil && r.ofHost.rules != nil {
		if other, _ := r.findRewritten(r.ofHost.rules, public); r.chain.asksLogin(other) {
			return balancer.UnknownHost
		}
	}
	return balancer.OK
}

// repeatedPrefix returns the replace_prefix_match of the service, if a rule gives the same members the same paths with its own.
// The rule can be nil.
func (x *Exchange) repeatedPrefix(of *rule) (prefix string, ok bool) {
	if of == nil || x.Route.Cluster == nil || of.Route.Split != nil || of.Route.SubDomain != "" {
		return "", false
	}
	own := of.Filters.URLRewrite
	chain, _ := x.Route.Cluster.Config.Filters.(*Chain)
	if own == nil || own.Path.Prefix == "" || chain == nil {
		return "", false
	}
	below, isBelow := strings.CutPrefix(of.prefix, x.Route.Host.EscapedFolder)
	prefix, ok = strings.CutSuffix(strings.TrimSuffix(own.Path.Prefix, "/"), below)
	return prefix, ok && isBelow && chain.replacesPrefixWith(prefix) && chain.urlRewrite().Hostname == own.Hostname
}

// replacesPrefixWith reports whether the chain has this replace_prefix_match, apart from a slash at its end.
func (c *Chain) replacesPrefixWith(prefix string) bool {
	s := c.urlRewrite()
	return s != nil && s.Path.Prefix != "" && strings.TrimSuffix(s.Path.Prefix, "/") == prefix
}

// urlRewrite returns that of the chain; nil: it has none.
func (c *Chain) urlRewrite() *URLRewrite {
	for _, f := range c.filters {
		if f == nil {
			continue
		}
		if s, ok := f.settings.(*URLRewrite); ok {
			return s
		}
	}
	return nil
}

// asksLogin reports whether requests with these filters and this rule have a login. The rule can be nil.
func (c *Chain) asksLogin(r *rule) bool {
	for i, f := range c.filters {
		if r != nil && (r.chain.filters[i] != nil || r.chain.off[i]) {
			f = r.chain.filters[i]
		}
		if f != nil && f.isLogin {
			return true
		}
	}
	return false
}

// leavesUsualDomain reports whether the rule sends all its requests to other members than they would get without it.
func (r *Runner) leavesUsualDomain() bool {
	if !r.rule.choosesCluster() {
		return false
	}
	usual := r.Table.PlaceOf(r.Route.Host, &r.Route.Tenant).Cluster
	return usual == nil || usual != r.Route.Cluster && !r.rule.Route.CanStayIn(usual.Config.Key)
}
