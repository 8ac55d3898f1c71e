package operate

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestQuotaAndBill follows a tenant with a quota through the commands.
func TestQuotaAndBill(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	m, port, admin := harness.StartMember(t, "w1", nil), harness.FreePort(t), harness.FreePort(t)
	text := strings.Replace(conf(port, admin, m, "", ""), "tenants:\n", "tenants:\n  plans: {gold: {monthly_quota: {requests: 3}}}\n", 1)
	s := site{harness.Start(t, text, harness.WithFile("tenants.csv", "acme,42,true,gold\n")), port, m}
	month := time.Now().UTC().Month()
	var last *harness.Answer
	for _, tenant := range []string{"invented", "acme", "acme", "acme", "acme", "acme"} {
		last = s.ask(t, "GET /t/"+tenant+"/ HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
	}
	has := func(want string, args ...string) {
		t.Helper()
		harness.EventuallyNil(t, fmt.Sprint(args), func() error { // a request is counted after its response
			if out := run(t, 0, append(args, "--admin", "unix:"+s.Socket())...); !strings.Contains(out, want) && time.Now().UTC().Month() == month {
				return fmt.Errorf("no %q in\n%s", want, out)
			}
			return nil
		})
	}
	if time.Now().UTC().Month() == month && (last.Status != 429 || !strings.Contains(string(last.Body), "over_quota")) {
		t.Errorf("over the quota: %d %s", last.Status, last.Body)
	}
	has("3 of 3 requests this month; USED UP", "tenants", "show", "acme")
	has("1 tenants had requests", "tenants", "top", "--by", "errors")
	has(",5,0,3,0,2,0,2,", "usage", "--tenant", "acme", "-o", "csv")
	has(`did you mean "acme"?`, "usage", "--tenant", "amce")
	has(`"warnings": [`, "usage", "--tenant", "amce", "-o", "json")
	has(`did you mean "acme"?`, "tenants", "refresh", "amce")
	has(`did you mean "acme"?`, "tenants", "show", "amce")
	if out := run(t, 0, "tenants", "refresh", "acme", "--admin", "unix:"+s.Socket()); strings.Contains(out, "warning") {
		t.Errorf("a known tenant has a warning: %s", out)
	}
	if strings.Contains(run(t, 0, "usage", "--admin", "unix:"+s.Socket()), "invented") {
		t.Error("a name that is no tenant has a record")
	}
}

// billed is what clients count, and what a bill says.
type billed struct {
	Requests int64 `json:"requests"`
	Errors   int64 `json:"status_5xx"`
	In       int64 `json:"bytes_in"`
	Out      int64 `json:"bytes_out"`
}

// clientBooks has what the clients of all tenants have counted.
type clientBooks struct {
	mu sync.Mutex
	of map[string]billed
}

func (b *clientBooks) add(tenant string, n billed) {
	b.mu.Lock()
	defer b.mu.Unlock()
	sum := b.of[tenant]
	b.of[tenant] = billed{sum.Requests + n.Requests, sum.Errors + n.Errors, sum.In + n.In, sum.Out + n.Out}
}

type countingConn struct {
	net.Conn
	billed
}

func (c *countingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.Out += int64(n)
	return n, err
}

func (c *countingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.In += int64(n)
	return n, err
}

// visit sends one request on a new connection. After an upgrade, it exchanges messages while talk returns true.
func (b *clientBooks) visit(addr, tenant, request string, talk func() bool) error {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	c := &countingConn{Conn: conn}
	io.WriteString(c, request)
	in := bufio.NewReader(c)
	resp, err := http.ReadResponse(in, nil)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, resp.Body)
	for message := make([]byte, 300); err == nil && resp.StatusCode == 101 && talk(); {
		c.Write(message)
		_, err = io.ReadFull(in, message)
	}
	c.Requests, c.Errors = 1, int64(resp.StatusCode/500)
	b.add(tenant, c.billed)
	return err
}

// billedMember responds as the path says, and breaks some connections, so that requests are repeated.
func billedMember(t *testing.T) (port int) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		size, _ := strconv.Atoi(r.FormValue("size"))
		switch kind := filepath.Base(r.URL.Path); {
		case kind == "tunnel", kind == "flaky" && rand.IntN(10) == 0:
			conn, _, _ := http.NewResponseController(w).Hijack()
			defer conn.Close()
			if kind == "tunnel" {
				io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n")
				io.Copy(conn, conn)
			}
			return
		case kind == "error":
			w.WriteHeader(500)
		case kind == "stream":
			for range 3 {
				io.WriteString(w, "data: x\n\n")
				http.NewResponseController(w).Flush()
				time.Sleep(20 * time.Millisecond)
			}
		default:
			w.Header().Set("Content-Length", strconv.Itoa(size))
		}
		w.Write(make([]byte, size))
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().(*net.TCPAddr).Port
}

