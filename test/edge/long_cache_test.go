package edge

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"jetway/test/harness"
)

// TestLongCacheMemory: with ten times more content than room, the process grows by at most the size of the cache.
func TestLongCacheMemory(t *testing.T) {
	onlyLong(t)
	const size = 128 << 20
	for _, body := range []int{2 << 10, 100 << 10, 3 << 20} {
		page := fmt.Sprintf("HTTP/1.1 200 OK\r\nCache-Control: max-age=600\r\nContent-Length: %d\r\n\r\n%s", body, strings.Repeat("x", body))
		s, j, m := edge(t, func(c *harness.MemberConn, _ *harness.Request) { c.Send(page) }, func(s *site) { s.limits, s.service = "cache: 128MiB", "    cache: true\n" })
		before := settled(j)
		var clients sync.WaitGroup
		var most [4]int64
		for k := range most {
			clients.Go(func() {
				c := harness.Dial(t, s.addr())
				for i := range 10 * size / (body + 1000) / len(most) {
					if _, status := ask(t, c, get(fmt.Sprint("/", k, "/", i))); status != 200 {
						t.Errorf("status %d", status)
						return
					}
					if i%(1+(1<<20)/body) == 0 {
						most[k] = max(most[k], j.RSS())
						m.Take()
					}
				}
			})
		}
		clients.Wait()
		grown := max(most[0], most[1], most[2], most[3]) - before
		if t.Logf("bodies of %d bytes: the process has grown by at most %d MiB; %s entries", body, grown>>20, j.Metric("jetway_cache_entries")); grown > size {
			t.Error("that is too much")
		}
		j.Stop()
	}
}
