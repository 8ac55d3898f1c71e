package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/config"
	"jetway/app/daemon"
	"jetway/app/order"
	"jetway/internal/command"
	"jetway/internal/files"
	"jetway/internal/text"
	"jetway/tenant"
)

// tenantsCommand returns "tenants", which edits the tenants file.
func (a api) tenantsCommand() *cobra.Command {
	c := commandGroup("tenants", "Show, add, change, suspend and remove tenants",
		a.tenantsTop(), a.tenantsShow(), a.tenantsAdvise(), a.tenantsTrace(),
		orInStore(storeOnlyFlags(tenantsAdd()), addInStore), orInStore(storeOnlyFlags(tenantsSet()), setInStore),
		orInStore(tenantsRemove(), removeInStore), tenantsList(), tenantsImport(),
		tenantsExport(), tenantsKey(), a.tenantsOrders())
	c.Long = `Shows and changes tenants, and gives orders for them to all load balancers.

With tenants in the store, "add", "set", "remove" and "import" use the API: they
need a running Jetway, work from another machine with --admin, and return when
all load balancers have the change.

Otherwise they edit the tenants file of this machine (tenants.directory.file) if
it is a CSV file. They keep its form and comments. Jetway need not run for this.
If it runs, it uses a change within two seconds. "jetway apply" copies the file
to the other load balancers. They fail if another program changes the file
meanwhile, but one that saves later can undo them. A missing file counts as new.
With few tenants, two quick commands can add up to a large change, which waits for
"jetway reload". Only the store refuses a name whose host another service has.
An edit prints no JSON. Run it as root or as the user of Jetway: otherwise the file
gets another owner, and Jetway may be unable to read it.

Exit codes: 0 success, 1 failure, 2 the command line is wrong.`
	c.Example = "  jetway tenants top\n  jetway tenants add acme.com"
	return c
}

// editTenantsFile changes the tenants file of a configuration. Other processes
// see the old or the new file, never a part of it. It calls changed before another one can change the file.
func editTenantsFile(t *config.Tenants, edit func(*tenant.CSVFile) error, changed func()) error {
	path, columns := t.Directory.TenantsFile, &t.Directory.Columns
	unlock, err := files.LockFoldersOf(0, path, t.KeysFileOrDefault())
	if err != nil {
		return err
	}
	defer unlock()
	file := files.BeginEdit(path)
	saved, err := text.ReadSaved(path, config.TenantsFileSizeMax)
	if errors.Is(err, fs.ErrNotExist) || err == nil && saved == "" && columns.Domain+columns.State+columns.Settings+t.Directory.IssuerIDColumn != "" {
		header := []string{"name", "id", "active", "plan"}
		for _, name := range []string{columns.Domain, columns.State, columns.Settings, t.Directory.IssuerIDColumn} {
			if name != "" && !slices.Contains(header, name) {
				header = append(header, name)
			}
		}
		saved, err = strings.Join(header, ",")+"\n", nil
		if strings.EqualFold(filepath.Ext(path), ".tsv") {
			saved = strings.ReplaceAll(saved, ",", "\t")
		}
	}
	if err != nil {
		return fmt.Errorf("cannot read tenants file: %w", err)
	}
	content, encoding, err := text.Decode(saved)
	if err != nil {
		return fmt.Errorf("tenants file %q %w", path, err)
	}
	f, err := tenant.ParseCSVFile(content, columns)
	if err != nil {
		return fmt.Errorf("cannot read tenants file %q: %w", path, err)
	}
	if err := edit(f); err != nil {
		return err
	}
	if content, err = f.Text(); err != nil {
		return fmt.Errorf("tenants file %q not changed: %w", path, err)
	}
	if err = file.Replace(0o640, encoding.Encode(content)); err == nil {
		changed()
	}
	return err
}

// editableTenants returns the section tenants of a configuration. Its file need not exist.
func editableTenants(file string) (*config.Tenants, error) {
	cfg, err := config.Outline(file)
	if err != nil {
		return nil, err
	}
	switch path := cfg.Tenants.Directory.TenantsFile; {
	case cfg.Tenants.Directory.SQL != nil || cfg.Tenants.Directory.HTTP != nil:
		return nil, fmt.Errorf("%s has no tenants file, and Jetway only reads its directory; make the change there, and run \"jetway tenants refresh NAME\"; \"jetway tenants state\" works with any directory", file)
	case path == "":
		return nil, fmt.Errorf("%s has no tenants file; expected tenants: {directory: {file: tenants.csv}}", file)
	case !config.IsTable(path):
		return nil, fmt.Errorf("cannot edit tenants file %q: this command edits only .csv files; change it with an editor", path)
	}
	return &cfg.Tenants, requireFilesInUse(file, cfg, cfg.Tenants.Directory.TenantsFile, cfg.Tenants.Directory.KeysFile)
}

