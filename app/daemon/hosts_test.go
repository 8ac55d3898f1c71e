package daemon

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/certificate"
	"jetway/app/config"
	"jetway/app/hosts"
	"jetway/app/order"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

// TestOnlyTarget: a new own host needs a target only if its tenant has several.
func TestOnlyTarget(t *testing.T) {
	f := func(identify, hosts, want string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "loadbalancer.conf")
		os.WriteFile(file, fmt.Appendf(nil, `loadbalancer: {listeners: [{address: ":8280"}]}
tenants: {identify: [%s], directory: {file: missing.csv}}
services: {app: {hosts: [%s], domains: {d: {}}}}
`, identify, hosts), 0o600)
		got, err := OnlyTarget(file, "acme")
		if err == nil && got != want || err != nil && !strings.Contains(err.Error(), "; expected "+want) {
			t.Errorf("%s at %s: %q, %v, want %s", identify, hosts, got, err, want)
		}
	}
	const byHost = `{host: "{tenant}.app.test"}`
	f(byHost, `"*.app.test"`, "acme.app.test")
	f(byHost, `"*.app.test", www.test, "*"`, "acme.app.test")
	f(byHost+`, {host: "{tenant}.api.test"}`, `"*.app.test", "*.api.test"`, "one such as acme.api.test or acme.app.test")
	f(`{path: "/t/{tenant}/"}`, "app.test", "app.test/t/acme")
	f(`{query: tenant}`, "app.test, app.test/api", "app.test")
	f(`{query: tenant}`, `"*"`, "the host at which")
}

// hostsConfig writes and loads a configuration with a section tenants.
func hostsConfig(t *testing.T, dir, tenants string) *config.Config {
	t.Helper()
	file := filepath.Join(dir, "loadbalancer.conf")
	os.WriteFile(file, fmt.Appendf(nil, "loadbalancer: {listeners: [{address: ':8280'}], state_dir: %q}\ntenants: {%s}\nservices: {app: {hosts: [app.test], domains: {d: {}}}}\n", dir, tenants), 0o600)
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// TestCacheEndsProof: a proof ends when the cache of hosts loses its host, without a check, and although this is not the leader.
func TestCacheEndsProof(t *testing.T) {
	var isRemoved atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hosts/shop.acme.test" && isRemoved.Load() {
			http.NotFound(w, r)
			return
		}
		fmt.Fprint(w, `{"id": 7, "tenant": "acme", "target": "app.test"}`)
	}))
	defer s.Close()
	lb, err := newOffline(hostsConfig(t, t.TempDir(), fmt.Sprintf("own_hosts: {proof: true}, directory: {timeout: 10s, http: {url: '%s/{tenant}', hosts_url: '%[1]s/hosts/{host}'}}", s.URL)))
	if err != nil {
		t.Fatal(err)
	}
	defer lb.tenants.current().close()
	lb.hosts.Leads = func() bool { return false }
	lb.hosts.Inspect = func(context.Context, *hosts.Config, hosts.Question) hosts.Finding {
		return hosts.Finding{IsProof: true}
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { lb.hosts.Run(t.Context()) })
	c, _ := lb.hosts.Directory.Claim("shop.acme.test")
	isProved := func() bool { return lb.hosts.Admits(&tenant.OwnHost{Host: c.Host, Tenant: c.Tenant}, c.Who, true) }
	if err := lb.hosts.CheckNow(t.Context(), c); err != nil || !isProved() {
		t.Fatalf("it has no proof: %v", err)
	}
	isRemoved.Store(true)
	lb.tenants.current().hostCache.Refresh(t.Context(), c.Host)
	harness.Eventually(t, "the proof has ended", func() bool { return !isProved() })
}

