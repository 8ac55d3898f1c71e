package filter

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"jetway/internal/problem"
	"jetway/internal/text"
	"jetway/internal/value"
	"jetway/proxy/http1"
)

// Redirect sends clients to another URL. The parts that it does not name stay as they are.
type Redirect struct {
	// in place of all keys but `status`: `https://example.com` keeps the path, `https://example.com/new` and `/new` replace
	// it; the query stays, unless this has a `?`; `$1` to `$9` are the groups of the rule's `path_regex`
	URL string `key:"url,optional"`
	// such as https
	Scheme string `key:"scheme,optional" is:"scheme" missing:"that of the request"`
	// name or IP address
	Hostname string `key:"hostname,optional" is:"host" missing:"that of the request"`
	// in the new URL
	Port uint16  `key:"port,optional" missing:"that of the request, or with scheme its usual one"`
	Path NewPath `key:",inline"`
	// 301 and 308 are permanent; after 307 and 308, a POST stays a POST
	Status string `key:"status" is:"redirect status" default:"302"`

	Always bool // also a request for the target itself, as the Gateway API wants it
	// Template is in place of all but Status: the whole URL, see parseURL. It must not let clients choose another host.
	Template string
}

// redirect is a Redirect whose URL is taken apart.
type redirect struct {
	Redirect
	status          int
	query, fragment string // with ? and #
}

// New implements Settings.
func (s *Redirect) New(*Env) (Filter, error) {
	if s.Template != "" {
		status, _ := strconv.Atoi(s.Status)
		parts, err := parseURL(s.Template)
		return Filter{About: "redirects with status " + s.Status, Request: func(x *Exchange) *Reply {
			if x.SentPath[0] != '/' { // OPTIONS *
				return &Reply{Status: 400, Reason: "bad_path", Text: "The request has no path."}
			}
			return redirectTo(status, x.fill(parts))
		}}, err
	}
	r, err := s.parse()
	return Filter{About: fmt.Sprint("redirects with status ", r.status), Request: r.reply}, err
}

// Target returns the host name and the path to which it leads. Both are empty if they stay.
func (s *Redirect) Target() (hostname string, path NewPath) {
	r, _ := s.parse() // New reports the error
	return r.Hostname, r.Path
}

func (s *Redirect) parse() (r *redirect, err error) {
	r = &redirect{Redirect: *s}
	r.status, _ = strconv.Atoi(s.Status) // package config has checked it
	switch hasParts := *s != (Redirect{URL: s.URL, Status: s.Status}); {
	case s.URL == "" && !hasParts:
		err = problem.New("it has no target", "a URL, or scheme, hostname, port or a path")
	case s.URL != "" && hasParts:
		err = problem.New("it has a url, and also parts of one", "only url and status, or no url")
	case s.URL != "":
		err = r.parseURL()
	default:
		err = s.Path.check()
	}
	if strings.Contains(r.Hostname, ":") {
		r.Hostname = "[" + strings.Trim(r.Hostname, "[]") + "]"
	}
	return r, err
}

func (r *redirect) parseURL() error {
	target, hasLoneDollar := r.URL, false
	if strings.Contains(target, "$") {
		target = regexp.MustCompile(`^(\$\d)|^(\w+://[^/?#$]*[^/?#$.:-])(\$\d(?:$|[/?#$]))`).ReplaceAllString(target, "$2/$1$3") // a group begins the path
		hasLoneDollar = regexp.MustCompile(`\$($|[^1-9])`).MatchString(target)
	}
	u, err := url.Parse(target)
	if err != nil || u.User != nil || strings.ContainsAny(target, ` \{}*`) || hasLoneDollar || strings.Contains(u.Host+u.Fragment, "$") ||
		(u.Scheme == "") != (u.Hostname() == "") || u.Scheme == "" && (target[0] != '/' || strings.HasPrefix(target, "//")) {
		return problem.New("this is no URL and no path", "https://example.com, https://example.com/new or /new, without spaces and placeholders other than $1 to $9 in path and query; a URL without a path keeps that of the request")
	}
	if u.Port() != "" {
		port, err := strconv.ParseUint(u.Port(), 10, 16)
		if r.Port = uint16(port); err != nil || port == 0 {
			return problem.New("the port of the URL is wrong", "1 to 65535")
		}
	}
	// With one such character, package url would escape the decoded target, so that %2F became a slash.
	const unsafe = "\"#<>^`|"
	u.RawPath, u.RawFragment = text.EscapeURL(u.RawPath, unsafe), text.EscapeURL(u.RawFragment, unsafe)
	r.Scheme, r.Hostname, r.Path.Full = u.Scheme, strings.ToLower(value.ASCIIHost(u.Hostname())), u.EscapedPath()
	if u.ForceQuery || u.RawQuery != "" {
		r.query = "?" + text.EscapeURL(u.RawQuery, `"'<>`) // as browsers do
	}
	if u.Fragment != "" {
		r.fragment = "#" + u.EscapedFragment()
	}
	return nil
}

