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

// Last returns the one that ends last. There must be one.
func (list Periods) Last() Period {
	return slices.MaxFunc(list, func(a, b Period) int { return a.End.Compare(b.End) })
}

// WhyUseless continues a sentence that begins with the name of the file, if none of its certificates is valid at a time.
func (list Periods) WhyUseless(now time.Time) string {
	switch {
	case len(list) == 0, slices.ContainsFunc(list, func(p Period) bool { return !now.Before(p.Begin) && !now.After(p.End) }):
		return ""
	case now.After(list.Last().End):
		return "can verify nothing, because its last certificate has expired on " + list.Last().End.UTC().Format(time.DateOnly)
	}
	return "can verify nothing, because its last certificate is not valid before " + list.Last().Begin.UTC().Format(time.RFC3339)
}
