package sqlconn

import (
	"cmp"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"jetway/internal/problem"
)

// pgx parses the connection strings of PostgreSQL. This file takes the settings of psql that pgx would send to the
// server. Its errors quote no value, because a mistake can put a part of the password anywhere.

const dsnWanted = `a DSN as for psql, such as "postgres://user:password@db:5432/name", with %40 for @ and %2F for /`

// settings are those of a connection string.
type settings struct {
	*pgx.ConnConfig
	hostaddr       string
	isRandom       bool
	keepAlive      net.KeepAliveConfig
	tlsMin, tlsMax uint16
}

// restOfPsql are the settings of psql that pgx does not know. Most also have a variable, such as PGHOSTADDR.
const restOfPsql = `fallback_application_name gssdelegation gssencmode gsslib hostaddr keepalives keepalives_count
	keepalives_idle keepalives_interval load_balance_hosts oauth_client_id oauth_client_secret oauth_issuer oauth_scope
	replication requirepeer requiressl scram_client_key scram_server_key ssl ssl_max_protocol_version
	ssl_min_protocol_version sslcompression sslcrl sslcrldir sslkeylogfile tcp_user_timeout`

func parseDSN(dsn string) (*settings, error) {
	cfg, err := pgx.ParseConfig(strings.TrimSpace(dsn))
	if err != nil {
		return nil, withoutValues(err)
	}
	s, params := &settings{ConnConfig: cfg, keepAlive: defaultKeepAlive()}, cfg.RuntimeParams
	for _, key := range strings.Fields(restOfPsql) {
		value := cmp.Or(params[key], os.Getenv("PG"+strings.ToUpper(strings.ReplaceAll(key, "_", ""))))
		if delete(params, key); value != "" && !s.take(key, value) {
			return nil, problem.New("Jetway cannot do what "+key+" in the DSN or the environment demands",
				"another value, or a DSN without it")
		}
	}
	known := []string{"application_name", "client_encoding", "options", "search_path", "timezone"}
	for key := range params {
		if !slices.Contains(known, key) {
			return nil, problem.New("the DSN has a key that psql does not know",
				dsnWanted+`; give settings of the server other than search_path as options='-c NAME=VALUE'`)
		}
	}
	if s.hasMislaidPassword() {
		return nil, problem.New("cannot read the DSN: one value contains other settings", dsnWanted)
	}
	maps.DeleteFunc(params, func(_, value string) bool { return value == "" })
	params["application_name"] = cmp.Or(params["application_name"], "jetway")
	params["client_encoding"], params["datestyle"] = "UTF8", "ISO, MDY" // pgx reads no others
	return s, nil
}

// take uses a setting of restOfPsql, and reports whether it can.
func (s *settings) take(key, value string) bool {
	n, notNumber := strconv.Atoi(value)
	version := map[string]uint16{"tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11, "tlsv1.2": tls.VersionTLS12,
		"tlsv1.3": tls.VersionTLS13}[strings.ToLower(value)]
	switch key {
	case "hostaddr":
		s.hostaddr = value
		return true
	case "load_balance_hosts":
		s.isRandom = value == "random"
		return s.isRandom || value == "disable"
	case "ssl_min_protocol_version":
		s.tlsMin = version
		return version != 0
	case "ssl_max_protocol_version":
		s.tlsMax = version
		return version != 0
	case "fallback_application_name":
		s.RuntimeParams["application_name"] = cmp.Or(s.RuntimeParams["application_name"], value)
		return true
	case "gssencmode":
		return value == "disable" || value == "prefer"
	case "gssdelegation", "gsslib", "sslcompression", "tcp_user_timeout": // each call has its own deadline
		return true
	case "keepalives":
		s.keepAlive.Enable = n != 0
	case "keepalives_idle":
		s.keepAlive.Idle = cmp.Or(time.Duration(n)*time.Second, s.keepAlive.Idle)
	case "keepalives_interval":
		s.keepAlive.Interval = cmp.Or(time.Duration(n)*time.Second, s.keepAlive.Interval)
	case "keepalives_count":
		s.keepAlive.Count = cmp.Or(n, s.keepAlive.Count)
	default:
		return false
	}
	return notNumber == nil
}

// hasMislaidPassword reports whether a value that errors show has swallowed other settings, as in the DSN of another
// program, or after a password with @ or /.
func (s *settings) hasMislaidPassword() bool {
	names := slices.AppendSeq([]string{s.User, s.Database}, maps.Values(s.RuntimeParams))
	for _, a := range s.attempts() {
		if names = append(names, a.Host); !strings.HasPrefix(a.Host, "/") && strings.ContainsAny(a.Host, ";=&@") {
			return true
		}
	}
	hasLogin := regexp.MustCompile(`(?i)(password|pwd)\s*=|;[\w ]+=|@.*[:/]`)
	return slices.ContainsFunc(names, hasLogin.MatchString)
}

// withoutValues returns an error of pgx without the DSN and its parts.
func withoutValues(err error) error {
	wrong, ok := errors.AsType[*pgconn.ParseConfigError](err)
	if !ok {
		return problem.New("cannot read the DSN", dsnWanted)
	}
	wrong.ConnString = ""
	_, cause, _ := strings.Cut(wrong.Error(), ": ")
	if !strings.HasPrefix(cause, "failed to configure TLS") { // that has only names of files
		cause = strings.TrimSpace(cause[:strings.IndexAny(cause+":", ":(")])
	}
	return problem.New("cannot use the DSN: "+cause, dsnWanted)
}
