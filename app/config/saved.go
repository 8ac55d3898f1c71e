package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"jetway/internal/files"
	"jetway/internal/text"
	"jetway/tenant"
)

// savedConfig is the name of the copy in the folder for state.
const savedConfig = "last.conf"

// savedTenants returns the name of the copy of a tenants file. Its extension says
// which format it has.
func savedTenants(stateDir, file string) string {
	return filepath.Join(stateDir, "last-tenants"+filepath.Ext(file))
}

// editedPrefix begins the name of the copy that a command makes of a tenants file while Jetway is down.
const editedPrefix = "edited-"

// editedTenants returns the name of that copy. It has the hash of savedTenants, and so counts only until a process replaces that.
func editedTenants(stateDir, file string) string {
	return filepath.Join(stateDir, fmt.Sprintf("%s%.16s%s", editedPrefix, fingerprintFile(savedTenants(stateDir, file)).hash, filepath.Ext(file)))
}

// newestTenants returns the copy of a tenants file to which a start falls back.
func newestTenants(stateDir, file string) string {
	edited := editedTenants(stateDir, file)
	if _, err := os.Stat(edited); err != nil {
		return savedTenants(stateDir, file)
	}
	return edited
}

// SaveEditedTenants makes the tenants file, as ReadTenantList has read it, that of LoadSaved. SavedTenants stays what the last process has served.
func (c *Config) SaveEditedTenants() error {
	text := c.tenantsText.Load()
	if text == nil { // it has no folder for state
		return nil
	}
	return files.ReplaceText(editedTenants(c.StateDir, c.Tenants.Directory.TenantsFile), 0o600, time.Time{}, *text)
}

func (c *Config) removeEditedTenants() {
	entries, _ := os.ReadDir(c.StateDir) // the next save tries again
	for _, e := range entries {
		if path := filepath.Join(c.StateDir, e.Name()); strings.HasPrefix(e.Name(), editedPrefix) && path != c.tenantsFile {
			os.Remove(path)
		}
	}
}

// SaveCopy copies the configuration file and the tenants file, as they were when they
// were loaded, to the folder for state. Of certificates and keys, it copies only the public keys of domains.
func (c *Config) SaveCopy() error {
	saved := filepath.Join(c.StateDir, savedConfig)
	if err := errors.Join(c.saveVariables(), c.saveTenants(), c.saveDomainKeys()); err != nil {
		return err
	}
	c.removeEditedTenants()
	if _, err := os.Stat(saved); err != nil && !c.hasTenantsCopy() { // since RemoveSaved, that copy can be of any age
		return fmt.Errorf("cannot copy %q: %w", c.Tenants.Directory.TenantsFile, errOriginalChanged)
	}
	return writeCopy(saved, bytes.NewReader(c.text), c.ModifiedAt, "")
}

// HasCopy reports whether the folder for state has all that SaveCopy writes.
func (c *Config) HasCopy() bool { return c.IsSaved() && c.hasTenantsCopy() }

func (c *Config) hasTenantsCopy() bool {
	hash := c.TenantsFileHash()
	return hash == "" || fingerprintFile(savedTenants(c.StateDir, c.Tenants.Directory.TenantsFile)).hash == hash
}

func (c *Config) saveTenants() error {
	path := c.Tenants.Directory.TenantsFile
	if kept := c.tenantsText; kept != nil && kept.Load() != nil {
		err := files.ReplaceText(savedTenants(c.StateDir, path), 0o600, c.ModifiedAt, *kept.Load())
		if err == nil {
			kept.Store(nil)
		}
		return err
	}
	if path == "" || CheckRegular(path) != nil {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil // as if it were missing: the previous copy stays
	}
	defer f.Close()
	return writeCopy(savedTenants(c.StateDir, path), f, c.ModifiedAt, c.fileFingerprints[path].hash)
}

// SavedTenants returns the copy of the tenants file in a folder for state, and when its original was written; nil: there is none.
func (c *Config) SavedTenants(stateDir string) (*tenant.List, time.Time) {
	path := savedTenants(stateDir, c.Tenants.Directory.TenantsFile)
	info, err := os.Stat(path)
	if err != nil || stateDir == "" {
		return nil, time.Time{}
	}
	f, err := c.Tenants.LoadFile(path, new(tenant.PlanNumbers))
	if err != nil {
		return nil, time.Time{}
	}
	f.List.SetWrittenAt(info.ModTime().UnixMilli())
	return f.List, info.ModTime()
}

// savedIDs is the file in the folder for state that has the tenant.UsedIDs. Like the orders and bills there, they
// count for a tenants file with any path.
const savedIDs = "last-ids"

// UsedIDs returns what SaveUsedIDs has saved. With an error, the result is empty.
func (c *Config) UsedIDs() (tenant.UsedIDs, error) {
	if c.StateDir == "" {
		return tenant.UsedIDs{}, nil
	}
	saved, err := files.ReadMax(filepath.Join(c.StateDir, savedIDs), yamlSizeMax)
	if errors.Is(err, os.ErrNotExist) { // only the tenants file counts
		err = nil
	}
	return tenant.ParseUsedIDs(string(saved)), err
}

