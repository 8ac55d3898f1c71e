package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"jetway/balancer"
	"jetway/proxy/filter"
)

const (
	nginxPrefix = "nginx.ingress.kubernetes.io/"
	aliasesMax  = 32 // each one has all paths again
)

// parsedIngress is what follows from an Ingress alone.
type parsedIngress struct {
	*layout // nil: it is not read yet
	faults  []*fault
	refused bool // it wants to restrict access in a way that Jetway cannot

	closesHosts bool // for all their paths

	regex, plainHTTP, forceHTTPS, fromWWW bool
	aliases                               []string
	allow, deny                           []netip.Prefix
	route                                 balancer.Rule
	filters                               filter.Config
	rewrite, memberHost                   string
	appRoot                               *filter.Redirect
	options                               backendOptions
	canary                                *canaryRules // nil: it is none
	secrets
}

// reader reads the annotations of ingress-nginx, and knows which ones are left.
type reader struct {
	*parsedIngress
	left map[string]string
}

// restricts reports whether it keeps some clients out.
func (p *parsedIngress) restricts() bool { return p.allow != nil || p.deny != nil || p.hasLogin() }

func parseIngress(in *ingress) *parsedIngress {
	r := reader{new(parsedIngress), maps.Clone(in.Metadata.Annotations)}
	if delete(r.left, classAnnotation); len(r.left) > 0 {
		r.readPaths()
		r.readLimits()
		r.readBackend()
		r.readCORS()
		r.readCanary()
		r.readAccess()
		r.options.seal()
	}
	if r.canary != nil {
		r.canary.name = in.Key()
	}
	for _, name := range slices.Sorted(maps.Keys(r.left)) {
		// Charts often have the same annotation for several controllers.
		_, short, _ := strings.Cut(name, "/")
		if same, ok := in.Metadata.Annotations[nginxPrefix+short]; !ok || same != r.left[name] || name == nginxPrefix+short {
			r.reject(name, r.left[name], errors.New("it is not supported"))
		}
	}
	return r.parsedIngress
}

// restrictsAccess reports whether an annotation of any controller can keep clients out, or decides whom Jetway trusts.
func restrictsAccess(name, value string) bool {
	name = strings.ReplaceAll(strings.ToLower(name), "_", "-")
	prefix, short, ok := strings.Cut(name, "/")
	if !ok {
		short = prefix
	}
	switch {
	case slices.Contains([]string{"", "false", "off"}, strings.ToLower(strings.TrimSpace(value))) && !containsOneOf(short, "list", "source-range"):
		return false
	case containsOneOf(short, "auth-cache", "auth-keepalive", "auth-always-set-cookie", "auth-request-redirect", "limit-whitelist", "limit-allowlist"): // without them, nobody else gets in
		return false
	case short == "permanent-redirect", short == "temporal-redirect", short == "backend-protocol": // the first two also hide paths
		return prefix+"/" == nginxPrefix
	}
	return strings.Contains(prefix, "pomerium") || containsOneOf(strings.ReplaceAll(short, "-list", "list"), "auth", "whitelist", "allowlist", "denylist", "blacklist", "blocklist",
		"source-range", "cidr", "snippet", "modsecurity", "owasp", "waf", "app-protect", "middleware", "plugin", "policies", "jwt", "oidc", "passthrough", "client-ca", "tls.options", "proxy-ssl")
}

// restrictsHost reports whether an annotation keeps clients from the paths of other Ingress objects too, in ingress-nginx.
func restrictsHost(name, value string) bool {
	return name == nginxPrefix+"auth-tls-secret" ||
		name == nginxPrefix+"server-snippet" && containsOneOf(value, "deny", "return", "auth_", "ssl_verify", "ssl_client", "internal", "access_by", "include")
}

// reject reports an annotation that Jetway cannot follow.
func (r reader) reject(name, value string, why error) {
	if restrictsAccess(name, value) {
		r.refused, r.closesHosts = true, r.closesHosts || restrictsHost(name, value)
		r.faults = append(r.faults, faultf("Refused", "the Ingress is not served, because the annotation %s can restrict access: %v", name, why))
	} else {
		r.faults = append(r.faults, faultf("AnnotationIgnored", "the annotation %s is ignored: %v", name, why))
	}
}

// read returns the value of an annotation; the zero value if it is missing or wrong.
func read[T any](r reader, name string, parse func(string) (T, error)) (none T) {
	text, ok := r.left[nginxPrefix+name]
	if delete(r.left, nginxPrefix+name); !ok {
		return none
	}
	value, err := parse(strings.TrimSpace(text))
	if err != nil {
		r.reject(nginxPrefix+name, text, fmt.Errorf("%.80q is wrong; expected %w", text, err))
		return none
	}
	return value
}

