package command

import (
	"os"
	"testing"

	"jetway/test/harness"
)

func TestFindReportsUnreadEnvironment(t *testing.T) {
	found, shortage := Find(func(p Process) (has bool) {
		if p.PID == os.Getpid() {
			harness.WithoutDescriptors(t, func() { has = p.Has("PATH=" + os.Getenv("PATH")) })
		}
		return has
	})
	if found == nil && shortage == nil {
		t.Error("this process counts as one without the variable")
	}
}
