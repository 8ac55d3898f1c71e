package admin

import (
	"runtime"
	"runtime/debug"
)

// Release is the number of this release. The program, the packages and the image have it from here.
const Release = "0.5.0"

// ThisBuild returns the number of this release, and the commit that the Go command has stored in the
// program.
func ThisBuild() Build {
	b := Build{Version: Release, Go: runtime.Version()}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			b.Commit = s.Value + b.Commit
		case s.Key == "vcs.modified" && s.Value == "true":
			b.Commit += "+changes"
		case s.Key == "vcs.time":
			b.CommitTime = s.Value
		}
	}
	return b
}
