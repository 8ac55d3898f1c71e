package sessions

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// counter is an application that counts the requests of each session in memory.
type counter struct {
	name string
	mu   sync.Mutex
	n    map[string]int // by session
}

func (c *counter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id, err := r.Cookie("JSESSIONID")
	if err != nil || c.n[id.Value] == 0 {
		id = &http.Cookie{Name: "JSESSIONID", Value: fmt.Sprintf("%s%d", c.name, len(c.n)), Path: "/"}
		http.SetCookie(w, id)
	}
	c.n[id.Value]++
	fmt.Fprint(w, c.n[id.Value])
}

// wso2 takes the place of the WSO2 Elastic Load Balancer: it learns sessions, and removes
// the cookies of those that it does not know.
type wso2 struct {
	members  []*url.URL
	requests atomic.Int64
	mu       sync.Mutex
	sessions map[string]*url.URL // by cookie
}

func (b *wso2) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	member := b.members[b.requests.Add(1)%int64(len(b.members))]
	b.mu.Lock()
	id, err := r.Cookie("JSESSIONID")
	if err == nil && b.sessions[id.Value] != nil {
		member = b.sessions[id.Value]
	} else {
		r.Header.Del("Cookie")
	}
	b.mu.Unlock()
	proxy := httputil.ReverseProxy{Rewrite: func(p *httputil.ProxyRequest) {
		p.SetURL(member)
		p.Out.Host = p.In.Host
	}, ModifyResponse: func(res *http.Response) error {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, c := range res.Cookies() {
			b.sessions[c.Value] = member
		}
		return nil
	}}
	proxy.ServeHTTP(w, r)
}

// knows reports whether the session of a visitor began here.
func (b *wso2) knows(v *visitor) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sessions[v.cookies["JSESSIONID"]] != nil
}

// visitor is a browser with a session. Unlike http.Client, it never repeats a request.
type visitor struct {
	cookies  map[string]string
	requests int
	addr     string
	conn     net.Conn  // nil: none yet
	used     time.Time // when the last response arrived
	reader   *bufio.Reader
}

// visit sends a request to addr. It returns an error if the application does not know the
// session any more.
func (v *visitor) visit(addr string) error {
	r, err := http.NewRequest("POST", "http://shop.test/t/acme.com/", nil)
	if err != nil {
		return err
	}
	for name, value := range v.cookies {
		r.AddCookie(&http.Cookie{Name: name, Value: value})
	}
	if v.conn == nil || v.addr != addr || time.Since(v.used) > 20*time.Second { // Jetway closes an idle connection after a minute
		v.close()
		if v.conn, err = net.Dial("tcp", addr); err != nil {
			return err
		}
		v.addr, v.reader = addr, bufio.NewReader(v.conn)
	}
	v.conn.SetDeadline(time.Now().Add(harness.ClientTimeout))
	if err := r.Write(v.conn); err != nil {
		return err
	}
	res, err := http.ReadResponse(v.reader, r)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	for _, c := range res.Cookies() {
		v.cookies[c.Name] = c.Value
	}
	body, err := io.ReadAll(res.Body)
	if v.requests++; err != nil || res.StatusCode != http.StatusOK || string(body) != fmt.Sprint(v.requests) {
		return fmt.Errorf("request %d gets %s, and the session has %s requests (%v)", v.requests, res.Status, body, err)
	}
	if v.used = time.Now(); res.Close {
		v.close()
	}
	return nil
}

func (v *visitor) close() {
	if v.conn != nil {
		v.conn.Close()
		v.conn = nil
	}
}

const wso2Conf = `loadbalancer {
    session_timeout  90000;
}
services {
    shop {
        hosts  shop.test;
        domains {
            acme.shop.domain {
                tenant_range  *;
            }
        }
    }
}
`

const wso2Axis2 = `<axisconfig>
  <transportReceiver name="http"><parameter name="port">%s</parameter></transportReceiver>
  <clustering>
    <parameter name="domain">acme.shop.domain</parameter>
    <parameter name="properties"><property name="remoteHost" value="127.0.0.1"/></parameter>
  </clustering>
</axisconfig>
`

