package probe

import "testing"

func TestHostAndTargetGiveURL(t *testing.T) {
	for address, want := range map[string]string{"10.0.0.1:80": "10.0.0.1", "app.test:8080": "app.test", "[2001:db8::1]:80": "localhost"} {
		if got := hostFor("OPTIONS *", address); got != want || hostFor("HEAD /", address) != address {
			t.Errorf("%s: Host is %s, want %s", address, got, want)
		}
	}
}
