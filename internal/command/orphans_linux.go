package command

import "golang.org/x/sys/unix"

// AdoptOrphans says whether this process becomes the parent of those below it that lose theirs. It must then wait for them.
func AdoptOrphans(adopts bool) {
	var flag uintptr
	if adopts {
		flag = 1
	}
	unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, flag, 0, 0, 0) // a sandbox may refuse it
}
