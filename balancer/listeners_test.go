package balancer

import "testing"

// TestRemovedListenerKeepsItsMembers: its connections can bring one more request.
func TestRemovedListenerKeepsItsMembers(t *testing.T) {
	w, cfg := newWorld(t, "random", workers(2), 1), example(t)
	f := func(want bool) {
		t.Helper()
		w.Configure(cfg)
		if has := w.Table().byKey[w.cluster.Config.Key].view(w.view.publicPort, w.view.tls) != nil; has != want {
			t.Errorf("the former listener has members: %t", has)
		}
	}
	cfg.Listeners = []Listener{{PublicPort: 81}}
	f(true)
	cfg.Listeners = []Listener{{PublicPort: 82}}
	f(true)
	w.now += formerListenersStay.Seconds() + 1
	f(false)
}
