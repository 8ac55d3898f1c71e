package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
)

// snippet is what the directives of one block of nginx say. Its texts still have the variables of nginx.
type snippet struct {
	request                     filter.RequestHeaders
	input                       filter.RequestHeaders  // those of request that change before the login
	hidden, expires, added, set filter.ResponseHeaders // in the order in which nginx applies them; expires is empty for off
	host                        string                 // for the pods
	access                      []balancer.Access
	status                      int // of return; 0: there is none
	text, contentType           string
	locations                   []location
	ignored                     []string  // names of directives that change responses, but keep nobody out
	rewrites                    []rewrite // those before return
	closesHost                  bool      // what Jetway cannot follow can keep clients from all paths of the host

	// Only for a server-snippet of an Ingress.
	source string
	author author
}

// location is a block of a server-snippet.
type location struct {
	modifier, path string
	snippet
	problem error // why its requests are refused; nil: they are not
}

// block is where directives stand.
type block int

const (
	inLocation block = iota
	inServer
	inLogin
)

// snippetSizeMax limits the cost of one snippet, which each path of its Ingress has again.
const snippetSizeMax = 16 << 10

// guardsHost reports whether directives for a whole host can keep clients out.
func guardsHost(text string) bool {
	return containsOneOf(text, "deny", "return", "auth_", "ssl_verify", "ssl_client", "internal", "_by_lua", "access_by", "include", "rewrite", "modsecurity", "secure_link", "limit_except") ||
		findsClient(text) // source ranges depend on it
}

// findsClient reports whether directives take the address of the client from a proxy in front.
func findsClient(text string) bool { return containsOneOf(text, "set_real_ip_from", "real_ip_header") }

// guardsAllPaths reports whether the directives can keep any request of a host from the pods.
func (s *snippet) guardsAllPaths() bool { return s.closesHost || s.access != nil || s.status != 0 }

// read adds the directives of a text. The error is about the first one that Jetway cannot follow.
func (s *snippet) read(text string, in block) error {
	if len(text) > snippetSizeMax {
		s.closesHost = guardsHost(text)
		return fmt.Errorf("it has more than %d KiB", snippetSizeMax>>10)
	}
	if isSlowToParse(text) {
		s.closesHost = guardsHost(text)
		return errors.New("it has too many classes or ranges of Unicode")
	}
	list, _, first := parseDirectives(text, 0)
	s.closesHost = first != nil && guardsHost(text)
	for _, d := range list {
		var err error
		switch name := d.words[0]; {
		case in == inLogin && name != "proxy_set_header" && name != "auth_request_set" && !tunesNginx(d):
			err = notSupported(d)
		case in == inServer && name == "location":
			err = s.addLocation(d)
		case in == inServer && name == "proxy_set_header": // each location has its own, so it inherits none
		case in == inLocation && name == "rewrite" && d.block == nil:
			err = s.addRewrite(d)
		default:
			err = s.follow(d)
		}
		if err == nil {
			continue
		}
		if in == inServer && (d.words[0] == "allow" || d.words[0] == "deny" || len(d.words) == 2 && d.words[1] == "all") { // it could be meant for any client
			s.access = append(s.access, balancer.Access{})
		}
		first, s.closesHost = cmp.Or(first, err), s.closesHost || guardsHost(d.String())
	}
	return first
}

// remains returns what still acts of a server-snippet that Jetway cannot follow: the parts that keep requests from pods.
func (s *snippet) remains() *snippet {
	rest := &snippet{access: s.access, locations: s.locations, closesHost: s.guardsAllPaths()}
	if s.status >= 400 {
		rest.status = s.status
	}
	return rest
}

func notSupported(d directive) error {
	return fmt.Errorf("the directive %.60q is not supported", strings.Join(d.words[:min(len(d.words), 2)], " "))
}

// tunesNginx reports whether a directive changes nothing for clients and pods. The template of ingress-nginx overrules some of these.
func tunesNginx(d directive) bool {
	name := d.words[0]
	return d.block == nil && (containsOneOf(name, "buffer", "_timeout", "keepalive", "proxy_next_upstream", "_temp_file_") ||
		slices.Contains(strings.Fields(`access_log error_log log_not_found server_tokens tcp_nodelay tcp_nopush sendfile proxy_http_version proxy_cache_bypass proxy_no_cache
			chunked_transfer_encoding client_max_body_size proxy_pass_header underscores_in_headers ignore_invalid_headers http2_max_field_size http2_max_header_size proxy_ssl_server_name`), name) ||
		slices.Contains([]string{"proxy_cache off", "proxy_redirect off", "gzip off", "proxy_pass_request_headers on"}, d.String()))
}

