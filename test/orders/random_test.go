package orders

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestRandomFaults gives orders of every kind while load balancers crash, stop, are cut off, and lose their folders. The
// seed fixes the choices, but not the timing, so it is judged by what has happened. JETWAY_SEED and JETWAY_ROUNDS choose other runs.
func TestRandomFaults(t *testing.T) { playStorms(t, 3, func(*fleet, uint64) {}) }

// playStorms makes so many runs in the short form. prepare changes the fleet before its start.
func playStorms(t *testing.T, short int, prepare func(f *fleet, seed uint64)) {
	harness.Thorough(t)
	first, _ := strconv.ParseUint(os.Getenv("JETWAY_SEED"), 10, 64)
	rounds, err := strconv.ParseUint(os.Getenv("JETWAY_ROUNDS"), 10, 64)
	if err != nil {
		rounds = uint64(harness.Scale(short, 100))
	}
	var sum tally
	t.Cleanup(func() { t.Logf("%d runs: %s", rounds, &sum) })
	for seed := first; seed < first+rounds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			shapes := [][]string{{"eu", "eu"}, {"eu", "eu", "eu"}, {"eu", "eu", "us"}}
			f := newFleet(t, shapes[seed%3]...)
			prepare(f, seed)
			s := &storm{fleet: f.start(), seed: seed, tally: &sum, history: newHistory(), over: make(chan struct{})}
			s.hasDatabase = f.primary != nil
			s.play(harness.Scale(3, 5))
		})
	}
}

// storm is one run.
type storm struct {
	*fleet
	*history
	seed  uint64
	tally *tally
	over  chan struct{}
}

// rest waits for a random time, and reports whether the run goes on.
func (s *storm) rest(r *rand.Rand, most time.Duration) bool {
	select {
	case <-s.over:
		return false
	case <-time.After(time.Duration(r.Int64N(int64(most)))):
		return true
	}
}

func (s *storm) isOver() bool {
	select {
	case <-s.over:
		return true
	default:
		return false
	}
}

