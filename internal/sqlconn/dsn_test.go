package sqlconn

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestParseDSN(t *testing.T) {
	f := func(dsn, want string) {
		t.Helper()
		if s, err := parseDSN(dsn); err != nil || s.String() != want {
			t.Errorf("%s, %v; want %s", s, err, want)
		} else if again, _ := parseDSN(want); again.String() != want {
			t.Errorf("read again: %s", again)
		}
	}
	f("postgresql://", "")
	f("postgres://u:p@a:1,[::1],b:3/d\n", "dbname='d' host='a,::1,b' password='p' port='1,5432,3' user='u'")
	f("postgres://u:p#?@x@a", "host='a' password='p#?@x' user='u'")
	f("postgres://a?user=u@x&password=a+b%26&sslrootcert=/ca", "host='a' password='a+b&' sslrootcert='/ca' user='u@x'")
	f("postgres:///d?host=/run&port=", "dbname='d' host='/run'")
	f(`host = a password='b \' c' user=d\ e'f sslmode=`, `host='a' password='b \' c' user='d e\'f'`)
}

func TestCheckPostgres(t *testing.T) {
	f := func(dsn, want string) {
		t.Helper()
		if err := CheckPostgres(dsn); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%v, want %s", err, want)
		}
	}
	f("postgres://u:s3cret", "a port")
	f("postgres://u:1/s3cret@db/name", "%2F")
	f("postgres://u:s3cret%@db", "%25")
	f("jdbc:postgresql://db?password=s3cret", "begins with")
	f("password=my s3cret", "not followed by =")
	f("password='s3cret", "quote")
	f("sslpassword=s3cret", "sslpassword")
	f("postgres://u:s3cret@db?channel_binding=require", "channel_binding")
	f("postgres://u:s3cret@db?ssl=verify-full", "sslmode")
	f("postgres://u:s3cret@db?requiressl=true", "sslmode")
	f("password=s3cret sslmode=yes", "sslmode")
	f("host=a,b,c port=1,2", "2 port numbers to 3 hosts")
	f("host=db;user=v;password=s3cret", "other settings")
	f("host=db; user=v; password=s3cret", "other settings")
	f("Host=db;Username=v;Password=s3cret", "other settings")
	f("user= password=s3cret", "other settings")
	f("host=v:s3cret@db", "other settings")
	f("postgres://db/name&password=s3cret", "other settings")
	f("Host=db Password=s3cret", "neither psql")
	f("password=my s3cret=", "neither psql")
	f("postgres://u:s3cret@db?connection_limit=5", "neither psql")
	f("postgres://u:s3cret@db?schema=a", "search_path")
	f("postgres://u:s3cret@db?pgbouncer=true", "pgbouncer")
	f("sslmode=require,s3cret", "verify-full")
	f("connect_timeout=5,s3cret", "connect_timeout")
}

func TestCheckPostgresAcceptsSettingsOfServer(t *testing.T) {
	t.Setenv("PGCLIENTENCODING", "LATIN1")
	t.Setenv("PGDATESTYLE", "ISO, DMY")
	for _, dsn := range []string{
		"postgres://u:a;password=b@db/name?search_path=a,b&default_transaction_isolation=serializable&synchronous_commit=off&",
		"host=/cloudsql/a:b:c,@abstract,::1 user=u@x password='a;b=c' TimeZone=UTC work_mem=4MB role=r app.site=a",
		"options='-c any_name=1' statement_timeout=5s binary_parameters=yes keepalives=1 sslmode=",
	} {
		if err := CheckPostgres(dsn); err != nil {
			t.Errorf("%s: %v", dsn, err)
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

func TestServiceReplacesNoSetting(t *testing.T) {
	file := t.TempDir() + "/services"
	if err := os.WriteFile(file, []byte("[a]\nhost=db\ndbname=one\nsslmode=prefer\n[b]\nhost=/run\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PGSERVICEFILE", file)
	t.Setenv("PGSERVICE", "a")
	for dsn, want := range map[string]string{
		"service=a user=u dbname=one port=1 connect_timeout=3": "<nil>",
		"service=b sslmode=require":                            "<nil>",
		"service=a sslmode=verify-full":                        "values for sslmode",
		"postgres://db/two":                                    "values for dbname",
	} {
		if err := CheckPostgres(dsn); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", dsn, err, want)
		}
	}
}
