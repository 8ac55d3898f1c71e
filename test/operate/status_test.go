package operate

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestStatusNamesProblems takes away what Jetway depends on: first the tenant
// directory, then also the only member. "jetway status" must begin with the
// worst of these problems.
func TestStatusNamesProblems(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	m := harness.StartMember(t, "w1", nil)
	port, admin := harness.FreePort(t), harness.FreePort(t)
	directory := fmt.Sprintf(`directory: {http: {url: "http://127.0.0.1:%d/{tenant}"}}`, harness.FreePort(t)) // no server listens there
	s := site{harness.Start(t, strings.Replace(conf(port, admin, m, "", ""), "directory: {file: tenants.csv}", directory, 1)), port, m}
	f := func(first ...string) {
		t.Helper()
		harness.EventuallyNil(t, first[0], func() error {
			out := run(t, 0, "status", "--admin", s.Admin)
			lines := strings.Split(out, "\n")[1:]
			for i, want := range first {
				if !strings.HasPrefix(lines[i], want) {
					return fmt.Errorf("line %d does not begin with %q:\n%s", i+2, want, out)
				}
			}
			return nil
		})
	}
	const down = "PROBLEM    the tenant directory is unavailable"
	f("state      ready")
	s.ask(t, "GET /t/acme/ HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
	f(down, "state      ready")
	run(t, 0, "eject", "w1", "--for", "10m", "--admin", s.Admin)
	f(`PROBLEM    no member is up in shop/worker; see "jetway members"`, down, "state      ready")
}

// TestStatusNamesRestart: an operator adds peers to the configuration. "jetway
// status" says that this needs a new process and names the key.
func TestStatusNamesRestart(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	m := harness.StartMember(t, "w1", nil)
	text := conf(harness.FreePort(t), harness.FreePort(t), m, "", "")
	j := harness.Start(t, text, harness.WithFile("tenants.csv", "acme,42\n"), harness.WithFile("peer.key", run(t, 0, "keygen", "peer")))
	j.WriteFile(t, "loadbalancer.conf", fmt.Sprintf("%s\nstandby: {listen: \"127.0.0.1:%d\", key_file: peer.key}\n", text, harness.FreePort(t)))
	harness.EventuallyNil(t, "status names the restart", func() error {
		out := run(t, 0, "status", "--admin", j.Admin)
		if !strings.Contains(out, `PROBLEM    the changed configuration needs a new process because of standby; `) {
			return errors.New(out)
		}
		return nil
	})
}
