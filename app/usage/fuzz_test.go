package usage

import (
	"bytes"
	"maps"
	"testing"

	"jetway/tenant/meter"
)

// FuzzJournal: what Jetway takes from a line of a journal or from the used quotas, it writes again without a change.
func FuzzJournal(f *testing.F) {
	for text := range bytes.Lines(tally{{"acme", "shop", owner{7, 0}}: {Counts: meter.Counts{1, 2}, more: meter.Amounts{{Name: "rows", N: 3}}, plan: "pro"}}.appendOwnerLines(nil)) {
		f.Add(text)
	}
	f.Add(book{"acme": {Date: 1}}.encode())
	f.Add([]byte("\x04acme111111" + "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01")) // too large for a count
	f.Fuzz(func(t *testing.T, text []byte) {
		if first, ok := decodeBook(text); ok {
			if second, ok := decodeBook(first.encode()); !ok || !maps.Equal(first, second) {
				t.Errorf("%v became %v", first, second)
			}
		}
		p, l, ok := parseOwnerLine(text)
		if !ok || bytes.Count(text, []byte("\n")) > 1 {
			return
		}
		written, read := tally{p: &l}.appendOwnerLines(nil), tally{}
		for text := range bytes.Lines(written) {
			p, l, _ := parseOwnerLine(text)
			read[p] = &l // the last line has the amounts
		}
		if got := read[p]; len(read) != 1 || got == nil || got.Counts != l.Counts || len(got.more) != len(l.more) || got.plan != l.plan {
			t.Errorf("%v became %q", l, written)
		}
	})
}
