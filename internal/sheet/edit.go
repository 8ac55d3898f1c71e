package sheet

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
)

// removedMark makes a comment of a row, from which it can be restored.
const removedMark = "#removed "

// Editor is a Reader that changes the table afterwards. All that it is not told to change
// stays byte for byte, and what it adds has the form of the rest.
type Editor struct {
	*Reader
	parts   []string // the text: rows, and what is between them
	taken   int      // how much of the text is in parts
	head    int      // the part with the header, or where one belongs; -1: not known yet
	width   int      // cells of the longest row
	lineEnd string

	quoted bool // the last row has all cells in quotes
	padded bool // rows end with empty cells
}

// NewEditor is NewReader for a table that is changed. Read all rows before the first change.
func NewEditor(content string, schema Schema) *Editor {
	e := &Editor{Reader: NewReader(content, schema), head: -1, lineEnd: "\n"}
	if strings.Contains(content, "\r\n") {
		e.lineEnd = "\r\n"
	} else if strings.Contains(content, "\r") && !strings.Contains(content, "\n") {
		e.lineEnd = "\r"
	}
	if h := e.header; h != nil {
		e.head, e.width = e.take(h.start, h.end), len(h.names)
	} else {
		e.width = schema.Unnamed
	}
	return e
}

func (e *Editor) take(start, end int) int {
	e.parts = append(e.parts, e.scanner.text[e.taken:start], e.scanner.text[start:end])
	e.taken = end
	return len(e.parts) - 1
}

// Next reads the next row, which may be one that was removed. The result identifies it for the
// other methods; -1: there is none.
func (e *Editor) Next() (row int, removed bool) {
	s := &e.scanner
	for e.Reader.Next() {
		cells := s.cells
		if s.isComment {
			if !s.isRemoved() || s.start < e.taken {
				continue
			}
			if cells = e.removedCells(); s.row() != s.unindentedRow() && !e.isRow(cells) { // somebody's own remark
				continue
			}
			e.values(cells)
		} else {
			isPlain := func(cell string) bool { return !strings.HasPrefix(cell, `"`) }
			e.quoted = !isPlain(s.row()) && !slices.ContainsFunc(s.written(), isPlain)
			e.padded = e.padded || cells[len(cells)-1] == ""
		}
		if e.head < 0 {
			e.head = e.take(s.start, s.start)
		}
		e.width = max(e.width, len(cells))
		return e.take(s.start, s.end), s.isComment
	}
	if rest := s.text[e.taken:]; rest != "" {
		e.parts, e.taken = append(e.parts, rest), len(s.text)
	}
	if s.text != "" && !strings.HasSuffix(s.text, "\n") && !strings.HasSuffix(s.text, "\r") {
		e.parts = append(e.parts, e.lineEnd)
	}
	if e.head < 0 {
		e.head, e.parts = len(e.parts), append(e.parts, "", "")
	}
	return -1, false
}

// Add adds an empty row at the end.
func (e *Editor) Add() (row int) {
	e.parts = append(e.parts, "", e.lineEnd)
	return len(e.parts) - 2
}

// Set changes a cell. It adds the column if the table does not have it yet.
func (e *Editor) Set(row, column int, value string) {
	if !e.Has(column) {
		e.addColumn(column)
	}
	e.parts[row] = e.withCell(e.parts[row], e.places[column], value)
}

func (e *Editor) addColumn(column int) {
	head := &e.parts[e.head]
	if e.header == nil {
		e.header = &header{}
		*head = e.schema.names(e.schema.Unnamed, string(e.scanner.separator))
		e.parts[e.head+1] = e.lineEnd + e.parts[e.head+1]
	}
	e.places[column] = e.width
	e.width++
	*head = e.withCell(*head, e.places[column], e.schema.Columns[column].Name)
}

func (e *Editor) withCell(row string, at int, value string) string {
	s := newScanner(row, e.scanner.separator)
	s.scanRow() // it was read before, or written here
	empty := ""
	if e.quoted {
		empty = `""`
	}
	cells := s.written()
	for len(cells) <= at || e.padded && len(cells) < e.width {
		cells = append(cells, empty)
	}
	if e.quoted || strings.ContainsAny(value, "\"#\r\n,;\t|") {
		value = inQuotes(value)
	}
	cells[at] = value
	for i, cell := range cells { // beside a cell in quotes, package csv takes no other quote
		if strings.HasPrefix(value, `"`) && strings.Index(trim(cell), `"`) > 0 {
			cells[i] = inQuotes(cell)
		}
	}
	for !e.padded && len(cells) > 1 && cmp.Or(cells[len(cells)-1], empty) == empty {
		cells = cells[:len(cells)-1]
	}
	return strings.Join(cells, string(s.separator))
}

func inQuotes(cell string) string { return `"` + strings.ReplaceAll(cell, `"`, `""`) + `"` }

// Remove makes a comment of a row. Line breaks in its cells become spaces.
func (e *Editor) Remove(row int) {
	e.parts[row] = removedMark + strings.NewReplacer("\r\n", " ", "\r", " ", "\n", " ").Replace(e.parts[row])
}

// IsRemoved reports whether the current comment is a row that Editor.Remove has removed. If so, it has Values.
func (r *Reader) IsRemoved() bool {
	if !r.scanner.isRemoved() {
		return false
	}
	r.values(r.removedCells())
	return true
}

// removedCells returns the cells that the current row had before it was removed. Behind the mark, a spreadsheet takes the
// quotes of the first cell for text, and divides that cell at its separators.
func (r *Reader) removedCells() []string {
	row := r.scanner.unindentedRow()
	cells := r.cut(strings.Replace(row, removedMark, "", 1))
	if !strings.HasPrefix(row, `"`+removedMark+`""`) {
		return cells
	}
	quotes := 0
	for i, cell := range cells {
		if quotes += strings.Count(cell, `"`); quotes%2 == 0 {
			cells[i] = trim(strings.Trim(strings.Join(cells[:i+1], string(r.scanner.separator)), `"`))
			return cells[i:]
		}
	}
	return cells
}

// Comment returns the first word after a mark with which the current comment begins; empty: it has another beginning.
func (r *Reader) Comment(mark string) string {
	rest, ok := strings.CutPrefix(strings.TrimPrefix(r.scanner.unindentedRow(), `"`), mark)
	if !ok {
		return ""
	}
	if end := strings.IndexAny(rest, " \t\r\n,;|\""); end >= 0 {
		return rest[:end]
	}
	return rest
}

// AddComment adds a line that begins with #. Call it after the last row is read.
func (e *Editor) AddComment(line string) { e.parts = append(e.parts, line+e.lineEnd) }

// String returns the changed table.
func (e *Editor) String() string { return strings.Join(e.parts, "") }

// Harmless returns a value that neither a spreadsheet nor a terminal takes for a command:
// without control characters, and with an apostrophe before a formula. A spreadsheet can use
// another separator than the file, so a formula can also begin inside the value.
func Harmless(value string) string {
	var b strings.Builder
	begins := true
	for _, r := range value {
		switch {
		case !unicode.IsGraphic(r):
			r = '?'
		case begins && strings.ContainsRune("=+-@", r):
			b.WriteByte('\'')
		}
		b.WriteRune(r)
		begins = r == ',' || r == ';' || begins && (r == '"' || unicode.IsSpace(r))
	}
	return b.String()
}
