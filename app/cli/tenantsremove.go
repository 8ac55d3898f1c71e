package cli

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/config"
	"jetway/app/order"
	"jetway/tenant"
)

func tenantsRemove() *cobra.Command {
	c := &cobra.Command{Use: "remove NAME", Short: "Delete a tenant", Long: `Deletes a tenant on all load balancers, with its keys, hosts, certificates,
sessions, cached responses, orders and figures. Its usage and its revoked keys
stay. A later tenant with its name inherits only what the configuration has for
this name, such as a plan or a password.

In a CSV file its line stays as a comment, so that no other tenant gets its ID.
There and in the store, success is silent, apart from notes and removed keys.
If Jetway does not run, it deletes the rest at its start, unless older files have
brought the tenant and its keys back by then. From a YAML file, a database or a
service, remove the tenant first; then Jetway must run. The name counts as this
machine's file has it, even if a peer has a newer one; so it does for states and bills.
So apply a rename first: otherwise a state stays with the renamed tenant, and a peer
that loads the rename just after the deletion goes on serving it.

With a database or service, do this before another tenant gets the name. Later
it is refused. Scripts should give --id: by the name alone, Jetway deletes the
tenant that it has last seen with it, even if that one is only renamed. One
that a deletion has spared always needs --id. If the directory has changed the ID,
run "jetway tenants refresh" first; messages show a text ID as a number.
A name that Jetway does not know gives only a note.
While a peer still has the tenant in its file, it refuses the
requests, but "jetway tenants list" can show it as active.

Repeat the command if it is interrupted. It can leave a hidden file that ends in
.tmp.`,
		Example: "  jetway tenants remove acme.com\n  jetway tenants remove acme.com --id 42"}
	var id idFlag
	c.Flags().Var(&id, "id", "delete only the tenant with this `ID`, also if an editor has removed its line")
	editsTenants(c, func(c *cobra.Command, args []string) error {
		if c.Flags().Changed("id") && id <= 0 {
			return fmt.Errorf("--id is %d; expected the ID of the tenant, from 1", id)
		}
		return requireTenantName(c, args)
	}, func(f *tenant.CSVFile, _ *config.Tenants, args []string) (string, error) {
		name := strings.ToLower(args[0])
		var err error
		if id == 0 {
			err = f.Delete(name, time.Now())
		} else {
			err = f.DeleteByID(name, tenant.ID(id), time.Now())
		}
		if errors.Is(err, tenant.ErrNotFound) {
			err = fmt.Errorf("%w\nif an editor has removed its line, add --id or send DELETE /api/v1/tenants/%s to delete the rest", err, name)
		}
		return "", err
	})
	editFile := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		file, _ := c.Flags().GetString("config")
		cfg, err := config.Outline(file)
		if err != nil {
			return err
		}
		cl, name := &client{file: file, fileGiven: true}, strings.ToLower(args[0])
		if d := &cfg.Tenants.Directory; d.Kind() != "none" && !config.IsTable(d.TenantsFile) {
			return deleteThroughAPI(c, cl, name)
		}
		if err = editFile(c, args); id != 0 && errors.Is(err, tenant.ErrNotFound) {
			ofFile := err
			if err = deleteThroughAPI(c, cl, name); errors.Is(err, syscall.ECONNREFUSED) {
				return fmt.Errorf("%s\n%w", firstLine(ofFile), err)
			}
			return err
		}
		if err == nil && hasOthers(cfg) && cl.setUp(io.Discard) == nil {
			if status, body, _ := cl.request(c.Context(), http.MethodPost, orderPath(name, "refresh", nil), nil); status == http.StatusConflict {
				fmt.Fprintf(c.ErrOrStderr(), "the deletion takes effect elsewhere as soon as it can; until then, %s (warning)\n", printable(cl.responseError(status, body).Error()))
			}
		}
		return err
	}
	return c
}

func deleteThroughAPI(c *cobra.Command, cl *client, name string) error {
	if err := cl.setUp(c.ErrOrStderr()); err != nil {
		return err
	}
	var v order.DeletedTenant
	body, err := cl.callJSON(c.Context(), http.MethodDelete, deletionPath(c, name), &v)
	if err == nil && outputFormat(c.Flags().Lookup("output").Value.String()) == outputJSON {
		_, err = c.OutOrStdout().Write(body)
		return err
	}
	if err == nil && v.ID != 0 {
		fmt.Fprintf(c.OutOrStdout(), "tenant %s with the ID %d is deleted\n", printable(v.Tenant), v.ID)
	}
	printNotes(c.ErrOrStderr(), v.Notes)
	return err
}

func deletionPath(c *cobra.Command, name string) string {
	if f := c.Flag("id"); f != nil && f.Changed {
		return tenantPath(name) + "?id=" + f.Value.String()
	}
	return tenantPath(name)
}

// idFlag is the ID of a tenant. For a UUID, it is the derived number. Any other text could be a mistyped number.
type idFlag int64

func (f *idFlag) Set(word string) error {
	if n, err := strconv.ParseInt(strings.TrimSpace(word), 10, 64); err == nil {
		*f = idFlag(n)
	} else if regexp.MustCompile(`^(?i)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`).MatchString(word) {
		*f = idFlag((&tenant.Entry{TextID: word}).Key())
	} else {
		return errors.New(`expected a number or UUID; for another text, its "tenant_id" in jetway usage -o json`)
	}
	return nil
}

func (f *idFlag) String() string { return strconv.FormatInt(int64(*f), 10) }
func (f *idFlag) Type() string   { return "id" }
