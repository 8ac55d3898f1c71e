package filter

import (
	"bytes"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"jetway/internal/problem"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// CORS tells browsers which other sites may call this one (Fetch Standard, 3.2).
type CORS struct {
	// such as `https://app.example.com` or `https://*.example.com`; `own_hosts`: the own hosts of the request's tenant, except in a 403 for the client's address;
	// `"*"`: all
	AllowOrigins []string `key:"allow_origins,required" is:"origin"`
	// methods that scripts may use; `"*"`: all
	AllowMethods []string `key:"allow_methods" is:"name or *" default:"GET, HEAD, POST, PUT, PATCH, DELETE"`
	// headers that scripts may send; `"*"`: all
	AllowHeaders []string `key:"allow_headers" is:"name or *" default:"*"`
	// headers that scripts may read, beside the few that browsers always show; `"*"`: all
	ExposeHeaders []string `key:"expose_headers" is:"name or *"`
	// true: browsers may send cookies; then allow_origins and expose_headers cannot have `"*"`
	AllowCredentials bool `key:"allow_credentials"`
	// how long browsers may remember the response to a preflight
	MaxAge time.Duration `key:"max_age" default:"10m" max:"1d"`

	OfGatewayAPI bool // allow_credentials may stand beside the origin "*", and preflights get expose_headers too
}

const ownHosts = "own_hosts"

// ParseOrigin returns an element of allow_origins as browsers would send it.
func ParseOrigin(s string) (string, error) {
	s = shortenIPv6(strings.TrimSuffix(strings.ToLower(s), "/"))
	switch {
	case s == "*", s == ownHosts:
		return s, nil
	case strings.Count(s, "/") == 2 && strings.ContainsFunc(s, func(c rune) bool { return c > unicode.MaxASCII }):
		return "", problem.New("", "the host in its xn-- form, as browsers send it")
	case !regexp.MustCompile(`^[a-z][a-z0-9+.-]*://((\*\.)?[\w-]+(\.[\w-]+)*|\[[0-9a-f:]+\])(:[1-9][0-9]{0,4})?$`).MatchString(s):
		return "", problem.New("", `a scheme and a host without a path, such as https://app.example.com or https://*.example.com, or own_hosts, or "*"`)
	case strings.HasPrefix(s, "https:"):
		return strings.TrimSuffix(s, ":443"), nil
	case strings.HasPrefix(s, "http:"):
		return strings.TrimSuffix(s, ":80"), nil
	}
	return s, nil
}

// shortenIPv6 gives the address in an origin its shortest form. A mapped one stays, because browsers write it without dots.
func shortenIPv6(origin string) string {
	_, rest, _ := strings.Cut(origin, "[")
	text, _, _ := strings.Cut(rest, "]")
	if addr, err := netip.ParseAddr(text); err == nil && !addr.Is4In6() {
		return strings.Replace(origin, "["+text, "["+addr.String(), 1)
	}
	return origin
}

// New implements Settings.
func (c *CORS) New(*Env) (Filter, error) {
	all := slices.Contains(c.AllowOrigins, "*")
	switch {
	case len(c.AllowOrigins) == 0:
		return Filter{}, problem.New("allow_origins is empty", "at least one origin, or cors: off")
	case c.AllowCredentials && all && !c.OfGatewayAPI:
		return Filter{}, problem.New(`with allow_credentials, the origin "*" would let every site act for your users`, "a list of origins")
	case c.AllowCredentials && slices.Contains(c.ExposeHeaders, "*"):
		return Filter{}, problem.New(`with allow_credentials, browsers ignore "*" in expose_headers`, "a list of headers")
	}
	methods, headers, exposed := strings.ToUpper(strings.Join(c.AllowMethods, ", ")), strings.Join(c.AllowHeaders, ", "), strings.Join(c.ExposeHeaders, ", ")
	age := strconv.Itoa(int(c.MaxAge / time.Second))
	allowed, refused := &Reply{Status: 204}, &Reply{Status: 403, Reason: "origin_not_allowed", Text: "Scripts of this origin may not call this site."}
	return Filter{About: "allows scripts of " + strings.Join(c.AllowOrigins, ", "),
		Routed: func(x *Exchange) *Reply {
			origin, next := x.Request.Field("origin", 0)
			if next < 0 {
				return nil
			}
			ok := c.lists(origin) || slices.Contains(c.AllowOrigins, ownHosts) && isOwnHost(x, origin)
			if x.State = ok; ok {
				x.Note("this origin is allowed")
			} else {
				x.Note("this origin is not allowed")
			}
			switch {
			case !isPreflight(x.Request):
				return nil
			case ok:
				return allowed
			}
			return refused
		},
		Response: func(x *Exchange) {
			x.Response.Drop("access-control-allow-origin")
			x.Response.Drop("access-control-allow-credentials")
			vary(x, "Origin")
			origin, next := x.Request.Field("origin", 0)
			if ok, _ := x.State.(bool); !ok && (next < 0 || !c.lists(origin)) { // the request can end before Routed
				return
			}
			if all && !c.AllowCredentials {
				x.AddResponseHeader("Access-Control-Allow-Origin", "*")
			} else {
				x.AddResponseHeader("Access-Control-Allow-Origin", string(origin))
			}
			if c.AllowCredentials {
				x.AddResponseHeader("Access-Control-Allow-Credentials", "true")
			}
			preflight := isPreflight(x.Request)
			if exposed != "" && (!preflight || c.OfGatewayAPI) {
				x.AddResponseHeader("Access-Control-Expose-Headers", exposed)
			}
			if preflight {
				allow(x, "Access-Control-Allow-Methods", methods, "Access-Control-Request-Method")
				allow(x, "Access-Control-Allow-Headers", headers, "Access-Control-Request-Headers")
				x.SetResponseHeader("Access-Control-Max-Age", age)
				return
			}
			if c := x.Route.Cluster; x.Reason != "" || c != nil && c.Config.LimitHeaders {
				x.AddResponseHeader("Access-Control-Expose-Headers", "Retry-After, RateLimit, RateLimit-Policy, X-Request-Id")
			}
		}}, nil
}

func isPreflight(r *http1.Request) bool {
	if string(r.Method) != "OPTIONS" {
		return false
	}
	_, next := r.Field("access-control-request-method", 0)
	return next >= 0
}

// allow sets a list in the response to a preflight. In place of * it names what the browser asks for, because a *
// counts neither with credentials nor for Authorization.
func allow(x *Exchange, name, list, question string) {
	if strings.Contains(list, "*") {
		list = string(bytes.Join(slices.Collect(items(&x.Request.Header, question)), []byte(", ")))
		vary(x, question)
	}
	x.SetResponseHeader(name, list)
}

// lists reports whether an origin matches one of allow_origins, other than own_hosts.
func (c *CORS) lists(origin []byte) bool {
	return slices.ContainsFunc(c.AllowOrigins, func(pattern string) bool {
		if pattern == ownHosts || !matches(pattern, origin) {
			return false
		}
		star := strings.IndexByte(pattern, '*')
		return star <= 0 || tenant.ValidName(origin[star:len(origin)-len(pattern)+star+1])
	})
}

// isOwnHost reports whether an origin is an own host of the request's tenant. It must be as safe as the request, and have
// the usual port or that of the request.
func isOwnHost(x *Exchange, origin []byte) bool {
	u, err := url.Parse(string(origin))
	if err != nil || u.Scheme+"://"+u.Host != string(origin) || u.Scheme != "https" && (u.Scheme != "http" || x.HTTPS) ||
		u.Port() != "" && !bytes.HasSuffix(x.Request.RawHost, []byte(":"+u.Port())) || !x.hasTenant() {
		return false
	}
	own, _ := x.Table.OwnHost([]byte(u.Hostname()), x.Client, x.Now.UnixNano())
	return own != nil && own.Tenant == string(x.Route.Tenant.Name())
}