func anyText(s string) (string, error) { return s, nil }

// plain returns a parser for letters, digits and some other characters.
func plain(others string) func(string) (string, error) {
	return func(s string) (string, error) {
		if !isPlain(s, others) {
			return "", fmt.Errorf("only letters, digits and %s", others)
		}
		return s, nil
	}
}

// oneOf returns a parser for some words in any case.
func oneOf(words ...string) func(string) (string, error) {
	return func(s string) (string, error) {
		if i := slices.IndexFunc(words, func(w string) bool { return strings.EqualFold(w, s) }); i >= 0 {
			return words[i], nil
		}
		return "", errors.New(strings.Join(words, " or "))
	}
}

// listOf returns a parser for values with commas or spaces between them.
func listOf[T any](parse func(string) (T, error)) func(string) ([]T, error) {
	return func(s string) (list []T, err error) {
		items := strings.FieldsFunc(s, func(c rune) bool { return c == ',' || unicode.IsSpace(c) })
		if len(items) == 0 {
			items = []string{""}
		}
		for _, item := range items {
			value, err := parse(item)
			if err != nil {
				return nil, err
			}
			list = append(list, value)
		}
		return list, nil
	}
}

func number(s string) (int, error) {
	n, err := strconv.ParseUint(s, 10, 31)
	if err != nil {
		return 0, errors.New("a whole number")
	}
	return int(n), nil
}

func seconds(s string) (time.Duration, error) {
	n, err := number(strings.TrimSuffix(s, "s"))
	return time.Duration(n) * time.Second, err
}

func size(s string) (int64, error) {
	s = strings.ToLower(s)
	shift := 0
	if i := strings.IndexAny(s, "kmg"); i >= 0 && i == len(s)-1 {
		s, shift = s[:i], 10+10*strings.IndexByte("kmg", s[i])
	}
	n, err := strconv.ParseUint(s, 10, 62-shift)
	if err != nil {
		return 0, errors.New("a size such as 8m")
	}
	return cmp.Or(int64(n)<<shift, balancer.NoSizeLimit), nil
}

// flag reads true or false.
func (r reader) flag(name string, missing bool) bool {
	return missing != read(r, name, func(s string) (differs bool, _ error) {
		value, err := strconv.ParseBool(s)
		if err != nil {
			return false, errors.New("true or false")
		}
		return value != missing, nil
	})
}

func (r reader) readPaths() {
	r.rewrite, r.memberHost = read(r, "rewrite-target", anyText), read(r, "upstream-vhost", plain(".-:"))
	r.regex = r.flag("use-regex", false) || r.rewrite != ""
	r.plainHTTP, r.forceHTTPS = !r.flag("ssl-redirect", true), r.flag("force-ssl-redirect", false)
	r.aliases = read(r, "server-alias", listOf(func(s string) (string, error) {
		if !isPlain(strings.TrimPrefix(s, "*."), ".-") || s[0] == '.' {
			return "", errors.New("host names")
		}
		return strings.ToLower(s), nil
	}))
	r.fromWWW = r.flag("from-to-www-redirect", false)
	if text, ok := r.left[plainAnnotation]; ok {
		allowed, _ := strconv.ParseBool(text)
		r.forceHTTPS = r.forceHTTPS || !allowed
		delete(r.left, plainAnnotation)
	}
	if prefix := read(r, "x-forwarded-prefix", plain("/._-~")); prefix != "" {
		r.filters.RequestHeaders = filter.RequestHeaders{{Name: "X-Forwarded-Prefix", Value: prefix}}
	}
	if r.appRoot = r.redirect("app-root", "302"); r.appRoot != nil && r.appRoot.URL == "/?" {
		r.appRoot = nil
	}
	statuses := oneOf("301", "302", "303", "307", "308")
	r.filters.Redirect = cmp.Or(r.redirect("temporal-redirect", cmp.Or(read(r, "temporal-redirect-code", statuses), "302")),
		r.redirect("permanent-redirect", cmp.Or(read(r, "permanent-redirect-code", statuses), "301")))
}

func (r reader) redirect(name, status string) *filter.Redirect {
	return read(r, name, func(url string) (*filter.Redirect, error) {
		to, err := parseRedirect(url, status, false)
		if err == nil && checkRule(filter.Rule{Filters: filter.Config{Redirect: to}}) != nil {
			return nil, errors.New("a URL without $1 to $9")
		}
		return to, err
	})
}

