package ingress

import (
	"maps"
	"testing"
	"time"
)

// lostIngress adds one of a class that has no IngressClass, with the address of Jetway in its status.
func (w *world) lostIngress(name, paths string) *ingress {
	in := w.ingress(name, paths, "whitelist-source-range", office)
	in.Status.LoadBalancer.Ingress = []balancerAddress{{Hostname: "lb.test"}}
	return in
}

// newStatus replaces an Ingress as its watch does, with these names in its status.
func (w *world) newStatus(key string, hostnames ...string) *ingress {
	in, o := *w.Ingresses[key], *w.objects
	in.Status = balancerStatus{}
	for _, name := range hostnames {
		in.Status.LoadBalancer.Ingress = append(in.Status.LoadBalancer.Ingress, balancerAddress{Hostname: name})
	}
	o.Ingresses = maps.Clone(o.Ingresses)
	o.Ingresses[key], w.objects, w.last = &in, &o, nil
	return &in
}

// restart goes on with a new controller that has the saved objects.
func (w *world) restart() {
	next := newController(w.T)
	if err := save(next.StateDir, w.settle().inUse(), time.Now()); err != nil {
		w.Fatal(err)
	}
	w.Controller = next
	w.Restore()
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

// TestSuccessorGetsAllPlaces: also those without a host of their own. It gets none that would go to an older Ingress without a guard.
func TestSuccessorGetsAllPlaces(t *testing.T) {
	f := func(name, target string, change func(*ingress)) {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			change(w.lostIngress("former:old", "Prefix /admin a"))
			change(w.ingress("jetway:copy", "Prefix /admin b", "whitelist-source-range", office))
			w.want(target+" 198.51.100.1", "b", target, "404")
		})
	}
	f("all hosts", "/admin", func(in *ingress) { in.Spec.Rules[0].Host = "" })
	f("alias", "/admin", func(in *ingress) {
		in.Spec.Rules[0].Host, in.Metadata.Annotations[nginxPrefix+"server-alias"] = "y.test", "x.test"
	})
	f("default backend", "/other", func(in *ingress) { in.Spec.DefaultBackend = &in.Spec.Rules[0].HTTP.Paths[0].Backend })

	w := newWorld(t)
	w.lostIngress("former:old", "Prefix /admin a")
	w.ingress("jetway:unguarded", "Prefix /admin a")
	w.ingress("jetway:copy", "Prefix /admin b", "whitelist-source-range", office)
	w.want("/admin", "404", "/admin 198.51.100.1", "500")
}

// TestHandOverReachesEachPeer: only the status tells of it, which otherwise matters to the leader alone.
func TestHandOverReachesEachPeer(t *testing.T) {
	w := newWorld(t)
	w.Leads = func() bool { return false }
	w.ingress("wide", "Prefix / a")
	w.lostIngress("gce:admin", "Prefix /admin b")
	w.want("/admin", "404")
	w.listed.Store(true)
	w.newStatus("ns/admin", "other.test")
	w.store.watches, w.store.pending.status = []watch{{problem: func() error { return nil }, copyTo: func(o *objects) bool { *o = *w.objects; return true }}}, true
	w.update(true)
	if got := serviceFor(t, w.Controller, "GET", "x.test", "/admin"); got != "a" {
		t.Errorf("after the hand-over: %s", got)
	}
}

// TestRefusedIngressOutlastsItsClass: it has no address in its status.
func TestRefusedIngressOutlastsItsClass(t *testing.T) {
	w := newWorld(t)
	w.ingress("wide", "Prefix / a")
	w.ingress("jetway:admin", "Prefix /admin a", "enable-modsecurity", "true")
	w.want("/admin", "500")
	delete(w.IngressClasses, "/jetway")
	w.last = nil
	w.want("/admin", "500")
	w.wrote("has lost its IngressClass", "admin/status") // for the next process
	for _, status := range [][]string{{"other.test"}, nil} {
		w.newStatus("ns/admin", status...)
		w.want("/admin", "a")
	}
}

