package cli

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/config"
	"jetway/app/daemon"
	"jetway/app/order"
	"jetway/internal/files"
	"jetway/internal/sheet"
	"jetway/internal/text"
	"jetway/tenant"
)

// This file takes tenants from a file to the store, and back.

// issuerIDsColumn is in an export, beside tenant.WrittenColumns.
const issuerIDsColumn = "issuer_ids"

func tenantsExport() *cobra.Command {
	c := &cobra.Command{Use: "export FILE", Short: "Write the tenants of the store to a file",
		Long: `Writes all tenants of the store to a .csv file, with their states, hosts and
settings. The hashes of their API keys go to api-keys.csv in the same folder.
"jetway tenants import" reads both into a store. Jetway need not run for this.
But then it does not warn that the folder can lack later changes of peers.
An import refuses a tenant whose own quota names a service or amount that is gone.
"jetway status" warns of those; correct them first.

It never replaces a file that is in use as the directory. Give each export its
own folder: one that is killed can leave new tenants beside old keys. New files
get the mode 0640, whatever the umask is.`,
		Example: "  jetway tenants export tenants.csv"}
	cl := clientFlags(c)
	c.Args = func(_ *cobra.Command, args []string) error {
		if len(args) != 1 || !strings.EqualFold(filepath.Ext(args[0]), ".csv") || filepath.Base(args[0]) == config.DefaultKeysFile {
			return errors.New("expected one file, such as tenants.csv")
		}
		return nil
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		cl.progress = startProgress(c.ErrOrStderr(), "reading the tenants")
		defer cl.progress.end()
		x, err := readExport(func(take func(*order.StoredTenants)) error { return eachPageOfStore(c, cl, take) })
		if err != nil {
			return err
		}
		if x.count == 0 && !usesStore(c.Context(), cl.file) && cl.address == "" { // it must not empty the file that is in use
			return fmt.Errorf("the store has no tenants, because %s has another directory; see \"jetway tenants list\"", cl.file)
		}
		keys := filepath.Join(filepath.Dir(args[0]), config.DefaultKeysFile)
		for _, path := range x.filesInUse {
			if sameFile(path, args[0]) || sameFile(path, keys) {
				return fmt.Errorf("the export would replace %s, which is in use; export to another folder", printable(path))
			}
		}
		printTenantWarnings(c.ErrOrStderr(), x.notes)
		x.tenants.Flush()
		x.keys.Flush()
		texts, done := []files.Text{{Path: args[0], Content: []byte(x.tenantsText.String() + x.removed.String())}}, fmt.Sprintf("%d tenants are in %s\n", x.count, args[0])
		if _, err := os.Stat(keys); err == nil || x.keyCount > 0 { // an older one would bring revoked keys back
			texts, done = append(texts, files.Text{Path: keys, Content: []byte(x.keysText.String())}), done+fmt.Sprintf("%d keys are in %s\n", x.keyCount, keys)
		}
		for _, next := range texts {
			if old, err := os.Stat(next.Path); err == nil && x.count+x.removed.Len() == 0 && old.Size() > int64(len(next.Content)) {
				return fmt.Errorf("this store has never had a tenant, so it may have lost its folder; %s stays as it is", next.Path)
			}
		}
		if x.count+x.removed.Len() == 0 {
			fmt.Fprintln(c.ErrOrStderr(), "this store has never had a tenant; if it should have some, check state_dir, whose default depends on the user (warning)")
		}
		if err := files.ReplaceAll(0o640, texts); err != nil {
			return err
		}
		fmt.Fprint(c.OutOrStdout(), done)
		return nil
	}
	return c
}

// readExport reads all pages, and again if a name, host or issuer's ID has passed to a later tenant meanwhile, so that both have it.
func readExport(eachPage func(take func(*order.StoredTenants)) error) (*export, error) {
	var x *export
	for range 3 {
		x = newExport()
		if err := eachPage(x.add); err != nil || x.shared == "" {
			return x, err
		}
	}
	return nil, fmt.Errorf("%q has passed to another tenant during the export, so nothing is written; try again", x.shared)
}

func eachPageOfStore(c *cobra.Command, cl *client, take func(*order.StoredTenants)) error {
	if cl.address != "" || cl.isRunning(c) {
		return cl.eachStoredPage(c.Context(), take)
	}
	e, err := daemon.ReadStore(cl.file)
	for page := (&order.StoredTenants{}); err == nil; {
		page = e.ExportTenants(tenant.ID(page.Next))
		if take(page); page.Next == 0 {
			break
		}
	}
	return err
}

