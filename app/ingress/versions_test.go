package ingress

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// TestClientCertificatesOfListener: up to version 1.3, the Gateway API names the CA in the listener.
func TestClientCertificatesOfListener(t *testing.T) {
	for _, c := range []struct {
		port     int
		ca, want string
	}{{9443, "cert", ""}, {9443, "missing", "NoValidCACertificate"}, {443, "cert", "PortUnavailable"}} {
		w := newWorld(t).withHTTPS()
		w.secret("cert", "x.test")
		w.gateway("g", fmt.Sprintf(`"listeners": [{"name": "s", "port": %d, "protocol": "HTTPS", "tls": {"certificateRefs": [{"kind": "Secret", "name": "cert"}],
			"frontendValidation": {"caCertificateRefs": [{"kind": "Secret", "name": %q}]}}}]`, c.port, c.ca))
		w.wrote(c.want)
		open := w.settle().listeners
		if (len(open) == 1) != (c.want == "") || len(open) == 1 && !open[0].TLS.RequireClientCert {
			t.Errorf("%+v: listeners %+v", c, open)
		}
	}
}

// TestStatusFitsTheSchema: the API server refuses a whole status for more than 16 addresses, and up to version 1.4 for a listener
// without supportedKinds.
func TestStatusFitsTheSchema(t *testing.T) {
	w := newWorld(t)
	for i := range 16 {
		w.settings.Addresses = append(w.settings.Addresses, fmt.Sprint("192.0.2.", i+1))
	}
	w.gateway("g", `"listeners": [{"name": "db", "port": 5432, "protocol": "TCP"}]`)
	w.wrote(`"supportedKinds":[]`, `"192.0.2.15"`, `!"192.0.2.16"`)
}

// TestDroppedFieldNeedsNoWrite: a write that changes nothing leaves the version of its object, so the next one would count as done.
func TestDroppedFieldNeedsNoWrite(t *testing.T) {
	w := newWorld(t)
	w.gateway("g", `"allowedListeners": {"namespaces": {"from": "All"}}, "listeners": [{"name": "db", "port": 5432, "protocol": "TCP"}]`)
	w.wrote(`"attachedListenerSets":0`)
	g := w.Gateways["ns/g"]
	for _, one := range w.settle().writes {
		if strings.Contains(one.path, "/gateways/") {
			if err := json.Unmarshal(one.body(), g); err != nil {
				t.Fatal(err)
			}
		}
	}
	g.Status.AttachedListenerSets, w.last = nil, nil
	w.wrote("!/gateways/")
}

// TestFeaturesAsNames: an object that cannot be read stops its whole list, and so all routes.
func TestFeaturesAsNames(t *testing.T) {
	c := put(t, &new(objects).GatewayClasses, `{"status": {"supportedFeatures": ["HTTPRoute", {"name": "Gateway"}]}}`)
	if got := fmt.Sprint(c.Status.SupportedFeatures); got != "[{HTTPRoute} {Gateway}]" {
		t.Error(got)
	}
}

// TestFilterOfListener: from version 1.7, a listener can have a login. Neither its own routes nor those of a wildcard serve its host without it.
func TestFilterOfListener(t *testing.T) {
	f := func(filters, want, status string) {
		t.Helper()
		w := newWorld(t)
		w.gateway("g", `"listeners": [{"name": "own", "hostname": "x.test", "port": 80, "protocol": "HTTP", "filters": `+filters+`},
			{"name": "wide", "port": 80, "protocol": "HTTP"}]`)
		putRoute(t, w.objects, "own", `"x.test"`, "{"+to("a")+"}").Spec.ParentRefs[0].SectionName = "own"
		putRoute(t, w.objects, "wide", "", "{"+to("b")+"}").Spec.ParentRefs[0].SectionName = "wide"
		w.want("/", want)
		w.wrote(status)
	}
	f(`{"requests": [{"type": "ExternalAuth", "externalAuth": {"protocol": "HTTP"}}]}`, "404", "the filter ExternalAuth")
	f(`{"connections": [{"type": "New"}]}`, "404", "UnsupportedValue")
	f(`{"requests": []}`, "a", "!UnsupportedValue")
}

// TestRoutability: from version 1.7, a Gateway can ask for an address that only some reach.
func TestRoutability(t *testing.T) {
	for _, pool := range [][]netip.Prefix{nil, {netip.MustParsePrefix("192.0.2.0/28")}} {
		for scope, isServed := range map[string]bool{"": true, "Cluster": false, "example.com/vpc": false} {
			w := newWorld(t)
			w.settings.GatewayAddresses = pool
			w.gateway("g", `"addresses": [{"type": "IPAddress", "routability": "`+scope+`"}], "listeners": [{"name": "http", "port": 8080, "protocol": "HTTP"}]`)
			w.Gateways["ns/g"].Status.Addresses = []gatewayAddress{{Type: "IPAddress", Value: "192.0.2.1"}}
			putRoute(t, w.objects, "r", `"x.test"`, "{"+to("a")+"}").Spec.ParentRefs[0].SectionName = "http"
			if !isServed {
				w.wrote("AddressNotAssigned", `!"192.0.2.1"`)
			}
			if pool != nil && (len(w.settle().listeners) > 0) != isServed {
				t.Errorf("%q: listeners %+v", scope, w.settle().listeners)
			}
		}
	}
}

// TestConditionsOfOthers: they keep their place and content, as far as the schema has room. Those of the API itself are Jetway's.
func TestConditionsOfOthers(t *testing.T) {
	tr, m := &translation{now: "now"}, &metadata{Generation: 2}
	dns := condition{Type: "dns.example/Ready", Status: "True", ObservedGeneration: 1, LastTransitionTime: "then"}
	own := func() []condition { return []condition{holds("Accepted", nil), holds("Programmed", nil)} }
	after := tr.stamp(m, []condition{{Type: "Accepted"}, dns, {Type: "Ready"}, {Type: interrupted}}, own()...)
	if len(after) != 3 || after[1] != dns || !slices.Equal(tr.stamp(m, after, own()...), after) {
		t.Errorf("%+v", after)
	}
	if after = tr.stamp(m, slices.Repeat([]condition{dns}, 8), own()...); len(after) != 8 || after[7].Type != "Programmed" {
		t.Errorf("%+v", after)
	}
}
