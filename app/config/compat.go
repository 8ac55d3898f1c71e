package config

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/internal/compat"
	"jetway/internal/problem"
	"jetway/tenant/directory"
)

// withOldDefaults gives the keys the defaults of the release that the file names.
func (d *decoder) withOldDefaults(keys *key) *key {
	if at := valueOf(valueOf(d.root, "loadbalancer"), "compatibility"); at != nil {
		text, _, _ := expandVariables(at.Value, d.lookupEnv) // the decoder reports mistakes
		d.release, _ = compat.ParseRelease(text)
		for path, value := range d.release.Defaults() {
			k := keys.child(path)
			k.tag = reflect.StructTag(fmt.Sprintf("default:%q ", value)) + k.tag
		}
	}
	return keys
}

// withHint ends a warning about something that only the first release had, unless the file has followed that hint.
func (d *decoder) withHint(warning string) string {
	if d.release == compat.First {
		return warning
	}
	return warning + "; " + compat.Hint
}

// renameOldKeys gives the old keys of the section n their names of today, and warns about them.
func (d *decoder) renameOldKeys(s *key, n *yaml.Node) {
	for name, value := range entries(n) {
		if s.name == "directory" && name.Value == "embedded" && valueOf(n, "file") == nil {
			d.embedded = value
			remove(n, name.Value)
			add(n, "file", textNode(compat.TenantsDB+compat.MigratedSuffix)) // checkCompatibility sets the path
			return
		}
		today := compat.Key(s.name, name.Value)
		if today == "" {
			continue
		}
		if valueOf(n, today) != nil {
			d.problem(name, fmt.Sprintf("key %s is the old name of %s, which is also given", quote(name.Value), quote(today)), "only "+quote(today))
			remove(n, name.Value)
			return
		}
		d.warn(name, d.withHint(fmt.Sprintf("key %s is an old name", quote(name.Value))), quote(today))
		name.Value = today
	}
}

// checkCompatibility completes what depends on loadbalancer.compatibility and on old keys. Call it
// before the default of state_dir is set.
func (d *decoder) checkCompatibility(c *Config) {
	d.checkRelease(&c.Compatibility)
	r := c.Compatibility
	c.Proxy.Compatibility, c.Proxy.AccessLog.Compatibility, c.Admin.Compatibility = r, r, r
	if c.Gossip != nil {
		c.Gossip.Compatibility = r
	}
	if s := c.Standby; s != nil && s.TrackFile == "" {
		old := filepath.Join(cmp.Or(c.StateDir, "/run/jetway"), c.Name+".track")
		if r == compat.First {
			s.TrackFile = old
		} else if _, err := os.Stat(old); err == nil && d.lookupEnv != nil {
			d.warn(d.at(&c.Standby), d.withHint(fmt.Sprintf("Jetway no longer writes the track file %q of release %s", old, compat.First)),
				`that key, or a new configuration from "jetway keepalived"; then remove the file`)
		}
	}
	if d.embedded != nil {
		d.useEmbedded(&c.Tenants.Directory, cmp.Or(c.StateDir, defaultStateDir(d.lookupEnv, c.Name)))
	}
}

// checkRelease gives all releases with the same defaults one value, so that a change between them needs no restart.
func (d *decoder) checkRelease(r *compat.Release) {
	if at := d.at(r); at != nil && *r != compat.First && *r != compat.Current {
		d.warn(at, fmt.Sprintf(`"compatibility" has no effect, because release %s has the defaults of today; CHANGELOG.md lists what else has changed`, *r),
			fmt.Sprintf("%s, or the file without this key", compat.First))
	}
	*r = r.InEffect()
}

// useEmbedded replaces the section tenants.directory.embedded by the tenants file to which its database is migrated.
func (d *decoder) useEmbedded(t *directory.Config, stateDir string) {
	var section struct {
		File string `key:"file"`
	}
	keys := keysOf(reflect.TypeOf(section))
	keys.name = "embedded"
	d.decode(d.embedded, `the section "embedded"`, keys, &section)
	db := cmp.Or(section.File, compat.TenantsDB)
	if !filepath.IsAbs(db) {
		db = filepath.Join(stateDir, db)
	}
	for i := range d.filesToCheck {
		if f := &d.filesToCheck[i]; f.path == t.TenantsFile {
			f.at, f.path = d.embedded, db+compat.MigratedSuffix
		}
	}
	t.TenantsFile = db + compat.MigratedSuffix
	if d.at(&t.MaxShrink) == nil {
		t.MaxShrink = 1 // an operator could remove any number of tenants
	}
	d.warn(d.embedded, d.withHint(fmt.Sprintf("the embedded directory is now a tenants file; Jetway migrates %q once and leaves it as it is", db)), "file: "+t.TenantsFile)
}

// warnOldTenants warns about tenants of the embedded directory that are not in use.
func (d *decoder) warnOldTenants(c *Config) {
	if file := c.Tenants.Directory.TenantsFile; strings.HasSuffix(file, compat.MigratedSuffix) {
		if err := compat.CheckMigration(file); err != nil {
			d.warn(d.at(&c.Tenants.Directory), err.Error(), fmt.Sprintf("the same changes in %q; remove that file to migrate again", file))
		}
	}
}

// checkSQLite checks a directory with the driver sqlite.
func (d *decoder) checkSQLite(s *directory.SQL) {
	if s.DSN != "" && !strings.HasPrefix(s.DSN, "file:") && !filepath.IsAbs(s.DSN) {
		s.DSN = filepath.Join(d.dir, s.DSN)
	}
	if err := s.CheckSQLite(); err != nil {
		e := problem.Of(err)
		d.problem(cmp.Or(d.at(&s.HostsQuery), d.at(&s.Query)), e.What, e.Want)
	} else if at := d.at(&s.DSN); at != nil && d.lookupEnv != nil {
		d.trySQLite(at, s)
	}
}

// trySQLite only warns, because the file can come later.
func (d *decoder) trySQLite(at *yaml.Node, s *directory.SQL) {
	if err := s.TrySQLite(); err != nil {
		d.warn(at, "tenants get 503 while the SQLite file cannot be used: "+err.Error(), "a database with the table UM_TENANT")
	}
}

// ignoresDomainKey reports whether a key file beside the configuration does not count, because the release
// did not look for one.
func (d *decoder) ignoresDomainKey(c *Config, cl *clusterAt) bool {
	if c.Compatibility != compat.First {
		return false
	}
	if path := FindDomainKey(d.dir, cl.Key, PublicKeyExtension); d.lookupEnv != nil && path != "" {
		d.warn(cl.at, fmt.Sprintf("%s accepts unsigned members, because loadbalancer.compatibility ignores %q", cl.Key, path), "require_signature.public_key_file")
	}
	return true
}
