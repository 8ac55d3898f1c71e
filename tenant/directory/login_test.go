package directory

import "testing"

func TestNewLoginKeepsTenants(t *testing.T) {
	f := func(driver Driver, a, b string, want bool) {
		t.Helper()
		if (Config{SQL: &SQL{Driver: driver, DSN: a}}).IsLike(Config{SQL: &SQL{Driver: driver, DSN: b}}) != want {
			t.Errorf("%s and %s: want %v", a, b, want)
		}
	}
	f(Postgres, "postgres://u:old@db/a", "host=db dbname=a user=v password=new", true)
	f(Postgres, "postgres://u:p@db/a", "postgres://u:p@db/b", false)
	f(Postgres, "postgres://a:p@db", "postgres://b:p@db", false) // the user names the database
	f(MySQL, "u:o@/d@tcp(db)/a", "v:new@tcp(db)/a", true)
	f(MySQL, "u:p@tcp(db)/a", "u:p@tcp(other)/a", false)
	f(SQLite, "a@/t.db", "b@/t.db", false)
}
