package ingress

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"jetway/app/certificate"
	"jetway/internal/kubernetes"
	"jetway/proxy"
)

// secret adds one with a certificate for some hosts, which is its own authority.
func (w *world) secret(name string, hosts ...string) (authority string) {
	c, err := certificate.SelfSigned(&x509.Certificate{DNSNames: hosts})
	if err != nil {
		w.Fatal(err)
	}
	key, _ := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate[0]})
	namespace, name := kubernetes.SplitName(name, "ns")
	put(w.T, &w.Secrets, `{"metadata": {"namespace": %q, "name": %q}, "data": %s}`, namespace, name,
		jsonOf(map[string][]byte{"tls.crt": text, "ca.crt": text, "tls.key": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})})())
	return string(text)
}

// withHTTPS gives the configuration a listener for it, without certificates.
func (w *world) withHTTPS() *world {
	base := *w.base.Load()
	base.Listeners, base.HTTPSPort = append(base.Listeners[:1:1], proxy.ListenerConfig{Name: "https", Address: ":8443", PublicPort: 443, TLS: new(proxy.TLSConfig)}), 443
	w.SetBase(&base)
	return w
}

// wantCertificates takes pairs of a server name, and the Secret that it gets, "self-signed" or "none".
func (w *world) wantCertificates(pairs ...string) {
	w.Helper()
	for i := 0; i < len(pairs); i += 2 {
		got, all := "none", w.settle().certs
		if _, list := all.ByListener["https"].Find(pairs[i]); list != nil && list[0] == w.placeholder {
			got = "self-signed"
		} else if list != nil {
			got = strings.TrimPrefix(all.Sources[list[0]], "Secret ")
		}
		if got != pairs[i+1] {
			w.Errorf("%s has the certificate %s, want %s", pairs[i], got, pairs[i+1])
		}
	}
}

func (w *world) gateway(name, spec string) {
	put(w.T, &w.GatewayClasses, `{"metadata": {"name": "c"}, "spec": {"controllerName": "jetway.dev/controller"}}`)
	put(w.T, &w.Gateways, `{"metadata": {"namespace": "ns", "name": %q}, "spec": {"gatewayClassName": "c", %s}}`, name, spec)
	w.last = nil
}

func (w *world) grant(from, fromNamespace, to, name string) {
	put(w.T, &w.Grants, `{"metadata": {"namespace": "other", "name": "g"}, "spec": {"from": [{"group": %q, "kind": %q, "namespace": %q}], "to": [{"kind": %q, "name": %q}]}}`,
		gatewayGroup, from, fromNamespace, to, name)
	w.last = nil
}

func TestCertificatesOfIngresses(t *testing.T) {
	w := newWorld(t).withHTTPS()
	w.secret("wide", "*.wide.test")
	w.secret("own", "own.test", "unlisted.test")
	w.secret("other/own", "own.test")
	put(t, &w.Secrets, `{"metadata": {"namespace": "ns", "name": "empty"}}`)
	add := func(name, host, listed, secret string) {
		in := w.ingress(name, "Prefix / a")
		in.Spec.Rules[0].Host = host
		json.Unmarshal(fmt.Appendf(nil, `[{"hosts": [%q], "secretName": %q}]`, listed, secret), &in.Spec.TLS)
	}
	add("jetway:missing", "own.test", "own.test", "none")
	add("jetway:own", "own.test", "own.test", "own")
	add("jetway:other/younger", "own.test", "own.test", "own")
	add("jetway:unlisted", "unlisted.test", "own.test", "own")
	add("jetway:below", "a.wide.test", "a.wide.test", "own")
	add("jetway:wide", "*.wide.test", "*.wide.test", "wide")
	add("jetway:wrong", "wrong.test", "wrong.test", "own")
	add("jetway:empty", "empty.test", "empty.test", "empty")
	add("jetway:plain", "plain.test", "own.test", "")
	w.wantCertificates("own.test", "ns/own", "unlisted.test", "ns/own", "a.wide.test", "ns/wide", "wrong.test", "ns/own", "empty.test", "self-signed", "plain.test", "none")
	w.wrote("there is no Secret ns/none", "ns/own is not valid for wrong.test", "ns/empty has no valid tls.crt")

	add("site", "x.test", "x.test", "")
	w.ingress("other/login", "Prefix /login a")
	w.ingress("other/plain", "Prefix /plain a", "ssl-redirect", "false")
	w.wantCertificates("plain.test", "none", "x.test", "self-signed", "own.test", "ns/own")
	w.want("/login", "308", "/plain", "500")
}

