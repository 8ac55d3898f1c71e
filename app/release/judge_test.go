package release

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"sort"
	"strconv"
	"sync"
	"testing"
	"time"

	"jetway/tenant/meter"
	"jetway/test/harness"
)

// scene is an installation with a release. Tenants have Zipf's distribution of sizes, and each has its own times and errors.
type scene struct {
	tenants int     // 0: requests have no tenant
	rate    float64 // requests per second
	huge    bool    // one tenant has 80 % of them, and is in the first step
	noisy   float64 // share of the tenants that have bursts of errors and slowness, in any version
	steps   []float64
	every   time.Duration
	until   time.Duration // when the traffic ends; 0: never
	fresh   bool          // there is no history

	// effect returns the additional share of errors and the factor for times. at is the time since the start.
	effect func(tenant int, isNew bool, at time.Duration) (fails, factor float64)
}

type simulatedTenant struct {
	name                 string
	position             float64
	fails, median, burst float64
	burstFrom, burstTo   time.Duration
}

type result struct {
	verdict Verdict // Good: all steps are over
	step    int
	after   time.Duration
	reason  string
}

func (s scene) run(seed uint64) result {
	random := rand.New(rand.NewPCG(seed, 7))
	tenants, sums, sum := make([]simulatedTenant, max(s.tenants, 1)), []float64{}, 0.0
	skew := 0.5 + random.Float64()/2
	for i := range tenants {
		tenants[i] = simulatedTenant{name: strconv.Itoa(i), position: 100 * random.Float64(), fails: 0.001 * math.Exp(random.NormFloat64()), median: 40 * math.Exp(random.NormFloat64()), burstTo: -time.Hour}
		if random.Float64() < s.noisy {
			tenants[i].burst = 0.1 + 0.9*random.Float64()
			if random.IntN(3) == 0 {
				tenants[i].fails = 0.3 * random.Float64()
			}
		}
		sum += math.Pow(float64(i+1), -skew)
		sums = append(sums, sum)
	}
	if s.huge {
		tenants[0].position = 0
	}
	serve := func(at, length time.Duration, percent float64) map[meter.Key]*meter.Figures {
		news := map[meter.Key]*meter.Figures{}
		for range int(s.rate*length.Seconds() + random.Float64()) {
			if s.until > 0 && at >= s.until {
				break
			}
			i := sort.SearchFloat64s(sums, sum*random.Float64())
			if s.huge && random.Float64() < 0.8 {
				i = 0
			}
			t := &tenants[i]
			key := meter.Key{Tenant: t.name, Domain: "old"}
			if s.tenants == 0 {
				key.Tenant, t.position = "", 100*random.Float64()
			}
			if t.position < percent {
				key.Domain = "new"
			}
			fails, factor := 0.0, 1.0
			if s.effect != nil && at >= 0 {
				fails, factor = s.effect(i, key.Domain == "new", at)
			}
			for t.burst > 0 && t.burstTo < at { // about one minute in ten
				t.burstFrom = t.burstTo + time.Duration(random.ExpFloat64()*float64(9*time.Minute))
				t.burstTo = t.burstFrom + time.Duration(random.ExpFloat64()*float64(time.Minute))
			}
			if t.burst > 0 && at >= t.burstFrom {
				fails, factor = fails+t.burst, factor*(1+5*t.burst)
			}
			if news[key] == nil {
				news[key] = &meter.Figures{}
			}
			f, class := news[key], meter.Status2xx
			if random.Float64() < t.fails+fails {
				class = meter.Status5xx
			}
			f.Counts[class]++
			f.Times.Observe(time.Duration(factor * t.median * math.Exp(0.6*random.NormFloat64()) * float64(time.Millisecond)))
		}
		return news
	}
	history := map[string][]meter.Figures{}
	for at := -15 * time.Minute; at < 0 && !s.fresh; at += time.Minute {
		for key, f := range serve(at, time.Minute, 0) {
			history[key.Tenant] = append(history[key.Tenant], *f)
		}
	}
	every, steps := cmp.Or(s.every, 2*time.Minute), s.steps
	if steps == nil {
		steps = []float64{1, 10, 50, 100}
	}
	j, start, at := newJudge("old", "new", warmUpOf(every)), time.Unix(1e9, 0), time.Duration(0)
	for step, percent := range steps {
		j.beginStage(start.Add(at), history)
		for began := at; ; {
			news := serve(at, lookEvery, percent)
			j.add(start.Add(at+lookEvery), news)
			for key, f := range news {
				if s.fresh && key.Domain == "old" {
					history[key.Tenant] = append(history[key.Tenant], *f)
				}
			}
			at += lookEvery
			verdict, reason := j.decide(start.Add(at))
			if verdict == Worse || at-began > every+15*time.Minute {
				return result{verdict, step, at, reason}
			}
			if at-began >= every && j.mayAdvance(verdict, step+1 < len(steps) && steps[step+1] < 100) {
				break
			}
		}
	}
	return result{Good, len(steps), at, ""}
}

