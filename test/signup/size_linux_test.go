package signup

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// BenchmarkSize measures 200 sign-ups a second at a pair with few and with many tenants, beside a client. Use -benchtime 4000x.
func BenchmarkSize(b *testing.B) {
	for _, n := range []int{1000, 1_000_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			all := start(b, 2, options{})
			first := all[0]
			atRest := func() float64 {
				time.Sleep(20 * time.Second) // until it has given back what it needed for its start
				return float64(first.RSS())
			}
			empty := atRest()
			var file strings.Builder
			for i := range n {
				fmt.Fprintf(&file, "customer-%07d,%d,true,gold\n", i, 1000+i)
			}
			first.WriteFile(b, "all.csv", file.String())
			imported := seconds(func() { first.mustRun(b, "tenants", "import", "all.csv") })
			settle(b, all...)
			first.Stop()
			started := seconds(func() { first.StartAgain(b); settle(b, first) })
			resident := atRest() - empty
			listed := seconds(func() { first.must(b, "GET", "/tenants?plan=gold&search=9", "") })

			var stop atomic.Bool
			var client, callers sync.WaitGroup
			request := func() float64 {
				time.Sleep(2 * time.Millisecond)
				return seconds(func() { expect(b, all[:1], "customer-0000001.app.test", "", "shared customer-0000001 1001") })
			}
			var quiet, beside, calls []float64
			for range 2000 {
				quiet = append(quiet, request())
			}
			client.Go(func() {
				for !stop.Load() {
					beside = append(beside, request())
				}
			})
			var mu sync.Mutex
			cpu, tick := cpuSeconds(b, all), time.Tick(time.Second/200)
			for i := 0; b.Loop(); i++ {
				<-tick
				callers.Go(func() {
					took := seconds(func() {
						if r := all[i%2].call("POST", "/tenants", fmt.Sprintf(`{"name": "new-%d"}`, i)); r.status != 201 || len(r.Lacking) > 0 {
							b.Error(r.status, r.text)
						}
					})
					mu.Lock()
					defer mu.Unlock()
					calls = append(calls, took)
				})
			}
			callers.Wait()
			b.ReportMetric(1000*(cpuSeconds(b, all)-cpu)/float64(len(calls)), "cpu-ms/sign-up")
			stop.Store(true)
			client.Wait()
			b.ReportMetric(1000*quantile(calls, 0.5), "ms/median-sign-up")
			b.ReportMetric(1000*quantile(quiet, 0.99), "ms/p99-request-before")
			b.ReportMetric(1000*quantile(beside, 0.99), "ms/p99-request-beside")
			b.ReportMetric(resident/float64(n), "resident-B/tenant")
			b.ReportMetric(imported, "s/import")
			b.ReportMetric(started, "s/start")
			b.ReportMetric(1000*listed, "ms/list")
		})
	}
}

func seconds(do func()) float64 {
	began := time.Now()
	do()
	return time.Since(began).Seconds()
}

func quantile(list []float64, q float64) float64 {
	slices.Sort(list)
	return list[int(q*float64(len(list)))]
}

// cpuSeconds returns what the load balancers have used together.
func cpuSeconds(b *testing.B, all []*balancer) (sum float64) {
	for _, lb := range all {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", lb.Current()))
		_, rest, _ := strings.Cut(string(text), ") ")
		if err != nil {
			b.Fatal(err)
		}
		for _, ticks := range strings.Fields(rest)[11:13] {
			n, _ := strconv.ParseFloat(ticks, 64)
			sum += n / 100
		}
	}
	return sum
}
