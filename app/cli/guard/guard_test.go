package guard

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/admin"
	"jetway/app/standby"
)

// TestSecondGuard: a second guard with the same track file ends with an error and
// leaves the file as it is. Otherwise keepalived would move the address.
func TestSecondGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		track := filepath.Join(t.TempDir(), "lb1.track")
		if err := os.WriteFile(track, nil, 0o644); err != nil { // of an earlier version
			t.Fatal(err)
		}
		first := guard{trackPath: track, log: zerolog.Nop()}
		if err := first.lockTrackFile(); err != nil {
			t.Fatal(err)
		}
		defer first.lock.Close()
		if info, err := os.Stat(track); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("other users can lock the track file: %v %v", info.Mode(), err)
		}
		first.writeReady(true)
		second := guard{trackPath: track, log: zerolog.Nop()}
		if _, err := second.run(nil); err == nil || !strings.Contains(err.Error(), "another \"jetway guard\"") {
			t.Errorf("the second one ends with %v", err)
		}
		if b, err := os.ReadFile(track); string(b) != standby.TrackReady {
			t.Errorf("the track file has %q, %v", b, err)
		}
	})
}

// TestGuardChecksKeepalived: there is an error in the log if keepalived has another track file.
func TestGuardChecksKeepalived(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keepalived.conf")
	f := func(text, trackPath string, want bool) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		g := guard{trackPath: trackPath, log: zerolog.New(&log)}
		g.checkKeepalived(file)
		if got := strings.Contains(log.String(), "another track file"); got != want {
			t.Errorf("%q with %s: %q", text, trackPath, log.String())
		}
	}
	const conf = "track_file jetway {\n    file \"/run/jetway-lb1.track\"\n}\n"
	f(conf, "/run/jetway-lb1.track", false)
	f(conf, "/run/jetway-lb2.track", true)
	f("vrrp_instance other {}", "/run/jetway-lb1.track", false)
}

// TestGuardWaitsWithoutPeer: a load balancer that does not respond in time keeps the
// address for longer if no peer could take it, or if it only waits for the CPU.
func TestGuardWaitsWithoutPeer(t *testing.T) {
	f := func(peers int, state string, waitsPerCheck time.Duration, wantFailures int) {
		t.Helper()
		g := guard{trackPath: filepath.Join(t.TempDir(), "lb1.track"), log: zerolog.Nop()}
		g.cpu.proc = t.TempDir()
		process := g.cpu.folderOf(1)
		thread := filepath.Join(process, "task", "1")
		os.MkdirAll(thread, 0o700)
		for _, folder := range []string{process, thread} {
			os.WriteFile(filepath.Join(folder, "stat"), []byte("1 (a) R b) "+state+" 1"), 0o600)
		}
		g.pid = func() int { return 1 }
		g.health = func(context.Context) (admin.Health, error) { return admin.Health{OK: true, Peers: peers}, nil }
		for range guardRise {
			g.check(t.Context())
		}
		if !g.ready {
			t.Fatal("not ready after successful checks")
		}
		g.health = func(context.Context) (admin.Health, error) { return admin.Health{}, os.ErrDeadlineExceeded }
		failures := 0
		for ; g.ready && failures < 100; failures++ {
			os.WriteFile(filepath.Join(thread, "schedstat"), fmt.Appendf(nil, "5 %d 7\n", waitsPerCheck*time.Duration(failures)), 0o600)
			g.check(t.Context())
		}
		if failures != wantFailures {
			t.Errorf("with %d peers, the address moved after %d missing responses, want %d", peers, failures, wantFailures)
		}
	}
	f(1, "S", time.Millisecond, guardFall)
	f(1, "T", Timeout, guardFall)
	f(0, "S", 0, guardFallLast)
	f(1, "R", 0, guardFallLast)
	f(1, "S", Timeout, guardFallLast)
}
