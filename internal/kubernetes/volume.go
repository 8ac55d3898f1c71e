package kubernetes

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// EndsWithPod reports whether a folder in a pod is on an emptyDir, in memory, or in the container's own files.
func EndsWithPod(dir string) bool {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // without it, nothing is known
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	dir, err := filepath.Abs(dir)
	return err == nil && endsWithPod(string(mounts), dir)
}

func endsWithPod(mounts, dir string) (ends bool) {
	longest := 0
	for line := range strings.Lines(mounts) {
		before, after, _ := strings.Cut(line, " - ")
		fields := strings.Fields(before)
		if len(fields) < 5 {
			continue
		}
		source, at := fields[3], strings.TrimSuffix(strings.ReplaceAll(fields[4], `\040`, " "), "/")+"/"
		if kind, _, _ := strings.Cut(after, " "); strings.HasPrefix(dir+"/", at) && len(at) >= longest {
			longest = len(at)
			ends = at == "/" || strings.Contains(source, "kubernetes.io~empty-dir") || slices.Contains([]string{"tmpfs", "ramfs"}, kind)
		}
	}
	return ends
}
