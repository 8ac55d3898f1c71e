package sqlconn

import (
	"context"
	"crypto/tls"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"net"
	"regexp"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"jetway/internal/problem"
)

// MySQL opens a database of MySQL or MariaDB. The address in the DSN can be a list, as in tcp(a:3306,b:3306). If readTLS
// is not nil, each connection calls it and uses the result, because certificates are renewed.
func MySQL(dsn string, readTLS func() (*tls.Config, error), o Options) (*sql.DB, error) {
	h, err := mysqlHosts(dsn, readTLS, o.GiveUpAfter)
	if err != nil {
		return nil, err
	}
	return open(h, o), nil
}

func mysqlHosts(dsn string, readTLS func() (*tls.Config, error), giveUpAfter time.Duration) (*hosts, error) {
	each := []string{dsn}
	if m := regexp.MustCompile(`^((?:.*@)?tcp\()([^()@]*,[^()@]*)(\)/[^/]*)$`).FindStringSubmatch(dsn); m != nil {
		each = nil
		for address := range strings.SplitSeq(m[2], ",") {
			each = append(each, m[1]+strings.TrimSpace(address)+m[3])
		}
	}
	h := &hosts{driver: &mysql.MySQLDriver{}, lookUp: net.DefaultResolver.LookupHost}
	for _, dsn := range each {
		cfg := parseMySQL(dsn)
		if cfg == nil {
			return nil, problem.New("cannot read the DSN", `a MySQL DSN, such as "user:password@tcp(db:3306)/name"`)
		}
		for name := range cfg.Params { // the driver sends them as SQL, which the server repeats in its error
			if strings.EqualFold(name, "password") || strings.Contains(name, "-") {
				return nil, problem.New("the DSN has a parameter of another program", `the password before the @, and "tls=true" in place of ssl-mode`)
			}
		}
		cfg.Logger = &mysql.NopLogger{} // the callers report errors
		h.timeout = cfg.Timeout
		name := ""
		if cfg.Net == "tcp" {
			name, _, _ = net.SplitHostPort(cfg.Addr)
		}
		login := func(ctx context.Context, ip string) (driver.Conn, error) {
			c, err := loginToMySQL(ctx, cfg.Clone(), ip, readTLS)
			if err != nil {
				return nil, err
			}
			return c, prepareSession(ctx, c.(driverConn), timeLimits(cfg, giveUpAfter))
		}
		h.all = append(h.all, &host{address: cfg.Addr, name: name, login: login})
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

func loginToMySQL(ctx context.Context, cfg *mysql.Config, ip string,
	readTLS func() (*tls.Config, error)) (_ driver.Conn, err error) {
	cfg.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		if _, port, _ := net.SplitHostPort(address); ip != "" {
			address = net.JoinHostPort(ip, port)
		}
		return dialer(defaultKeepAlive()).DialContext(ctx, network, address)
	}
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

// prepareSession turns autocommit on. Without it, the first query begins a transaction, so all later ones see the rows of
// that moment and block changes of the table. A server that only resembles MySQL may refuse the settings.
func prepareSession(ctx context.Context, c driverConn, limits string) error {
	const autocommit = "SET autocommit = 1"
	_, err := c.ExecContext(ctx, autocommit+limits, nil)
	if isOfServer(err) && limits != "" {
		_, err = c.ExecContext(ctx, autocommit, nil)
	}
	if err == nil || isOfServer(err) {
		return nil
	}
	c.Close()
	return err
}

// timeLimits returns further settings for SET, except for those of the DSN. The driver cancels no query, and the server goes
// on with that of a closed connection. So behind a lock, they would use up the connections that the application needs.
func timeLimits(cfg *mysql.Config, giveUpAfter time.Duration) (settings string) {
	if giveUpAfter == 0 {
		return ""
	}
	has := map[string]bool{}
	for name := range cfg.Params {
		has[strings.ToLower(name)] = true
	}
	seconds := int64((giveUpAfter-1)/time.Second) + 2
	if !has["lock_wait_timeout"] {
		settings += fmt.Sprintf(", lock_wait_timeout = %d", seconds)
	}
	if !has["max_execution_time"] { // MariaDB skips this comment
		settings += fmt.Sprintf(" /*!50708 , max_execution_time = %d */", seconds*1000)
	}
	if !has["max_statement_time"] { // and MySQL this one
		settings += fmt.Sprintf(" /*M!100101 , max_statement_time = %d */", seconds)
	}
	return settings
}
