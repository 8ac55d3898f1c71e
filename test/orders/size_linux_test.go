package orders

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// BenchmarkSize measures a pair of load balancers at which all of many tenants are suspended. Use -benchtime 200x.
func BenchmarkSize(b *testing.B) {
	for _, n := range []int{10_000, 1_000_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			f := newFleet(b, "eu", "eu")
			var lines strings.Builder
			for i := range n {
				fmt.Fprintf(&lines, "%s,%d\n", nameOf(i), 100+i)
			}
			f.moreTenants = lines.String()
			first, second := f.start().all[0], f.all[1]
			seconds := func(do func()) float64 {
				began := time.Now()
				do()
				return time.Since(began).Seconds()
			}
			awaitLast := func(lb *balancer) {
				if lb.restart(b); lb.get(nameOf(n-1)+".app.test") != "403" {
					b.Fatal(lb.Name, " serves without the orders")
				}
			}
			second.Stop()
			atRest := func() int64 {
				time.Sleep(17 * time.Second) // until it has given back what it needed for its start
				return int64(first.RSS())
			}
			without := atRest()
			first.Stop()
			perRecord := suspendAll(b, filepath.Join(first.state(), "store"), n)
			var starts []float64
			for range 5 {
				first.Stop()
				starts = append(starts, seconds(func() { first.restart(b) }))
			}
			slices.Sort(starts)
			resident := atRest() - without
			os.RemoveAll(second.state())
			join := seconds(func() { awaitLast(second) })
			f.settle()

			var times []float64
			written := bytesWritten(b, first)
			for i := 0; b.Loop(); i++ {
				time.Sleep(100 * time.Millisecond) // the admin API limits the rate of changes
				times = append(times, seconds(func() {
					if r := first.post(fmt.Sprintf("/tenants/%s/state?state=read-only", nameOf(i%n))); !r.isConfirmed() {
						b.Fatal(r.text)
					}
				}))
			}
			slices.Sort(times)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(1000*times[len(times)/2], "ms/median-order")
			b.ReportMetric((bytesWritten(b, first)-written)/float64(len(times)), "disk-B/order")
			b.ReportMetric(perRecord, "heap-B/record")
			b.ReportMetric(float64(resident)/float64(n), "resident-B/record")
			b.ReportMetric(starts[2], "s/median-start")
			b.ReportMetric(starts[4], "s/slowest-start")
			b.ReportMetric(join, "s/new-peer")
		})
	}
}

func nameOf(i int) string { return fmt.Sprintf("customer-%07d", i) }

// suspendAll writes the orders into a folder, and returns the memory that each takes after it is read again.
func suspendAll(b *testing.B, folder string, n int) float64 {
	var self store.Balancer
	open := func() (*store.Store, *orders.Book) {
		s := store.New(store.Options{Self: func() store.Balancer { return self }})
		book := orders.NewBook(s)
		s.Load(&store.Folder{Path: folder})
		return s, book
	}
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	s, _ := open()
	self.Node = s.NodeOfFolder()
	s, book := open()
	for i, now := 0, time.Now().UnixMilli(); i < n; i++ {
		book.Merge(func(string) tenant.ID { return tenant.ID(100 + i) }, &orders.Record{Tenant: nameOf(i), ChangedAt: now,
			States: map[string]orders.State{"": {Number: now, State: tenant.Suspended, By: "root (uid 0) at lb1"}}})
	}
	if err := s.Save(); err != nil {
		b.Fatal(err)
	}
	defer runtime.KeepAlive(s) // otherwise it can be freed between the two measurements
	before := heap()
	again, _ := open()
	defer runtime.KeepAlive(again)
	return (heap() - before) / float64(n)
}

// bytesWritten returns what the process has sent to the disk, in whole pages.
func bytesWritten(b *testing.B, lb *balancer) float64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", lb.Current()))
	m := regexp.MustCompile(`\nwrite_bytes: (\d+)`).FindSubmatch(text)
	if m == nil {
		b.Fatal("cannot read the writes of the process: ", err)
	}
	n, _ := strconv.ParseFloat(string(m[1]), 64)
	return n
}
