package hosts

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"jetway/app/certificate"
	"jetway/internal/store"
)

// TestTargetWithoutService: a host whose target the configuration has lost is not said to work.
func TestTargetWithoutService(t *testing.T) {
	s := store.New(store.Options{})
	w := New(Options{Store: s, Certificates: certificate.New(s, true, nil, nil, zerolog.Nop()), NeedsCertificate: func(string) bool { return false },
		Serves: func(target, tenant string) bool { return target == tenant+".new.test" }}, Config{})
	f := func(target, want string) {
		t.Helper()
		got := w.status(&Config{}, facts{record: &record{Claim: Claim{Host: testHost, Tenant: "acme", Target: target}, IsChecked: true}})
		if !strings.HasPrefix(got.Reason, want) {
			t.Errorf("%s: %q, want %q", target, got.Reason, want)
		}
	}
	f("acme.new.test", "The host works.")
	f("acme.old.test", "No service takes own hosts of this account at the target acme.old.test.")
	f("bolt.new.test", "No service takes")
}
