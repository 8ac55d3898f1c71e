// Package operate tests from outside what operators see and do: the admin API
// and its protection, commands, upgrades, logs and metrics, and the dashboard in a
// real browser, which is driven over the DevTools protocol of Chromium.
package operate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// run runs jetway with args, checks its exit code and returns its output,
// including standard error.
func run(t testing.TB, code int, args ...string) string {
	t.Helper()
	return runWith(t, code, nil, args...)
}

func runWith(t testing.TB, code int, env []string, args ...string) string {
	t.Helper()
	program := harness.Binary(t) // first, because building it can take longer than the time limit
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Dir = t.TempDir()
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	if got := cmd.ProcessState.ExitCode(); got != code {
		t.Fatalf("jetway %s exited with %d, want %d:\n%s", strings.Join(args, " "), got, code, &out)
	}
	return harness.WithoutProgress(out.String())
}

// site is one Jetway with one member.
type site struct {
	*harness.Jetway
	port   int
	member *harness.TestMember
}

const host = "a.example.com"

// conf returns a configuration. admin and more have other keys of its first
// section.
func conf(port, admin int, member *harness.TestMember, adminKeys, more string) string {
	return fmt.Sprintf(`loadbalancer:
  name: ${JETWAY_NAME:-lb1}
  listeners: [{name: http, address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"%s}
  timeouts: {connect: 20s}
%s
membership:
  static:
    - {id: w1, domain: shop, host: 127.0.0.1, http: %d}
tenants:
  identify: [{path: "/t/{tenant}/"}]
  directory: {file: tenants.csv}
services:
  shop: {hosts: [%s], domains: {shop: {}}}
`, port, admin, adminKeys, more, member.Port, host)
}

// siteOf returns a load balancer of a fleet that has started.
func siteOf(n *harness.Node) site {
	return site{Jetway: n.Jetway, port: int(netip.MustParseAddrPort(n.HTTP).Port())}
}

func start(t testing.TB, adminKeys, more string, opts ...harness.Option) site {
	t.Helper()
	m := harness.StartMember(t, "w1", nil)
	port, admin := harness.FreePort(t), harness.FreePort(t)
	opts = append([]harness.Option{harness.WithFile("tenants.csv", "acme,42,true,gold\n")}, opts...)
	return site{harness.Start(t, conf(port, admin, m, adminKeys, more), opts...), port, m}
}

// ask sends one request and returns the response.
func (s site) ask(t testing.TB, raw string) *harness.Answer {
	t.Helper()
	c := harness.Dial(t, harness.Loopback(s.port))
	if err := c.Send(raw); err != nil {
		t.Fatal(err)
	}
	a, err := c.Await("GET", harness.ClientTimeout)
	if err != nil {
		t.Fatal(err)
	}
	c.CloseWrite()
	c.AwaitEOF(harness.ClientTimeout) // Jetway counts a request after its response, and before it closes
	c.Close()
	return a
}

// load sends requests at a fixed rate on a few open connections. It measures
// the time from the moment when each request was due.
type load struct {
	*harness.Load
	kept []time.Duration // by collect
}

func startLoad(t testing.TB, port, conns int, perSecond float64) *load {
	step, due := time.Duration(float64(conns)/perSecond*float64(time.Second)), make([]time.Time, conns)
	for i := range due {
		due[i] = time.Now().Add(step * time.Duration(i) / time.Duration(conns))
	}
	return &load{Load: harness.StartLoadOf(t, conns, 0, func(ctx context.Context, l *harness.Load, i int) error {
		conn, err := net.DialTimeout("tcp", harness.Loopback(port), harness.ClientTimeout)
		if err != nil {
			return err
		}
		defer conn.Close()
		for c := harness.NewClient(conn); ctx.Err() == nil; due[i] = due[i].Add(step) {
			time.Sleep(time.Until(due[i]))
			if _, err := c.Fetch("GET / HTTP/1.1\r\nHost: " + host + "\r\n\r\n"); err != nil {
				return err
			}
			l.Record(time.Since(due[i]))
		}
		return nil
	})}
}

// p99 returns the 99th percentile of the times since the last call.
func (l *load) p99() (p99 time.Duration, n int) {
	times := append(l.kept, l.TakeTimes()...)
	l.kept = nil
	return harness.P99(times), len(times)
}

// tokenFile writes a token file that only this user can read, and returns its
// name.
func tokenFile(t testing.TB, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}