// SavedIDs returns the IDs that each name has in the copies of tenants files, in any format, and in UsedIDs.
func (c *Config) SavedIDs() map[string][]tenant.ID {
	ids := map[string][]tenant.ID{}
	used, _ := c.UsedIDs() // the copies have most of them too
	for id, name := range used {
		ids[name] = append(ids[name], id)
	}
	all, _ := os.ReadDir(c.StateDir) // without them, there are none
	for _, e := range all {
		path := filepath.Join(c.StateDir, e.Name())
		if path != savedTenants(c.StateDir, path) {
			continue
		}
		f, err := c.Tenants.LoadFile(path, new(tenant.PlanNumbers))
		for i := 0; err == nil && i < len(f.Entries); i++ {
			if name, id := strings.ToLower(f.Entries[i].Name), f.Entries[i].ID; id > 0 {
				ids[name] = append(ids[name], id)
			}
		}
	}
	return ids
}

// SaveUsedIDs adds the IDs of the tenants file, whose list can be nil, to those in the folder for state.
func (c *Config) SaveUsedIDs(list *tenant.List) error {
	if list == nil {
		return nil
	}
	used, _ := c.UsedIDs() // a file that stays unreadable must not keep new IDs from being saved
	before := maps.Clone(used)
	if used.Add(list); maps.Equal(before, used) {
		return nil
	}
	return files.ReplaceText(filepath.Join(c.StateDir, savedIDs), 0o600, time.Time{}, used.String())
}

// TenantsFileHash returns that of the tenants file, as it was loaded; empty: there is none.
func (c *Config) TenantsFileHash() string {
	return c.fileFingerprints[c.Tenants.Directory.TenantsFile].hash
}

// TenantsSource returns the file that has the tenants of c: the one that it names, or a copy or draft.
func (c *Config) TenantsSource() string { return c.tenantsFile }

// IsSaved reports whether the copy in the folder for state has the text of this configuration.
func (c *Config) IsSaved() bool {
	saved, err := readFileMax(filepath.Join(c.StateDir, savedConfig), yamlSizeMax)
	return err == nil && bytes.Equal(saved, c.text)
}

// RemoveSaved removes the copy of the configuration file.
func RemoveSaved(stateDir string) { os.Remove(filepath.Join(stateDir, savedConfig)) }

// errOriginalChanged says that a file has changed since it was loaded.
var errOriginalChanged = errors.New("the file has changed")

// writeCopy replaces a file at once. If the text does not have the given hash, the
// original has changed since it was loaded, and writeCopy keeps the previous copy.
func writeCopy(path string, text io.Reader, modified time.Time, sum string) error {
	err := files.Replace(path, 0o600, modified, func(f *os.File) error {
		if _, err := io.Copy(f, text); err != nil {
			return err
		}
		if sum != "" && fingerprintFile(f.Name()).hash != sum {
			return errOriginalChanged
		}
		return nil
	})
	if errors.Is(err, errOriginalChanged) {
		return nil
	}
	return err
}

// LoadSaved loads the copies in a folder for state as if they were the file path
// and its tenants file.
func LoadSaved(stateDir, path string) (*Config, error) {
	saved := filepath.Join(stateDir, savedConfig)
	info, err := os.Stat(saved)
	if err != nil {
		return nil, err
	}
	data, err := readFileMax(saved, yamlSizeMax)
	if err != nil {
		return nil, err
	}
	return load(path, data, info.ModTime(), stateDir)
}

// StateDir returns the folder for state of a configuration file that can be
// invalid or unreadable. If the YAML is damaged, it uses the lines before the damage.
func StateDir(path string) string {
	data, _ := readFileMax(path, yamlSizeMax)
	if c, _ := decodeFile(path, data, variablesOf(path)); c != nil { // the beginning of JSON cannot be read alone
		return c.StateDir
	}
	data, _ = text.Normalize(data[:min(len(data), 64<<10)]) // the name of the load balancer is at the beginning
	for {
		c, d := decodeFile(path, data, variablesOf(path))
		if c != nil {
			return c.StateDir
		}
		lines := bytes.Split(data, []byte("\n"))
		data = bytes.Join(lines[:max(0, min(d.problems[0].Line, len(lines))-1)], []byte("\n"))
		if len(data) == 0 {
			data = []byte("loadbalancer: {}") // only defaults
		}
	}
}

// HasFileChanged reports whether the file now has another text or other values for its variables, or cannot be read.
func (c *Config) HasFileChanged() bool {
	lookup := variablesOf(c.File)
	for _, name := range c.environment.notOfProcess() {
		was, _ := c.environment.lookup(name)
		if is, _ := lookup(name); is != was {
			return true
		}
	}
	now, err := readFileMax(c.File, yamlSizeMax)
	return err != nil || !bytes.Equal(now, c.text)
}