func newVersion(fails, factor float64) func(int, bool, time.Duration) (float64, float64) {
	return func(_ int, isNew bool, _ time.Duration) (float64, float64) {
		if isNew {
			return fails, factor
		}
		return 0, 1
	}
}

func only(when func(tenant int, isNew bool, at time.Duration) bool, fails, factor float64) func(int, bool, time.Duration) (float64, float64) {
	return func(tenant int, isNew bool, at time.Duration) (float64, float64) {
		return newVersion(fails, factor)(tenant, when(tenant, isNew, at), at)
	}
}

// TestScenes plays releases with seeded tenants. By default it plays the small scenes once; JETWAY_LONG=1 plays all, JETWAY_ROUNDS times
// from JETWAY_SEED on.
func TestScenes(t *testing.T) {
	harness.Thorough(t)
	long := os.Getenv("JETWAY_LONG") == "1"
	first, _ := strconv.ParseUint(os.Getenv("JETWAY_SEED"), 10, 64)
	rounds, _ := strconv.Atoi(os.Getenv("JETWAY_ROUNDS"))
	if rounds = cmp.Or(rounds, 100); !long {
		rounds = 1
	}
	finishes := func(r result) bool { return r.verdict == Good }
	stays := func(r result) bool { return r.verdict != Worse }
	neverFinishes := func(r result) bool { return r.verdict != Good }
	back := func(step int, within time.Duration) func(result) bool {
		return func(r result) bool { return r.verdict == Worse && r.step <= step && r.after <= within }
	}
	outage := func(_ int, _ bool, at time.Duration) bool { return at > 150*time.Second && at < 5*time.Minute }
	for _, c := range []struct {
		name     string
		scene    scene
		expected func(result) bool
		least    int // percent of the rounds
	}{
		{"good, 10000 noisy tenants", scene{tenants: 10000, rate: 300, noisy: 0.05}, stays, 100},
		{"5% fail, 10000 tenants", scene{tenants: 10000, rate: 1000, effect: newVersion(0.05, 1)}, back(0, 30*time.Second), 80},
		{"5% fail, 10000 noisy tenants", scene{tenants: 10000, rate: 2000, noisy: 0.05, effect: newVersion(0.05, 1)}, back(0, 30*time.Second), 90},
		{"good, very noisy", scene{tenants: 500, rate: 200, noisy: 0.3}, stays, 97},
		{"good, quiet", scene{tenants: 300, rate: 50}, finishes, 99},
		{"good, few requests", scene{tenants: 50, rate: 1, noisy: 0.05}, stays, 98},
		{"good, few tenants", scene{tenants: 8, rate: 50, noisy: 0.1, steps: []float64{25, 50, 100}}, stays, 93},
		{"good, no history", scene{tenants: 300, rate: 50, noisy: 0.05, fresh: true}, stays, 95},
		{"good, no tenants", scene{rate: 50}, finishes, 100},
		{"good, 20% slower", scene{tenants: 300, rate: 50, effect: newVersion(0, 1.2)}, finishes, 99},
		{"good, cold at first", scene{tenants: 300, rate: 50, steps: []float64{20, 100}, effect: only(func(_ int, isNew bool, at time.Duration) bool { return isNew && at < 30*time.Second }, 0, 5)}, finishes, 99},
		{"a huge tenant has a bad minute", scene{tenants: 1000, rate: 200, huge: true, effect: only(func(i int, _ bool, at time.Duration) bool { return i == 0 && at < time.Minute }, 0.5, 4)}, finishes, 95},
		{"a huge tenant is broken", scene{tenants: 300, rate: 50, huge: true, steps: []float64{5, 100}, effect: only(func(i int, isNew bool, _ time.Duration) bool { return i == 0 && isNew }, 0.5, 1)}, back(0, 6*time.Minute), 100},
		{"one tenant of many is broken", scene{tenants: 300, rate: 100, steps: []float64{99, 100}, effect: only(func(i int, isNew bool, _ time.Duration) bool { return i == 40 && isNew }, 1, 1)}, neverFinishes, 90},
		{"both fail", scene{tenants: 300, rate: 50, steps: []float64{10, 50, 90}, effect: only(outage, 0.3, 1)}, finishes, 98},
		{"both are slow", scene{tenants: 300, rate: 50, steps: []float64{10, 50, 90}, effect: only(outage, 0, 4)}, finishes, 98},
		{"both fail, no tenants", scene{rate: 50, effect: only(outage, 0.3, 3)}, finishes, 98},
		{"a third of the tenants fail in both", scene{tenants: 1000, rate: 200, effect: only(func(i int, isNew bool, at time.Duration) bool { return i%3 == 0 && outage(i, isNew, at) }, 1, 1)}, stays, 98},
		{"twice as slow", scene{tenants: 300, rate: 50, effect: newVersion(0, 2)}, neverFinishes, 100},
		{"thrice as slow, no history", scene{tenants: 300, rate: 50, fresh: true, effect: newVersion(0, 3)}, back(2, time.Hour), 90},
		{"5% fail, no tenants", scene{rate: 50, effect: newVersion(0.05, 1)}, neverFinishes, 100},
		{"5% fail, few tenants", scene{tenants: 8, rate: 50, steps: []float64{25, 50, 100}, effect: newVersion(0.05, 1)}, back(2, time.Hour), 98},
		{"20% fail, few requests", scene{tenants: 50, rate: 1, effect: newVersion(0.2, 1)}, neverFinishes, 100},
		{"5% fail under the full load", scene{tenants: 300, rate: 50, effect: only(func(_ int, _ bool, at time.Duration) bool { return at > 130*time.Second }, 0.05, 1), steps: []float64{50, 100}}, back(1, time.Hour), 98},
		{"the traffic ends", scene{rate: 50, steps: []float64{10, 50, 100}, until: 2 * time.Minute}, func(r result) bool { return r.verdict == Unknown && r.step == 1 }, 100},
		{"no traffic", scene{tenants: 10}, func(r result) bool { return r.verdict == Unknown && r.step == 0 }, 100},
	} {
		if !long && (c.scene.rate > 50 || c.scene.fresh) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			results, met, counts := make([]result, rounds), 0, map[Verdict]int{}
			var all sync.WaitGroup
			for half := range 2 {
				all.Go(func() {
					for i := half; i < rounds; i += 2 {
						results[i] = c.scene.run(first + uint64(i))
					}
				})
			}
			all.Wait()
			missed := ""
			for i, r := range results {
				if counts[r.verdict]++; c.expected(r) {
					met++
				} else {
					missed = fmt.Sprintf("; seed %d: %v", first+uint64(i), r)
				}
			}
			slices.SortFunc(results, func(a, b result) int { return cmp.Compare(a.after, b.after) })
			if t.Logf("%d of %d as expected, %v, median %s, longest %s%s", met, rounds, counts, results[rounds/2].after, results[rounds-1].after, missed); 100*met < c.least*rounds {
				t.Fail()
			}
		})
	}
}

