package autoscale

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestDamagedState: the Scaler can use every state that parseSavedState accepts.
func TestDamagedState(t *testing.T) {
	if past, err := parseSavedState([]byte(`{"version":1}`)); err != nil || past.Clusters == nil {
		t.Errorf("%+v, %v", past, err)
	}
	if _, err := parseSavedState([]byte(`{"version":1,"clusters":{"d/worker":{"stops":[{"member":"a","accepted":true}]}}}`)); err == nil {
		t.Error("accepted a confirmed stop without an order")
	}
}

// FuzzHistory: no content of the file or of a peer's state causes a panic.
func FuzzHistory(f *testing.F) {
	f.Add([]byte(`{"version":1,"serial":3,"clusters":{"d/worker":{"sequence":1,"starts":[{"order":{"id":"x","count":2}}],"stops":[{"member":"a"}]}}}`))
	f.Add([]byte(`{"version":1,"clusters":{"d/worker":{"starts":[null]}}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		past, err := parseSavedState(b)
		if err != nil {
			return
		}
		for _, h := range past.Clusters {
			c := &cluster{saved: h}
			c.setMembers([]MemberLoad{{ID: "a", State: "draining"}}, time.Now(), "")
			c.assignJoined()
			c.booting()
		}
	})
}

// TestDamagedFileIsKept: it stays until there is a new one, and is then beside that.
func TestDamagedFileIsKept(t *testing.T) {
	store := stateStore{dir: t.TempDir()}
	path := filepath.Join(store.dir, savedStateFile)
	os.WriteFile(path, []byte("{damaged"), 0o600)
	if past, err := store.load(); past != nil || err != nil || store.damage == nil {
		t.Fatal(past, err, store.damage)
	}
	store.save([]byte(`{"version":2}`))
	if kept, _ := os.ReadFile(path + ".refused"); string(kept) != "{damaged" {
		t.Errorf("kept %q", kept)
	}
	if _, err := store.load(); err == nil {
		t.Error("accepted a newer version")
	}
}
