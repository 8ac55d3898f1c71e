package config

import (
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"jetway/app/autoscale/driver"
	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/internal/value"
	"jetway/tenant"
)

// The errors of these parsers say what was expected. The caller adds the value and
// the key.

// parsePercentAsFraction returns 0.2 for "20%". It rounds to hundredths of a
// percent, so that every value is printed as it was read.
func parsePercentAsFraction(s string) (float64, error) {
	digits, ok := strings.CutSuffix(s, "%")
	f, err := strconv.ParseFloat(digits, 64)
	if !ok || err != nil || !(f >= 0 && f <= 100) || strings.ContainsAny(digits, "eExXpP_+-") {
		return 0, want("a percentage from 0% to 100%, such as 20%")
	}
	return math.Round(f*100) / 10000, nil
}

func formatFractionAsPercent(f float64) string {
	return strconv.FormatFloat(math.Round(f*10000)/100, 'f', -1, 64) + "%"
}

func parseTenantName(s string) (string, error) {
	s = strings.ToLower(s)
	if !tenant.ValidName(s) {
		return "", want("a tenant name with letters, digits, dots, hyphens and underscores")
	}
	return s, nil
}

// parseSuperTenant accepts the usual ways to say that there is none. As names, they would be
// the opposite: a way around all limits.
func parseSuperTenant(s string) (string, error) {
	if slices.Contains([]string{"", "false", "no", "off"}, strings.ToLower(s)) {
		return tenant.NoSuper, nil
	}
	return parseTenantName(s)
}

func parsePort(s string) (uint16, error) {
	n, err := value.Number(1, 65535)(s)
	if err != nil {
		return 0, want("a port from 1 to 65535")
	}
	return uint16(n), nil
}

// parseText accepts one line of text.
func parseText(s string) (string, error) {
	for _, r := range s {
		if !unicode.IsPrint(r) {
			return "", want("one line of printable text")
		}
	}
	if len(s) > textSizeMax {
		return "", want(fmt.Sprintf("at most %d bytes", textSizeMax))
	}
	return s, nil
}

// parseUpgrade parses a protocol for the Upgrade header (RFC 9110, 7.8). HTTP is
// not allowed there: Jetway could not check the requests in the tunnel.
func parseUpgrade(s string) (string, error) {
	lower := strings.ToLower(s)
	name, _, _ := strings.Cut(lower, "/")
	switch name {
	case "h2c", "h2", "http", "tls":
		return "", problem.New("members would get requests that Jetway has not checked", "a protocol other than HTTP, such as websocket or tcp")
	case "websocket":
		return lower, nil
	}
	ok := name != "" && len(s) <= 64 && strings.Count(s, "/") <= 1
	for _, c := range []byte(lower) {
		ok = ok && (c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || strings.IndexByte("-._+/", c) >= 0)
	}
	if !ok {
		return "", want("a protocol, such as websocket or SPDY/3.1")
	}
	return s, nil
}

// textSizeMax is the longest line of text in bytes.
const textSizeMax = 4096

// nameSizeMax is long enough for the longest host name with a port, because
// this is the default for some names.
const nameSizeMax = 300

// parseName accepts names without spaces and special characters, so that they
// are safe in logs, labels and paths.
func parseName(s string) (string, error) {
	ok := s != "" && len(s) <= nameSizeMax && s[0] != '-' && s[0] != '.'
	for _, c := range []byte(s) {
		ok = ok && (c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.IndexByte("._:[]-", c) >= 0)
	}
	if !ok {
		return "", want("a name of letters, digits, dots, hyphens, underscores and colons, at most 300")
	}
	return s, nil
}

func splitHostPort(s string) (host string, port int, ok bool) {
	host, digits, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, false
	}
	port, err = value.Number(0, 65535)(digits)
	return host, port, err == nil
}

// parseListenAddress accepts an address to listen on. Port 0 means any free
// port.
func parseListenAddress(s string) (string, error) {
	host, _, ok := splitHostPort(s)
	if ok && host != "" {
		_, err := parseHost(host)
		ok = err == nil
	}
	if !ok {
		return "", want(`an address and port to listen on, such as ":8280" or "10.0.0.4:8280"`)
	}
	return s, nil
}

// parseIPPort accepts an IP address and a port.
func parseIPPort(s string) (string, error) {
	host, _, ok := splitHostPort(s)
	if _, err := netip.ParseAddr(host); err != nil || !ok || strings.Contains(host, "%") {
		return "", want(`an IP address and port, such as "10.0.0.4:7946"`)
	}
	return s, nil
}

// parseDialAddress accepts an address to connect to.
func parseDialAddress(s string) (string, error) {
	host, port, ok := splitHostPort(s)
	if _, err := parseHost(host); err != nil || !ok || port == 0 {
		return "", want(`a host and port, such as "10.0.0.5:7946"`)
	}
	return s, nil
}

