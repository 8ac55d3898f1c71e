package standby

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

const (
	sharedMembers = 4 // of as.shared.domain; the others belong to the private jet
	allMembers    = 6
	visitors      = 20
)

// day is a site in production: two load balancers with the shipped
// configuration and keepalived, six members with stock agents, and their
// visitors.
type day struct {
	t         *testing.T
	w         *world
	began     time.Time
	seed      uint64
	serial    atomic.Int64 // of certificates
	members   []*dayMember
	directory *directory
	posted    sync.Map // IDs of POST requests that have reached a member

	mu     sync.Mutex // guards what follows
	faults []fault
	homes  map[int]string       // members that have the visitors' sessions
	known  map[string]time.Time // tenants, with the time of their first response
	all    []*sent
	lost   int // sessions that ended with their member
	moved  []moved
	errors int
}

// fault is something that can make requests fail, whatever a load balancer
// does.
type fault struct {
	kind, subject string // "balancer", "member" or "directory", and its name
	from, until   time.Time
}

// TestDay is a day of operation in ten minutes. Load
// balancers and members restart and die, files change, packets get lost. Each
// response must belong to its request. A request may fail only if no load
// balancer could help. JETWAY_SEED repeats the order of the events.
func TestDay(t *testing.T) {
	harness.LongOnly(t)
	harness.LargeOnly(t)
	d := newDay(t)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	var clients, events sync.WaitGroup
	visiting, leave := context.WithCancel(context.Background())
	defer leave()
	for i := range visitors {
		v := &visitor{d: d, number: i, random: d.random(100 + i), tls: i%4 == 1, keeps: i%2 == 1}
		clients.Go(func() { v.run(visiting) })
	}
	for i, track := range [][]event{d.balancerEvents(), d.memberEvents(), d.siteEvents()} {
		events.Go(func() { d.play(ctx, d.random(i), track) })
	}
	events.Wait()
	leave()
	clients.Wait()
	for _, h := range d.w.hosts {
		stopLikeSystemd(t, h) // it writes the rest of its access log
	}
	d.judge()
}

func (d *day) random(n int) *rand.Rand { return rand.New(rand.NewPCG(d.seed, uint64(n))) }

func newDay(t *testing.T) *day {
	d := &day{t: t, seed: uint64(time.Now().UnixNano()), homes: map[int]string{}, known: map[string]time.Time{}}
	if s, err := strconv.ParseUint(os.Getenv("JETWAY_SEED"), 10, 64); err == nil {
		d.seed = s
	}
	t.Logf("JETWAY_SEED=%d", d.seed)
	d.w = newWorld(t, setup{gossip: true, prepare: d.shipped})
	d.directory = &directory{w: d.w}
	d.directory.start()
	t.Cleanup(func() { d.directory.server.Close() })
	t.Cleanup(func() {
		for _, m := range d.members {
			m.agent.stop()
			m.server.Close()
		}
	})
	for i := range allMembers {
		d.members = append(d.members, d.newMember(i))
	}
	d.allUp()
	d.began = time.Now()
	return d
}

// allUp waits until both load balancers use all members.
func (d *day) allUp() {
	d.t.Helper()
	harness.EventuallyNil(d.t, "all members are up", func() error {
		for _, h := range d.w.hosts {
			out, _ := h.command("members")
			if strings.Count(out, " up ") != allMembers {
				return fmt.Errorf("%s:\n%s", h.name, out)
			}
		}
		return nil
	})
}

// event is something that happens on this day.
type event struct {
	name string
	run  func(r *rand.Rand)
}

// play starts the events in random order. None repeats before all have
// happened.
func (d *day) play(ctx context.Context, r *rand.Rand, events []event) {
	for {
		for _, i := range r.Perm(len(events)) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Duration(r.IntN(2000)) * time.Millisecond):
			}
			d.say("begins: %s", events[i].name)
			began := time.Now()
			events[i].run(r)
			d.say("done after %.1f s: %s", time.Since(began).Seconds(), events[i].name)
		}
	}
}

func (d *day) say(format string, args ...any) {
	d.t.Helper()
	d.t.Logf("%6.1f s  %s", time.Since(d.began).Seconds(), fmt.Sprintf(format, args...))
}

// wrong reports something that must never happen.
func (d *day) wrong(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.errors++; d.errors <= 50 {
		d.t.Errorf("%6.1f s  WRONG: %s", time.Since(d.began).Seconds(), fmt.Sprintf(format, args...))
	}
}

// failing records a fault from now on. The returned function ends it.
func (d *day) failing(kind, subject string) (end func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = append(d.faults, fault{kind: kind, subject: subject, from: time.Now(), until: time.Now().Add(time.Hour)})
	n := len(d.faults) - 1
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.faults[n].until = time.Now()
	}
}

