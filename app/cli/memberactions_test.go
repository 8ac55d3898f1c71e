package cli

import (
	"strings"
	"testing"

	"jetway/app/admin"
	"jetway/app/autoscale"
)

// TestScaleShowsReasons: the table says why a start has failed.
func TestScaleShowsReasons(t *testing.T) {
	var out strings.Builder
	err := printScaling(&out, &admin.AutoscaleList{Decisions: []autoscale.Decision{{Result: "start failed", Reason: "no quota"}}})
	if err != nil || !strings.Contains(out.String(), "no quota") {
		t.Errorf("%v: %s", err, &out)
	}
}
