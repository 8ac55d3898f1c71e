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
	dialect *dialect
	order   string // lowest for the one that wins a conflict
	faults  []*fault
	price   int64 // see priceOfAnnotations
	refused bool  // it wants to restrict access in a way that Jetway cannot

	hasLostGuard           bool     // it is refused for a source range or a login
	loss                   loss     // see lostClassOf
	keptOut                bool     // the result of keepsOut before the loss
	serverWithoutLocations *snippet // for the hosts on which they cannot be

	regex, useRegex, plainHTTP, forceHTTPS, fromWWW bool
	aliases                                         []string
	allow, deny                                     []netip.Prefix
	route                                           balancer.Rule
	filters                                         filter.Config
	rewrite, memberHost                             string
	appRoot                                         *filter.Redirect
	redirectURL, redirectStatus                     string
	location, server                                *snippet              // nil: none
	limit                                           *balancer.SourceLimit // nil: none
	fallback                                        string                // the Service for errors, and for paths without pods
	errorCodes                                      []int
	clientAuth                                      *clientAuth // nil: none
	options                                         backendOptions
	ciphers                                         []uint16 // nil: the usual ones
	cookie                                          balancer.CookieFlags
	canary                                          *canaryRules // nil: it is none
	secrets
}

// reader reads the annotations of ingress-nginx, and knows which ones are left.
type reader struct {
	*parsedIngress
	left map[string]string
}

// restricts reports whether it wants to keep some clients out.
func (p *parsedIngress) restricts() bool {
	return p.hasLostGuard || p.allow != nil || p.deny != nil || p.hasLogin() || p.location != nil && p.location.access != nil
}

// guardsPaths reports whether some requests for its paths must not reach the pods of a wider one.
func (p *parsedIngress) guardsPaths() bool {
	return p.refused || p.restricts() || p.location != nil && (p.location.status != 0 || p.location.rewrites != nil)
}

var (
	errNotSupported = errors.New("it is not supported")
	errOtherPrefix  = errors.New("its prefix is not " + nginxPrefix)
)

func parseIngress(in *ingress, d *dialect) *parsedIngress {
	r := reader{&parsedIngress{dialect: d, order: in.Metadata.order()}, d.annotationsOf(in)}
	if delete(r.left, classAnnotation); len(r.left) > 0 {
		r.price = priceOfAnnotations(r.left)
		r.readPaths()
		if n := len(in.Spec.Rules); n*len(r.aliases) > costMax/rulePrice {
			r.reject(nginxPrefix+"server-alias", "", fmt.Errorf("%d names are too many for %d rules", len(r.aliases), n))
			r.aliases = nil
		}
		r.readLimits(in)
		r.readBackend()
		r.readErrorPages()
		r.readCORS()
		r.readCanary()
		r.readAccess()
		r.readClientAuth()
		r.readSnippets(in)
		if d != nil {
			r.ciphers = r.read("ssl-ciphers", cipherSuites)
		}
		r.options.seal()
	}
	if len(in.Spec.Rules) == 0 {
		r.refuseHostGuards()
	}
	if r.canary != nil {
		r.canary.name = in.Key()
	}
	for _, name := range slices.Sorted(maps.Keys(r.left)) {
		r.leave(in, name)
	}
	if d != nil {
		r.followDialect(in)
	}
	return r.parsedIngress
}

// refuseHostGuards is for an Ingress without rules. Its default backend gets the requests of hosts that belong to others.
func (r reader) refuseHostGuards() {
	why := errors.New("it needs a rule with a host")
	if r.clientAuth != nil {
		r.refuse(nginxPrefix+"auth-tls-secret", why)
	}
	if r.server != nil && r.server.locations != nil {
		r.refuse(nginxPrefix+"server-snippet", why)
	}
	if r.refused {
		r.server = nil
	}
}

