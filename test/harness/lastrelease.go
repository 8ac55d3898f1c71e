package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// firstBaseline is the commit of 0.3.0, which is the last release until one has a tag.
const firstBaseline = "7e7b4e3c9197d6834fbe685c36268c42a1bba436"

// lastName returns the name that git has for the newest release before this commit.
func lastName() string {
	if tag, err := exec.Command("git", "describe", "--tags", "--abbrev=0", "--match=v[0-9]*", "HEAD~1").Output(); err == nil {
		return strings.TrimSpace(string(tag))
	}
	return firstBaseline
}

// LastCommit returns the tag or commit of the newest release before this commit. If this clone does not have it, the test is skipped.
func LastCommit(t testing.TB) string {
	t.Helper()
	name := lastName()
	if out, err := exec.Command("git", "cat-file", "-e", name+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("this clone lacks the last release, %s: %s", name, out)
	}
	return name
}

// LastRelease builds LastCommit, and returns its name and its path. JETWAY_LAST_RELEASE names one that is built.
func LastRelease(t testing.TB) (name, binary string) {
	t.Helper()
	if binary = os.Getenv("JETWAY_LAST_RELEASE"); binary != "" {
		return lastName(), binary
	}
	name = LastCommit(t)
	dir := t.TempDir()
	// With these flags, the go command finds the standard library in the cache, because the test of the release files builds it, too.
	// The other libraries have older versions, and compile faster without inlining.
	build := exec.Command("sh", "-c", `git -C "$(git rev-parse --show-toplevel)" archive "$1" | tar -x -C "$2" && cd "$2" && go run -trimpath -gcflags="all=-l -dwarf=false" -gcflags=std=-dwarf=false -exec cp . "$2/last"`, "sh", name, dir)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if _, err := compile(name, build); err != nil {
		t.Fatal(err)
	}
	return name, filepath.Join(dir, "last")
}
