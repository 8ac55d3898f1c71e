//go:build linux

package main

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestSite: of proxies side by side, exactly those fail that spoil one response during the measurement.
func TestSite(t *testing.T) {
	harness.Thorough(t)
	body := func(change func([]byte) []byte) func(*http.Response) {
		return func(r *http.Response) {
			b, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(change(b)))
		}
	}
	faults := []struct {
		spoil func(*http.Response)
		want  []string // parts of the possible errors
	}{
		{func(*http.Response) {}, nil},
		{func(r *http.Response) { r.StatusCode = 503 }, []string{"503"}},
		{body(func(b []byte) []byte { b[50]++; return b }), []string{"wrong bytes"}},
		{body(func(b []byte) []byte { return b[:50] }), []string{"ended", "reset", "EOF"}},
		{func(r *http.Response) { <-r.Request.Context().Done() }, []string{"did not get through"}},
	}
	measure := func(t *testing.T, task siteTask) (r siteResult) {
		site, from, err := self(0, roleSite, memberSpec{Count: 1})
		if err != nil {
			t.Fatal(err)
		}
		var ports []int
		if err := hear(t.Context(), site, from, &ports); err != nil {
			t.Fatal(err)
		}
		for _, f := range faults {
			var responses atomic.Int64
			p := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: fmt.Sprint("127.0.0.2:", ports[0])})
			p.ErrorLog, p.Transport = log.New(io.Discard, "", 0), &http.Transport{}
			p.ModifyResponse = func(r *http.Response) error {
				if responses.Add(1) == int64(task.Conns)+1 {
					f.spoil(r)
				}
				return nil
			}
			server := httptest.NewUnstartedServer(p)
			if server.EnableHTTP2 = task.Protocol == secureHTTP2; task.Protocol == plainHTTP {
				server.Start()
			} else {
				server.StartTLS()
			}
			defer server.Close()
			task.Proxies = append(task.Proxies, entrant{netip.MustParseAddrPort(server.Listener.Addr().String()), os.Getpid()})
		}
		defer site.stop() // before the servers, which wait for their clients
		if err := instruct(t.Context(), site, from, task); err != nil {
			t.Fatal(err)
		}
		if err := hear(t.Context(), site, from, &r); err != nil {
			t.Fatal(err)
		}
		return r
	}
	isRight := func(r siteResult) bool {
		for i, f := range faults[1:] {
			found := false
			for _, part := range f.want {
				found = found || strings.Contains(r.Scores[i+1].Failed, part)
			}
			if !found {
				return false
			}
		}
		return r.Scores[0].Failed == "" && r.Scores[0].CPU > 0
	}
	t.Parallel()
	for _, task := range []siteTask{{Protocol: secureHTTP2, Rate: 300}, {Protocol: secureHTTP1, Rate: 300}, {Protocol: plainHTTP, Turn: 10 * time.Millisecond}} {
		t.Run(task.Protocol, func(t *testing.T) {
			t.Parallel()
			runtime.LockOSThread() // see process; the thread ends with the test
			task.Conns = 3
			for task.Measure = 120 * time.Millisecond; ; task.Measure *= 2 { // a slow machine may need more time
				task.Patience = 2 * task.Measure
				if r := measure(t, task); isRight(r) {
					return
				} else if task.Measure > 10*time.Second {
					t.Fatalf("%+v", r.Scores)
				}
			}
		})
	}
}

// TestTurns: each proxy gets as many turns, and not always after the same other one.
func TestTurns(t *testing.T) {
	s := &site{siteTask: siteTask{Turn: time.Second}}
	for i := range 3 {
		s.contenders = append(s.contenders, &contender{entrant: entrant{PID: i}})
	}
	got := ""
	for turn := range 9 {
		got += fmt.Sprint(s.due(time.Duration(turn) * time.Second).PID)
	}
	if want := "012120201"; got != want {
		t.Fatalf("turns %s, want %s", got, want)
	}
}

// TestCalmMedian: stalls in half of the turns do not change the latency.
func TestCalmMedian(t *testing.T) {
	if got := calmMedian(map[time.Duration][]float64{0: {9000, 8000, 300}, 1: {200, 7000, 300}, 2: {100, 300, 400}, 3: {5000, 6000, 7000}}); got != 300 {
		t.Fatalf("latency %v, want 300", got)
	}
}

// TestTable: a failed proxy has no figure and no ratio, and the page and the README get their rows.
func TestTable(t *testing.T) {
	good, failed := score{CPU: 100, Latency: 50}, score{CPU: 1, Latency: 1, Failed: "wrong bytes"}
	web := &table{Proxies: []string{"Jetway", "nginx", twin}}
	add := func(l webLoad, others float64, scores ...score) {
		web.Rows = append(web.Rows, l.rows(siteResult{Scores: scores, Others: others})...)
	}
	add(webLoad{name: "a", latency: true, headline: true}, 0, good, score{CPU: 80, Latency: 25}, good)
	add(webLoad{name: "b", threads: true}, 50, good, good, good, score{CPU: 120}, score{CPU: 110}, score{CPU: 120})
	if err := web.failures(); err != nil {
		t.Fatal(err)
	}
	add(webLoad{name: "c"}, 0, failed, good, good)
	add(webLoad{name: "d", threads: true}, 0, good, good, good, good, failed, good)
	if err := web.failures(); err == nil || !strings.Contains(err.Error(), "d: nginx failed: wrong bytes") {
		t.Fatalf("failures: %v", err)
	}

	dir := t.TempDir()
	page, readme := filepath.Join(dir, "docs", "page.md"), filepath.Join(dir, "README.md")
	os.Mkdir(filepath.Dir(page), 0o755)
	for _, path := range []string{page, readme} {
		os.WriteFile(path, []byte(figuresBegin+"\n"+figuresEnd), 0o644)
	}
	r := &report{Web: web}
	if err := (&flags{docs: page}).writeDocs(r); err != nil {
		t.Fatal(err)
	}
	f := func(path, want string) {
		t.Helper()
		if text, _ := os.ReadFile(path); !strings.Contains(string(text), want) {
			t.Errorf("there is no %q in\n%s", want, text)
		}
	}
	f(page, "| CPU time: a | 100 µs | **1.25** (80.0 µs) | **1.00** (100 µs) |\n")
	f(page, "| b † | +20 % | **1.09** (+10 %) | **1.00** (+20 %) |\n")
	f(page, "| CPU time: c | **failed** | 100 µs | 100 µs |\n")
	f(page, "| d | +0 % | **failed** |")
	f(readme, "| added median latency: a | 50.0 µs | **2.00** (25.0 µs) |\n\n"+figuresEnd)
	if svg := r.chart(); strings.Count(svg, "<rect x=") != 13 {
		t.Errorf("the chart does not have 13 bars:\n%s", svg)
	}
}
