package daemon

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"jetway/app/config"
	"jetway/balancer"
	"jetway/internal/files"
	"jetway/tenant"
)

// This file says how new the content of a file is. Copies and backups change its time.

// fileAge says how new the content of a file is.
type fileAge struct {
	modified time.Time
	at       int64
}

// update returns that in Unix milliseconds. isInUse says that the file with this time has been loaded. One that replaces
// another while Jetway runs is new, whatever its time says. So is one without a real time, as some packages have them.
func (a *fileAge) update(modified time.Time, isInUse bool) int64 {
	switch {
	case !isInUse || a.at != 0 && modified.Equal(a.modified):
	case modified.Before(a.modified) || modified.Year() < 2001:
		a.modified, a.at = modified, time.Now().UnixMilli()
	default:
		a.modified, a.at = modified, min(modified.UnixMilli(), time.Now().UnixMilli())
	}
	return a.at
}

// placesWritten is the file that has orders.Book.Files and FilesAt. A copy of an old configuration must not undo a cutover.
const placesWritten = "places-written"

// noteFiles sets these two for a configuration that has just come into use.
func (k *orderKeeper) noteFiles(cfg *config.Config, tenants *tenant.Resolver) {
	modified, sum := cfg.ModifiedAt, sha256.New()
	if tenants.DirectoryPlaces() || slices.ContainsFunc(cfg.Clusters, func(c balancer.ClusterConfig) bool { return len(c.Plans) > 0 }) {
		fmt.Fprintln(sum, cfg.TenantsFileHash(), cfg.Tenants.DirectoryPlaces)
	} else if info, err := os.Stat(cfg.File); err == nil && info.ModTime().Before(modified) { // a new tenant moves nobody
		modified = info.ModTime()
	}
	for i := range cfg.Clusters {
		c := &cfg.Clusters[i]
		fmt.Fprintln(sum, c.Service, c.Key.Domain, c.Key.SubDomain, c.Hosts, c.TenantRanges.String(), c.Tenants, c.Plans)
	}
	for _, p := range cfg.Tenants.Plans {
		fmt.Fprintln(sum, p.Name, p.Tenants)
	}
	hash, isFirst := fmt.Sprintf("%.8x", sum.Sum(nil)), k.filesAge.at == 0
	if k.filesAge.update(modified, true); isFirst && cfg.IsSaved() {
		k.filesAge.at = cmp.Or(savedAge(cfg.StateDir, placesWritten, hash), k.filesAge.at)
	}
	k.book.Files.Store(&hash)
	k.book.FilesAt.Store(k.filesAge.at)
}

func (k *orderKeeper) saveFilesAge(stateDir string) error {
	if hash := k.book.Files.Load(); hash != nil {
		return saveAge(stateDir, placesWritten, *hash, k.book.FilesAt.Load())
	}
	return nil
}

func saveAge(stateDir, name, hash string, at int64) error {
	return files.ReplaceText(filepath.Join(stateDir, name), 0o600, time.Time{}, fmt.Sprintf("%q %d\n", hash, at))
}

// savedAge returns 0 if the last process has had other content.
func savedAge(stateDir, name, hash string) (at int64) {
	if stateDir == "" {
		return 0
	}
	var saved string
	text, _ := files.ReadMax(filepath.Join(stateDir, name), 1024) // without it, the time of the file counts
	if _, err := fmt.Sscanf(string(text), "%q %d\n", &saved, &at); err != nil || saved != hash {
		return 0
	}
	return at
}
