package certificates

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestGuide follows docs/guide.md from its first example to its last one, and checks what each step says.
func TestGuide(t *testing.T) {
	harness.RequireTool(t, "curl")
	in := enterInternet(t)
	if in == nil {
		return
	}
	r := newReader(in)
	for address, name := range map[string]string{"10.0.0.21:8080": "old", "10.0.0.22:8080": "old", "10.0.0.21:8081": "new", "10.0.0.22:8081": "new", "10.0.0.31:8080": "private"} {
		in.serve(address, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path == "/slow" {
				time.Sleep(time.Second / 2)
			}
			fmt.Fprintf(w, "%s tenant=%s id=%s at %s", name, req.Header.Get("X-Tenant-Name"), req.Header.Get("X-Tenant-Id"), address)
		})
	}
	for _, step := range []func(){r.install, r.https, r.signUp, r.ownHost, r.plan, r.slow, r.bill, r.privateServers, r.release, r.secondBalancer, r.backup, r.deletion} {
		step()
	}
	if whole := r.take("The whole file", "yaml"); whole != r.file() || strings.Count(whole, "\n") > 40 {
		t.Errorf("the whole file should have at most 40 lines, and the steps lead to:\n%s", r.file())
	}
	r.api()
	if len(r.examples) > 0 {
		t.Errorf("the test has not run %q", r.examples)
	}
	r.first.run("jetway check --warnings-fatal")
	r.second.stop()
	r.first.stop()
}

func (r *reader) install() {
	r.take("Install", "sh") // test/operate builds and installs the packages
	r.edit("Install")
	first := r.run("Install", "is valid", "old tenant= ")
	harness.Eventually(r.t, "the other member serves too", func() bool {
		return !strings.HasSuffix(first, r.first.run("curl -H 'Host: www.app.example.com' http://10.0.0.4:8280/", "^old"))
	})
}

func (r *reader) https() {
	r.edit("HTTPS")
	r.run("HTTPS", `\*\.app\.example\.com`, `jetway\.example\.com`)
	r.await(firstAddress, "https://www.app.example.com/", "^200 old")
	r.await(firstAddress, "https://jetway.example.com/api/v1/tenants", "^401")
	r.want(firstAddress, "http://www.app.example.com/", "^308")
}

func (r *reader) signUp() {
	r.edit("Sign-up")
	commands := r.take("Sign-up", "sh")
	r.first.run(commands, `"name": ?"acme"`)
	r.want(firstAddress, "https://acme.app.example.com/", `^200 old tenant=acme id=\d`)
	r.want(firstAddress, "https://www.app.example.com/", "^403")
	r.first.run(strings.Replace(commands[strings.Index(commands, "curl"):], "curl", "curl --fail", 1), `"name": ?"acme"`) // the repeat
}

func (r *reader) ownHost() {
	r.run("An own host", `shop\.acme\.test.*CNAME.*acme\.app\.example\.com`)
	harness.Eventually(r.t, "the mistake is named", func() bool { return strings.Contains(r.first.run("jetway tenants show acme"), "has no DNS record yet") })
	r.set("shop.acme.test", "CNAME acme.app.example.com.")
	r.run("An own host")
	r.await(firstAddress, "https://shop.acme.test/", "^200 old tenant=acme")
}

func (r *reader) plan() {
	r.edit("A plan")
	r.run("A plan")
	r.first.run("jetway tenants show acme", `(?i)plan\W+pro`)
	r.want(firstAddress, "https://bolt.app.example.com/", "^200 old tenant=bolt")
	r.first.run("jetway tenants show bolt", `100,?000`)
	harness.Eventually(r.t, "bolt is limited", func() bool {
		return strings.Contains(r.first.run("curl -w 'status %{http_code}' 'https://bolt.app.example.com/[1-400]'"), "status 429")
	})
}

// smallTenants is how many further tenants sign up, so that the first step of the release has some.
const smallTenants = 40

func (r *reader) slow() {
	list := "name,plan\n"
	for i := range smallTenants {
		list += fmt.Sprintf("t%d,pro\n", i)
	}
	r.write(r.first.root+"/root/more.csv", list)
	r.first.run("jetway tenants import /root/more.csv")
	// The release compares with these times, so a busy machine cannot make the new version look slow.
	var users sync.WaitGroup
	for i := range 2 * smallTenants {
		users.Go(func() { r.get(firstAddress, fmt.Sprintf("https://t%d.app.example.com/slow", i/2)) })
	}
	r.want(firstAddress, "https://acme.app.example.com/slow", "^200")
	users.Wait()
	r.run("It is slow", "MEDIAN", "P99", "QUEUE/REQUEST", "REFUSED", "COSTLIEST PATHS\n.*GET /slow", `(?m)^t\d+ `)
	r.edit("It is slow")
	r.run("It is slow")
	r.first.run("jetway check --print", "member_capacity: 50")
}

func (r *reader) bill() {
	r.run("The bill", `(?m)^acme,`, `(?m)^bolt,`, "requests", "bytes_out", "member_seconds")
	r.run("The bill")
	r.want(firstAddress, "https://bolt.app.example.com/", "^403")
	r.run("The bill")
	r.await(firstAddress, "https://bolt.app.example.com/", "^200 old") // its rate can still be used up
}

func (r *reader) privateServers() {
	r.edit("Private servers")
	r.run("Private servers")
	r.want(firstAddress, "https://acme.app.example.com/", "^200 private")
	r.want(firstAddress, "https://shop.acme.test/", "^200 private")
	r.await(firstAddress, "https://bolt.app.example.com/", "^200 old")
}

