package cli

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/daemon"
	"jetway/app/order"
	"jetway/internal/command"
	"jetway/internal/files"
	"jetway/internal/text"
	"jetway/internal/value"
	"jetway/tenant"
)

// keyIDLength is how many digits of its hash name a key for people; a command accepts keyIDMin or more.
const keyIDLength, keyIDMin = 12, 8

func tenantsKey() *cobra.Command {
	c := commandGroup("key", "Add, list and revoke the API keys of tenants", orInStore(tenantsKeyAdd(), addKeyInStore), orInStore(tenantsKeyList(), listKeysInStore), tenantsKeyRevoke())
	c.Long = `Jetway keeps only the SHA-256 of each key. With tenants in the store, a new key
works at once on all load balancers. Otherwise these commands edit the keys file
of this machine: a running Jetway uses a new key within two seconds, and "jetway
apply" copies the file to the others. "revoke" works with every directory.`
	c.Example = "  jetway tenants key add acme.com\n  jetway tenants key list"
	return c
}

// keysFileOf returns the section tenants of a configuration that has a keys file.
func keysFileOf(file string) (*config.Tenants, error) {
	cfg, err := config.Outline(file)
	switch {
	case err != nil:
		return nil, err
	case cfg.Tenants.Directory.KeysFile != "":
		return &cfg.Tenants, requireFilesInUse(file, cfg, cfg.Tenants.Directory.KeysFile)
	case cfg.Tenants.Directory.SQL != nil || cfg.Tenants.Directory.HTTP != nil:
		return nil, fmt.Errorf("%s has no keys file; store the SHA-256 of each key in your directory, or set tenants.directory.keys_file in place of keys_query or keys_url", file)
	}
	return nil, fmt.Errorf("%s uses no API keys; expected a tenants file, and identify: [{api_key: {header: X-Api-Key}}]", file)
}

func readKeysFile(path string) (*tenant.KeysFile, text.Encoding, error) {
	saved, err := text.ReadSaved(path, config.TenantsFileSizeMax)
	if errors.Is(err, fs.ErrNotExist) || err == nil && saved == "" {
		saved, err = tenant.EmptyKeysFile, nil
	}
	content, encoding, wrong := text.Decode(saved)
	var f *tenant.KeysFile
	if err = cmp.Or(err, wrong); err == nil {
		f, err = tenant.ParseKeysFile(content)
	}
	if err != nil {
		err = fmt.Errorf("cannot read keys file %q: %w", path, err)
	}
	return f, encoding, err
}

// editKeysFile is like editTenantsFile. isLocked says that the caller has locked the folder.
func editKeysFile(path string, isLocked bool, edit func(*tenant.KeysFile) (changed bool, err error)) error {
	if !isLocked {
		unlock, err := files.LockFoldersOf(0, path)
		if err != nil {
			return err
		}
		defer unlock()
	}
	file := files.BeginEdit(path)
	f, encoding, err := readKeysFile(path)
	if err != nil {
		return err
	}
	if changed, err := edit(f); err != nil || !changed {
		return err
	}
	content, err := f.Text()
	if err != nil {
		return fmt.Errorf("keys file %q not changed: %w", path, err)
	}
	return file.Replace(0o640, encoding.Encode(content))
}

// endKeysWithTenants calls edit, and removes the keys of each name that it adds to the tenants or removes from them. So
// no tenant gets the keys of an earlier one. The caller has locked both files, and writes the tenants file afterwards. beforeEnd gets their hashes first.
// isImport with a file that has never had a tenant keeps them, because it is the same directory in another form.
func endKeysWithTenants(w io.Writer, t *config.Tenants, tenants *tenant.CSVFile, isImport bool, edit func() error, beforeEnd func(hashes []string)) error {
	path, existed := t.KeysFileOrDefault(), map[string]bool{}
	isConversion, kept := isImport && tenants.IsNew(), 0
	var ended []tenant.Key
	err := editKeysFile(path, true, func(f *tenant.KeysFile) (bool, error) {
		for _, k := range f.Keys {
			existed[k.Tenant] = tenants.Get(k.Tenant).Name != ""
		}
		err := edit()
		if isConversion && (err == nil || errors.Is(err, errDryRun)) {
			var refused error
			kept, refused = countKeptKeys(f.Keys, tenants)
			return false, cmp.Or(refused, err)
		}
		if err != nil {
			return false, err
		}
		if ended = f.RemoveFunc(func(k tenant.Key) bool { return existed[k.Tenant] != (tenants.Get(k.Tenant).Name != "") }); ended != nil {
			if _, err := tenants.Text(); err != nil {
				ended = nil // the caller reports it, and both files stay
			}
		}
		if ended == nil {
			return false, nil
		}
		hashes := make([]string, len(ended))
		for i, k := range ended {
			hashes[i] = k.Hash.String()
		}
		beforeEnd(hashes)
		return true, nil
	})
	if err != nil {
		return err
	}
	if kept > 0 {
		fmt.Fprintf(w, "%d keys in %s count for the imported tenants with their names; revoke those of other customers (warning)\n", kept, path)
	}
	for _, k := range ended {
		whose := k.Tenant
		if !existed[k.Tenant] {
			whose = "an earlier tenant " + whose
		}
		fmt.Fprintf(w, "key %.*s of %s is removed from %s\n", keyIDLength, k.Hash, whose, path)
	}
	return nil
}

