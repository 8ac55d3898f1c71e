package daemon

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"jetway/app/admin"
	"jetway/tenant"
	"jetway/test/harness"
)

const withKeys = `loadbalancer: {listeners: [{address: "127.0.0.1:0"}], state_dir: .}
membership: {static: [{id: w, domain: a, host: 127.0.0.1, http: 1}]}
tenants: {directory: {file: tenants.csv}, identify: [{api_key: {}}]}
services: {app: {hosts: [a.test], domains: {a: {}}}}
`

func loadWithFiles(t *testing.T, files map[string]string) (dir string, lb *loadBalancer) {
	dir, files["tenants.csv"] = t.TempDir(), "name,id\nacme,1\n"+files["tenants.csv"]
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, lb = loadOffline(t, dir)
	return dir, lb
}

// TestStoredCredentials: version 1 of both files.
func TestStoredCredentials(t *testing.T) {
	const issuers = `{"version":1,"issuers":[{"source":{"issuer":"https://id.test"},"used_at":"2000-01-01T00:00:00Z",` +
		`"keys":[{"kty":"OKP","kid":"1","crv":"Ed25519","x":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"}]}]}`
	hash := tenant.KeyHash(sha256.Sum256([]byte("k")))
	synctest.Test(t, func(t *testing.T) {
		dir, lb := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys, issuerKeysFile: issuers,
			"revoked-keys.json": fmt.Sprintf(`{"version":1,"sha256":{"%s":"1999-01-01T00:00:00Z"}}`, hash)})
		lb.restoreCredentials(dir)
		lb.orders.restore(dir)
		if got, _ := json.Marshal(savedIssuers{1, lb.filters.Issuers.Saved()}); string(got) != issuers || !lb.tenants.revoked.Has(hash) {
			t.Errorf("%s, revoked: %v", got, lb.tenants.revoked.Has(hash))
		}
	})
}

// TestLeftKeys: a key does not come back with the name of its tenant, also if Jetway was stopped meanwhile.
func TestLeftKeys(t *testing.T) {
	hash := tenant.KeyHash(sha256.Sum256([]byte("k")))
	saved := ""
	for i, step := range []struct {
		owner, other string // of the key, and beside acme in the tenants file
		want         error
	}{{"beta", "", tenant.ErrNotFound}, {"beta", "beta,2\n", tenant.ErrLeftKey}, {"beta", "beta,2\n", tenant.ErrLeftKey}, {"acme", "", nil}, {"beta", "beta,2\n", nil}} {
		dir, lb := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys, "api-keys.csv": fmt.Sprintf("%s,%s\n", step.owner, hash),
			"tenants.csv": step.other, leftKeysFile: cmp.Or(saved, `{"version":1}`)})
		lb.restoreCredentials(dir)
		lb.tenants.revoked.NoteLeft(lb.reloader.current.Load().OfFiles.Keys, nil, lb.tenants.current().list)
		_, got := lb.router.Table().Tenants().TenantOfKey(hash, 0, 0)
		if err := lb.saveCredentials(); err != nil || got != step.want || (len(lb.tenants.revoked.Warnings()) > 0) != (got == tenant.ErrLeftKey) {
			t.Fatalf("step %d: %v, %v, %q", i, got, err, lb.tenants.revoked.Warnings())
		}
		text, _ := os.ReadFile(filepath.Join(dir, leftKeysFile))
		if saved = string(text); i == 0 && saved != fmt.Sprintf(`{"version":1,"left":{"%s":{"tenant":"beta"}}}`, hash) {
			t.Error(saved)
		}
	}
}

// TestKeysLeftWhileStopped: their tenant can return with its ID, as after a reload.
func TestKeysLeftWhileStopped(t *testing.T) {
	hash := tenant.KeyHash(sha256.Sum256([]byte("k")))
	dir, lb := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys, "api-keys.csv": fmt.Sprintf("beta,%s\n", hash), "last-tenants.csv": "name,id\nacme,1\nbeta,2\n"})
	lb.restoreCredentials(dir)
	lb.tenants.noteLeftKeysAtStart(lb.reloader.current.Load(), dir)
	if got := lb.tenants.revoked.LeftBy(hash); got != (tenant.LeftBy{Tenant: "beta", ID: 2}) {
		t.Errorf("the key is left by %+v", got)
	}
}