func (r *reader) release() {
	withNext := r.edit("A release")
	commands := r.take("A release", "sh")
	ctx, stop := context.WithCancel(r.t.Context())
	var users sync.WaitGroup
	defer users.Wait()
	defer stop()
	users.Go(func() { r.useNewVersion(ctx) })
	r.first.run(commands, "finished")
	stop()
	r.await(firstAddress, "https://bolt.app.example.com/", "^200 new")
	r.want(firstAddress, "https://acme.app.example.com/", "^200 private")

	usual := r.edit("A release")
	r.run("A release")
	r.want(firstAddress, "https://t0.app.example.com/", "^200 new")
	harness.Eventually(r.t, "the release is over", func() bool { return !strings.Contains(r.first.run("jetway orders"), "release") })

	// The next release can use the name again: its domain begins without tenants.
	r.save(strings.NewReplacer(":8080", ":8081", ":8081", ":8080").Replace(withNext))
	r.first.run("systemctl reload jetway")
	r.want(firstAddress, "https://t0.app.example.com/", "^200 new")
	r.save(usual)
}

// useNewVersion sends requests for a tenant that the release has taken. By chance, its first step can have none, and the guide says what to do then.
func (r *reader) useNewVersion(ctx context.Context) {
	url := ""
	for url == "" && ctx.Err() == nil {
		_, before := r.first.try("jetway release status")
		if url = r.takenTenant(); url == "" && strings.Contains(before, "at 10%") {
			r.first.try("jetway release advance app")
		}
	}
	for ctx.Err() == nil {
		r.get(firstAddress, url)
		time.Sleep(2 * time.Millisecond) // the pace of the load
	}
}

// takenTenant returns the URL of a small tenant that has the new version; empty: none has.
func (r *reader) takenTenant() string {
	for i := range smallTenants {
		url := fmt.Sprintf("https://t%d.app.example.com/", i)
		if _, out := r.first.try("jetway explain GET " + url); strings.Contains(out, ":8081") {
			return url
		}
	}
	return ""
}

func (r *reader) secondBalancer() {
	r.edit("A second load balancer")
	r.run("A second load balancer")
	r.awaitPeers()
	r.first.run("jetway peers", "lb2")
	r.await(secondAddress, "https://shop.acme.test/", "^200 private tenant=acme")
	r.await(secondAddress, "https://t0.app.example.com/", "^200 new")
	r.second.run("jetway tenants add late")
	r.want(firstAddress, "https://late.app.example.com/", "^200 new tenant=late")
}

func (r *reader) backup() {
	stop, rest, _ := strings.Cut(r.take("Backup", "sh"), "\n")
	r.first.run(stop)
	r.want(secondAddress, "https://shop.acme.test/", "^200 private")
	r.first.run(rest)
	r.awaitPeers()
	r.second.run("jetway tenants add later")

	r.first.stop()
	for _, dir := range []string{"/etc/jetway", "/var/lib/jetway"} {
		if err := errors.Join(os.RemoveAll(r.first.root+dir), os.Mkdir(r.first.root+dir, 0o700)); err != nil {
			r.t.Fatal(err)
		}
	}
	r.run("Backup")
	r.want(firstAddress, "https://shop.acme.test/", "^200 private")
	r.await(firstAddress, "https://later.app.example.com/", "^200 new")
	r.awaitPeers()
}

// awaitPeers waits until each load balancer can ask the other one.
func (r *reader) awaitPeers() {
	for _, m := range []*machine{r.first, r.second} {
		harness.Eventually(r.t, "the peers are connected", func() bool { ok, _ := m.try("jetway usage"); return ok })
	}
}

func (r *reader) deletion() {
	r.run("Deletion")
	for address, m := range map[string]*machine{firstAddress: r.first, secondAddress: r.second} {
		r.want(address, "https://acme.app.example.com/", "^403")
		r.want(address, "https://shop.acme.test/", "^404|^tls: ")
		harness.Eventually(r.t, "the certificate is gone", func() bool { return !strings.Contains(m.run("jetway certificates"), "shop.acme.test") })
	}
	r.second.run("jetway usage -o csv --from 2026-03", `(?m)^acme,`, `(?m)^bolt,`) // those of bolt were only in the backup
	r.first.run("jetway tenants add acme")
	r.want(secondAddress, "https://acme.app.example.com/", "^200 new")
	r.want(secondAddress, "https://shop.acme.test/", "^404|^tls: ")
}

func (r *reader) api() {
	r.edit("An API on the same servers")
	r.await(firstAddress, "https://bolt.app.example.com/", "^200 new")
	r.run("An API on the same servers", "new tenant=bolt")
	r.want(firstAddress, "https://api.app.example.com/", "^401")
}

const firstAddress, secondAddress = "10.0.0.4", "10.0.0.5"

// get returns status and body of a page at a load balancer, or the error. It checks the certificate.
func (r *reader) get(address, url string) string {
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: r.roots}, DialContext: func(_ context.Context, _, to string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(to)
		return net.Dial("tcp", address+":"+port)
	}}
	req, _ := http.NewRequest("GET", url, nil)
	res, err := transport.RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	return fmt.Sprint(res.StatusCode, " ", string(body))
}

func (r *reader) check(address, url, pattern string) error {
	if got := r.get(address, url); !regexp.MustCompile(pattern).MatchString(got) {
		return fmt.Errorf("%s at %s: %q, want %q", url, address, got, pattern)
	}
	return nil
}

func (r *reader) want(address, url, pattern string) {
	r.t.Helper()
	if err := r.check(address, url, pattern); err != nil {
		r.t.Fatal(err)
	}
}

func (r *reader) await(address, url, pattern string) {
	r.t.Helper()
	harness.EventuallyNil(r.t, "the response", func() error { return r.check(address, url, pattern) })
}
