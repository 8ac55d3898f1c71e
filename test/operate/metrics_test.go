package operate

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestContrib: rules and dashboard use only metrics that exist. In the full form,
// promtool accepts the alert rules and the metrics.
func TestContrib(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := start(t, "", "")
	s.ask(t, "GET /t/acme/ HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
	_, text := s.Get("/metrics")
	there := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^# TYPE (\S+) (\S+)`).FindAllStringSubmatch(text, -1) {
		there[m[1]] = true
		if m[2] == "histogram" {
			there[m[1]+"_bucket"], there[m[1]+"_sum"], there[m[1]+"_count"] = true, true, true
		}
	}
	doc := readFile(t, "../../docs/metrics.md") // which another test compares with what is registered
	for name := range there {
		bare := regexp.MustCompile("_(bucket|sum|count)$").ReplaceAllString(name, "")
		isOld := strings.Contains(text, "# HELP "+name+" For release ") // the manual has only the names of today
		if strings.HasPrefix(name, "jetway_") && !isOld && !strings.Contains(doc, "`"+name+"`") && !strings.Contains(doc, "`"+name+"{") && !strings.Contains(doc, "`"+bare+"{") {
			t.Errorf("docs/metrics.md lacks %s", name)
		}
	}
	for _, m := range regexp.MustCompile("`(jetway_[a-z_0-9]+)").FindAllStringSubmatch(doc, -1) {
		there[m[1]] = true // some have series only with peers or TLS, for example
	}
	for _, file := range []string{"../../contrib/jetway-alerts.yml", "../../contrib/jetway-grafana.json"} {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		names := regexp.MustCompile(`\b(jetway|process)_[a-z_0-9]+`).FindAllString(string(b), -1)
		if len(names) < 10 {
			t.Errorf("%s names %d metrics", file, len(names))
		}
		for _, name := range names {
			if !there[name] {
				t.Errorf("%s: there is no metric %s", file, name)
			}
		}
	}
	b, err := os.ReadFile("../../contrib/jetway-grafana.json")
	if err != nil || !json.Valid(b) {
		t.Errorf("the board is no JSON (%v)", err)
	}
	if strings.Count(string(b), "$instance") > strings.Count(string(b), "$job") {
		t.Error("a panel mixes the jobs")
	}
	if !harness.Full() {
		return
	}
	promtool := harness.RequireTool(t, "promtool")
	if out, err := exec.Command(promtool, "check", "rules", "../../contrib/jetway-alerts.yml").CombinedOutput(); err != nil {
		t.Errorf("promtool check rules: %v\n%s", err, out)
	}
	if out, err := exec.Command(promtool, "test", "rules", "testdata/alerts.yml").CombinedOutput(); err != nil {
		t.Errorf("promtool test rules: %v\n%s", err, out)
	}
	const example = "../../contrib/jetway-prometheus.yml"
	if out, err := exec.Command(promtool, "check", "config", "--syntax-only", example).CombinedOutput(); err != nil {
		t.Errorf("promtool check config: %v\n%s", err, out)
	}
	_, scrape, _ := strings.Cut(readFile(t, example), "\nscrape_configs:")
	if scrape == "" || !strings.Contains(doc, scrape) {
		t.Errorf("docs/metrics.md does not show the scrape_configs of %s", example)
	}
	check := exec.Command(promtool, "check", "metrics")
	check.Stdin = strings.NewReader(text)
	if out, err := check.CombinedOutput(); err != nil {
		t.Errorf("promtool check metrics: %v\n%s", err, out)
	}
}

