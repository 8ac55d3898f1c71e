package migrate

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCheckStored(t *testing.T) {
	f := func(name, text string, isNewer bool) {
		t.Helper()
		dir := t.TempDir()
		os.Mkdir(filepath.Join(dir, "certificates"), 0o700)
		os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)
		if err := CheckStored(dir); (err != nil) != isNewer {
			t.Errorf("%s with %q: %v", name, text, err)
		}
	}
	f("sessions", "jetway sessions 1\n\x00", false)
	f("sessions", "jetway sessions 999\n\x00", true)
	f("cookie.key", "jetway cookie.key 999\nAAAA\n", true)
	f("members.json", `{"exec a": {}, "version": 999}`, true)
	f("members.json", `{"version": 999`, false) // damaged
	f("certificates/a.test.json", `{"Issued": {"Version": 999, "version": 999}}`, false)
	f("certificates/a.test.json", `{"version":999}`, true)
	f("notes.json", `{"version":999}`, false)
}
