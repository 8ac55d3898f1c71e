package test

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestOnlyMigrateKnowsOldFormats: no other source names a release before 0.4.0, or a file that only these have written. Only
// the start of a load balancer and the commands call that package.
func TestOnlyMigrateKnowsOldFormats(t *testing.T) {
	harness.Thorough(t)
	old := regexp.MustCompile(`[^\d.]0\.[123]\.0\b|32fab92|\b(orders|moves|releases|maintenance|overrides|revoked-keys)\.json|` +
		`tenants\.db|the_account|"\.spent"|jetway spent 1|store/exported`)
	source := regexp.MustCompile(`^(app|balancer|discovery|internal|proxy|tenant)/.*\.go$`)
	caller := regexp.MustCompile(`^app/(daemon|cli)/`)
	root := os.DirFS("..")
	err := fs.WalkDir(root, ".", func(file string, _ fs.DirEntry, err error) error {
		if err != nil || !source.MatchString(file) || strings.HasSuffix(file, "_test.go") || strings.HasPrefix(file, "app/migrate/") {
			return err
		}
		text, err := fs.ReadFile(root, file)
		if found := old.Find(text); found != nil {
			t.Errorf("%s has %q; read old formats in app/migrate", file, found)
		}
		if strings.Contains(string(text), `"jetway/app/migrate"`) && !caller.MatchString(file) {
			t.Errorf("%s imports app/migrate; expected only app/daemon and app/cli", file)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
