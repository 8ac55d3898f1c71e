package kubernetes

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"jetway/test/harness"
)

func newConnector(dir, cluster, user string) (*Connector, error) {
	c := &Connector{Access: Access{Kubeconfig: dir + "/kubeconfig"}}
	return c, c.Access.UseKubeconfig(fmt.Appendf(nil, `apiVersion: v1
kind: Config
current-context: b
contexts: [{name: a}, {name: b, context: {cluster: c, user: u, namespace: shop}}]
clusters: [{name: c, cluster: {%s}}, {name: other}]
users: [{name: u, user: {%s}}]
`, cluster, user))
}

func mustConnector(t *testing.T, dir, cluster, user string) *Connector {
	t.Helper()
	c, err := newConnector(dir, cluster, user)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func write(t *testing.T, path, text string) {
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

// whoAmI responds with the identity of a request.
func whoAmI(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/refuse" {
		w.WriteHeader(http.StatusUnauthorized)
	}
	who := append(r.Header["Authorization"], append(r.Header["Impersonate-User"], r.Header["Impersonate-Group"]...)...)
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		who = append(who, r.TLS.PeerCertificates[0].DNSNames...)
	}
	io.WriteString(w, strings.Join(who, ", "))
}

// ask returns the response on a new connection, or the error.
func ask(t *testing.T, c *Connector, path string) string {
	client, err := c.Connect(t.Context())
	if err != nil {
		return err.Error()
	}
	defer client.Close()
	body, err := client.Do(t.Context(), http.MethodGet, path, nil)
	if err != nil {
		return err.Error()
	}
	defer body.Close()
	text, _ := io.ReadAll(body)
	return string(text)
}

// startServer starts whoAmI with TLS. It returns the keys of its cluster, and their folder.
func startServer(t *testing.T) (cluster, dir string) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(whoAmI))
	server.TLS, server.Config.ErrorLog = &tls.Config{ClientAuth: tls.RequestClientCert}, log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)
	dir = t.TempDir()
	write(t, dir+"/ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	return "server: " + server.URL + ", certificate-authority: ca.pem", dir
}

func TestKubeconfig(t *testing.T) {
	cluster, dir := startServer(t)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "proxy for ", r.URL) }))
	defer proxy.Close()
	plain := httptest.NewServer(http.HandlerFunc(whoAmI))
	defer plain.Close()
	f := func(cluster, user, want string) {
		t.Helper()
		c, err := newConnector(dir, cluster, user)
		have := fmt.Sprint(err)
		if err == nil {
			have = ask(t, c, "/")
		}
		if !strings.Contains(have, want) {
			t.Errorf("%s, %s:\n got %s\nwant %s", cluster, user, have, want)
		}
	}
	f(cluster, "token: t", "Bearer t")
	f(cluster, "token: t, as: jane, as-groups: [ops]", "Bearer t, jane, ops")
	f(cluster, "token: t, exec: {command: missing}", "Bearer t")
	f(cluster+", tls-server-name: other.test", "token: t", "not other.test")
	f(cluster+", insecure-skip-tls-verify: true", "token: t", "is not allowed")
	f(cluster, "tokenFile: missing", "no such file")
	f("server: "+plain.URL+", proxy-url: "+proxy.URL, "", "proxy for "+plain.URL)
	f(cluster, "", "has no credentials")
	f(cluster, "auth-provider: {name: oidc}", "has an auth-provider")
	f(cluster, "exec: {command: aws}", "apiVersion must be specified")
	f(cluster+"x", "token: t", "ca.pemx")
	f(cluster+", certificate-authority-data: '?'", "token: t", "is not a kubeconfig")
	f(cluster+", insecure-skip-tls-verify: maybe", "token: t", "is not a kubeconfig")
	f("", "token: t", "has no server")
}

// TestRenewedCertificate: each connection has the certificate that is in the file now.
func TestRenewedCertificate(t *testing.T) {
	cluster, dir := startServer(t)
	var c *Connector
	for _, name := range []string{"first", "second"} {
		_, cert, key := harness.Certificate(t, name)
		write(t, dir+"/cert", cert)
		write(t, dir+"/key", key)
		if c == nil {
			c = mustConnector(t, dir, cluster, "client-certificate: cert, client-key: key")
		}
		if have := ask(t, c, "/"); have != name {
			t.Errorf("%s, want %s", have, name)
		}
	}
}

// TestExec: the program of a kubeconfig runs again when its credentials end or are refused. It does
// not get Jetway's secrets.
func TestExec(t *testing.T) {
	cluster, dir := startServer(t)
	t.Setenv("DB_PASSWORD", "leaked")
	c := mustConnector(t, dir, cluster, `exec: {apiVersion: client.authentication.k8s.io/v1, command: ./plugin, args: [arg], env: [{name: A, value: env}], interactiveMode: Never, provideClusterInfo: true}`)
	c.Access.Settings.Withheld = []string{"DB_PASSWORD"}
	prints := func(status string) string {
		return `cat <<END` + "\n" + `{"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", "status": {` + status + "}}\nEND"
	}
	f := func(script, path, want string) {
		t.Helper()
		write(t, dir+"/plugin", "#!/bin/sh\n"+script+"\n")
		if have := ask(t, c, path); !strings.HasSuffix(have, want) {
			t.Errorf("got %s, want %s", have, want)
		}
	}
	f("echo log in first >&2; exit 1", "/", `cannot run "plugin": exit status 1: log in first`)
	f("echo a secret", "/", `"plugin" printed no credentials; expected an ExecCredential of client.authentication.k8s.io/v1 with a token or a certificate`)
	f(`echo "$KUBERNETES_EXEC_INFO" | grep -q '"server":"https://127.*"interactive":false' && `+prints(`"token": "$1-$A$DB_PASSWORD", "expirationTimestamp": "2001-01-01T00:00:00Z"`), "/", "Bearer arg-env")
	f(prints(`"token": "second"`), "/", "Bearer second")
	f("exit 1", "/", "Bearer second")
	f("exit 1", "/refuse", "it has expired or is invalid")
	_, cert, key := harness.Certificate(t, "third")
	f(prints(fmt.Sprintf(`"clientCertificateData": %q, "clientKeyData": %q`, cert, key)), "/", "third")
}
