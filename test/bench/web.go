//go:build linux

package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// webLetter is the scenario whose proxies run side by side. docs/performance.md has its table.
	webLetter = "w"
	// twin is a second copy of the first Jetway. Its ratio shows the error of the run.
	twin = "twin"
	// firstTenant begins the host with which the setup of a web site is checked.
	firstTenant = "tenant0."
	// othersMax is the percent of one core that other programs may take. Above it, a row gets a mark.
	othersMax = 10
	// latencyOthersMax is the same for latency. Above it, there is no figure, because requests wait for other programs.
	latencyOthersMax = 30
	// skippedMax is the share of its requests for which a proxy may have no free connection. Above it, it did not carry the load.
	skippedMax = 0.1
)

// webLoad is one run of scenario (w).
type webLoad struct {
	name     string
	threads  bool // each proxy runs twice: with one thread, and with two on both cores
	latency  bool // it gives a second row
	headline bool // the README has its rows
	siteTask
}

func webLoads() []webLoad {
	const second, turn, shortTurn = time.Second, 700 * time.Millisecond, 50 * time.Millisecond
	task := func(protocol string, conns int, rate float64, turn, measure time.Duration) siteTask {
		return siteTask{Protocol: protocol, Conns: conns, Rate: rate, Turn: turn, Warm: 2 * second, Measure: measure}
	}
	memory := func(of string) siteTask {
		return siteTask{Protocol: secureHTTP2, Conns: 250, Memory: of, Measure: settle}
	}
	return []webLoad{
		{name: "HTTP/2, together", siteTask: task(secureHTTP2, 400, 3000, 0, 20*second)},
		{name: "HTTP/2, in turns", siteTask: task(secureHTTP2, 400, 3000, turn, 45*second), latency: true, headline: true},
		{name: "TLS and HTTP/1.1, together", siteTask: task(secureHTTP1, 400, 3000, 0, 20*second)},
		{name: "TLS and HTTP/1.1, in turns", siteTask: task(secureHTTP1, 600, 3000, turn, 35*second), headline: true},
		{name: "plain, half busy", siteTask: task(plainHTTP, 128, 12_000, 0, 15*second), headline: true},
		{name: "plain, saturated", siteTask: task(plainHTTP, 128, 0, shortTurn, 15*second), headline: true},
		{name: "a second thread, HTTP/2", siteTask: task(secureHTTP2, 400, 3000, turn, 56*second), threads: true},
		{name: "a second thread, plain", siteTask: task(plainHTTP, 128, 12_000, shortTurn, 20*second), threads: true},
		{name: "memory of a waiting request", siteTask: memory(ofWaiting), headline: true},
		{name: "memory of an idle HTTP/2 connection", siteTask: memory(ofIdle)},
	}
}

// point returns the setup of the proxies.
func (l *webLoad) point(threads int) *point {
	p := newPoint(webLetter, l.name)
	p.Threads, p.Beside = threads, true
	if l.Protocol == plainHTTP {
		p.Lean, p.Members = true, 4
		return &p
	}
	p.Web, p.Members, p.Tenants, p.Log = true, 2, siteTenants, "json"
	p.Load.Host, p.Load.TLS = firstTenant+benchHost, tlsKeep
	return &p
}

// web measures the loads of scenario (w) whose names contain part.
func (b *bench) web(ctx context.Context, part string) (*table, error) {
	kinds := slices.DeleteFunc(slices.Clone(b.kinds), func(k *kind) bool { return !k.tenants })
	if len(kinds) == 0 {
		return nil, nil
	}
	if second := *kinds[0]; second.config == jetwayConfig {
		second.Name = twin
		kinds = append(kinds, &second)
	}
	t := &table{}
	for _, k := range kinds {
		t.Proxies = append(t.Proxies, k.title())
	}
	for _, l := range webLoads() {
		if !strings.Contains(l.name, part) {
			continue
		}
		if l.Memory == "" {
			l.Measure, l.Warm = cmp.Or(b.webMeasure, l.Measure), cmp.Or(b.webWarm, l.Warm)
		}
		l.Spin, l.Patience, l.Cores = l.Memory == "" && !l.threads, 3*drainTime, []int{b.loadCore, b.proxyCore}
		r, err := b.sideBySide(ctx, &l, kinds)
		if err != nil {
			return t, fmt.Errorf("cannot measure %q: %w", l.name, err)
		}
		if b.say("%s: measured", l.name); l.Memory == "" {
			b.say("  the proxies used %.0f %% of a core, and other programs %.0f %%", r.Busy, r.Others)
		}
		t.Rows = append(t.Rows, l.rows(r)...)
	}
	return t, nil
}