var errOtherFile = errors.New("the running Jetway uses another file")

// requireFilesInUse returns errOtherFile if this command lacks a variable in a path of the directory, as it can under cron.
func requireFilesInUse(file string, cfg *config.Config, paths ...string) error {
	for _, path := range paths {
		variable, cl := cfg.DefaultIn(path), &client{file: file, fileGiven: true}
		if path == "" || variable == "" || cl.setUp(io.Discard) != nil {
			continue
		}
		var v order.StoredTenants
		cl.callJSON(context.Background(), http.MethodGet, "/api/v1/stored-tenants", &v) // it need not run
		if len(v.FilesInUse) > 0 && !slices.ContainsFunc(v.FilesInUse, func(used string) bool { return sameFile(used, path) }) {
			return fmt.Errorf("%w than %q, namely one of %q; set %s for this command", errOtherFile, path, v.FilesInUse, variable)
		}
	}
	return nil
}

// loadTenantsFile reads a tenants file and prints its warnings.
func loadTenantsFile(c *cobra.Command, t *config.Tenants, path string) (*config.TenantsFile, error) {
	f, err := t.LoadFile(path, nil)
	if err != nil {
		return nil, err
	}
	for _, w := range f.Warnings {
		fmt.Fprintf(c.ErrOrStderr(), "%s (warning)\n", w)
	}
	return f, nil
}

// editsTenants makes c run edit on the tenants file. Afterwards it prints the
// result.
func editsTenants(c *cobra.Command, args cobra.PositionalArgs, edit func(f *tenant.CSVFile, t *config.Tenants, args []string) (result string, err error)) *cobra.Command {
	var file string
	configFlag(c, &file)
	c.Args = args
	c.RunE = func(c *cobra.Command, args []string) error {
		command.SurviveClosedPipes()
		t, err := editableTenants(file)
		if err != nil {
			return err
		}
		var result string
		var edited order.Edit
		var written time.Time
		var reusesName bool
		err = editTenantsFile(t, func(f *tenant.CSVFile) error {
			return endKeysWithTenants(c.ErrOrStderr(), t, f, c.Name() == "import", func() (err error) {
				result, err = edit(f, t, args)
				edited.Tenants, edited.Removed = f.Changed()
				reusesName = c.Name() == "add" && f.HasRemovedRow(args[0])
				if err == nil && f.HidesGaps() {
					err = requireWholeFile(c, file)
				}
				if err == nil && isDryRun(c) {
					_, err = f.Text()
					return cmp.Or(err, errDryRun)
				}
				return err
			}, func(hashes []string) {
				if c.Name() == "remove" { // Jetway may not run, and then cannot find them at its start
					edited.Ended = hashes
					noteEdit(c, t.Directory.TenantsFile, args, order.Edit{Tenants: edited.Tenants, Removed: edited.Removed, Ended: hashes, IsBegun: true})
				}
			})
		}, func() {
			written = time.Now()
			noteEdit(c, t.Directory.TenantsFile, args, edited)
			if err := daemon.AcceptTenantsFile(file); err != nil {
				fmt.Fprintf(c.ErrOrStderr(), "%s (warning)\n", printable(err.Error()))
			}
		})
		if errors.Is(err, errDryRun) {
			fmt.Fprint(c.OutOrStdout(), result)
			return nil
		}
		if err == nil {
			err = requireSameFiles(file, t)
		}
		if err == nil {
			fmt.Fprint(c.OutOrStdout(), result)
			domains, _ := c.Flags().GetString("domain")
			if warnIfNoDomain(c, file, strings.Fields(domains)); c.Name() == "set" && len(edited.Tenants) == 0 {
				fmt.Fprintln(c.OutOrStdout(), "nothing has changed, because the file said so already")
			}
			if c.Name() == "set" && (c.Flags().Changed("state") || c.Flags().Changed("active")) {
				printObstacles(c, file, args[0])
			}
			if err := requireNextStart(c, file); err != nil {
				return err
			}
			restricts := c.Name() == "set" && c.Flags().Changed("state") && c.Flag("state").Value.String() != tenant.Active.String()
			if active, err := c.Flags().GetBool("active"); len(edited.Removed) > 0 || reusesName || restricts || err == nil && !active {
				return requireReloaded(c, file, written)
			}
			return requireReloading(c, file)
		}
		return err
	}
	return c
}

