package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/test/harness"
)

const browser = "\nAccept: text/html,application/xhtml+xml,*/*;q=0.8"

// pagesAsText returns the filter for pages whose file names are their contents.
func pagesAsText(t *testing.T, p *filter.Pages) balancer.Filters {
	chains := filter.NewSet(testLog()).Prepare(func(path string) ([]byte, error) { return []byte(path), nil })
	if err := chains.Add(balancer.ClusterID{}, filter.Config{Pages: p}.Entries()); err != nil {
		t.Fatal(err)
	}
	var routing balancer.Config
	chains.Fill(&routing)
	return routing.Filters
}

func TestBuiltInPage(t *testing.T) {
	t.Parallel()
	p := startFiltered(t, balancer.ClusterConfig{}, nil)
	p.expect(t, "GET /"+browser, "HTTP/1.1 503 ", "Content-Type: text/html; charset=utf-8\n", "Retry-After: 1\n", "no-store", "<p>No server is available now.", "(no_member, request ")
	p.expect(t, "HEAD /"+browser, "text/html", "!<p>")
	for _, accept := range []string{"", "\nAccept: */*", "\nAccept: text/html;q=0, */*", "\nAccept: text/html; q=0.0", "\nAccept: application/json;q=0, text/plain"} {
		p.expect(t, "GET /"+accept, "text/plain", "\nNo server is available now. Try again in a moment. (no_member, request ")
	}
	p.expect(t, "GET /\nAccept: text/html, application/json", `"reason":"no_member"`)
}

func TestPages(t *testing.T) {
	t.Parallel()
	p := startFiltered(t, balancer.ClusterConfig{}, obedientMember)
	pages := &filter.Pages{File: "other {status} {reason} [{tenant}] {{x}} <script>f(`${status}`,{a})</script>", MemberErrors: []balancer.StatusRange{{Lo: 404, Hi: 404}, {Lo: 502, Hi: 504}},
		For: []filter.PageFile{{For: "5xx", File: "class"}, {For: "503", File: "status"}, {For: "maintenance", File: "[{message}]"}}}
	c := p.router.Table().Clusters()[0].Config
	routing := testRouting(t, balancer.ClusterConfig{Filters: pagesAsText(t, pages)})
	routing.Tenants = p.router.Table().Tenants()
	p.router.Configure(routing)

	p.expect(t, "GET /t/acme/\nStatus: 404"+browser, "other 404 member_error [acme] {x} <script>f(`${status}`,{a})</script>", "!Accept:")
	p.expect(t, "GET /t/nobody/\nStatus: 404"+browser, "member_error [] ")
	p.expect(t, "GET /\nStatus: 502\nSend: Content-Encoding: gzip\nSend: ETag: \"a\"\nSend: Cache-Control: public\nSend: CDN-Cache-Control: max-age=9"+browser, "\nclass\n", "!gzip", "!ETag", "!public", "!CDN", "no-store")
	p.expect(t, "GET /\nStatus: 503\nSend: Retry-After: 7"+browser, "\nstatus\n", "Retry-After: 7\n")
	p.expect(t, "GET /\nStatus: 500"+browser, "Accept: text/html", "Content-Length")
	p.expect(t, "GET /\nStatus: 503\nAccept: application/json", "Accept: application/json", "Content-Length")
	p.expect(t, "GET /"+browser, "Accept: text/html", "Content-Length")

	const message = `<b>"A" & {status}`
	p.router.SetMaintenance(balancer.Maintenance{Service: c.Service, On: true, Message: message})
	const escaped = "[&lt;b&gt;&#34;A&#34; &amp; {status}]"
	p.expect(t, "GET /"+browser, " 503 ", "\n\n"+escaped, fmt.Sprint("Content-Length: ", len(escaped), "\n"), "Retry-After: 60\n", "no-store", "Content-Type")
	p.expect(t, "GET /", "\n\n"+message+" (maintenance, request ")
}

func TestMaintenance(t *testing.T) {
	t.Parallel()
	p := startFiltered(t, balancer.ClusterConfig{}, mirrorMember(""))
	order := func(on bool, allowed string) {
		t.Helper()
		p.router.SetMaintenance(balancer.Maintenance{Service: p.router.Table().Clusters()[0].Config.Service, On: on, Message: `<"soon">`,
			AllowFrom: []netip.Prefix{netip.MustParsePrefix(allowed)}})
	}
	order(true, "10.0.0.0/8")
	p.expect(t, "GET /\nX-Forwarded-For: 10.0.0.1"+browser, "HTTP/1.1 503 ", "<h1>Down for Maintenance", "<p>&lt;&#34;soon&#34;&gt;</p>")
	p.expect(t, "GET /\nAccept: application/json", `"reason":"maintenance","message":"\u003c\"soon\"\u003e"`)
	p.expect(t, "GET /admin", " 404 ")
	e, err := p.Explain(ExplainRequest{Method: "GET", Target: "/", Headers: [][2]string{{"Host", "a.test"}}, Client: netip.MustParseAddr("127.0.0.1")})
	if err != nil || e.Reason != "maintenance" {
		t.Errorf("explain: %+v, %v", e, err)
	}
	order(true, "127.0.0.0/8")
	p.expect(t, "GET /", " 200 ")
	order(false, "10.0.0.0/8")
	p.expect(t, "GET /", " 200 ")
}

