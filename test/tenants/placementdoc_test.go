package tenants

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestDocumentedPlacement asks where the tenants of the example in docs/placement.md go.
func TestDocumentedPlacement(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	page, err := os.ReadFile("../../docs/placement.md")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, kind := range map[string]string{"loadbalancer.conf": "yaml", "tenants.csv": "csv"} {
		if err := os.WriteFile(filepath.Join(dir, name), regexp.MustCompile("(?s)```" + kind + "\n(.*?)```").FindSubmatch(page)[1], 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for command, want := range map[string]string{
		"check -W": "is valid",
		"explain --offline GET http://acme.app.example.com/":  "premium, which lists the tenant",
		"explain --offline GET http://bolt.app.example.com/":  "cell2, which the directory names",
		"explain --offline GET http://core.app.example.com/":  "premium, which lists its plan",
		"explain --offline POST http://core.app.example.com/": "tenant_read_only",
		"explain --offline GET http://zed.app.example.com/":   "Please pay your invoice.",
	} {
		cmd := exec.Command(harness.Binary(t), strings.Fields(command)...)
		cmd.Dir = dir
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("jetway %s does not say %q:\n%s", command, want, out)
		}
	}
}