// reply always names scheme and host, so that no path, such as //other.example, can lead to another host.
func (r *redirect) reply(x *Exchange) *Reply {
	scheme, host, port := x.origin()
	path, query := string(x.SentPath), x.query()
	if path[0] != '/' { // OPTIONS *
		path = "/"
	}
	requested := joinOrigin(scheme, host, port) + path + query
	if r.Port != 0 {
		port = strconv.Itoa(int(r.Port))
	} else if r.Scheme != "" {
		port = ""
	}
	if r.Path.Prefix != "" && x.matchedPrefix() == "" {
		path = strings.TrimSuffix(r.Path.Prefix, "/") + path
	} else if r.Path.Prefix != "" {
		path = string(replacePrefix(nil, x.Path, x.matchedPrefix(), strings.TrimSuffix(r.Path.Prefix, "/")))
	}
	full, own := x.withGroups(r.Path.Full, r.query)
	if own == "?" {
		query = ""
	} else if own != "" {
		query = own
	}
	origin, path := joinOrigin(cmp.Or(r.Scheme, scheme), cmp.Or(r.Hostname, host), port), cmp.Or(full, path)
	complete := origin + path + query
	if r.Path != (NewPath{}) && (r.Hostname == "" || strings.EqualFold(r.Hostname, host)) {
		path = x.withoutOwnPath(path)
	}
	target := origin + path + query
	if (complete == requested || target == requested) && !r.Always {
		x.Note("the request is for this URL already")
		x.fellThrough = true
		return nil
	}
	return redirectTo(r.status, target+r.fragment)
}

// withoutOwnPath returns the shortest path that leads to this one at the own host of a tenant.
func (x *Exchange) withoutOwnPath(path string) string {
	if x.OwnPath == "" || !http1.IsBelow([]byte(path), x.OwnPath) {
		return path
	}
	rest := cmp.Or(path[len(x.OwnPath):], "/")
	if rest[0] != '/' || strings.HasPrefix(rest, "//") || http1.IsBelow([]byte(rest), x.OwnPath) {
		return path
	}
	return rest
}

func redirectTo(status int, url string) *Reply {
	return &Reply{Status: status, Text: "A redirect to " + url, Header: [][2]string{{"Location", url}}}
}

// origin returns scheme, host and port as the client uses them; the port can be empty.
func (x *Exchange) origin() (scheme, host, port string) {
	raw := x.Request.RawHost
	if i := bytes.LastIndexByte(raw, ':'); i > bytes.LastIndexByte(raw, ']') {
		raw, port = raw[:i], string(raw[i+1:])
	}
	return x.scheme(), string(raw), port
}

func (x *Exchange) scheme() string {
	if x.HTTPS {
		return "https"
	}
	return "http"
}

// query returns that of the request with its question mark; empty: it has none.
func (x *Exchange) query() string {
	if len(x.Request.Query) == 0 {
		return ""
	}
	return "?" + string(x.Request.Query)
}

func joinOrigin(scheme, host, port string) string {
	if host = strings.ToLower(host); port == "" || scheme == "http" && port == "80" || scheme == "https" && port == "443" {
		return scheme + "://" + host
	}
	return scheme + "://" + host + ":" + port
}
