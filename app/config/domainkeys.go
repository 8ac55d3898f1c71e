package config

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"jetway/balancer"
	"jetway/discovery/announce"
	"jetway/internal/files"
)

// The extensions of the files that "jetway keygen domain" writes.
const (
	PrivateKeyExtension = ".key"
	PublicKeyExtension  = ".pub"
)

// DomainKeyName returns the name of the key files of a cluster without the
// extension, or those of a whole domain if the sub-domain is empty.
func DomainKeyName(c balancer.ClusterID) string {
	if c.SubDomain == "" {
		return c.Domain
	}
	return c.Domain + "@" + c.SubDomain // neither of them can contain this character
}

// FindDomainKey returns the key file of a cluster in a directory: its own, or
// that of its domain; empty: there is none. A file that cannot be read counts, and so does a
// link to none, because without it unsigned members would be accepted.
func FindDomainKey(dir string, c balancer.ClusterID, extension string) string {
	for _, path := range DomainKeyFiles(dir, c, extension) {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENAMETOOLONG) {
			return path
		}
	}
	return ""
}

// DomainKeyFiles returns the files that FindDomainKey looks for.
func DomainKeyFiles(dir string, c balancer.ClusterID, extension string) []string {
	return []string{filepath.Join(dir, DomainKeyName(c)+extension), filepath.Join(dir, DomainKeyName(balancer.ClusterID{Domain: c.Domain})+extension)}
}

// Outline decodes a configuration file, but not the files that it names, for
// commands that make some of them. The file may have other mistakes.
func Outline(path string) (*Config, error) {
	data, err := readFileMax(path, yamlSizeMax)
	if err != nil {
		return nil, fmt.Errorf("cannot read configuration %q: %w", path, err)
	}
	c, d := decodeFile(path, data, variablesOf(path))
	if c == nil {
		return nil, d.problems.sortAndCompact()
	}
	return c, nil
}

// findDomainKey returns the public key file of a cluster beside the
// configuration file; empty: there is none.
func (d *decoder) findDomainKey(at *clusterAt) string {
	if d.lookupEnv == nil { // the configuration is not of this host
		return ""
	}
	path, candidates := FindDomainKey(d.dir, at.Key, PublicKeyExtension), DomainKeyFiles(d.dir, at.Key, PublicKeyExtension)
	for _, original := range candidates {
		if original == path || d.savedIn == "" {
			break
		}
		saved := savedDomainKey(d.savedIn, at.Key, original)
		if _, err := os.Stat(saved); err == nil {
			d.filesAwaited = append(d.filesAwaited, candidates...)
			return saved
		}
	}
	if path != "" {
		d.filesToCheck = append(d.filesToCheck, fileCheck{at.at, path, fileChecks()["domain keys"], false})
	}
	return path
}

// HasSubDomainKey reports whether the public keys of a cluster are those that are named after its sub-domain.
func (c *Config) HasSubDomainKey(cluster balancer.ClusterID) bool {
	path, own := c.SignatureKeyFiles[cluster], DomainKeyName(cluster)+PublicKeyExtension
	return filepath.Base(path) == own || path == savedDomainKey(c.StateDir, cluster, own)
}

const savedKeyPrefix = "last-pub-"

// savedDomainKey returns the name of the copy of a cluster's public keys. It counts only if the original has gone,
// because the saved text of the configuration does not say that there was one.
func savedDomainKey(stateDir string, c balancer.ClusterID, original string) string {
	return filepath.Join(stateDir, fmt.Sprintf("%s%.8x", savedKeyPrefix, sha256.Sum256([]byte(DomainKeyName(c)+"/"+filepath.Base(original)))))
}

// saveDomainKeys copies the public keys of the signed clusters, and removes the copies of others.
func (c *Config) saveDomainKeys() error {
	wanted := map[string]bool{}
	for cluster, path := range c.SignatureKeyFiles {
		saved := path
		if !strings.HasPrefix(filepath.Base(path), savedKeyPrefix) {
			saved = savedDomainKey(c.StateDir, cluster, path)
		}
		wanted[saved] = true
		keys, err := readSmallFile(path)
		if before, _ := readSmallFile(saved); err != nil || bytes.Equal(keys, before) {
			continue
		}
		if _, err := announce.ParseDomainPublicKeys(keys); err != nil { // it has changed since it was loaded
			continue
		}
		if err := files.ReplaceText(saved, 0o600, time.Time{}, string(keys)); err != nil {
			return err
		}
	}
	entries, _ := os.ReadDir(c.StateDir) // the next save tries again
	for _, e := range entries {
		if path := filepath.Join(c.StateDir, e.Name()); strings.HasPrefix(e.Name(), savedKeyPrefix) && !wanted[path] {
			os.Remove(path)
		}
	}
	return nil
}

// warnUnsignedMembers warns about every cluster that a member of another domain could get
// into.
func (d *decoder) warnUnsignedMembers(c *Config, clusters []clusterAt) {
	if c.Gossip == nil || isLoopback(c.Gossip.Bind) {
		return
	}
	for _, cl := range clusters {
		management := cl.Key.SubDomain == managementSubDomain
		if c.SignatureKeyFiles[cl.Key] != "" {
			continue
		}
		of := cl.Key.Domain
		if management {
			of = cl.Key.String()
		}
		d.warn(cl.at, fmt.Sprintf("%s accepts unsigned members, so every host with the gossip key can get its requests", cl.Key),
			fmt.Sprintf(`signed members: run "jetway keygen domain %s", copy the new .key file to the members, then run "jetway reload"`, of))
	}
}

// managementSubDomain is the usual name of the sub-domain with the management
// consoles.
const managementSubDomain = "mgt"