// TestLostIngressStaysClosed: until another controller gives it an address, or its owner another class.
func TestLostIngressStaysClosed(t *testing.T) {
	f := func(name string, status []string, change func(w *world), want string, writes ...string) {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.ingress("wide", "Prefix / a")
			w.ingress("jetway:admin", "Prefix /admin a", "enable-modsecurity", "true")
			w.newStatus("ns/admin", status...)
			w.want("/admin", "500")
			change(w)
			delete(w.IngressClasses, "/jetway")
			for range 2 {
				w.last = nil
				w.want("/admin", want)
				w.wrote(writes...)
			}
		})
	}
	f("address of the former controller", []string{"former.test"}, func(*world) {}, "500", "!admin/status")
	f("address of the next controller", []string{"former.test"}, func(w *world) { w.newStatus("ns/admin", "next.test") }, "a")
	f("Jetway loses its address", []string{"lb.test"}, func(w *world) { w.settings.Addresses = nil }, "500")
	f("Jetway gets another address", nil, func(w *world) {
		w.newStatus("ns/admin", "lb.test")
		w.settings.Addresses = []string{"new.test"}
	}, "500", "admin/status")
	f("edit", nil, func(w *world) { w.newStatus("ns/admin").Metadata.memo = nil }, "500")
	f("another class", nil, func(w *world) {
		in := w.newStatus("ns/admin")
		in.Spec.IngressClassName, in.Metadata.memo = "gce", nil
	}, "a")
	f("restart", nil, func(w *world) {
		w.restart()
		w.newStatus("ns/admin").Metadata.memo = nil
	}, "500")
}

// TestLostIngressStaysClosedAfterRestart: also if its status does not have the address of Jetway.
func TestLostIngressStaysClosedAfterRestart(t *testing.T) {
	for _, status := range [][]string{{"former.test"}, nil} {
		w := newWorld(t)
		w.ingress("wide", "Prefix / a")
		w.ingress("jetway:admin", "Prefix /admin a", "enable-modsecurity", "true")
		w.newStatus("ns/admin", status...)
		w.want("/admin", "500")
		delete(w.IngressClasses, "/jetway")
		w.last = nil
		for range 2 {
			w.restart()
			w.last = w.current.Load() // before the API server responds
			w.want("/admin", "500")
			w.newStatus("ns/admin", status...).Metadata.memo = nil
			w.want("/admin", "500")
		}
		w.restart()
		w.newStatus("ns/admin", "next.test").Metadata.memo = nil
		w.want("/admin", "a")
	}
}

// TestSuccessorMustKeepClientsOut: if the old one does. An annotation that merely could is not enough.
func TestSuccessorMustKeepClientsOut(t *testing.T) {
	f := func(old, next [2]string, want string) {
		t.Helper()
		w := newWorld(t)
		w.ingress("former:old", "Prefix /admin a", old[:]...)
		w.newStatus("ns/old", "lb.test")
		w.ingress("jetway:copy", "Prefix /admin b", next[:]...)
		if w.want("/admin 198.51.100.1", want); t.Failed() {
			t.Fatalf("from %q to %q", old, next)
		}
	}
	protocol, header := [2]string{"backend-protocol", "HTTP"}, [2]string{"configuration-snippet", "add_header A b;"}
	forbidden, foreign := [2]string{"configuration-snippet", "return 403;"}, [2]string{"traefik.ingress.kubernetes.io/router.middlewares", "login"}
	redirect := [2]string{"permanent-redirect", "https://y.test/"}
	f(protocol, protocol, "b")
	f(header, header, "b")
	f(forbidden, forbidden, "403")
	f(redirect, redirect, "301")
	f(foreign, [2]string{"whitelist-source-range", office}, "b")
	f(foreign, [2]string{"server-snippet", "allow " + office + "; deny all;"}, "b")
	for _, old := range [][2]string{forbidden, foreign, redirect} {
		f(old, protocol, "500")
		f(old, header, "500")
		f(old, [2]string{"server-snippet", "location = /robots.txt { return 204; }"}, "500")
	}
}