// requireSameFiles returns an error if the configuration has got another directory during an edit, which then has no effect.
// A later change to the store notices the edit itself.
func requireSameFiles(file string, edited *config.Tenants) error {
	if config.CheckRegular(file) != nil { // a pipe cannot be read again
		return nil
	}
	cfg, err := config.Outline(file)
	if err != nil || cfg.Tenants.Directory.TenantsFile == edited.Directory.TenantsFile && cfg.Tenants.Directory.KeysFile == edited.Directory.KeysFile {
		return nil
	}
	return fmt.Errorf("%s has got another tenant directory meanwhile, and only the former one is changed; try again", file)
}

func requireTenantName(_ *cobra.Command, args []string) error { return order.CheckTenantName(args) }

const hostsFlagHelp = "all its own hosts, each as `HOST=TARGET/PATH`, with commas or spaces between them; the path is optional, and so is the target if the tenant has only one; with a tenants file, only \"jetway tenants show\" tells of a mistyped target"

// withTargets returns the cell of a tenants file for the flag hosts. A host without a target keeps that of the cell before, or gets
// the only one of its tenant.
func withTargets(c *cobra.Command, name, before string, lists []string) (string, error) {
	words, old := strings.Fields(tenant.JoinOwnHosts(lists)), hostsOfCell(before)
	for i, word := range words {
		host, _, hasTarget := strings.Cut(word, "=")
		host = tenant.WithoutLastDots(host)
		at := slices.IndexFunc(old, func(h order.Host) bool { return strings.EqualFold(h.Host, host) })
		if at < 0 && tenant.IsAddress(host) && tenant.ValidName(host) && strings.Contains(host, ".") {
			if !hasTarget {
				return "", fmt.Errorf("%s is an IP address; expected a host name such as shop.acme.com", host)
			}
			fmt.Fprintf(c.ErrOrStderr(), "%s is an IP address, so it gets no certificate, and all requests for that address belong to this tenant (warning)\n", host)
		}
		if hasTarget || !tenant.ValidName(strings.ToLower(host)) {
			continue
		}
		if at >= 0 {
			words[i] = host + "=" + old[at].Target
			continue
		}
		file, _ := c.Flags().GetString("config")
		target, err := daemon.OnlyTarget(file, strings.ToLower(name))
		if err != nil {
			return "", fmt.Errorf("cannot add the host %s: %w", text.Quote(word), err)
		}
		words[i] = host + "=" + target
	}
	return strings.Join(words, " "), nil
}