// TestFromWSO2 replaces a WSO2 Elastic Load Balancer as docs/wso2.md says. No request fails,
// and no session is lost.
func TestFromWSO2(t *testing.T) {
	harness.Thorough(t)
	old := &wso2{sessions: map[string]*url.URL{}}
	files := map[string]string{"elb/loadbalancer.conf": wso2Conf}
	args := []string{"convert", "elb/loadbalancer.conf"}
	for _, name := range []string{"a", "b"} {
		s := httptest.NewServer(&counter{name: name, n: map[string]int{}})
		t.Cleanup(s.Close)
		u, err := url.Parse(s.URL)
		if err != nil {
			t.Fatal(err)
		}
		old.members = append(old.members, u)
		files[name+"/axis2.xml"] = fmt.Sprintf(wso2Axis2, u.Port())
		args = append(args, name)
	}
	balancer := httptest.NewServer(old)
	t.Cleanup(balancer.Close)
	oldAddr := balancer.Listener.Addr().String()
	_, oldPort, _ := strings.Cut(oldAddr, ":")
	files["elb/axis2.xml"] = fmt.Sprintf(wso2Axis2, oldPort)

	port, admin := harness.FreePort(t), harness.FreePort(t)
	addr, dir := harness.Loopback(port), t.TempDir()
	for name, text := range files {
		(&harness.Jetway{Dir: dir}).WriteFile(t, name, text)
	}
	convert := func(more ...string) string {
		t.Helper()
		c := exec.Command(harness.Binary(t), append(args, more...)...)
		c.Dir = dir
		text, err := c.Output()
		if err != nil {
			t.Fatalf("%v: %v", c, err)
		}
		conf := strings.Replace(string(text), `":`+oldPort+`"`, fmt.Sprintf("%q", addr), 1)
		return strings.Replace(conf, "loadbalancer:\n", fmt.Sprintf("loadbalancer:\n  admin: {address: %q}\n", harness.Loopback(admin)), 1)
	}

	newVisitors := func(n int) (list []*visitor) {
		for range n {
			v := &visitor{cookies: map[string]string{}}
			t.Cleanup(v.close)
			list = append(list, v)
		}
		return list
	}
	visit := func(addr string, visitors []*visitor) {
		t.Helper()
		for range 3 {
			for _, v := range visitors {
				if err := v.visit(addr); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	seen := int64(0)
	throughOld := func(want int64) { // since the last call
		t.Helper()
		n := old.requests.Load()
		if n-seen != want {
			t.Fatalf("%d requests went through the old load balancer, want %d", n-seen, want)
		}
		seen = n
	}
	early, late := newVisitors(10), newVisitors(10)
	visit(oldAddr, early)

	// The file with the tenants stays, because cookies are for one tenant.
	conf := strings.Replace(convert("--through", "127.0.0.1"), "#tenants:", "tenants:", 1)
	j := harness.Start(t, conf, harness.WithFile("tenants.csv", "acme.com,1\n"))
	run := func(args ...string) {
		t.Helper()
		c := exec.Command(harness.Binary(t), append(args, "-c", filepath.Join(j.Dir, "loadbalancer.conf"))...)
		c.Env = append(c.Environ(), "RUNTIME_DIRECTORY="+j.RuntimeDir)
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", c, err, out)
		}
	}
	visit(addr, early)
	throughOld(60)

	// One tenant changes over, and back, while its users send requests.
	stop, users, requests := make(chan struct{}), sync.WaitGroup{}, atomic.Int64{}
	for _, v := range early[:4] {
		users.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				fresh := &visitor{cookies: map[string]string{}}
				for _, v := range []*visitor{v, fresh, fresh, v, fresh} {
					if err := v.visit(addr); err != nil {
						t.Error(err)
						return
					}
					requests.Add(1)
				}
				fresh.close()
			}
		})
	}
	endLoad := sync.OnceFunc(func() { close(stop); users.Wait() })
	defer endLoad()
	rounds := 1
	if harness.Long() {
		rounds = 10
	}
	var moved []*visitor // all whose sessions began outside of the old load balancer
	for range rounds {
		direct, back := newVisitors(5), newVisitors(5)
		moved = append(moved, direct...)
		run("move", "acme.com", "--to", "acme.shop.domain.direct")
		visit(addr, moved)
		run("move", "acme.com", "--undo")
		visit(addr, back)
		visit(addr, moved)
		for i := range direct {
			if old.knows(direct[i]) || !old.knows(back[i]) {
				t.Error("the old load balancer has a session of the moved tenant, or none after the undo")
			}
		}
	}
	endLoad()
	t.Logf("%d requests while the tenant moved %d times", requests.Load(), 2*rounds)
	seen = old.requests.Load()

	run("drain", "acme.shop.domain/old")
	visit(addr, late)
	throughOld(0)
	visit(addr, early)
	visit(addr, late)
	throughOld(30)

	j.Reload(t, convert()+"tenants: {directory: {file: tenants.csv}}\n") // when the old sessions have ended
	harness.Eventually(t, "the old load balancer is not a member any more", func() bool {
		_, body := j.Get("/api/v1/members")
		return !strings.Contains(body, `"old"`)
	})
	visit(addr, late)
	throughOld(0)
}

const secureConnector = `<Connector address="127.0.0.1" port="%d" protocol="HTTP/1.1" SSLEnabled="true" scheme="https" secure="true" %s>
      <SSLHostConfig><Certificate certificateKeystoreFile="%s" certificateKeystorePassword="wso2carbon"/></SSLHostConfig>
    </Connector>
    `

