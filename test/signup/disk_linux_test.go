package signup

import (
	"testing"

	"golang.org/x/sys/unix"
)

// TestFailedSignUpLeavesNoState: the next tenant with the name begins active.
func TestFailedSignUpLeavesNoState(t *testing.T) {
	t.Parallel()
	b := start(t, 1, options{})[0]
	limitFiles := func(size uint64) {
		if err := unix.Prlimit(b.Current(), unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: size, Max: unix.RLIM_INFINITY}, nil); err != nil {
			t.Fatal(err)
		}
	}
	limitFiles(0)
	if r := b.call("POST", "/tenants", `{"name": "acme", "state": "suspended"}`); r.status != 503 {
		t.Fatalf("%d %s", r.status, r.text)
	}
	limitFiles(unix.RLIM_INFINITY)
	if r := b.must(t, "POST", "/tenants", `{"name": "acme"}`); r.State != "active" {
		t.Error(r.text)
	}
}
