package filter

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/valyala/fasthttp"

	"jetway/internal/problem"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// RequestHeaders changes the headers that members get.
type RequestHeaders []Header

// Check returns why a header cannot be in the list. Package config also refuses those of the tenant.
func (RequestHeaders) Check(h Header) error {
	is := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return http1.SameHeader([]byte(h.Name), name) })
	}
	switch {
	case is("proxy") && h.Value == "": // members never get it
	case !http1.MaySet(h.Name), is("host"):
		want := "another header, such as X-Environment"
		if is("host") {
			want = "no such line, because members get the client's Host; for another one, url_rewrite: {hostname: app.internal}"
		} else if is("upgrade", "connection") {
			want = "no such line, because WebSocket works without it"
		}
		return problem.New(fmt.Sprintf("Jetway cannot change the header %q in requests", h.Name), want)
	case h.Add && is("x-forwarded-proto", "x-forwarded-host", "x-forwarded-port", "x-real-ip", "x-request-id", "x-client-cert-subject"):
		return problem.New(fmt.Sprintf("the header %q has only one value", h.Name), h.Name+": VALUE, outside of add")
	}
	_, err := parseValue(h.Value)
	return err
}

// New implements Settings.
func (list RequestHeaders) New(*Env) (Filter, error) {
	values, err := list.parse()
	if err != nil {
		return Filter{}, err
	}
	var replaced []string
	for _, h := range list {
		if !h.Add {
			replaced = append(replaced, h.Name)
		}
	}
	return Filter{About: describe(list), adds: true, replaced: replaced, Request: func(x *Exchange) *Reply {
		for i := range list {
			h, begin := &list[i], len(x.text)
			if x.DryRun && h.Shown != "" {
				x.text = append(x.text, h.Shown...)
			} else {
				for _, p := range values[i] {
					x.text = p(x.text, x)
				}
			}
			x.addEdit(h.Name, begin, h.Add)
		}
		return nil
	}}, nil
}

// parse returns the parts of each value.
func (list RequestHeaders) parse() (values [][]part, err error) {
	values = make([][]part, len(list))
	for i, h := range list {
		if values[i], err = parseValue(h.Value); err != nil {
			return nil, err
		}
	}
	return values, nil
}

// part appends a part of a value. Nothing that it appends is read as a placeholder.
type part func(b []byte, x *Exchange) []byte

// parseValue splits a value at its placeholders. {{word}} is the text {word}, and other braces are text, too.
func parseValue(value string) (parts []part, err error) {
	text := func(s string) {
		if s != "" {
			parts = append(parts, func(b []byte, _ *Exchange) []byte { return append(b, s...) })
		}
	}
	end := 0
	for _, at := range bracesIn(value) {
		text(value[end:at[0]])
		end = at[1]
		name := value[at[0]+1 : end-1]
		if name[0] == '{' {
			text(name)
			continue
		}
		p := placeholder(name)
		if p == nil {
			return nil, problem.New("{"+name+"} is no placeholder", "{tenant}, {tenant_id}, {plan}, {client}, {host}, {scheme}, {request_id}, {method}, {uri}, {path}, {query}, {port} or {header_NAME}, or {{"+name+"}} for this text")
		}
		parts = append(parts, p)
	}
	text(value[end:])
	return parts, nil
}

// HasTextOfClient reports whether a value has a placeholder that a client can fill as it likes.
func HasTextOfClient(value string) bool {
	return slices.ContainsFunc(bracesIn(value), func(at []int) bool {
		name := value[at[0]+1 : at[1]-1]
		return name[0] != '{' && !slices.Contains([]string{"tenant", "tenant_id", "plan", "client", "scheme", "request_id", "port"}, name)
	})
}

// bracesIn returns where a value has {word} and {{word}}.
func bracesIn(value string) [][]int {
	return regexp.MustCompile(`\{\{\w+\}\}|\{\w+\}`).FindAllStringIndex(value, -1)
}

