package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestAdminHost(t *testing.T) {
	f := func(host, listener, want string) {
		t.Helper()
		c, err := Parse("x.conf", fmt.Appendf(nil, `loadbalancer:
  listeners: [{address: ":80"%s}]
  admin: {host: %q}
services:
  a: {hosts: [a.test/api, "*.b.test"], domains: {d: {}}}
`, listener, host), nil)
		if err == nil && c.Admin.Host != want || err != nil && !(strings.Contains(err.Error(), want) && strings.Contains(err.Error(), "x.conf:3:")) {
			t.Errorf("%s: %v, want %q", host, err, want)
		}
	}
	const secure = ", tls_in_front: true"
	f("Jetway.b.test", secure, "jetway.b.test")
	f("c.test", "", "only served over HTTPS")
	f("a.test", secure, "has the host")
	f("*.c.test", secure, "one host name")
	f("c.test/admin", secure, "one host name")
	f("https://c.test", secure, "without scheme")
}
