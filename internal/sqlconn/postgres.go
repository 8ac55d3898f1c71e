package sqlconn

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lib/pq"

	"jetway/internal/problem"
)

// socketFolder is where psql looks for a server if the DSN names no host.
const socketFolder = "/var/run/postgresql"

// CheckPostgres returns an error if Postgres would refuse the DSN.
func CheckPostgres(dsn string) error {
	_, err := postgresHosts(dsn)
	return err
}

// PostgresWarning returns what is unsafe about a DSN that Postgres accepts.
func PostgresWarning(dsn string) error {
	if h, err := postgresHosts(dsn); err == nil {
		return h.warning
	}
	return nil
}

// Postgres opens a database of PostgreSQL. The DSN is a connection string as for psql. Parameters of the type []byte are
// sent in binary form, so pass text and JSON as string.
func Postgres(dsn string, o Options) (*sql.DB, error) {
	h, err := postgresHosts(dsn)
	if err != nil {
		return nil, err
	}
	return open(h, o), nil
}

// PostgresPrimary is like Postgres for a caller that writes: of several hosts it uses one that can, unless the DSN has
// target_session_attrs.
func PostgresPrimary(dsn string, o Options) (*sql.DB, error) {
	s, err := parseDSN(dsn)
	if err != nil {
		return nil, err
	}
	if strings.Contains(s["host"]+s["hostaddr"], ",") && s["target_session_attrs"] == "" {
		s["target_session_attrs"] = "read-write"
	}
	return Postgres(s.String(), o)
}

func postgresHosts(dsn string) (*hosts, error) {
	s, err := parseDSN(dsn)
	if err != nil {
		return nil, err
	}
	h := &hosts{lookUp: net.DefaultResolver.LookupHost, driver: &pq.Driver{}, isGreeting: isGreetingOfPostgres}
	if h.keepAlive, err = s.takeKeepAlive(); err != nil {
		return nil, err
	}
	if err := s.takeThoseOfLibpq(); err != nil {
		return nil, err
	}
	cfg, err := pq.NewConfig(s.String())
	if err != nil {
		return nil, withoutValue(err)
	}
	if err := s.checkService(cfg); err != nil {
		return nil, err
	}
	h.timeout, h.isRandom = max(cfg.ConnectTimeout, 0), cfg.LoadBalanceHosts == pq.LoadBalanceHostsRandom
	cfg.ConnectTimeout = cmp.Or(h.timeout, loginTimeout) // it also limits a request to cancel a query
	cfg.BinaryParameters = true                          // one message for each query, which also works through PgBouncer
	cfg.ApplicationName = cmp.Or(cfg.ApplicationName, "jetway")
	if isSocket(cfg) { // lib/pq has turned TLS off for all hosts
		cfg.SSLMode = pq.SSLMode(cmp.Or(s["sslmode"], os.Getenv("PGSSLMODE")))
	}
	cfg.SSLMode = cmp.Or(cfg.SSLMode, pq.SSLModePrefer)
	servers := append([]pq.ConfigMultihost{{Host: cfg.Host, Hostaddr: cfg.Hostaddr, Port: cfg.Port}}, cfg.Multi...)
	if _, err := os.Stat(socketFolder); err == nil && s["host"]+s["hostaddr"]+cfg.Service+os.Getenv("PGHOST")+os.Getenv("PGHOSTADDR") == "" {
		servers = append(servers, pq.ConfigMultihost{Host: socketFolder, Port: cfg.Port})
	}
	for _, server := range servers {
		one := cfg.Clone()
		one.Host, one.Hostaddr, one.Port, one.Multi = cmp.Or(server.Host, "localhost"), server.Hostaddr, server.Port, nil
		if trustsAnyCertificate(one) {
			h.warning = problem.New("sslmode=verify-ca without sslrootcert accepts anybody's public certificate for the database",
				"sslrootcert with the authority of the database, or sslmode=verify-full")
		}
		if one.TargetSessionAttrs == pq.TargetSessionAttrsPreferStandby { // lib/pq would try for ever
			one.TargetSessionAttrs = pq.TargetSessionAttrsAny
			h.all = append(h.all, postgresHost(one, true))
			one.TargetSessionAttrs = pq.TargetSessionAttrsStandby
		}
		h.all = append(h.all, postgresHost(one, false))
	}
	return h, nil
}

// trustsAnyCertificate reports whether lib/pq would use the authorities of the system, and check no name. psql refuses that.
func trustsAnyCertificate(cfg pq.Config) bool {
	if cfg.SSLMode != pq.SSLModeVerifyCA || cfg.SSLRootCert != "" || isSocket(cfg) {
		return false
	}
	home, _ := os.UserHomeDir()
	_, err := os.Stat(home + "/.postgresql/root.crt")
	return err != nil
}

// checkService returns an error if the service file has replaced a setting of the DSN. For psql, the DSN comes first.
func (s settings) checkService(cfg pq.Config) error {
	own, err := pq.NewConfig(s.String() + " service=''")
	if cfg.Service == "" || err != nil { // without the service, it can be incomplete
		return nil
	}
	if own.Service = cfg.Service; isSocket(cfg) { // lib/pq has turned TLS off
		own.SSLMode = cfg.SSLMode
	}
	for field, value := range reflect.ValueOf(own).Fields() {
		if key := field.Tag.Get("postgres"); s[key] != "" && !value.Equal(reflect.ValueOf(cfg).FieldByIndex(field.Index)) {
			return problem.New("the DSN and its service have different values for "+key, "it in only one of them, or neither service nor PGSERVICE")
		}
	}
	return nil
}

