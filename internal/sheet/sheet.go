// Package sheet reads and changes tables as people, spreadsheets and databases
// save them. A Schema names the columns; the package finds the separator and the
// header, and skips titles, empty rows and comments.
//
// It does not guess. What it cannot read is an error with its line, and what it
// leaves out is a warning. It works on text from package text, and starts nothing.
package sheet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"jetway/internal/problem"
	"jetway/internal/text"
)

// Column is a column that the caller uses.
type Column struct {
	Name     string   // case, spaces, hyphens and underscores do not count; empty: no table has it
	Aliases  []string // count only if no column has Name
	Required bool     // a row is the header if it names all of these
	IsText   bool     // its values can begin with #
}

// Schema describes a kind of table.
type Schema struct {
	Row         string // what a row is, for messages
	Columns     []Column
	Unnamed     int      // a table without a header has this many of Columns, in their order
	Ignored     []string // other columns, which need no warning
	HowToIgnore string   // ends the warning about the rest
	ListsAll    bool     // that warning names them all, and not only the first ones
	IsExport    bool     // another program has written it, so a line that begins with # can be a row
	// Check returns an error unless values, in the order of Columns, are a valid row.
	Check func(values []string) error
}

// LineError is a mistake in a table, or a warning.
type LineError struct {
	Line int
	Err  error
}

// Error implements error.
func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }

// Reader reads the rows of a table.
type Reader struct {
	Values   []string     // of the current row, in the order of the schema; "" for a missing column
	Warnings []*LineError // about what was left out so far; one of each kind

	schema  Schema
	scanner scanner
	header  *header // nil: the table has none
	places  []int   // of the schema's columns in a row; -1: missing
	widest  int     // cells of the longest row so far
	warned  map[string]bool
	err     error
}

// NewReader finds the form of a table. Err returns the error if it has none.
func NewReader(content string, schema Schema) *Reader {
	r := &Reader{schema: schema, Values: make([]string, len(schema.Columns)), warned: map[string]bool{}}
	const separators = ",;\t|"
	start := newScanner(content, 0)
	start.lines = withLineFeeds(content)
	for _, start.separator = range []byte(separators) {
		if r.findForm(start) {
			return r
		}
	}
	// Nothing fits. The message is about the separator that gives the most cells.
	most := -1
	for _, start.separator = range []byte(separators) {
		s, cells := start, 0
		for rows := 0; rows < titleRowsMax && s.next(); rows++ {
			cells += max(0, len(s.cells)-1)
		}
		if cells > most {
			most, r.scanner = cells, start
		}
	}
	r.err = r.explainForm(r.scanner)
	return r
}

// Next reads the next row or comment. It returns false at the end and after an error.
// The caller checks the values, and reports a mistake with Fail.
func (r *Reader) Next() bool {
	s := &r.scanner
	for before := len(s.cells); r.err == nil && s.next(); before = 0 {
		switch h := r.header; {
		case s.isComment && r.mayBeRow():
			r.Fail(problem.New("it begins with #, but has all columns", "quotes around its first cell, or no such line"))
			return false
		case s.isComment:
			r.checkComment(before)
			return true
		case h != nil && (s.start <= h.start || slices.Equal(s.cells, h.names)): // joined files repeat the header
			continue
		case s.err != nil:
			r.Fail(s.err)
			return false
		}
		if s.nextLine > s.line+1 {
			r.checkLineBreaks()
		}
		if at := slices.IndexFunc(r.values(s.cells), IsNull); at >= 0 && !r.warned["null"] {
			r.warn("null", s.line, fmt.Sprintf("%s in column %s counts as text", r.Values[at], r.schema.Columns[at].Name), wantNoNull)
		}
		r.widest = max(r.widest, len(s.cells))
		return true
	}
	return false
}

// mayBeRow reports whether the current comment can also be a row of an export whose first column has free text.
func (r *Reader) mayBeRow() bool {
	s, h := &r.scanner, r.header
	return r.schema.IsExport && h != nil && s.start > h.start && !s.quotedComments && s.cells == nil &&
		!s.isRemoved() && strings.Count(s.row(), string(s.separator)) >= len(h.names)-1
}

const wantNoNull = "an empty cell, as from COALESCE(column, '')"

// IsNull reports whether a cell is what databases write for no value.
func IsNull(cell string) bool { return cell == "NULL" || cell == `\N` }

// checkComment warns of a row that is a comment by accident: it begins with the error of a
// formula, or with free text, or continues that of the row before it, which has so many cells.
func (r *Reader) checkComment(before int) {
	s := &r.scanner
	first, _, hasCells := strings.Cut(s.row(), string(s.separator))
	switch {
	case hasCells && slices.Contains([]string{"#N/A", "#REF!", "#VALUE!", "#NAME?", "#NUM!", "#DIV/0!"}, strings.Trim(first, `"`)):
		r.warn("formula", s.line, text.Quote(s.row())+" is ignored, because a formula has failed in its first cell", "a value")
	case r.beginsWithText() && !s.isRemoved() && r.isRow(r.cut("x"+s.row())):
		r.warn("comment", s.line, text.Quote(s.row())+" is ignored, because it begins with #", "quotes around the first cell, if this is a "+r.schema.Row)
	case hasCells && before > 0 && r.header != nil && !s.isRemoved() && !slices.Contains(r.places, before-1) && before+strings.Count(s.row(), string(s.separator)) == len(r.header.names):
		r.warn("rest", s.line, text.Quote(s.row())+" is ignored, but looks like the rest of the row before it", "quotes around a cell with a line break")
	}
}

