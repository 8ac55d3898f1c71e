package standby

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// versionConf is one configuration for two load balancers. The differences come
// from their environments.
func versionConf(member, balance string) string {
	host, port, _ := strings.Cut(member, ":")
	return fmt.Sprintf(`loadbalancer:
  name: ${NAME}
  listeners: [{address: "${HTTP}", public_port: 80}]
  admin: {address: "${ADMIN}"}
membership:
  static:
    - {id: w1, domain: as.domain, host: %s, http: %s}
standby: {listen: "${STANDBY}", peers: ["${PEER}"], key_file: peer.key}
services:
  app:
    domains:
      as.domain:
        hosts: [as.example.com]
        balance: %s
`, host, port, balance)
}

// versionPair returns a function that starts the load balancer 0 or 1 of two peers.
func versionPair(t *testing.T, member string) func(i int, balance string) *harness.Jetway {
	nodes := harness.NewPeers(t, 2).Nodes
	return func(i int, balance string) *harness.Jetway {
		own := nodes[i]
		env := []string{"NAME=" + string(rune('a'+i)), "HTTP=" + own.HTTP, "ADMIN=" + own.Admin,
			"STANDBY=" + own.Peer, "PEER=" + nodes[1-i].Peer}
		text := versionConf(member, balance)
		for _, e := range env { // the harness looks for the admin API in the text
			name, value, _ := strings.Cut(e, "=")
			text = strings.ReplaceAll(text, "${"+name+"}", value)
		}
		return harness.Start(t, text, harness.WithKeys(), harness.WithEnv(env...))
	}
}

// TestConfigVersions: peers see which of them has another configuration and
// which one is newer. "jetway apply" makes them equal.
func TestConfigVersions(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	member := harness.Loopback(harness.StartMember(t, "w", nil).Port)
	start := versionPair(t, member)
	sees := func(j *harness.Jetway, want string) uint64 {
		t.Helper()
		var epoch uint64
		harness.EventuallyNil(t, "the peer's configuration is "+want, func() error {
			var list struct {
				Peers []struct {
					Connected bool
					State     string `json:"config_state"`
					Epoch     uint64 `json:"config_epoch"`
				}
			}
			_, body := j.Get("/api/v1/peers")
			json.Unmarshal([]byte(body), &list)
			if len(list.Peers) != 1 || !list.Peers[0].Connected || list.Peers[0].State != want {
				return fmt.Errorf("%s", body)
			}
			epoch = list.Peers[0].Epoch
			return nil
		})
		return epoch
	}
	a := start(0, "round_robin")
	time.Sleep(20 * time.Millisecond) // the modification times must differ by some milliseconds
	b := start(1, "random")
	sees(a, "newer")
	sees(b, "older")
	harness.EventuallyNil(t, "health says who is behind", func() error { // in the beginning, one of two connections closes
		out, code := command(t, "health", "--admin", a.Admin)
		if n := a.Metric("jetway_standby_config_behind"); n != "1" || code != 0 || !strings.Contains(out, "b has a newer configuration") {
			return fmt.Errorf("it exits with %d: %s; jetway_standby_config_behind is %q", code, out, n)
		}
		return nil
	})
	file := filepath.Join(t.TempDir(), "new.conf")
	if err := os.WriteFile(file, []byte(versionConf(member, "peak_ewma")), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.EventuallyNil(t, "apply", func() error { // after a pause of the machine, the peers connect again
		if out, code := command(t, "apply", "-c", file, "--admin", a.Admin); code != 0 {
			return fmt.Errorf("%d: %s", code, out)
		}
		return nil
	})
	sees(a, "same")
	harness.EventuallyNil(t, "the epochs are equal", func() error {
		if x, y := sees(a, "same"), sees(b, "same"); x != y || x == 0 {
			return fmt.Errorf("%d and %d", x, y)
		}
		return nil
	})
}

// TestConfigDifferences: an operator changes the listeners and the tenants file
// of one load balancer only. The other one says what differs and refuses to hand
// over to it, until "jetway apply" makes them the same.
func TestConfigDifferences(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	member := harness.Loopback(harness.StartMember(t, "w", nil).Port)
	a, b := newPair(t)
	b.Unlisted = false
	text := pairConf([]string{member}, "tenants: {directory: {file: tenants.csv}}\n")
	withPartners := func(port int) string {
		extra := fmt.Sprintf(`, {name: partners, address: "127.0.0.1:%d", public_port: 8080}`, port)
		return strings.Replace(text, "public_port: 80}]", "public_port: 80}"+extra+"]", 1)
	}
	a.Start(withPartners(harness.FreePort(t)), harness.WithFile("tenants.csv", "acme.com,7\n"))
	b.Start(text, harness.WithFile("tenants.csv", "acme.com,8\n"))
	says := func(want, unwanted string, args ...string) {
		t.Helper()
		harness.EventuallyNil(t, "jetway "+args[0]+" says "+want, func() error {
			out, _ := command(t, append(args, "--admin", a.Admin)...)
			if !strings.Contains(out, want) || unwanted != "" && strings.Contains(out, unwanted) {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}
	says("configuration of b: listener partners exists only on a", "", "peers")
	says("configuration of b: tenants file differs", "", "peers")
	says("listener partners exists only on a, tenants file differs", "", "status")
	says("b has a different configuration", "", "handover", "--drain", "10ms")

	// b gets the listener, with another port, and the tenants of a.
	dir := t.TempDir()
	for name, text := range map[string]string{"b.conf": b.Config(withPartners(0)), "tenants.csv": "acme.com,7\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	harness.EventuallyNil(t, "apply", func() error { // after a pause of the machine, the peers connect again
		if out, code := command(t, "apply", "-c", filepath.Join(dir, "b.conf"), "--admin", b.Admin, "--also", b.Admin); code != 0 || !strings.Contains(out, "applied") {
			return fmt.Errorf("%d: %s", code, out)
		}
		return nil
	})
	says("same", "configuration of b", "peers")
	if text, err := os.ReadFile(filepath.Join(b.Dir, "tenants.csv")); err != nil || string(text) != "acme.com,7\n" {
		t.Errorf("the tenants file of b is %q (%v)", text, err)
	}
}

// TestPeerReconnects: one load balancer has just restarted and is connecting to
// the other one. Commands wait for this instead of failing.
func TestPeerReconnects(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	member := harness.Loopback(harness.StartMember(t, "w", nil).Port)
	start := versionPair(t, member)
	a, b := start(0, "random"), start(1, "random")
	file := filepath.Join(t.TempDir(), "new.conf")
	if err := os.WriteFile(file, []byte(versionConf(member, "random")), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"apply", "-c", file}, {"handover", "--drain", "10ms"}} {
		harness.Eventually(t, "the peers are connected", func() bool {
			_, body := a.Get("/api/v1/peers")
			return strings.Contains(body, `"connected": true`)
		})
		harness.EventuallyNil(t, args[0], func() error {
			b.Kill()
			b = start(1, "random")
			began := time.Now()
			out, code := command(t, append(args, "--admin", a.Admin)...)
			if took := time.Since(began); code != 0 && took < 5*time.Second { // a busy machine can need longer than they wait
				t.Errorf("%s failed after %v: %s", args[0], took, out)
			} else if code != 0 {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}
}
