package sqlconn

import (
	"cmp"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"jetway/internal/problem"
)

// This file reads the two forms of a connection string of PostgreSQL. Its errors quote nothing, because a mistake can put
// a part of the password anywhere.

// settings has the values of a connection string that are not empty.
type settings map[string]string

func unreadable(cause string) error {
	return problem.New("cannot read the DSN: "+cause, `a PostgreSQL DSN, such as "postgres://user:password@db:5432/name"`)
}

func parseDSN(dsn string) (s settings, err error) {
	if scheme, rest, _ := strings.Cut(strings.TrimSpace(dsn), "://"); scheme == "postgres" || scheme == "postgresql" {
		s, err = parseURL(rest)
	} else if regexp.MustCompile(`^\s*[\w+:-]+://`).MatchString(dsn) {
		err = unreadable("it begins with neither postgres:// nor postgresql://")
	} else {
		s, err = parsePairs(dsn)
	}
	if err != nil {
		return nil, err
	}
	if err := s.checkDialect(); err != nil {
		return nil, err
	}
	maps.DeleteFunc(s, func(_, value string) bool { return value == "" })
	for key, value := range s {
		if !regexp.MustCompile(`^[\w.]+$`).MatchString(key) || strings.Contains(value, "\x00") {
			return nil, unreadable("a setting has a character that is not allowed")
		}
	}
	if s["port"] != "" {
		ports := strings.Split(s["port"], ",")
		for i, port := range ports {
			ports[i] = cmp.Or(strings.TrimSpace(port), "5432")
			if n, err := strconv.ParseUint(ports[i], 10, 16); err != nil || n == 0 {
				return nil, unreadable("a port is no number from 1 to 65535, or the password has a character that needs %")
			}
		}
		s["port"] = strings.Join(ports, ",")
	}
	return s, nil
}

// parsePairs reads "host=db password='a b'".
func parsePairs(dsn string) (settings, error) {
	s := settings{}
	pair := regexp.MustCompile(`(?s)^([^\s=]+)\s*=\s*(?:'((?:[^'\\]|\\.)*)'|((?:[^\s'\\]|\\.)(?:[^\s\\]|\\.)*)|$)`)
	for dsn = strings.TrimSpace(dsn); dsn != ""; dsn = strings.TrimSpace(dsn) {
		m := pair.FindStringSubmatch(dsn)
		if m == nil {
			return nil, unreadable("a word is not followed by = and a value, or a quote is not closed")
		}
		s[m[1]], dsn = regexp.MustCompile(`(?s)\\(.)`).ReplaceAllString(m[2]+m[3], "$1"), dsn[len(m[0]):]
	}
	return s, nil
}

// parseURL reads "user:password@a:5432,b:5432/name?sslmode=require". net/url knows neither lists nor folders as hosts.
func parseURL(rest string) (settings, error) {
	end := strings.IndexByte(rest+"/", '/')
	if query := regexp.MustCompile(`\?[\w.]+=|\?[^@]*$`).FindStringIndex(rest[:end]); query != nil {
		end = query[0]
	}
	servers, login := rest[:end], ""
	path, query, _ := strings.Cut(strings.TrimPrefix(rest[end:], "/"), "?")
	if before, after, ok := strings.CutLast(servers, "@"); ok {
		login, servers = before, after
	}
	if _, after, hasAt := strings.Cut(path, "@"); hasAt && (login == "" || strings.ContainsAny(after, ":/")) {
		return nil, unreadable("write / in a password as %2F, and @ in the name of a database as %40")
	}
	var names, ports []string
	for server := range strings.SplitSeq(servers, ",") {
		m := regexp.MustCompile(`^(?:\[([^\]]+)\]|([^:\[\]]*))(?::(.*))?$`).FindStringSubmatch(server)
		if m == nil {
			return nil, unreadable("an IPv6 address is not within [ and ]")
		}
		names, ports = append(names, m[1]+m[2]), append(ports, m[3])
	}
	s := settings{"host": strings.Join(names, ","), "dbname": path}
	if strings.Join(ports, "") != "" {
		s["port"] = strings.Join(ports, ",")
	}
	s["user"], s["password"], _ = strings.Cut(login, ":")
	for pair := range strings.SplitSeq(query, "&") {
		key, value, ok := strings.Cut(pair, "=")
		if pair == "" {
			continue
		} else if !ok {
			return nil, unreadable("a parameter has no =")
		}
		if key != "password" && key != "user" && !strings.HasPrefix(key, "ssl") { // as programs write a space
			value = strings.ReplaceAll(value, "+", " ")
		}
		s[key] = value
	}
	for key, value := range s {
		var err error
		if s[key], err = url.PathUnescape(value); err != nil {
			return nil, unreadable("write % as %25")
		}
	}
	return s, nil
}

// String returns the settings as pairs, with the password.
func (s settings) String() string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(s)) {
		pairs = append(pairs, key+"='"+strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(s[key])+"'")
	}
	return strings.Join(pairs, " ")
}
