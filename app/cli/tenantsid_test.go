package cli

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"jetway/app/config"
	"jetway/tenant"
)

// TestPeersSkipUsedIDs: a load balancer whose peer is away gives the next ID with its own last digit, which need not be the next one.
func TestPeersSkipUsedIDs(t *testing.T) {
	var file string
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		above, _ := strconv.Atoi(r.URL.Query().Get("above"))
		fmt.Fprintf(w, `{"id": %d, "config_file": %q}`, above/10*10+10, file)
	}))
	defer s.Close()
	file = writeConf(t, strings.NewReplacer("loadbalancer:", "loadbalancer:\n  state_dir: state", `"127.0.0.1:1"`, s.Listener.Addr().String()).Replace(goodConf)+
		"tenants: {identify: [{query: t}], directory: {file: tenants.csv}}\n")
	s.Start()
	tenants := filepath.Join(filepath.Dir(file), "tenants.csv")
	os.WriteFile(tenants, []byte("acme,42\nx,50\ny,60\ntypo,70000\n"), 0o600)
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	list, err := cfg.ReadTenantList(new(tenant.PlanNumbers))
	conf, _ := os.ReadFile(file)
	if err := errors.Join(err, os.MkdirAll(cfg.StateDir, 0o700), cfg.SaveUsedIDs(list), os.WriteFile(tenants, []byte("acme,42\n"), 0o600),
		os.WriteFile(file, append(conf, "standby: {listen: 127.0.0.1:7947, key_file: peer.key}\n"...), 0o600)); err != nil {
		t.Fatal(err)
	}
	var out, stderr bytes.Buffer
	if code := execute([]string{"tenants", "add", "new", "-c", file}, &out, &stderr); code != 0 || out.String() != "70\n" {
		t.Errorf("exit code %d, ID %q: %s", code, out.String(), stderr.String())
	}
}
