package filter

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"jetway/internal/problem"
)

// Header is the change of one header, as the configuration has it.
type Header struct {
	Name  string
	Value string // empty: it is removed
	Add   bool   // the values that it has stay
	Shown string // what to show in place of a secret Value; empty: it is none
	// Written is Value with its variables, as the file has it; empty: it has none.
	Written string

	// Only for responses.
	HasPlaceholders bool           // as in RequestHeaders; otherwise Value is text
	NotInErrors     bool           // only with the statuses for which nginx adds headers
	DateIn          *time.Duration // in place of Value: the date after this time
}

// describe says what happens to the headers, without their values.
func describe(list []Header) string {
	var words []string
	for _, h := range list {
		verb := "sets "
		if h.Add {
			verb = "adds to "
		} else if h.Value == "" && h.DateIn == nil {
			verb = "removes "
		}
		words = append(words, verb+h.Name)
	}
	return cmp.Or(strings.Join(words, ", "), "changes nothing")
}

// ResponseHeaders replaces headers in the responses of members, redirects and fixed responses.
type ResponseHeaders []Header

// Check returns why a header cannot be in the list.
func (ResponseHeaders) Check(h Header) error {
	switch strings.ToLower(h.Name) {
	case "connection", "content-length", "keep-alive", "proxy-connection", "set-cookie", "te", "trailer", "transfer-encoding", "upgrade":
		return problem.New("Jetway cannot replace the header "+strconv.Quote(h.Name), "another header, such as X-Frame-Options")
	}
	return nil
}

// New implements Settings.
func (list ResponseHeaders) New(*Env) (Filter, error) {
	values := make([][]part, len(list))
	for i, h := range list {
		if h.HasPlaceholders {
			var err error
			if values[i], err = parseValue(h.Value); err != nil {
				return Filter{}, err
			}
		}
	}
	changesAltSvc := slices.ContainsFunc(list, func(h Header) bool { return strings.EqualFold(h.Name, "Alt-Svc") })
	isPrivate := slices.ContainsFunc(list, Header.makesPrivate)
	return Filter{About: describe(list), adds: true, changesAltSvc: changesAltSvc, Response: func(x *Exchange) {
		if isPrivate {
			x.Response.DropCacheSpecific()
		}
		for i := range list {
			h, value := &list[i], list[i].Value
			if x.isKeptFrom(h) {
				continue
			}
			if h.HasPlaceholders {
				value = x.fill(values[i])
			} else if h.DateIn != nil {
				value = string(fasthttp.AppendHTTPDate(nil, x.Now.Add(*h.DateIn)))
			}
			switch {
			case h.NotInErrors && !slices.Contains([]int{200, 201, 204, 206, 301, 302, 303, 304, 307, 308}, x.Response.Status):
			case !h.Add:
				x.SetResponseHeader(h.Name, value)
			case h.HasPlaceholders && value == "":
			case !x.Own || !hasText(&x.Response.Header, h.Name, value): // a response from the cache has it already
				x.AddResponseHeader(h.Name, value)
			}
		}
	}}, nil
}

// makesPrivate reports whether a change keeps all responses from shared caches.
func (h Header) makesPrivate() bool {
	return strings.EqualFold(h.Name, "Cache-Control") && !h.NotInErrors &&
		slices.ContainsFunc(strings.Split(h.Value, ","), func(directive string) bool { return strings.EqualFold(strings.TrimSpace(directive), "private") })
}

// isKeptFrom reports whether a change is not for this response.
func (x *Exchange) isKeptFrom(h *Header) bool {
	if x.Reason != "" { // browsers would replace the configured policy with the one that hsts adds to an error
		return !strings.EqualFold(h.Name, "Strict-Transport-Security") || !x.mayHaveHSTS()
	}
	if x.Own && (strings.EqualFold(h.Name, "Content-Encoding") || strings.EqualFold(h.Name, "Accept-Ranges")) { // the cache has the response as it was compressed after this change
		_, at := x.Response.Field("content-encoding", 0)
		return at >= 0
	}
	if x.Own && !h.Add && strings.EqualFold(h.Name, "ETag") { // and with the mark of that encoding, or without a tag that cannot have one
		if open, isQuoted := strings.CutSuffix(h.Value, `"`); isQuoted {
			return hasText(&x.Response.Header, "etag", open+tagMark)
		}
		_, at := x.Response.Field("content-encoding", 0)
		return at >= 0
	}
	if x.Own && !h.Add && !h.HasPlaceholders && h.Value != "" && strings.EqualFold(h.Name, "Vary") { // and with the names that later filters have added
		return !slices.ContainsFunc(strings.Split(h.Value, ","), func(name string) bool {
			return !variesOn(x.Response, func(item []byte) bool { return strings.EqualFold(string(item), strings.TrimSpace(name)) })
		})
	}
	return false
}
