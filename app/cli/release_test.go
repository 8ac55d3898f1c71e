package cli

import (
	"strings"
	"testing"
	"time"

	"jetway/app/release"
)

func TestEmptyStepSaysWhatToDo(t *testing.T) {
	for taken, wantHint := range []bool{true, false} {
		var out strings.Builder
		s := &release.Status{Progress: &release.Progress{Verdict: release.Unknown, Shares: release.Shares{Tenants: 2, TenantsTaken: taken}}}
		s.Service, s.State = "shop", "running"
		if err := printRelease(&out, s); err != nil || strings.Contains(out.String(), "jetway release advance shop") != wantHint {
			t.Errorf("with %d tenants: %v\n%s", taken, err, &out)
		}
	}
}

func TestLastStepHasNoNextOne(t *testing.T) {
	for percent, want := range map[float64]string{10: "the next one not before", 100: "it finishes not before"} {
		var out strings.Builder
		if err := printRelease(&out, &release.Status{Percent: percent, NextAt: new(time.Time)}); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("at %g %%: %v\n%s", percent, err, &out)
		}
	}
}
