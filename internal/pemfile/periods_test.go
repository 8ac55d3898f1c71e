package pemfile

import (
	"testing"
	"time"
)

func TestPeriodsWithGap(t *testing.T) {
	at := func(n int64) time.Time { return time.Unix(n, 0) }
	list := Periods{{at(50), at(60)}, {at(15), at(30)}, {at(10), at(20)}, {at(16), at(17)}}
	first, second := Period{at(10), at(30)}, Period{at(50), at(60)}
	for now, want := range map[int64]Period{5: first, 18: first, 30: first, 40: second, 55: second, 70: second} {
		if got := list.Around(at(now)); got != want || list.HaveEnded(at(now)) != (now > 60) {
			t.Errorf("at %d: %v", now, got)
		}
	}
}