// follow adds one directive.
func (s *snippet) follow(d directive) error {
	name, args := d.words[0], d.words[1:]
	switch n := len(args); {
	case name == "if" && d.block != nil && onlyChangesResponses(d.block):
		s.ignored = append(s.ignored, "its block if")
		return nil
	case d.block != nil, n == 0:
	case tunesNginx(d):
		return nil
	case name == "more_set_headers", name == "more_clear_headers", name == "more_set_input_headers", name == "more_clear_input_headers":
		return s.followMore(d)
	case name == "add_header" && (n == 2 || n == 3 && args[2] == "always"):
		if args[1] == "" {
			return nil
		}
		return addResponseHeader(&s.added, filter.Header{Name: args[0], Value: args[1], Add: !strings.EqualFold(args[0], "content-type"), NotInErrors: n == 2})
	case name == "proxy_hide_header" && n == 1:
		return addResponseHeader(&s.hidden, filter.Header{Name: args[0]})
	case (name == "proxy_set_header" || name == "grpc_set_header") && n == 2:
		return s.addRequestHeader(args[0], args[1])
	case name == "expires" && n == 1:
		return s.followExpires(args[0])
	case (name == "allow" || name == "deny") && n == 1:
		clients, err := network(args[0])
		if err != nil && args[0] != "all" {
			return fmt.Errorf("%s has %.40q; expected %w", name, args[0], err)
		}
		s.access = append(s.access, balancer.Access{Clients: clients, Allow: name == "allow"})
		return nil
	case name == "return" && n <= 2:
		return s.followReturn(args)
	case name == "default_type" && n == 1:
		s.contentType = args[0]
		return nil
	case strings.HasPrefix(name, "gzip"), strings.HasPrefix(name, "brotli"), strings.HasPrefix(name, "proxy_cache"), name == "charset", name == "etag",
		name == "auth_request_set": // a header with its variable is refused
		s.ignored = append(s.ignored, name)
		return nil
	}
	return notSupported(d)
}

// onlyChangesResponses reports whether directives add headers to responses, and do nothing else.
func onlyChangesResponses(list []directive) bool {
	return !slices.ContainsFunc(list, func(d directive) bool {
		return d.block != nil || !slices.Contains([]string{"add_header", "more_set_headers", "expires"}, d.words[0]) && !tunesNginx(d)
	})
}

// followMore reads the directives of the module headers-more, without its options and wildcards.
func (s *snippet) followMore(d directive) (err error) {
	for _, text := range d.words[1:] {
		name, text, _ := strings.Cut(text, ":")
		if text = strings.TrimSpace(text); strings.Contains(d.words[0], "clear") {
			text = ""
		}
		switch name = strings.TrimSpace(name); {
		case !isPlain(name, "-_.") || name[0] == '-':
			return notSupported(d)
		case strings.Contains(d.words[0], "input"):
			before := len(s.request)
			err = cmp.Or(err, s.addRequestHeader(name, text))
			s.input = append(s.input, s.request[before:]...)
		default:
			err = cmp.Or(err, addResponseHeader(&s.set, filter.Header{Name: name, Value: text}))
		}
	}
	return err
}

func addResponseHeader(list *filter.ResponseHeaders, h filter.Header) error {
	if _, err := withPlaceholders(variables{}.replaceIn(h.Value), false); err != nil {
		return err
	}
	switch lower := strings.ToLower(h.Name); {
	case !isPlain(h.Name, "-_."):
		return fmt.Errorf("%.40q is no name of a header", h.Name)
	case lower == "connection" || lower == "keep-alive":
	case list.Check(h) != nil && (lower != "set-cookie" || !h.Add):
		return fmt.Errorf("the header %s cannot be changed", h.Name)
	default:
		*list = append(*list, h)
	}
	return nil
}

func (s *snippet) addRequestHeader(name, text string) error {
	converted, err := withPlaceholders(variables{}.replaceIn(text), false)
	switch lower := strings.ToLower(name); {
	case lower == "connection", lower == "upgrade", lower == "content-length", lower == "host" && (converted == "{host}" || converted == "{header_host}"),
		lower == "x-forwarded-for" && (text == "$proxy_add_x_forwarded_for" || text == "$http_x_forwarded_for"): // Jetway sets these itself
	case err != nil:
		return err
	case lower == "host" && isPlain(converted, ".-:"):
		s.host = text
	case !http1.MaySet(name) && text == "":
	case s.request.Check(filter.Header{Name: name, Value: converted}) != nil:
		return fmt.Errorf("the header %.40q of requests cannot be changed", name)
	default:
		s.request = append(s.request, filter.Header{Name: name, Value: text})
	}
	return nil
}