// export is the text of both files.
type export struct {
	tenantsText, removed, keysText strings.Builder
	tenants, keys                  *csv.Writer
	notes, filesInUse              []string
	owners                         map[string]int64 // of names, hosts and issuer's IDs
	shared                         string           // one that has two
	count, keyCount                int
	width                          int // comments have that many cells too, or a database would refuse them
}

func newExport() *export {
	x, columns := &export{owners: map[string]int64{}}, tenant.WrittenColumns()
	x.tenants, x.keys = csv.NewWriter(&x.tenantsText), csv.NewWriter(&x.keysText)
	header := []string{"name", "id", "active", "plan", "hosts", columns.Domain, columns.State, "settings", issuerIDsColumn}
	x.tenants.Write(header)
	x.width = len(header)
	x.keysText.WriteString(tenant.EmptyKeysFile)
	return x
}

func valueOf[T any](p *T) T { return *cmp.Or(p, new(T)) }

func (x *export) claim(what string, id int64) {
	if owner, has := x.owners[what]; has && owner != id {
		x.shared = what
	}
	x.owners[what] = id
}

func (x *export) add(page *order.StoredTenants) {
	x.notes, x.filesInUse = append(x.notes, page.Notes...), append(x.filesInUse, page.FilesInUse...)
	for _, t := range page.Tenants {
		x.count++
		x.claim(t.Name, t.ID)
		for _, h := range valueOf(t.Hosts) {
			x.claim("host "+h.Host, t.ID)
		}
		for _, id := range valueOf(t.IssuerIDs) {
			x.claim("ID "+id, t.ID)
		}
		x.tenants.Write([]string{t.Name, strconv.FormatInt(t.ID, 10), strconv.FormatBool(valueOf(t.Active)), sheet.Harmless(valueOf(t.Plan)), cellOfHosts(valueOf(t.Hosts)),
			sheet.Harmless(valueOf(t.Domain)), valueOf(t.State).String(), valueOf(t.Settings), strings.Join(valueOf(t.IssuerIDs), " ")})
		for _, k := range t.Keys {
			x.keyCount++
			x.keys.Write([]string{t.Name, k.Hash, k.Name, k.Created})
		}
	}
	for _, id := range page.Deleted {
		fmt.Fprintf(&x.removed, "#removed %s,%d%s\n", tenant.RetiredName(tenant.ID(id)), id, strings.Repeat(",", x.width-2))
	}
	for _, lost := range page.LostNames {
		x.removed.WriteString(tenant.LostNameMark + lost + strings.Repeat(",", x.width-1) + "\n")
	}
}

// importBody is what an import sends.
type importBody struct {
	Tenants   []order.WholeTenant `json:"tenants,omitempty"`
	Deleted   []int64             `json:"deleted_ids,omitempty"`
	LostNames []string            `json:"lost_names,omitempty"`
	IsDry     bool                `json:"dry_run"`
}

// importToStore checks all tenants of a file at the load balancer, and then sends them, in parts.
func importToStore(a *apiCall, path string, m *tenant.Mapping) error {
	a.progress.set("reading " + path)
	all, file, err := readWholeTenants(a, path, m)
	if err != nil {
		return err
	}
	removed, lost := file.List.RemovedIDs(), lostNamesOf(file.List)
	var sum order.Imported
	passes := []bool{true, false}
	if isDryRun(a.Command) {
		passes = passes[:1]
	}
	for _, isDry := range passes {
		sum = order.Imported{}
		for done := 0; done == 0 || done < max(len(all), len(removed), len(lost)); done += order.ImportBatch {
			a.progress.set(fmt.Sprintf("%s tenants: %d of %d", map[bool]string{true: "checking", false: "importing"}[isDry], min(done, len(all)), len(all)))
			var v order.Imported
			err := a.importPart(&v, importBody{part(all, done), part(removed, done), part(lost, done), isDry})
			if err != nil && (isDry || done == 0 && !errors.Is(err, errMaybeDone)) {
				if errors.Is(err, errMaybeDone) {
					err = fmt.Errorf("%w, but it was only the check", err)
				}
				if row, is := errors.AsType[*refusedTenant](err); is {
					return fmt.Errorf("%w; nothing is imported", file.InLineOf(path, row.name, err))
				}
				return fmt.Errorf("%s: %w; nothing is imported", path, err)
			} else if err != nil && done == 0 {
				return fmt.Errorf("%s: %w; you can repeat the command at the same load balancer", path, err)
			} else if err != nil {
				return fmt.Errorf("%s: %w; the first %d tenants are imported, "+
					"and you can repeat the command at the same load balancer", path, err, min(done, len(all)))
			}
			v.Notes = slices.Compact(slices.Sorted(slices.Values(append(v.Notes, sum.Notes...))))
			sum.Add(v)
			sum.Head = v.Head // who has the last part has all
		}
	}
	if a.output == outputJSON {
		return printJSON(a.OutOrStdout(), sum)
	}
	printImported(a.OutOrStdout(), file.Entries, sum.Added, sum.Changed, isDryRun(a.Command))
	if sum.KeysAdded+sum.KeysEnded > 0 {
		fmt.Fprintf(a.OutOrStdout(), "%d keys added, %d left out as revoked or of an earlier tenant\n", sum.KeysAdded, sum.KeysEnded)
	}
	printNotes(a.OutOrStdout(), sum.Notes)
	return nil
}