// followDialect adds what ingress-nginx and its ConfigMap mean for an Ingress.
func (r reader) followDialect(in *ingress) {
	key := []byte(in.Key() + "\x00")
	for i := range key { // among those of one second, the last name wins
		key[i] = ^key[i]
	}
	d := r.dialect
	r.order = in.Metadata.CreationTimestamp + " " + string(key)
	for _, name := range d.forbidden {
		why := errors.New("the ConfigMap has allow-snippet-annotations: false")
		if text := in.Metadata.Annotations[name]; guardsHost(text) {
			r.refuse(name, why)
		} else if text != "" {
			r.faults = append(r.faults, faultf("AnnotationIgnored", "the annotation %s is ignored: %v", name, why).remedy("remove the annotation, or allow snippets"))
		}
	}
	switch hasRanges := r.allow != nil || r.deny != nil || d.blocked != nil || r.location.and(r.server).and(d.location).and(d.server).access != nil; {
	case d.refusal != "":
		r.refused, r.faults = true, append(r.faults, faultf("Refused", "the Ingress is not served, because %s", d.refusal).
			remedy(cmp.Or(d.wayOut, "name a copy of the ConfigMap without this in ingress.nginx_config_map")))
	case d.behindProxy != "" && hasRanges:
		r.refused, r.faults = true, append(r.faults, faultf("Refused", "the Ingress is not served, because its source ranges would see the address of a proxy: the ConfigMap has %s", d.behindProxy).
			remedy("set trusted_proxies, or proxy_protocol on the listeners"))
	}
}

// leave reports an annotation that nothing has read.
func (r reader) leave(in *ingress, name string) {
	_, short, _ := strings.Cut(name, "/")
	same, hasTwin := in.Metadata.Annotations[nginxPrefix+short]
	ignore := func(why string) {
		r.faults = append(r.faults, faultf("AnnotationIgnored", "the annotation %s is ignored: %s", name, why).harmless())
	}
	switch isOwn := name == nginxPrefix+short; {
	case !isOwn && hasTwin && same == r.left[name]: // charts often have the same annotation for several controllers
	case !isOwn && !hasTwin && r.dialect != nil && isGuardWithOtherPrefix(name, r.left[name]):
		r.refuse(name, errOtherPrefix)
	case !isOwn && r.dialect != nil && !isGuardOfOtherNginx(name, r.left[name]):
		ignore("it is for another controller, so ingress-nginx ignores it too")
	case !isOwn, restrictsAccess(name, r.left[name]), changesRequests(short, r.left[name]):
		r.reject(name, r.left[name], errNotSupported)
	default:
		ignore("it only tunes nginx, or ingress-nginx does not know it either")
	}
}

// changesRequests reports whether clients or pods can notice that Jetway ignores an annotation of ingress-nginx.
func changesRequests(name, text string) bool {
	switch name {
	case "proxy-next-upstream":
		return containsOneOf(text, "http_", "off", "non_idempotent")
	case "session-cookie-change-on-failure", "upstream-hash-by-subset", "use-port-in-redirects",
		"relative-redirects", "enable-opentelemetry", "service-upstream":
		return isOn(text)
	case "enable-access-log":
		return !isOn(text)
	case "affinity-canary-behavior", "custom-headers", "fastcgi-index", "fastcgi-params-configmap", "limit-connections", "limit-rate", "limit-rate-after", "mirror-target",
		"ssl-ciphers", "proxy-cookie-domain", "proxy-cookie-path", "proxy-redirect-from", "proxy-redirect-to", "limit-whitelist", "limit-allowlist", "limit-burst-multiplier":
		return text != "off" && text != "0" && text != ""
	}
	return false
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
	return prefix+"/" != nginxPrefix && restrictsInOtherWords(prefix, short, value) || containsOneOf(strings.ReplaceAll(short, "-list", "list"), "auth", "whitelist", "allowlist", "denylist", "blacklist", "blocklist",
		"source-range", "cidr", "snippet", "modsecurity", "owasp", "waf", "app-protect", "mergeable", "middleware", "plugin", "policies", "jwt", "oidc", "passthrough", "client-ca", "tls.options", "proxy-ssl")
}

