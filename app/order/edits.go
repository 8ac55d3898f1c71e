package order

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"jetway/internal/files"
	"jetway/tenant"
)

// Commands such as "jetway tenants add" edit files of one machine, also while Jetway does not run. They note this beside the
// tenants file, so that "jetway apply" does not drop their change silently, and so that a removed tenant is known to be gone.

// Edit is what one command has changed.
type Edit struct {
	Command string      `json:"command"`
	Tenants []string    `json:"tenants,omitempty"`
	Removed []tenant.ID `json:"removed,omitempty"`
	Key     string      `json:"key,omitempty"`   // the hash of a new API key
	Ended   []string    `json:"ended,omitempty"` // the hashes of keys that are revoked, or of removed tenants
	// The tenant of Key, as the tenants file had it.
	Owner string     `json:"owner,omitempty"`
	Who   tenant.Who `json:"who,omitzero"`
	// The command notes Ended before it changes a file, because the keys are unknown to its repeat. The change need not have followed.
	IsBegun bool `json:"begun,omitempty"`
}

// EditsFile returns the file for the edits of a file. It has one line for each, and "jetway apply" empties it.
func EditsFile(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".edits")
}

// NoteEdit adds an edit of the file at path.
func NoteEdit(path string, e Edit) error {
	f, err := os.OpenFile(EditsFile(path), os.O_CREATE|os.O_APPEND|os.O_WRONLY|syscall.O_NOFOLLOW, 0o640)
	if err != nil {
		return err
	}
	defer f.Close()
	files.OpenToReadersOf(f, path)
	if _, err := f.WriteString("\n" + encode(e)); err != nil { // the line before can be cut
		return err
	}
	return f.Sync()
}

// Edits is the content of an EditsFile.
type Edits string

// ReadEdits returns the edits of the file at path. Usually there are none.
func ReadEdits(path string) (Edits, error) {
	if path == "" {
		return "", nil
	}
	text, err := files.ReadMax(EditsFile(path), 1<<30)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENAMETOOLONG) {
		return "", fmt.Errorf("cannot read which tenants and keys commands have changed: %w; let Jetway read the file", err)
	}
	return Edits(text), nil
}

// List returns the edits, the oldest first.
func (e Edits) List() []Edit {
	return slices.DeleteFunc(e.WithBegun(), func(edit Edit) bool { return edit.IsBegun })
}

// WithBegun is List with the edits that are only begun.
func (e Edits) WithBegun() (list []Edit) {
	for line := range strings.Lines(string(e)) {
		var edit Edit
		if json.Unmarshal([]byte(line), &edit) == nil {
			list = append(list, edit)
		}
	}
	return list
}

// droppedMax is how many dropped changes are named.
const droppedMax = 20

// Dropped describes the edits whose result is in the current file, and would be lost with the next one. differs says this for a
// tenant's name or for the hash of a key, which an edit has changed. isLast is false if a later edit has changed that too.
func (e Edits) Dropped(differs func(edit Edit, nameOrHash string, isLast bool) bool) (list []string) {
	last := map[string]int{}
	edits := e.List()
	for i, edit := range edits {
		for _, name := range append(edit.Tenants, edit.Key) {
			last[name] = i
		}
	}
	for i, edit := range edits {
		for _, name := range append(edit.Tenants, edit.Key) {
			if name != "" && differs(edit, name, last[name] == i) {
				list = append(list, edit.Command)
				break
			}
		}
	}
	if n := len(list); n > droppedMax {
		list = append(list[:droppedMax], fmt.Sprintf("and %d more", n-droppedMax))
	}
	return list
}
