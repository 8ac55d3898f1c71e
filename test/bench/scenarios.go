//go:build linux

package main

import (
	"fmt"
	"slices"
	"time"
)

// point is one measurement: a load, and the setup that it needs.
type point struct {
	Scenario string
	Name     string
	Unit     string  // the cost is given per unit
	Units    float64 // number of units in each request
	Members  int
	Hosts    int
	Tenants  int
	Sticky   bool // a cookie binds each client to a member
	Latency  bool // also measure it at a fixed rate
	Reload   time.Duration
	Warm     time.Duration // the shortest warm-up, because opening the connections takes long
	Log      string        // format of the access log; empty: no log
	Group    string        // points of a group are measured together, see runBeside; empty: alone
	Anew     bool          // a new process in each round, because two processes can differ by more than the points do
	Feature  feature
	Lean     bool // the rivals have their leanest usual configuration, and Jetway its defaults
	Web      bool // the setup of a web site: HTTP/2 over TLS, tenants by host, and an access log at all proxies
	Beside   bool // the proxies run at the same time
	Threads  int
	Load     load
}

const benchHost = "bench.test"

// newPoint returns scenario (a). The others are variants of it.
func newPoint(scenario, name string) point {
	return point{Scenario: scenario, Name: name, Unit: "request", Units: 1, Members: 3, Threads: 1, Hosts: 1,
		Load: load{Host: benchHost, Path: "/b100", Length: 100, Conns: 64}}
}

// scenario is a group of loads, which -scenario selects by its letter.
type scenario struct {
	letter string
	title  string
	points []point // none: it is measured in another way
	note   string
}

func scenarios() []scenario {
	return []scenario{
		{webLetter, "side by side: a web site, and plain requests", nil, ""},
		{"a", "plain: one host, one cluster of 3 members, responses of 100 B, 64 connections", plain(), ""},
		{"b", "a typical site: 20 hosts, 1,000 tenants in the path, 3 domains, sticky cookie", typicalSite(),
			"nginx without its commercial part has no sticky cookie: it hashes one that the client has."},
		{"c", "connections", connections(), ""},
		{"d", "sizes", sizes(), ""},
		{"e", "no keep-alive", noKeepAlive(), ""},
		{"f", "TLS 1.3, ECDSA P-256", secure(), ""},
		{"g", "memory of connections", nil, ""},
		{"h", "members, tenants and learned sessions", slices.Concat(memberCounts(1, 10, 1000), tenantCounts(10, 10_000, 1_000_000),
			sessionCounts(10, 100_000)), "HAProxy keeps sessions in a stick-table; nginx cannot learn them and hashes the cookie."},
		{"i", "access log to a file, beside none (HAProxy, which wants a server for it, has none in either)", logs(), ""},
		{"j", "WebSocket: 2,000 connections, messages of 100 B", sockets(), ""},
		{"k", "reload 10 times a second under load", reloads(), ""},
		{"l", "cost as work grows", slices.Concat(memberCounts(1, 10, 1000), hostCounts(1, 100, 10_000),
			tenantCounts(10, 10_000, 1_000_000), sessionCounts(10, 100_000)), ""},
		{"m", "HTTP/2: 32 connections with 10 requests at a time", http2Streams(), "The client is h2load."},
		{"n", "rules and filters", rulePoints(), ""},
		{"o", "compression", compressionPoints(), ""},
		{"p", "hits of the cache", cachePoints(), ""},
		{"q", "tokens and API keys", credentialPoints(), "HAProxy checks the signature, issuer, audience and end of each token."},
		{"s", "traces", tracePoints(), ""},
		{"t", "HTTP/3: 32 connections with 4 requests at a time", http3Points(), "The client uses quic-go, as both proxies do."},
	}
}

func plain() []point {
	p := newPoint("a", "plain")
	p.Latency = true
	lean := newPoint("a", leanPlain)
	lean.Lean, lean.Load.Wrk = true, true
	return []point{p, lean}
}

const leanPlain = "plain, by wrk, lean rivals"

func typicalSite() []point {
	p := newPoint("b", "a typical site")
	p.Hosts, p.Tenants, p.Sticky, p.Latency = 20, 1000, true, true
	p.Load.Host, p.Load.HostVary = "h%d."+benchHost, p.Hosts
	p.Load.Path, p.Load.Vary, p.Load.Sticky = "/t/tenant%d/b100", p.Tenants, true
	return []point{p}
}

const slowMembers = "members that need 50 to 250 ms"

func mostConnections() int { return min(10_000, (descriptors()-400)*2/5) }

