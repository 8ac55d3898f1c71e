package admin

import (
	"fmt"
	"strings"
	"testing"
)

func TestValuesInParameters(t *testing.T) {
	s := newFixture(t, Config{})
	s.deps.EffectiveConfig = func(short bool) string { return fmt.Sprint("short is ", short) }
	f := func(method, path string, status int, want string) {
		t.Helper()
		if w := s.do(request(method, "/api/v1/"+path)); w.Code != status || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
	f("GET", "config?short=true", 200, "short is true")
	f("GET", "config?short=Yes", 200, "short is true")
	f("GET", "config?short=off", 200, "short is false")
	f("GET", "config?short=", 200, "short is false")
	f("GET", "config?short=maybe", 400, `"field": "short"`)
	f("POST", "members/w2/eject?for=1d&dry_run=yes", 200, "")
	f("POST", "members/w2/eject?for=1h+30min&dry_run=yes", 200, "")
	f("POST", "members/w2/eject?for=2d&dry_run=yes", 422, "to 24h")
}
