package migrate

import (
	"cmp"
	"fmt"
	"path/filepath"
	"time"

	"jetway/internal/files"
	"jetway/internal/store"
	"jetway/tenant/orders"
)

// endsKeptFor is how long release 0.3.0 keeps a record without effect.
const endsKeptFor = 30 * 24 * time.Hour

// exported is the content of exportedFile. It names the records that the old files have had. What these say of one now is
// newer than the store. For any other record they can be older: they may be from a backup, or from before the
// migration.
type exported struct {
	Records map[string]bool `json:"records"` // by versionOf
	// Tenants has the orders that were in effect when release 0.4.0 wrote the old files, and At its time.
	Tenants []*orders.Record `json:"tenants,omitempty"`
	At      time.Time        `json:"at,omitzero"`
}

// forgottenEnds returns the ends of those orders for tenants that the file no longer has. The earlier release drops
// a record some time after its last effect. Until then, a file that lacks one is from a backup, or replaces a damaged one.
func (x *exported) forgottenEnds(file []*orders.Record) (ends []*orders.Record) {
	if time.Since(x.At) < endsKeptFor {
		return nil
	}
	now := map[string]*orders.Record{}
	for _, r := range file {
		if r != nil {
			now[r.Tenant] = r
		}
	}
	for _, r := range x.Tenants {
		ends = append(ends, r.EndsExcept(cmp.Or(now[r.Tenant], &orders.Record{})))
	}
	return ends
}

func versionOf(t *store.Table, r store.Record) string {
	return fmt.Sprintf("%s %q %d.%d", t.Name, r.Key, r.Number, r.Step)
}

func (x *exported) add(t *store.Table, r store.Record) {
	if x.Records == nil {
		x.Records = map[string]bool{}
	}
	x.Records[versionOf(t, r)] = true
}

func (x *exported) has(t *store.Table, r store.Record) bool { return x.Records[versionOf(t, r)] }

func (x *exported) write(dir string) error {
	return files.ReplaceText(filepath.Join(dir, exportedFile), 0o600, time.Time{}, toJSON(x))
}
