package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

// A script that saves a secret or a configuration must not go on with an empty file.
func TestOutputOnFullDisk(t *testing.T) {
	f := func(args ...string) {
		t.Helper()
		var said strings.Builder
		if code := execute(args, fullDisk{}, &said); code != exitFailure || !strings.Contains(said.String(), syscall.ENOSPC.Error()) {
			t.Errorf("exit code %d: %s", code, &said)
		}
	}
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"secret": "s"}`) }))
	defer api.Close()
	f("tokens", "create", "signup", "--scope", "tenants", "--admin", api.Listener.Addr().String())
	f("tenants", "key", "add", "acme", "--admin", api.Listener.Addr().String())

	conf := writeConf(t, goodConf+"tenants: {identify: [{query: t}], directory: {file: tenants.csv, keys_file: keys.csv}}\n")
	if err := os.WriteFile(filepath.Join(filepath.Dir(conf), "tenants.csv"), []byte("name,id\nacme,1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f("tenants", "key", "add", "acme", "-c", conf)
	f("convert", "../config/wso2/testdata/shipped.conf")
	f("check", "--print", "-c", conf)
	f("orders", "--admin", api.URL)
	f("tokens", "list", "--admin", api.URL)

	stream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "data: {}\n\n") }))
	defer stream.Close()
	f("events", "-f", "--admin", stream.URL)
	f("events", "-f", "-o", "json", "--admin", stream.URL)
}

// The exit code of a change or a check says how that went, also if the log of a script is on a full disk.
func TestVerdictOnFullDisk(t *testing.T) {
	f := func(args ...string) {
		t.Helper()
		var said strings.Builder
		if code := execute(args, fullDisk{}, &said); code != exitOK {
			t.Errorf("exit code %d: %s", code, &said)
		}
	}
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }))
	defer api.Close()
	f("maintenance", "on", "shop", "--admin", api.URL)
	f("check", "-c", writeConf(t, goodConf))
}

func TestAllMembersChangeWithoutOutput(t *testing.T) {
	var drained atomic.Int64
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/drain") {
			drained.Add(1)
		}
		io.WriteString(w, `{"members": []}`)
	}))
	defer api.Close()
	if code := execute([]string{"drain", "a", "b", "c", "-o", "json", "--admin", api.URL}, fullDisk{}, io.Discard); code != exitFailure || drained.Load() != 3 {
		t.Errorf("exit code %d after %d members", code, drained.Load())
	}
}
