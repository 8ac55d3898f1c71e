package traffic

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"jetway/test/harness"
)

// scene is a request of curl. UPLOAD in args is a file of 3 MB.
type scene struct {
	members string // kinds of members
	path    string
	args    []string
}

const (
	all = "nginx apache lighttpd tomcat"
	php = "nginx apache lighttpd"
	cgi = "apache lighttpd"
)

func scenes() []scene {
	list := []scene{
		{all, "/page.html", nil},
		{all, "/page.html", []string{"-I", "-o", "/dev/null"}},
		{all, "/page.html", []string{"-H", "Accept-Encoding: gzip"}},
		{all, "/page.html", []string{"-r", "10-20"}},
		{all, "/page.html", []string{"-r", "9999999-"}},
		{all, "/page.html", []string{"-z", "Thu, 17 Dec 2099 00:00:00 GMT"}},
		{all, "/page.html", []string{"-X", "OPTIONS"}},
		{all, "/page.html", []string{"-T", "UPLOAD"}},                  // refused after the headers
		{all, "/page.html", []string{"-T", "UPLOAD", "-H", "Expect:"}}, // so that curl does not wait for 100
		{all, "/dir", nil},
		{all, "/none", nil},
		{all, "/a%20b%c3%a4?x=%zz&y[]=1", nil},
		{php, "/plugin.php?t=session", []string{"-b", "PHPSESSID=0123456789abcdef0123456789"}},
		{php, "/plugin.php?t=login", []string{"-u", "me:secret"}},
		{php, "/plugin.php?t=form", []string{"-d", "a=1&b=x+y"}},
		{php, "/plugin.php?t=form", []string{"-F", "a=1", "-F", "f=@UPLOAD"}},
		{php, "/plugin.php?t=body", []string{"-X", "POST", "-T", "UPLOAD"}},
		{php, "/plugin.php?t=body", []string{"-X", "POST", "-T", "UPLOAD", "-H", "Transfer-Encoding: chunked"}},
		{php, "/plugin.php?t=length-twice", []string{"-I", "-o", "/dev/null"}},
		{php, "/plugin.php?t=redirect", []string{"-L", "-d", "a=1"}},
		{cgi, "/plain.cgi", []string{"-d", "hello"}},
		{cgi, "/redirect.cgi", nil},
		{cgi, "/nph-raw.cgi", nil},
		{"tomcat", "/plugin.jsp?t=body", []string{"-X", "POST", "-T", "UPLOAD", "-H", "Transfer-Encoding: chunked"}},
	}
	for t := range strings.FieldsSeq(`length-twice length-too-small space-before-colon control-characters chunked-by-hand http10-status-line
		status-without-reason status-999 status-header connection-headers no-colon empty-header not-gzip redirect redirect-absolute created
		no-content-with-body not-modified session many-cookies events login`) {
		list = append(list, scene{php, "/plugin.php?t=" + t, nil})
	}
	for t := range strings.FieldsSeq("chunked-by-hand space-before-colon redirect error session") {
		list = append(list, scene{"tomcat", "/plugin.jsp?t=" + t, nil})
	}
	return list
}

// response is what a client sees of a response.
type response struct {
	status  string // and curl's error
	headers string
	body    string
}

// volatile headers differ from one connection, or from one session, to the next.
// curl shows the length as the body, or as the only header left for HEAD.
var volatile = regexp.MustCompile(`(?mi)^(connection|keep-alive|transfer-encoding|date|content-length):.*\n|SESS(ION)?ID=\w{20,}`)

// colon matches the end of a header's name, with spaces that have no meaning.
var colon = regexp.MustCompile(`(?m)^([^:\n]*?) *: *`)

