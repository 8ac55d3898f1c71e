package tenants

import (
	"bytes"
	"cmp"
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// cells is an installation with the domains a and b, each of which has its own data: a file, or a database.
type cells struct {
	t    *testing.T
	dir  string
	lbs  []*harness.Node
	conf []string
	dbs  map[string]*sql.DB // nil: files
	copy []string           // the command of a cutover

	mu       sync.Mutex // guards all below
	inFlight map[string]int
	blocked  chan struct{} // requests for /block wait for it
}

// cellOptions describes the load balancers of cells.
type cellOptions struct {
	sites     []string // of each load balancer; those of the same site are peers
	tenants   string   // more keys of the section
	directory string   // empty: a file
	programs  []string // empty: this build
	drain     string   // timeouts.drain
}

func startCells(t *testing.T, o cellOptions) *cells {
	c := &cells{t: t, dir: t.TempDir(), inFlight: map[string]int{}, blocked: make(chan struct{})}
	c.copy = []string{"sh", "-c", `cp "$0/$JETWAY_FROM" "$0/$JETWAY_TO"`, c.dir}
	ports := map[string]string{}
	for _, domain := range []string{"a", "b"} {
		os.WriteFile(filepath.Join(c.dir, domain), nil, 0o600)
		s := httptest.NewServer(c.member(domain))
		t.Cleanup(s.Close)
		ports[domain] = s.URL[strings.LastIndex(s.URL, ":")+1:]
	}
	fleet := harness.NewFleet(t, o.sites...)
	c.lbs = fleet.Nodes
	if o.directory == "" {
		o.directory = "{file: tenants.csv}"
	}
	for i, site := range o.sites {
		n := c.lbs[i]
		n.Name, n.StandbyKeys = fmt.Sprint("lb", i), "handover_drain: 0s"
		text := fmt.Sprintf(`loadbalancer:
  listeners: [{name: http, address: "@HTTP", public_port: 80}]
  timeouts: {drain: %s}
`, cmp.Or(o.drain, "4s"))
		if site != "empty" { // which passes all requests on
			text += fmt.Sprintf("membership:\n  static:\n    - {id: a, domain: a, zone: z1, host: 127.0.0.1, http: %s}\n    - {id: b, domain: b, zone: z2, host: 127.0.0.1, http: %s}\n", ports["a"], ports["b"])
		} else {
			text += "membership: {static: [{id: a, domain: a, host: 127.0.0.1, http: " + strconv.Itoa(harness.FreePort(t)) + "}]}\n"
		}
		text += "tenants:\n  directory: " + o.directory + "\n" + o.tenants +
			"services:\n  app:\n    hosts: [app.test]\n    request_headers: {X-Site: \"at-" + site + "\"}\n    domains: {a: {}, b: {tenant_range: none}}\n"
		opts := []harness.Option{harness.WithFile("tenants.csv", "name,id,plan\nacme,1,\nzed,2,gold\n")}
		if i < len(o.programs) && o.programs[i] != "" {
			opts = append(opts, harness.WithProgram(o.programs[i]))
			text = strings.Replace(text, "    request_headers", "    #", 1)
		}
		c.conf = append(c.conf, n.Start(text, opts...).Config(text))
	}
	t.Cleanup(c.unblock)
	fleet.AwaitPeers()
	for i := range c.lbs {
		harness.Eventually(t, "a member is reached", func() bool { return c.send(i, "GET", "/t/zed/").status == 200 })
	}
	return c
}

func (c *cells) unblock() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.blocked)
	c.blocked = make(chan struct{})
}

func (c *cells) count(domain string, change int) (blocked chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inFlight[domain] += change; c.inFlight["a"] > 0 && c.inFlight["b"] > 0 {
		c.t.Errorf("two domains at once: %v", c.inFlight)
	}
	return c.blocked
}

func (c *cells) busy() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inFlight["a"] + c.inFlight["b"]
}

// member is the application. It inserts the body of a POST as a row.
func (c *cells) member(domain string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var blocked chan struct{}
		if r.Header.Get("X-Tenant-Name") == "acme" {
			blocked = c.count(domain, 1)
			defer c.count(domain, -1)
		}
		body, err := io.ReadAll(r.Body)
		w.Header().Set("X-Site", r.Header.Get("X-Site"))
		switch filepath.Base(r.URL.Path) {
		case "block":
			<-blocked
		case "events":
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		case "socket":
			conn, _, _ := w.(http.Hijacker).Hijack()
			defer conn.Close()
			io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			io.Copy(conn, conn)
			return
		case "rows":
			if err == nil {
				err = c.insert(domain, string(body))
			}
		}
		if err != nil {
			http.Error(w, err.Error(), 500)
		}
		io.WriteString(w, domain)
	})
}

func (c *cells) insert(domain, row string) error {
	if c.dbs != nil {
		_, err := c.dbs[domain].Exec("INSERT INTO rows VALUES ($1)", row)
		return err
	}
	time.Sleep(time.Millisecond) // so that requests are in flight when a pause begins
	f, err := os.OpenFile(filepath.Join(c.dir, domain), os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		defer f.Close()
		_, err = f.WriteString(row + "\n")
	}
	return err
}

