package guard

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"jetway/app/standby"
)

// TestTrackFilesOfKeepalived: the service starts after keepalived, which has then created the files as root.
func TestTrackFilesOfKeepalived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if os.Geteuid() != 0 {
			t.Skip("only root can create the files of another user")
		}
		const nobody = 65534
		dir := t.TempDir()
		track := filepath.Join(dir, "track")
		cold := standby.PriorityLossFile(track)
		if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chown(dir, nobody, nobody), os.WriteFile(track, []byte("1\n"), 0o600), os.WriteFile(cold, []byte("0\n"), 0o600)); err != nil {
			t.Fatal(err)
		}
		ofRoot := guard{trackPath: track, log: zerolog.Nop()}
		if err := ofRoot.lockTrackFile(); err != nil {
			t.Fatal(err)
		}
		runtime.LockOSThread() // the next call changes only this thread
		if err := syscall.Setfsuid(nobody); err != nil {
			t.Fatal(err)
		}
		defer syscall.Setfsuid(0) // so that the folder can be removed
		g := guard{trackPath: track, log: zerolog.Nop()}
		if g.lockTrackFile() == nil {
			t.Fatal("it takes the file from a guard that runs")
		}
		ofRoot.lock.Close()
		if err := g.lockTrackFile(); err != nil {
			t.Fatal(err)
		}
		defer g.lock.Close()
		g.writeReady(true)
		g.writePriorityLoss(false, false)
		for path, want := range map[string]string{track: standby.TrackReady, cold: "50\n"} {
			if got, err := os.ReadFile(path); string(got) != want {
				t.Errorf("%s has %q, %v; want %q", path, got, err, want)
			}
		}
	})
}
