package command

import (
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func TestApply(t *testing.T) {
	t.Setenv("DB_PASSWORD", "hunter2")
	t.Setenv("JETWAY_ADMIN_TOKEN", "hunter3")
	t.Setenv("KEPT", "yes")
	f := func(s Settings, has, lacks string) {
		t.Helper()
		c := exec.Command("env")
		if err := s.Apply(c, "JETWAY_MEMBER=w1"); err != nil {
			t.Fatal(err)
		}
		out, err := c.Output()
		if err != nil {
			t.Fatal(err)
		}
		lines := strings.Split(string(out), "\n")
		for _, want := range strings.Fields(has + " JETWAY_MEMBER=w1 KEPT=yes") {
			if !slices.Contains(lines, want) {
				t.Errorf("%+v: no %s in\n%s", s, want, out)
			}
		}
		for _, secret := range strings.Fields(lacks + " hunter3") {
			if strings.Contains(string(out), secret) {
				t.Errorf("%+v: %s in\n%s", s, secret, out)
			}
		}
	}
	f(Settings{}, "DB_PASSWORD=hunter2", "")
	f(Settings{Withheld: []string{"DB_PASSWORD"}}, "", "hunter2 DB_PASSWORD")
	f(Settings{Withheld: []string{"DB_PASSWORD"}, Environment: map[string]string{"DB_PASSWORD": "own", "JETWAY_MEMBER": "w2"}}, "DB_PASSWORD=own", "hunter2 w2")
}

func TestApplyUser(t *testing.T) {
	nobody, err := user.Lookup("nobody")
	if err != nil {
		t.Skip("this host has no user nobody")
	}
	f := func(name string) {
		t.Helper()
		s := Settings{User: name}
		c := exec.Command("id", "-u")
		if err := s.Apply(c); err != nil {
			t.Fatal(err)
		}
		out, err := c.Output()
		if os.Geteuid() != 0 {
			if err == nil || !strings.Contains(s.Explain(err).Error(), "must run as root") {
				t.Errorf("%v, want an error that says what is missing", err)
			}
			return
		}
		if err != nil || strings.TrimSpace(string(out)) != nobody.Uid {
			t.Errorf("user %q: runs as %s, %v", name, out, err)
		}
	}
	f("nobody")
	f(nobody.Uid)
	if err := (&Settings{User: "no such user"}).Apply(exec.Command("id")); err == nil {
		t.Error("accepted a user that does not exist")
	}
}

// TestEnvironmentOfParent: another program of the same user cannot read the
// environment of Jetway.
func TestEnvironmentOfParent(t *testing.T) {
	if os.Getenv("TEST_CHILD") != "" {
		c := exec.Command("sh", "-c", "cat /proc/$PPID/environ; echo done")
		if err := (&Settings{Withheld: []string{"DB_PASSWORD"}}).Apply(c); err != nil {
			t.Fatal(err)
		}
		out, err := c.CombinedOutput()
		t.Logf("%s %v", out, err)
		return
	}
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	c := exec.Command("/proc/self/exe", "-test.run=TestEnvironmentOfParent", "-test.v")
	c.Env = []string{"PATH=" + os.Getenv("PATH"), "DB_PASSWORD=hunter2", "TEST_CHILD=1"}
	c.Dir = "/"
	if nobody, err := Lookup("nobody"); err == nil && os.Geteuid() == 0 { // root can read everything
		if err := setUser(c, nobody); err != nil {
			t.Fatal(err)
		}
	}
	out, err := c.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "done") || strings.Contains(string(out), "hunter2") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestApplyNamesTheFolder(t *testing.T) {
	c := exec.Cmd{Dir: t.TempDir()}
	if err := new(Settings).Apply(&c); err != nil || !slices.Contains(c.Environ(), "PWD="+c.Dir) {
		t.Errorf("PWD is not %s: %v", c.Dir, err)
	}
}

func TestScriptWithWindowsLineEndings(t *testing.T) {
	script := filepath.Join(t.TempDir(), "list")
	for _, exists := range []bool{false, true} {
		err := new(Settings).Explain(&fs.PathError{Op: "fork/exec", Path: script, Err: syscall.ENOENT})
		if strings.Contains(err.Error(), "line endings") != exists {
			t.Error(err)
		}
		os.WriteFile(script, []byte("#!/bin/sh\r\n"), 0o700)
	}
}
