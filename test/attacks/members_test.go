package attacks

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"jetway/test/harness"
)

// jets is a load balancer with a shared domain and a private jet, whose members
// all have the key of the gossip pool.
type jets struct {
	t      *testing.T
	jetway *harness.Jetway
	http   int
	gossip int
	serf   string
}

func startJets(t *testing.T) *jets {
	j := &jets{t: t, http: harness.FreePort(t), gossip: harness.FreePort(t), serf: harness.Serf(t)}
	conf := fmt.Sprintf(`loadbalancer:
  installation: production
  listeners: [{name: main, address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
membership:
  gossip: {bind: "127.0.0.1:%d", key_file: gossip.key}
tenants:
  identify: [{path: "/t/{tenant}/"}]
  directory: {file: tenants.csv}
services:
  defaults: {affinity: {mode: none}}
  appserver:
    domains:
      as.shared.domain:
        sub_domains:
          worker: {hosts: [as.test]}
          mgt: {hosts: [mgt.test]}
      as.jet.domain:
        tenant_range: "42"
        sub_domains:
          worker: {hosts: [as.test]}
`, j.http, harness.FreePort(t), j.gossip)
	j.jetway = harness.Start(t, conf, harness.WithFile("gossip.key", j.run(t.TempDir(), "keygen", "gossip")), harness.WithFile("tenants.csv", "jet.test,42\n"))
	return j
}

// run runs a command of Jetway and returns its output.
func (j *jets) run(dir string, args ...string) string {
	j.t.Helper()
	c := exec.Command(harness.Binary(j.t), args...)
	c.Dir = dir
	out, err := c.Output()
	if err != nil {
		detail := ""
		if exit, ok := err.(*exec.ExitError); ok {
			detail = string(exit.Stderr)
		}
		j.t.Fatalf("jetway %s: %v\n%s", strings.Join(args, " "), err, detail)
	}
	return string(out)
}

// copyTo copies files of the load balancer to the machine of a member.
func (j *jets) copyTo(dir string, names ...string) {
	j.t.Helper()
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(j.jetway.Dir, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), data, 0o600)
		}
		if err != nil {
			j.t.Fatal(err)
		}
	}
}

// member is an application with the command beside it that announces it, and
// the directory of its keys.
type member struct {
	app      *harness.TestMember
	announce *harness.Process
	dir      string
}

func (j *jets) member(name, domain, subDomain string) *member {
	j.t.Helper()
	m := &member{app: harness.StartMember(j.t, name, nil), dir: j.t.TempDir()}
	j.copyTo(m.dir, "gossip.key")
	m.announce = j.announce(m, "--id="+name, "--domain="+domain, "--sub-domain="+subDomain)
	return m
}

func (j *jets) announce(m *member, args ...string) *harness.Process {
	p := harness.StartToolIn(j.t, m.dir, harness.Binary(j.t), append([]string{"member", "--key-file=gossip.key", "--drain-wait=0s",
		fmt.Sprintf("--http=%d", m.app.Port), fmt.Sprintf("--join=127.0.0.1:%d", j.gossip)}, args...)...)
	j.t.Cleanup(p.Kill) // it would take a second to leave
	return p
}

// sees waits until the load balancer has a member, or has rejected it.
func (j *jets) sees(what, text string) {
	j.t.Helper()
	harness.Eventually(j.t, what, func() bool { _, body := j.jetway.Get("/api/v1/members"); return strings.Contains(body, text) })
}

// reached sends requests to a host and returns how many reach the member.
func (j *jets) reached(m *member, host string, requests int) int {
	j.t.Helper()
	m.app.Take()
	for range requests {
		if status := j.status(host); status != http.StatusOK {
			j.t.Fatalf("%s answers %d", host, status)
		}
	}
	return len(m.app.Take())
}

// status sends a request to a host and returns the status of the response.
func (j *jets) status(host string) int {
	j.t.Helper()
	r, err := http.NewRequest(http.MethodGet, "http://"+harness.Loopback(j.http)+"/", nil)
	if err != nil {
		j.t.Fatal(err)
	}
	r.Host = host
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		j.t.Fatal(err)
	}
	res.Body.Close()
	return res.StatusCode
}

