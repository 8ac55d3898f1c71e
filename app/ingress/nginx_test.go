package ingress

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/proxy"
	"jetway/test/harness"
)

// sample is an Ingress with one rule.
type sample struct {
	namespace, name, created, host string
	paths                          [][3]string // type, path, Service
	fallback, rewrite, appRoot     string
	regex, guarded, redirects      bool
}

func randomSamples(pick func(...string) string) (list []sample) {
	plain := []string{"/", "/", "/a", "/a", "/a/", "/ab", "/a/b", "/a.b", "/b", "/admin", "/auth", "/admin/"}
	patterns := append([]string{"/(.*)", "/?(.*)", "/a(/|$)(.*)", "/a.*", "/.*b$", "/[ab]", "/a|/x", "/(a|b)/(.*)", "/*"}, plain...)
	usesPatterns := pick("", "yes") != ""
	for i := range 7 {
		s := sample{namespace: pick("ns", "ns", "ns-2"), name: fmt.Sprint(pick("a", "b"), i), created: pick("2024", "2025", "2026"), host: pick("x.test", "x.test", "x.test", "y.test", "*.test", ""),
			fallback: pick("", "", "", fmt.Sprint("fallback", i)), guarded: pick("", "", "yes") != "", redirects: pick("", "", "", "", "", "", "", "yes") != ""}
		from := plain
		if usesPatterns {
			s.regex, s.rewrite, from = pick("", "", "", "yes") != "", pick("", "", "", "", "", "", "/", "/a", "/new/$1", "/$2"), patterns
		}
		if !s.guarded {
			from = append(slices.Clone(from), "/A")
		}
		for k := range len(pick("", "1", "1", "12", "123")) {
			s.paths = append(s.paths, [3]string{pick("Exact", "Prefix", "Prefix", "ImplementationSpecific"), pick(from...), fmt.Sprint("s", i, k)})
		}
		if s.paths != nil && pick("", "", "", "", "", "", "", "", "", "", "", "yes") != "" {
			s.appRoot = "/start"
		}
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b sample) int {
		return cmp.Or(cmp.Compare(a.created, b.created), cmp.Compare(b.namespace+"/"+b.name, a.namespace+"/"+a.name))
	})
	taken := map[string]bool{} // nginx does not start with the same location twice, and only Jetway follows an app-root that has lost its path
	for i := range list {
		s := &list[i]
		s.paths = slices.DeleteFunc(s.paths, func(p [3]string) bool {
			isExact, own := p[0] == "Exact", s.host+" "+p[1]
			twice := taken[fmt.Sprint(own, isExact)] && (taken[fmt.Sprint(own, !isExact)] || p[1] == "/" && isExact || s.appRoot != "") ||
				!isExact && p[1] != "/" && (taken[fmt.Sprint(own+"/", false)] || strings.HasSuffix(own, "/") && taken[fmt.Sprint(strings.TrimSuffix(own, "/"), false)])
			taken[fmt.Sprint(own, isExact)] = taken[fmt.Sprint(own, isExact)] || !twice
			return twice
		})
		if len(s.paths) == 0 {
			s.appRoot = ""
		}
	}
	return list
}

func (s *sample) putInto(t *testing.T, o *objects) {
	backend := func(name string) string {
		put(t, &o.Services, `{"metadata": {"namespace": %q, "name": %q}, "spec": {"ports": [{"port": 80}]}}`, s.namespace, name)
		put(t, &o.Slices, `{"metadata": {"namespace": %q, "name": %q, "labels": {"kubernetes.io/service-name": %[2]q}}, "ports": [{"port": 80}], "endpoints": [{"addresses": ["192.0.2.1"]}]}`, s.namespace, name)
		return fmt.Sprintf(`{"service": {"name": %q, "port": {"number": 80}}}`, name)
	}
	notes, fallback := map[string]string{}, "null"
	for name, value := range map[string]string{"rewrite-target": s.rewrite, "app-root": s.appRoot, "use-regex": map[bool]string{true: "true"}[s.regex],
		"whitelist-source-range": map[bool]string{true: "198.51.100.0/24"}[s.guarded], "temporal-redirect": map[bool]string{true: "https://new.example/"}[s.redirects]} {
		if value != "" {
			notes[nginxPrefix+name] = value
		}
	}
	if s.fallback != "" {
		fallback = backend(s.fallback)
	}
	var paths []string
	for _, p := range s.paths {
		paths = append(paths, fmt.Sprintf(`{"pathType": %q, "path": %q, "backend": %s}`, p[0], p[1], backend(p[2])))
	}
	put(t, &o.Ingresses, `{"metadata": {"namespace": %q, "name": %q, "creationTimestamp": %q, "annotations": %s}, "spec": {"ingressClassName": "nginx", "defaultBackend": %s,
		"rules": [{"host": %q, "http": {"paths": [%s]}}]}}`, s.namespace, s.name, s.created, jsonOf(notes)(), fallback, s.host, strings.Join(paths, ","))
}

