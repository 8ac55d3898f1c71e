package daemon

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"jetway/app/config"
	"jetway/internal/files"
	"jetway/tenant"
)

// save copies the configuration in use to the folder for state, unless it has done
// so already. After an error, a later call tries again. stopping says that an operator has told this process to stop.
func (r *reloader) save(stopping bool) {
	r.saving.Lock()
	defer r.saving.Unlock()
	cfg, began, failedBefore := r.current.Load(), time.Now(), !r.saveAgainAt.IsZero()
	isDue := failedBefore && !began.Before(r.saveAgainAt) && !r.isUpgrading() // the next process saves its own
	if cfg.StateDir == "" || cfg == r.saved && !stopping && !isDue {
		return
	}
	r.stopping = r.stopping || stopping
	var err error
	if cfg != r.saved || failedBefore {
		if err = cfg.SaveCopy(); err == nil && r.tenants != nil {
			err = errors.Join(r.tenants.current().saveWrittenAt(cfg.StateDir), r.saveFilesAge(cfg.StateDir), saveKeyCount(cfg), cfg.SaveUsedIDs(r.tenants.current().list))
		}
	}
	if err == nil {
		err = files.ReplaceText(filepath.Join(cfg.StateDir, lastStart), 0o600, time.Time{}, startRecord(cfg.File, r.stopping))
	}
	if r.saved, r.saveAgainAt = cfg, (time.Time{}); err == nil {
		return
	}
	// An older copy would undo changes after a crash. And without its record, a stop looks like a crash.
	if r.stopping || !cfg.HasCopy() || !usesFile(cfg.StateDir, cfg.File) {
		config.RemoveSaved(cfg.StateDir)
	}
	r.saveAgainAt = time.Now().Add(max(saveAgainPause, savePauseFactor*time.Since(began))) // a large file must not keep the disk full
	if !failedBefore {
		r.log.Warn().Err(err).Msg("cannot save a copy of the configuration; after a crash or reboot Jetway applies any valid change of the file")
	}
}

// repairCopy is for a new process that has failed. It may have saved its own configuration, which a crash would then put into effect.
func (r *reloader) repairCopy() {
	r.saving.Lock()
	if r.saved != nil && !r.saved.HasCopy() {
		r.saved = nil
	}
	r.saving.Unlock()
	r.save(false)
}

// saveAgainPause is the least time between two attempts to save a configuration.
const saveAgainPause = 5 * time.Second

// lastStart is the name of the file that has the startRecord of the last process.
const lastStart = "last-start"

// systemdContainer is the file that systemd writes when it boots a container.
const systemdContainer = "/run/systemd/container"

// startRecord says which file a process uses, and whether it was told to stop. A
// stop counts only until the next boot, because a shutdown stops all processes.
func startRecord(file string, stopped bool) string {
	path, _ := filepath.Abs(file)
	if !stopped {
		return path + "\nruns\n"
	}
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // without one, each stop counts
	return path + "\nstopped in boot " + strings.TrimSpace(string(boot)) + "\n"
}

// LoadConfigOrSaved returns the configuration for a new process.
//
// If an operator stopped the last process, this start is intended to apply the
// file, whatever it changes. After a crash or a reboot, the file may be
// half-written, and perhaps no operator has checked it. If it is then invalid
// or makes a large change, LoadConfigOrSaved returns the last configuration
// that was in use, and the problem. It always does so if the file would end orders, or the allow_from of a plan in use.
func LoadConfigOrSaved(file string) (cfg *config.Config, problem, err error) {
	cfg, problem, err = loadConfigOrSaved(file, systemdContainer)
	if err != nil || config.CheckRegular(file) != nil {
		return cfg, problem, err
	}
	if dir := lastStateDir(cfg.PossibleStateDirs(), file); dir != "" {
		if err := cfg.CheckSavedVariables(dir, isRecorded(dir, file, false)); err != nil {
			return nil, nil, err
		}
	}
	if last, err := checkNewName(cfg); err != nil {
		if last == nil || wasStopped(last.StateDir, file, systemdContainer) {
			return nil, nil, err
		}
		return last, err, nil
	}
	if problem == nil && hasUsedFile(cfg.StateDir, file) {
		if last, problem := checkRenamesSince(cfg); problem != nil && !usesFile(cfg.StateDir, file) { // its copy can lack any number of reloads
			return nil, nil, fmt.Errorf("cannot start with this change while %q is read-only; undo it, start, and make it again with \"jetway reload\": %w", cfg.StateDir, problem)
		} else if problem != nil {
			return last, problem, nil
		}
	}
	return cfg, problem, err
}

// lastStateDir returns the one of dirs whose process was the last to use a file; empty: none has used it.
func lastStateDir(dirs []string, file string) (last string) {
	var lastAt time.Time
	for _, dir := range dirs {
		if record, err := os.Stat(filepath.Join(dir, lastStart)); err == nil && record.ModTime().After(lastAt) && usesFile(dir, file) {
			last, lastAt = dir, record.ModTime()
		}
	}
	return last
}

// usesFile reports whether the last process with a folder for state has used a file.
func usesFile(dir, file string) bool {
	return dir != "" && isRecordOf(readRecord(dir), file)
}