func TestClientCertificatesOfHost(t *testing.T) {
	w := newWorld(t).withHTTPS()
	w.ingress("own", "Prefix /own a", "auth-tls-secret", "ns/ca", "server-alias", "alias.test")
	w.ingress("neighbour", "Prefix / b")
	w.ingress("other/guest", "Prefix /guest b")
	w.want("/own", "500", "/", "500")
	w.wrote("restricts all its paths")
	w.secret("ca")
	w.last = nil
	w.want("/own", "400", "/", "400", "/guest", "400")
	if asks := w.last.certs.Clients; asks["x.test"] == nil || asks["alias.test"] == nil || serviceFor(t, w.Controller, "GET", "alias.test", "/") != "400" {
		t.Errorf("the handshake asks at %v", asks)
	}
	w.ingress("own", "Prefix /own a", "auth-tls-secret", "ns/ca", "auth-tls-verify-client", "optional")
	w.want("/own", "a")
	w.ingress("own", "Prefix /own a", "auth-tls-secret", "ns/ca", "auth-tls-match-cn", "(?!a)")
	w.want("/", "500")
}

// TestEmptySecretsAreReported: the job that fills one can fail, and the requests go on.
func TestEmptySecretsAreReported(t *testing.T) {
	authority := jsonOf([]byte(newWorld(t).secret("ca")))()
	f := func(data, status, want string, notes ...string) {
		t.Helper()
		w := newWorld(t)
		put(t, &w.Secrets, `{"metadata": {"namespace": "ns", "name": "s"}, "data": {%s}}`, strings.ReplaceAll(data, "PEM", string(authority)))
		w.ingress("own", "Prefix / a", notes...)
		for range 2 {
			w.want("/", status)
			if got := strings.Join(w.Warnings(), ""); !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("%s: warnings %q, want %q", data, got, want)
			}
			put(t, &w.Secrets, "%s", jsonOf(w.Secrets["ns/s"])()) // as from the saved objects
			w.last = nil
		}
	}
	f(`"ca.crt": PEM`, "400", "", "auth-tls-secret", "s")
	f(`"ca.crt": PEM, "ca.crl": ""`, "400", "ca.crl of the Secret ns/s is empty", "auth-tls-secret", "s")
	f(`"ca.crt": PEM, "ca.crl": null`, "400", "ca.crl of the Secret ns/s is empty", "auth-tls-secret", "s")
	toPods := []string{"backend-protocol", "HTTPS", "proxy-ssl-secret", "s", "proxy-ssl-verify", "on"}
	f(`"ca.crt": PEM`, "a", "", toPods...)
	f(`"ca.crt": PEM`, "a", "", toPods[:4]...)
	f(`"ca.crt": ""`, "a", "authorities of the system", toPods...)
	f(`"ca.crt": "eA=="`, "a", "no pod can be verified", toPods...)
	f("", "a", "has no tls.crt", toPods[:4]...)
}

func TestReferenceGrants(t *testing.T) {
	w := newWorld(t).withHTTPS()
	w.secret("other/tls", "g.test")
	w.gateway("g", `"listeners": [{"name": "s", "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [{"kind": "Secret", "namespace": "other", "name": "tls"}]}}]`)
	for _, wrong := range [][4]string{{"HTTPRoute", "ns", "Secret", ""}, {"Gateway", "third", "Secret", ""}, {"Gateway", "ns", "Service", ""}, {"Gateway", "ns", "Secret", "another"}} {
		w.grant(wrong[0], wrong[1], wrong[2], wrong[3])
		w.wantCertificates("g.test", "none")
		w.wrote("RefNotPermitted")
	}
	for _, name := range []string{"", "tls"} {
		w.grant("Gateway", "ns", "Secret", name)
		w.wantCertificates("g.test", "other/tls")
	}
	for _, ref := range []string{`"kind": "ConfigMap", "name": "tls"`, `"group": "x", "kind": "Secret", "name": "tls"`, `"kind": "Secret", "name": "none"`} {
		w.gateway("g", `"listeners": [{"name": "s", "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [{`+ref+`}]}}]`)
		w.wrote("InvalidCertificateRef")
	}
}

