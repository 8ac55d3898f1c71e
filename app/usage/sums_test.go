package usage

import (
	"testing"
	"time"
)

func TestTimesOfOtherPrograms(t *testing.T) {
	want := time.Date(2026, 3, 31, 22, 0, 0, 0, time.UTC)
	for _, text := range []string{"2026-03-31 22:00:00+00", "2026-04-01 00:00:00.5+02", "2026-04-01T03:30:00+0530", "2026-03-31T22:00Z", "2026-03-31T23:00+0100", "2026-03-31 22:00"} {
		if got, err := ParseTime(text, false); err != nil || !got.Equal(want) {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
}