// nginxLocation is one of a server, as the controller of ingress-nginx has it.
type nginxLocation struct {
	*sample
	path, service string
	exact, isFree bool
}

func (l nginxLocation) isPattern() bool { return l.regex || l.rewrite != "" && l.rewrite != l.path }

// locationsOf takes the steps of ingress-nginx: a root for each host, the paths, their order, and an exact path beside each prefix.
func locationsOf(samples []sample) map[string][]nginxLocation {
	servers := map[string][]nginxLocation{"": {{new(sample), "/", "", false, true}}}
	for i := range samples {
		s := &samples[i]
		if servers[s.host] == nil {
			servers[s.host] = []nginxLocation{{s, "/", s.fallback, false, true}}
		}
		for _, p := range s.paths {
			l := nginxLocation{s, p[1], p[2], p[0] == "Exact", false}
			if at := slices.IndexFunc(servers[s.host], func(o nginxLocation) bool { return o.path == l.path }); at < 0 || servers[s.host][at].exact != l.exact {
				servers[s.host] = append(servers[s.host], l)
			} else if servers[s.host][at].isFree {
				servers[s.host][at] = l
			}
		}
	}
	for host, list := range servers {
		slices.SortStableFunc(list, func(a, b nginxLocation) int { return cmp.Compare(b.path, a.path) })
		slices.SortStableFunc(list, func(a, b nginxLocation) int { return len(b.path) - len(a.path) })
		servers[host] = nil
		for _, l := range list {
			if l.path != "/" && !l.exact && !l.isPattern() {
				folder := l
				folder.path = strings.TrimSuffix(l.path, "/") + "/"
				servers[host] = append(servers[host], folder)
				if l.exact = true; slices.ContainsFunc(list, func(o nginxLocation) bool { return o.exact && o.path == l.path }) {
					continue
				}
			}
			servers[host] = append(servers[host], l)
		}
	}
	return servers
}

// writeServers writes what the template of ingress-nginx does. As Jetway does it on purpose, source ranges also guard redirects.
func writeServers(w io.Writer, servers map[string][]nginxLocation, socket, pods string) {
	for host, list := range servers {
		name, main := strings.Replace(host, "*.", `~^[\w-]+\.`, 1), ""
		if host == "" {
			name, main = "_", " default_server"
		}
		fmt.Fprintf(w, "server { listen unix:%s%s; server_name %s;\n", socket, main, name)
		for _, l := range list {
			if l.appRoot != "" {
				fmt.Fprintf(w, "if ($uri = /) { return 302 %s; }\n", l.appRoot)
			}
			switch {
			case slices.ContainsFunc(list, nginxLocation.isPattern):
				fmt.Fprintf(w, `location ~* "^%s" {`, l.path)
			case l.exact:
				fmt.Fprintf(w, `location = "%s" {`, l.path)
			default:
				fmt.Fprintf(w, `location "%s" {`, l.path)
			}
			switch {
			case l.guarded && (l.service != "" || l.redirects):
				fmt.Fprint(w, "return 403;")
			case l.redirects:
				fmt.Fprint(w, "return 302 https://new.example/;")
			case l.service == "":
				fmt.Fprint(w, "return 404;")
			case l.rewrite != "" && l.rewrite != l.path:
				fmt.Fprintf(w, `rewrite "(?i)%s" %s break;`, l.path, l.rewrite)
			}
			fmt.Fprintf(w, "proxy_set_header Service %q; proxy_pass http://unix:%s; }\n", l.service, pods)
		}
		fmt.Fprintln(w, "}")
	}
}