func TestAllowedNamespaces(t *testing.T) {
	w := newWorld(t)
	put(t, &w.Namespaces, `{"metadata": {"name": "other", "labels": {"team": "a"}}}`)
	f := func(filter, namespace string, want bool) {
		t.Helper()
		var parsed namespaceFilter
		if err := json.Unmarshal([]byte("{"+filter+"}"), &parsed); err != nil || w.settle().selects(&parsed, "Same", "ns", namespace) != want {
			t.Errorf("%s for %s: want %v; %v", filter, namespace, want, err)
		}
	}
	const selector = `"from": "Selector", "selector": `
	f("", "ns", true)
	f("", "other", false)
	f(`"from": "All"`, "other", true)
	f(`"from": "Selector"`, "other", false)
	f(selector+`{}`, "unknown", false)
	f(selector+`{"matchLabels": {"team": "a"}}`, "other", true)
	f(selector+`{"matchLabels": {"team": "a", "stage": ""}}`, "other", false)
	for operator, want := range map[string]bool{"In": true, "NotIn": false, "Exists": true, "DoesNotExist": false, "Other": false} {
		f(selector+`{"matchExpressions": [{"key": "team", "operator": "`+operator+`", "values": ["a"]}]}`, "other", want)
	}
}

func TestTLSPolicies(t *testing.T) {
	w := newWorld(t)
	putGateway(t, w.objects)
	putRoute(t, w.objects, "r", `"x.test"`, "{"+to("a")+"}")
	authority := w.secret("ca")
	put(t, &w.ConfigMaps, `{"metadata": {"namespace": "ns", "name": "ca"}, "data": {"ca.crt": %q}}`, authority)
	policy := func(name, section, validation string) {
		put(t, &w.TLSPolicies, `{"metadata": {"namespace": "ns", "name": %q}, "spec": {"targetRefs": [{"kind": "Service", "name": "a", "sectionName": %q}], "validation": {"hostname": "%[1]s.inner", %[3]s}}}`,
			name, section, validation)
		w.last = nil
	}
	want := func(name, authority, altNames string) {
		t.Helper()
		if got := w.explain("/").RoutingDecision.Cluster.Config.MemberTLS; got.ServerName != name || got.Insecure || strings.TrimSpace(got.Text().CA) != strings.TrimSpace(authority) || got.Text().AltNames != altNames {
			t.Errorf("got %+v with %+v, want %s", got, got.Text(), name)
		}
	}
	for ref, reason := range map[string]string{`"kind": "ConfigMap", "name": "none"`: "InvalidCACertificateRef", `"kind": "Pod", "name": "ca"`: "InvalidKind", `"kind": "Secret", "namespace": "other", "name": "ca"`: "RefNotPermitted"} {
		policy("p2", "", `"caCertificateRefs": [{`+ref+`}]`)
		w.want("/", "500")
		w.wrote("NoValidCACertificate", reason)
	}
	for _, kind := range []string{"ConfigMap", "Secret"} {
		policy("p2", "", `"caCertificateRefs": [{"kind": "`+kind+`", "name": "ca"}], "subjectAltNames": [{"hostname": "a"}, {"uri": "spiffe://b"}]`)
		want("p2.inner", authority, "a spiffe://b")
	}
	policy("p3", "", `"wellKnownCACertificates": "System"`)
	policy("p1", "another-port", `"wellKnownCACertificates": "System"`)
	want("p2.inner", authority, "a spiffe://b")
	w.wrote("Conflicted")
	w.Services["ns/a"].Spec.Ports[0].Name, w.last = "another-port", nil
	want("p1.inner", "", "")
}