// TestProofOfTenantWithoutID: it stays when the tenant gets an ID, but a deleted one leaves it to no other with its name.
func TestProofOfTenantWithoutID(t *testing.T) {
	harness.Thorough(t)
	deletion := "#deleted acme/0/" + time.Now().UTC().Format(time.RFC3339) + "\n"
	for comment, want := range map[string]bool{"": true, deletion: false} {
		dir := t.TempDir()
		file := filepath.Join(dir, "tenants.csv")
		os.WriteFile(file, []byte("name,hosts\nacme,shop.acme.test=app.test\n"), 0o600)
		cfg := hostsConfig(t, dir, "own_hosts: {proof: true}, directory: {file: tenants.csv}")
		lb, err := newOffline(cfg)
		if err != nil {
			t.Fatal(err)
		}
		lb.hosts.Inspect = func(context.Context, *hosts.Config, hosts.Question) hosts.Finding {
			return hosts.Finding{IsProof: true}
		}
		serves := func() bool {
			h, _ := lb.router.Table().Tenants().OwnHost([]byte("shop.acme.test"), 0, 0)
			return h != nil
		}
		c, _ := lb.hosts.Directory.Claim("shop.acme.test")
		if err := lb.hosts.CheckNow(t.Context(), c); err != nil || !serves() {
			t.Fatalf("it has no proof: %v", err)
		}
		os.WriteFile(file, []byte("name,id,hosts\n"+comment+"acme,7,shop.acme.test=app.test\n"), 0o600)
		if err := lb.reloader.changeLocked(&change{old: cfg, next: cfg}, true); err != nil {
			t.Fatal(err)
		}
		if serves() != want {
			t.Errorf("with %q, the host serves at once: %t", comment, !want)
		}
		var checked atomic.Bool
		lb.hosts.Leads = func() bool { return true }
		lb.hosts.Inspect = func(context.Context, *hosts.Config, hosts.Question) hosts.Finding {
			checked.Store(true)
			return hosts.Finding{}
		}
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { lb.hosts.Run(t.Context()) })
		harness.Eventually(t, "the host is checked", checked.Load)
		lb.orders.Free(order.Deletions{c.Who.ID: {Tenant: "acme", ID: c.Who.ID, At: lb.orders.book.NameDeletedAt("acme")}})
		if serves() != want {
			t.Errorf("with %q, the host serves after its review: %t", comment, !want)
		}
	}
}

// TestProofOfHostThatServiceTakes: the proof outlasts a configuration that has the host for a while, unless its tenant gives it up.
func TestProofOfHostThatServiceTakes(t *testing.T) {
	harness.Thorough(t)
	f := func(meanwhile string, takenFor time.Duration, want bool) {
		synctest.Test(t, func(t *testing.T) {
			const withHost = "acme,7,shop.acme.test=app.test"
			dir := t.TempDir()
			write := func(line string) {
				os.WriteFile(filepath.Join(dir, "tenants.csv"), []byte("name,id,hosts\nzed,9,zed.test=app.test\n"+line+"\n"), 0o600)
			}
			write(withHost)
			const tenants = "own_hosts: {proof: true}, directory: {file: tenants.csv}"
			free, taken := hostsConfig(t, dir, tenants), hostsConfig(t, dir, tenants)
			taken.Admin.Host = "shop.acme.test"
			lb, err := newOffline(free)
			if err != nil {
				t.Fatal(err)
			}
			var hasRecord atomic.Bool
			hasRecord.Store(true)
			lb.hosts.Leads = func() bool { return true }
			lb.hosts.Inspect = func(context.Context, *hosts.Config, hosts.Question) hosts.Finding {
				return hosts.Finding{IsProof: hasRecord.Load()}
			}
			var running sync.WaitGroup
			t.Cleanup(running.Wait)
			running.Go(func() { lb.hosts.Run(t.Context()) })
			servesAfter := func(old, next *config.Config, line string, wait time.Duration) bool {
				write(line)
				if err := lb.reloader.changeLocked(&change{old: old, next: next}, true); err != nil {
					t.Fatal(err)
				}
				time.Sleep(wait)
				h, _ := lb.router.Table().Tenants().OwnHost([]byte("shop.acme.test"), 0, 0)
				return h != nil
			}
			if !servesAfter(free, free, withHost, time.Minute) {
				t.Fatal("it has no proof")
			}
			hasRecord.Store(false)
			servesAfter(free, taken, meanwhile, takenFor)
			if got := servesAfter(taken, free, withHost, time.Minute); got != want {
				t.Errorf("after %s with %q, the host serves: %t", takenFor, meanwhile, got)
			}
		})
	}
	f("acme,7,shop.acme.test=app.test", time.Hour, true)
	f("acme,7,shop.acme.test=app.test", hosts.MissingMax+time.Hour, false)
	f("acme,7,", time.Hour, false)
	f("acme,7,\nbolt,8,shop.acme.test=app.test", time.Hour, false)
}