// get requests a scene with curl.
func (s *site) get(t *testing.T, host string, port int, c scene) response {
	t.Helper()
	headers := filepath.Join(s.dir, "headers")
	args := []string{"-s", "--max-time", "60", "-H", "Host: " + host, "-D", headers, "-w", "\nEND %{http_code} %{errormsg}"}
	for _, a := range c.args {
		args = append(args, strings.Replace(a, "UPLOAD", filepath.Join(s.dir, "upload"), 1))
	}
	out, _ := exec.Command("curl", append(args, "http://"+harness.Loopback(port)+c.path)...).Output() // the error is in errormsg
	body, status, found := strings.Cut(string(out), "\nEND ")
	text, err := os.ReadFile(headers)
	if err != nil || !found {
		t.Fatalf("curl %q printed %q, %v", args, out, err)
	}
	blocks := strings.Split(strings.TrimSpace(strings.ReplaceAll(string(text), "\r", "")), "\n\n") // the last is no 100 or redirect
	_, last, _ := strings.Cut(blocks[len(blocks)-1], "\n")
	lines := strings.Split(volatile.ReplaceAllString(colon.ReplaceAllString(last, "$1: ")+"\n", ""), "\n")
	slices.Sort(lines)
	return response{status, strings.Join(lines, "\n"), body}
}

// TestMembers: clients get through Jetway what the members send, even if an
// application makes mistakes.
func TestMembers(t *testing.T) {
	harness.Thorough(t)
	harness.RequireTool(t, "curl")
	s := newSite(t)
	s.write(t, "upload", strings.Repeat("0123456789abcde\n", 200<<10))
	s.start(t)
	harness.Eventually(t, "the files are so old that Apache gives strong ETags", func() bool {
		return !strings.Contains(s.get(t, "apache.test", s.ports["apache"], scene{path: "/page.html"}).headers, "W/")
	})
	listen, admin := harness.FreePort(t), harness.FreePort(t)
	var members, services strings.Builder
	for _, kind := range programs[1:] {
		fmt.Fprintf(&members, "    - {id: %s, domain: %s, host: 127.0.0.1, http: %d}\n", kind, kind, s.ports[kind])
		fmt.Fprintf(&services, "  %s: {hosts: [%s.test], affinity: {mode: none}, domains: {%s: {tenant_range: \"*\"}}}\n",
			kind, kind, kind)
	}
	services.WriteString(belowPrefix(&members, s))
	harness.Start(t, fmt.Sprintf(`
loadbalancer:
  name: lb1
  listeners: [{name: http, address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
membership:
  static:
%sservices:
%s`, listen, admin, &members, strings.Replace(services.String(), "apache.test", "apache.test, 127.0.0.1", 1))) // litmus sends no usable Host header
	n := 0
	for _, c := range scenes() {
		for kind := range strings.FieldsSeq(c.members) {
			n++
			host := kind + ".test"
			direct, through := s.get(t, host, s.ports[kind], c), s.get(t, host, listen, c)
			// nginx redirects clients to its own port, which they cannot reach.
			direct.headers = strings.ReplaceAll(direct.headers, fmt.Sprintf("://%s:%d/", host, s.ports[kind]), "://"+host+"/")
			if direct != through || strings.HasPrefix(direct.status, "000") {
				t.Errorf("%s %s %q:\ndirect %.999q\nJetway %.999q", kind, c.path, c.args, direct, through)
			}
		}
	}
	t.Logf("%d scenes", n)
	t.Run("below a stripped prefix", func(t *testing.T) { s.testBelowPrefix(t, listen) })
	t.Run("WebDAV", func(t *testing.T) {
		direct, through := litmus(t, s.dir, s.ports["apache"]), litmus(t, s.dir, listen)
		if direct != through || strings.Count(through, " 0 failed") != 5 {
			t.Errorf("litmus, direct:\n%s\nthrough Jetway:\n%s", direct, through)
		}
	})
}

// litmus runs the test suite for WebDAV servers, and returns its results.
func litmus(t *testing.T, dir string, port int) string {
	t.Helper()
	cmd := exec.Command(harness.RequireTool(t, "litmus"), "-k", "http://"+harness.Loopback(port)+"/dav/")
	cmd.Dir = dir                  // for its log
	out, _ := cmd.CombinedOutput() // failures are in the output
	return string(out)
}
