package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sort"
	"strings"

	"gopkg.in/yaml.v3"
)

// diagnoseSyntaxError converts a syntax error of the YAML parser to a problem.
// The parser often reports the line of the enclosing section, and no column. So
// diagnoseSyntaxError searches for the shortest beginning of the file that causes the same
// error; the mistake is at its end.
func diagnoseSyntaxError(data []byte, err error) Problem {
	s := syntaxError{data: data, parserMessage: errorKind(err), line: 1}
	fmt.Sscanf(err.Error(), "yaml: line %d:", &s.line)
	p := s.locate()
	p.Message, p.Expected = s.explain(p)
	return p
}

// syntaxError describes a file that is not valid YAML.
type syntaxError struct {
	data          []byte
	parserMessage string // message of the parser, without line and names
	line          int    // line that the parser reports
}

// errorKind removes the parts in which two errors of the same kind differ.
func errorKind(err error) string {
	if err == nil || errors.Is(err, io.EOF) {
		return ""
	}
	message := regexp.MustCompile(`^yaml: (line \d+: )?`).ReplaceAllString(err.Error(), "")
	if strings.HasPrefix(message, "unknown anchor") {
		return "unknown anchor"
	}
	return message
}

// hasSameError reports whether this beginning of the file causes the same
// error.
func (s *syntaxError) hasSameError(beginning []byte) bool {
	dec := yaml.NewDecoder(bytes.NewReader(beginning))
	for {
		if _, err := decodeNode(dec); err != nil {
			return errorKind(err) == s.parserMessage
		}
	}
}

// locate returns the position of the mistake.
func (s *syntaxError) locate() Problem {
	const searched = 256 << 10 // the search is fast enough up to this size in bytes
	if len(s.data) > searched && !s.hasSameError(s.data[:searched]) {
		return Problem{Line: s.line, Column: 1}
	}
	lines := bytes.SplitAfter(s.data[:min(len(s.data), searched)], []byte("\n"))
	offsets := make([]int, len(lines)+1) // offset of each line
	for i, line := range lines {
		offsets[i+1] = offsets[i] + len(line)
	}
	works, fails := 0, len(lines)
	for fails-works > 1 {
		if mid := (works + fails) / 2; s.hasSameError(s.data[:offsets[mid]]) {
			fails = mid
		} else {
			works = mid
		}
	}
	line := bytes.TrimRight(lines[fails-1], "\r\n")
	return Problem{Line: fails, Column: s.findColumn(s.data[:offsets[fails-1]], line)}
}

// refineColumn moves the position from where the parser stopped to where the
// mistake is, if this is on the same line.
func (s *syntaxError) refineColumn(line []rune, column int) int {
	switch {
	case column > len(line):
	case s.parserMessage == "unknown anchor": // the parser notices it one character after the star
		column = max(column-1, 1)
	case s.parserMessage == "did not find expected key", s.parserMessage == "did not find expected '-' indicator":
		for column > 1 && line[column-1] == ':' || column > 1 && line[column-2] != ' ' {
			column--
		}
	case s.insideBrackets():
		if open := lastUnclosedBracket(line); open > 0 {
			column = open
		}
	}
	return column
}

// insideBrackets reports whether the parser was inside brackets.
func (s *syntaxError) insideBrackets() bool {
	return s.parserMessage == "did not find expected ',' or ']'" || s.parserMessage == "did not find expected ',' or '}'" || s.parserMessage == "did not find expected node content"
}

// lastUnclosedBracket returns the column of the last bracket that is not closed
// on its line, 0 if there is none.
func lastUnclosedBracket(line []rune) int {
	var open []int
	quoted := rune(0)
	for i, r := range line {
		switch {
		case quoted != 0:
			if r == quoted {
				quoted = 0
			}
		case r == '"' || r == '\'':
			quoted = r
		case r == '[' || r == '{':
			open = append(open, i+1)
		case (r == ']' || r == '}') && len(open) > 0:
			open = open[:len(open)-1]
		}
	}
	if len(open) == 0 {
		return 0
	}
	return open[len(open)-1]
}