// TestJetAnnouncesManagement: an attacker has taken over the application of a
// private jet. It has the gossip key and the key of its own domain, and
// announces itself as management of the shared domain. The commands that the
// warning names stop this.
func TestJetAnnouncesManagement(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	j := startJets(t)
	const requests = 20
	console := j.member("console", "as.shared.domain", "mgt")
	jet := j.member("jet", "as.jet.domain", "worker")
	j.announce(jet, "--id=impostor", "--domain=as.shared.domain", "--sub-domain=mgt")
	for _, id := range []string{"console", "jet", "impostor"} {
		j.sees(id+" is a member", fmt.Sprintf("%q", id))
	}
	harness.Eventually(t, "the impostor serves", func() bool { return j.reached(jet, "mgt.test", 1) > 0 })
	t.Logf("without signatures, %d of %d management requests reach the jet", j.reached(jet, "mgt.test", requests), requests)

	conf := filepath.Join(j.jetway.Dir, "loadbalancer.conf")
	j.run(t.TempDir(), "keygen", "domain", "as.shared.domain", "as.shared.domain/mgt", "as.jet.domain", "-c", conf)
	j.copyTo(console.dir, "as.shared.domain@mgt.key")
	j.copyTo(jet.dir, "as.jet.domain.key")
	for _, m := range []*member{console, jet} {
		m.announce.Signal(syscall.SIGHUP)
		harness.Eventually(t, "the member signs", func() bool { return strings.Contains(m.announce.Log(), "reloaded") })
	}
	j.run(t.TempDir(), "reload", "-c", conf)
	j.sees("the impostor is rejected", "without a signature")
	harness.Eventually(t, "the signature of the console has arrived", func() bool { return j.status("mgt.test") == http.StatusOK })
	if n := j.reached(jet, "mgt.test", requests); n != 0 {
		t.Errorf("%d of %d management requests reach the jet", n, requests)
	}

	// The jet signs with its own key; a worker of the same domain, with that of
	// workers; and the jet repeats the signed announcement of the console.
	worker := j.member("worker", "as.shared.domain", "worker")
	j.copyTo(worker.dir, "as.shared.domain.key")
	j.announce(jet, "--id=forger", "--domain=as.shared.domain", "--sub-domain=mgt", "--sign-key-file=as.jet.domain.key")
	j.announce(worker, "--id=climber", "--domain=as.shared.domain", "--sub-domain=mgt")
	signed := j.run(j.jetway.Dir, "sign", "--domain=as.shared.domain", "--sub-domain=mgt", "--id=console", "--node=console.as.shared.domain",
		"--host=127.0.0.1", fmt.Sprintf("--http=%d", console.app.Port))
	j.announce(jet, "--id=console", "--node=replay", "--domain=as.shared.domain", "--sub-domain=mgt", "--signature="+strings.TrimSpace(signed))
	for _, node := range []string{"forger.as.shared.domain", "climber.as.shared.domain", "replay"} {
		harness.Eventually(t, node+" is rejected", func() bool { return strings.Contains(j.jetway.Log(), fmt.Sprintf(`"node":%q`, node)) })
	}
	for _, m := range []*member{jet, worker} {
		if n := j.reached(m, "mgt.test", requests); n != 0 {
			t.Errorf("%d of %d management requests reach %s", n, requests, m.dir)
		}
	}
	t.Logf("with signatures, 0 of %d", requests)
}

// TestMemberOfOtherInstallation: the keys of one installation were copied to
// another one. Its members are valid only where they were signed for.
func TestMemberOfOtherInstallation(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	j := startJets(t)
	conf := filepath.Join(j.jetway.Dir, "loadbalancer.conf")
	j.run(t.TempDir(), "keygen", "domain", "as.shared.domain", "-c", conf)
	j.run(t.TempDir(), "reload", "-c", conf)
	own, foreign := harness.StartMember(t, "own", nil), harness.StartMember(t, "foreign", nil)
	start := func(node string, port int, args ...string) {
		file := filepath.Join(t.TempDir(), "serf.json")
		signed := j.run(j.jetway.Dir, append([]string{"sign", "--domain=as.shared.domain", "--node=" + node, "--host=127.0.0.1", fmt.Sprintf("--http=%d", port), "-o=serf"}, args...)...)
		signed = strings.Replace(signed, `"installation": "test"`, `"installation": "production"`, 1) // it lies
		if err := os.WriteFile(file, []byte(signed), 0o600); err != nil {
			t.Fatal(err)
		}
		key, err := os.ReadFile(filepath.Join(j.jetway.Dir, "gossip.key"))
		if err != nil {
			t.Fatal(err)
		}
		harness.StartTool(t, j.serf, "agent", "-config-file="+file, "-profile=local", "-bind="+harness.Loopback(harness.FreePort(t)), "-rpc-addr="+harness.Loopback(harness.FreePort(t)),
			"-retry-join="+harness.Loopback(j.gossip), "-retry-interval=1s", "-encrypt="+strings.TrimSpace(string(key)))
	}
	start("own", own.Port)
	start("foreign", foreign.Port, "--installation=test")
	j.sees("the own member", `"own"`)
	harness.Eventually(t, "the foreign member is rejected", func() bool { return strings.Contains(j.jetway.Log(), `"node":"foreign"`) })
	if !strings.Contains(j.jetway.Log(), "or for another installation than") {
		t.Error("rejected for another reason")
	}
	if n := j.reached(&member{app: foreign}, "as.test", 20); n != 0 {
		t.Errorf("%d of 20 requests reach a member of another installation", n)
	}
}