// giveCertificate gives a host one that was ordered for acme.
func giveCertificate(t *testing.T, lb *loadBalancer, host string, who tenant.Who) {
	t.Helper()
	leaf, _, keyPEM := harness.Certificate(t, host)
	key, _ := pem.Decode([]byte(keyPEM))
	text, _ := json.Marshal(map[string]any{"Host": host, "OnDemand": true, "Tenant": "acme", "Who": who})
	if err := lb.certificates.ImportHost(text, &certificate.Imported{Key: key.Bytes, Chain: [][]byte{leaf.Raw}}, time.Now()); err != nil {
		t.Fatal(err)
	}
}

// TestCertificateOfNamesake: when proof is switched on, the certificate of a deleted tenant proves nothing for the next one with its name.
func TestCertificateOfNamesake(t *testing.T) {
	harness.Thorough(t)
	const host = "shop.acme.test"
	f := func(isOfEarlierRelease bool, deletedID string, want bool) {
		t.Helper()
		dir := t.TempDir()
		file := filepath.Join(dir, "tenants.csv")
		os.WriteFile(file, []byte("name,hosts\nacme,"+host+"=app.test\n"), 0o600)
		cfg := hostsConfig(t, dir, "own_hosts: {proof: true}, directory: {file: tenants.csv}")
		lb, err := newOffline(cfg)
		if err != nil {
			t.Fatal(err)
		}
		who := lb.orders.whoHas("acme")
		if isOfEarlierRelease {
			who = tenant.Who{}
		}
		giveCertificate(t, lb, host, who)
		comment := ""
		if deletedID != "" {
			comment = "#deleted acme/" + deletedID + "/" + time.Now().UTC().Format(time.RFC3339) + "\n"
		}
		os.WriteFile(file, []byte("name,id,hosts\n"+comment+"acme,7,"+host+"=app.test\n"), 0o600)
		if err := lb.reloader.changeLocked(&change{old: cfg, next: cfg}, true); err != nil {
			t.Fatal(err)
		}
		lb.orders.takeDeletionsLocked(lb.tenants.current().list)
		if h, _ := lb.router.Table().Tenants().OwnHost([]byte(host), 0, 0); h != nil != want {
			t.Errorf("of 0.3.0: %t, deleted with the ID %q: the host serves: %t", isOfEarlierRelease, deletedID, !want)
		}
		if deletedID == "5" {
			if lb.orders.Free(order.Deletions{5: {Tenant: "acme", ID: 5}}); lb.certificates.WasIssuedOnDemand(host) {
				t.Errorf("of 0.3.0: %t: the certificate outlives its tenant", isOfEarlierRelease)
			}
		}
	}
	for _, isOfEarlierRelease := range []bool{false, true} {
		f(isOfEarlierRelease, "", true)
		for _, id := range []string{"0", "5", "7"} { // with 5 and 7, it has got an ID after its certificate
			f(isOfEarlierRelease, id, false)
		}
	}
}

