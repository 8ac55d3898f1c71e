package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"jetway/app/config"
	"jetway/app/config/diff"
	"jetway/internal/files"
)

// This file keeps an upgrade from applying files that a reload would refuse or hold back. The old process checks them before the new
// one starts, and again when that is ready. The new one checks what it has read, if the files have changed since.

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

// checkFilesOfStart is for a process that is about to take over. The other one can no longer see what it has read.
func (r *reloader) checkFilesOfStart() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	cfg, read := r.current.Load(), r.tenants.current()
	if config.CheckRegular(cfg.File) == nil && cfg.HasFileChanged() { // 0.3.0 may even have confirmed that
		return errors.New("the configuration has changed while the new process started; try again")
	}
	if read.list == nil || cfg.StateDir == "" || !r.files.Changed([]string{read.cfg.TenantsFile}) {
		return nil
	}
	list, _ := cfg.SavedTenants(cfg.StateDir)
	if list == nil {
		return nil
	}
	if err := checkLossesOfFile(cfg, directoryOfFile(cfg, list), directoryOfFile(cfg, read.list)); err != nil {
		return fmt.Errorf("try again; the new process has read another tenants file than the one that is there now: %w", err)
	}
	return nil
}

func checkLossesOfFile(cfg *config.Config, before, after *tenantDirectory) error {
	if err := checkShrink(before, after); err != nil || cfg.ApplyLargeChanges {
		return err
	}
	if name, _ := before.list.UnguardedTenant(after.list, diff.Guards(cfg), cfg.Tenants.Plans); name != "" {
		return fmt.Errorf("the plan of %s is unknown, so %w", name, errOpensTenants)
	}
	return checkLargeChange(cfg, cfg, before, after)
}
