package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"jetway/internal/text"
)

// Problem is one mistake in a file.
type Problem struct {
	File         string
	Line, Column int // both begin with 1; a Line of 0 means the file as a whole
	Message      string
	Expected     string // what would be right; may be empty
	Key          string // such as "membership.static[0].host"; empty: the file as a whole, or not valid YAML
}

// String returns "file:line:column: what is wrong; expected what is right".
func (p Problem) String() string {
	var b strings.Builder
	b.WriteString(p.File)
	if p.Line > 0 {
		fmt.Fprintf(&b, ":%d", p.Line)
		if p.Column > 0 {
			fmt.Fprintf(&b, ":%d", p.Column)
		}
	}
	b.WriteString(": ")
	b.WriteString(p.Message)
	if p.Expected != "" {
		b.WriteString("; expected ")
		b.WriteString(p.Expected)
	}
	return b.String()
}

// Problems has all mistakes in a file, in the order of the file.
type Problems []Problem

const (
	problemsShownMax = 100  // number of problems that are printed
	problemsKeptMax  = 1000 // number of problems that are collected
)

// Error returns one problem per line.
func (ps Problems) Error() string {
	lines := make([]string, 0, min(len(ps), problemsShownMax)+1)
	for _, p := range ps[:min(len(ps), problemsShownMax)] {
		lines = append(lines, p.String())
	}
	switch n := len(ps) - problemsShownMax; {
	case len(ps) >= problemsKeptMax:
		lines = append(lines, fmt.Sprintf("and at least %d more", n))
	case n > 0:
		lines = append(lines, fmt.Sprintf("and %d more", n))
	}
	return strings.Join(lines, "\n")
}

// causedProblems are Problems with the error of the system behind one of them.
type causedProblems struct {
	Problems
	cause error
}

func (c causedProblems) Unwrap() []error { return []error{c.Problems, c.cause} }

// add adds a problem, unless there are too many already.
func (ps *Problems) add(p Problem) {
	if len(*ps) < problemsKeptMax {
		*ps = append(*ps, p)
	}
}

// sortAndCompact returns the problems in the order of their position, without duplicates. A mistake in an anchor
// keeps only the first of the keys that use it.
func (ps Problems) sortAndCompact() Problems {
	ps = slices.Clone(ps) // DeleteFunc would leave empty ones in the original
	slices.SortStableFunc(ps, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column))
	})
	seen := map[Problem]bool{}
	return slices.DeleteFunc(ps, func(p Problem) bool {
		p.Key = ""
		isRepeat := seen[p]
		seen[p] = true
		return isRepeat
	})
}

// quote returns a text in quotes, shortened if it is long.
func quote(s string) string { return text.Quote(s) }
