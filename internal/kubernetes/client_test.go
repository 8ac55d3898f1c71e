package kubernetes

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestInPod(t *testing.T) {
	dir := t.TempDir() + "/"
	env := map[string]string{}
	f := func(want string) {
		t.Helper()
		a, err := Access{}.inPod(dir, func(name string) string { return env[name] })
		cfg, tokenFile, _ := a.restConfig()
		have := strings.ReplaceAll(a.Server+" "+cfg.CAFile+" "+tokenFile+" "+a.Namespace, dir, "")
		if err != nil {
			have = err.Error()
		}
		if !strings.HasPrefix(have, want) {
			t.Errorf("got %s, want %s", have, want)
		}
	}
	f("not in a pod")
	env["KUBERNETES_SERVICE_HOST"], env["KUBERNETES_SERVICE_PORT"] = "fd00::1", "443"
	f("the pod has no service account")
	for name, text := range map[string]string{"ca.crt": "CA", "namespace": "shop\n"} {
		if err := os.WriteFile(dir+name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	f("https://[fd00::1]:443 ca.crt token shop")
}

// unchecked begins a cluster with any certificate. Without TLS, client-go sends no token.
const unchecked = "insecure-skip-tls-verify: true, server: "

// TestToken: each request has the current token, and no other server gets it.
func TestToken(t *testing.T) {
	var got []string
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = append(got, r.URL.Path+" "+r.Header.Get("Authorization"))
		if r.URL.Path == "/redirect" {
			http.Redirect(w, r, "/elsewhere", http.StatusFound)
		}
	}))
	defer server.Close()
	file := t.TempDir() + "/token"
	write(t, file, "first")
	client, err := mustConnector(t, filepath.Dir(file), unchecked+server.URL, "token: old, tokenFile: token").Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	f := func(token, path string) (err error) {
		t.Helper()
		if err := os.WriteFile(file, []byte(token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		body, err := client.Do(t.Context(), http.MethodGet, path, nil)
		if err == nil {
			body.Close()
		}
		return err
	}
	if err := f("one", "/a"); err != nil {
		t.Fatal(err)
	}
	var refused *StatusError
	if err := f("two", "/redirect"); !errors.As(err, &refused) || refused.Code != http.StatusFound {
		t.Fatalf("redirect: %v", err)
	}
	if want := "/a Bearer one, /redirect Bearer two"; strings.Join(got, ", ") != want {
		t.Fatalf("got %q, want %s", got, want)
	}
}

func TestRenewedKubeconfig(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(whoAmI))
	defer server.Close()
	c := mustConnector(t, t.TempDir(), unchecked+server.URL, "token: old")
	c.Renew(mustConnector(t, t.TempDir(), unchecked+server.URL, "token: new").Access)
	c.Renew(mustConnector(t, t.TempDir(), unchecked+server.URL+"/other", "token: other").Access)
	client, err := c.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	body, err := client.Do(t.Context(), http.MethodGet, "/", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if got, _ := io.ReadAll(body); string(got) != "Bearer new" {
		t.Errorf("the server got %q", got)
	}
}

// TestWatchEnds: the connection of a watch does not stay open when Jetway ends the watch.
func TestWatchEnds(t *testing.T) {
	server := httptest.NewTLSServer(nil) // only for its certificate
	certificates := server.TLS.Certificates
	server.Close()
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		server := http.Server{
			TLSConfig: &tls.Config{Certificates: certificates},
			Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.(http.Flusher).Flush()
				<-r.Context().Done()
			}),
		}
		accepted, ended := make(listener, 1), make(chan error)
		accepted <- theirs
		go func() { ended <- server.ServeTLS(accepted, "", "") }()
		connector := mustConnector(t, ".", "server: https://api.test, insecure-skip-tls-verify: true", "token: t")
		connector.Access.Dial = func(context.Context, string, string) (net.Conn, error) { return ours, nil }
		client, err := connector.Connect(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		body, err := client.Do(ctx, http.MethodGet, "/", nil)
		if err != nil {
			t.Fatal(err)
		}
		cancel()
		body.Close()
		client.Close()
		time.Sleep(time.Minute)
		if _, err := ours.Write(nil); err == nil {
			t.Error("the connection is still open")
		}
		server.Close()
		<-ended
	})
}

// listener accepts connections in memory.
type listener chan net.Conn

func (l listener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (l listener) Close() error   { close(l); return nil }
func (l listener) Addr() net.Addr { return &net.TCPAddr{} }
