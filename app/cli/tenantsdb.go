package cli

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"jetway/app/migrate"
	"jetway/tenant"
)

// orFromDatabase lets "jetway tenants import" also take a file for which migrate.IsTenantsDB is true. The command gets
// a table with the same content.
func orFromDatabase(c *cobra.Command) *cobra.Command {
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if !migrate.IsTenantsDB(args[0]) {
			return run(c, args)
		}
		text, err := migrate.TenantsOfDB(args[0])
		if err != nil {
			return err
		}
		dir, err := os.MkdirTemp("", "jetway-import-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		table := filepath.Join(dir, filepath.Base(args[0])+".csv")
		if err := os.WriteFile(table, []byte(text), 0o600); err != nil {
			return err
		}
		c.SetContext(context.WithValue(c.Context(), ofDatabaseKey{}, true))
		return run(c, []string{table})
	}
	return c
}

type ofDatabaseKey struct{}

// isOfDatabase reports whether a command has got such a table. Its tenants exist already, so they need no plan.
func isOfDatabase(c *cobra.Command) bool { return c.Context().Value(ofDatabaseKey{}) != nil }

// keepRemovedIDs copies the removed rows of an imported list to a new tenants file, so that it gives their IDs to
// nobody.
func keepRemovedIDs(f *tenant.CSVFile, from *tenant.List) (kept int, err error) {
	removed := from.RemovedWithoutDeletion()
	for _, id := range slices.Sorted(maps.Keys(removed)) {
		f.Put(tenant.Entry{Name: removed[id], ID: max(id, 0)}, false)
		if err := f.Remove(removed[id]); err != nil {
			return 0, err
		}
	}
	return len(removed), nil
}