// start starts Jetway on a host. Like a service manager, it repeats this until
// Jetway runs.
func (d *day) start(h *host) {
	for range 5 {
		h.startJetway()
		select {
		case <-h.guard.gone:
			d.say("%s ended at its start:\n%s", h.name, h.guard.text())
		case <-time.After(time.Second):
			return
		}
	}
	d.wrong("%s does not start", h.name)
}

func (d *day) balancerEvents() []event {
	w, t := d.w, d.t
	on := func(name string, f func(active, other *host)) event {
		return event{name, func(*rand.Rand) {
			w.settled()
			active, other := w.active()
			d.say("%s is active", active.name)
			f(active, other)
			w.settled()
		}}
	}
	kill := func(h *host) {
		syscall.Kill(h.guard.jetway(t), syscall.SIGKILL)
		<-h.guard.gone
	}
	return []event{
		on("restart of the active load balancer", func(active, _ *host) {
			stopLikeSystemd(t, active)
			d.start(active)
		}),
		on("restart of the standby", func(_, other *host) {
			stopLikeSystemd(t, other)
			d.start(other)
		}),
		on("planned handover", func(active, _ *host) {
			out, _ := active.command("handover")
			d.say("jetway handover: %s", strings.TrimSpace(out))
		}),
		on("the active load balancer crashes", func(active, other *host) {
			end := d.failing("balancer", active.name)
			kill(active)
			other.takesOver(t)
			end()
			d.start(active)
		}),
		on("the standby crashes", func(_, other *host) {
			kill(other)
			d.start(other)
		}),
		on("the host of the active load balancer dies", func(active, other *host) {
			w.in("sw", "ip", "link", "set", "p-"+active.ns, "down")
			end := d.failing("balancer", active.name)
			active.killKeepalived()
			active.guard.kill()
			harness.Eventually(t, "the other host has the address", other.has)
			end()
			w.try(active.ns, "ip", "addr", "del", w.net+"9"+w.bits, "dev", "eth0")
			w.try(active.ns, "ss", "--tcp", "--kill") // else its kernel delivers old responses when it has the address again
			w.in("sw", "ip", "link", "set", "p-"+active.ns, "up")
			active.start()
		}),
		on("the cable of the active load balancer is out for 3 s", func(active, _ *host) {
			w.in("sw", "ip", "link", "set", "p-"+active.ns, "down")
			end := d.failing("balancer", active.name)
			time.Sleep(3 * time.Second)
			w.in("sw", "ip", "link", "set", "p-"+active.ns, "up")
			harness.Eventually(t, "one host has the address", func() bool { return w.owners() == 1 })
			end()
		}),
		on("guard of the active load balancer is killed", func(active, _ *host) {
			child := active.guard.jetway(t)
			syscall.Kill(active.guard.cmd.Process.Pid, syscall.SIGKILL)
			active.awaitEnd(t, child)
			d.start(active)
		}),
	}
}

func (d *day) memberEvents() []event {
	on := func(name string, f func(m *dayMember, r *rand.Rand)) event {
		return event{name, func(r *rand.Rand) {
			m := d.members[r.IntN(len(d.members))]
			d.say("%s: %s", m.name, name)
			f(m, r)
			d.allUp()
		}}
	}
	restart := func(m *dayMember) {
		m.server.Close()
		time.Sleep(time.Second)
		m.start()
	}
	return []event{
		on("a member's machine dies and comes back", func(m *dayMember, r *rand.Rand) {
			end := d.failing("member", m.name)
			m.agent.kill()
			m.kill()
			time.Sleep(time.Duration(2000+r.IntN(6000)) * time.Millisecond)
			m.start()
			m.startAgent()
			end()
		}),
		on("a member crashes and starts again", func(m *dayMember, r *rand.Rand) {
			end := d.failing("member", m.name)
			m.kill()
			time.Sleep(time.Duration(200+r.IntN(2000)) * time.Millisecond)
			m.start()
			end()
		}),
		on("a member is drained and updated", func(m *dayMember, _ *rand.Rand) {
			d.setDrain(m, true)
			d.idle(m)
			restart(m)
			d.setDrain(m, false)
		}),
		on("a member announces that it drains, and is updated", func(m *dayMember, _ *rand.Rand) {
			tags := func(args ...string) {
				out, err := d.w.try("mem", append([]string{harness.Serf(d.t), "tags", "-rpc-addr=" + m.ip + ":7373"}, args...)...)
				harness.CheckSerfTags(d.t, out, err)
			}
			tags("-set", "state=draining")
			d.idle(m)
			restart(m)
			tags("-delete", "state")
		}),
	}
}

