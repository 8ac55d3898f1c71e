package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/daemon"
)

// This file finds out whether Jetway uses a tenants file or keys file that a command has changed.

// requireNextStart returns why the start after a crash will not use a file that was just changed.
func requireNextStart(c *cobra.Command, file string) error {
	if why := daemon.CheckStateAccess(file); why != nil {
		if name, _ := whyNotReloading(c, file); name == "" {
			fmt.Fprintf(c.ErrOrStderr(), "%s (warning)\n", printable(why.Error()))
		}
	}
	if why := daemon.CheckNextStart(file); why != nil {
		return fmt.Errorf("the file is changed, but the next start keeps the saved one, because it follows a crash or reboot and %s; correct this, or if it is meant, run jetway reload right after the start", printable(why.Error()))
	}
	return nil
}

// requireReloading returns why a running Jetway will not use a file that was just changed.
func requireReloading(c *cobra.Command, file string) error {
	_, err := askWhetherReloading(c, file)
	return err
}

// askWhetherReloading is requireReloading that also reports whether a Jetway has responded.
func askWhetherReloading(c *cobra.Command, file string) (hasResponded bool, _ error) {
	name, reason := whyNotReloading(c, file)
	if reason != "" {
		return true, fmt.Errorf("the file is changed, but %s does not use this yet, because %s", name, reason)
	}
	if name != "" {
		return true, nil
	}
	if isRunning, keys := daemon.CheckUnreached(file); len(keys) > 0 {
		return false, fmt.Errorf("the file is changed, but the running Jetway does not use this yet, because a reload cannot change %s; restart it, or undo that change", strings.Join(keys, ", "))
	} else if isRunning {
		fmt.Fprintln(c.ErrOrStderr(), "the file is changed, but the running Jetway does not respond, so it may not use this yet; see jetway status (warning)")
	}
	return false, nil
}

// requireWholeFile refuses an edit that would hide the gaps of a tenants file, unless Jetway has accepted these or was stopped. Any
// refusal counts, because it names only its first cause.
func requireWholeFile(c *cobra.Command, file string) error {
	if name, reason := whyNotReloading(c, file); reason != "" {
		return fmt.Errorf("nothing is changed, as this would add a column or last line end that the tenants file may have lost; %s does not use its files yet, because %s", name, reason)
	}
	if why := daemon.CheckNextStart(file); why != nil {
		return fmt.Errorf("nothing is changed, as this would add a column or last line end that the tenants file may have lost; the next start keeps the saved files, because it follows a crash or reboot and %s", printable(why.Error()))
	}
	return nil
}

// whyNotReloading returns the name of a running Jetway, and why it will not use its files; empty: it will, or none responds.
func whyNotReloading(c *cobra.Command, file string) (name, reason string) {
	cl := &client{file: file, fileGiven: true}
	var v admin.Overview
	if cl.setUp(io.Discard) != nil {
		return "", ""
	}
	if _, err := cl.callJSON(c.Context(), http.MethodGet, "/api/v1/overview", &v); err != nil {
		return "", ""
	}
	refusal, waiting := v.LastReload.Error, v.LastReload.PendingChange // all that is known if the caller may not ask
	var tried admin.ReloadResponse
	switch status, body, _ := cl.request(c.Context(), http.MethodPost, "/api/v1/reload?dry_run=1", nil); {
	case status == http.StatusUnprocessableEntity:
		refusal = cl.responseError(status, body).Error()
	case status == http.StatusOK && json.Unmarshal(body, &tried) == nil:
		refusal, waiting = "", tried.Changes
		if cfg, err := config.Outline(file); err == nil && cfg.ApplyLargeChanges {
			waiting = ""
		}
	}
	switch {
	case refusal != "":
		reason = "it cannot load its configuration: " + printable(strings.Join(strings.Fields(refusal), " "))
	case waiting != "":
		reason = "a large change of its configuration is waiting: " + printable(waiting) + "; check it, then run jetway reload"
	}
	return printable(v.Name), reason
}

// requireReloaded is requireReloading for a change that ends access. It waits until the change is in use, because the
// next one could make it part of a large change, which Jetway holds. It is also for a new tenant with a deleted one's name: only
// once Jetway has seen that, it holds an older copy of the file, which would give the name back.
func requireReloaded(c *cobra.Command, file string, written time.Time) error {
	const waitMax = 10 * time.Second
	cl := &client{file: file, fileGiven: true}
	if hasResponded, err := askWhetherReloading(c, file); err != nil || !hasResponded || cl.setUp(io.Discard) != nil {
		return err
	}
	var v admin.Overview
	for start := time.Now(); time.Since(start) < waitMax; sleep(c.Context(), 50*time.Millisecond) {
		v = admin.Overview{}
		if _, err := cl.callJSON(c.Context(), http.MethodGet, "/api/v1/overview", &v); err != nil {
			return requireReloading(c, file)
		}
		if last := v.LastReload; last.OK && last.PendingChange == "" && last.Time.After(written) {
			return nil
		}
	}
	if err := requireReloading(c, file); err != nil {
		return err
	}
	fmt.Fprintf(c.ErrOrStderr(), "the file is changed, but %s has not loaded it within %s; see jetway status (warning)\n", printable(v.Name), waitMax)
	return nil
}
