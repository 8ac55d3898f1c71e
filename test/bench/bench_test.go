//go:build linux

package main

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"testing"
	"text/template"
	"time"

	"jetway/test/harness"
)

// TestMain lets this test binary also run as a client or member process.
func TestMain(m *testing.M) {
	if role := os.Getenv(roleVariable); role != "" {
		if err := play(role); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// TestClient sends every kind of load directly to a member.
func TestClient(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	runtime.LockOSThread() // see process; the thread ends with the test
	members, ports, err := startMembers(t.Context(), 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer members.stop()
	f := func(name string, l load, want string) {
		t.Helper()
		l.Target = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), uint16(ports[0]))
		l.Host, l.Conns, l.Proxy = benchHost, 4, members.pid()
		l.Warm, l.Measure = 20*time.Millisecond, 200*time.Millisecond
		var o *outcome
		for done := false; !done; l.Measure *= 2 { // a slow machine may need more time
			var err error
			if o, err = put(t.Context(), l); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			done = o.Requests > 0 || o.FirstError != "" || l.Measure > time.Minute
		}
		if want != "" && strings.Contains(o.FirstError, want) {
			return
		}
		if o.FirstError != want || o.Requests == 0 || o.Usage.Seconds <= 0 || l.Rate > 0 && o.Latency == nil {
			t.Fatalf("%s: %+v, expected error %q", name, o, want)
		}
	}
	f("closed loop", load{Path: "/b100", Length: 100}, "")
	f("fixed rate", load{Path: "/b100", Length: 100, Rate: 500}, "")
	f("large", load{Path: "/b10485760", Length: 10 << 20}, "")
	f("from a file", load{Path: "/b102400", Length: 100 << 10}, "")
	f("upload", load{Path: "/up", Length: 100, Upload: 100 << 10}, "")
	f("many paths", load{Path: "/t/tenant%d/b100", Vary: 100_000, Length: 100}, "")
	f("WebSocket", load{Socket: true, Length: 100}, "")
	f("wrong length", load{Path: "/b99", Length: 100}, "is not 100 bytes")
	f("no answer", load{Path: "/none", Length: 100}, "connection ended")
}

// The report of an error must not contain paths of the machine.
func TestErrorOfRole(t *testing.T) {
	runtime.LockOSThread() // see process; the thread ends with the test
	p, from, err := self(0, roleClient, "not a load")
	if err != nil {
		t.Fatal(err)
	}
	defer p.stop()
	if err := hear(t.Context(), p, from, &outcome{}); err == nil || !strings.HasPrefix(err.Error(), roleClient+": ") {
		t.Fatalf("error %v", err)
	}
}

func TestParseStat(t *testing.T) {
	s, ok := parseStat([]byte("42 (a) b (c) S 7 1 1 0 -1 4194560 1 0 0 0 10 20 3 4 20 0 1 0 999 1 1 1"))
	if want := (processStat{pid: 42, parent: 7, user: 13, sys: 24, begun: 999}); !ok || s != want {
		t.Fatalf("parseStat = %+v, %v, want %+v", s, ok, want)
	}
	if _, ok := parseStat([]byte("garbage")); ok {
		t.Fatal("garbage was parsed")
	}
}

func TestStats(t *testing.T) {
	self := func(v *float64) float64 { return *v }
	if s := spreadOf([]float64{3, 1, 2}, self); s != (spread{2, 1, 3, 1, 3}) {
		t.Fatalf("spread of three = %v", s)
	}
	if s := spreadOf([]float64{4, 1}, self); s != (spread{2.5, 1, 4, 1, 4}) {
		t.Fatalf("spread of two = %v", s)
	}
	if s := spreadOf(nil, self); !math.IsNaN(s.Median) {
		t.Fatalf("spread of none = %v", s)
	}
	waits := make([]float64, 1000)
	for i := range waits {
		waits[i] = float64(999 - i)
	}
	if l := quantiles(waits); *l != (latency{500, 990, 999}) {
		t.Fatalf("quantiles = %+v", *l)
	}
}

// TestConfigurations fills every template with the values of each scenario.
func TestConfigurations(t *testing.T) {
	harness.Thorough(t)
	b := &bench{dir: t.TempDir(), port: 20000}
	var web scenario
	for _, l := range webLoads() {
		web.points = append(web.points, *l.point(2))
	}
	for _, s := range append(scenarios(), web) {
		for _, pt := range s.points {
			pt.Tenants, pt.Hosts = min(pt.Tenants, 100), min(pt.Hosts, 100)
			filled, err := b.newSetup(&pt, "test", []int{1, 2, 3})
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{"jetway.conf", "haproxy.cfg", "nginx.conf", "Caddyfile"} {
				var out strings.Builder
				if err := template.Must(template.ParseFS(configs, "configs/"+name)).Execute(&out, &filled); err != nil {
					t.Fatalf("%s for %q: %v", name, pt.Name, err)
				}
				if strings.Contains(out.String(), "<no value>") {
					t.Fatalf("%s for %q has holes:\n%s", name, pt.Name, out.String())
				}
			}
		}
	}
}

// TestStops: all processes end when the context ends.
func TestStops(t *testing.T) {
	harness.Thorough(t)
	runtime.LockOSThread()
	members, ports, err := startMembers(t.Context(), 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer members.stop()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err = put(ctx, load{Target: netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), uint16(ports[0])), Host: benchHost,
		Path: "/b100", Length: 100, Conns: 1, Measure: time.Minute, Proxy: members.pid()})
	if err == nil {
		t.Fatal("put went on until the end")
	}
	members.stop()
	if left := tree(members.pid()); len(left) > 0 {
		t.Fatalf("still there: %+v", left)
	}
}

// TestInsert: new figures replace the old ones between the two lines, any
// number of times.
func TestInsert(t *testing.T) {
	page := "before\n" + figuresBegin + "\nold\n" + figuresEnd + "\nafter\n"
	for _, figures := range []string{"first", "second"} {
		var err error
		if page, err = insert(page, figures); err != nil {
			t.Fatal(err)
		}
	}
	if want := "before\n" + figuresBegin + "\n\nsecond\n\n" + figuresEnd + "\nafter\n"; page != want {
		t.Fatalf("%q, want %q", page, want)
	}
	if _, err := insert("no lines", "x"); err == nil {
		t.Fatal("a page without the lines is accepted")
	}
}
