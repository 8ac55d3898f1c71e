package traffic

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// cacheScene has three tenants and two domains whose members say for whom they have made each page.
type cacheScene struct {
	t        *testing.T
	jetway   *harness.Jetway
	port     int
	config   func() string
	versions [3]atomic.Int64 // of each tenant's pages
	purged   [3]atomic.Int64 // clients must see at least this one
	domains  [3]string
	label    int // that members get from a filter
	hits     atomic.Int64
}

// pageFor returns what a client must get, without the version. The members are careless: pages depend on the user
// unless they are public, and on a header that they do not name in Vary.
func pageFor(kind, domain, tenant, label, uri string, h http.Header) string {
	user := "anybody"
	if kind != "public" && kind != "static" {
		cookie, _, _ := strings.Cut(h.Get("Cookie"), "JETWAY")
		user = cookie + h.Get("Authorization") + h.Get("X-Session-Token")
	}
	if kind == "static" {
		tenant = "all"
	}
	flavour := ""
	if kind == "vary" {
		flavour = h.Get("User-Agent")
	}
	return fmt.Sprintln(domain, tenant, label, uri, user, flavour, h.Get("X-Theme"), strings.Repeat("text ", len(uri)*len(uri)*10))
}

func (s *cacheScene) member(domain string) int {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		parts := strings.Split(r.URL.Path, "/")
		kind, tenant := parts[len(parts)-2], r.Header.Get("X-Tenant-Name")
		page := fmt.Sprint(s.versions[tenant[1]-'0'].Load(), " ", pageFor(kind, domain, tenant, r.Header.Get("X-Label"), r.RequestURI, r.Header))
		w.Header().Set("Content-Type", "text/html")
		w.Header().Set("Cache-Control", map[string]string{"public": "public, max-age=600", "static": "public, max-age=600", "private": "private, max-age=600",
			"plain": "max-age=600", "vary": "s-maxage=600", "cookie": "public, max-age=600", "old": "max-age=1, stale-while-revalidate=600", "checked": "max-age=1"}[kind])
		switch kind {
		case "vary":
			w.Header().Set("Vary", "User-Agent")
		case "cookie":
			w.Header().Set("Set-Cookie", "for="+r.Header.Get("Referer"))
		case "old", "checked":
			w.Header().Set("Age", "5")
			w.Header().Set("ETag", `"same"`) // so a wrong entry would be confirmed
			if r.Header.Get("If-None-Match") != "" {
				w.WriteHeader(http.StatusNotModified)
				return
			}
		}
		io.WriteString(w, page)
	})}
	go server.Serve(ln)
	s.t.Cleanup(func() { server.Close() })
	return ln.Addr().(*net.TCPAddr).Port
}

func (s *cacheScene) order(path string) {
	if status, text := s.jetway.Call("POST", "/api/v1/"+path, ""); status != http.StatusOK {
		s.t.Errorf("%s: %s", path, text)
	}
}

