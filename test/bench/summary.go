//go:build linux

package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

const (
	// othersMax is the percent of the proxy's core that other programs may use. Above it, a load has no figure.
	othersMax = 4
	// spreadMax is the most expensive round divided by the cheapest. Above it, a load has noisyMark.
	spreadMax = 1.3
	noisyMark = " †"
)

// summary is what docs/performance.md shows of a run: one figure for each load and proxy.
type summary struct {
	proxies   []string
	rows      []row
	disturbed []string // labels of loads whose figures are not reliable
	missing   []string // labels of loads that did not run
}

type row struct {
	label, unit string
	values      []float64 // by proxy; NaN: not measured
	toBest      spread    // of the first proxy to the rival that needs least, by rounds; zero: unknown
}

// shownLoad is a point of a scenario that the summary has.
type shownLoad struct{ scenario, name, label string }

func shownLoads() []shownLoad {
	most := fmt.Sprintf("%d connections", mostConnections())
	return []shownLoad{
		{"a", leanPlain, "plain: 100 B, 64 connections, by `wrk`, lean"},
		{"a", "plain", "the same, with the same headers from all"},
		{"b", "a typical site", "20 hosts, 1,000 tenants, sticky cookie"},
		{"c", "1024 connections", "1,024 connections"},
		{"c", most, most},
		{"c", slowMembers, "512 connections, " + slowMembers + ", lean"},
		{"d", "responses of 100 KB", "responses of 100 KB"},
		{"d", "uploads of 100 KB", "uploads of 100 KB"},
		{"e", "no keep-alive", "one request per connection, lean"},
		{"f", "full handshake and one request", "TLS, full handshake"},
		{"f", "resumed handshake and one request", "TLS, resumed handshake"},
		{"f", "open connections, responses of 100 B", "TLS, open connections, lean"},
		{"f", "responses of 10 MB", "TLS, responses of 10 MB"},
		{"h", "1000 members", "1,000 members"},
		{"h", "1000000 tenants", "1,000,000 tenants"},
		{"j", "2,000 connections", "WebSocket, lean"},
		{"k", "10 reloads a second", "10 reloads per second"},
		{"m", "HTTP/2", "HTTP/2, lean"},
	}
}

func (r *report) summary() (s summary) {
	for _, l := range shownLoads() {
		label := "(" + l.scenario + ") " + l.label
		i := slices.IndexFunc(r.Results, func(o *result) bool { return o.Scenario == l.scenario && o.Name == l.name })
		if i < 0 {
			s.missing = append(s.missing, label)
			continue
		}
		o := r.Results[i]
		if o.disturbed() {
			s.disturbed = append(s.disturbed, label)
			continue
		}
		if o.noisy() {
			label += noisyMark
		}
		s.proxies = s.proxies[:0]
		costs := row{label: label, unit: "µs per " + o.Unit}
		for _, m := range o.Proxies {
			if to := ratio(&o.Proxies[0], &m, o.Units, o.Units); isRival(m.Name) && to.Median > costs.toBest.Median {
				costs.toBest = to
			}
			s.proxies = append(s.proxies, m.Name)
			costs.values = append(costs.values, m.cost(o.Units).Median)
		}
		s.rows = append(s.rows, costs)
	}
	s.addMemory(r.Memory)
	return s
}

func isRival(name string) bool {
	return name == "haproxy" || name == "caddy" || name == "traefik" || strings.HasPrefix(name, "nginx")
}

// disturbed reports whether a proxy had a void run, or shared its core.
func (r *result) disturbed() bool {
	return slices.ContainsFunc(r.Proxies, func(m measured) bool {
		others := spreadOf(m.Closed, func(o *outcome) float64 { return o.Usage.Others + o.Usage.Steal })
		return len(m.Void) > 0 || others.Median > othersMax
	})
}

// noisy reports whether a proxy had very different rounds.
func (r *result) noisy() bool {
	return slices.ContainsFunc(r.Proxies, func(m measured) bool { return m.cost(r.Units).Max > spreadMax*m.cost(r.Units).Min })
}

func (s *summary) addMemory(r *memoryResult) {
	if r == nil {
		s.missing = append(s.missing, "(g) memory")
		return
	}
	add := func(label string, bytes func(*footprint) float64) {
		s.proxies = s.proxies[:0]
		memory := row{label: "(g) " + label, unit: "KB per connection"}
		for _, p := range r.Proxies {
			good := slices.DeleteFunc(slices.Clone(p.Rounds), func(f footprint) bool { return f.Failed != "" })
			s.proxies = append(s.proxies, p.Name)
			memory.values = append(memory.values, spreadOf(good, bytes).Median/1024)
		}
		s.rows = append(s.rows, memory)
	}
	add("memory, idle", func(f *footprint) float64 { return f.PerIdle })
	add("memory, idle with TLS", func(f *footprint) float64 { return f.PerTLS })
	add("memory, waiting for a response", func(f *footprint) float64 { return f.PerActive })
}

// table writes the summary as Markdown, and names the loads that have no figure.
func (s *summary) table(w io.Writer) {
	fmt.Fprintf(w, "| Load | Unit | %s | to the best rival |\n|---|---|%s---:|\n", strings.Join(s.proxies, " | "), strings.Repeat("---:|", len(s.proxies)))
	for _, r := range s.rows {
		fmt.Fprintf(w, "| %s | %s |", r.label, r.unit)
		for _, v := range r.values {
			fmt.Fprintf(w, " %s |", figure(v))
		}
		if to := r.toBest; to.Median > 0 {
			fmt.Fprintf(w, " %.2f (%.2f to %.2f)", to.Median, to.Low, to.High)
		}
		fmt.Fprintln(w, " |")
	}
	if slices.ContainsFunc(s.rows, func(r row) bool { return strings.HasSuffix(r.label, noisyMark) }) {
		fmt.Fprintf(w, "\n† Not reliable to a few percent: the rounds of a proxy differ by over %.0f %%.\n", 100*(spreadMax-1))
	}
	if len(s.disturbed) > 0 {
		fmt.Fprintf(w, "\nNo figure, because the run was disturbed: %s.\n", strings.Join(s.disturbed, "; "))
	}
	if len(s.missing) > 0 {
		fmt.Fprintf(w, "\nNot measured: %s.\n", strings.Join(s.missing, "; "))
	}
}

func figure(v float64) string {
	switch {
	case math.IsNaN(v):
		return "-"
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.0f", v)
}
