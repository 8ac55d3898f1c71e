package proxy

import (
	"strings"
	"testing"
	"time"
)

func TestInvalidLogText(t *testing.T) {
	f := func(line, want string) {
		t.Helper()
		if got := escapeLine(hideCredential([]byte(line), func(name string) bool { return name == "x-customer" || name == "content-length" })); got != want {
			t.Errorf("%.80q is logged as %q, want %q", line, got, want)
		}
	}
	f("X: \"a\"\x01\xff", `X: \"a\"\x01\xff`)
	f("set-cookie: id=secret\x01", "set-cookie: id=...")
	f("Authorization : Basic secret", "Authorization : ...")
	f("Location : /a;jsessionid=secret?b", "Location : /a;...")
	f("Bad Header: /a;v=1;JSESSIONID=secret", "Bad Header: /a;v=1;JSESSIONID=...")
	f("X-Customer: secret\x01", "X-Customer: ...")
	f("Content-Length: 1, 2", "Content-Length: 1, 2")
	f("X-Api-Key: secret\x01", "X-Api-Key: ...")
	f(strings.Repeat("a", 5000), strings.Repeat("a", loggedLineMax))
}

func TestInvalidLogIsLimited(t *testing.T) {
	var l failureLogLimiter
	now := time.Now()
	for i := range 100 {
		if ok, _ := l.allow(now.Add(time.Duration(i) * time.Millisecond)); ok != (i < failureLogsMax) {
			t.Fatalf("message %d allowed: %v", i, ok)
		}
	}
	if ok, dropped := l.allow(now.Add(failureLogWindow)); !ok || dropped != 100-failureLogsMax {
		t.Fatalf("a minute later: %v, %d dropped", ok, dropped)
	}
}