// beginsWithText reports whether the first column can have any text.
func (r *Reader) beginsWithText() bool {
	first := slices.Index(r.places, 0)
	return first < 0 || r.schema.Columns[first].IsText
}

// checkLineBreaks warns if a quote that was not closed has made rows part of a cell.
func (r *Reader) checkLineBreaks() {
	s := &r.scanner
	for _, cell := range s.cells {
		at := strings.IndexAny(cell, "\r\n")
		if at < 0 {
			continue
		}
		for inner := newScanner(cell[at:], s.separator); !r.warned["quote"] && inner.next() && inner.err == nil; {
			if r.isRow(inner.cells) {
				r.warn("quote", s.line, fmt.Sprintf("%s looks like a %s, but is inside the quotes of a cell", text.Quote(inner.row()), r.schema.Row), "a quote at the end of the cell")
			}
		}
	}
}

// cut returns the cells of a single row; nil: it is malformed.
func (r *Reader) cut(row string) []string {
	s := newScanner(row, r.scanner.separator)
	if s.quotedComments = false; !s.next() || s.err != nil {
		return nil
	}
	return s.cells
}

func (r *Reader) values(cells []string) []string {
	for i, at := range r.places {
		if r.Values[i] = ""; at >= 0 && at < len(cells) {
			r.Values[i] = cells[at]
		}
	}
	return r.Values
}

func (r *Reader) isRow(cells []string) bool { return r.schema.Check(r.values(cells)) == nil }

// Line returns the line in which the current row begins.
func (r *Reader) Line() int { return r.scanner.line }

// HeaderLine returns the line of the header; 0: there is none.
func (r *Reader) HeaderLine() int { return cmp.Or(r.header, &header{}).line }

// Header returns the names of all columns of the table; nil: it has no header.
func (r *Reader) Header() []string { return cmp.Or(r.header, &header{}).names }

// Cells returns all cells of the current row. Next overwrites them.
func (r *Reader) Cells() []string { return r.scanner.cells }

// Reads reports whether the cell at this place of a row is one of Values.
func (r *Reader) Reads(at int) bool { return slices.Contains(r.places, at) }

// NameOf returns what the table calls a column of the schema.
func (r *Reader) NameOf(column int) string {
	if r.header == nil || !r.Has(column) {
		return r.schema.Columns[column].Name
	}
	return r.header.names[r.places[column]]
}

// IsComment reports whether the current row is a comment. It has no Values.
func (r *Reader) IsComment() bool { return r.scanner.isComment }

// Has reports whether the table has a column of the schema.
func (r *Reader) Has(column int) bool { return r.places[column] >= 0 }

// Shows is Has, but a table without a header must have had a cell for the column in one of the rows so far.
func (r *Reader) Shows(column int) bool {
	return r.Has(column) && (r.header != nil || r.places[column] < r.widest)
}

// CheckExtraCells looks at the cells of the current row that are in no column. It warns of
// them, or fails if matters says that one of them may change what the row means.
func (r *Reader) CheckExtraCells(matters func(cell string) bool) {
	for at, cell := range r.scanner.cells {
		h := r.header
		if cell == "" || h == nil && at < r.schema.Unnamed || h != nil && at < len(h.names) && h.names[at] != "" {
			continue
		}
		what, want := "the row has more cells than the header has names", "a name for each column, and quotes around a cell that contains the separator"
		if h == nil {
			what, want = "the row has more cells than "+r.schema.names(r.schema.Unnamed, ","), "a header that names all columns"
		} else if at >= len(h.names) && matters(cell) {
			r.Fail(problem.New(what+": "+text.Quote(cell), want))
			return
		}
		if !r.warned["cells"] {
			r.warn("cells", r.Line(), what+": "+text.Quote(cell)+" is ignored, and so are such cells in later rows", want)
		}
	}
}

// IsShort reports whether the current row ends before a column that the header names.
func (r *Reader) IsShort() bool {
	h, cells := r.header, len(r.scanner.cells)
	return h != nil && cells < len(h.names) && slices.ContainsFunc(h.names[cells:], func(name string) bool { return name != "" })
}

func (r *Reader) warn(kind string, line int, what, want string) {
	if !r.warned[kind] {
		r.warned[kind] = true
		r.Warnings = append(r.Warnings, &LineError{line, problem.New(what, want)})
	}
}

// Fail ends the reading with an error in the current row.
func (r *Reader) Fail(err error) {
	s := &r.scanner
	if _, missing := r.schema.find(s.cells); len(missing) == 0 {
		err = problem.New(text.Quote(s.row())+" is a header in the middle of the table", "one header, above all rows")
	} else if e := problem.Of(err); slices.ContainsFunc(r.Values, func(cell string) bool {
		return IsNull(cell) && strings.Contains(e.What, text.Quote(cell))
	}) {
		err = problem.New(e.What, wantNoNull)
	}
	r.err = cmp.Or[error](r.err, &LineError{s.line, err})
}

// Err returns the first mistake, as a *LineError.
func (r *Reader) Err() error { return r.err }
