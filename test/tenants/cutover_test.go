package tenants

import (
	"database/sql"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"jetway/test/harness"
)

func other(domain string) string { return map[string]string{"a": "b", "b": "a"}[domain] }

// TestCutover moves a tenant while clients write through two load balancers. No request fails, and no row is lost.
func TestCutover(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	c := startCells(t, cellOptions{sites: []string{"", ""}})
	w := c.startWriters(4)
	w.await()
	c.run(0, 0, "would be paused on 2 load balancers, and move from a to b", "move", "acme", "--to", "b", "--cutover", "--dry-run")
	c.run(0, 1, "the command failed: exit status 1; acme is served where it was", cutoverArgs("b", "false")...)
	c.expect(c.send(1, "GET", "/t/acme/"), 200, "a")
	c.run(1, 0, "has moved from a to b", cutoverArgs("b", c.copy...)...)
	w.await()
	if w.check("b"); len(w.failed) > 0 {
		t.Errorf("a request failed: %v", w.failed[0])
	}
	c.run(0, 1, "already in domain b; nothing has changed", cutoverArgs("b", "true")...)
	c.run(0, 0, "cutover", "tenants", "show", "acme")
	c.run(0, 0, "b, by a cutover", "explain", "GET", "http://app.test/t/acme/")
	c.lbs[0].Kill()
	c.lbs[1].Kill()
	c.lbs[0].StartAgain(t)
	c.expect(c.send(0, "GET", "/t/acme/"), 200, "b")
	c.expect(c.send(0, "GET", "/t/zed/"), 200, "a")
}

func longOnly(t *testing.T) {
	if !harness.Long() {
		t.Skip("needs JETWAY_LONG=1")
	}
}

// usePostgres gives each domain a server of its own, and copies with the command of the manual.
func (c *cells) usePostgres() {
	c.dbs = map[string]*sql.DB{}
	for _, domain := range []string{"a", "b"} {
		port := harness.StartPostgres(c.t).Port
		db, err := sql.Open("pgx", fmt.Sprintf("host=127.0.0.1 port=%d user=jetway dbname=jetway sslmode=disable search_path=acme", port))
		if err == nil {
			_, err = db.Exec("CREATE SCHEMA acme; CREATE TABLE rows (n bigint)")
		}
		if err != nil {
			c.t.Fatal(err)
		}
		db.SetMaxIdleConns(16)
		c.dbs[domain] = db
		c.t.Cleanup(func() { db.Close() })
		c.t.Setenv("DB_"+domain, fmt.Sprintf("postgres://jetway@127.0.0.1:%d/jetway", port))
	}
	page, err := os.ReadFile("../../docs/cutover.md")
	script := regexp.MustCompile("(?s)```sh\n(#!/bin/bash\n.*?)```").FindSubmatch(page)
	if script == nil {
		c.t.Fatalf("docs/cutover.md has no script: %v", err)
	}
	c.copy = []string{filepath.Join(c.dir, "copy.sh")}
	os.WriteFile(c.copy[0], script[1], 0o700)
}

// TestCutoverWithPostgres moves a tenant 20 times with pg_dump | psql.
func TestCutoverWithPostgres(t *testing.T) {
	longOnly(t)
	c := startCells(t, cellOptions{sites: []string{"", ""}})
	c.usePostgres()
	w, home := c.startWriters(8), "a"
	var own []time.Duration
	for i := range 20 {
		w.await()
		home = other(home)
		out := c.run(i%2, 0, "has moved", cutoverArgs(home, c.copy...)...)
		command, _ := time.ParseDuration(strings.TrimSpace(regexp.MustCompile(`command took (\S+)`).FindStringSubmatch(out)[1]))
		own = append(own, (w.await() - command).Round(time.Millisecond))
	}
	if w.check(home); len(w.failed) > 0 {
		t.Errorf("a request failed: %v", w.failed[0])
	}
	slices.Sort(own)
	t.Logf("longest request less the time of the command: median %v, at most %v", own[10], own[19])
}