func (s *snippet) followExpires(text string) error {
	set := func(date filter.Header, control string) error {
		date.Name, date.NotInErrors = "Expires", true
		s.expires = filter.ResponseHeaders{date, {Name: "Cache-Control", Value: control, NotInErrors: true}}
		return nil
	}
	switch text {
	case "off":
		s.expires = filter.ResponseHeaders{}
		return nil
	case "epoch":
		return set(filter.Header{Value: "Thu, 01 Jan 1970 00:00:01 GMT"}, "no-cache")
	case "max":
		return set(filter.Header{Value: "Thu, 31 Dec 2037 23:55:55 GMT"}, "max-age=315360000")
	}
	amount, isPast := strings.CutPrefix(strings.TrimPrefix(text, "+"), "-")
	if !regexp.MustCompile(`^(\d{1,9}[yMwdhms]?){1,7}$`).MatchString(amount) {
		return fmt.Errorf("expires has %.40q; expected a time such as 30d, or epoch, max or off", text)
	}
	var seconds int64
	for _, part := range regexp.MustCompile(`(\d{1,9})(\D?)`).FindAllStringSubmatch(amount, -1) {
		n, _ := strconv.ParseInt(part[1], 10, 64)
		seconds += n * map[string]int64{"y": 365 * 86400, "M": 30 * 86400, "w": 7 * 86400, "d": 86400, "h": 3600, "m": 60, "s": 1, "": 1}[part[2]]
	}
	after := time.Duration(min(seconds, 1<<31-1)) * time.Second
	if isPast {
		return set(filter.Header{DateIn: new(-after)}, "no-cache")
	}
	return set(filter.Header{DateIn: &after}, fmt.Sprint("max-age=", int64(after/time.Second)))
}

func (s *snippet) followReturn(args []string) error {
	status, err := strconv.Atoi(args[0])
	text := strings.Join(args[1:], "")
	if err != nil && len(args) == 1 && strings.Contains(args[0], "://") {
		status, text = 302, args[0]
	}
	switch {
	case status == 444: // it closes the connection there
		status = 403
	case isRedirect(status):
		if _, err := parseRedirect(variables{}.replaceIn(text), strconv.Itoa(status), false); err != nil {
			return fmt.Errorf("return is wrong; expected %w", err)
		}
	case status < 200 || status > 599 || status/100 == 3:
		return errors.New("return is wrong; expected a status from 200 to 599, or a redirect")
	case strings.Contains(text, "$"):
		return errors.New("the text of return has a variable")
	case status == 204 || status == 205:
		text = ""
	}
	if s.status == 0 {
		s.status, s.text = status, text
	}
	return nil
}

func isRedirect(status int) bool { return slices.Contains([]int{301, 302, 303, 307, 308}, status) }

// addLocation returns an error only if it cannot tell which requests the block has.
func (s *snippet) addLocation(d directive) error {
	parts := regexp.MustCompile(`^(?s)(=|\^~|~\*|~|) ?(.+)$`).FindStringSubmatch(strings.Join(d.words[1:], " "))
	if parts == nil || d.block == nil {
		return notSupported(d)
	}
	l := location{modifier: parts[1], path: parts[2]}
	if l.path[0] == '@' { // only other directives lead there
		return nil
	}
	if m := l.match(); checkMatch(&m) != nil || l.path[0] != '/' && !strings.HasPrefix(l.modifier, "~") {
		return fmt.Errorf("the location %.60q is no path, and no regular expression of RE2", l.path)
	}
	for _, inner := range d.block {
		if inner.String() == "internal" {
			inner.words = []string{"return", "404"}
		}
		l.problem = cmp.Or(l.problem, l.follow(inner))
	}
	if l.status == 0 { // nginx looks for a file
		l.status = 404
		if slices.ContainsFunc(l.access, func(a balancer.Access) bool { return !a.Allow }) {
			l.status = 403
		}
	}
	s.locations, s.ignored = append(s.locations, l), append(s.ignored, l.ignored...)
	return nil
}

func (l *location) match() filter.Match {
	switch l.modifier {
	case "=":
		return filter.Match{Path: l.path}
	case "~":
		return filter.Match{Regex: withEndOfPCRE(l.path)}
	case "~*":
		return filter.Match{Regex: "(?i)" + withEndOfPCRE(l.path)}
	}
	return filter.Match{Regex: "^" + regexp.QuoteMeta(l.path)}
}