func tenantsAdd() *cobra.Command {
	var id int64
	var plan string
	var hosts []string
	var inactive bool
	c := &cobra.Command{Use: "add NAME", Short: "Add a tenant", Long: "Adds a tenant and prints its id: the next free one, unless one is given. With peers\nor sites, it is one that no other load balancer gives out. It can be in the\ntenant_range of any domain.\n\nA name whose line an editor has removed can get its id back, but without --id\nonly if that is the next free one. An id is remembered only once Jetway has\nloaded the file. A script that holds the file open must open it again after\nthis command, which replaces it.\n\nIf an editor has renamed a tenant, its tokens and certificates count for the next\none with the old name, unless you first send DELETE /api/v1/tenants/OLD-NAME.\n\nWithout acme, an own host needs a certificate file; nothing warns if none fits.\nIn a file, its target can be any service without allow_from or listeners.",
		Example: "  jetway tenants add acme.com\n  jetway tenants add acme.com --id 42 --plan gold --hosts www.acme.com=shop.example.com"}
	c.Flags().Int64Var(&id, "id", 0, "`number` of the tenant; 0: the next free one")
	c.Flags().StringVar(&plan, "plan", "", "`name` of its plan (default: tenants.default_plan)")
	c.Flags().StringArrayVar(&hosts, "hosts", nil, hostsFlagHelp)
	c.Flags().BoolVar(&inactive, "inactive", false, "disable the tenant: Jetway refuses its requests")
	setPlace := placeFlags(c)
	return editsTenants(c, requireTenantName, func(f *tenant.CSVFile, t *config.Tenants, args []string) (string, error) {
		e := tenant.Entry{Name: args[0], ID: tenant.ID(id), Plan: plan, Inactive: inactive}
		err := setPlace(&e)
		if err == nil && f.Get(e.Name).Name == "" { // else Add says that it exists
			err = newEntryRules(c, t).apply(tenant.Entry{}, &e)
		}
		if err != nil {
			return "", err
		}
		if e.Hosts, err = withTargets(c, e.Name, "", hosts); err != nil {
			return "", err
		}
		if e.ID, err = uniqueID(c, f, strings.ToLower(e.Name), e.ID); err != nil {
			return "", err
		}
		got, err := f.Add(e)
		if got == 0 {
			return "", err
		}
		if id == 0 && strings.EqualFold(f.Used[got], e.Name) {
			fmt.Fprintf(c.ErrOrStderr(), "%s was only missing from the file, and gets its ID and its bill back; for another customer, remove it and add it again (warning)\n", printable(e.Name))
		}
		return fmt.Sprintln(got), err
	})
}

func tenantsSet() *cobra.Command {
	var id int64
	var plan string
	var hosts []string
	var active bool
	c := &cobra.Command{Use: "set NAME", SuggestFor: []string{"rename"}, Short: "Change a tenant", Long: "Changes only the values that you give. With a file, --domain does not say that a\nmove or cutover counts first. In the store, --state ends the status and\nmessage of an earlier state. Only --state active ends a suspension.\nA --name that the tenant has already\ndoes not undo a rename at a peer that is away. After another --id, say with\n\"jetway tenants orders\" whether its orders follow, before you give others.\nA move does not follow, so undo it first. Requests that still wait under the\nformer name get 403 once another tenant has that. Only \"jetway status\" warns\nof a host that is the address of another tenant, who keeps it. A new name\nsilently ends tokens and client certificates that have the former one.\n\nA --plan that would end a residency is refused, unless the tenant is paused.\nAn empty one means tenants.default_plan. While a reload is refused, the command fails\nwith \"the file is changed\", even if it has changed nothing.",
		Example: "  jetway tenants set acme.com --active=false\n  jetway tenants set acme.com --plan gold"}
	c.Flags().Int64Var(&id, "id", 0, "`number` of the tenant")
	c.Flags().StringVar(&plan, "plan", "", "`name` of its plan")
	c.Flags().StringArrayVar(&hosts, "hosts", nil, hostsFlagHelp)
	c.Flags().BoolVar(&active, "active", true, "whether its requests are served")
	setPlace := placeFlags(c)
	return editsTenants(c, func(c *cobra.Command, args []string) error {
		if !slices.ContainsFunc([]string{"id", "plan", "active", "hosts", "domain", "state", "name", "issuer-ids", "set"}, c.Flags().Changed) {
			return errors.New("nothing to change; expected --id, --plan, --hosts, --domain, --state, --set, --active, --name or --issuer-ids")
		}
		return requireTenantName(c, args)
	}, func(f *tenant.CSVFile, t *config.Tenants, args []string) (string, error) {
		if name := strings.ToLower(args[0]); id > 0 && f.Get(name).Name != "" {
			if _, err := uniqueID(c, f, name, tenant.ID(id)); err != nil {
				return "", err
			}
		}
		cell, err := withTargets(c, args[0], f.Get(strings.ToLower(args[0])).Hosts, hosts)
		if err != nil {
			return "", err
		}
		var refused error
		err = f.Set(args[0], func(e *tenant.Entry) {
			old := *e
			refused = setPlace(e)
			if c.Flags().Changed("id") {
				e.ID = tenant.ID(id)
			}
			if c.Flags().Changed("plan") {
				e.Plan = plan
			}
			if c.Flags().Changed("hosts") {
				e.Hosts = cell
			}
			if c.Flags().Changed("active") {
				e.Inactive = !active
			}
			refused = cmp.Or(refused, newEntryRules(c, t).apply(old, e))
		})
		return "", errors.Join(err, refused)
	})
}