// withoutValue returns an error of lib/pq without the wrong value, which a mistake can have joined with the password.
func withoutValue(err error) error {
	text := strings.TrimPrefix(err.Error(), "pq: ")
	if m := regexp.MustCompile(`(?s)^(wrong value for \S+): (?:.*(; supported values are .*))?`).FindStringSubmatch(text); m != nil {
		text = m[1] + m[2]
	}
	return errors.New("cannot use the DSN: " + text)
}

// isGreetingOfPostgres expects an error, a record of TLS, the one letter that says whether there is TLS, or a short message.
func isGreetingOfPostgres(b []byte) bool {
	return strings.IndexByte("E\x15\x16", b[0]) >= 0 || len(b) == 1 && strings.IndexByte("SNRv", b[0]) >= 0 || len(b) > 1 && b[1] == 0
}

func isSocket(cfg pq.Config) bool {
	return !cfg.Hostaddr.IsValid() && (strings.HasPrefix(cfg.Host, "/") || strings.HasPrefix(cfg.Host, "@"))
}

func postgresHost(cfg pq.Config, isFallback bool) *host {
	name, toResolve := cfg.Host, ""
	if cfg.Hostaddr.IsValid() {
		name = cfg.Hostaddr.String()
	} else if isSocket(cfg) {
		cfg.SSLMode = pq.SSLModeDisable
	} else {
		toResolve = name
	}
	login := func(ctx context.Context, d *dialer, cfg pq.Config) (driver.Conn, error) {
		connector, err := pq.NewConnectorConfig(cfg)
		if err != nil {
			return nil, err
		}
		connector.Dialer(d)
		return connector.Connect(ctx)
	}
	return &host{address: net.JoinHostPort(name, strconv.Itoa(int(cfg.Port))), name: toResolve, isFallback: isFallback,
		login: func(ctx context.Context, d *dialer) (driver.Conn, error) {
			c, err := login(ctx, d, cfg)
			if e, ok := errors.AsType[*pq.Error](err); ok && e.Code == "28000" && cfg.SSLMode == pq.SSLModePrefer { // as psql does for hostnossl
				plain := cfg
				plain.SSLMode = pq.SSLModeDisable
				if c, err := login(ctx, d, plain); err == nil {
					return c, nil
				}
			}
			return c, err
		}}
}

// takeKeepAlive removes the settings for keep-alives, and returns what they say.
func (s settings) takeKeepAlive() (net.KeepAliveConfig, error) {
	k := defaultKeepAlive()
	for _, key := range []string{"keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout"} {
		if s[key] == "" {
			continue
		}
		n, err := strconv.ParseInt(strings.TrimSpace(s[key]), 10, 32)
		if err != nil && key == "tcp_user_timeout" { // with a unit, it is a setting of the server
			continue
		} else if err != nil {
			return k, problem.New("cannot use "+key+" of the DSN", "a number")
		}
		delete(s, key)
		switch {
		case key == "keepalives":
			k.Enable = n != 0
		case n <= 0: // the default
		case key == "keepalives_idle":
			k.Idle = time.Duration(n) * time.Second
		case key == "keepalives_interval":
			k.Interval = time.Duration(n) * time.Second
		case key == "keepalives_count":
			k.Count = int(n)
		} // each call has a deadline, which does the work of tcp_user_timeout
	}
	return k, nil
}

// takeThoseOfLibpq removes the settings that psql knows and lib/pq would send to the server. It refuses those that
// demand something that lib/pq cannot do.
func (s settings) takeThoseOfLibpq() error {
	if s["requiressl"] == "1" || s["ssl"] == "true" {
		s["sslmode"] = cmp.Or(s["sslmode"], "require")
	}
	for _, key := range []string{"sslcompression", "gsslib", "gssdelegation", "client_encoding"} {
		delete(s, key)
	}
	// lib/pq works with only one value of these, and would refuse variables that are meant for psql.
	if os.Getenv("PGCLIENTENCODING") != "" {
		s["client_encoding"] = "UTF8"
	}
	if os.Getenv("PGDATESTYLE") != "" {
		s["datestyle"] = "ISO, MDY"
	}
	const verify = "sslmode=verify-full, which also proves who the server is"
	limits := map[string]struct{ harmless, instead string }{
		"channel_binding":     {"prefer disable", verify},
		"require_auth":        {"", verify},
		"requirepeer":         {"", "a DSN without it"},
		"gssencmode":          {"prefer disable", "sslmode=verify-full"},
		"ssl":                 {"true false 0", "sslmode, such as sslmode=verify-full"},
		"requiressl":          {"1 0", "sslmode, such as sslmode=verify-full"},
		"sslcertmode":         {"allow", "a DSN without it"},
		"sslpassword":         {"", "an sslkey that is not encrypted"},
		"sslcrl":              {"", "a DSN without it"},
		"sslcrldir":           {"", "a DSN without it"},
		"sslkeylogfile":       {"", "a DSN without it"},
		"replication":         {"0 off false no", "a DSN without it"},
		"scram_client_key":    {"", "a password"},
		"scram_server_key":    {"", "a password"},
		"oauth_issuer":        {"", "a password"},
		"oauth_client_id":     {"", "a password"},
		"oauth_client_secret": {"", "a password"},
		"oauth_scope":         {"", "a password"},
	}
	for _, key := range slices.Sorted(maps.Keys(limits)) {
		if s[key] != "" && !slices.Contains(strings.Fields(limits[key].harmless), s[key]) {
			return problem.New(fmt.Sprintf("Jetway cannot do what %s in the DSN demands", key), limits[key].instead)
		}
		delete(s, key)
	}
	return nil
}
