package release

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"jetway/test/promised"
)

// TestPromisedFile: version 1 of the file opens in every later build.
func TestPromisedFile(t *testing.T) {
	promised.Names(t, "releases.json", promised.Fields("", reflect.TypeFor[stored]()))
	for text, want := range map[string]string{
		`{"version":1,"releases":[{"service":"shop","name":"green-1","from":"blue","to":"green","state":"running","number":1,"revision":2,"changed":"2026-01-01T00:00:00Z",
"stages":[{"percent":1,"tenants":["acme"],"since":"2026-01-01T00:00:00Z","stay_until":"2026-01-02T00:00:00Z"}],"steps":[1,100],"every_seconds":600,"stay_seconds":86400}]}`: "green",
		`{"version":1,"releases":[{"service":"shop","state":"finished"}]}`: "blue",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := newKeeper(t, "a", dir).domainOfAcme(); got != want {
			t.Errorf("%s with %s", got, text)
		}
	}
}