func connections() (all []point) {
	for _, n := range []int{1, 64, 1024, mostConnections()} {
		p := newPoint("c", fmt.Sprintf("%d connections", n))
		p.Load.Conns, p.Latency = n, n <= 1024
		p.Warm = time.Duration(n) * 400 * time.Microsecond
		all = append(all, p)
	}
	slow := newPoint("c", slowMembers)
	slow.Lean, slow.Warm, slow.Load.Conns, slow.Load.Path = true, 600*time.Millisecond, 512, "/slow"
	return append(all, slow)
}

func sizes() []point {
	small := newPoint("d", "responses of 1 KB")
	small.Load.Path, small.Load.Length = "/b1024", 1<<10
	small.Latency = true
	medium := newPoint("d", "responses of 100 KB")
	medium.Load.Path, medium.Load.Length = "/b102400", 100<<10
	medium.Unit, medium.Units = "MB", 100.0/1024
	large := newPoint("d", "responses of 10 MB")
	large.Load.Path, large.Load.Length, large.Load.Conns = "/b10485760", 10<<20, 16
	large.Unit, large.Units = "MB", 10
	upload := newPoint("d", "uploads of 100 KB")
	upload.Load.Path, upload.Load.Upload = "/up", 100<<10
	upload.Unit, upload.Units = "MB", 100.0/1024
	return []point{small, medium, large, upload}
}

func http2Streams() []point {
	p := newPoint("m", "HTTP/2")
	p.Load.Conns, p.Load.Streams = 32, 10
	p.Lean = true
	return []point{p}
}

const withoutLog = "no access log"

// logs returns the plain scenario without and with an access log.
func logs() []point {
	off := newPoint("i", withoutLog)
	json := newPoint("i", "access log in JSON")
	json.Log = "json"
	text := newPoint("i", "access log as text")
	text.Log = "text"
	all := []point{off, json, text}
	for i := range all {
		all[i].Group, all[i].Anew = "log", true
	}
	return all
}

func noKeepAlive() []point {
	p := newPoint("e", "no keep-alive")
	p.Load.Close = true
	p.Lean = true
	p.Latency = true
	return []point{p}
}

func secure() (all []point) {
	full := newPoint("f", "full handshake and one request")
	full.Unit = "handshake"
	full.Load.TLS, full.Load.Conns = tlsFull, 16
	resumed := newPoint("f", "resumed handshake and one request")
	resumed.Unit = "handshake"
	resumed.Load.TLS, resumed.Load.Conns = tlsResume, 16
	kept := newPoint("f", "open connections, responses of 100 B")
	kept.Load.TLS, kept.Lean = tlsKeep, true
	bulk := newPoint("f", "responses of 10 MB")
	bulk.Load.TLS, bulk.Load.Path, bulk.Load.Length, bulk.Load.Conns = tlsKeep, "/b10485760", 10<<20, 8
	bulk.Unit, bulk.Units = "MB", 10
	return []point{full, resumed, kept, bulk}
}

func memberCounts(counts ...int) (all []point) {
	for _, n := range counts {
		p := newPoint("h", fmt.Sprintf("%d members", n))
		p.Group = "members"
		p.Members = n
		all = append(all, p)
	}
	return all
}

func tenantCounts(counts ...int) (all []point) {
	for _, n := range counts {
		p := newPoint("h", fmt.Sprintf("%d tenants", n))
		p.Group = "tenants"
		p.Tenants = n
		p.Load.Path, p.Load.Vary = "/t/tenant%d/b100", n
		all = append(all, p)
	}
	return all
}

// sessionCounts returns points with different numbers of sessions that the
// proxy learns from the application's cookie.
func sessionCounts(counts ...int) (all []point) {
	for _, n := range counts {
		p := newPoint("h", fmt.Sprintf("%d sessions", n))
		p.Group = "sessions"
		p.Load.Learned, p.Load.Vary = true, n
		all = append(all, p)
	}
	return all
}

func hostCounts(counts ...int) (all []point) {
	for _, n := range counts {
		p := newPoint("l", fmt.Sprintf("%d hosts", n))
		p.Group = "hosts"
		p.Hosts = n
		p.Load.Host, p.Load.Vary = "h%d."+benchHost, n
		all = append(all, p)
	}
	return all
}

func sockets() []point {
	p := newPoint("j", "2,000 connections")
	p.Unit = "message"
	p.Load.Socket, p.Load.Conns = true, 2000
	p.Lean = true
	p.Latency = true
	return []point{p}
}

func reloads() []point {
	p := newPoint("k", "10 reloads a second")
	p.Load.Patient = true
	p.Reload = 100 * time.Millisecond
	p.Latency = true
	return []point{p}
}
