//go:build linux

package main

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

const (
	panelWidth = 400
	labelWidth = 90
	valueWidth = 70
	barHeight  = 16
	barStep    = 19
	titleSpace = 24
	panelGap   = 12
	panelsWide = 2
)

// chart draws a panel for each load, with a bar for each proxy. Each panel has its own scale.
func (r *report) chart() string {
	type panel struct {
		proxies []string
		row
	}
	var panels []panel
	if r.Web != nil {
		for _, w := range r.Web.Rows {
			panels = append(panels, panel{r.Web.Proxies, w})
		}
	}
	for _, o := range r.Results {
		p := panel{row: row{Label: fmt.Sprintf("(%s) %s, per %s", o.Scenario, o.Name, o.Unit), Unit: "µs"}}
		for _, m := range o.Proxies {
			p.proxies, p.Cells = append(p.proxies, m.Name), append(p.Cells, cell{Value: m.cost(o.Units).Median})
		}
		panels = append(panels, p)
	}
	if r.Memory != nil {
		p := panel{row: row{Label: "(g) memory of an idle connection", Unit: "KB"}}
		for _, m := range r.Memory.Proxies {
			good := slices.DeleteFunc(slices.Clone(m.Rounds), func(f footprint) bool { return f.Failed != "" })
			p.proxies, p.Cells = append(p.proxies, m.Name), append(p.Cells, cell{Value: spreadOf(good, func(f *footprint) float64 { return f.PerIdle / 1024 }).Median})
		}
		panels = append(panels, p)
	}
	var b strings.Builder
	const top = 36
	height := titleSpace + (len(r.Versions)+1)*barStep + panelGap
	for i, p := range panels {
		p.draw(&b, 10+i%panelsWide*panelWidth, top+i/panelsWide*height, p.proxies)
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">
<rect width="100%%" height="100%%" fill="white"/>
<text x="10" y="22" font-size="14">CPU time and memory of the proxy; less is better</text>
%s</svg>
`, 10+panelsWide*panelWidth, top+(len(panels)+panelsWide-1)/panelsWide*height, b.String())
}

func (r *row) draw(b *strings.Builder, x, y int, proxies []string) {
	fmt.Fprintf(b, `<text x="%d" y="%d" font-weight="bold">%s</text>`+"\n", x, y+14, html.EscapeString(r.Label))
	longest := math.SmallestNonzeroFloat64
	for _, c := range r.Cells {
		if c.Value > longest { // false for NaN
			longest = c.Value
		}
	}
	y += titleSpace
	for i, c := range r.Cells {
		if math.IsNaN(c.Value) || c.Value <= 0 {
			continue
		}
		width := c.Value / longest * (panelWidth - labelWidth - valueWidth)
		fmt.Fprintf(b, `<text x="%d" y="%d">%s</text><rect x="%d" y="%d" width="%.1f" height="%d" fill="%s"/>`, x, y+12,
			html.EscapeString(proxies[i]), x+labelWidth, y, width, barHeight, colour(i))
		fmt.Fprintf(b, `<text x="%.1f" y="%d">%s</text>`+"\n", float64(x+labelWidth+6)+width, y+12, r.figure(c))
		y += barStep
	}
}

func colour(i int) string {
	all := [...]string{"#1f77b4", "#7fb5dc", "#6e6e6e", "#8c8c8c", "#a5a5a5", "#bdbdbd", "#d4d4d4"}
	return all[i%len(all)]
}
