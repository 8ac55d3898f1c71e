package outbound

import (
	"cmp"
	"net/url"
	"strconv"
	"strings"

	"jetway/internal/text"
)

// Escape escapes what people type into the path and query of a URL. net/url would send such a query as it is, and would turn %2F in such a
// path into a slash.
func Escape(typed string) string {
	_, rest, _ := strings.Cut(typed, "://")
	i := strings.IndexAny(rest, "/?")
	if i < 0 {
		return typed
	}
	path, query, hasQuery := strings.Cut(rest[i:], "?")
	if hasQuery {
		query = "?" + text.EscapeURL(query, " ")
	}
	return typed[:len(typed)-len(rest)+i] + text.EscapeURL(path, " \"<>\\^`{|}") + query
}

// HasValidPort reports whether a URL has no port, or one that can exist.
func HasValidPort(u *url.URL) bool {
	n, err := strconv.ParseUint(cmp.Or(u.Port(), "80"), 10, 16)
	return err == nil && n > 0
}
