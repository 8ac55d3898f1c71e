package harness

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// compile runs a command that builds the named program, and returns its output. Tests of all packages take turns with one
// program. So the later ones find it in the cache, and nobody writes to it while a test runs it.
func compile(program string, cmd *exec.Cmd) (string, error) {
	lock, err := os.OpenFile(filepath.Join(os.TempDir(), fmt.Sprintf("jetway-build-%d-%s.lock", os.Getuid(), program)), os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	syscall.Flock(int(lock.Fd()), syscall.LOCK_EX)
	defer syscall.Flock(int(lock.Fd()), syscall.LOCK_UN) // a child that is being started can have a copy
	var problems bytes.Buffer
	cmd.Stderr = &problems
	cmd.Env = append(cmd.Environ(), "GOGC=400") // this saves the compiler a third of its time
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("cannot build %s: %w\n%s", program, err, &problems)
	}
	return string(bytes.TrimSpace(out)), nil
}
