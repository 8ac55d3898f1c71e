package mixed

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestMixed has sign-ups, deletions, members that come and go, releases, reloads and upgrades at the same time. No response may be wrong,
// and the bills must be exact. The long form takes an hour or JETWAY_TIME, and also judges what a load balancer collects.
func TestMixed(t *testing.T) {
	harness.Thorough(t)
	seed, _ := strconv.ParseUint(os.Getenv("JETWAY_SEED"), 10, 64)
	lasts := time.Duration(harness.Scale(0, 1)) * time.Hour
	if d, err := time.ParseDuration(os.Getenv("JETWAY_TIME")); err == nil {
		lasts = d
	}
	streams := uint64(0)
	random := func() *rand.Rand { streams++; return rand.New(rand.NewPCG(seed, streams)) }
	s, began := startSite(t), time.Now()
	for i := range harness.Scale(8, 300) {
		s.slots = append(s.slots, new(slot))
		s.signUp(random(), s.slots[i], fmt.Sprint("first", i))
	}

	var clients, tracks sync.WaitGroup
	visiting, leave := context.WithCancel(context.Background())
	defer leave()
	for i := range 8 {
		r := random()
		clients.Go(func() { s.visit(visiting, r, i) })
	}
	// track repeats an event after so many requests, at least some times.
	track := func(name string, times, requests int, event func(r *rand.Rand, round int)) {
		r := random()
		tracks.Go(func() {
			round := 0
			for ; (round < times || time.Since(began) < lasts) && !t.Failed(); round++ {
				s.awaitRequests(requests/2 + r.IntN(requests))
				event(r, round)
			}
			t.Logf("%d %s", round, name)
		})
	}
	var samples []sample
	track("changes of tenants", 24, harness.Scale(20, 100), s.changeTenant)
	track("new members", 2, harness.Scale(50, 2000), s.replaceMember)
	track("releases", 3, harness.Scale(50, 3000), s.release)
	track("upgrades", 2, harness.Scale(300, 20000), s.upgrade)
	track("samples", 0, 2000, func(*rand.Rand, int) { samples = append(samples, s.sample()) })
	tracks.Wait()
	leave()
	clients.Wait()
	t.Logf("%d requests in %v", s.requests.Load(), time.Since(began).Round(time.Second))
	if t.Failed() {
		return
	}
	for _, b := range s.balancers {
		harness.EventuallyNil(t, "the bill of "+b.Name+" is exact", func() error { return s.checkBill(b, began) })
	}
	if lasts >= 30*time.Minute {
		judgeGrowth(t, samples)
	}
}

// checkBill compares the bill of each tenant with its account.
func (s *site) checkBill(b *balancer, from time.Time) (err error) {
	var bill struct {
		Usage []struct {
			TenantID          int64 `json:"tenant_id"`
			Requests, Refused int64
			Amounts           struct{ Rows int64 }
		}
	}
	if err := b.call("GET", "/usage?from="+from.UTC().Format("2006-01"), "", &bill); err != nil {
		return err
	}
	billed := map[string][3]int64{}
	for _, line := range bill.Usage {
		id := strconv.FormatInt(line.TenantID, 10)
		s.account(id)
		sum := billed[id]
		billed[id] = [3]int64{sum[0] + line.Requests, sum[1] + line.Refused, sum[2] + line.Amounts.Rows}
	}
	for id, a := range s.accounts.Range {
		a := a.(*account)
		if used := [3]int64{a.requests.Load(), a.refused.Load(), a.rows.Load()}; used != billed[id.(string)] {
			return fmt.Errorf("tenant %s has %v requests, refusals and rows, and its bill %v", id, used, billed[id.(string)])
		}
	}
	return nil
}

// sample is what lb2 holds at a time.
type sample map[string]float64

func (s *site) sample() sample {
	b, now := s.balancers[1], sample{}
	for name, metric := range map[string]string{"descriptors": "process_open_fds", "goroutines": "go_goroutines", "heap": "go_memstats_next_gc_bytes"} {
		now[name], _ = strconv.ParseFloat(b.Metric(metric), 64)
	}
	now["heap"] /= 2 // what the last collection has left
	filepath.WalkDir(filepath.Join(b.Dir, "state", b.Name, "store"), func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil // Jetway has just replaced it
		} else if info, err := e.Info(); err == nil && !e.IsDir() {
			now["store"] += float64(info.Size())
		}
		return nil
	})
	for range s.accounts.Range {
		now["tenants"]++
	}
	return now
}

// judgeGrowth compares the medians of the second and the last quarter of a run. Only tenants may add something, deleted ones too.
func judgeGrowth(t *testing.T, samples []sample) {
	median := func(name string, quarter int) float64 {
		var values []float64
		for _, s := range samples[quarter*len(samples)/4 : (quarter+1)*len(samples)/4] {
			values = append(values, s[name])
		}
		slices.Sort(values)
		return values[len(values)/2]
	}
	tenants := median("tenants", 3) - median("tenants", 1)
	for name, most := range map[string]float64{"tenants": tenants, "descriptors": 10, "goroutines": 10, "heap": 8000 * tenants, "store": 1000 * tenants} {
		t.Logf("%-12s in each quarter: %.0f, %.0f, %.0f, %.0f", name, median(name, 0), median(name, 1), median(name, 2), median(name, 3))
		if growth := median(name, 3) - median(name, 1); growth > most || median(name, 3) == 0 {
			t.Errorf("%s grew by %.0f with %.0f more tenants", name, growth, tenants)
		}
	}
}