// TestCutoverScenes kills, stops, freezes or upgrades a load balancer, or kills the command line, at each step of a cutover.
// JETWAY_SEED and JETWAY_ROUNDS choose the scenes.
func TestCutoverScenes(t *testing.T) {
	longOnly(t)
	seed, _ := strconv.ParseUint(os.Getenv("JETWAY_SEED"), 10, 64)
	rounds, err := strconv.Atoi(os.Getenv("JETWAY_ROUNDS"))
	if err != nil {
		rounds = 40
	}
	for name, sites := range map[string][]string{"postgres": {"", ""}, "sites": {"eu", "eu", "us"}} {
		t.Run(name, func(t *testing.T) {
			c := startCells(t, cellOptions{sites: sites, tenants: "  pause: {abandoned: 500ms}\n"})
			if name == "postgres" {
				c.usePostgres()
			}
			w, home, random := c.startWriters(6), "a", rand.New(rand.NewPCG(seed, uint64(len(sites))))
			hasMoved := false
			for i := range rounds {
				w.await()
				home = c.playScene(random, home, i)
				hasMoved = hasMoved || home != "a"
			}
			if !hasMoved && rounds >= 10 {
				t.Error("no cutover has succeeded")
			}
			w.await()
			w.check(home)
		})
	}
}

// playScene disturbs one cutover, does what an operator would do afterwards, and returns the domain of the tenant.
func (c *cells) playScene(random *rand.Rand, home string, round int) string {
	t, at, n := c.t, random.IntN(len(c.lbs)), random.IntN(len(c.lbs))
	steps, faults := []string{"pausing", "copying", "finishing"}, []string{"kill", "stop", "freeze", "upgrade", "kill the command line", "kill all"}
	step, fault, victim := steps[round%3], faults[random.IntN(len(faults))], c.lbs[n]
	mark := filepath.Join(c.dir, fmt.Sprint("mark", round))
	cmd, out := c.command(at, cutoverArgs(other(home), append([]string{"sh", "-c", `: >"$0.copying"; sleep 0.05; "$@"; code=$?; : >"$0.finishing"; exit $code`, mark}, c.copy...)...)...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { cmd.Wait(); close(ended) }()
	has := func(step string) bool { _, err := os.Stat(mark + "." + step); return err == nil }
	for waiting := step != "pausing"; waiting && !has(step); {
		select {
		case <-ended:
			waiting = false
		case <-time.After(200 * time.Microsecond):
		}
	}
	time.Sleep(time.Duration(random.IntN(map[string]int{"pausing": 60_000, "copying": 40_000, "finishing": 8_000}[step])) * time.Microsecond)
	away := time.Duration(random.IntN(2500)) * time.Millisecond
	switch fault {
	case "kill":
		victim.KillAll()
		time.Sleep(away)
		victim.StartAgain(t)
	case "stop":
		victim.Stop()
		victim.StartAgain(t)
	case "freeze":
		syscall.Kill(victim.Current(), syscall.SIGSTOP)
		time.Sleep(2 * away)
		syscall.Kill(victim.Current(), syscall.SIGCONT)
	case "upgrade":
		if text, err := victim.Upgrade(t); err != nil {
			t.Fatalf("%v: %s", err, text)
		}
	case "kill the command line":
		cmd.Process.Kill()
	case "kill all":
		for _, lb := range c.lbs {
			lb.KillAll()
		}
		for _, i := range random.Perm(len(c.lbs)) {
			c.lbs[i].StartAgain(t)
		}
	}
	<-ended
	harness.Eventually(t, "the command has ended", func() bool { return !has("copying") || has("finishing") })
	harness.EventuallyNil(t, "the tenant is resumed", func() error {
		resume, text := c.command(random.IntN(len(c.lbs)), "tenants", "resume", "acme")
		if err := resume.Run(); err != nil || !strings.Contains(text.String(), fmt.Sprint(len(c.lbs), " load balancers")) {
			return fmt.Errorf("%v: %s", err, text)
		}
		return nil
	})
	now, code := c.send(0, "GET", "/t/acme/").body, cmd.ProcessState.ExitCode()
	t.Logf("lb%d, %s: %s lb%d: %s -> %s, exit code %d: %s", at, step, fault, n, home, now, code, lastLine(out.String()))
	if code == 0 && now != other(home) || code == 1 && now != home || other(now) == "" {
		t.Fatalf("the tenant is in %q:\n%s", now, out)
	}
	for i := range c.lbs {
		c.expect(c.send(i, "GET", "/t/acme/"), 200, now)
	}
	return now
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndex(text, "\n")+1:]
}

