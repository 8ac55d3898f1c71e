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

// placesWritten is the file that has the fileAge of what places tenants, so that a backup without times undoes no cutover. Its own
// time is that of the fileAge. While it has this, a file with another time is one that an operator has written.
const placesWritten = "places-written"

// noteFiles sets orders.Book.Files and FilesAt for a configuration that has just come into use.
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
		k.filesAge.at = cmp.Or(savedPlacesAge(cfg.StateDir, hash, modified), k.filesAge.at)
	}
	k.filesModified.Store(modified.UnixMilli())
	k.book.Files.Store(&hash)
	k.book.FilesAt.Store(k.filesAge.at)
}

const placesWrittenFormat = "%q %d %d\n"

func (k *orderKeeper) saveFilesAge(stateDir string) error {
	hash, at := k.book.Files.Load(), k.book.FilesAt.Load()
	if hash == nil {
		return nil
	}
	return files.ReplaceText(filepath.Join(stateDir, placesWritten), 0o600, time.UnixMilli(at), fmt.Sprintf(placesWrittenFormat, *hash, at, k.filesModified.Load()))
}

// savedPlacesAge returns 0 unless the files are those of the last process, or were copied together with its folder.
func savedPlacesAge(stateDir, hash string, modified time.Time) (at int64) {
	path := filepath.Join(stateDir, placesWritten)
	info, err := os.Stat(path)
	if err != nil || stateDir == "" {
		return 0
	}
	var hashThen string
	var modifiedThen int64
	text, _ := files.ReadMax(path, 1024) // without it, the time of the file counts
	_, err = fmt.Sscanf(string(text), placesWrittenFormat, &hashThen, &at, &modifiedThen)
	if isCopy := info.ModTime().Unix() != at/1000; err != nil || hashThen != hash || !isCopy && modified.UnixMilli() != modifiedThen {
		return 0
	}
	return at
}