// parseHost accepts an IP address or a host name.
func parseHost(s string) (string, error) {
	if a, err := netip.ParseAddr(s); err == nil && a.Zone() == "" {
		return a.String(), nil
	}
	if !isHostName(s, true) {
		return "", want("an IP address or host name, without port")
	}
	return s, nil
}

// parseDNSName accepts a name in DNS. A dot at its end means that the search list of the
// system does not apply.
func parseDNSName(s string) (string, error) {
	if !isHostName(strings.TrimSuffix(s, "."), true) {
		return "", want(`a DNS name, such as "_http._tcp.shop.service.consul"`)
	}
	return s, nil
}

// parsePortOrName accepts a port, or the name of a port in Kubernetes.
func parsePortOrName(s string) (string, error) {
	_, notPort := parsePort(s)
	_, notName := parseName(s)
	if notPort != nil && (notName != nil || strings.Trim(s, "0123456789") == "") {
		return "", want("a port from 1 to 65535, or the name of a port of the Service")
	}
	return s, nil
}

// isHostName reports whether s is a valid host name (RFC 1123, 2.1), optionally
// with underscores. It must not look like an IPv4 address.
func isHostName(s string, underscores bool) bool {
	if len(s) == 0 || len(s) > 253 || strings.Trim(s, "0123456789.") == "" {
		return false
	}
	for label := range strings.SplitSeq(s, ".") {
		if label == "" || len(label) > 63 || label[0] == '-' || label[len(label)-1] == '-' {
			return false
		}
		for _, c := range []byte(label) {
			if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_' && underscores) {
				return false
			}
		}
	}
	return true
}

// parseHostPattern accepts a host pattern, optionally with a path. It returns it in the
// form that routing compares.
func parseHostPattern(s string) (string, error) {
	name, path, _ := strings.Cut(s, "/")
	name, err := parseHostNamePattern(name)
	if path = strings.TrimSuffix(path, "/"); err != nil || path == "" {
		return name, err
	}
	for segment := range strings.SplitSeq(path, "/") {
		if segment == "" || segment == "." || segment == ".." || strings.ContainsAny(segment, "*?#%;\\ ") {
			return "", want("a path of plain words after the host, such as shop.example.com/api")
		}
	}
	return name + "/" + path, nil
}

// parseHostNamePattern returns a host pattern in lower case, and IPv6 addresses in brackets
// and in their shortest form.
func parseHostNamePattern(s string) (string, error) {
	lower := strings.ToLower(s)
	if a, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(lower, "["), "]")); err == nil && a.Zone() == "" {
		if a.Is4() && lower == a.String() {
			return lower, nil
		}
		if a.Is6() {
			return "[" + a.String() + "]", nil
		}
	}
	name := strings.TrimPrefix(lower, "*.")
	switch {
	case lower == "*", isHostName(name, false):
		return lower, nil
	case strings.HasSuffix(name, ".") && isHostName(strings.TrimSuffix(name, "."), false):
		return "", want("the name without the dot at its end")
	case s == "_":
		return "", want(`"*" for all other hosts`)
	case strings.HasPrefix(lower, ".") && isHostName(lower[1:], false):
		return "", want(quote(lower[1:]) + " and " + quote("*"+lower))
	case strings.Contains(lower, "{tenant}"):
		return "", want(`"*" in place of {tenant}, and this pattern as a host in tenants.identify`)
	case isHostName(name, true):
		return "", want(`a host name such as "as.example.com", without underscores, or a wildcard that covers it`)
	case strings.Contains(name, "*"):
		return "", want(`"*" alone, or as the whole first label, such as "*.example.com"`)
	case strings.Contains(s, ":"):
		return "", want("a host name without scheme and port")
	}
	return "", want(`a host name such as "as.example.com", "*.example.com" or an IP address (names with non-ASCII letters in their xn-- form)`)
}

// parseCustomHeaderName accepts the name of a header that can carry the tenant.
// "" means none.
func parseCustomHeaderName(s string) (string, error) {
	if s != "" && !isWord(s, "-_") {
		return "", want("the name of a header with at most 64 letters, such as X-Account")
	}
	switch strings.ToLower(s) {
	case "host", "connection", "content-length", "transfer-encoding", "te", "trailer", "upgrade", "via", "keep-alive",
		"forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-forwarded-port", "x-real-ip", "x-request-id",
		"cookie", "set-cookie", "authorization", "expect", "content-type", "content-encoding", "proxy-connection":
		return "", want("a separate header, such as X-Account, because this one has another meaning")
	}
	return s, nil
}

// parseFileName accepts a name of any file. The decoder makes it absolute.
func parseFileName(k *key, s string) (any, error) {
	if s == "" && k.required {
		return "", want("the name of a file")
	}
	return parseText(s)
}

