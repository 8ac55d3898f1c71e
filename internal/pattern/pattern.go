// Package pattern has the regular expressions (RE2) that operators write, and that clients can make Jetway run on long texts.
//
// Beyond package regexp, it limits their size, needs little time for each byte of a long text, and finds out whether two of them
// can match the same text. It compiles a pattern when that is first needed.
package pattern

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

const (
	// SizeMax is the largest Size of a pattern, and lengthMax its largest length.
	SizeMax, lengthMax = 20_000, 32 << 10
	// onePassMax is the Size up to which package regexp may build tables for an anchored pattern. They grow with the square of it.
	onePassMax = 64
	// shortMax is the length of a text up to which package regexp is faster than an automaton that must be built first.
	shortMax = 512
)

// Pattern is a valid regular expression. It is safe for concurrent use.
type Pattern struct {
	size, groups int
	tail         int    // a match is within so many characters at the end of a text; 0: it can be anywhere
	needs        []byte // every text that matches has it
	begin, end   string // every text that matches begins and ends with these, but for the case of letters; in lower case

	regexp  func() *regexp.Regexp
	program func() *program
}

// Compile checks a regular expression.
func Compile(expr string) (*Pattern, error) {
	if len(expr) > lengthMax {
		return nil, fmt.Errorf("it is longer than %d KiB", lengthMax>>10)
	}
	tree, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return nil, errors.New(strings.TrimPrefix(err.Error(), "error parsing regexp: "))
	}
	steps, tables := measure(tree)
	p := &Pattern{size: steps + tables, groups: tree.MaxCap(), needs: longestLiteral(tree), begin: beginOf(tree), end: endOf(tree), tail: tailOf(tree)}
	if p.size > SizeMax {
		return nil, fmt.Errorf("with its repetitions written out, it has %d steps, and the limit is %d", p.size, SizeMax)
	}
	p.program = sync.OnceValue(func() *program { return newProgram(expr) })
	p.regexp = sync.OnceValue(func() *regexp.Regexp {
		if p.size > onePassMax {
			// A group at the beginning prevents the tables. It fails if the pattern is nested as deeply as it can be.
			if re, err := regexp.Compile("()" + expr); err == nil {
				return re
			}
		}
		return regexp.MustCompile(expr)
	})
	return p, nil
}

// Size returns about how many steps the compiled pattern has. Each needs about 100 bytes.
func (p *Pattern) Size() int { return p.size }

// Groups returns the number of groups in parentheses.
func (p *Pattern) Groups() int { return p.groups }

// Match reports whether the pattern matches somewhere in a text.
func (p *Pattern) Match(text []byte) bool {
	if p.tail > 0 && len(text) > shortMax {
		text = lastRunes(text, p.tail+1) // one more, for ^ and \b
	}
	if !bytes.Contains(text, p.needs) {
		return false
	}
	if len(text) > shortMax {
		if matches, ok := p.program().run(text); ok {
			return matches
		}
	}
	return p.regexp().Match(text)
}

// FindGroups returns where each group begins and ends in the first match, as FindSubmatchIndex does from index 2; nil: there is none.
func (p *Pattern) FindGroups(text []byte) []int {
	at := p.regexp().FindSubmatchIndex(text)
	return at[max(len(at)-2*p.groups, 0):]
}

// measure returns the steps of a pattern, and the size of its character classes in steps. Repetitions share these.
func measure(re *syntax.Regexp) (steps, tables int) {
	for _, sub := range re.Sub {
		s, t := measure(sub)
		steps, tables = steps+s, tables+t
	}
	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune), 0
	case syntax.OpCharClass:
		return 1, len(re.Rune) / 16
	case syntax.OpRepeat:
		return (steps + 1) * max(re.Min, re.Max, 1), tables
	}
	return steps + 1, tables
}

// longestLiteral returns a text that each match has; nil: it knows none.
func longestLiteral(re *syntax.Regexp) (longest []byte) {
	switch re.Op {
	case syntax.OpLiteral:
		if text := string(re.Rune); re.Flags&syntax.FoldCase == 0 && !strings.ContainsRune(text, utf8.RuneError) { // which stands for any invalid byte
			return []byte(text)
		}
	case syntax.OpConcat, syntax.OpCapture, syntax.OpPlus:
		for _, sub := range re.Sub {
			if text := longestLiteral(sub); len(text) > len(longest) {
				longest = text
			}
		}
	}
	return longest
}

// beginOf returns the ASCII characters that directly follow a ^, in lower case.
func beginOf(re *syntax.Regexp) string {
	if re.Op != syntax.OpConcat || len(re.Sub) < 2 || re.Sub[0].Op != syntax.OpBeginText || re.Sub[1].Op != syntax.OpLiteral {
		return ""
	}
	text := string(re.Sub[1].Rune)
	if i := strings.IndexFunc(text, func(c rune) bool { return c >= utf8.RuneSelf }); i >= 0 {
		text = text[:i]
	}
	return strings.ToLower(text)
}

// endOf is like beginOf for the characters before a $.
func endOf(re *syntax.Regexp) string {
	n := len(re.Sub)
	if re.Op != syntax.OpConcat || n < 2 || re.Sub[n-1].Op != syntax.OpEndText || re.Sub[n-2].Op != syntax.OpLiteral {
		return ""
	}
	text := re.Sub[n-2].Rune
	from := len(text)
	for from > 0 && text[from-1] < utf8.RuneSelf {
		from--
	}
	return strings.ToLower(string(text[from:]))
}

// tailOf returns the most characters that a match can have, if the pattern ends with $; 0: it does not, or there is no limit.
func tailOf(re *syntax.Regexp) int {
	if n := len(re.Sub); re.Op != syntax.OpConcat || re.Sub[n-1].Op != syntax.OpEndText || !isBounded(re) {
		return 0
	}
	steps, _ := measure(re) // each character takes one
	return steps
}

// isBounded reports whether all repetitions of a pattern have an upper limit.
func isBounded(re *syntax.Regexp) bool {
	return re.Op != syntax.OpStar && re.Op != syntax.OpPlus && (re.Op != syntax.OpRepeat || re.Max >= 0) &&
		!slices.ContainsFunc(re.Sub, func(sub *syntax.Regexp) bool { return !isBounded(sub) })
}

func lastRunes(text []byte, n int) []byte {
	from := len(text)
	for ; n > 0 && from > 0; n-- {
		_, size := utf8.DecodeLastRune(text[:from])
		from -= size
	}
	return text[from:]
}

// LostLetter returns a letter that a negated class has, but not with (?i), such as A for [^a-z]; 0: there is none.
func LostLetter(expr string) rune {
	tree, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return 0
	}
	for open := []*syntax.Regexp{tree}; len(open) > 0; open = append(open[1:], open[0].Sub...) {
		has := func(c rune) bool {
			at, isEnd := slices.BinarySearch(open[0].Rune, c) // the ends of its ranges
			return isEnd || at%2 == 1
		}
		for c := 'A'; c <= 'z' && open[0].Op == syntax.OpCharClass && has(unicode.MaxRune); c++ {
			if unicode.IsLetter(c) && has(c) && !has(c^('a'-'A')) {
				return c
			}
		}
	}
	return 0
}
