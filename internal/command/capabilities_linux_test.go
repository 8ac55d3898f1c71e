package command

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestCapabilitiesAreKept runs itself with an ambient capability, as systemd runs Jetway.
func TestCapabilitiesAreKept(t *testing.T) {
	const variable = "JETWAY_TEST_HAS_CAPABILITY"
	if os.Getenv(variable) == "" {
		if os.Geteuid() != 0 {
			t.Skip("needs root")
		}
		c := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
		c.Env, c.Dir = []string{variable + "=1", "PATH=" + os.Getenv("PATH")}, "/"
		c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534},
			AmbientCaps: []uintptr{unix.CAP_NET_BIND_SERVICE}}
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	if err := KeepCapabilities(); err != nil {
		t.Fatal(err)
	}
	const none, bind = "0000000000000000", "0000000000000400"
	f := func(prepare func(*exec.Cmd), want string) {
		t.Helper()
		c := exec.Command("cat", "/proc/self/status")
		prepare(c)
		status, err := c.Output()
		for _, set := range []string{"CapInh", "CapPrm", "CapEff", "CapAmb"} {
			if !strings.Contains(string(status), set+":\t"+want) {
				t.Fatalf("%s is not %s: %v\n%s", set, want, err, status)
			}
		}
	}
	f(PassCapabilities, bind)
	f(func(*exec.Cmd) {}, none)
	if own, _ := os.ReadFile("/proc/self/status"); !strings.Contains(string(own), "CapEff:\t"+bind) {
		t.Fatalf("the process has lost its capability:\n%s", own)
	}
}