// TestCertificateEndsWithLastTenant: without checks, bolt is acme with its first ID and a new name, or has taken its host over.
func TestCertificateEndsWithLastTenant(t *testing.T) {
	const host = "shop.acme.test"
	for _, first := range []string{"name,hosts\nacme,", "name,id,hosts\nacme,7,"} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, "tenants.csv")
			os.WriteFile(file, []byte(first+host+"=app.test\n"), 0o600)
			cfg := hostsConfig(t, dir, "directory: {file: tenants.csv, max_shrink: 100%}")
			lb, err := newOffline(cfg)
			if err != nil {
				t.Fatal(err)
			}
			giveCertificate(t, lb, host, lb.orders.whoHas("acme"))
			lb.hosts.Leads = func() bool { return true }
			var running sync.WaitGroup
			t.Cleanup(running.Wait)
			running.Go(func() { lb.hosts.Run(t.Context()) })
			use := func(line string) {
				os.WriteFile(file, []byte("name,id,hosts\nother,1,\n"+line+"\n"), 0o600)
				if err := lb.reloader.changeLocked(&change{old: cfg, next: cfg}, true); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				lb.orders.Free(nil)
			}
			if use("bolt,8," + host + "=app.test"); lb.certificates.WasIssuedFor(host, "bolt", tenant.Who{ID: 8}, lb.isDeleted) {
				t.Errorf("after %q, the certificate would prove the host for bolt", first)
			}
			if use(""); !lb.certificates.WasIssuedOnDemand(host) {
				t.Errorf("after %q, it ends although bolt is only missing", first)
			}
			if use("#deleted bolt/8/" + time.Now().UTC().Format(time.RFC3339)); lb.certificates.WasIssuedOnDemand(host) {
				t.Errorf("after %q, it outlives bolt", first)
			}
		})
	}
}

// TestCertificateEndsWithTenantOfService: only a request shows that bolt has taken the host over, and this is not the leader.
func TestCertificateEndsWithTenantOfService(t *testing.T) {
	const host = "shop.acme.test"
	var isRemoved atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isRemoved.Load() {
			http.NotFound(w, r)
			return
		}
		fmt.Fprint(w, `{"id": 8, "tenant": "bolt", "target": "app.test"}`)
	}))
	defer s.Close()
	lb, err := newOffline(hostsConfig(t, t.TempDir(), fmt.Sprintf("directory: {timeout: 10s, http: {url: '%s/{tenant}', hosts_url: '%[1]s/hosts/{host}'}}", s.URL)))
	if err != nil {
		t.Fatal(err)
	}
	defer lb.tenants.current().close()
	var isTaken atomic.Bool
	lb.orders.Store.Watch(func(_ string, r store.Record, _ store.Origin) {
		if strings.Contains(r.Value, "TakenBy") {
			isTaken.Store(true)
		}
	})
	giveCertificate(t, lb, host, tenant.Who{ID: 7})
	lb.hosts.Leads = func() bool { return false }
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { lb.hosts.Run(t.Context()) })
	lb.router.Table().Tenants().OwnHost([]byte(host), 0, time.Now().UnixNano())
	harness.Eventually(t, "the certificate knows of bolt", isTaken.Load)
	isRemoved.Store(true)
	lb.orders.book.Delete(orders.Deletion{Tenant: "bolt", ID: 8})
	lb.orders.EndDeleted()
	if lb.orders.Free(nil); lb.certificates.WasIssuedOnDemand(host) {
		t.Error("it outlives bolt")
	}
}

// TestCertificateStaysIfLookupFails: the service gives the host of a deleted tenant to bolt, and is then asked for bolt.
func TestCertificateStaysIfLookupFails(t *testing.T) {
	const host = "shop.acme.test"
	for _, status := range []int{http.StatusOK, http.StatusServiceUnavailable, http.StatusNotFound} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/bolt" {
				w.WriteHeader(status)
			}
			fmt.Fprint(w, `{"id": 8, "tenant": "bolt", "target": "app.test"}`)
		}))
		defer s.Close()
		lb, err := newOffline(hostsConfig(t, t.TempDir(), fmt.Sprintf("directory: {timeout: 10s, http: {url: '%s/{tenant}', hosts_url: '%[1]s/hosts/{host}'}}", s.URL)))
		if err != nil {
			t.Fatal(err)
		}
		defer lb.tenants.current().close()
		giveCertificate(t, lb, host, tenant.Who{ID: 7})
		lb.orders.book.Delete(orders.Deletion{Tenant: "acme", ID: 7})
		lb.orders.Free(nil)
		if stays := lb.certificates.WasIssuedOnDemand(host); stays != (status != http.StatusNotFound) {
			t.Errorf("with the status %d for bolt, the certificate stays: %t", status, stays)
		}
	}
}