// TestPagesLeaveGoodResponses: with member_errors, other responses still arrive piece by piece, and with their trailers.
func TestPagesLeaveGoodResponses(t *testing.T) {
	t.Parallel()
	seen := make(chan struct{})
	p := startFiltered(t, balancer.ClusterConfig{}, func(c net.Conn) {
		c.Read(make([]byte, 4096))
		io.WriteString(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum\r\n\r\n1\r\na\r\n")
		<-seen
		io.WriteString(c, "0\r\nX-Sum: 7\r\n\r\n")
	}, &filter.Pages{MemberErrors: []balancer.StatusRange{{Lo: 500, Hi: 599}}})
	c := dial(t, p.address)
	io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\nAccept: text/html\r\n\r\n")
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err == nil {
		_, err = res.Body.Read(make([]byte, 1))
	}
	if close(seen); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(res.Body); err != nil || res.Trailer.Get("X-Sum") != "7" {
		t.Errorf("trailers %v, %v", res.Trailer, err)
	}
}

// TestLargePageNeedsMemory: each response has its own copy of a page, for as long as its client needs.
func TestLargePageNeedsMemory(t *testing.T) {
	t.Parallel()
	p := startFiltered(t, balancer.ClusterConfig{}, obedientMember)
	if p.memory.limit == 0 {
		t.Skip("the size of the memory is not known")
	}
	pages := &filter.Pages{File: "small page", For: []filter.PageFile{{For: "503", File: "large page" + strings.Repeat(" ", 100<<10)}}, MemberErrors: []balancer.StatusRange{{Lo: 502, Hi: 503}}}
	p.router.Configure(testRouting(t, balancer.ClusterConfig{Filters: pagesAsText(t, pages)}))
	p.memory.estimate.Add(p.memory.percent(sparePercent))
	p.expect(t, "GET /\nStatus: 502"+browser, "small page")
	p.expect(t, "GET /\nStatus: 503"+browser, "(member_error, request ", "!large page")
	p.router.SetMembers(nil)
	p.expect(t, "GET /"+browser, "(no_member, request ", "!large page")
	p.memory.estimate.Add(-p.memory.percent(sparePercent))
	p.expect(t, "GET /"+browser, "large page")
}

// TestPageNeedsNoBody: a page is complete, whatever becomes of the body that it replaces.
func TestPageNeedsNoBody(t *testing.T) {
	t.Parallel()
	f := func(rest string, then func(net.Conn)) {
		t.Helper()
		p := startFiltered(t, balancer.ClusterConfig{}, func(c net.Conn) {
			defer c.Close()
			c.Read(make([]byte, 4096))
			io.WriteString(c, "HTTP/1.1 500 Error\r\n"+rest)
			then(c)
		}, &filter.Pages{MemberErrors: []balancer.StatusRange{{Lo: 500, Hi: 599}}})
		c := dial(t, p.address)
		in := bufio.NewReader(c)
		for range 2 { // the connection of the client stays, and that of the member is not used again
			io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\nAccept: text/html\r\n\r\n")
			res, err := http.ReadResponse(in, nil)
			if err != nil {
				t.Fatal(err)
			}
			if body, err := io.ReadAll(res.Body); err != nil || res.StatusCode != 500 || !strings.Contains(string(body), "member_error") {
				t.Fatalf("%q: status %d, %q, %v", rest, res.StatusCode, body, err)
			}
		}
	}
	f("Content-Length: 9\r\n\r\nhalf", func(net.Conn) {})
	f("Transfer-Encoding: chunked\r\n\r\nno size\r\n", func(net.Conn) {})
	harness.Thorough(t)
	f("Content-Length: 9\r\n\r\nhalf", func(c net.Conn) {
		if n, _ := io.Copy(io.Discard, c); n > 0 {
			t.Error("a request follows half a response")
		}
	})
	f("\r\n", func(c net.Conn) {
		for err := error(nil); err == nil; {
			_, err = c.Write(make([]byte, 4096))
		}
	})
}

// TestPageHidesNoBrokenBody: a member that breaks off its responses has failed, also if no client notices.
func TestPageHidesNoBrokenBody(t *testing.T) {
	t.Parallel()
	f := func(rest string, want uint64) {
		t.Helper()
		p := startFiltered(t, balancer.ClusterConfig{}, func(c net.Conn) {
			c.Read(make([]byte, 4096))
			io.WriteString(c, "HTTP/1.1 404 Not Found\r\n"+rest)
		}, &filter.Pages{MemberErrors: []balancer.StatusRange{{Lo: 404, Hi: 404}}})
		began := time.Now()
		got := say(t, p.address, "GET / HTTP/1.0\r\nHost: a.test\r\nAccept: text/html\r\n\r\n")
		n := p.router.Table().Upstreams()[0].Status(time.Now().UnixNano()).Failures
		if isLate := time.Since(began) >= skipBodyTime; !strings.Contains(got, "member_error") || n > want || n < want && !isLate {
			t.Errorf("%q: %d failures, want %d; %q", rest, n, want, got)
		}
	}
	f("Content-Length: 9\r\n\r\nhalf", 1)
	f("Transfer-Encoding: chunked\r\n\r\nno size\r\n", 1)
	f("Content-Length: 3\r\n\r\nall", 0)
	f("\r\nit ends with the connection", 0)
}
