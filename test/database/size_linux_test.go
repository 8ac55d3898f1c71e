package database

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/test/harness"
)

// BenchmarkSize measures many load balancers, and many tenants, on one database. Use -benchtime 20x.
//
// An order suspends a tenant, and ends when all have it. A start ends with the first request of a stored tenant. These are
// estimates from the results in docs/performance.md:
//   - 500 load balancers need several sites, PgBouncer for 2,000 connections, and 0.8 cores of the database at rest. An order for
//     all sites still asks all 500.
//   - Writes of orders take turns, so the time of one commit limits them: 500 a second at 2 ms.
//   - A core of the database takes about 18,000 rows of usage a second. That is 90,000 tenants with new requests in each 5 s,
//     counted once for each load balancer.
func BenchmarkSize(b *testing.B) {
	for _, size := range [][2]int{{20, 20_000}, {3, 1_000_000}} {
		b.Run(fmt.Sprint(size[0], "x", size[1]), func(b *testing.B) {
			pg := harness.StartPostgres(b, "-c", "fsync=on", "-c", "shared_buffers=128MB")
			f := newFleet(b, pg.DSN())
			first := f.launch()
			settle(first)
			var file strings.Builder
			for i := range size[1] {
				fmt.Fprintf(&file, "customer-%07d,%d,true\n", i, 1000+i)
			}
			first.WriteFile(b, "all.csv", file.String())
			imported := seconds(func() {
				cmd := first.Command(b.Context(), b, "tenants", "import", "all.csv")
				if out, err := harness.Output(cmd); err != nil {
					b.Fatal(out)
				}
				settle(first)
			})
			first.Stop()
			var all []*pod
			start := func() {
				p := f.start()
				p.expect(1, "customer-0000001", result{}, 200)
				all = append(all, p)
			}
			fromDatabase := seconds(start)
			for len(all) < size[0]-1 {
				start()
			}
			settle(all...)
			besidePeers := seconds(start)
			settle(all...)
			time.Sleep(time.Minute) // for autovacuum

			const rest = 30 * time.Second
			cpu := cpuOfFamily(b, pg.PID())
			time.Sleep(rest)
			cpu = cpuOfFamily(b, pg.PID()) - cpu

			var orders []float64
			for i := 0; b.Loop(); i++ {
				name := fmt.Sprintf("customer-%07d", 10+i)
				orders = append(orders, seconds(func() {
					if r := all[i%len(all)].must("PATCH", "/tenants/"+name, `{"state": "suspended"}`); len(r.Lacking) > 0 || r.NotInDatabase {
						b.Error(r.text)
					}
				}))
				for _, p := range all {
					p.expect(1, name, result{}, 403)
				}
			}
			restarted := seconds(func() { pg.Shutdown(); pg.Start(b); settle(all...) })
			slices.Sort(orders)
			b.ReportMetric(1000*orders[len(orders)/2], "ms/median-order")
			b.ReportMetric(1000*orders[len(orders)-1], "ms/slowest-order")
			b.ReportMetric(fromDatabase, "s/start-alone")
			b.ReportMetric(besidePeers, "s/start-beside-peers")
			b.ReportMetric(restarted, "s/restart-of-database")
			b.ReportMetric(imported, "s/import")
			b.ReportMetric(100*cpu/rest.Seconds(), "%-of-core/database-at-rest")
			b.ReportMetric(number(b, pg.Query(b, "SELECT pg_total_relation_size('jetway_records')"))/float64(size[1]), "B/tenant-in-database")
		})
	}
}

// BenchmarkUsage measures what it costs if each of 20,000 tenants has a request in each round. Use -benchtime 10x.
func BenchmarkUsage(b *testing.B) {
	const tenants = 20_000
	pg := harness.StartPostgres(b, "-c", "fsync=on", "-c", "shared_buffers=128MB")
	p := newFleet(b, pg.DSN()).launch()
	p.awaitReady().Reload(b, strings.Replace(p.conf, "{api_key: {header: X-Api-Key}}, ", "", 1)+fmt.Sprintf("store: %q\n", pg.DSN()))
	var file strings.Builder
	for i := range tenants {
		fmt.Fprintf(&file, "customer-%07d,%d,true\n", i, 1000+i)
	}
	p.WriteFile(b, "all.csv", file.String())
	if out, err := harness.Output(p.Command(b.Context(), b, "tenants", "import", "all.csv")); err != nil {
		b.Fatal(out)
	}
	var ofDatabase, ofJetway, slowest float64
	rounds := 0
	for b.Loop() {
		rounds++
		before := cpuOfFamily(b, pg.PID())
		var clients sync.WaitGroup
		for first := range 4 {
			clients.Go(func() {
				c := harness.Dial(b, p.HTTP)
				for i := first; i < tenants; i += 4 {
					c.Send(fmt.Sprintf("GET / HTTP/1.1\r\nHost: customer-%07d.app.test\r\n\r\n", i))
					if a, err := c.Await("GET", harness.ClientTimeout); err != nil || a.Status != 200 {
						b.Error(a, err)
						return
					}
				}
			})
		}
		clients.Wait()
		idle := cpuOfFamily(b, p.PID())
		slowest = max(slowest, seconds(func() {
			for pg.Query(b, "SELECT coalesce(sum(requests), 0) FROM jetway_usage") != fmt.Sprint(rounds*tenants) {
				time.Sleep(500 * time.Millisecond)
			}
		}))
		ofDatabase, ofJetway = ofDatabase+cpuOfFamily(b, pg.PID())-before, ofJetway+cpuOfFamily(b, p.PID())-idle
	}
	b.ReportMetric(1e6*ofDatabase/float64(rounds*tenants), "µs/row-in-database")
	b.ReportMetric(1e6*ofJetway/float64(rounds*tenants), "µs/row-in-jetway")
	b.ReportMetric(slowest, "s/slowest-arrival")
}

func seconds(do func()) float64 {
	began := time.Now()
	do()
	return time.Since(began).Seconds()
}

func number(b *testing.B, text string) float64 {
	n, err := strconv.ParseFloat(text, 64)
	if err != nil {
		b.Fatal(err)
	}
	return n
}

// cpuOfFamily returns the seconds that a process and its children have used.
func cpuOfFamily(b *testing.B, pid int) (sum float64) {
	paths, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range paths {
		text, _ := os.ReadFile(path) // it can have ended
		id, _, _ := strings.Cut(string(text), " ")
		fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
		if len(fields) > 15 && (id == fmt.Sprint(pid) || fields[1] == fmt.Sprint(pid)) {
			for _, ticks := range fields[11:15] {
				sum += number(b, ticks) / 100
			}
		}
	}
	return sum
}
