package proxy

import (
	"fmt"
	"strings"
	"testing"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/tenant/meter"
	"jetway/test/harness"
)

// awaitAmounts waits until a proxy has ended its requests, and returns its amounts.
func awaitAmounts(t *testing.T, p *testProxy) string {
	t.Helper()
	var all meter.Amounts
	harness.Eventually(t, "the request has ended", func() bool { return p.InFlight() == 0 })
	p.Meter().TakeUsage(func(_ *meter.Tenant, _ string, _ *meter.Counts, a meter.Amounts) { all.AddAll(a) })
	return fmt.Sprint(all)
}

// TestSitesWithOtherAmounts: one of the sites counts them, and a client can neither see them nor ask for them.
func TestSitesWithOtherAmounts(t *testing.T) {
	t.Parallel()
	key, ring := siteKey(t), session.KeyringOf([]byte("secret"))
	member := startMember(t, echoMember("HTTP/1.1 200 OK\r\nJetway-Amounts: tokens=3\r\nTrailer: Jetway-Amounts\r\nTransfer-Encoding: chunked\r\n\r\n"+
		"1\r\na\r\n0\r\nJetway-Amounts: tokens=40\r\n\r\n"))
	f := func(here, there []string, want string) {
		t.Helper()
		us := startSiteWith(t, "us", key, ring, there, nil)
		us.router.SetMembers([]balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: portOf(t, member), Weight: 1}})
		eu := startSiteWith(t, "eu", key, ring, here, nil, us.Addresses()[1].String())
		eu.router.SetMembers(balancer.SiteMembers("us", []string{us.Addresses()[1].String()}))
		passChecks(eu)
		got := say(t, eu.address, "GET / HTTP/1.1\r\nHost: a.test\r\nTE: trailers\r\nJetway-Amounts: wanted\r\nConnection: close\r\n\r\n")
		if !strings.HasPrefix(got, "HTTP/1.1 200") || strings.Contains(got, "mounts") {
			t.Errorf("%v and %v: the client has got %q", here, there, got)
		}
		if got := awaitAmounts(t, eu) + awaitAmounts(t, us); got != want {
			t.Errorf("%v and %v: %s, want %s", here, there, got, want)
		}
	}
	tokens := []string{"tokens"}
	f(tokens, tokens, "[{tokens 43}][]")
	f(tokens, nil, "[{tokens 43}][]")
	f(nil, tokens, "[][{tokens 43}]")
	f(nil, nil, "[][]")
}