func part[T any](list []T, from int) []T {
	return list[min(from, len(list)):min(from+order.ImportBatch, len(list))]
}

// lostNamesOf returns when the names of a file have lost their tenants: before an export, or by "jetway tenants remove".
func lostNamesOf(list *tenant.List) (lost []string) {
	for _, l := range list.LostNames() {
		lost = append(lost, l.String())
	}
	for name, next := range list.Deletions() {
		lost = append(lost, tenant.LostName{Hash: tenant.HashName(name), At: next.Since, ID: next.ID}.String())
	}
	return lost
}

// refusedTenant is the error of a load balancer about one tenant of an import.
type refusedTenant struct {
	error
	name string
}

func (e *refusedTenant) Unwrap() error { return e.error }

func (a *apiCall) importPart(into *order.Imported, body importBody) error {
	tenants := body.Tenants
	for {
		status, text, err := a.request(a.Context(), http.MethodPost, "/api/v1/stored-tenants", body)
		switch {
		case err != nil:
			return err
		case status == http.StatusOK:
			return json.Unmarshal(text, into)
		case status == http.StatusRequestEntityTooLarge && len(tenants) > 1:
			var first order.Imported
			err := a.importPart(&first, importBody{tenants[:len(tenants)/2], body.Deleted, body.LostNames, body.IsDry})
			if err == nil {
				err = a.importPart(into, importBody{Tenants: tenants[len(tenants)/2:], IsDry: body.IsDry})
			}
			into.Add(first)
			into.Notes = append(first.Notes, into.Notes...)
			return err
		case status != http.StatusTooManyRequests || !sleep(a.Context(), time.Second/4):
			var at int
			_, err := fmt.Sscanf(decodeError(status, text).Field, "tenants[%d]", &at)
			if err == nil && at >= 0 && at < len(tenants) {
				return &refusedTenant{a.responseError(status, text), tenants[at].Name}
			}
			return a.responseError(status, text)
		}
	}
}

