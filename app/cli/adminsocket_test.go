package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/app/admin"
	"jetway/test/harness"
)

// TestBusySocket: a command finds the socket of a Jetway that does not respond at first. A
// health check does not wait for it.
func TestBusySocket(t *testing.T) {
	t.Parallel()
	for _, isProbe := range []bool{false, true} {
		t.Run(fmt.Sprint("health check ", isProbe), func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(t.TempDir(), "jetway-lb1.sock")
			l, err := net.Listen("unix", path)
			if err != nil {
				t.Fatal(err)
			}
			var asked atomic.Int64
			s := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if asked.Add(1) == 1 {
					<-r.Context().Done()
					return
				}
				json.NewEncoder(w).Encode(admin.Version{AdminAddress: "127.0.0.1:9280"})
			})}
			go s.Serve(l)
			defer s.Close()
			cl := client{isProbe: isProbe}
			if err := cl.findBusySocket(t.Context(), wantedJetway{baseURL: "http://127.0.0.1:9280"}, []string{path}); err != nil || (cl.socket == "") != isProbe {
				t.Errorf("socket %q, %v", cl.socket, err)
			}
		})
	}
}

// TestPeersOfNamedSocket: with --admin unix:PATH, peers get TLS if this load balancer has it.
func TestPeersOfNamedSocket(t *testing.T) {
	t.Parallel()
	for section, want := range map[string]string{"{}": "http", "{tls: {cert_file: a.crt, key_file: a.key}}": "https"} {
		dir := t.TempDir()
		path, file := filepath.Join(dir, "jetway-lb1.sock"), filepath.Join(dir, "lb.conf")
		if err := os.WriteFile(file, []byte("loadbalancer: {admin: "+section+"}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		s := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			json.NewEncoder(w).Encode(admin.Version{AdminAddress: "127.0.0.1:9280", ConfigFile: file})
		})}
		go s.Serve(l)
		defer s.Close()
		var cl client
		harness.Eventually(t, "the socket responds in time", func() bool {
			return cl.connectToSocket(t.Context(), path) == nil && strings.HasSuffix(cl.baseURL, ":9280")
		})
		if got, _ := cl.baseURLOfOther("127.0.0.2:9280"); got != want+"://127.0.0.2:9280" {
			t.Errorf("with %s, a peer has %s", section, got)
		}
	}
}

// TestDistrustedSocket: a command says why it has not used a socket, and does not advise it.
func TestDistrustedSocket(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "jetway-lb1.sock")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := os.Chmod(filepath.Dir(path), 0o777); err != nil {
		t.Fatal(err)
	}
	var cl client
	if err := cl.findBusySocket(t.Context(), wantedJetway{any: true}, []string{path}); err != nil || cl.socket != "" {
		t.Fatalf("socket %q, %v", cl.socket, err)
	}
	got := cl.responseError(http.StatusUnauthorized, []byte(`{"error": "only operators may do this; use the admin socket"}`)).Error()
	if strings.Contains(got, "use the admin socket") || !strings.Contains(got, path+": other users can replace files") {
		t.Error(got)
	}
}

// TestInvalidFileMeansNoOtherJetway: if the file does not say where its Jetway is, a command does not take
// the one at the default address for it.
func TestInvalidFileMeansNoOtherJetway(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("RUNTIME_DIRECTORY", dir)
	l, err := net.Listen("unix", filepath.Join(dir, "jetway-lb1.sock"))
	if err != nil {
		t.Fatal(err)
	}
	var orders atomic.Int64
	s := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			orders.Add(1)
		}
		json.NewEncoder(w).Encode(admin.Version{Name: "lb1", AdminAddress: admin.DefaultAddress, ConfigFile: "/other/loadbalancer.conf"})
	})}
	go s.Serve(l)
	defer s.Close()
	for _, text := range []string{`loadbalancer: {admin: {listen: "127.0.0.1:1"}}`, `loadbalancer: {admin: {address: "127.0.0.1:1"}`} {
		if err := os.WriteFile("loadbalancer.conf", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var out, errs strings.Builder
		if code := execute([]string{"maintenance", "on", "shop"}, &out, &errs); code != 1 || orders.Load() != 0 || !strings.Contains(errs.String(), "/other/loadbalancer.conf") {
			t.Errorf("%s: exit code %d, %d orders: %s", text, code, orders.Load(), &errs)
		}
	}
}

// TestSocketOfTheFileDecides: load balancers in several containers can have the same address.
func TestSocketOfTheFileDecides(t *testing.T) {
	t.Parallel()
	s := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(admin.Version{AdminAddress: "127.0.0.1:9280"})
	})}
	defer s.Close()
	paths := []string{filepath.Join(t.TempDir(), "jetway-a.sock"), filepath.Join(t.TempDir(), "jetway-b.sock")}
	for _, path := range paths {
		l, err := net.Listen("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		go s.Serve(l)
	}
	for _, want := range append(paths, "") {
		var cl client
		err := cl.findSocket(t.Context(), wantedJetway{baseURL: "http://127.0.0.1:9280", socket: want}, paths, harness.ClientTimeout)
		if cl.socket != want || (err != nil) != (want == "") {
			t.Errorf("socket %q, want %q: %v", cl.socket, want, err)
		}
	}
}

func TestEmptyVariablesOfScripts(t *testing.T) {
	var out strings.Builder
	code := execute([]string{"move", "", "--to", "v2", "--admin", ""}, &out, &out)
	if code != 2 || !strings.Contains(out.String(), "the name is empty") || !strings.Contains(out.String(), "--admin is empty") {
		t.Errorf("%d: %s", code, &out)
	}
}

func TestSilentSocketIsNoMatterOfRights(t *testing.T) {
	j := localJetway{socket: "/run/a.sock", err: (&client{socket: "/run/a.sock"}).connectionError(context.DeadlineExceeded)}
	if got := j.hint(); !strings.HasSuffix(got, "/run/a.sock does not respond") {
		t.Error(got)
	}
}