func bills(t *testing.T, args ...string) map[string]billed {
	var v struct {
		Usage []struct {
			Tenant string
			billed
		}
	}
	out, _ := exec.Command(harness.Binary(t), append([]string{"usage", "--from", "2020-01", "-o", "json"}, args...)...).Output()
	json.Unmarshal(out, &v) // then the result is empty
	books := clientBooks{of: map[string]billed{}}
	for _, u := range v.Usage {
		books.add(u.Tenant, u.billed)
	}
	return books.of
}

// TestUsageIsExact: two peers and another site serve requests of all kinds, through a reload, two upgrades and a
// failover. The sums equal those of the clients, to the byte.
func TestUsageIsExact(t *testing.T) {
	if !harness.Long() {
		t.Skip("needs JETWAY_LONG=1")
	}
	lbs, state := harness.NewFleet(t, "eu", "eu", "us").Nodes, t.TempDir()
	members := []int{billedMember(t), billedMember(t)}
	config := func(i int, more string) string {
		static := fmt.Sprintf("{id: f, domain: far, host: 127.0.0.1, http: %d}", members[0])
		if i < 2 {
			const form = "{id: w%d, domain: shop, host: 127.0.0.1, http: %d}"
			static = fmt.Sprintf(form+", "+form, 1, members[0], 2, members[1])
		}
		return fmt.Sprintf(`loadbalancer:
  state_dir: %s/%d
  listeners: [{name: http, address: "@HTTP", public_port: 80}]
  usage: {period: 1m}
%s
membership: {static: [%s]}
tenants: {directory: {file: tenants.csv}}
services:
  shop: {hosts: [shop.test], domains: {shop: {}}, rules: [{path_regex: ".*/moved", respond: 410}]}
  far: {hosts: [far.test], domains: {far: {}}}
`, state, i, more, static)
	}
	boot := func(i int) { lbs[i].Start(config(i, ""), harness.WithFile("tenants.csv", "t0,1\nt1,2\nt2,3\n")) }
	for i := range lbs {
		boot(i)
	}
	books := clientBooks{of: map[string]billed{}}
	var clients sync.WaitGroup
	var sent atomic.Int64
	var only0, done atomic.Bool
	var usingSecond sync.RWMutex
	for seed := range uint64(6) {
		clients.Go(func() {
			for r := rand.New(rand.NewPCG(seed, uint64(time.Now().Unix()))); !done.Load(); sent.Add(1) {
				tenant := fmt.Sprint("t", r.IntN(3))
				kind, size := []string{"plain", "plain", "flaky", "error", "stream", "tunnel", "upload", "moved"}[r.IntN(8)], r.IntN(1<<r.IntN(21))
				method, more, messages := "GET", "\r\n", r.IntN(5)
				if seed == 0 { // a long one, across an upgrade
					kind, messages = "tunnel", 400
				}
				switch kind {
				case "tunnel":
					more = "Upgrade: websocket\r\nConnection: Upgrade\r\n\r\n"
				case "upload":
					method, more = "POST", fmt.Sprintf("Content-Length: %d\r\n\r\n%s", size, strings.Repeat("x", size))
				}
				request := fmt.Sprintf("%s /t/%s/%s?size=%d HTTP/1.1\r\nHost: %s.test\r\n%s", method, tenant, kind, size, []string{"shop", "shop", "far"}[r.IntN(3)], more)
				lb, release := 0, func() {}
				if usingSecond.RLock(); seed > 0 && !only0.Load() && r.IntN(2) == 0 {
					lb, release = 1, usingSecond.RUnlock
				} else {
					usingSecond.RUnlock()
				}
				err := books.visit(lbs[lb].HTTP, tenant, request, func() bool {
					messages--
					time.Sleep(20 * time.Millisecond)
					return messages >= 0 && !done.Load()
				})
				if release(); err != nil {
					t.Errorf("%s at %s: %v", kind, lbs[lb].Name, err)
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	goOn := func() {
		from := sent.Load()
		harness.Eventually(t, "more requests", func() bool { return sent.Load() > from+400 })
	}
	goOn()
	if ok, why := lbs[0].ReloadAndWait(t, lbs[0].Config(config(0, "  via: true"))); !ok {
		t.Error(why)
	}
	for range 2 {
		if goOn(); t.Failed() {
			break
		}
		if out, err := lbs[0].Upgrade(t); err != nil {
			t.Error(out)
		}
	}
	goOn()
	usingSecond.Lock()
	only0.Store(true)
	usingSecond.Unlock()
	lbs[1].Stop()
	goOn()
	if out := run(t, 1, "usage", "--admin", "unix:"+lbs[0].Socket()); !strings.Contains(out, "INCOMPLETE: lb2") {
		t.Errorf("without a peer: %s", out)
	}
	boot(1)
	only0.Store(false)
	goOn()
	harness.Eventually(t, "a retry since the last upgrade", func() bool {
		_, near := lbs[0].Get("/api/v1/domains")
		return strings.Count(near, `"retries": 0`) < strings.Count(near, `"retries"`)
	})
	done.Store(true)
	clients.Wait()
	for _, lb := range lbs[:2] {
		harness.EventuallyNil(t, "the sums", func() error {
			if got := bills(t, "--admin", "unix:"+lb.Socket()); fmt.Sprint(got) != fmt.Sprint(books.of) {
				return fmt.Errorf("\nbills   %v\nclients %v", got, books.of)
			}
			return nil
		})
	}
	if other := bills(t, "--admin", "unix:"+lbs[2].Socket()); len(other) > 0 {
		t.Errorf("the other site bills %v", other)
	}
	if _, far := lbs[2].Get("/api/v1/domains"); !strings.Contains(far, `"2xx": `) {
		t.Errorf("no request at the other site:\n%s", far)
	}
	t.Logf("%v", books.of)
}

// TestUsageAfterKill: kill -9 loses less than 10 s, also of a WebSocket that is still open.
func TestUsageAfterKill(t *testing.T) {
	if !harness.Long() {
		t.Skip("needs JETWAY_LONG=1")
	}
	t.Parallel()
	port := harness.FreePort(t)
	j := harness.Start(t, conf(port, harness.FreePort(t), &harness.TestMember{Port: billedMember(t)}, "", ""), harness.WithFile("tenants.csv", "acme,42\n"))
	books, messages := clientBooks{of: map[string]billed{}}, 3
	request := "GET /t/acme/tunnel HTTP/1.1\r\nHost: " + host + "\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n"
	books.visit(harness.Loopback(port), "acme", request, func() bool {
		if messages--; messages < 0 {
			time.Sleep(9 * time.Second)
			j.Kill()
		}
		return messages >= 0
	})
	if got := bills(t, "--folder", filepath.Join(j.Dir, "state/lb1/usage")); got["acme"] != books.of["acme"] || got["acme"].In < 900 {
		t.Errorf("bills %v, clients %v", got, books.of)
	}
}

// TestUsageOnFullDisk: requests go on, there is an alert, and nothing is lost.
func TestUsageOnFullDisk(t *testing.T) {
	if !harness.Long() {
		t.Skip("needs JETWAY_LONG=1")
	}
	t.Parallel()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=256k"); err != nil {
		t.Skip("cannot mount a small disk:", err)
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	s := start(t, "", "  state_dir: "+dir+"/state")
	os.WriteFile(dir+"/filler", make([]byte, 1<<20), 0o600) // fails when the disk is full
	requests := int64(0)
	await := func(failing string) {
		harness.Eventually(t, "jetway_usage_write_failing "+failing, func() bool {
			if requests++; s.ask(t, "GET /t/acme/ HTTP/1.1\r\nHost: "+host+"\r\n\r\n").Status != 200 {
				t.Error("a request failed")
			}
			return s.Metric("jetway_usage_write_failing") == failing
		})
	}
	await("1")
	if out := run(t, 0, "status", "--admin", "unix:"+s.Socket()); !strings.Contains(out, "no space left") {
		t.Errorf("status says\n%s", out)
	}
	os.Remove(dir + "/filler")
	await("0")
	s.Stop()
	if got := bills(t, "--folder", dir+"/state/usage"); got["acme"].Requests != requests {
		t.Errorf("%v, expected %d requests", got, requests)
	}
}

// TestTenantPanel: the headline names the tenant whose requests fail, the search finds it, and its sheet is readable.
func TestTenantPanel(t *testing.T) {
	harness.Thorough(t)
	port := harness.FreePort(t)
	j := harness.Start(t, conf(port, harness.FreePort(t), &harness.TestMember{Port: billedMember(t)}, "", ""), harness.WithFile("tenants.csv", "acme.com,1\njet.com,2\n"))
	harness.StartLoad(t, "", harness.Loopback(port), "GET /t/acme.com/error HTTP/1.1\r\nHost: "+host+"\r\n\r\n", 1, 200*time.Millisecond)
	harness.StartLoad(t, "", harness.Loopback(port), "GET /t/jet.com/ HTTP/1.1\r\nHost: "+host+"\r\n\r\n", 1, 20*time.Millisecond)
	s := &scene{browser: startBrowser(t)}
	s.size(1440, 900)
	link := run(t, 0, "dashboard", "--admin", "unix:"+j.Socket())
	s.open(strings.Fields(link[strings.Index(link, "http://"):])[0])
	s.shows("h1", `acme.com gets errors`)
	if _, out := (site{Jetway: j}).callTCP(t, "GET", "/api/v1/overview", ""); !strings.Contains(out, "a tenant gets errors") || strings.Contains(out, "acme") {
		t.Errorf("who is no operator sees\n%s", out)
	}
	s.click("Tenants")
	s.shows("main", `(?s)^Tenants.*jet\.com`)
	s.eval(`document.forms.filters.elements.search.focus()`)
	s.call("Input.insertText", map[string]any{"text": "ACM"}, nil)
	s.shows("main", `(?s)1 of 2.*acme.com.*Errors of members.*[\d,]+\s+100 %`)
	s.eval(`document.querySelector('main a[href*="acme.com"]').click()`) // the heading names it too, and leads to the overview
	s.shows("main", `(?s)cannot work\. Errors of members.*status 5xx\s+100 %.*5xx`)
	s.looksRight("errors")
	s.clean()
}