// TestPause: what a pause waits for, what it ends, and what it survives.
func TestPause(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	c := startCells(t, cellOptions{sites: []string{"", ""}, drain: "10m", tenants: "  pause: {time: 10m, requests: 2, drain: 200ms, abandoned: 1s}\n"})
	socket := harness.Dial(t, c.lbs[1].HTTP)
	socket.Send("GET /t/acme/socket HTTP/1.1\r\nHost: app.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
	events, write := c.later(0, "GET", "/t/acme/events"), c.later(1, "POST", "/t/acme/block")
	harness.Eventually(t, "three requests are in flight", func() bool { return c.busy() == 3 })
	if _, err := c.lbs[1].Upgrade(t); err != nil { // the old process keeps its clients
		t.Fatal(err)
	}
	harness.Eventually(t, "only the write is left", func() bool {
		return strings.Contains(c.run(0, 1, "the tenant stays paused", "tenants", "pause", "acme", "--timeout", "1s"), "have not ended in time: 1 at lb1;") && c.busy() == 1
	})
	c.expect(<-events, 0, "EOF")
	c.unblock()
	c.expect(<-write, 200, "a")
	c.run(0, 0, "no request in flight on 2 load balancers", "tenants", "pause", "acme")

	held := []<-chan reply{c.later(1, "POST", "/t/acme/"), c.later(1, "GET", "/t/acme/")}
	c.awaitOrders(0, `"held": 2`)
	if got := c.send(1, "GET", "/t/acme/"); got.status != 503 || got.header.Get("Retry-After") == "" || !strings.Contains(got.body, "tenant_paused") {
		t.Errorf("over the limit: %v", got)
	}
	c.expect(c.send(1, "GET", "/t/zed/"), 200, "a")
	c.run(0, 0, "2 requests are held", "tenants", "show", "acme")
	c.lbs[0].Kill()
	c.run(1, 1, "add --without lb0; nothing has changed", "tenants", "pause", "zed")
	c.expect(c.send(1, "GET", "/t/zed/"), 200, "a")
	os.RemoveAll(filepath.Join(c.lbs[0].Dir, "state")) // it learns of the pause before it serves the tenant
	c.lbs[0].StartAgain(t)
	held = append(held, c.later(0, "GET", "/t/acme/"))
	c.awaitOrders(1, `"held": 3`)

	// The place changes during the pause, at first only on one load balancer.
	moved := func(i int) string { return strings.Replace(c.conf[i], "{tenant_range: none}", "{tenants: [acme]}", 1) }
	c.lbs[0].ReloadAndWait(t, moved(0))
	c.run(0, 1, "lb0 would send it to b, and lb1 to a", "tenants", "resume", "acme")
	c.lbs[1].WriteFile(t, "loadbalancer.conf", moved(1))
	c.run(0, 0, "is resumed on 2 load balancers", "tenants", "resume", "acme")
	for _, done := range held {
		c.expect(<-done, 200, "b")
	}

	// A write whose client has left still counts.
	client := harness.Dial(t, c.lbs[0].HTTP)
	client.Send("POST /t/acme/block HTTP/1.1\r\nHost: app.test\r\nContent-Length: 0\r\n\r\n")
	harness.Eventually(t, "the write is in flight", func() bool { return c.busy() == 1 })
	pause, out := c.command(1, "tenants", "pause", "acme", "--timeout", "3s")
	pause.Start()
	c.awaitOrders(0, `"pause"`)
	client.Conn.Close()
	if pause.Wait() == nil {
		t.Errorf("the member still works, but: %s", out)
	}
	c.unblock()

	// The place of a cutover ends when all configurations have it.
	c.run(0, 0, "has moved from b to a", cutoverArgs("a", "true")...)
	c.run(0, 0, "a cutover places 1 tenants (acme)", "check", "-c", filepath.Join(c.lbs[0].Dir, "loadbalancer.conf"), "--against", "live")
	for i, lb := range c.lbs {
		lb.WriteFile(t, "loadbalancer.conf", c.conf[i])
		c.run(i, 0, "", "reload")
	}
	c.awaitOrders(1, `"count": 0`)
	c.expect(c.send(0, "GET", "/t/acme/"), 200, "a")

	// A forced cutover replaces a move, and a later move counts again.
	c.run(0, 0, "moves from a to b", "move", "acme", "--to", "b")
	c.run(0, 1, "both a and b can have data", cutoverArgs("a", "true")...)
	c.run(0, 0, "has moved from b to a", slices.Insert(cutoverArgs("a", "true"), 1, "--force")...)
	c.expect(c.send(1, "GET", "/t/acme/"), 200, "a")
	c.run(1, 0, "moves from a to b", "move", "acme", "--to", "b")
	harness.Eventually(t, "the move counts", func() bool { return c.send(0, "GET", "/t/acme/").body == "b" })

	c.lbs[1].KillAll()
	c.run(0, 0, "no request in flight on 1 load balancer",
		"tenants", "pause", "acme", "--without", "lb1,"+c.lbs[1].Peer)
	c.run(0, 0, "is resumed on 1 load balancer", "tenants", "resume", "acme")
}

// TestResumeAfterFailover: the peer that is left can resume a tenant by itself, unless its place has changed.
func TestResumeAfterFailover(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	c := startCells(t, cellOptions{sites: []string{"", ""}})
	c.run(0, 0, "is paused", "tenants", "pause", "acme")
	c.run(0, 0, "is paused", "tenants", "pause", "zed")
	c.lbs[0].Kill()
	held := c.later(1, "POST", "/t/zed/")
	c.awaitOrders(1, `"held": 1`)
	c.lbs[1].WriteFile(t, "loadbalancer.conf", strings.Replace(c.conf[1], "{tenant_range: none}", "{tenants: [acme]}", 1))
	c.run(1, 0, "follows when it can: lb0", "tenants", "resume", "zed")
	c.expect(<-held, 200, "a")
	c.run(1, 1, "its place has changed", "tenants", "resume", "acme")
	c.run(1, 0, "is resumed", "tenants", "resume", "acme", "--without", "lb0")
	c.expect(c.send(1, "GET", "/t/acme/"), 200, "b")
}

// TestCutoverAtSites: one site has no members, and passes all requests on.
func TestCutoverAtSites(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	c := startCells(t, cellOptions{sites: []string{"eu", "eu", "empty"}})
	w, home := c.startWriters(6), "a"
	for i := range 6 {
		w.await()
		home = other(home)
		c.run(i%3, 0, "no request in flight on 3 load balancers", cutoverArgs(home, c.copy...)...)
	}
	w.await()
	if w.check(home); len(w.failed) > 0 {
		t.Errorf("a request failed: %v", w.failed[0])
	}
	c.lbs[1].Kill()
	c.run(2, 1, "add --without lb1; nothing has changed", "tenants", "pause", "acme")
	c.lbs[2].Kill()
	c.run(0, 0, "follows when it can", "tenants", "state", "acme", "suspended")
	c.lbs[2].StartAgain(t)
	c.expect(c.send(2, "GET", "/t/acme/"), 403, "tenant_suspended")
}

// TestPauseAfterRestart: a member can still work on a write that only the last process knew.
func TestPauseAfterRestart(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	for _, how := range []string{"upgrade", "restart"} {
		c := startCells(t, cellOptions{sites: []string{""}, tenants: "  pause: {abandoned: 10m}\n"})
		c.run(0, 0, "no request in flight", "tenants", "pause", "zed")
		if lb := c.lbs[0]; how == "restart" {
			lb.Stop()
			lb.StartAgain(t)
		} else if text, err := lb.Upgrade(t); err != nil {
			t.Fatalf("%v: %s", err, text)
		}
		harness.Eventually(t, "a pause waits after the "+how, func() bool {
			pause, out := c.command(0, "tenants", "pause", "acme", "--timeout", "1s", "--drain", "1ms")
			return pause.Run() != nil && strings.Contains(out.String(), "requests have not ended in time")
		})
	}
}
