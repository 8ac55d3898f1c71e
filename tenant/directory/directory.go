// Package directory queries the place where tenants are stored: an SQL database
// or an HTTP service. Each is a tenant.Source, and a tenant.Cache in front of it
// limits the queries. A tenants file is not a source: package config reads it
// completely into a tenant.List.
//
// A source owns its connections from Open to Close. Only package sqlconn starts
// goroutines for them. A source checks the format of responses, and returns
// tenant.ErrInvalidResponse if it cannot use them.
package directory

import (
	"fmt"
	"io"
	"time"

	"jetway/tenant"
)

// Config says where tenants are stored. At most one of Store, TenantsFile, SQL and HTTP
// may be set; if none is, there are no tenants.
type Config struct {
	// true: Jetway keeps the tenants itself, on all load balancers, and its [API](signup.md) and commands change them. A name is not taken just because one of `rules` has its path, or a host pattern has it in capitals.
	// In the target of an own host, the name becomes lower case, so write it so in a file before the switch. `tenants list` shows the stored domain, also during a move
	Store bool `key:"store,optional"`
	// a table (.csv, .tsv, .txt) with the columns name, id, active, plan and hosts, or a .yaml file with a list of sections
	// with these keys; only name is required, and id if ranges place the tenants. A change counts when all files have been unchanged for a second, so a loop of `sed -i` or `>>` holds up all reloads. One of `jetway tenants` does not.
	// Keep the comments `#removed` below the header and before `#deleted`. Commands leave out empty cells at the end of a row, unless other rows have them. Let other programs read IDs as text. In YAML, `hosts` is one text, as in a CSV cell
	TenantsFile string         `key:"file,optional" is:"file" check:"tenants"` // read by package config
	Columns     tenant.Columns `key:",inline"`
	// a table with the columns tenant and sha256, see [API keys](credentials.md#api-keys).
	// Only `#` makes a comment of a line.
	// An invalid line prevents a start, also after a crash
	KeysFile string `key:"keys_file,optional" is:"file" check:"keys" missing:"api-keys.csv beside the tenants file"`
	// the column of the file with the IDs that the issuer of tokens has for the tenants
	IssuerIDColumn string `key:"issuer_id_column,optional"`
	// a table in a database
	SQL *SQL `key:"sql"`
	// a service that responds to GET with `{"id": 42, "active": true, "plan": "gold"}`, or 404
	HTTP *HTTP `key:"http"`
	// share of the tenants in a file that may be missing or renamed after a reload; if more are, Jetway rejects the reload; if `file` names another one, it only warns
	MaxShrink float64            `key:"max_shrink" is:"percentage" default:"50%"`
	Cache     tenant.CacheConfig `key:",inline"`
}

// Driver is the kind of a database.
type Driver string

const (
	Postgres Driver = "postgres"
	MySQL    Driver = "mysql" // also for MariaDB
	SQLite   Driver = "sqlite"
)

// SQL is a database with a table of tenants.
type SQL struct {
	// use mysql also for MariaDB; for sqlite, the dsn is the name of the file, see
	// [connections](tenants.md#connections)
	Driver Driver `key:"driver,required" words:"postgres,mysql,sqlite"`
	// address of the database in the format of its driver; if it comes from an environment variable, such as
	// `${TENANTS_DSN}`, Jetway never shows it. Of several hosts, an earlier one is used again about a minute after its return; Jetway does not leave one that lags or denies a query,
	// and uses the server's default isolation level
	DSN string `key:"dsn" is:"secret"`
	// a file with the DSN, instead of dsn
	DSNFile string `key:"dsn_file,optional" is:"file" check:"any"` // read by package config
	// for mysql: PEM, the CAs of the server; with this or cert_file, Jetway uses TLS and checks the server
	CAFile string `key:"ca_file" is:"file" check:"certificates"`
	// for mysql: PEM, a client certificate
	CertFile string `key:"cert_file" is:"file"`
	// for mysql: PEM, its private key
	KeyFile string `key:"key_file" is:"file" check:"any"`
	// returns id, and optionally active and plan, for the name in lower case in place of its single `?`; empty: UM_ID of UM_TENANT by
	// UM_DOMAIN_NAME; compare a column of UUIDs, or of numbers with a 0 in MySQL, as text, or other spellings find it too. Names must be unique in any case and without blanks at their ends, or keys and hosts act for the other tenant. A collation that ignores accents finds `müller` for `muller`, also in hosts; the ids `042` and `+42` are 42, and members get a text ID without the blanks at its ends
	Query string `key:"query"` // with "?" for any driver
	// returns the name of a tenant and a TARGET/PATH for one of its own hosts, in place of the single `?`, see
	// [own hosts](tenants.md#own-hosts); empty: tenants have no own hosts
	HostsQuery string `key:"hosts_query"`
	// returns the name of a tenant for the SHA-256 of an API key, in lower-case hexadecimal, in place of the single `?`
	KeysQuery string `key:"keys_query,optional"`
	// returns the name of a tenant for the ID that the issuer of tokens has for it, in place of the single `?`
	IssuerIDQuery string `key:"issuer_id_query,optional"`
	// the default query also reads UM_ACTIVE
	ReadActive bool `key:"active"`
	// largest number of connections to the database
	Connections int `key:"connections" default:"8" min:"1" max:"1000"`
	// Jetway closes a connection after this time without use
	IdleFor time.Duration `key:"idle" default:"1m" min:"1ms"`
	// Jetway replaces every connection after this time
	Lifetime time.Duration `key:"lifetime" default:"30m" min:"1ms"`
}