func (s *cacheScene) visit(client *http.Client, random *rand.Rand) {
	pick := func(words ...string) string { return words[random.IntN(len(words))] }
	number, kind := random.IntN(3), pick("public", "static", "private", "plain", "vary", "cookie", "old", "checked", "none")
	tenant, uri := fmt.Sprint("t", number), pick("", "", "", "/closed")+"/"+kind+"/"+pick("a", "a", "b?q")
	r, _ := http.NewRequest("GET", "http://"+harness.Loopback(s.port)+uri, nil) // the URL is valid
	r.Host = tenant + ".apps.test"
	switch random.IntN(4) { // the same URL for all tenants
	case 0:
		r.Host = "api.test"
		r.Header.Set("X-Customer", tenant)
	case 1:
		r.Header.Set("Accept-Encoding", "identity")
	}
	for name, values := range map[string][]string{"Cookie": {"id=ann", "id=bob"}, "Authorization": {"Bearer ann", "Bearer bob"}, "X-Session-Token": {"ann", "bob"}, "X-Theme": {"dark"}} {
		if random.IntN(6) == 0 {
			r.Header.Set(name, pick(values...))
		}
	}
	r.Header.Set("User-Agent", pick("one", "other"))
	r.Header.Set("Referer", fmt.Sprint(random.Uint64()))
	isClosed, password := strings.HasPrefix(uri, "/closed"), pick("secret", "secret", "wrong")
	if isClosed {
		r.SetBasicAuth(pick("ann", "bob"), password)
	}
	least := s.purged[number].Load()
	res, err := client.Do(r)
	if err != nil {
		s.t.Error(err)
		return
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if isClosed && password == "wrong" {
		if res.StatusCode != 401 && res.StatusCode != 429 {
			s.t.Errorf("%s with a wrong password: %s", uri, res.Status)
		}
		return
	} else if isClosed && res.StatusCode == 429 { // after many wrong ones
		return
	}
	first, page, _ := strings.Cut(string(body), " ")
	version, _ := strconv.ParseInt(first, 10, 64)
	if want := pageFor(kind, s.domains[number], tenant, fmt.Sprint(s.label), uri, r.Header); err != nil || page != want || version < least && kind != "static" {
		s.t.Errorf("%s%s %v, %s, %v:\n got %.150q\nwant %.150q from version %d", r.Host, uri, r.Header, res.Header.Get("Cache-Status"), err, body, want, least)
	}
	for _, c := range res.Cookies() {
		if c.Name == "for" && c.Value != r.Header.Get("Referer") {
			s.t.Errorf("%s has the cookie of another client", uri)
		}
	}
	if strings.Contains(res.Header.Get("Cache-Status"), "hit") {
		s.hits.Add(1)
	}
}

// TestCacheMixesNothing: with random tenants, credentials, moves, purges and reloads, each client gets the page that
// is made for it. JETWAY_SEED chooses other scenes.
func TestCacheMixesNothing(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	seed, _ := strconv.ParseUint(os.Getenv("JETWAY_SEED"), 10, 64)
	random := rand.New(rand.NewPCG(seed, 0))
	s := &cacheScene{t: t, port: harness.FreePort(t), domains: [3]string{"big", "shared", "shared"}}
	shared, big, admin := s.member("shared"), s.member("big"), harness.FreePort(t)
	s.config = func() string {
		return fmt.Sprintf(`
loadbalancer:
  listeners: [{address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
  trusted_proxies: [127.0.0.1]
  limits: {cache: %dKiB}
membership:
  static: [{domain: shared, host: 127.0.0.1, http: %d}, {domain: big, host: 127.0.0.1, http: %d}]
tenants:
  identify: [{header: X-Customer}, {host: "{tenant}.apps.test"}]
  directory: {file: tenants.csv}
services:
  s:
    hosts: ["*.test"]
    cache: {ttl: 1h, shared_paths: [/static], ignore_headers: [X-Customer]}
    compress: true
    request_headers: {X-Label: "%d"}
    rules: [{path_prefix: /closed, basic_auth: users}]
    domains: {shared: {}, big: {tenant_range: "1"}}
`, s.port, admin, 200<<random.IntN(6), shared, big, s.label)
	}
	const secret = ":{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n"
	s.jetway = harness.Start(t, s.config(), harness.WithFile("tenants.csv", "t0,1\nt1,2\nt2,3\n"), harness.WithFile("users", "ann"+secret+"bob"+secret))
	client := &http.Client{Timeout: harness.ClientTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: 8}}
	defer client.CloseIdleConnections()
	for round := 0; round < harness.Scale(6, 100) && !t.Failed(); round++ {
		var all sync.WaitGroup
		for range 6 {
			own := rand.New(rand.NewPCG(random.Uint64(), 0))
			all.Go(func() {
				for range 100 {
					s.visit(client, own)
				}
			})
		}
		number := random.IntN(3)
		version := s.versions[number].Add(1)
		s.order(fmt.Sprint("cache/purge?tenant=t", number))
		s.purged[number].Store(version)
		all.Wait()
		if number = 1 + random.IntN(2); round%3 == 2 {
			s.label += random.IntN(2)
			if ok, why := s.jetway.ReloadAndWait(t, s.config()); !ok {
				t.Fatal(why)
			}
		} else if s.domains[number] == "shared" {
			s.order(fmt.Sprintf("tenants/t%d/move?to=big", number))
			s.domains[number] = "big"
		} else {
			s.order(fmt.Sprintf("tenants/t%d/move", number))
			s.domains[number] = "shared"
		}
	}
	if t.Logf("%d hits", s.hits.Load()); s.hits.Load() == 0 {
		t.Error("the cache was not used")
	}
}
