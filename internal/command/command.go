// Package command sets the environment and the user of the programs that Jetway
// starts for operators: members, commands that start members, and commands that
// list them. Such a program can be taken over, so it must not get what only
// Jetway needs, such as the password of a database.
//
// This package has no state.
package command

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Settings say with which rights a program runs.
type Settings struct {
	// user in /etc/passwd that runs the program, by name or number; this needs root rights; empty: the user of Jetway
	User string `key:"user" is:"name"`
	// `NAME: value`, added to the environment of Jetway; variables that this file uses, such as `${DB_PASSWORD}`, are
	// removed from it; a PATH here does not count for finding the program
	Environment map[string]string `key:"environment" is:"environment"`
	Withheld    []string          // variables of Jetway that the program does not get
}

// withheldAlways returns the variables with secrets that Jetway itself reads.
func withheldAlways() []string { return []string{"JETWAY_ADMIN_TOKEN", "PGPASSWORD"} }

// Apply sets the environment and the user of c. Call it after you have set
// c.Dir and c.SysProcAttr. own has variables from Jetway, as NAME=value.
func (s *Settings) Apply(c *exec.Cmd, own ...string) error {
	if os.Geteuid() != 0 {
		protectProcess() // what c does not get, it must not read in /proc either
	}
	withheld := append(withheldAlways(), s.Withheld...)
	c.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return slices.Contains(withheld, name)
	})
	if dir, err := filepath.Abs(c.Dir); c.Dir != "" && err == nil { // exec.Cmd does this only without Env
		c.Env = append(c.Env, "PWD="+dir)
	}
	if s.User != "" {
		u, err := Lookup(s.User)
		if err != nil {
			return err
		}
		c.Env = append(c.Env, "HOME="+u.HomeDir, "USER="+u.Username, "LOGNAME="+u.Username)
		if u.Uid != strconv.Itoa(os.Geteuid()) {
			if err := setUser(c, u); err != nil {
				return err
			}
		}
	}
	for name, value := range s.Environment { // exec.Cmd uses the last value of a name
		c.Env = append(c.Env, name+"="+value)
	}
	c.Env = append(c.Env, own...)
	return nil
}

// Lookup finds a user of this host by name or number.
func Lookup(name string) (*user.User, error) {
	u, err := user.Lookup(name)
	if err != nil {
		if u, err = user.LookupId(name); err != nil {
			return nil, fmt.Errorf("cannot find user %q on this host", name)
		}
	}
	return u, nil
}

// setUser makes c run as u, with the groups of u.
func setUser(c *exec.Cmd, u *user.User) error {
	list, err := u.GroupIds()
	if err != nil {
		return fmt.Errorf("cannot find the groups of user %q: %w", u.Username, err)
	}
	ids := make([]uint32, 0, 2+len(list))
	for _, text := range append([]string{u.Uid, u.Gid}, list...) {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return fmt.Errorf("cannot use ID %q of user %q: %w", text, u.Username, err)
		}
		ids = append(ids, uint32(id))
	}
	if c.SysProcAttr == nil {
		c.SysProcAttr = &syscall.SysProcAttr{}
	}
	c.SysProcAttr.Credential = &syscall.Credential{Uid: ids[0], Gid: ids[1], Groups: ids[2:]}
	return nil
}

// Run runs c, which has had SetGroup and Apply.
func (s *Settings) Run(c *exec.Cmd) error {
	defer ReapGroup(c)
	return s.Explain(c.Run())
}

// Explain adds to the error of a start that Jetway has no right to change the
// user, or that the missing file is the interpreter.
func (s *Settings) Explain(err error) error {
	if start, ok := errors.AsType[*fs.PathError](err); ok && start.Op == "fork/exec" && start.Err == syscall.ENOENT && filepath.IsAbs(start.Path) {
		if _, missing := os.Stat(start.Path); missing == nil {
			return fmt.Errorf("%w; the program exists, so check its first line and its line endings", err)
		}
	}
	if s.User != "" && errors.Is(err, syscall.EPERM) {
		return fmt.Errorf("%w; Jetway must run as root to start it as user %q", err, s.User)
	}
	return err
}
