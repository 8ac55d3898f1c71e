//go:build linux

package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// feature is what a point adds to the configurations. Only the proxies that have a text for it run the point.
type feature struct {
	Top, Service string // lines for Jetway: at the top level, and in its service
	Traces       string // the share that Jetway samples; empty: no traces
	Nginx        string // directives within http
	HAProxy      string // lines of the frontend
	Credentials  bool   // it needs the files of writeCredentials
}

func (f feature) isKnownTo(k *kind) bool {
	return f == feature{} || k.config == jetwayConfig || k.config == "nginx.conf" && f.Nginx != "" || k.config == "haproxy.cfg" && f.HAProxy != ""
}

// rulePoints returns points that are compared with the first of their group.
func rulePoints() []point {
	with := func(group, name, service string) point {
		p := newPoint("n", name)
		p.Group, p.Anew, p.Load.Path, p.Feature.Service = group, true, "/api/b100", service
		return p
	}
	rules := func(n int) string {
		var b strings.Builder
		for i := range n - 1 {
			fmt.Fprintf(&b, "{path_prefix: /api%d, respond: 404}, ", i)
		}
		return "rules: [" + b.String() + "{path_prefix: /api, limits: {body: 1MB}}]"
	}
	return []point{with("filters", "no filter", "rules: off"),
		with("filters", "a stripped prefix and a request header", "rules: [{path_prefix: /api, url_rewrite: {replace_prefix_match: /}, request_headers: {X-Environment: live}}]"),
		with("rules", "one rule", rules(1)), with("rules", "1,000 rules", rules(1000))}
}

// compressionPoints has two levels of nginx's gzip, because the sizes of their results lie around that of Jetway's.
func compressionPoints() (all []point) {
	for _, kb := range []int{4, 100} {
		for _, c := range []struct {
			encoding string
			level    int
		}{{"gzip", 4}, {"gzip", 1}, {"zstd", 0}, {"br", 0}} {
			p := newPoint("o", fmt.Sprintf("a page of %d KB, %s", kb, c.encoding))
			p.Feature.Service = "compress: true"
			if c.level > 0 {
				p.Name += fmt.Sprintf(" (nginx: level %d)", c.level)
				p.Feature.Nginx = fmt.Sprintf("gzip on; gzip_types text/plain; gzip_comp_level %d;", c.level)
			}
			p.Load.Path, p.Load.Encoding, p.Load.Conns = fmt.Sprint("/p", kb<<10), c.encoding, 16
			all = append(all, p)
		}
	}
	return all
}

func cachePoints() (all []point) {
	for _, size := range []int{100, 100 << 10} {
		p := newPoint("p", fmt.Sprintf("1,000 responses of %d bytes", size))
		p.Load.Path, p.Load.Length, p.Load.Vary = fmt.Sprintf("/%%d/b%d", size), size, 1000
		p.Feature = feature{Service: "cache: 1h", Nginx: "proxy_cache_path cache keys_zone=all:10m; proxy_cache all; proxy_cache_valid 1h; open_file_cache max=2000;"}
		all = append(all, p)
	}
	return all
}

// realText returns the HTML, CSS and JavaScript of the dashboard and the manual, for responses that are compressed.
func realText() (text []byte) {
	module, _ := exec.Command("go", "list", "-m", "-f", "{{.Dir}}").Output()
	for _, pattern := range []string{"app/admin/dashboard/web/*", "docs/*.md"} {
		paths, _ := filepath.Glob(filepath.Join(string(bytes.TrimSpace(module)), pattern))
		for _, path := range paths {
			data, _ := os.ReadFile(path) // the member refuses pages that are longer than the text
			text = append(text, data...)
		}
	}
	return text
}

// takeCompressed counts received bytes of a compressed body, which has chunks or a length.
func (c *client) takeCompressed(k *conn, b []byte) {
	const end = "\r\n0\r\n\r\n"
	k.got += len(b)
	k.tail = append(k.tail, b[max(len(b)-len(end), 0):]...)
	k.tail = append(k.tail[:0], k.tail[max(len(k.tail)-len(end), 0):]...)
	if k.got == k.length || k.length == 0 && string(k.tail) == end {
		c.outcome.BodyBytes = k.got
		c.answered(k)
	}
}

// compareGroup writes the cost of Jetway at each point of a group, divided by that at the first one.
func compareGroup(w io.Writer, group []*result) {
	first := group[0]
	for _, r := range group[1:] {
		if to := ratio(&r.Proxies[0], &first.Proxies[0], r.Units, first.Units); len(r.Proxies[0].Closed) > 0 {
			fmt.Fprintf(w, "\nWith %s, %s needs %.3f x its CPU time with %s; half of the rounds %.3f..%.3f.\n", r.Name, r.Proxies[0].Name, to.Median, first.Name, to.Low, to.High)
		}
	}
}
