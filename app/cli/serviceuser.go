package cli

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"jetway/app/config"
	"jetway/app/daemon"
)

// loadAndValidate is daemon.LoadAndValidate. If root checks the configuration of the
// service, the user of the service must be able to read all files, too. Otherwise the next
// start would fail.
func loadAndValidate(file string) (*config.Config, error) {
	cfg, err := daemon.LoadAndValidate(file)
	if err != nil {
		return cfg, err
	}
	name, undo, err := becomeServiceUser(file)
	defer undo() // the command may need other files of root
	if err != nil || name == "" {
		return cfg, err
	}
	ofUser, err := config.Load(file) // not the saved state: systemd creates its folder later
	if err != nil {
		return nil, fmt.Errorf("%w\nThe service runs as user %[2]s, who needs these files. Give them to this user: chown %[2]s FILE", err, name)
	}
	for _, w := range ofUser.Warnings {
		if !slices.Contains(cfg.Warnings, w) {
			cfg.Warnings = append(cfg.Warnings, w)
		}
	}
	return cfg, nil
}

// becomeServiceUser gives up the rights of root until undo is called, if file is in the folder
// of the service, which belongs to its user. It returns the name of this user; empty: nothing
// has changed.
func becomeServiceUser(file string) (name string, undo func(), err error) {
	undo = func() {}
	dir := filepath.Dir(config.SystemFile)
	info, err := os.Stat(dir)
	if err != nil || os.Getuid() != 0 || filepath.Dir(absolute(file)) != dir {
		return "", undo, nil
	}
	uid := int(info.Sys().(*syscall.Stat_t).Uid)
	owner, err := user.LookupId(strconv.Itoa(uid))
	if err != nil || uid == 0 {
		return "", undo, nil
	}
	names, err := owner.GroupIds()
	if err != nil {
		return "", undo, fmt.Errorf("cannot find the groups of user %s: %w", owner.Username, err)
	}
	groups := make([]int, len(names))
	for i := range names {
		groups[i], _ = strconv.Atoi(names[i]) // they are numbers on Unix
	}
	gid, _ := strconv.Atoi(owner.Gid)
	before, err := syscall.Getgroups()
	if err == nil {
		err = syscall.Setgroups(groups)
	}
	if err == nil {
		err = syscall.Setregid(-1, gid)
	}
	if err == nil {
		err = syscall.Setreuid(-1, uid)
	}
	undo = func() { // this cannot fail, because the real user is still root
		syscall.Setreuid(-1, 0)
		syscall.Setregid(-1, os.Getgid())
		syscall.Setgroups(before)
	}
	if err != nil {
		return "", undo, fmt.Errorf("cannot check the files as user %s: %w", owner.Username, err)
	}
	return owner.Username, undo, nil
}