// TestLikeNginx sends requests to real nginx, with the locations that ingress-nginx makes of random objects, and compares who gets which path.
func TestLikeNginx(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	program, err := exec.LookPath("nginx")
	if err != nil && os.Getenv("JETWAY_REQUIRE_ALL") != "" {
		t.Fatal(err)
	} else if err != nil {
		t.Skip(err)
	}
	scenes := map[int][]sample{}
	eachSeed(t, func(seed int, pick func(...string) string) {
		if scenes[seed] = randomSamples(pick); len(scenes) == 100 {
			compareWithNginx(t, program, scenes)
			clear(scenes)
		}
	})
	compareWithNginx(t, program, scenes)
}

func compareWithNginx(t *testing.T, program string, scenes map[int][]sample) {
	dir, err := os.MkdirTemp("", "nginx") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	var conf strings.Builder
	fmt.Fprintf(&conf, "daemon off; master_process off; pid pid; events { worker_connections 1024; } http { access_log off; keepalive_requests 10000;\n")
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		fmt.Fprintf(&conf, "%s_temp_path %[1]s;\n", kind)
	}
	for seed, samples := range scenes {
		writeServers(&conf, locationsOf(samples), fmt.Sprint(dir, "/", seed), dir+"/pods")
	}
	fmt.Fprintf(&conf, `server { listen unix:%s/pods; return 200 "$http_service $request_uri"; } }`, dir)
	if err := os.WriteFile(filepath.Join(dir, "conf"), []byte(conf.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	nginx := exec.Command(program, "-p", dir, "-c", "conf", "-e", "log")
	if err := nginx.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- nginx.Wait() }()
	defer func() {
		nginx.Process.Kill() // it has no workers, and can miss another signal while it starts
		<-ended
	}()
	for _, err := os.Stat(dir + "/pid"); err != nil; _, err = os.Stat(dir + "/pid") {
		if time.Sleep(5 * time.Millisecond); len(ended) > 0 {
			log, _ := os.ReadFile(dir + "/log")
			t.Fatalf("nginx has ended: %s", log)
		}
	}
	for seed, samples := range scenes {
		compareScene(t, seed, samples, fmt.Sprint(dir, "/", seed))
	}
}

func compareScene(t *testing.T, seed int, samples []sample, socket string) {
	c, o, servers := newController(t), new(objects), locationsOf(samples)
	for i := range samples {
		samples[i].putInto(t, o)
	}
	c.use(o)
	conn, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	responses := bufio.NewReader(conn)
	for _, host := range []string{"x.test", "y.test", "z.test", "a.z.test"} {
		server := servers[""]
		if own := servers[host]; own != nil {
			server = own
		} else if wide := servers["*.test"]; wide != nil && host != "a.z.test" {
			server = wide
		}
		for _, path := range strings.Fields("/ /a /a/ /A /A/b /ab /a/b /a/b/c?q=1 /a.b /axb /b /b/ /%61/b /admin /admin/ /Admin/x /admin.php /auth/x /x /c/x /*") {
			fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", path, host)
			res, err := http.ReadResponse(responses, nil)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(res.Body)
			want, got := strings.Replace(string(body), " //", " /", 1), outcomeOf(t, c, host, path) // for some applications, two slashes begin a host name
			if res.StatusCode != 200 {
				want = fmt.Sprint(res.StatusCode)
			}
			guardsAnyCase := got == "403" && strings.Contains(path, "A") && !slices.ContainsFunc(server, nginxLocation.isPattern)
			if strings.ReplaceAll(got, "%61", "a") != strings.ReplaceAll(want, "%61", "a") && !guardsAnyCase {
				t.Fatalf("seed %d: %s%s gives %q, but in nginx %q; objects:\n%s", seed, host, path, got, want, strings.ReplaceAll(fmt.Sprintf("%+v", samples), "} {", "\n"))
			}
		}
	}
}

// outcomeOf returns the Service and the target that it gets, or else the status that nginx has for this result.
func outcomeOf(t *testing.T, c *Controller, host, target string) string {
	e, err := c.Server.Explain(proxy.ExplainRequest{Method: "GET", Target: target, Headers: [][2]string{{"Host", host}}})
	switch {
	case err != nil:
		t.Fatal(err)
	case strings.Contains(e.Origin, "keep this client out"):
		return "403"
	case e.Status != 0:
		return fmt.Sprint(e.Status)
	}
	service, _, _ := strings.Cut(strings.TrimPrefix(e.RoutingDecision.Service(), "svc@"), ".")
	return service + " " + strings.Fields(string(e.MemberHeaders))[1]
}
