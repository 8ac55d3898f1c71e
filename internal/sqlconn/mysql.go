package sqlconn

import (
	"context"
	"crypto/tls"
	"database/sql"
	"database/sql/driver"
	"regexp"
	"strings"

	"github.com/go-sql-driver/mysql"

	"jetway/internal/problem"
)

// MySQL opens a database of MySQL or MariaDB. The address in the DSN can be a list, as in tcp(a:3306,b:3306). If readTLS
// is not nil, each connection calls it and uses the result, because certificates are renewed.
func MySQL(dsn string, readTLS func() (*tls.Config, error), o Options) (*sql.DB, error) {
	h, err := mysqlHosts(dsn, readTLS)
	if err != nil {
		return nil, err
	}
	return open(h, o), nil
}

func mysqlHosts(dsn string, readTLS func() (*tls.Config, error)) (*hosts, error) {
	each := []string{dsn}
	if m := regexp.MustCompile(`^((?:.*@)?tcp\()([^()@]*,[^()@]*)(\)/[^/]*)$`).FindStringSubmatch(dsn); m != nil {
		each = nil
		for address := range strings.SplitSeq(m[2], ",") {
			each = append(each, m[1]+strings.TrimSpace(address)+m[3])
		}
	}
	h := &hosts{driver: &mysql.MySQLDriver{}, keepAlive: defaultKeepAlive(), isGreeting: isGreetingOfMySQL}
	for _, dsn := range each {
		cfg := parseMySQL(dsn)
		if cfg == nil {
			return nil, problem.New("cannot read the DSN", `a MySQL DSN, such as "user:password@tcp(db:3306)/name"`)
		}
		cfg.Logger = &mysql.NopLogger{} // the callers report errors
		h.timeout = cfg.Timeout
		h.all = append(h.all, &host{address: cfg.Addr, login: func(ctx context.Context, d *dialer) (driver.Conn, error) {
			return loginToMySQL(ctx, cfg.Clone(), d, readTLS)
		}})
	}
	return h, nil
}

// parseMySQL returns nil for a wrong DSN, because the driver's error may contain the password.
func parseMySQL(dsn string) *mysql.Config {
	defer func() { recover() }() // the driver panics for its former parameter "strict"
	cfg, err := mysql.ParseDSN(dsn)
	if err != nil {
		return nil
	}
	return cfg
}

// isGreetingOfMySQL expects the first packet with version 10 of the protocol, or with an error.
func isGreetingOfMySQL(b []byte) bool {
	return len(b) < 5 || b[3] == 0 && b[4] == 10 || b[4] == 0xff
}

func loginToMySQL(ctx context.Context, cfg *mysql.Config, d *dialer, readTLS func() (*tls.Config, error)) (_ driver.Conn, err error) {
	cfg.DialFunc = d.DialContext
	if readTLS != nil {
		if cfg.TLS, err = readTLS(); err != nil {
			return nil, err
		}
		cfg.AllowFallbackToPlaintext = false
	}
	connector, err := mysql.NewConnector(cfg) // it expects the host of the DSN in the certificate
	if err != nil {
		return nil, err
	}
	return connector.Connect(ctx)
}