// findColumn searches backwards from the end of the line. Shorter beginnings
// can also fail for another reason, such as an open quote that is closed later.
// For very long lines it uses a binary search instead.
func (s *syntaxError) findColumn(before, line []byte) int {
	runes := []rune(string(line))
	fails := func(n int) bool { return s.hasSameError(concat(before, []byte(string(runes[:n])))) }
	if len(runes) == 0 || !fails(len(runes)) {
		return 1 + len(runes) - len([]rune(strings.TrimLeft(string(runes), " ")))
	}
	column := len(runes)
	if effort := column * (len(before) + len(line)); effort > 4<<20 { // number of bytes to parse
		column = max(1, sort.Search(column, fails))
	} else {
		for column > 1 && fails(column-1) {
			column--
		}
	}
	return s.refineColumn(runes, column)
}

func concat(a, b []byte) []byte { return append(a[:len(a):len(a)], b...) }

// explain describes the problem at p in plain words, and what is expected.
func (s *syntaxError) explain(p Problem) (what, expected string) {
	line, rest := s.lineAt(p)
	first, _, _ := strings.Cut(rest, " ")
	before, _ := s.lineAt(Problem{Line: max(1, p.Line-1), Column: 1})
	switch {
	case strings.Contains(before+line, "\u00a0"):
		return "this line or the one before has a no-break space, as in text from a web page", "plain spaces"
	case strings.HasPrefix(line, "```"):
		return "this line is a code fence of Markdown", "the file without it"
	case strings.HasPrefix(s.parserMessage, "exceeded max depth"):
		return "sections and lists are nested too deep", "fewer levels"
	case s.parserMessage == "found invalid Unicode character escape code":
		return `a \u here is no whole character`, "the character itself"
	case s.parserMessage == "found incompatible YAML document":
		return "this version of YAML cannot be named", "the file without the line %YAML"
	case strings.Contains(s.parserMessage, "tab character"):
		return "there is a tab in the indentation", "spaces"
	case s.insideBrackets() && strings.Contains(line, "${"):
		return "the list or section in brackets is broken", `quotes around "${...}" between brackets`
	case s.insideBrackets() && needsQuotesInBrackets(line):
		return "the list or section in brackets is broken", `quotes around a value that begins with ":" or contains "?", as in ["::1"]`
	case s.insideBrackets() && (strings.HasPrefix(rest, "[") || strings.HasPrefix(rest, "{")):
		return "the bracket that opens here is not closed", "values separated by commas, and the closing bracket"
	case s.insideBrackets():
		return "the list or section in brackets is broken", "values separated by commas, the closing bracket, and quotes around a value that contains brackets"
	}
	switch s.parserMessage {
	case "found character that cannot start any token":
		if strings.HasPrefix(rest, "\t") {
			return "there is a tab in the indentation", "spaces"
		}
		return quote(first) + " cannot begin a value", "quotes around it"
	case "unknown anchor", "did not find expected alphabetic or numeric character":
		if strings.HasPrefix(rest, "*") {
			return quote(strings.TrimRight(first, ",]}")) + " is an alias in YAML", `quotes around it, as in "*" or "*.example.com", or an anchor with this name above it`
		}
		return "& begins an anchor in YAML", "quotes around the value"
	case "mapping values are not allowed in this context":
		return `": " is not allowed here`, "a colon at the end of the line before, a key at the right indentation, or quotes around a value with a colon"
	case "found unexpected end of stream":
		return "the quotes that begin here are never closed", "a closing quote"
	case "did not find expected key", "could not find expected ':'", "did not find expected '-' indicator":
		return "the file is not valid YAML from here: " + s.parserMessage, "key: value with the same indentation as the lines around it"
	}
	return "this is not valid YAML: " + s.parserMessage, "valid YAML"
}

// needsQuotesInBrackets reports whether a line has a value that the parser takes only outside of brackets, unlike YAML 1.2.
func needsQuotesInBrackets(line string) bool {
	line = regexp.MustCompile(`"[^"]*"|'[^']*'|(^|\s)#.*`).ReplaceAllString(line, "_")
	return regexp.MustCompile(`([\[,]|: ) *:\S|\?`).MatchString(line)
}

// lineAt returns the line of p, and its part from the column of p.
func (s *syntaxError) lineAt(p Problem) (line, rest string) {
	lines := strings.SplitN(string(s.data), "\n", p.Line+1)
	if p.Line > len(lines) {
		return "", ""
	}
	runes := []rune(lines[p.Line-1])
	return string(runes), string(runes[min(p.Column-1, len(runes)):])
}
