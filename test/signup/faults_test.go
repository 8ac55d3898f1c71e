package signup

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// signedUp is a customer that has got its tenant, and a key for it.
type signedUp struct {
	name, key string
	id        int64
}

// signUp does what the manual asks of an application: it repeats a call, at any load balancer, until it has a result.
func signUp(t *testing.T, all []*balancer, first int, name, attempt string) (s signedUp, isTaken bool) {
	repeat := func(path, body string) result {
		for try, began := first, time.Now(); ; try++ {
			if r := all[try%len(all)].call("POST", path, body, "Idempotency-Key", attempt); r.status/100 == 2 || r.status == 409 || r.status == 404 {
				first = try
				return r
			} else if time.Since(began) > 2*time.Minute {
				t.Errorf("no load balancer takes %s: %d %s", path, r.status, r.text)
				return r
			}
			time.Sleep(5 * time.Millisecond)
		}
	}
	r := repeat("/tenants", fmt.Sprintf(`{"name": %q}`, name))
	if s = (signedUp{name: name, id: r.ID}); r.status/100 != 2 {
		return s, true
	}
	if r.Name != name { // it has lost the name already, and any change would end the report of that
		return s, false
	}
	if k := all[first%len(all)].call("POST", "/tenants/"+r.Name+"/keys", "", "If-Match", r.ETag); k.status == 201 {
		s.key = k.Key
	}
	return s, false
}

// TestSignUpsUnderFaults: customers sign up at two peers, which crash and are cut off. Some want a name that another wants too.
// The long form has 10,000.
func TestSignUpsUnderFaults(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	faults, perFault := 4, int64(25)
	if harness.Long() {
		faults, perFault = 25, 200
	}
	seed, _ := strconv.ParseUint(os.Getenv("JETWAY_SEED"), 10, 64)
	random, all := rand.New(rand.NewPCG(seed, 57)), start(t, 2, options{})
	earlier := 0
	for _, b := range all { // each needs the other until it has a last digit of its own
		var last int64
		harness.Eventually(t, b.Name+" gives out IDs alone", func() bool {
			r, before := b.call("POST", "/tenants", fmt.Sprintf(`{"name": "first%d"}`, earlier)), last
			if r.status/100 != 2 {
				return false
			}
			earlier, last = earlier+1, r.ID
			return before != 0 && before%10 == last%10
		})
	}
	var mu sync.Mutex
	var customers []signedUp
	var count, serial atomic.Int64
	var stop atomic.Bool
	var callers sync.WaitGroup
	for i := range 8 {
		callers.Go(func() {
			for !stop.Load() && !t.Failed() {
				n := serial.Add(1)
				if s, isTaken := signUp(t, all, i, fmt.Sprint("t", n-n%8/7), fmt.Sprint("attempt", n)); !isTaken {
					mu.Lock()
					customers = append(customers, s)
					mu.Unlock()
					count.Add(1)
				}
			}
		})
	}
	defer callers.Wait()
	defer stop.Store(true)
	goOn := func() {
		for goal := count.Load() + perFault; count.Load() < goal && !t.Failed(); { // each caller gives up in time
			time.Sleep(5 * time.Millisecond)
		}
	}
	for i := range faults {
		goOn()
		switch b := all[random.IntN(2)]; (i + int(seed)) % 3 {
		case 0:
			b.KillAll()
			goOn()
			b.StartAgain(t)
		default:
			state := []harness.Link{harness.Closed, harness.Silent}[random.IntN(2)]
			if !harness.Long() {
				state = harness.Closed // silence takes seconds to notice
			}
			all[0].Cut(state, all[1].Node)
			goOn()
			all[0].Cut(harness.Open, all[1].Node)
		}
	}
	stop.Store(true)
	callers.Wait()
	settle(t, all...)
	judge(t, all, customers, earlier)
}

func judge(t *testing.T, all []*balancer, customers []signedUp, earlier int) {
	byID, owners, renamed := map[int64]result{}, map[int64]bool{}, 0
	for page := (result{Next: "0"}); page.Next != ""; {
		page = all[0].must(t, "GET", "/tenants?limit=10000&after="+page.Next, "")
		for _, row := range page.Tenants {
			byID[row.ID] = row
		}
	}
	for _, c := range customers {
		row, exists := byID[c.id]
		switch {
		case !exists || owners[c.id]:
			t.Errorf("ID %d of %s exists: %v; another customer has it: %v", c.id, c.name, exists, owners[c.id])
		case row.Name != c.name:
			if renamed++; row.Name != fmt.Sprint(c.name, "--", c.id) || len(row.Conflicts) != 1 || row.Conflicts[0].Value != c.name {
				t.Errorf("%s is called %s, with the conflicts %v", c.name, row.Name, row.Conflicts)
			}
		}
		owners[c.id] = true
		for _, b := range all {
			if got := b.get(row.Name+".app.test", c.key); !strings.HasSuffix(got, fmt.Sprint(" ", row.Name, " ", c.id)) {
				t.Errorf("%s with its key at %s: %s", row.Name, b.Name, got)
			}
		}
	}
	if _, overview := all[1].Get("/api/v1/overview"); renamed > 0 && !strings.Contains(all[1].call("GET", "/overview", "").text, "have both given out the name") {
		t.Errorf("the status does not report %d conflicts: %s", renamed, overview)
	}
	t.Logf("%d sign-ups were confirmed; %d of them have lost their name in a conflict; %d tenants are from calls without a response", len(customers), renamed, len(byID)-earlier-len(customers))
}