// countKeptKeys counts the keys of the tenants in a new file. It refuses one for which Jetway has known only other IDs.
func countKeptKeys(keys []tenant.Key, tenants *tenant.CSVFile) (kept int, err error) {
	for _, k := range keys {
		e := tenants.Get(k.Tenant)
		if ids := tenants.Earlier[k.Tenant]; e.ID > 0 && len(ids) > 0 && !slices.Contains(ids, e.ID) {
			return 0, fmt.Errorf("tenant %s had the ID %d, and its API keys would count for the ID %d; revoke them first; nothing is imported", k.Tenant, slices.Max(ids), e.ID)
		}
		if e.Name != "" {
			kept++
		}
	}
	_, err = tenants.Text()
	return kept, err
}

func tenantsKeyAdd() *cobra.Command {
	var file, name string
	c := &cobra.Command{Use: "add TENANT", Short: "Make a key for a tenant", Args: requireTenantName,
		Long:    "Makes a key and prints it. Nobody can show it again. A tenant can have several.\nWith a database or service, the name is not checked, and the key counts for whoever\ngets it. \"key list\" shows the keys of a deleted tenant until you remove them.\nRename a tenant in both files: a restart can give keys that Jetway has not yet\nloaded and saved to the next one with its name. A key in a file works after about\n2 seconds. One that an editor has removed still needs \"key revoke\" before a\nchange to the store.",
		Example: "  jetway tenants key add acme.com --name billing"}
	configFlag(c, &file)
	c.Flags().StringVar(&name, "name", "", "`text` that says what the key is for")
	c.RunE = func(c *cobra.Command, args []string) error {
		t, err := keysFileOf(file)
		if err != nil {
			return err
		}
		secret, hash := tenant.NewKey()
		k := tenant.Key{Tenant: strings.ToLower(args[0]), Hash: hash, Name: name, Created: time.Now().UTC().Format(time.DateOnly)}
		edit := order.Edit{Key: k.Hash.String()}
		if path := t.Directory.TenantsFile; path != "" {
			all, err := t.LoadFile(path, nil)
			if err != nil {
				return err
			}
			i := slices.IndexFunc(all.Entries, func(e tenant.Entry) bool { return strings.EqualFold(e.Name, k.Tenant) })
			if i < 0 {
				return fmt.Errorf("there is no tenant %q; add it with \"jetway tenants add %s\"%s", k.Tenant, k.Tenant, value.DidYouMean(k.Tenant, tenant.Names(all.Entries)))
			}
			id := tenant.KeyOf(k.Tenant, int64(all.Entries[i].ID))
			edit.Owner, edit.Who = k.Tenant, tenant.Who{ID: id, Since: all.List.DeletedAt(id)}
		}
		if err := requireKeysFile(file); err != nil {
			return err
		}
		unlock, err := files.LockFoldersOf(0, t.Directory.KeysFile)
		if err != nil {
			return err
		}
		if err = editKeysFile(t.Directory.KeysFile, true, func(f *tenant.KeysFile) (bool, error) { return true, f.Add(k) }); err == nil {
			noteEdit(c, t.Directory.KeysFile, args, edit)
		}
		unlock()
		if err := cmp.Or(err, requireSameFiles(file, t)); err != nil {
			return err
		}
		if err := printNewKey(c, secret, k.Hash.String(), k.Tenant); err != nil {
			return err
		}
		return requireReloading(c, file)
	}
	return c
}

// requireKeysFile refuses to begin a new keys file in place of a lost one, because Jetway would then end the keys that it still has.
func requireKeysFile(file string) error {
	cfg, err := config.Outline(file)
	if err != nil {
		return nil
	}
	path := cfg.Tenants.Directory.KeysFile
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) && daemon.KeysLastUsed(cfg) > 0 {
		return fmt.Errorf("the keys file %q is gone, and a new one would end its keys; restore it, or create an empty one to begin again", path)
	}
	return nil
}

// printNewKey prints a key, and its ID. If the first fails, the user needs the ID to remove the key.
func printNewKey(c *cobra.Command, secret, hash, owner string) error {
	command.SurviveClosedPipes()
	_, err := fmt.Fprintln(c.OutOrStdout(), secret)
	fmt.Fprintf(c.ErrOrStderr(), "this is key %.*s of %s; it is not shown again\n", keyIDLength, hash, owner)
	if err != nil {
		return notShownError(err)
	}
	return nil
}

