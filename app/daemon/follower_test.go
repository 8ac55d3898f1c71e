package daemon

import (
	"os/exec"
	"syscall"
	"testing"

	"jetway/test/harness"
)

// TestFollower: the load balancer is the process that has reported itself last. It ends
// when the Follower wants this.
func TestFollower(t *testing.T) {
	var f Follower
	c := exec.Command("sh", "-c", `echo 7 >&5; echo 8 >&5; head -c 1 <&3 >/dev/null`)
	if err := f.Start(c, nil); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "the last report counts", func() bool { return f.PID() == 8 })
	if pid := f.PID(); pid != 8 {
		t.Errorf("without a new report, it is %d", pid)
	}
	f.Stop()
	if err := c.Wait(); err != nil {
		t.Error(err)
	}
}

func TestFollowerAwaitsReplacedProcess(t *testing.T) {
	var f Follower
	c := exec.Command("sh", "-c", `echo 7 >&5; head -c 1 <&3 >/dev/null`)
	if err := f.Start(c, nil); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "it is replaced", func() bool { return f.PID() == 7 })
	f.Stop()
	if f.awaitReplaced(); syscall.Kill(c.Process.Pid, 0) == nil {
		t.Error("it is still there")
	}
}