// sideBySide starts new processes of all proxies, and lets one site measure them.
func (b *bench) sideBySide(ctx context.Context, l *webLoad, kinds []*kind) (r siteResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, l.Warm+l.Measure+3*time.Minute)
	defer cancel()
	points := []*point{l.point(1)}
	if l.threads {
		points = append(points, l.point(2))
	}
	site, from, err := self(b.loadCore, roleSite, memberSpec{Count: points[0].Members})
	if err != nil {
		return r, err
	}
	defer site.stop()
	var ports []int
	if err := hear(ctx, site, from, &ports); err != nil {
		return r, err
	}
	var up []*proxy
	for _, pt := range points {
		for _, k := range kinds {
			p, err := b.begin(ctx, pt, k, ports)
			if err != nil {
				return r, err
			}
			defer os.RemoveAll(p.Dir)
			defer p.proc.stop()
			up, l.Proxies = append(up, p), append(l.Proxies, entrant{p.addr(), p.proc.pid()})
		}
	}
	if err := instruct(ctx, site, from, l.siteTask); err != nil {
		return r, err
	}
	for _, p := range up[len(up)-len(kinds):] {
		end, err := b.profiles(p, points[0], load{Warm: l.Warm, Measure: l.Measure})
		if err != nil {
			return r, err
		}
		defer end()
	}
	if err := hear(ctx, site, from, &r); err != nil {
		return r, err
	}
	for i, p := range up {
		s := &r.Scores[i]
		if r.Others > othersMax {
			s.Skipped = 0 // no fault of the proxy, and the row gets a mark
		}
		if s.Failed == "" {
			s.Failed = p.shirked(s)
		}
	}
	return r, nil
}

// instruct gives a site its task, and waits until it has connected.
func instruct(ctx context.Context, site *process, from *bufio.Reader, task siteTask) error {
	if err := json.NewEncoder(site.in).Encode(task); err != nil {
		return fmt.Errorf("cannot tell the site what to do: %w", err)
	}
	return hear(ctx, site, from, new(bool))
}

// shirked says which part of its work a proxy has left out; empty: none.
func (p *proxy) shirked(s *score) string {
	if all := s.Requests + s.Skipped; float64(s.Skipped) > skippedMax*float64(all) {
		return fmt.Sprintf("too slow: %d of %d requests found no free connection", s.Skipped, all)
	}
	if p.Log == "" {
		return ""
	}
	p.proc.stop() // it writes its last lines
	log, _ := os.ReadFile(filepath.Join(p.Dir, accessLog))
	if lines := int64(bytes.Count(log, []byte("\n"))); lines < s.Requests {
		return fmt.Sprintf("the access log has %d lines for %d requests", lines, s.Requests)
	}
	return ""
}

// rows returns the rows of the table for a result.
func (l *webLoad) rows(r siteResult) []row {
	n := len(r.Scores)
	if l.threads {
		n /= 2
	}
	of := func(label, unit string, figure func(one, two score) float64) row {
		w := row{Label: label, Unit: unit, Headline: l.headline, Disturbed: r.Others > othersMax}
		for i, one := range r.Scores[:n] {
			two := r.Scores[len(r.Scores)-n+i]
			c := cell{Failed: cmp.Or(one.Failed, two.Failed)}
			if c.Failed == "" {
				c.Value = figure(one, two)
			}
			w.Cells = append(w.Cells, c)
		}
		return w
	}
	switch {
	case l.Memory != "":
		return []row{of(l.name, "KB", func(s, _ score) float64 { return s.Memory })}
	case l.threads:
		return []row{of(l.name, factor, func(one, two score) float64 { return two.CPU / one.CPU })}
	}
	rows := []row{of("CPU time: "+l.name, "µs", func(s, _ score) float64 { return s.CPU })}
	if l.latency {
		rows = append(rows, of("added median latency: "+l.name, "µs", func(s, _ score) float64 {
			if r.Others > latencyOthersMax {
				return 0
			}
			return s.Latency
		}))
	}
	return rows
}