func (c *cells) rows(domain string) []string {
	text, err := os.ReadFile(filepath.Join(c.dir, domain))
	if c.dbs != nil {
		err = c.dbs[domain].QueryRow("SELECT string_agg(n::text, ' ') FROM rows").Scan(&text)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return strings.Fields(string(text))
}

type reply struct {
	status int // 0: no response
	body   string
	header http.Header
}

func sendTo(client *http.Client, addr, method, path, body string, header ...string) reply {
	req, _ := http.NewRequest(method, "http://"+addr+path, strings.NewReader(body))
	req.Host = "app.test"
	for h := range slices.Chunk(header, 2) {
		req.Header.Set(h[0], h[1])
	}
	res, err := client.Do(req)
	if err != nil {
		return reply{body: err.Error()}
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return reply{body: err.Error()}
	}
	return reply{res.StatusCode, string(text), res.Header}
}

func (c *cells) send(lb int, method, path string, header ...string) reply {
	return sendTo(&http.Client{Timeout: harness.ClientTimeout, Transport: &http.Transport{DisableKeepAlives: true}},
		c.lbs[lb].HTTP, method, path, "", header...)
}

// later sends a request in the background.
func (c *cells) later(lb int, method, path string) <-chan reply {
	done := make(chan reply, 1)
	go func() { done <- c.send(lb, method, path) }()
	return done
}

func (c *cells) expect(got reply, status int, has string) {
	c.t.Helper()
	if got.status != status || !strings.Contains(got.body, has) {
		c.t.Errorf("%d %q, want %d with %q", got.status, got.body, status, has)
	}
}

// command returns a command of jetway for a load balancer.
func (c *cells) command(lb int, args ...string) (*exec.Cmd, *bytes.Buffer) {
	at := slices.Index(append(slices.Clone(args), "--"), "--")
	socket := filepath.Join(c.lbs[lb].RuntimeDir, fmt.Sprintf("jetway-lb%d.sock", lb))
	cmd := exec.Command(harness.Binary(c.t), slices.Insert(slices.Clone(args), at, "--admin", "unix:"+socket)...)
	out := new(bytes.Buffer)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, out, time.Second
	return cmd, out
}

// run runs a command, which must have this exit code and print this text.
func (c *cells) run(lb, code int, has string, args ...string) string {
	c.t.Helper()
	cmd, out := c.command(lb, args...)
	if cmd.Run(); cmd.ProcessState.ExitCode() != code || !strings.Contains(out.String(), has) {
		c.t.Fatalf("jetway %s: exit code %d, want %d with %q:\n%s", strings.Join(args, " "), cmd.ProcessState.ExitCode(), code, has, out)
	}
	return harness.WithoutProgress(out.String())
}

func cutoverArgs(to string, command ...string) []string {
	return append([]string{"move", "acme", "--to", to, "--cutover", "--"}, command...)
}

func (c *cells) awaitOrders(lb int, has string) {
	c.t.Helper()
	harness.Eventually(c.t, "the orders have "+has, func() bool {
		_, text := c.lbs[lb].Get("/api/v1/orders")
		return strings.Contains(text, has)
	})
}

// writers are clients that insert numbered rows without a pause, and repeat nothing.
type writers struct {
	c    *cells
	stop atomic.Bool
	next atomic.Int64
	all  sync.WaitGroup

	mu        sync.Mutex // guards all below
	confirmed []string
	failed    []reply
	longest   time.Duration
}

func (c *cells) startWriters(n int) *writers {
	w := &writers{c: c}
	for i := range n {
		w.all.Go(func() {
			client := &http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{}}
			defer client.CloseIdleConnections()
			for !w.stop.Load() {
				row, began := fmt.Sprint(w.next.Add(1)), time.Now()
				got := sendTo(client, c.lbs[i%len(c.lbs)].HTTP, "POST", "/t/acme/rows", row)
				w.mu.Lock()
				if w.longest = max(w.longest, time.Since(began)); got.status == 200 {
					w.confirmed = append(w.confirmed, row)
				} else {
					w.failed = append(w.failed, got)
				}
				w.mu.Unlock()
				if got.status != 200 {
					time.Sleep(20 * time.Millisecond)
				}
			}
		})
	}
	c.t.Cleanup(func() { w.stop.Store(true) })
	return w
}

// await waits for some more rows, and returns the longest time of a request since the last call.
func (w *writers) await() (longest time.Duration) {
	from := w.next.Load()
	harness.Eventually(w.c.t, "more rows are written", func() bool { return w.next.Load() > from+40 })
	w.mu.Lock()
	defer w.mu.Unlock()
	longest, w.longest = w.longest, 0
	return longest
}

// check stops the clients. The domain must have each confirmed row exactly once.
func (w *writers) check(domain string) {
	w.stop.Store(true)
	w.all.Wait()
	times := map[string]int{}
	for _, row := range w.c.rows(domain) {
		times[row]++
	}
	if wrong := slices.DeleteFunc(slices.Clone(w.confirmed), func(row string) bool { return times[row] == 1 }); len(wrong) > 0 {
		w.c.t.Errorf("%d of %d confirmed rows are not exactly once in %s, such as %s", len(wrong), len(w.confirmed), domain, wrong[0])
	}
	w.c.t.Logf("%d rows confirmed, %d requests failed", len(w.confirmed), len(w.failed))
}
