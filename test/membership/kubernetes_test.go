package membership

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"jetway/test/harness"
)

// apiServer is a small API server of Kubernetes with TLS and a token.
type apiServer struct {
	*harness.Kubernetes
	*httptest.Server
}

func startAPIServer(t *testing.T) apiServer {
	s := apiServer{harness.NewKubernetes(), nil}
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer secret" || r.ProtoMajor != 2 {
			http.Error(w, "{}", http.StatusUnauthorized)
			return
		}
		s.ServeHTTP(w, r)
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	t.Cleanup(func() { s.Misbehave(func(http.ResponseWriter, *http.Request) bool { return true }); s.Close() })
	return s
}

// files returns a kubeconfig and what it names.
func (s apiServer) files() []harness.Option {
	return []harness.Option{
		harness.WithFile("kubeconfig", fmt.Sprintf(`current-context: test
contexts: [{name: test, context: {cluster: test, user: jetway, namespace: ns}}]
clusters: [{name: test, cluster: {server: %q, certificate-authority: kube-ca.pem}}]
users: [{name: jetway, user: {tokenFile: token}}]
`, s.URL)),
		harness.WithFile("kube-ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))),
		harness.WithFile("token", "secret\n"),
	}
}

// TestKubernetes: pods join, drain and leave. If the API server is gone, they stay.
func TestKubernetes(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	api := startAPIServer(t)
	one, two := harness.StartMember(t, "one", nil), harness.StartMember(t, "two", nil)
	pods := func(first, second string) {
		api.Pods("ns", "web", "web-1", fmt.Sprint("http:", one.Port), "one 127.0.0.1 "+first)
		api.Pods("ns", "web", "web-2", fmt.Sprint("http:", two.Port), "two 127.0.0.1 "+second)
	}
	api.Service("ns", "web", "jetway.dev/domain", "as.domain")
	pods("ready", "starting")
	s := newSite(t)
	s.gossip, s.membership = 0, "  kubernetes: {kubeconfig: kubeconfig}\n"
	conf := strings.Replace(s.conf(), "state_dir: state", "state_dir: "+t.TempDir(), 1)
	j := harness.Start(t, conf, api.files()...)
	serves(t, s.http, "as.example.com", "one")
	awaitMember(t, j, "one", "is up", func(m state) bool { return m.State == "up" && m.Source == "kubernetes" })
	pods("draining", "ready")
	awaitMember(t, j, "one", "is draining", func(m state) bool { return m.State == "draining" })
	serves(t, s.http, "as.example.com", "two")

	up := func(want string) func() bool {
		return func() bool { return j.Metric(`jetway_member_source_up{source="kubernetes"}`) == want }
	}
	harness.Eventually(t, "the source works", up("1"))
	api.Misbehave(func(w http.ResponseWriter, _ *http.Request) bool { w.WriteHeader(http.StatusBadGateway); return true })
	harness.Eventually(t, "Jetway notices", up("0"))
	if got := get(t, s.http, "as.example.com"); !strings.HasPrefix(got, "200") {
		t.Errorf("without the API server: %s", got)
	}
	if _, status := j.Get("/api/v1/overview"); !strings.Contains(status, "membership.kubernetes returned no valid member list; using the list of") {
		t.Errorf("the status does not say so: %s", status)
	}
	j.Stop()
	harness.Start(t, conf, api.files()...)
	serves(t, s.http, "as.example.com", "two")
}

// TestKubernetesPeers: load balancers in pods find each other by the port of a Service, and know
// their zone.
func TestKubernetesPeers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	api := startAPIServer(t)
	api.Service("ns", "jetway-peers")
	fleet := harness.NewFleet(t)
	for i := range 2 {
		s, n := newSite(t), fleet.Add("")
		s.gossip, s.membership = 0, "  kubernetes: {kubeconfig: kubeconfig}\n"
		n.Name, n.Unlisted = fmt.Sprint("lb", i), true
		port := netip.MustParseAddrPort(n.Peer).Port()
		api.Pods("ns", "jetway-peers", fmt.Sprint("peers-", i), fmt.Sprint("jetway-peer:", port), fmt.Sprintf("lb%d 127.0.0.1 ready", i))
		n.Start(s.conf(), api.files()...)
	}
	for i, j := range fleet.Nodes {
		peer := fmt.Sprintf(`"name":"lb%d"`, 1-i)
		harness.Eventually(t, "the peer is connected", func() bool {
			_, text := j.Get("/api/v1/peers")
			text = strings.ReplaceAll(text, " ", "")
			return strings.Contains(text, peer) && strings.Contains(text, `"connected":true`)
		})
		harness.Eventually(t, "the zone is known", func() bool {
			_, text := j.Get("/api/v1/overview")
			return strings.Contains(text, `"name": "z1"`)
		})
	}
}