// and returns the directives of two snippets in one block. Both can be nil.
func (s *snippet) and(later *snippet) *snippet {
	if s == nil || later == nil {
		return cmp.Or(s, later, new(snippet))
	}
	both := &snippet{request: slices.Concat(s.request, later.request), input: slices.Concat(s.input, later.input), hidden: slices.Concat(s.hidden, later.hidden), expires: s.expires, added: slices.Concat(s.added, later.added),
		set: slices.Concat(s.set, later.set), host: cmp.Or(later.host, s.host), access: slices.Concat(s.access, later.access), status: s.status, text: s.text,
		contentType: cmp.Or(later.contentType, s.contentType), locations: slices.Concat(s.locations, later.locations), rewrites: s.rewrites}
	if later.expires != nil {
		both.expires = later.expires
	}
	if s.status == 0 {
		both.status, both.text, both.rewrites = later.status, later.text, slices.Concat(s.rewrites, later.rewrites)
	}
	return both
}

// within returns the directives of a location with what it inherits. hasRanges says that annotations have given it allow or deny.
func (s snippet) within(server *snippet, hasRanges bool) *snippet {
	if s.hidden == nil {
		s.hidden = server.hidden
	}
	if s.expires == nil {
		s.expires = server.expires
	}
	if s.added == nil {
		s.added = server.added
	}
	if s.access == nil && !hasRanges {
		s.access = server.access
	}
	if server.status != 0 {
		s.status, s.text, s.rewrites = server.status, server.text, nil
	}
	s.input = slices.Concat(server.input, s.input)
	s.request, s.set, s.contentType = slices.Concat(server.request, s.request), slices.Concat(server.set, s.set), cmp.Or(s.contentType, server.contentType)
	return &s
}

// addFilters adds those of the directives. groups is the number of groups in the path.
func (s *snippet) addFilters(f *filter.Config, v variables, groups int) (err error) {
	if s.request != nil {
		f.RequestHeaders = slices.Concat(f.RequestHeaders, s.requestHeaders(v))
	}
	f.ResponseHeaders = slices.Clip(f.ResponseHeaders) // other paths share them
	for _, h := range slices.Concat(s.hidden, s.expires, s.added, s.set) {
		if h.Value = v.replaceIn(h.Value); strings.Contains(h.Value, "$") {
			h.Value, _ = withPlaceholders(h.Value, false) // follow has checked it
			h.HasPlaceholders = true
		}
		f.ResponseHeaders = append(f.ResponseHeaders, h)
	}
	switch {
	case isRedirect(s.status):
		f.Redirect, err = parseRedirect(withGroups(v.replaceIn(s.text), groups), strconv.Itoa(s.status), false)
	case s.status != 0:
		f.Redirect, f.Respond = nil, &filter.Respond{Status: s.status, Body: s.text}
		if s.text != "" {
			f.Respond.ContentType = cmp.Or(s.contentType, "text/html")
		}
	}
	return err
}

func (s *snippet) requestHeaders(v variables) filter.RequestHeaders {
	list := slices.Clone(s.request)
	for i := range list {
		list[i].Value, _ = withPlaceholders(v.replaceIn(list[i].Value), false) // follow has checked it
	}
	return list
}

// readSnippets reads those for the paths and the hosts of an Ingress.
func (r reader) readSnippets(in *ingress) {
	r.location, r.server = r.snippet("configuration-snippet", inLocation), r.snippet("server-snippet", inServer)
	if r.server != nil {
		r.server.source, r.server.author = in.Metadata.Annotations[nginxPrefix+"server-snippet"], author{in.Metadata.Namespace, in.Metadata.order(), r.dialect != nil}
		r.serverWithoutLocations = new(*r.server)
		r.serverWithoutLocations.locations = nil
	}
}

// snippet returns nil if there is none.
func (r reader) snippet(name string, in block) *snippet {
	text := r.read(name, anyText)
	if text == "" {
		return nil
	}
	s := new(snippet)
	err := s.read(text, in)
	if r.dialect == nil { // only ingress-nginx would rewrite the paths of others
		s.closesHost = s.closesHost && guardsHost(strings.ReplaceAll(text, "rewrite", ""))
	}
	if s.ignored != nil {
		r.faults = append(r.faults, faultf("AnnotationIgnored", "the annotation %s%s is followed without %s", nginxPrefix, name, s.ignoredText()).
			remedy("let the application do it, or use compress and cache in services.defaults"))
	}
	if err == nil {
		return s
	}
	r.refuse(nginxPrefix+name, err)
	if in == inServer {
		return s.remains()
	}
	r.hasLostGuard = r.hasLostGuard || containsOneOf(text, "allow ", "deny ", "auth_")
	return s
}

func (s *snippet) ignoredText() string {
	return fmt.Sprintf("%.200s", strings.Join(slices.Compact(s.ignored), ", "))
}
