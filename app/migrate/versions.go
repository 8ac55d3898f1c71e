package migrate

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// storedVersions returns the newest version of each file in the folder for state that this release can
// read. A file without a mark has version 1. The mark is a field "version" at the top of a JSON object,
// or else a first line such as "jetway sessions 1".
//
// To change a format, raise its number here, write the mark, and keep reading all earlier versions.
func storedVersions() map[string]int {
	return map[string]int{
		"migrated":            1,
		"node":                1,
		"sessions":            1,
		"cookie.key":          1,
		"gossip.keys":         1,
		"gossip.nodes":        1,
		"last-ids":            1,
		"last-keys":           1,
		"last-pub-*":          1,
		"last-start":          1,
		"last-variables":      1,
		"places-written":      1,
		"tenants-written":     1,
		"autoscale.json":      1,
		"processes.json":      1,
		"moves.json":          2,
		"members.json":        1,
		"routes.json":         1,
		"releases.json":       1,
		"sizes.json":          1,
		"maintenance.json":    1,
		"issuer-keys.json":    1,
		"revoked-keys.json":   1,
		"orders.json":         2,
		"left-keys.json":      1,
		"store/files":         1,
		"store/original":      1,
		"store/*.records":     1,
		"overrides.json":      1,
		"certificates/*.json": 1,
		"usage/*.open":        1,
		"usage/*.owners":      1,
		"usage/*.closing":     1,
		"usage/peers/*.spent": 1,
	}
}

// markedSizeMax is how much of a JSON file is searched for its mark.
const markedSizeMax = 64 << 20

// CheckStored returns an error if a later release has written a file of the folder for state. Call it
// before anything is written there.
func CheckStored(dir string) error {
	if dir == "" {
		return nil
	}
	firstLine := regexp.MustCompile(`^jetway [a-z.-]+ (\d{1,9})\n`)
	for pattern, newest := range storedVersions() {
		folder := filepath.Join(dir, filepath.Dir(pattern))
		list, _ := os.ReadDir(folder) // the readers of the files report errors
		for _, file := range list {
			if ok, _ := filepath.Match(filepath.Base(pattern), file.Name()); !ok {
				continue
			}
			path := filepath.Join(folder, file.Name())
			if v := markOf(path, firstLine); v > newest {
				return fmt.Errorf("cannot use %q: a newer Jetway has written it in version %d, and this one reads up to version %d; "+
					"the file is unchanged; start the newer Jetway, or move the file away to start without it", path, v, newest)
			}
		}
	}
	return nil
}

// markOf returns the number in the mark of a file; 0: it has none.
func markOf(path string, firstLine *regexp.Regexp) (version int) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return 0
	}
	f, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer f.Close()
	size := int64(64)
	if strings.HasSuffix(path, ".json") {
		size = markedSizeMax
	}
	text, _ := io.ReadAll(io.LimitReader(f, size))
	var top map[string]json.RawMessage
	if m := firstLine.FindSubmatch(text); m != nil {
		version, _ = strconv.Atoi(string(m[1]))
	} else if bytes.Contains(text, []byte(`"version"`)) && json.Unmarshal(text, &top) == nil {
		version, _ = strconv.Atoi(string(top["version"]))
	}
	return version
}
