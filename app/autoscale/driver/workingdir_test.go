package driver

import (
	"os"
	"path/filepath"
	"testing"
)

// TestWorkingDir: a relative program that is not beside the configuration is still found in Jetway's directory.
func TestWorkingDir(t *testing.T) {
	configDir := t.TempDir()
	if err := os.WriteFile(filepath.Join(configDir, "exec.go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for program, want := range map[string]string{"./driver.go": "", "./exec.go": configDir, "./missing": configDir} {
		if got := workingDir(program, configDir); got != want {
			t.Errorf("%s runs in %q, want %q", program, got, want)
		}
	}
}
