package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/app/standby"
	"jetway/balancer/session"
)

// TestChangedPeerKeys: a reload does not put them into effect, so it must not pass for a step of a rotation.
func TestChangedPeerKeys(t *testing.T) {
	cfg := &config.Config{Standby: &standby.Config{KeyFile: filepath.Join(t.TempDir(), "peer.key")}}
	write := func(lines ...string) {
		if err := os.WriteFile(cfg.Standby.KeyFile, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	old, next := session.NewSecret(), session.NewSecret()
	write(old, next)
	k := &peerKeys{inUse: readPeerKeys(cfg), log: zerolog.Nop()}
	f := func(want int, lines ...string) {
		t.Helper()
		write(lines...)
		commit, _, _ := k.prepareChange(&change{next: cfg})
		if commit(); len(k.warnings()) != want {
			t.Errorf("warnings: %v, want %d", k.warnings(), want)
		}
	}
	f(1, next, old)
	f(1, next)
	f(0, "# undone", old, next)
}
