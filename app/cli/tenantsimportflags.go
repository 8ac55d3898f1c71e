package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"jetway/app/config"
	"jetway/tenant"
)

// This file has what the imports into a tenants file and into the store share.

// errDryRun ends an edit that has passed its checks, before it writes anything.
var errDryRun = errors.New("this is a dry run")

// importFlags adds the flags of "jetway tenants import". They fill m.
func importFlags(c *cobra.Command, m *tenant.Mapping) {
	f := c.Flags()
	columns := f.StringArray("column", nil, "take a field from a column, as `FIELD=COLUMN`; repeat it for each field")
	active := f.StringArray("active-if", nil, "a tenant is active only with one of these values, as `COLUMN=VALUES`; "+
		"true, false, null and date stand for their usual spellings")
	inactive := f.StringArray("inactive-if", nil, "the values of a column that disable a tenant, as `COLUMN=VALUES`")
	ignored := f.StringArray("ignore", nil, "leave these `columns` out, with commas between them")
	f.Bool("dry-run", false, "only check the file, and say what would change")
	f.Bool("store", false, "into the store, before the configuration changes to it")
	c.Args = func(_ *cobra.Command, args []string) error {
		err := cmp.Or(
			takeEach("column", *columns, m.Map),
			takeEach("active-if", *active, func(s string) error { return m.Switch(s, true) }),
			takeEach("inactive-if", *inactive, func(s string) error { return m.Switch(s, false) }),
			takeEach("ignore", *ignored, m.Ignore))
		switch {
		case err != nil:
			return err
		case len(args) != 1:
			return errors.New("expected one file")
		case !m.IsEmpty() && !config.IsTable(args[0]):
			return errors.New("only a table has columns; expected a file that ends in .csv, .tsv or .txt")
		}
		return nil
	}
}

func takeEach(flag string, values []string, take func(string) error) error {
	for _, v := range values {
		if err := take(v); err != nil {
			return fmt.Errorf("cannot use --%s %q: %w", flag, v, err)
		}
	}
	return nil
}

func isDryRun(c *cobra.Command) bool {
	is, _ := c.Flags().GetBool("dry-run") // false if the command has no such flag
	return is
}

// printImported prints the result of an import of these entries.
func printImported(w io.Writer, entries []tenant.Entry, added, changed int, isDry bool) {
	verb := "imported"
	if isDry {
		verb = "would be imported"
	}
	fmt.Fprintf(w, "%d tenants %s: %d new, %d changed\n", len(entries), verb, added, changed)
	var inactive []string
	for i := range entries {
		if entries[i].Inactive {
			inactive = append(inactive, entries[i].Name)
		}
	}
	if len(inactive) > 0 {
		fmt.Fprintf(w, "the file disables %d of them, such as %s\n", len(inactive), inactive[0])
	}
}
