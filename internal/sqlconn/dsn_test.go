package sqlconn

import (
	"strings"
	"testing"
)

func TestCheckPostgres(t *testing.T) {
	f := func(dsn, want string) {
		t.Helper()
		if err := CheckPostgres(dsn); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%v, want %s", err, want)
		}
	}
	f("postgres://u:s3cret", "invalid port")
	f("postgres://u:1/s3cret@db/name", "%2F")
	f("postgres://u:p@s3cret@db/name", "%40")
	f("postgres://u:s3cret%@db", "as URL")
	f("jdbc:postgresql://db?password=s3cret", "psql")
	f("password=my s3cret", "psql")
	f("password='s3cret", "psql")
	f("postgres://u:s3cret@db?ssl=verify-full", "ssl in the DSN")
	f("postgres://u:s3cret@db?sslcrl=/list", "sslcrl in the DSN")
	f("postgres://u:s3cret@db?gssencmode=require", "gssencmode in the DSN")
	f("host=db password=s3cret sslmode=yes", "sslmode")
	f("host=db password=s3cret sslrootcert=/missing", "/missing")
	f("host=a,b,c port=1,2", "2 port numbers to 3 hosts")
	f("host=a,b hostaddr=10.0.0.1", "hostaddr")
	f("host=db;user=v;password=s3cret", "other settings")
	f("host=db; user=v; password=s3cret", "other settings")
	f("user= password=s3cret", "other settings")
	f("host=v:s3cret@db", "other settings")
	f("postgres://db/name&password=s3cret", "other settings")
	f("Host=db;Username=v;Password=s3cret", "psql does not know")
	f("password=my s3cret=", "psql does not know")
	f("postgres://u:s3cret@db?sslmod=require", "psql does not know")
	f("postgres://u:s3cret@db?schema=a", "search_path")
	f("postgres://u:s3cret@db?statement_timeout=5s", "options=")
	f("host=db sslmode=require,s3cret", "sslmode")
	f("channel_binding=require,s3cret", "channel_binding")
	f("connect_timeout=5,s3cret", "connect_timeout")
}

func TestCheckPostgresAccepts(t *testing.T) {
	t.Setenv("PGCLIENTENCODING", "LATIN1")
	t.Setenv("PGDATESTYLE", "ISO, DMY")
	t.Setenv("PGGSSENCMODE", "disable")
	t.Setenv("PGCHANNELBINDING", "prefer")
	for dsn, want := range map[string]string{
		"postgres://u:a;password=b@db/name?search_path=a,b&sslmode=require&sslnegotiation=direct\n": "db:5432",
		"postgres://u@a:1,[::1],b:3/d?channel_binding=require&target_session_attrs=prefer-standby":  "a:1, [::1]:5432, b:3",
		"host=/cloudsql/a:b:c,::1 user=u@x password='a;b=c' require_auth=scram-sha-256":             "[/cloudsql/a:b:c]:5432, [::1]:5432",
		"host=db hostaddr=10.0.0.1,10.0.0.2 options='-c any_name=1' keepalives=1 sslmode=":          "10.0.0.1:5432, 10.0.0.2:5432",
	} {
		if h, err := postgresHosts(dsn, true); err != nil || h.String() != want {
			t.Errorf("%s: %v, %v", dsn, h, err)
		}
	}
}

func TestForeignParametersOfMySQL(t *testing.T) {
	for _, parameter := range []string{"strict=true", "password=s3cret", "ssl-mode=REQUIRED"} {
		if _, err := openMySQL("u:s3cret@tcp(db)/name?"+parameter, Options{}); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Error(parameter, err)
		}
	}
}
