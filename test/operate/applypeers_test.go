package operate

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// pairConf is one configuration for two peers. The differences come from their
// environments. Tests change listener and domain.
func pairConf(m *harness.TestMember, listener, domain string) string {
	return fmt.Sprintf(`loadbalancer:
  name: ${NAME}
  listeners: [{name: http, address: "${%s}", public_port: 80}]
  admin: {address: "${ADMIN}"}
  timeouts: {connect: 20s}
membership:
  static:
    - {id: w1, domain: shop, host: 127.0.0.1, http: %d}
standby: {listen: "${STANDBY}", peers: ["${PEER}"], key_file: peer.key}
tenants: {directory: {file: tenants.csv}}
services:
  shop: {hosts: [%s], domains: {shop: {%s}}}
`, listener, m.Port, host, domain)
}

// pair has two load balancers that are peers.
type pair struct {
	a, b site
	m    *harness.TestMember
	dir  string
	env  []string // environment of the command, which is that of a
	busy int      // a port that is in use, so that b cannot listen on it
}

func startPair(t *testing.T) *pair {
	t.Helper()
	p := &pair{m: harness.StartMember(t, "w1", nil), dir: t.TempDir()}
	nodes, same := harness.NewPeers(t, 2).Nodes, harness.Loopback(harness.FreePort(t))
	boot := func(name string, n, peer *harness.Node, other int) (site, []string) {
		env := []string{"NAME=" + name, "HTTP=" + n.HTTP, "ADMIN=" + n.Admin, "STANDBY=" + n.Peer, "PEER=" + peer.Peer,
			"OTHER=" + harness.Loopback(other), "SAME=" + same}
		n.Jetway = harness.Start(t, pairConf(p.m, "HTTP", ""), harness.WithFile("tenants.csv", "acme,42\n"),
			harness.WithKeys(), harness.WithEnv(env...), harness.AwaitTCP(n.Admin))
		n.Jetway.Admin = n.Admin
		return siteOf(n), env
	}
	p.busy = harness.FreePort(t)
	p.a, p.env = boot("a", nodes[0], nodes[1], harness.FreePort(t))
	p.b, _ = boot("b", nodes[1], nodes[0], p.busy)
	// Wait until both are warm, because the command does not wait for this. In
	// the beginning, both connect to each other, and one of the two connections
	// is closed.
	for _, s := range []site{p.a, p.b} {
		harness.Eventually(t, "the peers know each other", func() bool {
			_, text := s.Get("/api/v1/peers")
			return strings.Contains(text, `"connected": true`) && strings.Contains(text, `"same_config": true`) && strings.Contains(text, `"warm": true`)
		})
	}
	return p
}