// reject reports an annotation that Jetway cannot follow.
func (r reader) reject(name, text string, why error) {
	if restrictsAccess(name, text) {
		r.refuse(name, why)
	} else {
		r.faults = append(r.faults, faultf("AnnotationIgnored", "the annotation %s is ignored: %v", name, why).remedy(wayOutFor(name, why)))
	}
}

func (r reader) refuse(name string, why error) {
	short, isOwn := strings.CutPrefix(name, nginxPrefix)
	r.refused, r.hasLostGuard = true, r.hasLostGuard || isOwn && containsOneOf(short, "list", "range", "auth") && !strings.HasPrefix(short, "auth-tls")
	r.faults = append(r.faults, faultf("Refused", "the Ingress is not served, because the annotation %s can restrict access: %v", name, why).remedy(wayOutFor(name, why)))
}

// wayOutFor says what people can do about an annotation.
func wayOutFor(name string, why error) string {
	if errors.Is(why, errOtherPrefix) {
		return "give all annotations for ingress-nginx that prefix, or remove this one"
	}
	for _, known := range [][2]string{{"snippet", "keep only headers, expires, allow, deny, return, location and rewrite with a flag there; use annotations or the application for the rest"},
		{"modsecurity", "put a firewall in front of Jetway, and remove the annotation"}, {"owasp", "put a firewall in front of Jetway, and remove the annotation"},
		{"passthrough", "give the pods their own Service of the type LoadBalancer, or use backend-protocol: HTTPS"}, {"auth-type", "use auth-type: basic, or auth-url"},
		{"satisfy", "use only one login"}, {"limit-connections", "use a class of ingress-nginx, or limit-rps"},
		{"custom-headers", "use more_set_headers in configuration-snippet"}, {"auth-proxy-set-headers", "use proxy_set_header in auth-snippet"},
		{"backend-protocol", "put a web server in front of the pods"}, {"proxy-redirect", "Jetway replaces only the address of the pod in Location; tell the application its public URL"},
		{"proxy-cookie", "let the application set this in its cookies"}} {
		if strings.Contains(name, known[0]) {
			return known[1]
		}
	}
	if errors.Is(why, errNotSupported) {
		return "remove the annotation if you can do without it"
	}
	return "correct the value"
}

// read returns the value of an annotation; if it is missing or wrong, that of the ConfigMap or else the zero value.
func (r reader) read[T any](name string, parse func(string) (T, error)) (none T) {
	text, ok := r.left[nginxPrefix+name]
	if delete(r.left, nginxPrefix+name); !ok {
		return none
	}
	value, err := parse(strings.TrimSpace(text))
	if err != nil {
		r.reject(nginxPrefix+name, text, fmt.Errorf("%.80q is wrong; expected %w", text, err))
		if d := r.dialect; d != nil && d.defaults[nginxPrefix+name] != "" && text != "" { // an empty one switches it off
			if usual, err := parse(strings.TrimSpace(d.defaults[nginxPrefix+name])); err == nil {
				return usual
			}
		}
		return none
	}
	return value
}

func anyText(s string) (string, error) { return s, nil }

func expression(s string) (string, error) {
	if checkMatch(&filter.Match{Regex: s}) != nil {
		return "", errors.New("a regular expression of RE2")
	}
	return s, nil
}

// plain returns a parser for letters, digits and some other characters.
func plain(others string) func(string) (string, error) {
	return func(s string) (string, error) {
		if !isPlain(s, others) {
			return "", fmt.Errorf("only letters, digits and %s", others)
		}
		return s, nil
	}
}

