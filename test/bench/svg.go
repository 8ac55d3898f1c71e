//go:build linux

package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

const (
	panelWidth = 400
	labelWidth = 70
	valueWidth = 60
	barHeight  = 16
	barStep    = 19
	titleSpace = 24
	panelGap   = 12
	panelsWide = 2
)

// chart draws a panel for each row of the summary, with a bar for each proxy. Each panel has its own scale.
func (s *summary) chart() string {
	var b strings.Builder
	const top = 36
	height := titleSpace + len(s.proxies)*barStep + panelGap
	for i, r := range s.rows {
		s.panel(&b, 10+i%panelsWide*panelWidth, top+i/panelsWide*height, r)
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">
<rect width="100%%" height="100%%" fill="white"/>
<text x="10" y="22" font-size="14">CPU time and memory of the proxy; less is better</text>
%s</svg>
`, 10+panelsWide*panelWidth, top+(len(s.rows)+panelsWide-1)/panelsWide*height, b.String())
}

func (s *summary) panel(b *strings.Builder, x, y int, r row) {
	fmt.Fprintf(b, `<text x="%d" y="%d"><tspan font-weight="bold">%s</tspan>, %s</text>`+"\n", x, y+14, html.EscapeString(r.label), r.unit)
	longest := math.SmallestNonzeroFloat64
	for _, v := range r.values {
		longest = most(longest, v)
	}
	y += titleSpace
	for i, v := range r.values {
		if math.IsNaN(v) {
			continue
		}
		width := max(v, 0) / longest * (panelWidth - labelWidth - valueWidth)
		fmt.Fprintf(b, `<text x="%d" y="%d">%s</text><rect x="%d" y="%d" width="%.1f" height="%d" fill="%s"/>`, x, y+12,
			html.EscapeString(s.proxies[i]), x+labelWidth, y, width, barHeight, colour(i))
		fmt.Fprintf(b, `<text x="%.1f" y="%d">%s</text>`+"\n", float64(x+labelWidth+6)+width, y+12, figure(v))
		y += barStep
	}
}

func colour(i int) string {
	all := [...]string{"#1f77b4", "#7fb5dc", "#6e6e6e", "#8c8c8c", "#a5a5a5", "#bdbdbd", "#d4d4d4"}
	return all[i%len(all)]
}