// TestSecretsOfJetway: an attacker can take over a program that Jetway starts.
// Such programs do not get the variables that the configuration uses. Their
// values are not in the logs, the API or the printed configuration.
func TestSecretsOfJetway(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const secret = `hunter2 "quoted"`
	admin := harness.FreePort(t)
	out := t.TempDir()
	conf := fmt.Sprintf(`loadbalancer:
  listeners: [{name: main, address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
membership:
  exec:
    - name: list
      command: [/bin/sh, -c, 'env > "$0"; echo "refused: $1" >&2; exit 1', %q, "--token=${DB_PASSWORD}"]
      environment: {REGION: eu, OWN: "${OWN_SECRET}"}
services:
  s:
    hosts: [a.test]
    domains:
      d:
        autoscale:
          driver:
            process:
              command: [/bin/sh, -c, 'env > "$0.new"; mv "$0.new" "$0"; exec sleep 600', %q]
              user: nobody
`, harness.FreePort(t), admin, filepath.Join(out, "exec"), filepath.Join(out, "process"))
	if os.Geteuid() != 0 { // only root can change the user
		conf = strings.Replace(conf, "user: nobody", `user: ""`, 1)
	} else if err := errors.Join(os.Chmod(out, 0o777), os.Chmod(filepath.Dir(out), 0o755)); err != nil {
		t.Fatal(err)
	}
	env := []string{"DB_PASSWORD=" + secret, "OWN_SECRET=passed on", "JETWAY_ADMIN_TOKEN=hunter3"}
	j := harness.Start(t, conf, harness.WithEnv(env...))
	t.Cleanup(func() { stopProcesses(t, j) })

	for name, want := range map[string]string{"exec": "OWN=passed on", "process": "JETWAY_MEMBER="} {
		var got string
		harness.Eventually(t, name+" runs", func() bool {
			data, err := os.ReadFile(filepath.Join(out, name))
			got = string(data)
			return err == nil && strings.Contains(got, "JETWAY_")
		})
		if strings.Contains(got, "hunter") || strings.Contains(got, "OWN_SECRET") || !strings.Contains(got, want) {
			t.Errorf("the environment of %s is\n%s", name, got)
		}
		if info, err := os.Stat(filepath.Join(out, name)); name == "process" && os.Geteuid() == 0 && (err != nil || info.Sys().(*syscall.Stat_t).Uid == 0) {
			t.Error("the member runs as root")
		}
	}

	harness.Eventually(t, "the command is reported", func() bool { return strings.Contains(j.Log(), "refused: --token=") })
	check := exec.Command(harness.Binary(t), "check", "--print", "-c", filepath.Join(j.Dir, "loadbalancer.conf"))
	check.Env = append(os.Environ(), env...)
	printed, err := check.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, printed)
	}
	_, api := j.Get("/api/v1/config")
	_, status := j.Get("/api/v1/overview")
	_, events := j.Get("/api/v1/members")
	for name, text := range map[string]string{"log": j.Log(), "check --print": string(printed), "API": api, "status": status, "members": events} {
		if strings.Contains(text, "hunter") {
			t.Errorf("%s shows the secret:\n%s", name, text)
		}
	}
	for name, text := range map[string]string{"log": j.Log(), "check --print": string(printed), "API": api} {
		if !strings.Contains(text, "--token=${DB_PASSWORD}") {
			t.Errorf("%s does not show the variable:\n%s", name, text)
		}
	}
}

// stopProcesses ends the members that Jetway has started; they continue without
// it.
func stopProcesses(t *testing.T, j *harness.Jetway) {
	j.Stop()
	data, err := os.ReadFile(filepath.Join(j.Dir, "state", "lb1", "processes.json"))
	var started []struct{ PID int }
	if err == nil {
		err = json.Unmarshal(data, &started)
	}
	if err != nil || len(started) == 0 {
		t.Errorf("no list of started processes: %v %s", err, data)
	}
	for _, p := range started {
		if p.PID > 1 {
			syscall.Kill(-p.PID, syscall.SIGKILL)
		}
	}
}