// TestAPIManager uses the example for WSO2 API Manager in docs/wso2.md. Tomcat, with a
// self-signed certificate and one port for each purpose, takes the place of the product.
func TestAPIManager(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	page, err := os.ReadFile("../../docs/wso2.md")
	if err != nil {
		t.Fatal(err)
	}
	conf := string(regexp.MustCompile("(?s)```yaml\n(loadbalancer:.*?)```").FindSubmatch(page)[1])
	dir := t.TempDir()
	run := func(name string, args ...string) {
		t.Helper()
		c := exec.Command(harness.RequireTool(t, name), args...)
		c.Dir = dir
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", c, err, out)
		}
	}
	run("keytool", "-genkeypair", "-alias", "wso2carbon", "-keyalg", "RSA", "-dname", "CN=localhost", "-keystore", "site.p12", "-storetype", "PKCS12", "-storepass", "wso2carbon")
	run("openssl", "pkcs12", "-in", "site.p12", "-nokeys", "-out", "site.crt", "-passin", "pass:wso2carbon")
	run("openssl", "pkcs12", "-in", "site.p12", "-nocerts", "-nodes", "-out", "site.key", "-passin", "pass:wso2carbon")

	var nodes []*tomcat
	for i, host := range []string{"10.0.0.21", "10.0.0.22"} {
		c := newTomcat(t, fmt.Sprintf("n%d", i+1))
		portals, gateway, keystore := harness.FreePort(t), harness.FreePort(t), filepath.Join(dir, "site.p12")
		xml := strings.Replace(serverXML, "<Engine", fmt.Sprintf(secureConnector, portals, `proxyPort="443"`, keystore)+fmt.Sprintf(secureConnector, gateway, "", keystore)+"<Engine", 1)
		if err := os.WriteFile(filepath.Join(c.base, "conf/server.xml"), []byte(xml), 0o600); err != nil {
			t.Fatal(err)
		}
		conf = strings.Replace(conf, host+", https: 9443", fmt.Sprintf("127.0.0.1, https: %d", portals), 1)
		conf = strings.Replace(conf, host+", http: 8280, https: 8243", fmt.Sprintf("127.0.0.1, http: %d, https: %d", c.port, gateway), 1)
		c.start(t)
		nodes = append(nodes, c)
	}
	for _, c := range nodes {
		c.await(t)
	}
	plain, secure := harness.Loopback(harness.FreePort(t)), harness.Loopback(harness.FreePort(t))
	conf = strings.Replace(strings.Replace(conf, `":80"`, `"`+plain+`"`, 1), `":443"`, `"`+secure+`"`, 1)
	conf = strings.Replace(conf, "loadbalancer:\n", fmt.Sprintf("loadbalancer:\n  admin: {address: %q}\n", harness.Loopback(harness.FreePort(t))), 1)
	conf = strings.Replace(conf, "timeouts: {", "timeouts: {connect: 20s, ", 1) // on a busy machine, Java's first handshake takes seconds
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	harness.Start(t, conf, harness.WithFile("site.crt", read("site.crt")), harness.WithFile("site.key", read("site.key")))

	client := &http.Client{Timeout: harness.ClientTimeout, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	t.Cleanup(client.CloseIdleConnections)
	get := func(url, host string, cookies []*http.Cookie) (*http.Response, string) {
		t.Helper()
		r, err := http.NewRequest("GET", url, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = host
		for _, c := range cookies {
			r.AddCookie(c)
		}
		res, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		return res, string(body)
	}

	res, first := get("https://"+secure+"/count.jsp", "api.example.com", nil)
	cookies := res.Cookies()
	for n := 2; n < 12; n++ {
		if _, body := get("https://"+secure+"/count.jsp", "api.example.com", cookies); body != fmt.Sprintf("%s %d", strings.Fields(first)[0], n) {
			t.Fatalf("request %d of a session that began with %q gets %q", n, first, body)
		}
	}
	if res, _ := get("http://"+plain+"/count.jsp", "api.example.com", nil); res.StatusCode != http.StatusPermanentRedirect {
		t.Errorf("the portals without HTTPS give %s", res.Status)
	}
	for _, url := range []string{"http://" + plain, "https://" + secure} {
		served := map[string]bool{}
		harness.Eventually(t, "both gateways serve "+url, func() bool {
			res, body := get(url+"/count.jsp", "gw.example.com", nil)
			if res.StatusCode != http.StatusOK || len(res.Cookies()) != 1 {
				t.Fatalf("the gateway gives %s with cookies %v", res.Status, res.Cookies())
			}
			served[strings.Fields(body)[0]] = true
			return len(served) == 2
		})
	}
}