// isRecordOf reports whether a startRecord is for a file, also if a link leads to it.
func isRecordOf(record []byte, file string) bool {
	path, _ := filepath.Abs(file)
	if strings.HasPrefix(string(record), path+"\n") {
		return true
	}
	recorded, _, isWhole := strings.Cut(string(record), "\n")
	a, errA := os.Stat(recorded)
	b, errB := os.Stat(path)
	return isWhole && errA == nil && errB == nil && os.SameFile(a, b)
}

// isRecorded reports whether a folder for state has the startRecord of these arguments.
func isRecorded(dir, file string, stopped bool) bool {
	record := readRecord(dir)
	_, end, _ := strings.Cut(string(record), "\n")
	return isRecordOf(record, file) && end != "" && strings.HasSuffix(startRecord(file, stopped), "\n"+end)
}

// hasUsedFile is usesFile, also for a folder that is read-only now. Its orders still count, so the file must not end them.
func hasUsedFile(dir, file string) bool {
	record, _ := os.ReadFile(filepath.Join(dir, lastStart)) // it is missing before the first start
	return dir != "" && isRecordOf(record, file)
}

// loadConfigOrSaved also gets the file that systemd writes when it boots a container.
func loadConfigOrSaved(file, containerFile string) (cfg *config.Config, problem, err error) {
	cfg, err = config.Load(file)
	if config.CheckRegular(file) != nil {
		return cfg, nil, err
	}
	var dir string
	if err == nil {
		dir = cfg.StateDir
	} else {
		dir = config.StateDir(file)
	}
	if !usesFile(dir, file) || wasStopped(dir, file, containerFile) {
		return cfg, nil, err
	}
	last, lastErr := config.LoadSaved(dir, file)
	if lastErr != nil { // it is damaged, or names a file that has gone
		if err == nil && !errors.Is(lastErr, fs.ErrNotExist) {
			cfg.Warnings = append(cfg.Warnings, config.Problem{File: file, Message: "this start after a crash or reboot has applied the files as they are, even a large change, " +
				"because the saved configuration cannot be loaded: " + strings.ReplaceAll(lastErr.Error(), "\n", "; ")})
		}
		return cfg, nil, err
	}
	if problem = err; err == nil {
		problem = compareSaved(last, cfg)
	}
	if problem == nil {
		return cfg, nil, nil
	}
	return last, problem, nil
}

// wasStopped reports whether an operator has stopped the last process with a folder for state, and no boot has followed.
func wasStopped(dir, file, containerFile string) bool {
	return isRecorded(dir, file, true) && !hasContainerBooted(containerFile, dir)
}

// hasContainerBooted reports whether a container with systemd has booted since the record in a folder for state was
// written. The boot ID does not show this, because a protected service sees that of the host.
func hasContainerBooted(containerFile, dir string) bool {
	boot, err := os.Stat(containerFile)
	record, recordErr := os.Stat(filepath.Join(dir, lastStart))
	return err == nil && recordErr == nil && boot.ModTime().After(record.ModTime())
}

// readRecord returns the startRecord in a folder for state. If it is read-only,
// readRecord returns nil: the record is outdated, because no process can replace it.
func readRecord(dir string) []byte {
	f, err := os.OpenFile(filepath.Join(dir, lastStart), os.O_RDWR, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	record, _ := io.ReadAll(f)
	return record
}

// compareSaved returns an error if a running Jetway would not apply next by itself.
func compareSaved(last, next *config.Config) error {
	if configVersion(last) == configVersion(next) {
		return nil
	}
	if last.Tenants.Directory.Store || next.Tenants.Directory.Store { // the files do not have these tenants
		err := tryChangeOffline(last, next, func(t *tenantComponent, c *change) error {
			if err := t.checkLosses(c); err != nil || last.ApplyLargeChanges {
				return err
			}
			return checkLargeChange(last, next, t.current(), c.directory)
		})
		if err != nil {
			return err
		}
	}
	var sides [2]*tenantDirectory
	for i, c := range []*config.Config{last, next} {
		list, err := c.ReadTenantList(new(tenant.PlanNumbers))
		if err != nil {
			return err
		}
		sides[i] = directoryOfFile(c, list)
	}
	if err := checkShrink(sides[0], sides[1]); err != nil || last.ApplyLargeChanges {
		return err
	}
	return checkLargeChange(last, next, sides[0], sides[1])
}

// tryChangeOffline is tryChange with the store in the folder of last.
func tryChangeOffline(last, next *config.Config, check func(*tenantComponent, *change) error) error {
	lb, err := newOffline(withFilesUnread(last)) // both get warnings when their files are read, so the trial has copies
	if err != nil {
		return nil
	}
	defer lb.tenants.current().close()
	lb.readStore(last) // what it cannot read is like a first start
	lb.orders.book.FilesAt.Store(last.ModifiedAt.UnixMilli())
	return lb.tenants.tryChange(last, withFilesUnread(next), func(c *change) error { return check(lb.tenants, c) })
}

// takeFileOfPeers applies the file that a start has held back, if a peer uses the same. It is no accident then, and the orders of
// the peers can rely on it. The caller holds r.mu.
func (r *reloader) takeFileOfPeers() {
	if r.comparedVersions == nil || r.peerVersions == nil {
		return
	}
	for _, version := range r.peerVersions() {
		if r.comparedVersions[version] {
			continue
		}
		r.comparedVersions[version] = true
		if next, err := loadNext(r.current.Load()); err == nil && configVersion(next) == version {
			r.ofStart = next
			r.files.SetOutdated(next.File)
		}
	}
}