// HTTP is a service that returns tenants by GET.
type HTTP struct {
	URL string `key:"url,required" query:"named"` // with `{tenant}` in place of the name; `tenants refresh` does not get past a cache in front of it; keys of the response count in any case, and of several the last one
	// the same for the own hosts of tenants, with `{host}`; it returns `{"tenant": "acme.com", "target": "TARGET/PATH"}`,
	// see [own hosts](tenants.md#own-hosts); empty: tenants have no own hosts
	HostsURL string `key:"hosts_url" query:"named"`
	// the same for API keys, with `{sha256}`; it returns `{"tenant": "acme.com"}`; 400 and 422 end a key too, even if a gateway sends them
	KeysURL string `key:"keys_url,optional" query:"named"`
	// the same for the IDs that the issuer of tokens has for tenants, with `{id}`
	IssuerIDURL string `key:"issuer_id_url,optional" query:"named"`
	CAFile      string `key:"ca_file" is:"file" check:"certificates"` // PEM; empty: the system's CAs
	CASum       string // hash of its content, so that a new CA gets new connections
	Token       string `key:"token,optional" is:"secret"`       // sent as bearer token
	TokenFile   string `key:"token_file" is:"file" check:"any"` // a file with the token, instead of token
}

// Source is a tenant.Source with connections to close.
type Source interface {
	tenant.Source
	io.Closer
}

// Open checks cfg and returns its source, nil if tenants are in a file or there
// are none. It opens no connection, so Jetway also starts if the directory is
// down.
func Open(cfg Config) (Source, error) {
	switch {
	case cfg.SQL != nil:
		s, err := openSQL(*cfg.SQL, cfg.Cache.Timeout)
		if err == nil {
			s.columns = cfg.Columns
		}
		return s, err
	case cfg.HTTP != nil:
		s, err := openHTTP(*cfg.HTTP, cfg.Cache)
		if err == nil {
			s.columns = cfg.Columns
		}
		return s, err
	}
	return nil, nil
}

// HasOwnHosts reports whether the source also finds the own hosts of tenants. It then
// implements tenant.HostSource.
func (c *Config) HasOwnHosts() bool {
	return c.SQL != nil && c.SQL.HostsQuery != "" || c.HTTP != nil && c.HTTP.HostsURL != ""
}

// parseTarget returns the host of a tenant, as a source describes it.
func parseTarget(host, name, target string) (tenant.OwnHost, error) {
	list, err := tenant.ParseOwnHosts(name, host+"="+target)
	if err != nil || len(list) != 1 || !tenant.ValidName(list[0].Tenant) {
		return tenant.OwnHost{}, invalidResponse("%q is not the name of a tenant, or %q is not TARGET/PATH", name, target)
	}
	return list[0], nil
}

// Kind returns the kind of directory as one word.
func (c *Config) Kind() string {
	switch {
	case c.Store:
		return "store"
	case c.TenantsFile != "":
		return "file"
	case c.SQL != nil:
		return string(c.SQL.Driver)
	case c.HTTP != nil:
		return "http"
	}
	return "none"
}

// invalidResponse returns a tenant.ErrInvalidResponse with details.
func invalidResponse(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{tenant.ErrInvalidResponse}, args...)...)
}
