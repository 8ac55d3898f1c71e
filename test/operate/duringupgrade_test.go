package operate

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestReloadDuringUpgrade: the old process confirms no configuration that the new one would take back, and a crash takes
// back none that the new one has read.
func TestReloadDuringUpgrade(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	dir := t.TempDir()
	program, gate := filepath.Join(dir, "jetway"), filepath.Join(dir, "gate")
	if err := os.Symlink(harness.Binary(t), program); err != nil {
		t.Fatal(err)
	}
	s := startUpgraded(t, harness.WithProgram(program))
	harness.Install(t, program, fmt.Appendf(nil, "#!/bin/sh\nuntil [ $1 = version ] || [ -e %q ]; do sleep 0.05; done\nexec %q \"$@\"\n", gate, harness.Binary(t)))
	conf, err := os.ReadFile(filepath.Join(s.Dir, "loadbalancer.conf"))
	if err != nil {
		t.Fatal(err)
	}
	s.WriteFile(t, "loadbalancer.conf", regexp.MustCompile(`(?m)^.*learn.*\n`).ReplaceAllString(string(conf), "")) // a large change
	upgraded := make(chan error, 1)
	go func() {
		_, err := s.Upgrade(t)
		upgraded <- err
	}()
	harness.Eventually(t, "the upgrade has begun", func() bool { return strings.Contains(s.Log(), "upgrade: starting the new process") })
	for path, body := range map[string]string{"/reload": "", "/config/prepare": `{"text": "invalid"}`} {
		if res, err := s.Operator().Post("http://jetway/api/v1"+path, "application/json", strings.NewReader(body)); err != nil {
			t.Error(err)
		} else if res.Body.Close(); res.StatusCode != 503 {
			t.Errorf("%s gets %d, want 503", path, res.StatusCode)
		}
	}
	harness.Install(t, gate, nil)
	if err := <-upgraded; err != nil {
		t.Fatal(err)
	}
	s.KillAll()
	s.StartAgain(t)
	if out := s.command(t, "members"); strings.Contains(out, "learn") {
		t.Errorf("the crash has brought the old configuration back:\n%s", out)
	}
}

// TestCutFileDuringUpgrade: a tenants file that would wait for an operator does so even if it comes while the new process starts.
func TestCutFileDuringUpgrade(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	program, addr := filepath.Join(t.TempDir(), "jetway"), harness.Loopback(harness.FreePort(t))
	if err := os.Symlink(harness.Binary(t), program); err != nil {
		t.Fatal(err)
	}
	j := harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: %q}]
  admin: {address: %q}
tenants: {identify: [{query: t}], directory: {file: tenants.csv}}
services: {s: {hosts: [a.test], respond: 200}}`, addr, harness.Loopback(harness.FreePort(t))),
		harness.WithProgram(program), harness.WithFile("tenants.csv", "name,id,active\na,1,true\nb,2,false\n"))
	harness.Install(t, program, fmt.Appendf(nil, "#!/bin/sh\n[ $1 = version ] || printf 'name,id\\na,1\\nb,2\\n' >%q\nexec %q \"$@\"\n",
		filepath.Join(j.Dir, "tenants.csv"), harness.Binary(t)))
	if out, err := j.Upgrade(t); err == nil || !strings.Contains(out, "apply this change alone") {
		t.Errorf("%v: %s", err, out)
	}
}