// notShownError is the error of a command that has made a secret, and cannot print it.
func notShownError(err error) error {
	return fmt.Errorf("cannot print the new secret: %w; revoke it, and make another one", err)
}

func tenantsKeyList() *cobra.Command {
	var file string
	var output outputFormat
	c := &cobra.Command{Use: "list [TENANT]", Short: "Show the keys, without their secrets", Args: optionalName,
		Long: "Shows the keys of the store or the keys file; as JSON, one per line. The ID of\na key is the beginning of its SHA-256. A key that has ended does not work, even if\nan older file lists it. Neither this list nor \"jetway check\" marks such a key.", Example: "  jetway tenants key list acme.com"}
	configFlag(c, &file)
	outputFlag(c, &output)
	c.RunE = func(c *cobra.Command, args []string) error {
		t, err := keysFileOf(file)
		if err != nil {
			return err
		}
		f, _, err := readKeysFile(t.Directory.KeysFile)
		if err != nil {
			return err
		}
		if len(args) > 0 {
			printTenantWarnings(c.ErrOrStderr(), similarKeyOwner(f.Keys, args[0]))
		}
		keys := slices.DeleteFunc(f.Keys, func(k tenant.Key) bool { return len(args) > 0 && !strings.EqualFold(k.Tenant, args[0]) })
		return printAPIKeys(c.OutOrStdout(), output, keys)
	}
	return c
}

func printAPIKeys(w io.Writer, output outputFormat, keys []tenant.Key) error {
	if output == outputJSON {
		enc := json.NewEncoder(w)
		for _, k := range keys {
			if err := enc.Encode(map[string]string{"tenant": k.Tenant, "sha256": k.Hash.String(), "name": k.Name, "created": k.Created}); err != nil {
				return err
			}
		}
		return nil
	}
	table := newTable(w, "ID", "TENANT", "CREATED", "NAME")
	for _, k := range keys {
		table.row(k.Hash.String()[:keyIDLength], k.Tenant, k.Created, k.Name)
	}
	return table.flush()
}

// similarKeyOwner returns a warning if a name has no keys, but a similar one has.
func similarKeyOwner(keys []tenant.Key, name string) []string {
	var owners []string
	for _, k := range keys {
		if strings.EqualFold(k.Tenant, name) {
			return nil
		}
		owners = append(owners, k.Tenant)
	}
	if hint := value.DidYouMean(name, owners); hint != "" {
		return []string{fmt.Sprintf("no key has the tenant %q%s", name, hint)}
	}
	return nil
}

