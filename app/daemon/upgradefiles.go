package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"jetway/app/config"
	"jetway/internal/files"
)

// This file keeps an upgrade from applying files that a reload would refuse or hold back. The old process checks them before the new
// one starts, and again when that is ready. Just before that, the new one catches up with them.

// checkFilesOfSuccessor returns why a new process, which takes any valid files, must not use them as they are now.
func (lb *loadBalancer) checkFilesOfSuccessor() error {
	if err := lb.reloader.checkFilesForUpgrade(); err != nil {
		return err
	}
	return checkCertificatesForUpgrade(lb.reloader.current.Load(), lb.server.CertificateFiles(), time.Now())
}

// checkFilesForUpgrade refuses the losses that a reload refuses, that of a plan's guard, and a tenants file that waits for an operator.
// The new process takes any valid files, and a package starts it without an operator.
func (r *reloader) checkFilesForUpgrade() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	old, last := r.current.Load(), r.lastResult.Load()
	// The new process can have read a change that is undone by now.
	r.upgradesFile.CompareAndSwap(false, old.HasFileChanged())
	if last.OK && last.PendingChange == "" && !r.files.Changed(old.AllFiles()) && !r.upgradesFile.Load() { // they are in use, and can be large
		return old.CheckVariables(old)
	}
	next, err := loadNext(old)
	if files.IsShortage(err) || err != nil && next != nil { // the new process has descriptors of its own, and would take defaults
		return err
	}
	if err != nil { // the new program may understand it
		return nil
	}
	return r.tenants.tryChange(old, next, func(c *change) error {
		if err := r.tenants.checkLosses(c); err != nil {
			return err
		}
		if err := cmp.Or(r.tenants.checkPlanGuards(c), r.tenants.checkWaitingFile(c)); err != nil {
			return fmt.Errorf("%w; if you want that, apply this change alone with jetway reload", err)
		}
		return nil
	})
}

// catchUpBeforeTakeover loads the files that have changed since this process read them. They may have been unfinished.
// After the takeover, a change that is held back would be undone.
func (r *reloader) catchUpBeforeTakeover() error {
	if cfg := r.current.Load(); config.CheckRegular(cfg.File) == nil && cfg.HasFileChanged() {
		return errors.New("the configuration has changed while the new process started; try again")
	}
	switch err := r.catchUp(); {
	case err == nil:
		return nil
	case err != errStillWritten:
		last := r.lastResult.Load()
		return fmt.Errorf("files have changed while the new process started; try again: %s", cmp.Or(last.Error, last.PendingChange))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	cfg := r.current.Load()
	for _, file := range cfg.AllFiles() {
		if dir := &cfg.Tenants.Directory; (file == dir.TenantsFile || file == dir.KeysFile) && r.files.Changed([]string{file}) {
			return fmt.Errorf("the new process cannot load the change of %q, because files are still being written; try again", file)
		}
	}
	return nil // a page that never rests has kept the other process from reloading, too
}
