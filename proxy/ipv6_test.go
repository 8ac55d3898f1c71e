package proxy_test

import (
	"net"
	"net/http"
	"testing"

	"jetway/proxy/http1"
	"jetway/test/harness"
)

// TestLongIPv6Host: Java and others write all eight groups of an address.
func TestLongIPv6Host(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `six: {hosts: ["[2001:db8::1]"], domains: {web: {}}}, other: {hosts: ["*"], respond: 418}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", "http://"+r.Host+":"+localPort(r)+"/next")
			mirror(w, r)
		}})
	for _, host := range []string{"[2001:db8::1]", "[2001:db8:0:0:0:0:0:1]", "[2001:0DB8::0001]"} {
		s.want("GET "+host+"/", "status 200", "\nHost: "+host+"\n", "Location: http://"+host+"/next\n")
	}
	s.want("GET [2001:db8:0:0:0:0:0:2]/", "status 418")
	s.want("GET [2001:::1]/", "status 418")
}

func TestSpellingsOfIPv6(t *testing.T) {
	for host, want := range map[string]bool{"[fd00::2]": true, "fd00:0:0:0:0:0:0:2": true, "[FD00::0002]": true, "fd00::3": false, "fd00:::2": false, "a.test": false, "": false} {
		if got := http1.SameHost([]byte(host), []byte("fd00::2")); got != want {
			t.Errorf("%q is fd00::2: %v, want %v", host, got, want)
		}
	}
	long, short := []byte("[fd00:0:0:0:0:0:0:2]"), []byte("fd00::2")
	if n := testing.AllocsPerRun(10, func() { http1.SameHost(long, short) }); n > 0 && !harness.Race() {
		t.Errorf("%v allocations", n)
	}
}

func localPort(r *http.Request) string {
	_, port, _ := net.SplitHostPort(r.Context().Value(http.LocalAddrContextKey).(net.Addr).String())
	return port
}
