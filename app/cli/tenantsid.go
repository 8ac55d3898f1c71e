package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"jetway/app/config"
	"jetway/app/order"
	"jetway/internal/store"
	"jetway/tenant"
)

// hasOthers reports whether other load balancers have a copy of the files of a configuration.
func hasOthers(cfg *config.Config) bool { return cfg.Standby != nil || len(cfg.Proxy.Sites) > 0 }

// uniqueID returns the ID for a new tenant of a file, which no other load balancer gives out. wanted can be 0. So is the
// result, if the file can decide alone.
func uniqueID(c *cobra.Command, f *tenant.CSVFile, name string, wanted tenant.ID) (tenant.ID, error) {
	file, _ := c.Flags().GetString("config")
	cfg, err := config.Outline(file)
	var unread error
	if err == nil {
		f.Used, unread = cfg.UsedIDs()
	}
	warnOfUsedID(c, f, name, wanted)
	highest, needsOne := f.NeedsID(name)
	if unread != nil && needsOne && wanted == 0 {
		fmt.Fprintf(c.ErrOrStderr(), "the new ID could be that of a tenant whose line an editor has removed: %v (warning)\n", unread)
	}
	if err != nil || !hasOthers(cfg) || !needsOne && wanted == 0 || f.Get(name).Name != "" && (c.Name() == "add" || f.Get(name).ID == wanted) {
		return wanted, err
	}
	for {
		id, err := askForID(c, name, highest, wanted)
		if err != nil || id == 0 || wanted != 0 {
			return id, err
		}
		// It need not be the next ID, so an editor can have removed a tenant with it.
		if highest = f.Used.Next(id-1, name) - 1; highest < id {
			return id, nil
		}
	}
}

// warnOfUsedID says if a tenant gets the ID of one whose line an editor has removed. That can be meant as a new name.
func warnOfUsedID(c *cobra.Command, f *tenant.CSVFile, name string, id tenant.ID) {
	if former := f.Used[id]; former != "" && !strings.EqualFold(former, name) && f.Get(former).ID != id && f.Get(name).ID != id {
		fmt.Fprintf(c.ErrOrStderr(), "tenant %s had the ID %d, so %s would get its orders and its bill (warning)\n", printable(former), id, printable(name))
	}
}

// askForID is uniqueID by the running Jetway, or else by its folder. A new ID is above highest.
func askForID(c *cobra.Command, name string, highest, wanted tenant.ID) (tenant.ID, error) {
	file, _ := c.Flags().GetString("config")
	q := url.Values{"above": {strconv.FormatInt(int64(highest), 10)}}
	if wanted != 0 {
		q.Set("id", strconv.FormatInt(int64(wanted), 10))
	}
	if cl := (&client{file: file, fileGiven: true}); cl.setUp(io.Discard) == nil {
		var v order.TenantID
		switch status, body, err := cl.request(c.Context(), http.MethodPost, orderPath(name, "id", q), nil); {
		case err != nil:
		case status == http.StatusOK && json.Unmarshal(body, &v) == nil:
			if len(v.Notes) > 0 {
				fmt.Fprintf(c.ErrOrStderr(), "another load balancer could give out the same ID, because %s (warning)\n", printable(v.Notes[0]))
			}
			return tenant.ID(v.ID), nil
		case status == http.StatusConflict:
			return 0, cl.responseError(status, body)
		}
	}
	if wanted != 0 {
		return wanted, nil
	}
	id, err := int64(0), error(nil)
	if whole, _ := config.Load(file); whole != nil && whole.StateDir != "" {
		id, err = order.TenantIDOffline(filepath.Join(whole.StateDir, store.FolderName), int64(highest))
	}
	if id == 0 && err == nil {
		fmt.Fprintln(c.ErrOrStderr(), "Jetway was not reached, so another load balancer could give out the same ID (warning)")
	}
	return tenant.ID(id), err
}

// checkImportedIDs refuses IDs that are new to a file, if another load balancer has given them to other tenants.
func checkImportedIDs(c *cobra.Command, f *tenant.CSVFile, more []tenant.Entry) error {
	file, _ := c.Flags().GetString("config")
	cfg, _ := config.Outline(file) // the caller has reported what it needs
	if cfg == nil || cfg.StateDir == "" {
		return nil
	}
	f.Used, _ = cfg.UsedIDs() // without them, only the warning is missing
	if f.IsNew() {            // see countKeptKeys
		f.Earlier = cfg.SavedIDs()
	}
	for _, e := range more {
		warnOfUsedID(c, f, e.Name, e.ID)
	}
	if !hasOthers(cfg) {
		return nil
	}
	given := order.GivenIDs(filepath.Join(cfg.StateDir, store.FolderName))
	for _, e := range more {
		name, by := given(e.ID)
		if name != "" && !strings.EqualFold(name, e.Name) && f.Get(name).ID != e.ID && !strings.HasSuffix(by, " at "+cfg.Name) {
			return fmt.Errorf("tenant %s cannot have the ID %d, because %s has given it to tenant %s; nothing is imported", e.Name, e.ID, by, name)
		}
	}
	return nil
}

// noteEdit notes what a command has changed in a file, if anybody will need this.
func noteEdit(c *cobra.Command, path string, args []string, e order.Edit) {
	file, _ := c.Flags().GetString("config")
	if cfg, err := config.Outline(file); err != nil || !hasOthers(cfg) && len(e.Removed) == 0 && e.Key == "" {
		return
	}
	e.Command = c.CommandPath() + " " + args[0]
	if c.Name() == "remove" && len(e.Removed) == 1 && e.Removed[0] > 0 { // an operator repeats it where the name can have its next tenant
		e.Command += fmt.Sprintf(" --id %d", int64(e.Removed[0]))
	}
	if err := order.NoteEdit(path, e); err != nil {
		fmt.Fprintf(c.ErrOrStderr(), "cannot note this change, so \"jetway apply\" could drop it: %v (warning)\n", err)
	}
}
