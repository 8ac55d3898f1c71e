package traffic

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// belowPrefix adds members, and returns the services that have Tomcat at apps.test/tomcat and PHP at apps.test/nginx.
func belowPrefix(members *strings.Builder, s *site) (services string) {
	for _, kind := range []string{"tomcat", "nginx"} {
		fmt.Fprintf(members, "    - {domain: below-%s, host: 127.0.0.1, http: %d}\n", kind, s.ports[kind])
		services += fmt.Sprintf("  below-%[1]s: {hosts: [apps.test/%[1]s], url_rewrite: {replace_prefix_match: /}, compress: true, domains: {below-%[1]s: {}}}\n", kind)
	}
	return services
}

// testBelowPrefix: applications that know nothing of their prefix keep their sessions and redirects, and the programs
// of each format read what Jetway compresses.
func (s *site) testBelowPrefix(t *testing.T, port int) {
	page, err := os.ReadFile(filepath.Join(s.dir, "www/page.html"))
	if err != nil {
		t.Fatal(err)
	}
	jar := filepath.Join(s.dir, "cookies")
	curl := func(path string, args ...string) string {
		args = append(args, "-s", "--max-time", "60", "-b", jar, "-c", jar, "--connect-to", "::"+harness.Loopback(port), "http://apps.test"+path)
		out, _ := exec.Command("curl", args...).Output() // the output is compared
		return string(out)
	}
	for prefix, plugin := range map[string]string{"/tomcat": "/plugin.jsp", "/nginx": "/plugin.php"} {
		for path, want := range map[string]string{plugin + "?t=redirect": "/page.html", "/dir": "/dir/"} {
			if got := curl(prefix+path, "-L", "-w", "%{url_effective}"); !strings.HasSuffix(got, "http://apps.test"+prefix+want) {
				t.Errorf("%s%s ends at %q", prefix, path, got[max(len(got)-80, 0):])
			}
		}
		first, second := curl(prefix+plugin+"?t=session", "-i"), curl(prefix+plugin+"?t=session", "-i")
		if !strings.Contains(strings.ToLower(first), "; path="+prefix) || strings.Contains(second, "SESSID=") || strings.Contains(second, "SESSIONID=") {
			t.Errorf("%s loses its session:\n%s\n%s", prefix, first, second)
		}
	}
	for encoding, program := range map[string]string{"gzip": "gzip", "zstd": "zstd", "br": "brotli"} {
		if _, err := exec.LookPath(program); err != nil && !harness.Long() {
			continue
		}
		decode := exec.Command(program, "-d", "-c")
		decode.Stdin = strings.NewReader(curl("/nginx/page.html", "-H", "Accept-Encoding: "+encoding))
		if got, err := decode.Output(); err != nil || string(got) != string(page) {
			t.Errorf("%s: %d bytes, %v", program, len(got), err)
		}
	}
}