// notTooLong limits a parser to texts that fit into a regular expression.
func notTooLong(parse func(string) (string, error)) func(string) (string, error) {
	return func(s string) (string, error) {
		if len(s) > literalSizeMax {
			return "", fmt.Errorf("at most %d KiB", literalSizeMax>>10)
		}
		return parse(s)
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
	return missing != r.read(name, func(s string) (differs bool, _ error) {
		on, err := strconv.ParseBool(s) // as ingress-nginx: "no" does not end a redirect to HTTPS
		if err != nil {
			return false, errors.New("true or false")
		}
		return on != missing, nil
	})
}

func (r reader) readPaths() {
	r.rewrite, r.memberHost = r.read("rewrite-target", anyText), r.read("upstream-vhost", func(s string) (string, error) {
		if s == "$host" || s == "$http_host" || s == "$best_http_host" {
			return "", nil
		}
		_, err := plain(".-:")(variables{"n", "i", "s", "1"}.replaceIn(s))
		return s, err
	})
	r.useRegex = r.flag("use-regex", false)
	r.regex = r.useRegex || r.rewrite != ""
	r.plainHTTP, r.forceHTTPS = !r.flag("ssl-redirect", true), r.flag("force-ssl-redirect", false)
	r.aliases = r.read("server-alias", listOf(func(s string) (string, error) {
		if !isPlain(strings.TrimPrefix(s, "*."), ".-") || s[0] == '.' {
			return "", errors.New("host names")
		}
		return strings.ToLower(s), nil
	}))
	r.fromWWW = r.flag("from-to-www-redirect", false)
	if text, ok := r.left[plainAnnotation]; ok && r.dialect == nil {
		allowed, _ := strconv.ParseBool(text)
		r.forceHTTPS = r.forceHTTPS || !allowed
		delete(r.left, plainAnnotation)
	}
	if prefix := r.read("x-forwarded-prefix", plain("/._-~")); prefix != "" {
		r.filters.RequestHeaders = filter.RequestHeaders{{Name: "X-Forwarded-Prefix", Value: prefix}}
	}
	r.appRoot = r.read("app-root", func(url string) (*filter.Redirect, error) { return parseRedirect(withGroups(url, 0), "302", false) })
	if r.appRoot != nil && r.appRoot.URL == "/?" {
		r.appRoot = nil
	}
	for _, kind := range [][2]string{{"permanent-redirect", "301"}, {"temporal-redirect", "302"}} {
		status := cmp.Or(r.read(kind[0]+"-code", oneOf("301", "302", "303", "307", "308")), kind[1])
		if url := r.read(kind[0], func(url string) (string, error) {
			_, err := parseRedirect(variables{"n", "i", "s", "1"}.replaceIn(url), status, false)
			return url, err
		}); url != "" {
			r.redirectURL, r.redirectStatus = url, status
		}
	}
}

func (r reader) readCORS() {
	names := func(name, missing string) []string {
		if list := r.read(name, listOf(plain("-_*"))); list != nil {
			return list
		}
		return strings.Fields(missing)
	}
	_, listed := r.left[nginxPrefix+"cors-allow-origin"]
	c := &filter.CORS{AllowOrigins: r.read("cors-allow-origin", listOf(parseOrigin)),
		AllowMethods:  names("cors-allow-methods", "GET PUT POST DELETE PATCH OPTIONS"),
		AllowHeaders:  names("cors-allow-headers", "DNT Keep-Alive User-Agent X-Requested-With If-Modified-Since Cache-Control Content-Type Range Authorization"),
		ExposeHeaders: names("cors-expose-headers", ""), AllowCredentials: r.flag("cors-allow-credentials", true), MaxAge: cmp.Or(r.read("cors-max-age", seconds), 20*24*time.Hour)}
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
	c := &canaryRules{header: r.read("canary-by-header", plain("-_")), value: r.read("canary-by-header-value", notTooLong(anyText)),
		cookie: r.read("canary-by-cookie", notTooLong(plain("-_."))), weight: r.read("canary-weight", number), total: cmp.Or(r.read("canary-weight-total", number), 100),
		pattern: r.read("canary-by-header-pattern", expression)}
	if r.flag("canary", false) {
		r.canary, c.price = c, priceOfPattern(c.pattern)+int64(len(c.value)+2*len(c.cookie))*stepPrice
	}
}
