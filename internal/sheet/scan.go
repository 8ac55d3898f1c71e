package sheet

import (
	"bufio"
	"encoding/csv"
	"errors"
	"strings"
	"unicode"

	"jetway/internal/problem"
	"jetway/internal/text"
)

// scanner reads rows with package csv. It adds what that skips or does not tell: comments, and the place of each row.
type scanner struct {
	text      string
	lines     string // text, or the result of withLineFeeds for it
	separator byte
	// quotedComments says that no value in the first column begins with "#", so such a cell is
	// a comment that a spreadsheet has put in quotes.
	quotedComments bool
	at             int // where the next row begins
	nextLine       int

	csv  *csv.Reader // nil: the next row makes one
	rest *bufio.Reader
	read int // where rest is in lines

	line       int // of the current row, from 1
	start, end int // its place in text, without the line end
	cells      []string
	isComment  bool  // cells is empty, unless a spreadsheet has put the comment in quotes
	err        error // the row is malformed, and ends with its first line
}

func newScanner(text string, separator byte) scanner {
	return scanner{text: text, lines: text, separator: separator, quotedComments: true, nextLine: 1}
}

// withLineFeeds returns a text of the same length whose lines end as package csv expects.
func withLineFeeds(text string) string {
	switch {
	case strings.Count(text, "\r") == strings.Count(text, "\r\n"):
		return text
	case !strings.Contains(text, "\n"):
		return strings.ReplaceAll(text, "\r", "\n")
	}
	// A script that adds a column to a file of Windows leaves the old line end before it.
	ends := strings.NewReplacer("\r\n", "\r\n", "\r,", " ,", "\r;", " ;", "\r\t", " \t", "\r|", " |", "\r", "\n")
	return ends.Replace(text)
}

// next reads the next row that has content.
func (s *scanner) next() bool {
	for s.at < len(s.text) {
		s.scanRow()
		if s.err != nil || s.isComment || !s.isBlank() {
			return true
		}
	}
	return false
}

func (s *scanner) row() string { return s.text[s.start:s.end] }

func (s *scanner) scanRow() {
	s.line, s.start, s.cells, s.err = s.nextLine, s.at, nil, nil
	line, _, _ := strings.Cut(s.lines[s.start:], "\n")
	s.at = min(s.start+len(line)+1, len(s.lines))
	content := s.unindented(line)
	if s.isComment = strings.HasPrefix(content, "#"); !s.isComment && content != "" {
		s.scanCells(s.start+len(line)-len(content), content)
	}
	whole := s.lines[s.start:s.at]
	s.end = s.start + len(strings.TrimSuffix(strings.TrimSuffix(whole, "\n"), "\r"))
	s.nextLine += strings.Count(s.lines[s.start:s.end], "\n") + 1
	if len(s.cells) > 0 {
		s.isComment = strings.HasPrefix(s.cells[0], "#") && (s.quotedComments || s.cannotBeRow())
	}
}

// scanCells reads the row that begins at first, with this line.
//
// JSON in a cell has quotes. But with LazyQuotes, a cell whose quote is not closed would swallow the next rows.
func (s *scanner) scanCells(first int, line string) {
	lineEnd := s.at
	if err := s.readCells(first, !s.hasQuotedCell(line)); err != nil {
		if !errors.Is(err, csv.ErrBareQuote) || s.readCells(first, true) != nil || s.at != lineEnd {
			s.csv, s.cells, s.at = nil, nil, lineEnd
			s.err = problem.New("cannot read "+text.Quote(trim(line))+": "+errors.Unwrap(err).Error(),
				`quotes directly around a whole cell, and "" for one inside`)
		}
	}
}

func (s *scanner) readCells(first int, lazyQuotes bool) error {
	if s.csv == nil {
		s.rest, s.read = bufio.NewReader(strings.NewReader(s.lines[first:])), first
		s.csv = csv.NewReader(s.rest) // it reads from rest without a buffer of its own
		s.csv.Comma, s.csv.FieldsPerRecord, s.csv.ReuseRecord = rune(s.separator), -1, true
		s.csv.TrimLeadingSpace = s.separator != '\t'
	}
	s.rest.Discard(first - s.read)
	s.csv.LazyQuotes = lazyQuotes
	before := s.csv.InputOffset()
	cells, err := s.csv.Read()
	if err != nil {
		s.csv = nil
		return err
	}
	s.read = first + int(s.csv.InputOffset()-before)
	for i := range cells {
		cells[i] = trim(cells[i])
	}
	s.at, s.cells = s.read, cells
	return nil
}

func (s *scanner) hasQuotedCell(line string) bool {
	for cell := range strings.SplitSeq(line, string(s.separator)) {
		if strings.HasPrefix(trim(cell), `"`) {
			return true
		}
	}
	return false
}

// written returns the cells of the current row as they are in text.
func (s *scanner) written() (cells []string) {
	if len(s.cells) == 0 {
		return nil
	}
	begins, lineBegins := s.start, s.end-len(s.unindentedRow())
	current, _ := s.csv.FieldPos(0)
	for i := 1; i < len(s.cells); i++ {
		line, column := s.csv.FieldPos(i)
		for ; current < line; current++ {
			lineBegins += strings.IndexByte(s.lines[lineBegins:], '\n') + 1
		}
		ends := strings.LastIndexByte(s.text[:min(lineBegins+column-1, s.end)], s.separator)
		cells, begins = append(cells, s.text[begins:ends]), ends+1
	}
	return append(cells, s.text[begins:s.end])
}

// cannotBeRow reports whether a row whose first cell begins with "#" is a comment, although values of that column can
// begin so too: it was removed, or has nothing else. Before an empty cell, a spreadsheet can have trimmed the mark.
func (s *scanner) cannotBeRow() bool {
	return s.isRemoved() || s.cells[0] == trim(removedMark) || strings.Join(s.cells[1:], "") == ""
}

// isRemoved reports whether the row has the mark of Editor.Remove, which a spreadsheet can have put in quotes.
func (s *scanner) isRemoved() bool {
	return strings.HasPrefix(strings.TrimPrefix(s.unindentedRow(), `"`), removedMark)
}

func (s *scanner) unindentedRow() string { return s.unindented(s.row()) }

func (s *scanner) unindented(row string) string {
	return strings.TrimLeftFunc(row, func(r rune) bool { return r != rune(s.separator) && isSpace(r) })
}

// isBlank reports whether the row has nothing but separators, or is a rule below the header.
func (s *scanner) isBlank() bool {
	for _, cell := range s.cells {
		if strings.Trim(cell, "-+=:") != "" {
			return false
		}
	}
	return true
}

func trim(cell string) string {
	if n := len(cell); n == 0 || cell[0] > ' ' && cell[0] < 0x7f && cell[n-1] > ' ' && cell[n-1] < 0x7f {
		return cell
	}
	return strings.TrimFunc(cell, isSpace)
}

// isSpace is also true for what is invisible: zero-width spaces, byte order marks of joined files, and Ctrl-Z.
func isSpace(r rune) bool {
	return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' || r == '\x1a'
}
