package gossip

import (
	"net/netip"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// TestNodesWhileTheDiskHangs: no list of members is published until save returns.
func TestNodesWhileTheDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newNodeCache(t.TempDir(), zerolog.Nop())
		p.suggest(netip.MustParseAddrPort("127.0.0.1:7946"), time.Now())
		p.saver.Save("earlier", func(string) error { time.Sleep(time.Hour); return nil })
		if began := time.Now(); p.save(began, false) == nil || time.Since(began) > 0 {
			t.Error("the save has waited for the disk, or has overtaken the earlier one")
		}
		err := p.save(time.Now(), true)
		if text, _ := os.ReadFile(p.path); err != nil || string(text) != "127.0.0.1:7946\n" {
			t.Errorf("after the last save: %q, %v", text, err)
		}
	})
}
