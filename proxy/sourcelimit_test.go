package proxy_test

import "testing"

func TestTrustedProxyIsNoSingleSource(t *testing.T) {
	t.Parallel()
	f := func(trusted string, want int) {
		t.Helper()
		s := start(t, plan{balancer: "limits: {connections_per_source: 1}, trusted_proxies: [" + trusted + "],", services: `app: {hosts: [app.test], domains: {web: {}}}`})
		s.dial().ask("GET /")
		if got, explained := s.ask("GET /").StatusCode, s.explain("GET /").Status; got != want || (explained == 503) != (want == 503) {
			t.Errorf("if %s is trusted, a second connection gets %d and explain says %d, want %d", trusted, got, explained, want)
		}
	}
	f("127.0.0.1", 200)
	f("127.0.0.2", 503)
}
