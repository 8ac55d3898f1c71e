package ingress

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"jetway/proxy/filter"
)

// hostVariable is the variables of nginx for the host of the request.
const hostVariable = `\$(?:best_http_|http_)?host\b`

// parseRedirect reads a URL of nginx. Clients are sent exactly there. No variable lets them choose another host than their own.
func parseRedirect(url, status string, keepsQuery bool) (*filter.Redirect, error) {
	if to := plainRedirect(url, status, keepsQuery); to != nil {
		return to, nil
	}
	if strings.HasPrefix(url, "/") || regexp.MustCompile(`^\$(request_)?uri\b`).MatchString(url) {
		url = "$scheme://$http_host" + url
	}
	template, err := withPlaceholders(url, true)
	if err != nil {
		return nil, fmt.Errorf("a URL with other variables, because %w", err)
	}
	if !regexp.MustCompile(`^(\{scheme\}|https?)://([\w.-]*\{(header_)?host\}|[\w.-]+)(:\d+)?(([/?#]|\{(uri|path|search)\})[!-~]*)?$`).MatchString(template) {
		return nil, errors.New("a path that begins with /, or a URL whose host is a name or $host, without blanks")
	}
	if keepsQuery && !containsOneOf(template, "?", "#", "{uri}", "{search}") {
		template += "{search}"
	}
	return &filter.Redirect{Template: template, Status: status}, nil
}

// plainRedirect returns nil unless the only variables are groups, $scheme, $host, and $request_uri after the host.
func plainRedirect(url, status string, keepsQuery bool) *filter.Redirect {
	url, keepsPath := strings.CutSuffix(url, "$request_uri")
	parts := regexp.MustCompile(`^(?s)(?:(\$scheme|\w+)://(` + hostVariable + `|[^/?#$]*))?(.*)`).FindStringSubmatch(url)
	scheme, host, rest := parts[1], parts[2], parts[3]
	if keepsPath && (rest != "" || host == "") {
		return nil
	}
	if !keepsPath && (rest == "" || rest[0] == '?' || rest[0] == '#') {
		rest = "/" + rest
	}
	to := &filter.Redirect{Status: status}
	switch ownScheme, ownHost := scheme == "$scheme", strings.HasPrefix(host, "$"); {
	case ownScheme == ownHost:
		if !ownHost && scheme != "" {
			to.URL = scheme + "://" + host
		}
		if to.URL += rest; !keepsPath && !keepsQuery && !strings.ContainsAny(rest, "?#") {
			to.URL += "?"
		}
	case ownHost:
		to.Scheme, to.Path.Full = scheme, rest
	case isPlain(host, ".-"):
		to.Hostname, to.Path.Full = host, rest
	}
	if url == "" || hasVariable(rest) || checkRule(filter.Rule{Match: filter.Match{Regex: strings.Repeat("()", 9)}, Filters: filter.Config{Redirect: to}}) != nil {
		return nil
	}
	return to
}