// TestCertificateOfNameEndsWithTenant: the host of per_tenant is in no directory, and its tenant changes between two renewals.
func TestCertificateOfNameEndsWithTenant(t *testing.T) {
	const host = "acme.app.test"
	for scene, files := range map[string][]string{
		"first ID, then another name": {"name\nacme", "name,id\nacme,8", "name,id\nbolt,8", "name,id\nother,1\n#deleted bolt/8/NOW"},
		"next tenant with the name":   {"name,id\nacme,7", "name,id\nbolt,7\nacme,8", "name,id\nbolt,7", "name,id\nbolt,7\n#deleted acme/8/NOW"},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			write := func(name, text string) string {
				os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, "NOW", time.Now().UTC().Format(time.RFC3339))+"\n"), 0o600)
				return filepath.Join(dir, name)
			}
			write("tenants.csv", files[0])
			cfg, err := config.Load(write("lb.conf", `{loadbalancer: {state_dir: state, acme: {per_tenant: true, directory: "https://127.0.0.1:1/"}}, services: {app: {hosts: ["*.app.test"], domains: {d: {}}}},
tenants: {identify: [{host: "{tenant}.app.test"}], directory: {file: tenants.csv, max_shrink: 100%}}}`))
			if err != nil {
				t.Fatal(err)
			}
			lb, err := newOffline(cfg)
			if err != nil {
				t.Fatal(err)
			}
			giveCertificate(t, lb, host, lb.orders.whoHas("acme"))
			lb.hosts.Leads = func() bool { return true }
			var running sync.WaitGroup
			t.Cleanup(running.Wait)
			running.Go(func() { lb.hosts.Run(t.Context()) })
			for i, text := range files {
				write("tenants.csv", text)
				if err := lb.reloader.changeLocked(&change{old: cfg, next: cfg}, true); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				if lb.orders.Free(nil); lb.certificates.WasIssuedOnDemand(host) != (i < len(files)-1) {
					t.Errorf("%s: the certificate is wrong after %q", scene, text)
				}
			}
		})
	}
}

// TestUnusableHostIsNamed: its clients get 503, and nothing else says why.
func TestUnusableHostIsNamed(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, `{"tenant": 7}`) }))
	defer s.Close()
	lb, err := newOffline(hostsConfig(t, t.TempDir(), fmt.Sprintf("directory: {timeout: 10s, http: {url: '%s/{tenant}', hosts_url: '%[1]s/hosts/{host}'}}", s.URL)))
	if err != nil {
		t.Fatal(err)
	}
	defer lb.tenants.current().close()
	tenants := lb.router.Table().Tenants()
	tenants.OwnHost([]byte("shop.acme.test"), 0, time.Now().UnixNano())
	if got := fmt.Sprint(lb.tenants.current().warnings(tenants)); !strings.Contains(got, `host "shop.acme.test"`) {
		t.Errorf("the warnings are %s", got)
	}
}

// The directory counts as up while names work, so only a warning shows that deleted keys stay in use.
func TestFailingLookupOfKeysIsReported(t *testing.T) {
	cfg := tenant.CacheConfig{TTL: time.Minute, Timeout: time.Minute, Entries: 100, Concurrency: 1, Rate: 100}
	c := tenant.NewAliasCache(cfg, func(context.Context, string) (string, error) { return "", errors.New("no such column") }, nil).Cache()
	c.Refresh(t.Context(), "key")
	if got := fmt.Sprint(lookupWarnings("API key", c, true)); !strings.Contains(got, "no such column") || lookupWarnings("API key", c, false) != nil {
		t.Errorf("the warnings are %s", got)
	}
}
