package main

import (
	"debug/buildinfo"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// build makes the programs of a release and reads the files that belong to them. After
// the first error, which is in err, its methods do nothing.
type build struct {
	work    string    // folder for temporary files
	source  string    // a clean copy of the last commit
	version string    // such as 0.1.0
	date    time.Time // of the commit; all files get it
	began   time.Time
	err     error

	goVersion string // such as 1.27.0
}

// newBuild copies the last commit to a folder below work. So files that are not
// committed cannot get into a release.
func newBuild(work string) *build {
	b := &build{work: work, source: "..", began: time.Now()}
	b.step("copying the last commit")
	source := filepath.Join(work, "source")
	if changes := b.run("", "git", "status", "--porcelain"); len(changes) > 0 {
		fmt.Fprintf(os.Stderr, "warning: these changes are not committed, so the release does not have them:\n%s", changes)
	}
	b.run("", "git", "clone", "--quiet", "--shared", ".", source)
	b.source = source
	return b
}

// run runs a command in the source folder and returns its output. platform is such as
// linux/amd64; empty: this machine.
func (b *build) run(platform string, command ...string) []byte {
	if b.err != nil {
		return nil
	}
	c := exec.Command(command[0], command[1:]...)
	c.Dir, c.Stderr = b.source, os.Stderr
	// Settings of this machine must not change the result.
	c.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=", "GOEXPERIMENT=", "GOWORK=off", "GOAMD64=v1", "GOARM64=v8.0")
	if system, arch, ok := strings.Cut(platform, "/"); ok {
		c.Env = append(c.Env, "GOOS="+system, "GOARCH="+arch)
	}
	stop := b.showWork(command[0])
	out, err := c.Output()
	stop()
	if err != nil {
		b.err = fmt.Errorf("%s: %w", strings.Join(command, " "), err)
	}
	return out
}

// read returns the content of a file. A relative path begins in the source folder.
func (b *build) read(path string) []byte {
	if b.err != nil {
		return nil
	}
	if !filepath.IsAbs(path) {
		path = filepath.Join(b.source, path)
	}
	data, err := os.ReadFile(path)
	b.err = err
	return data
}

// binary builds the program for a platform, if that is not done yet, and returns its
// path. It is static, so that it also starts in an empty image.
func (b *build) binary(platform string) string {
	path := filepath.Join(b.work, platform, "jetway")
	if _, err := os.Stat(path); err != nil {
		b.step("building the program for %s", platform)
		b.run(platform, "go", "build", "-trimpath", "-buildvcs=true", "-gcflags=all=-dwarf=false", "-ldflags=-s -w", "-o", path, ".")
	}
	return path
}

// readVersion reads the number of the release, which is in the source, and the date of the commit.
func (b *build) readVersion(program string) {
	if b.err != nil {
		return
	}
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		b.err = err
		return
	}
	b.goVersion = strings.TrimPrefix(info.GoVersion, "go")
	for _, s := range info.Settings {
		if s.Key == "vcs.time" {
			b.date, b.err = time.Parse(time.RFC3339, s.Value)
		}
	}
	if _, err := fmt.Sscanf(string(b.run("", program, "version")), "jetway %s", &b.version); err != nil && b.err == nil {
		b.err = fmt.Errorf("cannot read the version of the program: %w", err)
	}
	for tag := range strings.FieldsSeq(string(b.run("", "git", "tag", "--points-at", "HEAD", "--list", "v[0-9]*"))) {
		if tag != "v"+b.version {
			b.err = fmt.Errorf("the commit has the tag %s, but app/admin/build.go has the number %s", tag, b.version)
		}
	}
}
