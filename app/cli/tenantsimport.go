package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"jetway/app/config"
	"jetway/tenant"
)

func tenantsImport() *cobra.Command {
	c := &cobra.Command{Use: "import FILE", Short: "Add or replace many tenants",
		Long: `Adds the tenants of a table or YAML file, and replaces those of the same name.
If something is wrong, it changes nothing. The table can be the export of your
application or biller. If it has a column that may switch customers off, such as
"status", say what that means with --active-if, or leave it out with --ignore.`,
		Example: `  jetway tenants import more.csv
  jetway tenants import accounts.csv --column name=slug --active-if deleted_at=null --dry-run
  jetway tenants import billing.csv --active-if status=active,past_due --inactive-if status=canceled
  jetway tenants import --store tenants.csv`}
	m := new(tenant.Mapping)
	editsTenants(c, nil, func(f *tenant.CSVFile, t *config.Tenants, args []string) (string, error) {
		source := *t
		m.IsDirectory, source.Directory.Columns.Import = sameFile(t.Directory.TenantsFile, args[0]), m
		return importToFile(c, f, &source, args[0])
	})
	importFlags(c, m)
	return orFromDatabase(orInStore(c, func(a *apiCall, args []string) error { return importToStore(a, args[0], m) }))
}

// importToFile puts the tenants of the file at path into f, and returns what to print.
func importToFile(c *cobra.Command, f *tenant.CSVFile, t *config.Tenants, path string) (string, error) {
	more, err := loadTenantsFile(c, t, path)
	if err == nil {
		err = checkImportedIDs(c, f, more.Entries)
	}
	if err != nil {
		return "", err
	}
	if err := more.CheckLastRow(path); err != nil {
		fmt.Fprintf(c.ErrOrStderr(), "%s (warning)\n", err)
	}
	issuerIDs, err := readIssuerIDs(path, t.Directory.IssuerIDColumn, &t.Directory.Columns)
	if err != nil {
		return "", err
	}
	var kept, added int
	if f.IsNew() {
		if kept, err = keepRemovedIDs(f, more.List); err != nil {
			return "", err
		}
	}
	_, hasIDs := f.NeedsID("")
	needsIDs := hasIDs && !t.Directory.Columns.IDCellOptional
	domains, rules := map[string]bool{}, newEntryRules(c, t)
	for _, e := range more.Entries {
		for name := range strings.FieldsSeq(e.Domain) {
			domains[name] = true
		}
		if issuerIDs != nil && issuerIDs[e.Name] == nil { // its cell is empty
			issuerIDs[e.Name] = []string{}
		}
		old := f.Get(e.Name)
		if old.Name == "" {
			added++
		}
		if needsIDs && e.ID == 0 && old.ID == 0 {
			return "", more.InLineOf(path, e.Name, fmt.Errorf("the new tenant %s has no id, and the tenants file "+
				"has that column; expected a column id, or --column id=COLUMN", e.Name))
		}
		if more.OmitsActive {
			e.Inactive = old.Inactive
		}
		if more.OmitsPlan {
			e.Plan = old.Plan
		}
		if !more.HasDomains {
			e.Domain = old.Domain
		}
		if !more.HasStates {
			e.State = old.State
		}
		if !more.HasSettings {
			e.Settings = old.Settings
		}
		if kept := tenant.KeepAllowFrom(old.Settings, e.Settings); kept != e.Settings {
			fmt.Fprintf(c.ErrOrStderr(),
				"%s keeps its allow_from; \"jetway tenants set %[1]s --set allow_from=\" removes it\n", e.Name)
			e.Settings = kept
		}
		if old.Name == "" && isOfDatabase(c) {
			f.Put(e, false)
			continue
		}
		if err := rules.apply(old, &e); err != nil {
			return "", more.InLineOf(path, e.Name, err)
		}
		if f.Put(e, more.HasHosts); f.Err() != nil {
			return "", more.InLineOf(path, e.Name, f.Err())
		}
	}
	file, _ := c.Flags().GetString("config")
	warnIfNoDomain(c, file, slices.Sorted(maps.Keys(domains)))
	if issuerIDs != nil {
		f.SetIssuerIDs(t.Directory.IssuerIDColumn, issuerIDs)
	}
	if len(more.List.RemovedIDs())+len(more.List.LostNames()) > kept {
		fmt.Fprintf(c.ErrOrStderr(), "%s: its comments about deleted IDs and former names are not imported; "+
			"to keep these from new tenants, use that file as the directory (warning)\n", path)
	}
	changed, _ := f.Changed()
	var result strings.Builder
	printImported(&result, more.Entries, added, len(changed)-added-kept, isDryRun(c))
	return result.String(), nil
}
