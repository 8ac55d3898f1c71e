package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// tools has the paths of commands by name. Finding one takes a third of a second, so each test process does it only once.
var tools sync.Map

// buildTool builds a command of the module test/tools and returns its path in the cache.
// "go tool" ignores GOFLAGS, so it would compile Jetway's libraries again.
func buildTool(name string) (path string, err error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(root, "test", "tools")
	module, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	if err != nil {
		return "", err
	}
	pkg := regexp.MustCompile(`(?m)\S+/` + name + `$`).Find(module)
	for range 2 { // if it is not in the cache yet, the first run names a temporary file
		cmd := exec.Command("go", "run", "-C", dir, "-exec", "echo", string(pkg))
		if path, err = compile(name, cmd); err != nil {
			break
		}
		if _, err = os.Stat(path); err == nil {
			break
		}
	}
	return path, err
}

// GoTool returns the path of a command of the module test/tools.
func GoTool(t testing.TB, name string) string {
	t.Helper()
	find, _ := tools.LoadOrStore(name, sync.OnceValues(func() (string, error) { return buildTool(name) }))
	path, err := find.(func() (string, error))()
	if err != nil {
		missing(t, err.Error())
	}
	return path
}

// Serf returns the path of a serf command, with the version that Jetway uses.
func Serf(t testing.TB) string {
	t.Helper()
	return GoTool(t, "serf")
}

// CheckSerfTags fails the test if "serf tags" has not set them. Serf can miss the end of its broadcast, and report that
// as an error, but other nodes get the tags anyway.
func CheckSerfTags(t testing.TB, output string, err error) {
	t.Helper()
	if err != nil && !strings.Contains(output, "timeout waiting for update broadcast") {
		t.Fatalf("serf tags: %v\n%s", err, output)
	}
}

// EachSerf runs a test with this serf command. In the full form, it also runs
// it with the older one of Debian.
func EachSerf(t *testing.T, f func(t *testing.T, serf string)) {
	t.Parallel()
	t.Run("module", func(t *testing.T) { t.Parallel(); f(t, Serf(t)) })
	t.Run("debian", func(t *testing.T) { Thorough(t); t.Parallel(); f(t, RequireTool(t, "serf")) })
}
