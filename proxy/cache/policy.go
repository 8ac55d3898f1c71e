package cache

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"jetway/proxy/http1"
)

// Options are the settings of an operator.
type Options struct {
	// how long to keep responses with status 200, 203, 301 or 308 if the member names no time; it never overrides `private`,
	// `no-store` or `no-cache`; 0s: they are not stored.
	// The `Age` of a response, and an old `Date`, shorten it
	TTL time.Duration `key:"ttl"`
	// how long after its time a response is still served while Jetway fetches a new one, if the member does not say.
	// Without `stale_if_error`, an error with `max-age` then replaces it. The time of that fetch is in no bill and no quota
	StaleWhileRevalidate time.Duration `key:"stale_while_revalidate"`
	// the same while members fail.
	// Requests that waited for an equal one then try the member themselves. Only a GET notices that a page is gone. In an elastic domain without members, a request first waits for one, and a hit starts one
	StaleIfError time.Duration `key:"stale_if_error"`
	// larger bodies are not stored.
	// A compressed entry has no ranges, and Jetway asks for ranges without compression. So a client that resumes a compressed download needs an
	// ETag in `If-Range`, or it joins parts that do not fit. A compressed body that unpacks to more than this, or that Jetway cannot unpack (such as `x-gzip`), is stored for each client address and `User-Agent`
	MaxBody int64 `key:"max_body" is:"size" default:"8MiB"`
	// how long a request waits for the response to an equal one, before it goes to a member itself; only 0.5 s for a range, or a body without a length; other cookies make no difference, so give long polls `cache: false`
	Wait time.Duration `key:"wait" default:"10s"`
	// request headers that change no response, see [the key](cache.md#what-is-kept-apart). Keep those of signatures, such as `X-Amz-Date`, out of it: a renewal replaces the signed `If-None-Match`
	IgnoreHeaders []string `key:"ignore_headers,optional" is:"header field"`
	// true: below `public_paths`, `private` in the member's Cache-Control does not count, as old versions of Gitea need it
	IgnorePrivate bool `key:"ignore_private"`
	// cookies that change no response, so they are no credentials; a `*` at the end stands for any text, as in `_ga*`
	IgnoreCookies []string `key:"ignore_cookies,optional" is:"cookie name"`
}

func (o *Options) ignoresCookie(name []byte) bool {
	return slices.ContainsFunc(o.IgnoreCookies, func(pattern string) bool {
		if begin, isPrefix := strings.CutSuffix(pattern, "*"); isPrefix {
			return len(name) >= len(begin) && string(name[:len(begin)]) == begin
		}
		return string(name) == pattern
	})
}

// policy is what a response allows.
type policy struct {
	born            time.Time // when its age was 0
	fresh           time.Duration
	whileRevalidate time.Duration // after fresh
	ifError         time.Duration // after fresh
	public          bool
}

// directives are those of Cache-Control. A time of -1 is missing.
type directives struct {
	maxAge, sharedMaxAge, whileRevalidate, ifError time.Duration

	public, mustRevalidate, mustUnderstand bool
	private, noStore                       bool
}

// forbids returns why the response must not be stored.
func (d directives) forbids() refusal {
	switch {
	case d.private:
		return isPrivate
	case d.noStore:
		return noStore
	}
	return none
}

// readDirectives reads the headers with this name. Of a repeated time the shortest counts, and a wrong one is 0.
func readDirectives(fields []http1.Field, header string) directives {
	d := directives{maxAge: -1, sharedMaxAge: -1, whileRevalidate: -1, ifError: -1}
	for i := range fields {
		if !http1.EqualFold(fields[i].Name, header) {
			continue
		}
		for token, rest, ok := http1.NextDirective(fields[i].Value); ok; token, rest, ok = http1.NextDirective(rest) {
			name, value, _ := bytes.Cut(token, []byte("="))
			set := func(to *time.Duration) {
				if t, _ := seconds(http1.Unquote(value)); *to < 0 || t < *to {
					*to = t
				}
			}
			var lower [32]byte
			switch string(appendLower(lower[:0], http1.Trim(name))) {
			case "max-age":
				set(&d.maxAge)
			case "s-maxage":
				set(&d.sharedMaxAge)
			case "stale-while-revalidate":
				set(&d.whileRevalidate)
			case "stale-if-error":
				set(&d.ifError)
			case "public":
				d.public = true
			case "must-revalidate", "proxy-revalidate":
				d.mustRevalidate = true
			case "must-understand":
				d.mustUnderstand = true
			}
			// Some applications write "private; max-age=0". What forbids counts there too, as it does for nginx.
			unquoted, _, _ := bytes.Cut(token, []byte(`"`))
			for word := range bytes.FieldsFuncSeq(unquoted, func(c rune) bool { return c == ';' || c == ' ' || c == '\t' }) {
				word, _, _ = bytes.Cut(word, []byte("="))
				d.private, d.noStore = d.private || isOneOf(word, "private"), d.noStore || isOneOf(word, "no-store", "no-cache")
			}
		}
		if http1.HasOpenQuote(fields[i].Value) { // it could hide private
			d.noStore = true
		}
	}
	return d
}