func TestRefusalsProveNothing(t *testing.T) {
	for code, class := range map[string]int{"over_quota": meter.Status4xx, "limited": meter.Status4xx, "tenant_suspended": meter.Status4xx, "tenant_paused": meter.Status5xx} {
		j, start := newJudge("old", "new", 0), time.Unix(1e9, 0)
		j.beginStage(start, nil)
		refused := &meter.Figures{Reasons: []meter.Reason{{Code: code, Requests: 1000}}}
		refused.Counts[class] = 1000
		j.add(start.Add(time.Second), map[meter.Key]*meter.Figures{{Tenant: "acme", Domain: "new"}: refused})
		if verdict, reason := j.decide(start.Add(time.Minute)); verdict != Unknown {
			t.Errorf("%s: %v, %s", code, verdict, reason)
		}
		refused.Counts[meter.Status5xx] += 10
		if got := failures(refused); got != (tally{10, 10}) {
			t.Errorf("%s and 10 failures: %v", code, got)
		}
	}
}

// A version that dies in the middle of its responses has failed, whatever their status says. No request counts twice.
func TestCutResponsesFail(t *testing.T) {
	f := &meter.Figures{Reasons: []meter.Reason{{Code: "member_disconnected", Requests: 4 + 20}, {Code: "limited", Requests: 7}, {Code: "tenant_paused", Requests: 3}}}
	f.Counts[meter.Status2xx], f.Counts[meter.Status4xx], f.Counts[meter.Status5xx], f.Counts[meter.Refused] = 95, 7, 4+3+1, 4+7+3
	if got := failures(f); got != (tally{100, 20 + 4 + 1}) {
		t.Error(got)
	}
}

