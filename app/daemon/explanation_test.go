package daemon

import (
	"fmt"
	"testing"

	"jetway/app/admin"
)

// TestExplainSendsAURLAsClientsDo: they put its user into Authorization, and its host into the xn-- form.
func TestExplainSendsAURLAsClientsDo(t *testing.T) {
	f := func(url, want string, headers ...[2]string) {
		t.Helper()
		p, err := toProxyRequest(withUserInHeader(admin.ExplainRequest{URL: url, Headers: headers}))
		if got := fmt.Sprint(p.PublicPort, " ", p.Target, " ", p.Headers); err != nil || got != want {
			t.Errorf("%s: %s, error %v; want %s", url, got, err, want)
		}
	}
	f("http://ann:secret@a.test:81/@b", "81 /@b [[Host a.test:81] [Authorization Basic YW5uOnNlY3JldA==]]")
	f("http://a%40b:c@d@a.test", "80 / [[Host a.test] [Authorization Basic YUBiOmNAZA==]]")
	f("http://ann@a.test", "80 / [[Host a.test] [Authorization Basic YW5uOg==]]")
	f("http://ann:secret@a.test", "80 / [[Host a.test] [authorization Bearer x]]", [2]string{"authorization", "Bearer x"})
	f("/?to=http://a@b", "0 /?to=http://a@b [[Host a.test]]", [2]string{"Host", "a.test"})
	f("https://Bücher.my_app.test:8443/ü", "8443 /ü [[Host xn--bcher-kva.my_app.test:8443]]")
	f("https://straße.test", "443 / [[Host xn--strae-oqa.test]]")
	f("http://A_b.test./", "80 / [[Host A_b.test.]]")
	f("http://[::1]:81/", "81 / [[Host [::1]:81]]")
}