// readWholeTenants reads a tenants file, and the keys file that belongs to it. Those without an ID come last, so that they
// get none that another has.
func readWholeTenants(a *apiCall, path string, m *tenant.Mapping) ([]order.WholeTenant, *config.TenantsFile, error) {
	section := &config.Tenants{}
	cfg, _ := config.Outline(a.file) // on another machine there can be none
	if cfg != nil {
		section = &cfg.Tenants
	}
	dir := &section.Directory
	keysFile := filepath.Join(filepath.Dir(path), config.DefaultKeysFile)
	isDirectory := sameFile(dir.TenantsFile, path)
	if isDirectory {
		keysFile = cmp.Or(dir.KeysFile, keysFile)
	} else {
		dir.Columns, dir.IssuerIDColumn = *tenant.WrittenColumns(), issuerIDsColumn
		dir.Columns.Ignored = []string{issuerIDsColumn}
	}
	dir.Columns.IDColumnOptional, dir.Columns.IDCellOptional = true, true
	m.IsDirectory, dir.Columns.Import = isDirectory, m
	f, err := section.LoadFile(path, nil)
	if err == nil && !isDirectory {
		err = f.CheckImport(path)
	}
	if err != nil {
		return nil, nil, err
	}
	for _, w := range f.Warnings {
		if a.address == "" || !slices.Contains(f.PlanWarnings, w) { // that load balancer knows better
			fmt.Fprintf(a.progress, "%s (warning)\n", w)
		}
	}
	issuerIDs, err := readIssuerIDs(path, dir.IssuerIDColumn, &dir.Columns)
	if err != nil {
		return nil, nil, err
	}
	keys, err := readKeysByTenant(a.progress, keysFile)
	if err != nil {
		return nil, nil, err
	}
	if _, n := f.List.RepeatedHosts(); n > 0 {
		whole, err := config.Load(a.file)
		if err != nil {
			return nil, nil, fmt.Errorf("cannot find the owner of a host that is listed twice: %w", err)
		}
		daemon.SettleOwners(whole, f.List)
	}
	if isDirectory && !config.IsTable(path) { // it loses a key with the last tenant that has it, whose value the store can still have
		f.HasHosts, f.HasDomains, f.HasSettings = true, dir.Columns.Domain != "", dir.Columns.Settings != ""
	}
	var all []order.WholeTenant
	owners := f.List.Hosts(nil)
	for i := range f.Entries {
		e := &f.Entries[i]
		name := strings.ToLower(e.Name)
		t := order.WholeTenant{Name: name, ID: int64(e.ID), Keys: keys[name]}
		if isDirectory || !f.OmitsActive { // the store can have an older copy of the directory
			t.Active = new(!e.Inactive)
		}
		if isDirectory || !f.OmitsPlan {
			t.Plan = &e.Plan
		}
		if delete(keys, name); f.HasHosts { // of two that list a host, only its owner keeps it
			t.Hosts = new(slices.DeleteFunc(hostsOfCell(e.Hosts), func(h order.Host) bool { return owners.Find(strings.ToLower(h.Host)).Tenant != name }))
		}
		if f.HasDomains {
			t.Domain = &e.Domain
		}
		if f.HasStates {
			t.State = &e.State
		}
		if f.HasSettings {
			t.Settings = &e.Settings
		}
		if issuerIDs != nil {
			t.IssuerIDs = new(append([]string{}, issuerIDs[name]...))
		}
		all = append(all, t)
	}
	switch {
	case len(keys) == 0:
	case isDirectory:
		fmt.Fprintf(a.progress, "%s: the keys of %d tenants that are not in %s are left out (warning)\n", keysFile, len(keys), path)
	default: // it is that of another file, where a name can mean another tenant
		for i := range all {
			all[i].Keys = nil
		}
		fmt.Fprintf(a.progress, "%s: no key is imported, because it has %d tenants that are not in %s, such as %s; "+
			"to import keys, put that file in a folder with only the keys of its tenants (warning)\n", keysFile, len(keys), path, printable(slices.Min(slices.Collect(maps.Keys(keys)))))
	}
	slices.SortStableFunc(all, func(a, b order.WholeTenant) int { return cmp.Compare(min(b.ID, 1), min(a.ID, 1)) })
	return all, f, nil
}

// readIssuerIDs returns those of each tenant; nil: the file has no such column.
func readIssuerIDs(path, column string, others *tenant.Columns) (map[string][]string, error) {
	if column == "" || !config.IsTable(path) {
		return nil, nil
	}
	saved, err := text.ReadSaved(path, config.TenantsFileSizeMax)
	content, _, wrong := text.Decode(saved)
	var all map[string][]string
	if err = cmp.Or(err, wrong); err == nil {
		all, err = tenant.IssuerIDsByTenant(content, column, others)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read tenants file %q: %w", path, err)
	}
	return all, nil
}

func readKeysByTenant(warnings io.Writer, path string) (map[string][]order.APIKey, error) {
	f, _, err := readKeysFile(path)
	if err == nil {
		_, err = f.Text() // it finds a key that is there twice
	}
	if err != nil {
		return nil, err
	}
	for _, w := range f.Warnings() {
		fmt.Fprintf(warnings, "%s:%d: %v (warning)\n", path, w.Line, w.Err)
	}
	all := map[string][]order.APIKey{}
	for _, k := range f.Keys {
		all[k.Tenant] = append(all[k.Tenant], order.APIKey{Hash: k.Hash.String(), Name: k.Name, Created: k.Created})
	}
	return all, nil
}
