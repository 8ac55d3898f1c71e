package cli

import (
	"os/exec"
	"testing"
)

func TestProgramsGetSIGUSR1(t *testing.T) {
	Execute([]string{"version"})
	if out, err := exec.Command("sh", "-c", "trap 'echo caught' USR1; kill -USR1 $$").Output(); string(out) != "caught\n" {
		t.Errorf("%q, %v", out, err)
	}
}
