package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestManPages: each command has a page, with all of its help.
func TestManPages(t *testing.T) {
	harness.Thorough(t)
	dir := t.TempDir()
	var out bytes.Buffer
	if code := execute([]string{"man", dir}, &out, &out); code != 0 {
		t.Fatalf("= %d %s", code, &out)
	}
	page, err := os.ReadFile(filepath.Join(dir, "jetway-keygen-gossip.1"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{".TH \"JETWAY-KEYGEN-GOSSIP\" 1 ", "\njetway-keygen-gossip \\- Make a key", "\n.SH \"Examples\"\n", ".TP\n\\&\\-\\-out file\n"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
}
