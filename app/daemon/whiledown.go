package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"jetway/app/config"
	"jetway/tenant"
)

// This file is for commands that change a tenants file while no Jetway runs or responds.

// isDown reports whether a Jetway has used a file, and none runs now.
func isDown(file string) bool {
	if config.CheckRegular(file) != nil {
		return false
	}
	dir := config.StateDir(file)
	return usesFile(dir, file) && !isLocked(dir)
}

// CheckUnreached is for a command that has reached no Jetway. It reports whether one runs all the same and is not stopping, as far as
// the folder for state shows. keys are those whose change keeps it from loading any file, such as its admin address.
func CheckUnreached(file string) (isRunning bool, keys []string) {
	if config.CheckRegular(file) != nil {
		return false, nil
	}
	dir := config.StateDir(file)
	if !usesFile(dir, file) || !isLocked(dir) || isRecorded(dir, file, true) {
		return false, nil
	}
	last, lastErr := config.LoadSaved(dir, file)
	next, err := config.Load(file)
	if lastErr != nil || err != nil {
		return true, nil
	}
	return true, last.KeysNeedingRestart(next)
}

// AcceptTenantsFile is for a command that has changed the tenants file. If Jetway is down, and would have reloaded that file by
// itself, a start after a crash or reboot compares with it and falls back to it. So many commands do not add up to a large change.
// It returns a warning.
func AcceptTenantsFile(file string) error {
	if !isDown(file) {
		return nil
	}
	next, err := config.Load(file)
	if err != nil {
		return cannotTell(file, err)
	}
	last, err := config.LoadSaved(next.StateDir, file)
	if err != nil {
		return nil // then it cannot hold anything back
	}
	switch problem, isStopped := compareSaved(last, next), wasStopped(next.StateDir, file, systemdContainer); {
	case problem != nil && isStopped:
		return fmt.Errorf("start Jetway before the next reboot, or this change waits for jetway reload: %w", problem)
	case problem != nil: // CheckNextStart says it
		return nil
	case next.IsSaved():
	case isStopped:
		return nil
	default: // the tenants can rely on a plan or domain that the saved configuration lacks
		return errors.New("start Jetway before further changes; its configuration has changed since a crash or reboot, so a large or invalid one would hold this one back too")
	}
	if _, err := next.ReadTenantList(new(tenant.PlanNumbers)); err != nil {
		return nil
	}
	return next.SaveEditedTenants()
}

// CheckStateAccess is the warning of a command that has reached no Jetway, if it cannot see whether one has crashed.
func CheckStateAccess(file string) error {
	if config.CheckRegular(file) != nil {
		return nil
	}
	dir := config.StateDir(file)
	f, err := os.OpenFile(filepath.Join(dir, lastStart), os.O_RDWR, 0)
	if f.Close(); dir == "" || !errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return fmt.Errorf("if Jetway is down after a crash or reboot, run jetway reload after its start, which can hold this change back: %w", err)
}

// cannotTell is the warning of a command that cannot load the configuration, as without a variable that only the service has.
func cannotTell(file string, why error) error {
	dir := config.StateDir(file)
	if _, err := config.LoadSaved(dir, file); err == nil || wasStopped(dir, file, systemdContainer) {
		return nil // CheckNextStart or the start says it
	}
	return fmt.Errorf("run jetway reload after the next start, which follows a crash or reboot and can hold this change back, because this command cannot load the configuration: %w", why)
}

// CheckNextStart returns why the next start would keep the saved files, if no Jetway runs and the last one was not stopped.
func CheckNextStart(file string) error {
	if !isDown(file) || wasStopped(config.StateDir(file), file, systemdContainer) {
		return nil
	}
	_, problem, _ := LoadConfigOrSaved(file) // a start reports its own failure
	return problem
}
