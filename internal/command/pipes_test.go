package command

import (
	"testing"

	"jetway/test/harness"
)

func TestProgramsGetSIGPIPE(t *testing.T) {
	SurviveClosedPipes()
	out, err := new(Settings).Read(t.Context(), Program{Args: []string{"sh", "-c", "while :; do echo m; done 2>/dev/null | head -1"}, Timeout: harness.ClientTimeout})
	if err != nil || string(out) != "m\n" {
		t.Fatalf("%q, %v", out, err)
	}
}
