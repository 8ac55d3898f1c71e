// Package cgroup finds the memory limit of this process, and measures its use.
package cgroup

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
)

// GoPercent is the share of the limit that the garbage collector tries to stay below.
const GoPercent = 80

// Group is the cgroup that limits the memory of this process. The zero
// value means that no cgroup does.
type Group struct {
	Limit       int64
	Usage, Stat string // files
	SetsGoLimit bool   // Jetway sets the limit of the garbage collector, because GOMEMLIMIT does not
}

// FindMemoryLimit returns how much memory this process may use: the smallest
// limit of its cgroup and the groups above, of its ECS task, of GOMEMLIMIT and of the machine. It
// returns 0 if there is no such information. After an error, the result lacks only the task. root is "/", except in tests.
func FindMemoryLimit(root string) (limit int64, group *Group, err error) {
	group, nearest := findMemoryGroup(root)
	if address := os.Getenv("ECS_CONTAINER_METADATA_URI_V4"); address != "" {
		limit, err = limitOfTask(address)
		group.lowerTo(limit, nearest)
	}
	limit = group.Limit
	if total := fieldOf(filepath.Join(root, "proc/meminfo"), "MemTotal:") << 10; total > 0 && (limit == 0 || total <= limit) {
		limit, *group = total, Group{}
	}
	group.SetsGoLimit = os.Getenv("GOMEMLIMIT") == ""
	if own := debug.SetMemoryLimit(-1); !group.SetsGoLimit && own < math.MaxInt64 && (own < limit || limit == 0) {
		limit = own
	}
	return limit, group, err
}

// findMemoryGroup returns the group with the smallest limit, of the cgroup of
// this process and those above, and the nearest one that measures its use.
func findMemoryGroup(root string) (_ *Group, nearest Group) {
	best, hidden := &Group{}, &Group{}
	text, _ := os.ReadFile(filepath.Join(root, "proc/self/cgroup"))
	for line := range strings.Lines(string(text)) {
		part := strings.SplitN(strings.TrimSpace(line), ":", 3) // number, controllers, path
		if len(part) < 3 {
			continue
		}
		base, limitFiles, usageFile := "sys/fs/cgroup", []string{"memory.max", "memory.high"}, "memory.current"
		if slices.Contains(strings.Split(part[1], ","), "memory") { // version 1
			base, limitFiles, usageFile = "sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"}, "memory.usage_in_bytes"
		} else if part[1] != "" {
			continue
		}
		// In a container the path can be that of the host, and only "/" exists.
		for path := filepath.Clean("/" + part[2]); ; path = filepath.Dir(path) {
			dir := filepath.Join(root, base, path)
			here := Group{Usage: filepath.Join(dir, usageFile), Stat: filepath.Join(dir, "memory.stat")}
			if nearest.Usage == "" && numberIn(here.Usage) > 0 {
				nearest = here
			}
			for _, file := range limitFiles {
				best.lowerTo(numberIn(filepath.Join(dir, file)), here)
			}
			hidden.lowerTo(fieldOf(here.Stat, "hierarchical_memory_limit"), here)
			if path == "/" {
				break
			}
		}
	}
	best.lowerTo(hidden.Limit, *hidden) // of a group that a container cannot see, such as its task in ECS
	return best, nearest
}

// lowerTo replaces g with another group if its limit is lower. Cgroups of version 1 have a huge number for none.
func (g *Group) lowerTo(limit int64, other Group) {
	if limit > 0 && limit < 1<<62 && (g.Limit == 0 || limit < g.Limit) {
		*g = other
		g.Limit = limit
	}
}

// Percent returns a share of the group's limit.
func (g *Group) Percent(n int64) int64 { return PercentOf(g.Limit, n) }

// MeasureAndSetGoLimit returns the memory that the group uses and the kernel
// cannot reclaim, in bytes, without free memory of the Go heap. It also sets the limit of the
// garbage collector, so that garbage does not fill what others in the group
// need.
//
// It returns 0 without a group, and if other processes use more than half of this
// memory: then closing client connections frees little.
func (g *Group) MeasureAndSetGoLimit() int64 {
	if g.Limit <= 0 {
		return 0
	}
	used, processMemory := numberIn(g.Usage), int64(0)
	if used > g.Percent(GoPercent)/2 { // reading more costs the kernel more
		// The kernel can reclaim the page cache, and its caches of file names and inodes. Cgroups of version 1
		// do not report the latter, and their lines with total_ include the groups below this one.
		used -= fieldOf(g.Stat, "total_active_file", "active_file") + fieldOf(g.Stat, "total_inactive_file", "inactive_file") + fieldOf(g.Stat, "slab_reclaimable")
		processMemory = fieldOf(g.Stat, "total_rss", "anon") + fieldOf(g.Stat, "total_shmem", "shmem")
	}
	list := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/memory/classes/heap/free:bytes"}}
	metrics.Read(list)
	own, free := int64(list[0].Value.Uint64()-list[1].Value.Uint64()), int64(list[2].Value.Uint64())
	if g.SetsGoLimit {
		debug.SetMemoryLimit(max(g.Percent(GoPercent)-max(used-own, 0), g.Limit/4))
	}
	if processMemory-own > used/2 {
		return 0
	}
	return used - free
}

// numberIn returns the number in a file, 0 if there is none.
func numberIn(file string) int64 {
	text, _ := os.ReadFile(file)
	n, _ := strconv.ParseInt(string(bytes.TrimSpace(text)), 10, 64)
	return n
}

// fieldOf returns the number after the first of these names that a file of lines
// has, 0 if there is none.
func fieldOf(file string, names ...string) int64 {
	text, _ := os.ReadFile(file)
	for _, name := range names {
		for line := range strings.Lines(string(text)) {
			if f := strings.Fields(line); len(f) > 1 && f[0] == name {
				n, _ := strconv.ParseInt(f[1], 10, 64)
				return n
			}
		}
	}
	return 0
}

// PercentOf returns n percent of limit; 0 means no limit.
func PercentOf(limit, n int64) int64 {
	if limit <= 0 {
		return math.MaxInt64
	}
	return limit / 100 * n
}
