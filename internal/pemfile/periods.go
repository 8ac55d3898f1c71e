package pemfile

import (
	"crypto/x509"
	"slices"
	"time"
)

// Period is when a certificate is valid.
type Period struct{ Begin, End time.Time }

// Periods are those of a file of trusted certificates.
type Periods []Period

// ReadPeriods returns nil for a file that ReadAuthorities refuses.
func ReadPeriods(path string) (list Periods) {
	blocks, _ := readBlocks(path)
	for _, b := range blocks {
		if c, err := x509.ParseCertificate(b.der); err == nil && b.kind == certificateKind && b.damage == "" {
			list = append(list, Period{c.NotBefore, c.NotAfter})
		}
	}
	return list
}

// Around returns the time without a gap in which one of them is valid, if that includes now. Else it is the next such time,
// or the last one. There must be one.
func (list Periods) Around(now time.Time) Period {
	list = slices.SortedFunc(slices.Values(list), func(a, b Period) int { return a.Begin.Compare(b.Begin) })
	whole := list[0]
	for _, p := range list[1:] {
		switch {
		case !p.Begin.After(whole.End):
			if p.End.After(whole.End) {
				whole.End = p.End
			}
		case now.After(whole.End):
			whole = p
		}
	}
	return whole
}

// HaveEnded reports whether all have.
func (list Periods) HaveEnded(now time.Time) bool { return now.After(list.Around(now).End) }
