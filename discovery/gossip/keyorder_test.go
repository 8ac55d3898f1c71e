package gossip

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/serf/serf"
)

// TestNoReplayOfKeyChanges: a node does not get what another one has changed while it was alone.
func TestNoReplayOfKeyChanges(t *testing.T) {
	steps := []struct{ verb, letter string }{{"install", "B"}, {"use", "B"}, {"remove", "A"}, {"install", "C"}, {"use", "C"}, {"remove", "B"}}
	// With isSender, the node that comes does not learn the time from its first state.
	f := func(name string, change func(ctx context.Context, lb *Gossip, verb, key string) error, isSender bool) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(func() { time.Sleep(time.Minute) }) // Serf's last timers end
				n := &network{nodes: map[string]*wire{}}
				lb := startGossipIn(t, n, "lb", Config{KeyFile: writeKey(t, keyFileOf("A"), 0o600)})
				for _, s := range steps {
					if err := change(t.Context(), lb.Gossip, s.verb, EncodeKey(keyNamed(s.letter[0]))); err != nil {
						t.Fatal(err)
					}
				}
				other := startGossipIn(t, n, "other", Config{KeyFile: writeKey(t, keyFileOf("C"), 0o600)})
				if isSender {
					other.serf.keyChangesSince.Store(1)
				}
				other.serf.setSeeds([]string{lb.addr})
				time.Sleep(10 * time.Second)
				if got, st := lettersOf(other.serf.keys), other.Status(); got != "C" || !st.Joined || other.serf.keysChangedAt.Load() != nil {
					t.Errorf("it has %s, the last change came at %v, and it has joined: %t", got, other.serf.keysChangedAt.Load(), st.Joined)
				}
				if _, err := other.ManageKeys(t.Context(), "install", keyFileOf("D"), "", false); err != nil {
					t.Errorf("a new change: %v", err)
				}
			})
		})
	}
	f("Jetway sends none", func(ctx context.Context, lb *Gossip, verb, key string) error {
		keys, _ := ParseKeys([]byte(key))
		_, err := lb.ManageKeys(ctx, verb, key, Fingerprint(keys[0]), false)
		return err
	}, true)
	f("Jetway follows none of Serf", func(_ context.Context, lb *Gossip, verb, key string) error {
		s, err := lb.serf.currentSerf()
		if err == nil {
			m := s.KeyManager()
			_, err = map[string]func(string) (*serf.KeyResponse, error){"install": m.InstallKey, "use": m.UseKey, "remove": m.RemoveKey}[verb](key)
		}
		return err
	}, false)
}

// TestKeyChangesAfterStandstill: a node drops those that can have waited. It begins its own only afterwards, or it would be alone with them.
func TestKeyChangesAfterStandstill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // Serf's last timers end
		n, file := &network{nodes: map[string]*wire{}}, writeKey(t, keyFileOf("A"), 0o600)
		lb := startGossipIn(t, n, "lb", Config{KeyFile: file})
		frozen := startGossipIn(t, n, "frozen", Config{KeyFile: file, Join: []string{lb.addr}})
		time.Sleep(10 * time.Second)
		hasBacklog := &n.node(frozen.addr).hasBacklog
		hasBacklog.Store(true)
		report, err := lb.ManageKeys(t.Context(), "install", keyFileOf("B"), "", false)
		if got := lettersOf(frozen.serf.keys); err == nil || len(report.Unresponsive) > 0 || got != "A" {
			t.Errorf("it has %s; silent: %v, error: %v", got, report.Unresponsive, err)
		}
		time.AfterFunc(5*time.Second, func() { hasBacklog.Store(false) })
		if _, err := frozen.ManageKeys(t.Context(), "install", keyFileOf("C"), "", false); err != nil || lettersOf(lb.serf.keys) != "ABC" {
			t.Errorf("the other node has %s: %v", lettersOf(lb.serf.keys), err)
		}
	})
}

// TestNodeMissesOnlyTheChange: it responds to the questions before and after it, with its former key.
func TestNodeMissesOnlyTheChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // Serf's last timers end
		n, file := &network{nodes: map[string]*wire{}}, writeKey(t, keyFileOf("AB"), 0o600)
		lb := startGossipIn(t, n, "lb", Config{KeyFile: file})
		other := startGossipIn(t, n, "other", Config{KeyFile: file, Join: []string{lb.addr}})
		time.Sleep(10 * time.Second)
		other.serf.keyChangesSince.raise(1000)
		for _, force := range []bool{false, true} {
			if report, err := lb.ManageKeys(t.Context(), "use", "", Fingerprint(keyNamed('B')), force); (err == nil) != force || len(report.Unresponsive) > 0 {
				t.Errorf("with force: %t; silent: %v, error: %v", force, report.Unresponsive, err)
			}
		}
	})
}