func TestInternalGateways(t *testing.T) {
	const listeners = `"listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]`
	f := func(name, spec string, hasPublic bool, want, event string) {
		t.Helper()
		w := newWorld(t)
		if w.gateway(name, spec+listeners); hasPublic {
			w.gateway("a-public", listeners)
		}
		putRoute(t, w.objects, "r", `"x.test"`, "{"+to("a")+"}").Spec.ParentRefs[0].Name = name
		w.want("/", want)
		w.wrote(event)
	}
	f("g", `"infrastructure": {"annotations": {"service.beta.kubernetes.io/aws-load-balancer-scheme": "internal"}},`, false, "404", "AddressNotAssigned")
	f("g", `"infrastructure": {"annotations": {"service.beta.kubernetes.io/azure-load-balancer-internal": "false"}},`, true, "a", "SeparationIgnored")
	f("g", `"addresses": [{"type": "IPAddress", "value": "10.0.0.1"}],`, true, "404", "AddressNotUsable")
	f("g", `"addresses": [{"type": "IPAddress", "routability": "Cluster"}],`, false, "404", "AddressNotAssigned")
	for _, part := range []string{`"labels": {"team": "internal-tools"}`, `"annotations": {"a/azure-load-balancer-internal": "False"}`, `"annotations": {"a/internal-hostname": "a.corp"}`} {
		f("g", `"infrastructure": {`+part+`},`, true, "a", "!AddressNotAssigned")
	}
	f("g", `"infrastructure": {"annotations": {"a/azure-load-balancer-internal": "True"}},`, false, "404", "AddressNotAssigned")
	for _, note := range []string{`"a/balancer-internal-vpc": "true"`, `"a/disable-public-network": "true"`, `"a/address-pool": "blue"`, `"a/new-word": "x"`, `"a/subnet-name": "x"`} {
		f("g", `"infrastructure": {"annotations": {`+note+`}},`, false, "404", "AddressNotAssigned")
	}
	f("g", `"infrastructure": {"annotations": {"a/scheme": "internet-facing", "a/proxy-protocol": "*", "prometheus.io/scrape": "true"}},`, false, "a", "!AddressNotAssigned")
	f("private-label-shop", "", true, "a", "!AddressNotAssigned")
	f("gw-private", "", true, "404", "AddressNotAssigned")
	f("internal", "", true, "404", "AddressNotAssigned")
	f("internal", "", false, "a", "!AddressNotAssigned")
	f("internal", `"addresses": [{"type": "Hostname", "value": "lb.test"}],`, true, "a", "!AddressNotAssigned")
}

func TestServedGatewayKeepsItsAddress(t *testing.T) {
	for name, want := range map[string]string{"a/new-word": "a", "a/internal": "404"} {
		w := newWorld(t)
		w.gateway("g", `"infrastructure": {"annotations": {"`+name+`": "true"}}, "listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]`)
		status := &w.Gateways["ns/g"].Status
		status.Addresses, status.Conditions = []gatewayAddress{{"Hostname", "lb.test"}}, []condition{holds("Programmed", nil)}
		putRoute(t, w.objects, "r", `"x.test"`, "{"+to("a")+"}")
		w.want("/", want)
	}
}

func TestServedGatewayCanChangeItsAddress(t *testing.T) {
	for generation, want := range map[int64]string{0: "a", 1: "404"} { // 1: the status is from its former class
		w := newWorld(t)
		w.gateway("g", `"infrastructure": {"annotations": {"a/new-word": "true"}}, "listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]`)
		putRoute(t, w.objects, "r", `"x.test"`, "{"+to("a")+"}")
		w.want("/", "404") // as from saved objects without a status
		g := w.Gateways["ns/g"]
		g.Status.Addresses, g.Status.Conditions = []gatewayAddress{{"Hostname", "old.test"}}, []condition{holds("Programmed", nil)}
		g.Metadata.Generation, w.last = generation, nil
		w.want("/", want)
	}
}

