package ingress

import "testing"

// lostIngress adds one of a class that has no IngressClass, with the address of Jetway in its status.
func (w *world) lostIngress(name, paths string) *ingress {
	in := w.ingress(name, paths, "whitelist-source-range", office)
	in.Status.LoadBalancer.Ingress = []balancerAddress{{Hostname: "lb.test"}}
	return in
}

// TestSuccessorOfLostIngress: Jetway has got the address of the former controller, whose objects are still there.
func TestSuccessorOfLostIngress(t *testing.T) {
	for _, class := range []string{"former", "former-nginx"} {
		w := newWorld(t)
		w.lostIngress(class+":old", "Prefix /admin a Prefix /open a Prefix /foreign a Prefix /left a")
		w.ingress("wide", "Prefix / a")
		w.ingress("jetway:copy", "Prefix /admin b", "whitelist-source-range", "192.0.2.0/24")
		w.ingress("jetway:unguarded", "Prefix /open a")
		w.ingress("jetway:other/stranger", "Prefix /foreign a", "whitelist-source-range", "192.0.2.0/24")
		w.want("/admin/x 192.0.2.1", "b", "/admin 198.51.100.1", "404", "/open 198.51.100.1", "500", "/foreign 198.51.100.1", "500", "/left 198.51.100.1", "500")
	}
}

// TestHandOverReachesEachPeer: only the status tells of it, which otherwise matters to the leader alone.
func TestHandOverReachesEachPeer(t *testing.T) {
	w := newWorld(t)
	w.Leads = func() bool { return false }
	w.ingress("wide", "Prefix / a")
	in := w.lostIngress("gce:admin", "Prefix /admin b")
	w.want("/admin", "404")
	w.listed.Store(true)
	in.Status.LoadBalancer.Ingress[0].Hostname, w.store.pending.status = "other.test", true
	w.update(true)
	if got := serviceFor(t, w.Controller, "GET", "x.test", "/admin"); got != "a" {
		t.Errorf("after the hand-over: %s", got)
	}
}

// TestRefusedIngressOutlastsItsClass: it has no address in its status.
func TestRefusedIngressOutlastsItsClass(t *testing.T) {
	w := newWorld(t)
	w.ingress("wide", "Prefix / a")
	in := w.ingress("jetway:admin", "Prefix /admin a", "enable-modsecurity", "true")
	w.want("/admin", "500")
	delete(w.IngressClasses, "/jetway")
	w.last = nil
	w.want("/admin", "500")
	w.wrote("has lost its IngressClass", "admin/status") // for the next process
	for _, status := range [][]balancerAddress{{{Hostname: "other.test"}}, nil} {
		in.Status.LoadBalancer.Ingress, w.last = status, nil
		w.want("/admin", "a")
	}
}
