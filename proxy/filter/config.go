package filter

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
)

// Config has one field for each filter; the zero value of a field means none. Requests pass
// them from top to bottom, responses from bottom to top.
//
// The tags are those of package config, and these:
//
//   - short:"KEY" lets a single value stand for a section with this key.
//   - whole:"KEY" says that a section inherits no keys, and switches off the filter KEY, if it names one.
//   - per:"host" says that all domains of a host must have the same settings. If that depends on
//     the settings, they have a method isPerHost.
//   - from:"KEY" stands in place of key, if package config sets the field from another one.
//   - also:"no host" says that the settings of services.defaults apply to requests that no host matches.
type Config struct {
	// other settings for some requests of a host, by path, method, header or query, see [rules](routing.md#rules); a lower
	// level replaces the list, apart from its [guards](routing.md#guards), and `off` ends these too.
	// A guard knows the usual ways in which members read a path, parameter or header, but not all, and reads no body,
	// so
	// keep your application's own checks. With Fastify 4, use 4.26 or later and set `useSemicolonDelimiter: false`, or a `;` passes the guards of host patterns and those that a parameter lifts,
	// and hides the parameter of a rewrite. A `;` before the last segment gets 400 if the rule lifts or replaces a login, and the path up to it has another rule. `jetway check` does not warn if a rule hides the limits of another, has a `tenant_burst` without a rate, or has
	// timeouts beyond `total`. `jetway explain` shows no timeouts or retries, and names the service for a limit of its sub-domain
	Rules Rules `key:"rules,optional" per:"host"`
	// lets scripts of other sites call this one, see [CORS](routing.md#cors); a list stands for allow_origins. It replaces `Access-Control-Allow-Origin` and
	// `-Credentials`, also those of `response_headers`. A preflight has no values of
	// headers, so it gets the first rule with their names. A rule with `methods` or `headers` needs its own `cors` if a wider rule has another. A request
	// that Jetway cannot read, such as one that gets 431, has no such headers, nor has the 404 for one that no service takes. `redirect: https` also redirects preflights, which browsers refuse. An origin cannot be `null`, or have `*` as its port
	CORS *CORS `key:"cors" short:"allow_origins"`
	// required: 401 without a [credential](credentials.md) of `identify`; optional: a request can come without one, and
	// then has no quota and is in no bill; ignored: Jetway checks none
	Credential Credential  `key:"credential,optional" words:"optional,required,ignored" missing:"required if identify has only credentials; a mistake if it also has names"`
	Identify   Identify    `from:"identify" per:"host"`
	ClientCert *ClientCert `from:"client_certificate"` // only added routes have it
	// asks for a [password](logins.md#passwords); a single value stands for file.
	// Members get `Authorization` too, unless `request_headers` removes it
	BasicAuth *BasicAuth `key:"basic_auth" short:"file"`
	// [a service](logins.md#forward-auth) decides about each request; a single value is the `url`
	ForwardAuth *ForwardAuth `key:"forward_auth" short:"url"`
	// `true` [stores responses](cache.md) that members allow a shared cache to store, unless `response_headers` forbids it; a single value stands for ttl. Unannounced trailers of a member with HTTP/2 can be missing in hits, and `Cache-Status` can say `stored` before trailers prevent it. A response that repeats a loopback address, or a cookie or header of under 8 characters (13 if it is a lower-case word), reaches other clients, also if `add_header` of an Ingress has put it there. A cache in a member, such as Varnish, needs `Vary: X-Tenant-Name` from the application if the URL names no tenant. Any 304 renews a stored response, whatever its ETag. An empty `Vary` counts as none. A hit can repeat another client's correlation ID of under 8 characters. A zstd body of several frames can count as unreadable. A client that accepts an encoding gets it, whatever its weight. A resumed download of a file that the member has precompressed gets plain bytes unless the member compares `If-Range`. Each encoding expires by itself, so a range can come from an older version. A hit ignores `Accept-Ranges: none`, and sends the whole body for several ranges. While a response keeps breaking off, waiting requests try it one by one, up to `wait`
	Cache *Cache `key:"cache" short:"ttl"`
	// `true` compresses the responses of members, see [compression](routing.md#compression). An ETag without quotes is dropped. With this, `cors` or a credential in a header such as `X-Api-Key`,
	// members must repeat their `Vary` in a 304, because Jetway adds its own. Jetway marks ETags, and removes the mark from `If-Match` only where the same
	// encoding is on, so include the methods that write. HEAD gets the headers of the plain response, unless it is cached. Responses with a digest or `no-transform` stay as they are. Ranges are not compressed,
	// so a client that resumes a compressed download needs an ETag in `If-Range`
	Compress *Compress `key:"compress" short:"encodings"`
	// HTML that browsers get for errors, see [pages](routing.md#error-pages); a single value stands for file.
	// Headers that are malformed or too large, and any malformed request at an own host, can get plain text. These pages are not compressed, and always count as HTML
	Pages *Pages `key:"pages" short:"file" also:"no host"`
	// how long browsers must use only HTTPS for these hosts, such as 1y; Jetway sends Strict-Transport-Security over
	// HTTPS, unless the member has sent its own, or Jetway refuses the request before it knows the service; 0s: not sent. For `preload`, use `response_headers`, which HTTP gets too
	HSTS HSTS `key:"hsts" is:"age"`
	// `NAME: value`, set in all responses (in Jetway's errors, only `Strict-Transport-Security`), in place of the headers with these names; `""` only removes
	// them; not `Set-Cookie`, no placeholders, and not in 103 or trailers; the cache still adds `Cache-Status` to a miss; only its hits get a `Date` that a member has left out.
	// `Cache-Control: private` also removes a member's `X-Accel-Expires`, `Surrogate-Control` and the like, which caches in front would prefer; `no-store` does not.
	// A `Vary` here hides that of the member, so a cache in front can mix tenants; an empty one also takes `Accept-Encoding` from hits that are not compressed.
	// A rule can replace the `private` or `no-store` of its service for clients, but the cache still obeys it
	ResponseHeaders ResponseHeaders `key:"response_headers" is:"headers"`
	// `NAME: value`, set in the requests to members, in place of the client's headers with these names; also
	// `add: {NAME: value}` and `remove: [NAME]`; a value can contain `{tenant}`, `{tenant_id}`, `{plan}`, `{client}`,
	// `{host}`, `{scheme}`, `{request_id}` and [more](routing.md#headers). Rules and placeholders see only what the client has sent, and no header of a login. So copy no header onto itself, as nginx files do: `Cookie`, `Range` and `If-Match` would lose what sessions, `cache` and `compress` change in them. An empty result removes the header; `{header_x_request_id}` is empty unless a trusted proxy sends it, without characters such as `:`. A header `X-Request-Id` that you set changes no log. `jetway check` does not know all variables of other proxies, such as `%REQ(X-A)%`
	RequestHeaders RequestHeaders `key:"request_headers,optional" is:"header changes"`
	// Jetway responds with a [redirect](routing.md#redirects); a single value is the `url`.
	// It drops a `?` that nothing follows, and also redirects the ACME challenges of members. `jetway check` finds no loops
	Redirect *Redirect `key:"redirect_to" short:"url" whole:"respond"`
	// Jetway sends a [fixed response](routing.md#fixed-responses); a single value is the `status`.
	// Its requests count as load, and so wake an empty elastic cluster; with a 5xx they count as errors, also for alarms. A bill never has them as `refused`
	Respond *Respond `key:"respond" short:"status" whole:"redirect_to"`
	// members get [another path or Host](routing.md#changed-paths); parameters of `Link`, such as `imagesrcset`, are not translated. A group such as `$1` keeps the
	// suffix that affinity `route` adds to `;jsessionid=`. `explain` shows the result, and hides only a variable behind
	// a `?` that is written in the file, if its value has 6 characters or more and no `$1`, which counts as a group
	URLRewrite *URLRewrite `key:"url_rewrite" whole:""`

	Off []string // keys that the file has switched off
}

// Entry is one field of a Config.
type Entry struct {
	Key      string
	Settings Settings // nil: none
	Off      bool     // it is switched off, and not only missing
	PerHost  bool     // it has the tag per:"host"
}

// Entries returns all fields, in their order.
func (c Config) Entries() []Entry {
	list := make([]Entry, 0, reflect.TypeFor[Config]().NumField())
	for field, value := range reflect.ValueOf(c).Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("key"), ",")
		if key = cmp.Or(key, field.Tag.Get("from")); key == "" {
			continue
		}
		e := Entry{Key: key, Off: slices.Contains(c.Off, key), PerHost: field.Tag.Get("per") == "host"}
		if !value.IsZero() {
			e.Settings = value.Interface().(Settings)
		}
		if s, ok := e.Settings.(interface{ isPerHost() bool }); ok {
			e.PerHost = s.isPerHost()
		}
		list = append(list, e)
	}
	return list
}

// ForNoHost returns only the fields with the tag also:"no host".
func (c Config) ForNoHost() Config {
	for field, value := range reflect.ValueOf(&c).Elem().Fields() {
		if field.Tag.Get("also") != "no host" {
			value.SetZero()
		}
	}
	return c
}
