package sqlconn

import (
	"cmp"
	"context"
	"crypto/tls"
	"database/sql"
	"database/sql/driver"
	"errors"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"jetway/internal/problem"
)

// messageSizeMax keeps pgx from taking a gigabyte when it reads "HTTP/" from a wrong port as the length of a message.
const messageSizeMax = 256 << 20

// CheckPostgres returns an error if Postgres would refuse the DSN.
func CheckPostgres(dsn string) error {
	_, err := postgresHosts(dsn, false)
	return err
}

// Postgres opens a database of PostgreSQL. The DSN is a connection string as for psql. Parameters of the type []byte
// are bytea, so pass text and JSON as string.
func Postgres(dsn string, o Options) (*sql.DB, error) {
	h, err := postgresHosts(dsn, false)
	if err != nil {
		return nil, err
	}
	return open(h, o), nil
}

// PostgresPrimary is like Postgres for a caller that writes: of several hosts it uses one that can, unless the DSN has
// target_session_attrs.
func PostgresPrimary(dsn string, o Options) (*sql.DB, error) {
	h, err := postgresHosts(dsn, !strings.Contains(dsn, "target_session_attrs"))
	if err != nil {
		return nil, err
	}
	return open(h, o), nil
}

// server is one host of a DSN.
type server struct {
	name   string // or the folder of a socket
	port   uint16
	lookUp string // the name, or the hostaddr in its place; empty: it is a socket
}

func postgresHosts(dsn string, wantsPrimary bool) (*hosts, error) {
	cfg, err := parseDSN(dsn)
	if err != nil {
		return nil, err
	}
	servers, err := cfg.servers()
	if err != nil {
		return nil, err
	}
	h := &hosts{driver: stdlib.GetDefaultDriver(), lookUp: net.DefaultResolver.LookupHost,
		timeout: cfg.ConnectTimeout, isRandom: cfg.isRandom}
	add := func(s server, accepts pgconn.ValidateConnectFunc, isFallback bool) {
		address := net.JoinHostPort(cmp.Or(s.lookUp, s.name), strconv.Itoa(int(s.port)))
		login := func(ctx context.Context, ip string) (driver.Conn, error) { return s.login(ctx, dsn, ip, accepts) }
		h.all = append(h.all, &host{address: address, name: s.lookUp, isFallback: isFallback, login: login})
	}
	for _, s := range servers {
		switch {
		case cfg.prefersStandby():
			add(s, pgconn.ValidateConnectTargetSessionAttrsStandby, false)
			add(s, nil, true)
		case wantsPrimary && cfg.ValidateConnect == nil && len(servers) > 1:
			add(s, pgconn.ValidateConnectTargetSessionAttrsReadWrite, false)
		default:
			add(s, cfg.ValidateConnect, false)
		}
	}
	return h, nil
}

func (c *settings) prefersStandby() bool {
	return reflect.ValueOf(c.ValidateConnect).Pointer() ==
		reflect.ValueOf(pgconn.ValidateConnectTargetSessionAttrsPreferStandby).Pointer()
}

// attempts returns what pgx would try in order: each host with TLS, without it, or both.
func (c *settings) attempts() []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
}

func (c *settings) servers() (list []server, _ error) {
	for _, a := range c.attempts() {
		if network, _ := pgconn.NetworkAddress(a.Host, a.Port); network == "unix" {
			list = append(list, server{name: a.Host, port: a.Port})
		} else {
			list = append(list, server{name: a.Host, port: a.Port, lookUp: a.Host})
		}
	}
	if list = slices.Compact(list); c.hostaddr == "" {
		return list, nil
	}
	addresses := strings.Split(c.hostaddr, ",")
	if len(list) == 1 {
		list = slices.Repeat(list, len(addresses))
	}
	for i := range list {
		if len(addresses) != len(list) || list[i].lookUp == "" || net.ParseIP(addresses[i]) == nil {
			return nil, problem.New("hostaddr in the DSN does not have one IP address for each name in host",
				"host=db1,db2 hostaddr=10.0.0.1,10.0.0.2, or only host with the addresses")
		}
		list[i].lookUp = addresses[i]
	}
	return list, nil
}

// login connects to one address of s. It parses the DSN again, because the files that it names are renewed.
func (s server) login(ctx context.Context, dsn, ip string, accepts pgconn.ValidateConnectFunc) (driver.Conn, error) {
	cfg, err := parseDSN(dsn)
	if err != nil {
		return nil, err
	}
	own := slices.DeleteFunc(cfg.attempts(), func(a *pgconn.FallbackConfig) bool {
		return a.Host != s.name || a.Port != s.port
	})
	if len(own) == 0 {
		return nil, errors.New("the service file no longer has this host; restart Jetway")
	}
	for _, a := range own {
		if a.TLSConfig != nil {
			a.TLSConfig.MinVersion = cmp.Or(cfg.tlsMin, tls.VersionTLS12)
			a.TLSConfig.MaxVersion = cfg.tlsMax
		}
	}
	cfg.Host, cfg.Port, cfg.TLSConfig, cfg.Fallbacks = s.name, s.port, own[0].TLSConfig, own[1:]
	cfg.LookupFunc = func(context.Context, string) ([]string, error) { return []string{ip}, nil }
	cfg.DialFunc, cfg.ValidateConnect = dialer(cfg.keepAlive).DialContext, accepts
	cfg.MaxProtocolMessageBodyLen = messageSizeMax
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec // one round trip for each query, also through PgBouncer
	neverPing := stdlib.OptionShouldPing(func(context.Context, stdlib.ShouldPingParams) bool { return false })
	c, err := stdlib.GetConnector(*cfg.ConnConfig, neverPing).Connect(ctx)
	if err != nil {
		return nil, lastAttempt(err)
	}
	return postgresConn{c.(*stdlib.Conn)}, nil
}

// lastAttempt returns what the server has said to a login, or else the error of its last attempt.
func lastAttempt(err error) error {
	if said, ok := errors.AsType[*pgconn.PgError](err); ok {
		return said
	}
	if attempts, ok := errors.Unwrap(err).(interface{ Unwrap() []error }); ok {
		last := attempts.Unwrap()[len(attempts.Unwrap())-1]
		return cmp.Or(errors.Unwrap(last), last) // without the address, which the caller names
	}
	return err
}

// postgresConn is a driverConn.
type postgresConn struct{ *stdlib.Conn }

// IsValid implements driver.Validator.
func (c postgresConn) IsValid() bool { return !c.Conn.Conn().IsClosed() }
