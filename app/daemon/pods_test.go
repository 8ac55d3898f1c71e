package daemon

import (
	"testing"

	"jetway/app/standby"
	"jetway/internal/kubernetes"
)

func TestIsCutOff(t *testing.T) {
	f := func(name string, want bool, ready []kubernetes.Pod, peers ...standby.PeerView) {
		t.Helper()
		if got := isCutOff(ready, peers); got != want {
			t.Errorf("%s: got %v", name, got)
		}
	}
	old := []kubernetes.Pod{"c/ns/old/1"}
	f("first installation", false, nil)
	f("refused", true, old)
	f("only another new pod", true, old, standby.PeerView{Connected: true})
	f("a ready peer", false, old, standby.PeerView{Connected: true, Status: standby.Status{Ready: true}})
}
