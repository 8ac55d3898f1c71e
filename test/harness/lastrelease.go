package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// firstBaseline is the commit of 0.4.0, which is the last release until one has a tag.
const firstBaseline = "c2ac8ff9d4c276116eeb36b8dab3ae376043fa90"

// lastReleaseScript builds the commit $1 as $2/last. The test of the release files compiles today's libraries with the same flags, so
// they are in the cache. The commit gets its own versions of them in the long form ($3), or if it does not build with today's.
const lastReleaseScript = `git archive "$1" | tar -x -C "$2" && cp go.mod "$2/today.mod" && cp go.sum "$2/today.sum" && cd "$2" || exit
build() { go run "$@" -trimpath -gcflags=all=-dwarf=false '-gcflags=jetway/...=-l -dwarf=false' -exec cp . "$PWD/last"; }
! "$3" && build -modfile today.mod || build`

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
	root, err := moduleRoot()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	build := exec.Command("sh", "-c", lastReleaseScript, "sh", name, dir, strconv.FormatBool(Long()))
	build.Dir, build.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if _, err := compile(name, build); err != nil {
		t.Fatal(err)
	}
	return name, filepath.Join(dir, "last")
}