func pick[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

func (s *storm) play(faults int) {
	var all sync.WaitGroup
	streams := uint64(0)
	start := func(work func(*rand.Rand)) {
		streams++
		r := rand.New(rand.NewPCG(s.seed, streams))
		all.Go(func() { work(r) })
	}
	for _, k := range kinds() {
		if !k.needsAll && k.name != "keys" {
			start(func(r *rand.Rand) { s.operate(r, k) })
		}
	}
	start(s.revoke)
	start(s.addTenants)
	for _, tenant := range []string{"cut1", "cut2"} {
		start(func(r *rand.Rand) { s.cutOver(r, tenant) })
	}
	for _, b := range s.all {
		start(func(r *rand.Rand) { s.watch(r, b) })
	}
	func() {
		defer all.Wait()
		defer close(s.over)
		for r := rand.New(rand.NewPCG(s.seed, 0)); faults > 0; faults-- {
			s.rest(r, 3*time.Second)
			s.disturb(r)
		}
	}()
	s.settleAll()
	for _, k := range s.subjects() {
		for _, b := range s.reach(k) {
			s.observe(k, b)
		}
	}
	s.judge(s.fleet, s.tally)
}

func (s *storm) reach(k kind) []*balancer {
	if k.oneSite {
		return s.home()
	}
	return s.all
}

func (s *storm) settleAll() {
	began := time.Now()
	s.settle()
	s.noteSettled(began)
}

func (s *storm) end(b *balancer, inOrder bool) {
	s.noteUnsteady(b)
	if inOrder {
		syscall.Kill(b.Current(), syscall.SIGTERM)
		harness.Eventually(s.t, b.Name+" stops", func() bool { return !harness.Running(b.Current()) })
	}
	b.KillAll()
}

func (s *storm) back(all ...*balancer) {
	for _, b := range all {
		b.StartAgain(s.t)
	}
	for _, b := range all {
		b.AwaitReady()
		s.noteSteady(b)
	}
}

type fault struct {
	name string
	play func()
}

// disturb plays one fault, and ends it.
func (s *storm) disturb(r *rand.Rand) {
	t, b := s.t, pick(r, s.all)
	other, link := pick(r, s.others(b)), pick(r, []harness.Link{harness.Closed, harness.Silent})
	wait := func() { s.rest(r, 4*time.Second) }
	end, back := s.end, s.back
	loseFolder := func(copy string) {
		s.cut(link, b, s.others(b)...)
		wait()
		end(b, false)
		s.noteLoss(b)
		if err := os.RemoveAll(b.state()); err != nil {
			t.Fatal(err)
		}
		os.Rename(copy, b.state()) // without a copy it stays empty
		back(b)
		wait()
		s.heal()
		s.settleAll()
	}
	faults := []fault{
		{"isolate", func() { s.cut(link, b, s.others(b)...); wait() }},
		{"cut a pair", func() { s.cut(link, b, other); wait() }},
		{"let one side dial", func() {
			s.cut(harness.Closed, b, other)
			s.heal()
			b.CutOutgoing(harness.NoNew, other.Node)
			wait()
		}},
		{"freeze", func() {
			syscall.Kill(b.Current(), syscall.SIGSTOP)
			wait()
			syscall.Kill(b.Current(), syscall.SIGCONT)
		}},
		{"restart", func() { end(b, true); wait(); back(b) }},
		{"kill", func() { end(b, false); wait(); back(b) }},
		{"kill all", func() {
			for _, b := range s.all {
				end(b, false)
			}
			back(s.all...)
		}},
		{"isolate and kill another", func() { s.cut(link, b, s.others(b)...); wait(); end(other, false); back(other) }},
		{"kill two", func() {
			end(b, false)
			wait()
			end(other, false)
			back(b)
			wait()
			back(other)
		}},
		{"full disk", func() { b.fillDisk(t, true); wait(); end(b, false); back(b) }},
		{"upgrade", func() {
			s.noteUnsteady(b)
			b.upgrade(t)
			wait()
			end(b, true) // the first process would stay
			back(b)
		}},
		{"empty folder in a partition", func() { loseFolder("") }},
		{"old folder in a partition", func() {
			copy := t.TempDir() + "/state"
			end(b, false)
			if err := os.CopyFS(copy, os.DirFS(b.state())); err != nil {
				t.Fatal(err)
			}
			os.Chmod(copy, 0o700)
			back(b)
			wait()
			loseFolder(copy)
		}},
	}
	if s.hasDatabase {
		if s.settleAll(); r.IntN(4) > 0 { // now the database has all that it has missed
			faults = s.faultsWithDatabase(r, b, link, wait)
		}
	}
	fault := pick(r, faults)
	s.say("%s: %s, other %s, link %d", fault.name, b.Name, other.Name, link)
	s.tally.add("faults", 1)
	if s.hasDatabase {
		s.tally.add("fault: "+fault.name, 1)
	}
	fault.play()
	s.heal()
	s.say("healed")
}

// operate gives the orders of a kind, one after another.
func (s *storm) operate(r *rand.Rand, k kind) {
	for n := 1; s.rest(r, 1500*time.Millisecond); n++ {
		s.order(k, n, pick(r, s.reach(k)), s.reach(k))
	}
}

func (s *storm) revoke(r *rand.Rand) {
	for n := 1; n < keyCount && s.rest(r, 2*time.Second); n++ {
		s.order(revocation(n), 1, pick(r, s.all), s.all)
	}
}

func (s *storm) addTenants(r *rand.Rand) {
	for n := 0; s.rest(r, 2*time.Second); n++ {
		b, began := pick(r, s.all), time.Now()
		if id := b.newID(fmt.Sprint("new", n)); id != 0 {
			s.noteID(id, b, began)
		}
	}
}

// watch looks at the effects of orders, and sends requests of the tenants with cutovers.
func (s *storm) watch(r *rand.Rand, b *balancer) {
	var requests sync.WaitGroup
	defer requests.Wait()
	for n := 0; s.rest(r, 60*time.Millisecond); n++ {
		if k := pick(r, s.subjects()); slices.Contains(s.reach(k), b) {
			s.observe(k, b)
		}
		if tenant := pick(r, []string{"cut1", "cut2"}); n%4 == 0 {
			requests.Go(func() {
				b.request("POST", tenant+".app.test", fmt.Sprintf("/%s/%s/%d", tenant, b.Name, time.Since(s.began)), "")
			})
		}
	}
}

// cutOver moves a tenant again and again, as "jetway tenants cutover" does.
func (s *storm) cutOver(r *rand.Rand, tenant string) {
	at := "a"
	insist := func(path, begin string) {
		for try, sitesDiffer := 0, false; ; try++ {
			b := pick(r, s.all)
			if strings.HasSuffix(path, "resume") && (sitesDiffer || try > 20) { // or a lost one was a witness
				path += "?force=1"
			}
			isOver := s.isOver()
			result := b.post("/tenants/" + tenant + path)
			sitesDiffer = isOver && strings.Contains(result.text, "because for *.rel.test") // by a release that nobody will end
			if s.say("%s %s%s: %d %s", b.Name, tenant, path, result.status, brief(result)); result.isConfirmed() {
				return
			}
			if strings.Contains(result.text, "begin the cutover again") { // only a lost folder knew that it was quiet
				b.post(begin)
			}
			if time.Sleep(300 * time.Millisecond); try > 200 {
				s.t.Errorf("%s%s does not succeed", tenant, path)
				return
			}
		}
	}
	for n := 0; s.rest(r, 2*time.Second) && !s.t.Failed(); n++ {
		b, id := pick(r, s.all), fmt.Sprint("cutover-", n)
		to := pick(r, slices.DeleteFunc([]string{"a", "b", "c"}, func(d string) bool { return d == at }))
		begin := fmt.Sprintf("/tenants/%s/cutover?service=app&to=%s&id=%s", tenant, to, id)
		result := b.post(begin)
		if s.say("%s %s cutover to %s: %d %s", b.Name, tenant, to, result.status, brief(result)); result.status == 200 {
			s.noteOwner(tenant, "")
			s.rest(r, 1500*time.Millisecond)
			if r.IntN(3) > 0 {
				at = to
				s.noteOwner(tenant, at)
				s.tally.add("cutovers finished", 1)
				insist("/cutover/finish?id="+id, begin)
				continue
			}
			s.noteOwner(tenant, at)
		}
		insist("/resume", "")
	}
}

func brief(r result) string {
	if r.status == 200 {
		return cmp.Or(strings.Join(r.Lacking, " "), "all")
	}
	return strings.Join(strings.Fields(r.text), " ")
}
