package credentials

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// TestDeletionEndsKeyThatIsNotLoaded: the next tenant with the name must not inherit it.
func TestDeletionEndsKeyThatIsNotLoaded(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var id atomic.Int64
	_, directory := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id.Load() == 0 {
			http.NotFound(w, r)
			return
		}
		fmt.Fprintf(w, `{"id": %d}`, id.Load())
	}))
	s := start(t, "shared", fmt.Sprintf(`
  identify: [{api_key: {header: X-Api-Key}}]
  directory: {http: {url: "%s/tenants/{tenant}"}, keys_file: keys.csv}
services:
  api: {hosts: [api.test], domains: {shared: {}}}
`, directory.URL), harness.WithFile("keys.csv", "tenant,sha256\n"))
	run := func(args ...string) string {
		t.Helper()
		out, ok := command(t, s.Jetway, "", args...)
		if !ok {
			t.Fatal(out)
		}
		return out
	}
	conf := filepath.Join(s.Dir, "loadbalancer.conf")
	valid, _ := os.ReadFile(conf)
	os.WriteFile(conf, append(valid, "oops: 1\n"...), 0o600) // so nothing is loaded
	os.WriteFile(filepath.Join(s.Dir, "keys.csv"), []byte("tenant,sha256\nacme,"+hash("jw_old")+"\n"), 0o600)
	run("tenants", "remove", "acme", "--id", "1")

	id.Store(2)
	os.WriteFile(conf, valid, 0o600)
	key := strings.Fields(run("tenants", "key", "add", "acme"))[0]
	run("reload")
	s.await(t, "GET api.test/\nX-Api-Key: "+key, 200)
	s.expect(t, "GET api.test/\nX-Api-Key: jw_old", 401)
}