func tenantsKeyRevoke() *cobra.Command {
	c := &cobra.Command{Use: "revoke ID|SHA256|-", Short: "End a key on all load balancers",
		Long: `Ends a key for good. The running Jetway tells its peers and the other sites the
hash, so the key ends at once, whatever their directories and caches say. If
there is a keys file, the command also removes the key there, even if Jetway
does not run.

Name the key by its ID, or by its whole SHA-256. With "-", the command
reads the key itself from standard input. A token with the scope "tenants"
needs the whole SHA-256, which "jetway tenants key list NAME -o json" shows.
So do keys from a database or service, which that list does not have.`,
		Example: "  jetway tenants key revoke 9f86d081884c\n  jetway tenants key revoke - < leaked.txt"}
	c.Args = func(_ *cobra.Command, args []string) error {
		if len(args) != 1 || args[0] != "-" && (len(args[0]) < keyIDMin || len(args[0]) > 64 || strings.Trim(strings.ToLower(args[0]), "0123456789abcdef") != "") {
			return errors.New(`expected the ID of one key (see "jetway tenants key list"), its SHA-256, or - to read the key from standard input`)
		}
		return nil
	}
	cl := clientFlags(c)
	locate := c.PreRunE
	c.PreRunE = nil // the file can be changed without a running Jetway
	c.RunE = func(c *cobra.Command, args []string) error {
		command.SurviveClosedPipes()
		id := strings.ToLower(args[0])
		if id == "-" {
			key, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 64<<10))
			if err == nil {
				key, err = text.Normalize(key) // a byte order mark would make it another key
			}
			if len(strings.Fields(string(key))) != 1 {
				return cmp.Or(err, errors.New("standard input does not have exactly one key"))
			}
			if key = bytes.TrimSpace(key); bytes.HasPrefix(key, []byte(order.TokenPrefix)) {
				return errors.New(`this is a token of the admin API; "jetway tokens revoke NAME" ends it`)
			}
			if own := regexp.MustCompile(`jw_[A-Z2-7]{40}`).Find(key); own != nil && len(own) != len(key) {
				return errors.New("standard input has other characters around the key, such as quotes; expected only the key")
			}
			id = tenant.KeyHash(sha256.Sum256(key)).String()
		}
		hash, isWhole := tenant.ParseKeyHash(id)
		var path string // of the file that has the key
		if t, err := keysFileOf(cl.file); errors.Is(err, errOtherFile) {
			if !isWhole {
				return err
			}
			printTenantWarnings(c.ErrOrStderr(), []string{"the key stays in its file, because " + err.Error()})
		} else if !isWhole && (usesStore(c.Context(), cl.file) || err != nil && cl.address != "") {
			var keys []tenant.Key
			if err = locate(c, args); err == nil {
				keys, err = cl.storedKeys(c.Context())
			}
			if err == nil {
				hash, err = keyWithID(keys, id, "the store, as far as this load balancer has it,")
			}
			if err != nil {
				return err
			}
		} else if err == nil {
			found, err := findKey(t.Directory.KeysFile, id)
			if err == nil {
				hash, path = found, t.Directory.KeysFile
			} else if !isWhole {
				return err
			}
		} else if _, mistake := config.Outline(cl.file); !isWhole && mistake != nil && !errors.Is(mistake, fs.ErrNotExist) {
			return mistake
		} else if !isWhole {
			return errors.New("without a keys file, an ID is not enough; expected the 64 digits of the key's SHA-256, or - to read the key from standard input")
		}
		var v order.RevokedKey
		err := locate(c, args)
		if err == nil {
			_, err = cl.callJSON(c.Context(), http.MethodPost, "/api/v1/api-keys/"+hash.String()+"/revoke", &v)
		}
		if err == nil {
			fmt.Fprintln(c.OutOrStdout(), strings.Join(append([]string{fmt.Sprintf("key %.*s is revoked", keyIDLength, hash)}, v.Notes...), "\n  "))
		}
		if path == "" {
			return err
		}
		var unnoted error
		if err != nil { // Jetway reads both notes at its next start or reload, when it can have another keys file. A repeat would not find the key.
			note := order.Edit{Command: c.CommandPath() + " " + hash.String()[:keyIDLength], Ended: []string{hash.String()}}
			if first, second := order.NoteEdit(path, note), order.NoteEdit(cl.file, note); second != nil {
				unnoted = first
			}
		}
		if failed := editKeysFile(path, false, func(f *tenant.KeysFile) (bool, error) { f.Remove(hash); return true, nil }); failed != nil {
			return errors.Join(err, failed)
		}
		fmt.Fprintf(c.OutOrStdout(), "key %.*s is removed from %s\n", keyIDLength, hash, path)
		if unnoted != nil {
			return fmt.Errorf("an older keys file would bring the key back; run \"jetway tenants key revoke %s\" while Jetway runs: %w", hash, errors.Join(err, unnoted))
		}
		if cfg, _ := config.Outline(cl.file); err != nil && cfg != nil && hasOthers(cfg) {
			return fmt.Errorf("the other load balancers still accept the key; run \"jetway tenants key revoke %s\" on one of them, with all these digits, because the file no longer has the key: %w", hash, err)
		} else if err == nil {
			return nil // the order has ended the key, whatever becomes of the file
		}
		fmt.Fprintf(c.ErrOrStderr(), "no running Jetway was told: %v\nIt ends the key for good at its next start or reload, unless a deployment removes the hidden files beside the keys file; then run \"jetway tenants key revoke %s\" (warning)\n", err, hash)
		return requireReloading(c, cl.file)
	}
	return c
}

// findKey returns the hash that begins with id.
func findKey(path, id string) (hash tenant.KeyHash, err error) {
	f, _, err := readKeysFile(path)
	if err != nil {
		return hash, err
	}
	return keyWithID(f.Keys, id, path)
}

func keyWithID(keys []tenant.Key, id, place string) (hash tenant.KeyHash, err error) {
	found := slices.DeleteFunc(keys, func(k tenant.Key) bool { return !strings.HasPrefix(k.Hash.String(), id) })
	if len(found) == 0 {
		return hash, fmt.Errorf("%s has 0 keys with the ID %s; see \"jetway tenants key list\"; to repeat a revocation, give all 64 digits", place, id)
	} else if len(found) > 1 {
		return hash, fmt.Errorf("%s has %d keys with the ID %s; see \"jetway tenants key list\"", place, len(found), id)
	}
	return found[0].Hash, nil
}

// keysToApply returns the text of a keys file; empty: there is none on this machine.
func keysToApply(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	saved, err := text.ReadSaved(path, admin.TenantsFileSizeMax)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	content, _, wrong := text.Decode(saved)
	if err = cmp.Or(err, wrong); err != nil {
		return "", fmt.Errorf("cannot apply keys file %q: %w; copy it to each load balancer, and apply the configuration from a directory without it", path, err)
	}
	return content, nil
}
