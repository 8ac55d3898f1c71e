package migrate

import (
	"fmt"
	"path/filepath"
	"time"

	"jetway/internal/files"
	"jetway/internal/store"
)

// exported is the content of exportedFile. It names the records that the old files have had. What these say of one now is
// newer than the store. For any other record they can be older: they may be from a backup, or a process has saved it and then
// could not raise the mark.
type exported struct {
	Records map[string]bool `json:"records"` // by versionOf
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
