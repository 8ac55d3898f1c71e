package cli

import (
	"errors"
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
		Long: `Adds the tenants of a file, .csv or .yaml as tenants.directory.file has it, and
replaces those of the same name: all of them, or none if something is wrong.
Tenants keep that for which a table has no column, such as their plan or hosts.
In YAML, the same holds for a key that no tenant has. An old list without IDs
makes deleted and renamed tenants anew. Only the first mistake is reported.
It does not warn if two tenants swap their IDs, and so their orders and bills.
Jetway then refuses the file if they have keys, and after a restart these keys.

Plans follow the rules of "add" and "set", except for the tenants that --store
copies from the directory in use. An import removes no allow_from of a tenant.

A FILE that ends in .db is the embedded directory of the first release. A new
tenants file takes its removed IDs too.

To change from YAML to a table, import the whole file into an empty one. Only then
new names keep their API keys, so check that their IDs are the same. Jetway can
miss another ID: it compares with the last file that it has loaded in each format
and with the highest 1,000 IDs, and accepts any that the name has there.

For tenants without IDs, write the header "name" first. In a tenants file they
stay without one, and members get none. They lose their sessions when the store
gives them an ID, and their earlier usage gets that only after their next request.
That of a name which was deleted before never does, and a rename before that
request leaves it without a plan. Import while the configuration still names the
file: afterwards, one key without its tenant keeps all keys out.

The store also takes the columns that "jetway tenants export" writes, and the keys
of api-keys.csv in the same folder, unless that belongs to other tenants.
It checks 5,000 rows at a time, so move a host to another tenant in a smaller file.
Its notes count for each such part.
Of their first 500 new names, it notes those that "jetway tenants add" refuses.

Do not import the export of a test system into production. Both then give out the
same IDs, and its deleted names end the tokens of tenants with these names.

An export has no revoked keys, so a new store takes them again from an older
file. An import counts also where it changes nothing: it undoes the earlier
changes of a peer that is away; of equal states, only a suspension does so,
and it confirms the other states that the tenant has here in single services.
It also brings back a tenant of whose deletion this load balancer has not heard.
After the switch to the store, make a new backup: an older configuration serves
the old file with its IDs, also beside a peer that knows better.
Repeat an interrupted import only at the same load
balancer, once that runs again; elsewhere it can make each tenant twice.`,
		Example: "  jetway tenants import more.csv\n  jetway tenants import --store tenants.csv"}
	c.Flags().Bool("store", false, "into the store, before the configuration changes to it")
	one := func(_ *cobra.Command, args []string) error {
		if len(args) != 1 {
			return errors.New("expected one file")
		}
		return nil
	}
	return editsTenants(c, one, func(f *tenant.CSVFile, t *config.Tenants, args []string) (string, error) {
		more, err := loadTenantsFile(c, t, args[0])
		if err == nil {
			err = checkImportedIDs(c, f, more.Entries)
		}
		if err != nil {
			return "", err
		}
		if err := more.CheckLastRow(args[0]); err != nil {
			fmt.Fprintf(c.ErrOrStderr(), "%s (warning)\n", err)
		}
		issuerIDs, err := readIssuerIDs(args[0], t.Directory.IssuerIDColumn, &t.Directory.Columns)
		if err != nil {
			return "", err
		}
		var kept int
		if f.IsNew() {
			if kept, err = keepRemovedIDs(f, more.List); err != nil {
				return "", err
			}
		}
		domains, rules := map[string]bool{}, newEntryRules(c, t)
		for _, e := range more.Entries {
			for name := range strings.FieldsSeq(e.Domain) {
				domains[name] = true
			}
			if issuerIDs != nil && issuerIDs[e.Name] == nil { // its cell is empty
				issuerIDs[e.Name] = []string{}
			}
			old := f.Get(e.Name)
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
				return "", fmt.Errorf("%s: %w", args[0], err)
			}
			f.Put(e, more.HasHosts)
		}
		file, _ := c.Flags().GetString("config")
		warnIfNoDomain(c, file, slices.Sorted(maps.Keys(domains)))
		if issuerIDs != nil {
			f.SetIssuerIDs(t.Directory.IssuerIDColumn, issuerIDs)
		}
		if len(more.List.RemovedIDs())+len(more.List.LostNames()) > kept {
			fmt.Fprintf(c.ErrOrStderr(), "%s: its comments about deleted IDs and former names are not imported; to keep these from new tenants, use that file as the directory (warning)\n", args[0])
		}
		return fmt.Sprintf("%d tenants imported\n", len(more.Entries)), nil
	})
}
