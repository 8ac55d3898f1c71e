package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/app/admin"
	"jetway/app/config"
)

func TestApplyWarnsOfOtherFiles(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "users"), []byte("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	same := config.HashOfFile(filepath.Join(dir, "users"))
	f := func(want, name, hash, version string) {
		t.Helper()
		target := func(base, hash, version string) *rolloutTarget {
			return &rolloutTarget{client: &client{baseURL: base}, PreparedConfig: admin.PreparedConfig{NewVersion: version, OtherFiles: map[string]string{name: hash}}}
		}
		a := rollout{targets: []*rolloutTarget{target("lb1", same, "v1"), target("lb2", hash, version)}}
		if got := strings.Join(a.warnings(dir), "\n"); (got == "") != (want == "") || !strings.HasPrefix(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f("", "users", same, "v1")
	f("users of lb2 differs from "+dir, "users", "other", "v1")
	f("page of lb2 differs from that of lb1", "page", "other", "v2")
	f("the load balancers get different versions", "users", same, "v2")
}

// TestHostOnSocket: the admin address of the file can be one that the running Jetway does not know yet.
func TestHostOnSocket(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { w.Write([]byte(r.Host)) }))
	defer s.Close()
	cl := client{baseURL: s.URL, socket: "stands for one"}
	if host, err := cl.call(t.Context(), http.MethodGet, "/"); err != nil || string(host) != "localhost" {
		t.Errorf("%q, %v", host, err)
	}
}

// TestLiveHasVariablesOfFile: the running Jetway names its variables, and their file is beside the configuration.
func TestLiveHasVariablesOfFile(t *testing.T) {
	const conf = "services: {app: {hosts: [app.test], members: [10.0.0.1:80], allow_from: [\"${TEST_OFFICE}\"]}}\n"
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/known") {
			io.WriteString(w, "name,id\n")
			return
		}
		json.NewEncoder(w).Encode(admin.ConfigView{YAML: conf})
	}))
	defer api.Close()
	t.Setenv("JETWAY_ADMIN_TOKEN", "none") // so that the command looks for no admin socket
	file := writeConf(t, strings.Replace(conf, `"${TEST_OFFICE}"`, "", 1))
	if err := os.WriteFile(filepath.Join(filepath.Dir(file), "environment"), []byte("TEST_OFFICE=10.0.0.0/8\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if execute([]string{"check", "-c", file, "--against", "live", "--admin", api.URL}, &out, &out); !strings.Contains(out.String(), "allow_from") {
		t.Errorf("no loss in %q", &out)
	}
}
