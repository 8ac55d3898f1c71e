package cgroup

import (
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"
)

func TestFindMemoryLimit(t *testing.T) {
	t.Setenv("ECS_CONTAINER_METADATA_URI_V4", "")
	const unlimited = "9223372036854771712"
	f := func(name string, want, group int64, files map[string]string) {
		t.Helper()
		root := t.TempDir()
		for file, text := range files {
			file = filepath.Join(root, file)
			if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(file, []byte(text+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, g, err := FindMemoryLimit(root); got != want || g.Limit != group || err != nil {
			t.Errorf("%s: limit %d, of the group %d, want %d and %d", name, got, g.Limit, want, group)
		}
	}
	const machine = "MemTotal:        1000 kB\nMemFree:  1 kB"
	f("nothing known", 0, 0, nil)
	f("machine only", 1000<<10, 0, map[string]string{"proc/meminfo": machine})
	f("version 2, the group above is smaller", 5000, 5000, map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/a/b",
		"sys/fs/cgroup/a/memory.max": "5000", "sys/fs/cgroup/a/b/memory.max": "6000"})
	f("version 2 without limit", 1000<<10, 0, map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/a", "sys/fs/cgroup/a/memory.max": "max"})
	f("version 2 in a container", 7000, 7000, map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/", "sys/fs/cgroup/memory.max": "7000"})
	f("version 1 in a container that shows the path of the host", 8000, 8000, map[string]string{"proc/meminfo": machine,
		"proc/self/cgroup": "5:cpu:/\n4:memory:/docker/abc\n0::/", "sys/fs/cgroup/memory/memory.limit_in_bytes": "8000"})
	f("version 1 without limit", 1000<<10, 0, map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "4:memory:/a",
		"sys/fs/cgroup/memory/a/memory.limit_in_bytes": unlimited})
	f("a limit above the machine's memory", 1000<<10, 0, map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/", "sys/fs/cgroup/memory.max": "9000000"})
	f("MemoryHigh", 4000, 4000, map[string]string{"proc/self/cgroup": "0::/a/b", "sys/fs/cgroup/a/memory.high": "4000", "sys/fs/cgroup/a/b/memory.max": "6000", "sys/fs/cgroup/a/b/memory.high": "max"})
	f("version 1, the task of ECS is above the container", 3000, 3000, map[string]string{"proc/self/cgroup": "5:hugetlb,memory:/ecs/task/container",
		"sys/fs/cgroup/memory/memory.limit_in_bytes": unlimited, "sys/fs/cgroup/memory/memory.stat": "rss 1\nhierarchical_memory_limit 3000"})

	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v4/id/task" {
			http.NotFound(w, r)
			return
		}
		io.WriteString(w, `{"Limits": {"CPU": 0.25, "Memory": 512}, "Containers": [{"Limits": {"CPU": 2, "Memory": 0}}]}`)
	}))
	defer agent.Close()
	t.Setenv("ECS_CONTAINER_METADATA_URI_V4", agent.URL+"/v4/id")
	f("version 2, only ECS knows the task", 512<<20, 512<<20, map[string]string{"proc/meminfo": "MemTotal: 8000000 kB", "proc/self/cgroup": "0::/", "sys/fs/cgroup/memory.max": "max"})
	f("the container has less than the task", 7000, 7000, map[string]string{"proc/self/cgroup": "0::/", "sys/fs/cgroup/memory.max": "7000"})
	f("the container has more than the task and the machine", 512<<20, 512<<20, map[string]string{"proc/meminfo": "MemTotal: 8000000 kB", "proc/self/cgroup": "0::/",
		"sys/fs/cgroup/memory.max": "1099511627776"})
	t.Setenv("ECS_CONTAINER_METADATA_URI_V4", agent.URL+"/other")
	if _, _, err := FindMemoryLimit(t.TempDir()); err == nil {
		t.Error("no error for status 404")
	}
}

// TestMemoryUse: the kernel's caches do not count, and the garbage collector gets
// what others in the group leave.
func TestMemoryUse(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	dir := t.TempDir()
	g := &Group{Limit: 10 << 30, Usage: filepath.Join(dir, "usage"), Stat: filepath.Join(dir, "stat"), SetsGoLimit: true}
	f := func(usage, stat string, least, most int64) {
		t.Helper()
		os.WriteFile(g.Usage, []byte(usage), 0o644)
		os.WriteFile(g.Stat, []byte(stat), 0o644)
		if n := g.MeasureAndSetGoLimit(); n < least || n > most {
			t.Errorf("usage %s: %d, want %d to %d", usage, n, least, most)
		}
	}
	f("9000000000", "anon 1\nactive_file 3000000000\ninactive_file 1000000000\n", 4<<30, 5e9)
	f("9000000000", "anon 1\ninactive_file 1000000000\nslab_reclaimable 3000000000\nslab_unreclaimable 2000000000\n", 4<<30, 5e9)
	f("9000000000", "active_file 0\ntotal_active_file 3000000000\ntotal_inactive_file 1000000000\n", 4<<30, 5e9)
	if n := debug.SetMemoryLimit(-1); n < 3e9 || n > 4e9 {
		t.Errorf("the garbage collector may use %d bytes, want 8 GiB less 5 GB", n)
	}
	if n := (&Group{}).MeasureAndSetGoLimit(); n != 0 || (&Group{}).Percent(50) != math.MaxInt64 {
		t.Errorf("without a group: %d", n)
	}
}