func (p *pair) file(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(p.dir, "new.conf")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// version returns the version of the configuration. The test fails if the peers
// do not all report the same one.
func (p *pair) version(t *testing.T) string {
	t.Helper()
	var version string
	harness.Eventually(t, "all tell the same version", func() bool {
		seen := map[string]bool{}
		same := 0
		for _, s := range []site{p.a, p.b} {
			var own struct {
				Version string `json:"config_version"`
			}
			var all struct {
				Peers []struct {
					Same bool `json:"same_config"`
				}
			}
			_, text := s.Get("/api/v1/overview")
			_, peers := s.Get("/api/v1/peers")
			if json.Unmarshal([]byte(text), &own) != nil || json.Unmarshal([]byte(peers), &all) != nil || len(all.Peers) != 1 {
				return false
			}
			seen[own.Version] = true
			version = own.Version
			if all.Peers[0].Same {
				same++
			}
		}
		return len(seen) == 1 && same == 2
	})
	return version
}

// TestApplyToPeers: all peers get a file, or none does, in whatever way one of
// them cannot use it.
func TestApplyToPeers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	p := startPair(t)
	first := p.version(t)
	apply := func(code int, text string) string {
		t.Helper()
		return runWith(t, code, p.env, "apply", "-c", p.file(t, text), "--admin", p.a.Admin)
	}
	out := apply(0, pairConf(p.m, "HTTP", "retry: {attempts: 4}"))
	second := p.version(t)
	if second == first || strings.Count(out, "applied") != 2 || strings.Count(out, second) != 2 {
		t.Fatalf("applied: version %s, before %s\n%s", second, first, out)
	}
	for _, s := range []site{p.a, p.b} {
		if out := run(t, 0, "status", "--admin", s.Admin); !strings.Contains(out, second) {
			t.Errorf("status lacks the version %s:\n%s", second, out)
		}
	}
	unchanged := func(what, out, says string) {
		t.Helper()
		if now := p.version(t); now != second || !strings.Contains(out, says) {
			t.Errorf("%s: version %s, before %s; expected %q in\n%s", what, now, second, says, out)
		}
		for _, s := range []site{p.a, p.b} {
			if text := readFile(t, filepath.Join(s.Dir, "loadbalancer.conf")); text != pairConf(p.m, "HTTP", "retry: {attempts: 4}") {
				t.Errorf("%s: a file changed:\n%s", what, text)
			}
			if a := s.ask(t, "GET / HTTP/1.1\r\nHost: "+host+"\r\n\r\n"); a.Status != 200 {
				t.Errorf("%s: %d", what, a.Status)
			}
		}
	}
	// One refuses the file: only a has the certificate that it names.
	p.a.WriteFile(t, "ca.pem", certificate)
	unchanged("one refuses", apply(1, pairConf(p.m, "HTTP", "member_tls: {ca_file: ca.pem}")), "nothing was changed")
	// The port of a new listener is in use.
	taken, err := net.Listen("tcp", harness.Loopback(p.busy))
	if err != nil {
		t.Fatal(err)
	}
	unchanged("one cannot bind", apply(1, pairConf(p.m, "OTHER", "retry: {attempts: 4}")), "nothing was changed")
	taken.Close()
	// One fails while it applies the file: the other has taken the port meanwhile.
	unchanged("one fails later", apply(1, pairConf(p.m, "SAME", "retry: {attempts: 4}")), "rolling back the others")
	// One is stopped.
	p.b.Stop()
	harness.Eventually(t, "a misses its peer", func() bool {
		_, text := p.a.Get("/api/v1/peers")
		return !strings.Contains(text, `"connected": true`)
	})
	if out := apply(1, pairConf(p.m, "HTTP", "")); !strings.Contains(out, "is not connected") {
		t.Errorf("one is down: %s", out)
	}
	if text := readFile(t, filepath.Join(p.a.Dir, "loadbalancer.conf")); text != pairConf(p.m, "HTTP", "retry: {attempts: 4}") {
		t.Errorf("one is down, and the other's file changed:\n%s", text)
	}
}

// TestApplyOfHalfARename: the new files come from another folder, so none has waited at a load balancer.
func TestApplyOfHalfARename(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	p := startPair(t)
	apply := func(code int, plans, tenants, says string, flags ...string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(p.dir, "tenants.csv"), []byte("name,id,plan\n"+tenants), 0o600); err != nil {
			t.Fatal(err)
		}
		text := strings.Replace(pairConf(p.m, "HTTP", ""), "tenants: {", "tenants: {plans: {"+plans+"}, ", 1)
		if out := runWith(t, code, p.env, append([]string{"apply", "-c", p.file(t, text), "--admin", p.a.Admin}, flags...)...); !strings.Contains(out, says) {
			t.Errorf("%q is not in\n%s", says, out)
		}
	}
	const plans = "office: {tenants: [acme], allow_from: [10.0.0.0/8]}, net: {allow_from: [10.0.0.0/8]}"
	apply(0, plans, "acme,42,\nbolt,43,net\n", "applied")
	apply(1, plans, "apex,42,\nbolt,43,net\n", "acme is renamed to apex")
	apply(1, plans, "acme,42,\nbolt,43,lan\n", "bolt leaves a plan that guards it")
	apply(1, strings.Replace(plans, "net", "lan", 1), "acme,42,\nbolt,43,net\n", "plan net guards tenants")
	apply(0, strings.NewReplacer("net", "lan", "acme", "apex").Replace(plans), "apex,42,\nbolt,43,lan\n", "applied")
	apply(0, "", "apex,42,\nbolt,43,lan\n", "applied", "--force")
}
