package sheet

import (
	"fmt"
	"slices"
	"strings"

	"jetway/internal/problem"
	"jetway/internal/text"
)

// header is the row with the names of the columns.
type header struct {
	line, start, end int
	names            []string
}

// titleRowsMax is how many rows with content can be above the header.
const titleRowsMax = 30

// findForm reports whether the table has the separator of start: it has a header, or begins with a valid row.
func (r *Reader) findForm(start scanner) bool {
	r.scanner, r.places = start, make([]int, len(r.schema.Columns))
	for i := range r.places {
		if r.places[i] = i; i >= r.schema.Unnamed {
			r.places[i] = -1
		}
	}
	rows, beginsValid := 0, false
	for s := start; rows <= titleRowsMax && s.next(); {
		if s.isComment {
			continue
		}
		rows++
		if s.err != nil {
			continue
		}
		if r.isRow(s.cells) {
			beginsValid = beginsValid || rows == 1
		} else if places, missing := r.schema.find(s.cells); len(missing) == 0 {
			r.useHeader(&s, places, beginsValid)
			return true
		}
	}
	return beginsValid || rows == 0
}

// useHeader makes the current row of s the header. No row may be lost above it.
func (r *Reader) useHeader(s *scanner, places []int, beginsValid bool) {
	r.header, r.places = &header{s.line, s.start, s.end, slices.Clone(s.cells)}, places
	for above := r.scanner; above.next() && above.start < s.start; {
		if !above.isComment && (beginsValid || above.err == nil && r.isRow(above.cells)) {
			r.err = &LineError{above.line, problem.New(fmt.Sprintf("%s looks like a %s, but is above the header in line %d", text.Quote(above.row()), r.schema.Row, s.line),
				"the header first, or # before this line")}
			return
		}
	}
	r.scanner.quotedComments = slices.Contains(places, 0)
	var ignored []string
	for at, name := range s.cells {
		if name != "" && !slices.Contains(places, at) && len(Find(r.schema.Ignored, name)) == 0 {
			ignored = append(ignored, text.Quote(name))
			if slices.ContainsFunc(r.schema.Columns, func(c Column) bool { return IsSameName(c.Name, name) }) {
				ignored[len(ignored)-1] += fmt.Sprintf(" (number %d; there are two)", at+1)
			}
		}
	}
	const shown = 8
	if n := len(ignored); n > shown && !r.schema.ListsAll {
		ignored = append(ignored[:shown], fmt.Sprintf("and %d more", n-shown))
	}
	want := "only " + r.schema.names(len(places), ", ") + r.schema.HowToIgnore
	if len(ignored) == 1 {
		r.warn("columns", s.line, "the column "+ignored[0]+" is ignored", want)
	} else if len(ignored) > 1 {
		r.warn("columns", s.line, "the columns "+strings.Join(ignored, ", ")+" are ignored", want)
	}
}

// explainForm returns the error for a table that has no header and does not begin with a valid row.
func (r *Reader) explainForm(s scanner) error {
	var first error
	for rows := 0; rows <= titleRowsMax && s.next(); {
		if s.isComment {
			continue
		}
		rows++
		err := s.err
		if err == nil {
			err = r.schema.Check(r.values(s.cells))
			if places, missing := r.schema.find(s.cells); err != nil && len(s.cells) > 1 && slices.Max(places) >= 0 && !strings.ContainsAny(s.row(), "0123456789") {
				return &LineError{s.line, problem.New(fmt.Sprintf("the header %s has no column %s", text.Quote(s.row()), strings.Join(missing, " and no column ")), "these names for the columns: "+r.schema.names(len(places), ", "))}
			}
		}
		if first == nil {
			e := problem.Of(err)
			first = &LineError{s.line, problem.New(fmt.Sprintf("this line is neither a header nor a %s: %s", r.schema.Row, e.What),
				strings.TrimPrefix(e.Want+", or a header such as ", ", or ")+r.schema.names(r.schema.Unnamed, ","))}
		}
	}
	return first
}

// find returns the places of the columns in a header, and the required ones that it lacks.
func (s *Schema) find(cells []string) (places []int, missing []string) {
	folded := make([]string, len(cells))
	for i, cell := range cells {
		folded[i] = Fold(cell)
	}
	for _, c := range s.Columns {
		place := -1
		for _, name := range append([]string{c.Name}, c.Aliases...) {
			name = Fold(name)
			for at := range folded {
				if folded[at] == name && name != "" && (place < 0 || !c.Required) { // a column that is added at the end replaces an optional one
					place = at
				}
			}
			if place >= 0 {
				break
			}
		}
		if places = append(places, place); place < 0 && c.Required {
			missing = append(missing, text.Quote(c.Name))
		}
	}
	return places, missing
}

func (s *Schema) names(n int, separator string) string {
	var names []string
	for _, c := range s.Columns[:n] {
		if c.Name != "" {
			names = append(names, c.Name)
		}
	}
	return strings.Join(names, separator)
}

// Find returns the places in a list of columns that have a name.
func Find(columns []string, name string) (places []int) {
	for at, column := range columns {
		if IsSameName(column, name) {
			places = append(places, at)
		}
	}
	return places
}

// IsSameName reports whether two names mean the same column.
func IsSameName(a, b string) bool { return Fold(a) == Fold(b) }

// Fold returns a name in lower case, and without spaces, hyphens and underscores.
func Fold(name string) string {
	return strings.Map(func(r rune) rune {
		if r == '_' || r == '-' || isSpace(r) {
			return -1
		}
		return r
	}, strings.ToLower(name[:min(len(name), 300)]))
}
