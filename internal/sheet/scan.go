package sheet

import (
	"fmt"
	"strings"
	"unicode"

	"jetway/internal/problem"
	"jetway/internal/text"
)

// cellsMax is the largest number of cells in a row, which is that of spreadsheets.
const cellsMax = 16384

// scanner cuts a text into rows and cells, as RFC 4180 says. It also accepts
// spaces around cells, quotes inside a cell that does not begin with one, and every line end.
type scanner struct {
	text      string
	separator byte
	hasLF     bool // the text has a line feed
	// quotedComments says that no value in the first column begins with "#", so such a cell is
	// a comment that a spreadsheet has put in quotes.
	quotedComments bool
	at             int // where the next row begins
	nextLine       int

	line       int // of the current row, from 1
	start, end int // its place in text, without the line end
	cells      []string
	written    []string // the cells as they are in text
	isComment  bool     // cells is empty, unless a spreadsheet has put the comment in quotes
	err        error    // the row is malformed, and ends with its first line
}

func newScanner(text string, separator byte) scanner {
	return scanner{text: text, separator: separator, hasLF: strings.Contains(text, "\n"), quotedComments: true, nextLine: 1}
}

// next reads the next row that has content.
func (s *scanner) next() bool {
	for s.at < len(s.text) {
		if s.text[s.at] == '\n' {
			s.at, s.nextLine = s.at+1, s.nextLine+1
			continue
		}
		s.scanRow()
		if s.err != nil || s.isComment || !s.isBlank() {
			return true
		}
	}
	return false
}

func (s *scanner) row() string { return s.text[s.start:s.end] }

func (s *scanner) scanRow() {
	s.line, s.start, s.err = s.nextLine, s.at, nil
	s.cells, s.written = s.cells[:0], s.written[:0]
	first := s.skipSpaces(s.start)
	s.isComment = strings.HasPrefix(s.text[first:], "#")
	if !s.isComment {
		s.err = s.scanCells()
		s.isComment = s.err == nil && strings.HasPrefix(s.cells[0], "#") && (s.quotedComments || s.cannotBeRow())
	}
	if s.err != nil || len(s.cells) == 0 {
		s.nextLine = s.line
		s.end = s.endOfLine(s.start)
	}
	s.at = min(s.end+1, len(s.text))
	if strings.HasPrefix(s.text[s.end:], "\r\n") {
		s.at++
	}
	s.nextLine++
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

func (s *scanner) unindentedRow() string { return s.text[s.skipSpaces(s.start):s.end] }

func (s *scanner) scanCells() error {
	for at := s.start; len(s.cells) < cellsMax; at = s.end + 1 {
		var cell string
		if open := s.skipSpaces(at); strings.HasPrefix(s.text[open:], `"`) {
			var err error
			if cell, err = s.scanQuoted(open); err != nil {
				return err
			}
		} else {
			s.end = s.endOfCell(at)
			cell = s.text[at:s.end]
		}
		s.cells, s.written = append(s.cells, trim(cell)), append(s.written, s.text[at:s.end])
		if s.end == len(s.text) || s.text[s.end] != s.separator {
			return nil
		}
	}
	return problem.New(fmt.Sprintf("the row has more than %d cells", cellsMax), "one row in each line")
}

// scanQuoted reads the cell whose opening quote is at open.
func (s *scanner) scanQuoted(open int) (string, error) {
	at := open + 1
	for {
		n := strings.IndexByte(s.text[at:], '"')
		if n < 0 {
			return "", problem.New("the quote before "+text.Quote(s.text[open+1:s.endOfLine(open)])+" is never closed", "a quote at the end of the cell")
		}
		if at += n + 1; !strings.HasPrefix(s.text[at:], `"`) {
			break
		}
		at++
	}
	cell := s.text[open+1 : at-1]
	if s.end = s.endOfCell(at); trim(s.text[at:s.end]) != "" {
		return "", problem.New("the quotes of "+text.Quote(s.text[open:s.endOfLine(open)])+" do not end with the cell", `a quote at the end of the cell, and "" for one inside`)
	}
	s.nextLine += strings.Count(cell, "\n") + strings.Count(cell, "\r") - strings.Count(cell, "\r\n")
	return strings.ReplaceAll(cell, `""`, `"`), nil
}

func (s *scanner) endOfCell(at int) int {
	for ; at < len(s.text); at++ {
		switch s.text[at] {
		case s.separator, '\n':
			return at
		case '\r':
			// A script that adds a column to a file of Windows leaves the old line end before it.
			if !s.hasLF || at+1 == len(s.text) || s.text[at+1] != s.separator {
				return at
			}
		}
	}
	return at
}

func (s *scanner) endOfLine(at int) int {
	for at = s.endOfCell(at); at < len(s.text) && s.text[at] == s.separator; {
		at = s.endOfCell(at + 1)
	}
	return at
}

func (s *scanner) skipSpaces(at int) int {
	for i, r := range s.text[at:] {
		if r == '\r' || r == '\n' || r == rune(s.separator) || !isSpace(r) {
			return at + i
		}
	}
	return len(s.text)
}

// isBlank reports whether the row has nothing but separators, or is what programs draw
// around a table: a rule, the fence of Markdown, Excel's "sep=;", the "(2 rows)" of psql.
func (s *scanner) isBlank() bool {
	row := trim(s.row())
	if len(row) <= 5 && strings.HasPrefix(row, "sep=") || len(row) <= 7 && strings.HasPrefix(row, "```") ||
		strings.HasPrefix(row, "(") && (strings.HasSuffix(row, " rows)") || row == "(1 row)") && len(s.cells) == 1 {
		return true
	}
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