// seconds parses a time of HTTP (RFC 9111, 1.2.2).
func seconds(text []byte) (_ time.Duration, ok bool) {
	n := int64(0)
	for _, c := range text {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = min(n*10+int64(c-'0'), 1<<31)
	}
	return time.Duration(n) * time.Second, len(text) > 0
}

// parseDate parses the three forms of RFC 9110, 5.6.7; zero: it has none of them.
func parseDate(text []byte) time.Time {
	if len(text) == 0 {
		return time.Time{}
	}
	for _, layout := range [...]string{dateLayout, "Monday, 02-Jan-06 15:04:05 GMT", time.ANSIC} {
		if t, err := time.Parse(layout, string(text)); err == nil && len(t.Format(layout)) == len(text) { // Parse accepts more
			return t
		}
	}
	return time.Time{}
}

const dateLayout = "Mon, 02 Jan 2006 15:04:05 GMT"

// find returns the first header with this name, also if a filter has dropped it, and how many there are.
func find(fields []http1.Field, name string) (value []byte, count int) {
	for i := range fields {
		if http1.EqualFold(fields[i].Name, name) {
			if count++; count == 1 {
				value = fields[i].Value
			}
		}
	}
	return value, count
}

// readPolicy reads the headers that a member has sent.
func (v *Visit) readPolicy(status int, fields []http1.Field, now time.Time) (p policy, why refusal) {
	o, asked := v.Options, cmp.Or(v.SentAt, v.askedAt)
	has := func(name string) bool { _, n := find(fields, name); return n > 0 }
	d, cdn := readDirectives(fields, "cache-control"), readDirectives(fields, "cdn-cache-control")
	d.private = d.private && !(v.IsPublic && o.IgnorePrivate)
	kind, _ := find(fields, "content-type")
	ofNginx, _ := find(fields, "x-accel-expires") // an application that ran behind its cache may have no other way to say no
	switch why = cmp.Or(d.forbids(), cdn.forbids(), readDirectives(fields, "surrogate-control").forbids()); {
	case why != none:
		return p, why
	case string(ofNginx) == "0", string(ofNginx) == "off":
		return p, noStore
	case has("set-cookie"), has("set-cookie2"):
		return p, setsCookie
	case status < 200, status > 599, status == 206, status == 304, status == 401, status == 407, status == 412, status == 416, status == 429,
		d.mustUnderstand && !slices.Contains([]int{200, 203, 204, 300, 301, 302, 303, 307, 308, 404, 405, 410, 414, 501}, status):
		return p, ownStatus
	case has("trailer"), hasPrefix(kind, "text/event-stream"), hasPrefix(kind, "multipart/x-mixed-replace"):
		return p, isStream
	}
	sent, _ := find(fields, "date")
	date := parseDate(sent)
	if date.IsZero() {
		date = now
	}
	allowsStale := !d.mustRevalidate && d.sharedMaxAge < 0 // the operator's times
	switch expires, n := find(fields, "expires"); {
	case cdn.maxAge >= 0:
		p.fresh = cdn.maxAge
	case d.sharedMaxAge >= 0:
		p.fresh = d.sharedMaxAge
	case d.maxAge >= 0:
		p.fresh = d.maxAge
	case n > 0:
		if n == 1 {
			p.fresh = min(max(parseDate(expires).Sub(date), 0), 1<<31*time.Second)
		}
	case (status == 200 || status == 203 || status == 301 || status == 308) && readDirectives(fields, "pragma").forbids() == none:
		p.fresh = o.TTL
	}
	stale := func(ofCDN, ofMember, ofOperator time.Duration) time.Duration {
		switch {
		case d.mustRevalidate, cdn.mustRevalidate:
		case ofCDN >= 0:
			return ofCDN
		case ofMember >= 0:
			return ofMember
		case allowsStale && p.fresh > 0:
			return ofOperator
		}
		return 0
	}
	p.whileRevalidate, p.ifError = stale(cdn.whileRevalidate, d.whileRevalidate, o.StaleWhileRevalidate), stale(cdn.ifError, d.ifError, o.StaleIfError)
	if isExplicit := cdn.maxAge >= 0 || d.sharedMaxAge >= 0 || d.maxAge >= 0; p.fresh == 0 && (!isExplicit || p.whileRevalidate+p.ifError == 0) {
		return p, noLifetime
	}
	ages, _ := find(fields, "age")
	first, _, _ := bytes.Cut(ages, []byte(","))
	age, _ := seconds(http1.Trim(first))
	apparent := min(now.Sub(date), 1<<31*time.Second) - time.Second // Date has whole seconds
	p.born, p.public = now.Add(-max(apparent, age+now.Sub(asked))), d.public
	return p, none
}

// isPolicy reports whether readPolicy needs a header of the stored response after a 304 without it.
func isPolicy(name []byte) bool {
	return isOneOf(name, "cache-control", "cdn-cache-control", "expires")
}

func isOneOf(name []byte, names ...string) bool {
	for _, other := range names {
		if http1.EqualFold(name, other) {
			return true
		}
	}
	return false
}

func hasPrefix(text []byte, prefix string) bool {
	return len(text) >= len(prefix) && http1.EqualFold(text[:len(prefix)], prefix)
}

func appendLower(b, text []byte) []byte {
	for _, c := range text {
		if c >= 'A' && c <= 'Z' {
			c += 'a' - 'A'
		}
		b = append(b, c)
	}
	return b
}