// TestScrape: with 100,000 tenants, the response is neither long nor slow.
// Unknown hosts, tenants and paths create no series.
func TestScrape(t *testing.T) {
	harness.Thorough(t)
	if !harness.Long() { // which measures a time
		t.Parallel()
	}
	tenants, strangers := 200, 100 // the busiest 100 tenants have series
	if harness.Full() {
		strangers = 500
	}
	switch {
	case harness.Long():
		tenants = 100_000
	case harness.Large():
		tenants = 5000
	}
	var list strings.Builder
	for i := range tenants {
		fmt.Fprintf(&list, "tenant%d,%d\n", i+1, i+1)
	}
	s := start(t, "", "", harness.WithFile("tenants.csv", list.String()))
	series := func() int {
		_, text := s.Get("/metrics")
		n := 0
		for line := range strings.Lines(text) {
			if strings.HasPrefix(line, "jetway_") {
				n++
			}
		}
		return n
	}
	c := harness.Dial(t, harness.Loopback(s.port))
	for i := range tenants {
		if err := c.Send(fmt.Sprintf("GET /t/tenant%d/page%d?q=%d HTTP/1.1\r\nHost: %s\r\n\r\n", i+1, i, i, host)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Await("GET", harness.ClientTimeout); err != nil {
			t.Fatal(err)
		}
		if i == 100 {
			for j := range 100 {
				s.ask(t, fmt.Sprintf("GET /%d HTTP/1.1\r\nHost: stranger%d.example\r\n\r\n", j, j))
			}
		}
	}
	before := series()
	for i := range strangers {
		s.ask(t, fmt.Sprintf("GET /t/nobody%d/ HTTP/1.1\r\nHost: %s\r\n\r\n", i, host))
	}
	if after := series(); after > before+25 || after > 600 {
		t.Errorf("%d series, before strangers %d", after, before)
	}
	best := time.Hour
	size := 0
	for range 5 {
		began := time.Now()
		resp, err := s.Operator().Get("http://" + s.Admin + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil {
			t.Fatal(err)
		}
		best, size = min(best, time.Since(began)), len(b)
	}
	t.Logf("%d tenants: %d bytes, %s", tenants, size, best)
	if size > 5<<20 || harness.Long() && best > 200*time.Millisecond {
		t.Errorf("a scrape has %d bytes and takes %s", size, best)
	}
}

// TestLogs: lines have the right format, contain no secrets, and continue in a
// new file after SIGUSR1. The audit log has the actions of operators. Members
// get the trace context.
func TestLogs(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := start(t, ", audit_log: audit.log", "  access_log: {path: access.log, format: text}")
	access, audit := filepath.Join(s.Dir, "access.log"), filepath.Join(s.Dir, "audit.log")
	holds := func(file, what string) func() bool {
		return func() bool { b, _ := os.ReadFile(file); return strings.Contains(string(b), what) }
	}
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	s.ask(t, "GET /t/acme/first?q=1 HTTP/1.1\r\nHost: "+host+"\r\nCookie: s=secret1\r\nAuthorization: Basic secret2\r\ntraceparent: "+parent+
		"\r\ntracestate: a=b\r\n\r\n")
	s.ask(t, "GET /malformed HTTP/1.1\r\nHost: "+host+"\r\ntraceparent: 00-zz\r\n\r\n")
	var heads string
	for _, r := range s.member.Requests() {
		heads += string(r.Head)
	}
	for _, line := range []string{"traceparent: " + parent + "\r\n", "tracestate: a=b\r\n", "traceparent: 00-zz\r\n"} {
		if !strings.Contains(heads, line) {
			t.Errorf("the member did not get %q:\n%s", line, heads)
		}
	}
	harness.Eventually(t, "a line", holds(access, `"GET /t/acme/first?q=1 HTTP/1.1" 200`))
	text, _ := os.ReadFile(access)
	if m := regexp.MustCompile(`(?m)^127\.0\.0\.1 - acme \[.+\] "GET /t/acme/first\?q=1 HTTP/1\.1" 200 \d+ a\.example\.com shop shop/worker w1 new - 1 [0-9./]+ \d+ [0-9a-f]{32} new plain - \d+$`); !m.Match(text) || strings.Contains(string(text), "secret") {
		t.Errorf("access log:\n%s", text)
	}
	if err := os.Rename(access, access+".1"); err != nil {
		t.Fatal(err)
	}
	s.Signal(syscall.SIGUSR1)
	harness.Eventually(t, "the log opened again", func() bool { _, err := os.Stat(access); return err == nil })
	for i := 0; !holds(access, "/second")(); i++ { // the file exists a moment before it gets the lines, but none may be lost
		path := fmt.Sprintf("/second%d ", i)
		s.ask(t, "GET "+path+"HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
		harness.Eventually(t, "a line in the new file, or one of the first in the old one", func() bool {
			return holds(access, path)() || i < 3 && holds(access+".1", path)()
		})
	}
	run(t, 0, "drain", "w1", "--admin", s.Admin)
	harness.Eventually(t, "the audit log tells who did what", holds(audit, `"path":"/api/v1/members/w1/drain","status":200`))
	// A reload changes the format. Another one switches the log off.
	conf, err := os.ReadFile(filepath.Join(s.Dir, "loadbalancer.conf"))
	if err != nil {
		t.Fatal(err)
	}
	run(t, 0, "undrain", "w1", "--admin", s.Admin)
	s.WriteFile(t, "loadbalancer.conf", strings.Replace(string(conf), "format: text", "format: json", 1))
	run(t, 0, "reload", "--admin", s.Admin)
	s.ask(t, "GET /third HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
	harness.Eventually(t, "a line in JSON", holds(access, `"target":"/third"`))
	s.WriteFile(t, "loadbalancer.conf", strings.Replace(string(conf), "path: access.log", `path: ""`, 1))
	run(t, 0, "reload", "--admin", s.Admin)
	s.ask(t, "GET /fourth HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
	s.WriteFile(t, "loadbalancer.conf", string(conf))
	run(t, 0, "reload", "--admin", s.Admin)
	s.ask(t, "GET /fifth HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
	harness.Eventually(t, "a line once there is an access log again", holds(access, "/fifth"))
	if holds(access, "/fourth")() {
		t.Error("a line of the time without access log")
	}
}
