package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestLogPathThatIsAWord(t *testing.T) {
	f := func(key, want string) {
		t.Helper()
		got := mustParse(t, strings.Replace(smallest, "loadbalancer: {", "loadbalancer: {"+key+", ", 1), nil).Warnings
		if (len(got) == 0) != (want == "") || !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("%s: got the warnings %v, want %q", key, got, want)
		}
	}
	f("access_log: {path: stdout}", `"-" for standard output`)
	f("access_log: {path: STDERR}", "/dev/stderr")
	f("access_log: {path: off}", `"" for no log`)
	f("access_log: {path: 'syslog:server=192.0.2.1'}", "pass on to syslog")
	f("admin: {audit_log: stdout}", `"-" for standard output`)
	f("access_log: {path: ./stdout}", "")
	f("access_log: {path: stdout.log}", "")
	f("access_log: {path: '-'}", "")
}
