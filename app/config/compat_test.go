package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/internal/compat"
)

// TestCompatibility: only the key changes defaults, other keys win over it, and what is left of the
// first release causes a warning that names it.
func TestCompatibility(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "lb1.track"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f := func(key, block, want string, warnings int) {
		t.Helper()
		c, err := Parse("f", fmt.Appendf(nil, `loadbalancer: {state_dir: %s, listeners: [{address: ":80"}], %s}
standby: {listen: "127.0.0.1:1", key_file: k, peers: ["127.0.0.1:2"]}
services: {a: {hosts: [a.test], %s domains: {d: {sub_domains: {worker: {}}}}}}`, dir, key, block), func(string) (string, bool) { return "32fab92", true })
		if err != nil {
			t.Fatal(err)
		}
		cl := c.Clusters[0]
		got := fmt.Sprintln(c.Proxy.Via, c.Proxy.Listeners[0].HTTP2, cl.RewriteLocation, cl.MemberScheme, strings.TrimPrefix(c.TrackFile(), dir))
		if n := strings.Count(fmt.Sprint(c.Warnings), "loadbalancer.compatibility"); got != want+"\n" || n != warnings {
			t.Errorf("%s %s: got %swant %s and %d warnings: %v", key, block, got, want, warnings, c.Warnings)
		}
	}
	f("", "", "false tls true auto /run/jetway-lb1.track", 1)
	f("", "autoscale: {calm: 1m},", "false tls true auto /run/jetway-lb1.track", 2)
	for _, first := range []string{"0.1.0", "0.1", "v0.1.0", "32fab92"} {
		f("compatibility: "+first, "", "true never false same /lb1.track", 0)
	}
	f("compatibility: 0.1.0", "autoscale: {calm: 1m},", "true never false same /lb1.track", 0)
	f(`compatibility: "${RELEASE}", via: false`, "rewrite: {location: true},", "false never true same /lb1.track", 0)
}

// releaseWords returns the usual values of the key compatibility.
func releaseWords() (words []string) {
	for _, r := range compat.Releases() {
		words = append(words, string(r))
	}
	return append(words, compat.FirstCommit)
}

// TestReleaseNumbers: values with one meaning are equal for a reload and for peers, also for those that know only the commit.
func TestReleaseNumbers(t *testing.T) {
	parse := func(key string) (*Config, error) {
		return Parse("f", fmt.Appendf(nil, "loadbalancer: {listeners: [{address: ':80'}], %s}\nservices: {a: {hosts: [a.test], respond: 200}}", key), nil)
	}
	f := func(release, equal, forPeers string, warnings int) {
		t.Helper()
		a, errA := parse("compatibility: " + release)
		b, errB := parse(equal)
		if errA != nil || errB != nil {
			t.Fatal(errA, errB)
		}
		parts := a.SharedParts(time.Now())
		if !slices.Equal(parts, b.SharedParts(time.Now())) || !slices.Contains(parts, SharedPart{"loadbalancer.compatibility", forPeers}) {
			t.Errorf("%s: peers compare %q", release, parts)
		}
		if changed := a.KeysNeedingRestart(b); len(changed) > 0 || len(a.Warnings) != warnings {
			t.Errorf("%s: a restart for %v, and the warnings %v", release, changed, a.Warnings)
		}
	}
	f("0.1.0", "compatibility: 32fab92", "32fab92\n", 0)
	f("0.2.0", "", "", 1)
	f("0.3", "", "", 1)
	f(string(compat.Current), "", "", 0)
	for _, wrong := range []string{"0.1.1", "9.0.0", "1", "latest"} {
		if _, err := parse("compatibility: " + wrong); !strings.Contains(fmt.Sprint(err), "expected the number of a release from 0.1.0 to ") {
			t.Errorf("%s: %v", wrong, err)
		}
	}
}