// placeholder returns the part with this name; nil: there is none. Those of the tenant are empty unless the
// directory has it, because any other name is only what the client claims.
func placeholder(name string) part {
	ofTenant := func(p part) part {
		return func(b []byte, x *Exchange) []byte {
			if x.Route.Tenant.Outcome != tenant.Known {
				return b
			}
			return p(b, x)
		}
	}
	switch name {
	case "tenant":
		return ofTenant(func(b []byte, x *Exchange) []byte { return append(b, x.Route.Tenant.Name()...) })
	case "tenant_id":
		return ofTenant(func(b []byte, x *Exchange) []byte { return x.Route.Tenant.AppendID(b) })
	case "plan":
		return ofTenant(func(b []byte, x *Exchange) []byte {
			if p := x.Tenants.Plan(&x.Route.Tenant); p != nil {
				return append(b, p.Name...)
			}
			return b
		})
	case "client":
		return func(b []byte, x *Exchange) []byte { return x.Forwarding.Known().AppendTo(b) }
	case "host":
		return func(b []byte, x *Exchange) []byte { return append(b, x.Request.Host...) }
	case "scheme":
		return func(b []byte, x *Exchange) []byte { return append(b, x.scheme()...) }
	case "request_id":
		return func(b []byte, x *Exchange) []byte { return append(b, x.ID...) }
	case "method":
		return func(b []byte, x *Exchange) []byte { return append(b, x.Request.Method...) }
	case "path":
		return func(b []byte, x *Exchange) []byte { return append(b, x.SentPath...) }
	case "query":
		return func(b []byte, x *Exchange) []byte { return append(b, x.Request.Query...) }
	case "uri":
		return func(b []byte, x *Exchange) []byte { return append(append(b, x.SentPath...), x.query()...) }
	case "port":
		return func(b []byte, x *Exchange) []byte { return strconv.AppendUint(b, x.clientPort(), 10) }
	case "header_host":
		return func(b []byte, x *Exchange) []byte { return append(b, x.Request.RawHost...) }
	}
	if name, ok := strings.CutPrefix(name, "header_"); ok && name != "" {
		if name = strings.ReplaceAll(name, "_", "-"); strings.EqualFold(name, "x-request-id") { // only a trusted proxy gives one
			return func(b []byte, x *Exchange) []byte { return append(b, x.Request.ID...) }
		}
		return func(b []byte, x *Exchange) []byte {
			begin := len(b)
			for value, next := x.Request.Field(name, 0); next >= 0; value, next = x.Request.Field(name, next) {
				b = appendItem(b, begin, name, value)
			}
			return b
		}
	}
	return nil
}

// clientPort returns the port to which the client has connected. If a trusted proxy names the scheme, that of the listener
// is only for this proxy.
func (x *Exchange) clientPort() uint64 {
	fw := x.Forwarding
	if port, ok := parsePort(fw.Port); ok {
		return port
	}
	if len(fw.Proto) == 0 {
		return uint64(x.PublicPort)
	}
	host := x.Request.RawHost
	if len(fw.Host) > 0 {
		host = fw.Host
	}
	if i := bytes.LastIndexByte(host, ':'); i >= 0 {
		if port, ok := parsePort(host[i+1:]); ok {
			return port
		}
	}
	if x.HTTPS {
		return 443
	}
	return 80
}

func parsePort(text []byte) (port uint64, ok bool) {
	if len(text) == 0 { // the error would allocate
		return 0, false
	}
	port, err := strconv.ParseUint(string(text), 10, 16)
	return port, err == nil && port > 0
}

// parseURL is parseValue for a URL, which can also have the groups of a rule, {search} for the query with its question mark,
// and {escaped_uri}.
func parseURL(url string) (parts []part, _ error) {
	end := 0
	for _, at := range append(regexp.MustCompile(`\$[1-9]|\{search\}|\{escaped_uri\}`).FindAllStringIndex(url, -1), []int{len(url), len(url)}) {
		before, err := parseValue(url[end:at[0]])
		if err != nil {
			return nil, err
		}
		parts, end = append(parts, before...), at[1]
		switch name := url[at[0]:at[1]]; name {
		case "":
		case "{search}":
			parts = append(parts, func(b []byte, x *Exchange) []byte { return append(b, x.query()...) })
		case "{escaped_uri}":
			parts = append(parts, func(b []byte, x *Exchange) []byte { return fasthttp.AppendQuotedArg(b, x.Request.Target) })
		default:
			parts = append(parts, func(b []byte, x *Exchange) []byte { return append(b, x.groups()[name[1]-'0'].text...) })
		}
	}
	return parts, nil
}

// fill returns the text of parts for this request.
func (x *Exchange) fill(parts []part) string {
	b := x.text[len(x.text):]
	for _, p := range parts {
		b = p(b, x)
	}
	return string(http1.CleanValue(b))
}