func parsePortRange(s string) (driver.PortRange, error) {
	first, end, ok := strings.Cut(s, "-")
	if !ok {
		end = first
	}
	a, err1 := parsePort(first)
	b, err2 := parsePort(end)
	if err1 != nil || err2 != nil || a > b {
		return driver.PortRange{}, want("a port or ports such as 9800-9899")
	}
	return driver.PortRange{First: a, Last: b}, nil
}

// parseRedirect returns 1 for https. The decoder replaces it with the port.
func parseRedirect(s string) (uint16, error) {
	switch s {
	case "":
		return 0, nil
	case "https":
		return 1, nil
	}
	return 0, want("https")
}

func formatRedirect(port uint16) string {
	if port == 0 {
		return ""
	}
	return "https"
}

const year = 365 * 24 * time.Hour

// parseAge parses a duration that can be longer than others.
func parseAge(s string) (time.Duration, error) {
	age, err := value.DurationUpTo(s, 10*year, "10y")
	if err != nil {
		return 0, want("a duration up to 10y, such as 1y or 30d")
	}
	return age, nil
}

func formatAge(age time.Duration) string {
	if age > 0 && age%year == 0 {
		return strconv.Itoa(int(age/year)) + "y"
	}
	return value.FormatDuration(age)
}

// parseStatusRanges parses status codes and ranges of them.
func parseStatusRanges(s string) ([]balancer.StatusRange, error) {
	var list []balancer.StatusRange
	for _, part := range elementsOf(s) {
		lo, hi, isRange := strings.Cut(part, "-")
		if !isRange {
			hi = lo
		}
		a, errA := strconv.Atoi(lo)
		b, errB := strconv.Atoi(hi)
		if errA != nil || errB != nil || a < 100 || b > 599 || a > b || len(lo) != 3 || len(hi) != 3 || len(list) == 20 {
			return nil, want("status codes and ranges, such as 200-299,404")
		}
		list = append(list, balancer.StatusRange{Lo: a, Hi: b})
	}
	return slices.Clip(list), nil
}

func formatStatusRanges(list []balancer.StatusRange) string {
	texts := make([]string, len(list))
	for i, r := range list {
		if texts[i] = strconv.Itoa(r.Lo); r.Hi != r.Lo {
			texts[i] += "-" + strconv.Itoa(r.Hi)
		}
	}
	return strings.Join(texts, ",")
}

// elementsOf returns the elements of a list that needs at least one. If it has none, that one is empty.
func elementsOf(s string) []string {
	if list := value.List(s); len(list) > 0 {
		return list
	}
	return []string{""}
}

// parseSubDomains parses a list of names.
func parseSubDomains(s string) ([]string, error) {
	var names []string
	for _, part := range elementsOf(s) {
		name, err := parseName(part)
		if err != nil || slices.Contains(names, name) {
			return nil, want(`one or several different sub-domain names, such as "mgt,worker"`)
		}
		names = append(names, name)
	}
	return names, nil
}

// parseVirtualAddress parses an address with the length of its network.
func parseVirtualAddress(s string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(s)
	if err != nil || p.Addr().Is4In6() || p.Addr().IsUnspecified() || p.Addr().IsMulticast() {
		return p, want("an address with the length of its network, such as 10.0.0.9/24")
	}
	return p, nil
}

// parseInterface accepts the names that Linux allows for a network interface.
func parseInterface(s string) (string, error) {
	isInvalid := func(r rune) bool { return r < '!' || r > '~' || strings.ContainsRune("/:\"'\\{}#!", r) }
	if s == "" || len(s) > 15 || s == "." || s == ".." || strings.ContainsFunc(s, isInvalid) {
		return "", want("the name of a network interface, such as eth0")
	}
	return s, nil
}

// isWord reports whether a text has 1 to 64 ASCII letters, digits, and characters
// of others.
func isWord(s, others string) bool {
	return s != "" && len(s) <= 64 && !strings.ContainsFunc(s, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune(others, r))
	})
}

// parseAffinitySource returns the name of the header, "" for the client's
// address.
func parseAffinitySource(s string) (string, error) {
	name, isHeader := strings.CutPrefix(s, "header:")
	switch {
	case s == "address":
		return "", nil
	case !isHeader || !isWord(name, "-_"):
		return "", want("address, or header: and the name of a header, such as header:X-Device")
	}
	return strings.ToLower(name), nil
}

func formatAffinitySource(header string) string {
	if header == "" {
		return "address"
	}
	return "header:" + header
}

// parsePositive returns a parser for numbers above 0.
func parsePositive(most float64, expected string) func(string) (float64, error) {
	return func(s string) (float64, error) {
		f, err := strconv.ParseFloat(s, 64)
		if err != nil || f <= 0 || f > most || strings.Trim(s, "0123456789.") != "" {
			return 0, want(expected)
		}
		return f, nil
	}
}