// command repeats a command until it works, because the load balancer may be
// restarting.
func (d *day) command(h *host, args ...string) {
	d.t.Helper()
	harness.EventuallyNil(d.t, "jetway "+args[0], func() error {
		if out, err := h.command(args...); err != nil {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
}

// setDrain drains a member, or ends this. It repeats the command until both
// load balancers show it, because the first one can die before its peer gets
// the change.
func (d *day) setDrain(m *dayMember, on bool) {
	d.t.Helper()
	command := "undrain"
	if on {
		command = "drain"
	}
	harness.EventuallyNil(d.t, command+" "+m.name, func() error {
		for i, h := range d.w.hosts {
			if out, _ := h.command("members"); strings.Contains(out, " draining ") != on || !strings.Contains(out, m.name) {
				d.command(d.w.hosts[i], command, m.name)
				return fmt.Errorf("%s:\n%s", h.name, out)
			}
		}
		return nil
	})
}

// idle waits until a draining member has no sessions and no requests.
func (d *day) idle(m *dayMember) {
	d.t.Helper()
	since := time.Now()
	harness.Eventually(d.t, m.name+" has no sessions", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		for _, home := range d.homes {
			if home == m.name {
				since = time.Now()
			}
		}
		if m.inFlight.Load() > 0 {
			since = time.Now()
		}
		return time.Since(since) > time.Second
	})
}

func (d *day) siteEvents() []event {
	w := d.w
	hosts := 0
	both := func(f func(h *host)) {
		for _, h := range w.hosts {
			f(h)
		}
	}
	return []event{
		{"a host name is added and the file loaded", func(*rand.Rand) {
			hosts++
			both(func(h *host) {
				b, err := os.ReadFile(h.conf)
				if err != nil {
					d.t.Fatal(err)
				}
				text := strings.Replace(string(b), "hosts: [as.example.com", fmt.Sprintf("hosts: [as.example.com, shop%d.example.com", hosts), 2)
				if err := os.WriteFile(h.conf, []byte(text), 0o600); err != nil {
					d.t.Fatal(err)
				}
				d.command(h, "reload")
			})
		}},
		{"logs are rotated", func(*rand.Rand) {
			both(func(h *host) {
				log := filepath.Join(filepath.Dir(h.conf), "access.log")
				os.Rename(log, fmt.Sprintf("%s.%d", log, time.Now().UnixNano()))
				pids, _ := exec.Command("ip", "netns", "pids", w.prefix+h.ns).Output()
				for _, field := range strings.Fields(string(pids)) { // kill -USR1 $(pidof jetway)
					if name, _ := os.ReadFile("/proc/" + field + "/comm"); string(name) == "jetway\n" {
						pid, _ := strconv.Atoi(field)
						syscall.Kill(pid, syscall.SIGUSR1)
					}
				}
			})
		}},
		{"certificates are renewed", func(*rand.Rand) {
			both(func(h *host) { d.writeCertificate(w, filepath.Dir(h.conf)) })
		}},
		{"2 % of the packets get lost for 5 s", func(*rand.Rand) {
			for _, ns := range []string{"cl", "mem"} {
				w.in(ns, "nft", "add table inet t; add chain inet t i { type filter hook input priority 0; }; add chain inet t o { type filter hook output priority 0; };"+
					"add rule inet t i meta l4proto tcp numgen random mod 100 < 2 drop; add rule inet t o meta l4proto tcp numgen random mod 100 < 2 drop")
			}
			time.Sleep(5 * time.Second)
			for _, ns := range []string{"cl", "mem"} {
				w.in(ns, "nft", "delete table inet t")
			}
		}},
		{"a scanner looks for scripts", func(r *rand.Rand) {
			v := &visitor{d: d, random: r}
			for i := range 40 {
				s := &sent{method: "GET", start: time.Now()}
				v.exchange(s, fmt.Sprintf("/t/t1.com/wp-%d.php", i), "")
				v.close()
			}
		}},
		{"the tenant directory refuses connections", func(*rand.Rand) {
			end := d.failing("directory", "")
			d.directory.server.Close()
			time.Sleep(6 * time.Second)
			d.directory.start()
			time.Sleep(directoryRetry)
			end()
		}},
		{"the tenant directory hangs", func(*rand.Rand) {
			end := d.failing("directory", "")
			d.directory.hangs.Store(true)
			time.Sleep(6 * time.Second)
			d.directory.server.Close()
			d.directory.start()
			time.Sleep(directoryRetry)
			end()
		}},
	}
}
