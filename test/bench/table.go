//go:build linux

package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// factor is the unit of a row that says how many times the CPU time grows.
const factor = "x"

// table has one figure for each load and proxy. It compares the first proxy with the others.
type table struct {
	Proxies []string
	Rows    []row
}

type row struct {
	Label, Unit string
	Cells       []cell // by proxy
	Headline    bool   // the README has it
	Disturbed   bool   // other programs used the machine
}

type cell struct {
	Value  float64 // 0: there is none
	Failed string  // why there is none
}

// write writes the table as Markdown.
func (t *table) write(w io.Writer) {
	fmt.Fprintf(w, "| | %s |\n|---|%s\n", strings.Join(t.Proxies, " | to "), strings.Repeat("---:|", len(t.Proxies)))
	for _, r := range t.Rows {
		if r.Disturbed {
			r.Label += " †"
		}
		fmt.Fprintf(w, "| %s |", r.Label)
		for i, c := range r.Cells {
			switch first := r.Cells[0].Value; {
			case c.Failed != "":
				fmt.Fprint(w, " **failed** |")
			case i > 0 && first > 0 && c.Value > 0:
				fmt.Fprintf(w, " **%.2f** (%s) |", first/c.Value, r.figure(c))
			default:
				fmt.Fprintf(w, " %s |", r.figure(c))
			}
		}
		fmt.Fprintln(w)
	}
	if slices.ContainsFunc(t.Rows, func(r row) bool { return r.Disturbed }) {
		fmt.Fprintf(w, "\n† Other programs took over %d %% of a core, so this row is less exact. Above %d %%, latency has no figure.\n", othersMax, latencyOthersMax)
	}
}

func (r *row) figure(c cell) string {
	switch {
	case c.Value <= 0:
		return "-"
	case r.Unit == factor:
		return fmt.Sprintf("%+.0f %%", 100*(c.Value-1))
	case c.Value < 100:
		return fmt.Sprintf("%.1f %s", c.Value, r.Unit)
	}
	return fmt.Sprintf("%.0f %s", c.Value, r.Unit)
}

// failures returns why cells have failed; nil: none has.
func (t *table) failures() (err error) {
	for _, r := range t.Rows {
		for i, c := range r.Cells {
			if c.Failed != "" {
				err = errors.Join(err, fmt.Errorf("%s: %s failed: %s", r.Label, t.Proxies[i], c.Failed))
			}
		}
	}
	return err
}

// headline returns the rows of the README, without the twin.
func (t *table) headline() *table {
	n := len(t.Proxies)
	if t.Proxies[n-1] == twin {
		n--
	}
	short := &table{Proxies: t.Proxies[:n]}
	for _, r := range t.Rows {
		if r.Cells = r.Cells[:n]; r.Headline {
			short.Rows = append(short.Rows, r)
		}
	}
	return short
}