// TestFailuresBesideOtherStatus: of 100 requests that members get, 15 fail. 40 more are refused.
func TestFailuresBesideOtherStatus(t *testing.T) {
	f := func(reason, amount string, status int) {
		t.Helper()
		figures := &meter.Figures{Counts: meter.Counts{meter.Status2xx: 75, meter.Status5xx: 10, meter.Refused: 40}, Reasons: []meter.Reason{{Code: reason, Requests: 40}}}
		figures.Counts[meter.ClassOf(status)] += 40
		figures.Amounts.AddAll(meter.Amounts{{Name: amount, N: 40}, {Name: meter.UnseenServed, N: 10}, {Name: meter.UnseenFailed, N: 5}})
		if got := failures(figures); got != (tally{100, 15}) {
			t.Errorf("%s with %d: %v", reason, status, got)
		}
	}
	f("tenant_read_only", meter.OrderedAs4xx, 423)
	f("tenant_suspended", meter.OrderedAs5xx, 503)
}

// TestDeadOldVersionIsNoMeasure: after a restart, its errors are all that is known of the time before.
func TestDeadOldVersionIsNoMeasure(t *testing.T) {
	for class, want := range map[int]Verdict{meter.Status5xx: Unclear, meter.Status2xx: Good} {
		j, start := newJudge("old", "new", 0), time.Unix(1e9, 0)
		j.beginStage(start, map[string][]meter.Figures{"acme": {{Counts: meter.Counts{meter.Status5xx: 1000}}}})
		served := &meter.Figures{}
		served.Counts[class] = 1000
		j.add(start.Add(time.Second), map[meter.Key]*meter.Figures{{Tenant: "acme", Domain: "new"}: served})
		if verdict, reason := j.decide(start.Add(time.Minute)); verdict != want {
			t.Errorf("%v (%s), want %v", verdict, reason, want)
		}
	}
}
