package daemon

import (
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/standby"
	"jetway/internal/kubernetes"
	"jetway/internal/store"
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

func TestTimeToLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := func(pod kubernetes.Pod, stopsFor, want time.Duration) {
			t.Helper()
			if got := timeToLeave(pod, new(time.Now().Add(-stopsFor)), 30*time.Second); got != want {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		f("", time.Second, leaveTimeout)
		f("c/ns/a/1", time.Second, 44*time.Second)
		f("c/ns/a/1", time.Minute, leaveTimeout)
	})
}

func TestMayListen(t *testing.T) {
	f := func(name string, want bool, note string, contacts ...store.Contact) {
		t.Helper()
		if got := mayListen(note, append(contacts, store.Contact{IsSelf: true, Problem: "no"})); got != want {
			t.Errorf("%s: got %v", name, got)
		}
	}
	refuses, silent, connected := store.Contact{Problem: "no", IsDown: true}, store.Contact{Problem: "no"}, store.Contact{Node: "new"}
	f("without standby", false, "false", silent)
	f("a policy rejects", true, "true", refuses)
	f("an earlier chart without standby", false, "", refuses, connected)
	f("an earlier chart with another key, or a policy that drops", true, "", refuses, silent)
	f("not dialled yet", true, "")
}