// TestRenameWhileStopped: the next tenant with the name gets only the keys that were given to that name since.
func TestRenameWhileStopped(t *testing.T) {
	old, added, moved := tenant.KeyHash{1}, tenant.KeyHash{2}, tenant.KeyHash{3}
	_, last := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys, "api-keys.csv": fmt.Sprintf("beta,%s\nacme,%s\n", old, moved), "tenants.csv": "beta,2\n"})
	dir, lb := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys, "api-keys.csv": fmt.Sprintf("beta,%s\nbeta,%s\nbeta,%s\n", old, added, moved),
		"tenants.csv": "renamed,2\nbeta,3\n", "last-tenants.csv": "name,id\nacme,1\nbeta,2\n"})
	cfg := last.reloader.current.Load()
	cfg.StateDir = dir
	if err := saveKeyCount(cfg); err != nil {
		t.Fatal(err)
	}
	lb.restoreCredentials(dir)
	lb.tenants.noteLeftKeysAtStart(lb.reloader.current.Load(), dir)
	for key, want := range map[tenant.KeyHash]error{old: tenant.ErrLeftKey, added: nil, moved: nil} {
		if _, got := lb.router.Table().Tenants().TenantOfKey(key, 0, 0); got != want {
			t.Errorf("key %.2s: %v, want %v", key, got, want)
		}
	}
}

// TestApplyKeys: a keys file can come with the first rule that needs it, but cannot be any other file.
func TestApplyKeys(t *testing.T) {
	harness.Thorough(t)
	keys := fmt.Sprintf("acme,%x\n", sha256.Sum256([]byte("k")))
	dir, lb := loadWithFiles(t, map[string]string{"loadbalancer.conf": strings.Replace(withKeys, "{api_key: {}}", "{query: t}", 1)})
	r := lb.reloader
	for text, want := range map[[2]string]string{{withKeys, "acme,k\n"}: "api-keys.csv:1:", {strings.Replace(withKeys, "{file:", "{keys_file: other, file:", 1), keys}: "copy the new file"} {
		if _, err := r.prepareConfig(admin.ConfigFile{Text: text[0], KeysText: text[1]}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	r.components = slices.DeleteFunc(r.components, func(c component) bool { return c.name != "tenants" && c.name != "routes" })
	for _, text := range []string{keys, keys + strings.Replace(keys, "acme,8", "acme,9", 1)} {
		p, err := r.prepareConfig(admin.ConfigFile{Text: withKeys, KeysText: text})
		done, failed := r.commitConfig(admin.ApplyStepRequest{ID: p.ID})
		written, _ := os.ReadFile(filepath.Join(dir, "api-keys.csv"))
		name, _ := lb.router.Table().Tenants().TenantOfKey(sha256.Sum256([]byte("k")), 0, 0)
		if err != nil || failed != nil || string(written) != text || name != "acme" || done.NewVersion != p.NewVersion || p.NewVersion == p.CurrentVersion {
			t.Errorf("%v, %v, %q, %q, %+v, %+v", err, failed, written, name, p, done)
		}
	}
}

func TestNameChangesHandsInOneEdit(t *testing.T) {
	load := func(tenants string) *loadBalancer {
		_, lb := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys, "api-keys.csv": "beta," + strings.Repeat("ab", 32) + "\n", "tenants.csv": tenants})
		return lb
	}
	old := load("beta,2\ncore,3\n")
	for tenants, isRefused := range map[string]bool{"bolt,2\nbeta,9\n": true, "beta,9\n": false, "beta,3\ncore,2\n": true, "beta,2\nbolt,3\n": false,
		"core,2\ndart,3\nbeta,9\n": true, "core,2\nbeta,9\n": true, "beta,3\ncore,4\n": false} {
		next := load(tenants)
		err := checkLeftKeys(old.reloader.current.Load(), next.reloader.current.Load(), old.tenants.current().list, next.tenants.current().list, old.tenants.revoked)
		if (err != nil) != isRefused {
			t.Errorf("%q: %v", tenants, err)
		}
	}
}