func TestInternalGatewayStaysApart(t *testing.T) {
	const listeners = `"listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]`
	w := newWorld(t)
	w.gateway("internal", listeners)
	w.gateway("public", listeners)
	putRoute(t, w.objects, "r", `"x.test"`, "{"+to("a")+"}").Spec.ParentRefs[0].Name = "internal"
	w.want("/", "404")
	delete(w.Gateways, "ns/public")
	w.last = nil
	w.want("/", "404")
	w.Gateways["ns/internal"].Status.Conditions = []condition{holds("Programmed", faultf("AddressNotAssigned", "internal"))}
	w.Controller, w.last = newController(t), nil
	w.want("/", "404")
}

func TestPolicyForRenamedPort(t *testing.T) {
	w := newWorld(t)
	putGateway(t, w.objects)
	putRoute(t, w.objects, "r", `"x.test"`, "{"+to("a")+"}")
	put(t, &w.TLSPolicies, `{"metadata": {"namespace": "ns", "name": "p"}, "spec": {"targetRefs": [{"kind": "Service", "name": "a", "sectionName": "https"}],
		"validation": {"hostname": "a.inner", "wellKnownCACertificates": "System"}}}`)
	w.wrote("TargetNotFound")
	if all := fmt.Sprint(w.Warnings()); !strings.Contains(all, "has no port with the name https") {
		t.Errorf("warnings: %s", all)
	}
	w.Services["ns/a"].Spec.Ports[0].Name, w.last = "https", nil
	w.wrote("!TargetNotFound")
}

// TestListenerWithoutSecretKeepsItsHost: the certificate of the wildcard is valid for it, but the routes there can be of another team.
func TestListenerWithoutSecretKeepsItsHost(t *testing.T) {
	w := newWorld(t).withHTTPS()
	const listener = `{"name": %q, "hostname": %q, "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [{"kind": "Secret", "name": %[1]q}]}}`
	w.gateway("g", `"listeners": [`+fmt.Sprintf(listener, "own", "x.test")+", "+fmt.Sprintf(listener, "wide", "*.test")+"]")
	w.secret("wide", "*.test")
	putRoute(t, w.objects, "wide", "", "{"+to("b")+"}").Spec.ParentRefs[0].SectionName = "wide"
	if h := w.settle().hosts[hostKey{"https", "x.test"}]; h == nil || h.rules != nil || h.next != "" {
		t.Errorf("its requests go on: %+v", h)
	}
	if h := w.settle().hosts[hostKey{"https", "*.test"}]; h == nil || h.rules == nil {
		t.Errorf("the other listener has no route: %+v", h)
	}
}

// TestListenerWithoutSecretAmongGateways: it keeps its host wherever it had it with the Secret, and nowhere else.
func TestListenerWithoutSecretAmongGateways(t *testing.T) {
	f := func(name string, port int, pool []netip.Prefix, want ...string) {
		t.Helper()
		w := newWorld(t).withHTTPS()
		w.settings.GatewayAddresses = pool
		const listeners = `"listeners": [{"name": "s", "hostname": %q, "port": %d, "protocol": "HTTPS", "tls": {"certificateRefs": [{"kind": "Secret", "name": %q}]}}]`
		w.secret("wide", "*.test")
		w.gateway("wide", fmt.Sprintf(listeners, "*.test", port, "wide"))
		w.gateway(name, fmt.Sprintf(listeners, "x.test", port, "none"))
		w.Gateways["ns/"+name].Status.Listeners = []listenerStatus{{Name: "s", Conditions: []condition{holds("Programmed", nil)}}}
		var got []string
		for _, h := range translate(input{objects: w.objects, settings: &w.settings, base: w.base.Load()}).hostList {
			if h.pattern == "x.test" && h.next == "" {
				got = append(got, h.listener)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s with the port %d keeps its host on %q, want %q", name, port, got, want)
		}
	}
	f("team", 443, nil, "https")
	f("team", 9443, nil, "gateway :9443")
	f("internal", 443, nil)
	f("team", 443, []netip.Prefix{netip.MustParsePrefix("192.0.2.64/26")})
}