func (r reader) readLimits() {
	timeout := func(name string) balancer.Timeout { return balancer.Timeout(read(r, name, seconds)) }
	t := &r.route.Timeouts
	t.Connect, t.Idle, t.ResponseHeader = timeout("proxy-connect-timeout"), timeout("proxy-send-timeout"), timeout("proxy-read-timeout")
	t.ResponseIdle, t.UpgradeIdle = t.ResponseHeader, t.ResponseHeader
	r.route.Body = read(r, "proxy-body-size", size)
	perSecond, perMinute := float64(read(r, "limit-rps", number)), float64(read(r, "limit-rpm", number))/60
	r.route.SourceRate = min(cmp.Or(perSecond, perMinute), cmp.Or(perMinute, perSecond))
	read(r, "proxy-buffering", oneOf("off")) // Jetway never buffers
	read(r, "proxy-request-buffering", oneOf("off"))
	read(r, "proxy-http-version", oneOf("1.1"))
}

func (r reader) readBackend() {
	o := &r.options
	protocol := read(r, "backend-protocol", oneOf("HTTP", "HTTPS", "GRPC", "GRPCS", "AUTO_HTTP"))
	o.HTTPS, o.HTTP2 = strings.HasSuffix(protocol, "S"), strings.HasPrefix(protocol, "GRPC")
	r.readMemberTLS()
	o.Sticky = read(r, "affinity", oneOf("cookie")) != ""
	read(r, "affinity-mode", oneOf("balanced", "persistent")) // sessions always stay
	read(r, "session-cookie-hash", anyText)                   // ingress-nginx has ignored it since 0.24
	cookie := balancer.StickyCookie{Name: read(r, "session-cookie-name", plain("-_.")), Path: read(r, "session-cookie-path", plain("/._-~")),
		Domain: strings.ToLower(strings.TrimPrefix(read(r, "session-cookie-domain", plain(".-")), ".")), SameSite: read(r, "session-cookie-samesite", oneOf("Lax", "Strict", "None")),
		MaxAge: cmp.Or(read(r, "session-cookie-max-age", seconds), read(r, "session-cookie-expires", seconds))}
	if o.Sticky {
		o.Cookie = cookie
	}
}

func (r reader) readCORS() {
	names := func(name, missing string) []string {
		if list := read(r, name, listOf(plain("-_*"))); list != nil {
			return list
		}
		return strings.Fields(missing)
	}
	_, listed := r.left[nginxPrefix+"cors-allow-origin"]
	c := &filter.CORS{AllowOrigins: read(r, "cors-allow-origin", listOf(parseOrigin)),
		AllowMethods:  names("cors-allow-methods", "GET PUT POST DELETE PATCH OPTIONS"),
		AllowHeaders:  names("cors-allow-headers", "DNT Keep-Alive User-Agent X-Requested-With If-Modified-Since Cache-Control Content-Type Range Authorization"),
		ExposeHeaders: names("cors-expose-headers", ""), AllowCredentials: r.flag("cors-allow-credentials", true), MaxAge: cmp.Or(read(r, "cors-max-age", seconds), 20*24*time.Hour)}
	if !listed {
		c.AllowOrigins = []string{"*"}
	}
	if r.flag("enable-cors", false) && c.AllowOrigins != nil {
		c.AllowCredentials = c.AllowCredentials && !slices.Contains(c.AllowOrigins, "*") // browsers accept none with *
		r.filters.CORS = withoutUselessStar(c)
	}
}

func parseOrigin(s string) (string, error) {
	origin, err := filter.ParseOrigin(s)
	if err != nil {
		return "", errors.New("origins such as https://app.example.com or https://*.example.com, or *")
	}
	return origin, nil
}

// withoutUselessStar removes what browsers would ignore.
func withoutUselessStar(c *filter.CORS) *filter.CORS {
	if c.AllowCredentials {
		c.ExposeHeaders = slices.DeleteFunc(slices.Clone(c.ExposeHeaders), func(name string) bool { return name == "*" })
	}
	return c
}

func (r reader) readCanary() {
	c := &canaryRules{header: read(r, "canary-by-header", plain("-_")), value: read(r, "canary-by-header-value", anyText), cookie: read(r, "canary-by-cookie", plain("-_.")),
		weight: read(r, "canary-weight", number), total: cmp.Or(read(r, "canary-weight-total", number), 100),
		pattern: read(r, "canary-by-header-pattern", func(s string) (string, error) {
			if checkMatch(&filter.Match{Regex: s}) != nil {
				return "", errors.New("a regular expression of RE2")
			}
			return s, nil
		})}
	if r.flag("canary", false) {
		r.canary = c
	}
}
