package tenant

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"jetway/internal/problem"
	"jetway/internal/text"
	"jetway/internal/value"
)

// ID is a tenant's number in the directory. Valid IDs begin at 1. WSO2 products
// use negative ones for the super tenant; these are in no range.
type ID int64

// IDRange is a range of IDs, including both ends.
type IDRange struct{ Lo, Hi ID }

// MaxIDRanges is the largest number of parts in one tenant_range.
const MaxIDRanges = 100_000

// Ranges is a parsed tenant_range: "*", "7", "1-100", "1,6,9" or a combination, or "none".
// The zero value contains no tenant. It is immutable.
type Ranges struct {
	wildcard bool
	idRanges []IDRange // sorted, without overlap
}

// ParseRanges parses a tenant_range. Commas, blanks or line ends separate the
// parts. "*" means all tenants that are in no other range of the same host
// pattern; it can be combined with numbers. IDs are positive. "none" alone
// means no tenant. It returns an error if parts overlap.
func ParseRanges(s string) (Ranges, error) {
	var r Ranges
	switch strings.TrimSpace(s) {
	case "":
		return r, wrongRange("it is empty")
	case noTenants:
		return r, nil
	}
	tooMany := func(parts int) error {
		return problem.New(fmt.Sprintf("it has %d parts", parts), fmt.Sprintf("at most %d", MaxIDRanges))
	}
	if commas := strings.Count(s, ","); commas >= MaxIDRanges && !strings.Contains(s, "#") {
		return r, tooMany(commas + 1)
	}
	parts := rangeParts(s)
	if len(parts) > MaxIDRanges {
		return r, tooMany(len(parts))
	} else if len(parts) == 0 {
		return r, wrongRange("it is empty")
	}
	for _, part := range parts {
		if part == "*" {
			if r.wildcard {
				return Ranges{}, wrongRange(`"*" is listed twice`)
			}
			r.wildcard = true
			continue
		}
		span, err := parseIDRange(part)
		if err != nil {
			return Ranges{}, err
		}
		r.idRanges = append(r.idRanges, span)
	}
	slices.SortStableFunc(r.idRanges, func(a, b IDRange) int { return int(max(min(a.Lo-b.Lo, 1), -1)) })
	for i := 1; i < len(r.idRanges); i++ {
		if r.idRanges[i].Lo <= r.idRanges[i-1].Hi {
			return Ranges{}, wrongRange(fmt.Sprintf("%s and %s overlap", r.idRanges[i-1], r.idRanges[i]))
		}
	}
	return r, nil
}

// rangeParts splits a tenant_range. Nothing beside a comma is an empty part, because an empty variable must not go unnoticed.
func rangeParts(s string) []string {
	pieces := strings.Split(s, "-")
	for i := 1; i < len(pieces); i++ { // "1 - 100" is one part
		before, after := strings.TrimRightFunc(pieces[i-1], unicode.IsSpace), strings.TrimLeftFunc(pieces[i], unicode.IsSpace)
		if before != strings.TrimRight(before, "0123456789") {
			pieces[i-1], pieces[i] = before, after
		}
	}
	parts := value.List(strings.Join(pieces, "-"))
	if !value.HasComment(s) && slices.ContainsFunc(strings.Split(s, ","), func(part string) bool { return strings.TrimSpace(part) == "" }) {
		return append(parts, "")
	}
	return parts
}

// noTenants is the tenant_range of a domain that only gets the tenants that move to it.
const noTenants = "none"

func wrongRange(what string) error {
	return problem.New(what, `"*", or ids and intervals such as 1-100,200, each id once`)
}

func parseIDRange(part string) (IDRange, error) {
	lo, hi, interval := strings.Cut(part, "-")
	first, err := parseID(strings.TrimSpace(lo))
	if err != nil {
		return IDRange{}, err
	}
	if !interval {
		return IDRange{first, first}, nil
	}
	last, err := parseID(strings.TrimSpace(hi))
	if err != nil {
		return IDRange{}, err
	}
	if last < first {
		return IDRange{}, wrongRange(fmt.Sprintf("interval %q ends before it begins", part))
	}
	return IDRange{first, last}, nil
}

// maxID is small enough that Hi+1 and differences of IDs fit in an int64.
const maxID = 1<<62 - 1

func parseID(s string) (ID, error) {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 1 || n > maxID || s[0] == '+' {
		return 0, problem.New(text.Quote(s)+" is not a tenant id", fmt.Sprintf("a number from 1 to %d", int64(maxID)))
	}
	return ID(n), nil
}

// HasWildcard reports whether the ranges include "*".
func (r Ranges) HasWildcard() bool { return r.wildcard }

// Empty reports whether the ranges contain no tenant at all.
func (r Ranges) Empty() bool { return !r.wildcard && len(r.idRanges) == 0 }

// IDRanges returns the ranges with numbers, sorted. The caller must not change
// them.
func (r Ranges) IDRanges() []IDRange { return r.idRanges }

// FindIDRange returns the index of the span that contains id, -1 if there is
// none. The spans must be sorted and not overlap. It is a binary search without
// branches, because the CPU cannot predict them here.
func FindIDRange(spans []IDRange, id ID) int {
	base, n := 0, len(spans)
	if n == 0 {
		return -1
	}
	for n > 1 {
		half := n >> 1
		above := int(spans[base+half-1].Hi-id) >> 63 // -1 if that span ends below id; IDs are below 1<<62
		base += half & above
		n -= half
	}
	if s := spans[base]; s.Lo <= id && id <= s.Hi {
		return base
	}
	return -1
}

// Overlap returns the first IDs that are in both ranges, without "*".
func (r Ranges) Overlap(o Ranges) (IDRange, bool) {
	for i, j := 0, 0; i < len(r.idRanges) && j < len(o.idRanges); {
		a, b := r.idRanges[i], o.idRanges[j]
		if lo, hi := max(a.Lo, b.Lo), min(a.Hi, b.Hi); lo <= hi {
			return IDRange{lo, hi}, true
		}
		if a.Hi < b.Hi {
			i++
		} else {
			j++
		}
	}
	return IDRange{}, false
}

// String returns the ranges in the format of ParseRanges.
func (r Ranges) String() string {
	if r.Empty() {
		return noTenants
	}
	var b strings.Builder
	for i, s := range r.idRanges {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(s.String())
	}
	if r.wildcard {
		if b.Len() > 0 {
			b.WriteByte(',')
		}
		b.WriteByte('*')
	}
	return b.String()
}

// String returns a form such as "7" or "1-100".
func (s IDRange) String() string {
	if s.Lo == s.Hi {
		return strconv.FormatInt(int64(s.Lo), 10)
	}
	return strconv.FormatInt(int64(s.Lo), 10) + "-" + strconv.FormatInt(int64(s.Hi), 10)
}
