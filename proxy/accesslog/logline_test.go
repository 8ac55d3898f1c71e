package accesslog

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/internal/journal"
	"jetway/tenant"
)

// servedOutcome returns the outcome of a plain request to one of three members.
func servedOutcome(t testing.TB) *Outcome {
	t.Helper()
	resolver, err := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "**/t/{tenant}/"}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	all, err := tenant.ParseRanges("*")
	if err != nil {
		t.Fatal(err)
	}
	router, err := balancer.NewRouter(balancer.Config{Tenants: resolver, Listeners: []balancer.Listener{{Name: "http", PublicPort: 8280}},
		Clusters: []balancer.ClusterConfig{{Service: "bench", Key: balancer.ClusterID{Domain: "bench", SubDomain: "worker"}, Hosts: []string{"bench.test"},
			TenantRanges: all, Balance: "least_requests", Retry: balancer.Retry{TotalAttempts: 2, Budget: 0.2}}}},
		balancer.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var members []balancer.Member
	for _, id := range []string{"m0", "m1", "m2"} {
		members = append(members, balancer.Member{ID: id, Domain: "bench", Host: "127.0.0.2", HTTP: 39763, Weight: 1})
	}
	router.SetMembers(members)
	var decision balancer.RoutingDecision
	now := time.Now()
	if r := router.Table().Route(&balancer.Request{Host: []byte("bench.test"), Path: []byte("/b100"), Listener: "http", PublicPort: 8280, Now: now.UnixNano()}, &decision); r != balancer.OK {
		t.Fatal(r)
	}
	client := netip.MustParseAddr("127.0.0.1")
	return &Outcome{StartedAt: now, Client: client, Listener: "http", Method: []byte("GET"), Target: []byte("/b100"), Host: []byte("bench.test"), Protocol: "HTTP/1.1",
		RequestID: []byte("0123456789abcdef0123456789abcdef"), Generation: 3, RoutingDecision: &decision, Endpoint: decision.Pick(now.UnixNano(), nil), Attempts: 1, ReusedConnection: true,
		ResponseTime: 1234 * time.Microsecond, TotalTime: 1301 * time.Microsecond, BytesFromClient: 83, BytesToClient: 163, Status: 200, Phase: "done", RouteTexts: new(RouteTexts)}
}

// TestAccessLogFields: a line with all values has each field of
// docs/troubleshooting.md once.
func TestAccessLogFields(t *testing.T) {
	o := servedOutcome(t)
	list, err := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 42}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	resolver, err := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "**/t/{tenant}/"}}}, list)
	if err != nil {
		t.Fatal(err)
	}
	resolver.Resolve(&o.RoutingDecision.Tenant, resolver.Identifier("bench"), &tenant.Request{Path: []byte("/t/acme/"), Now: o.StartedAt.UnixNano()})
	o.TLS, o.SNI, o.Session, o.Status, o.Reason, o.Phase = true, "bench.test", balancer.SessionKept, 502, "member_disconnected", "wait"
	o.EndedBy = "member"
	o.StartedAt = time.Unix(1700000000, 7e6).UTC()
	o.HeaderReadTime, o.TimeBeforeFirstAttempt, o.ConnectTime = time.Millisecond, 2*time.Second, 3*time.Microsecond
	o.Method = []byte("POST")
	id := string(o.RequestID)
	member := o.Endpoint.Upstream.Member().ID
	json := &Log{Config: Config{Format: JSON}}
	text := &Log{Config: Config{Format: Text}}
	for range 2 { // newly formatted, and from the stored text
		if got, want := string(json.appendJSON(nil, o)), `{"time":"2023-11-14T22:13:20.007Z","client":"127.0.0.1","listener":"http","tls":true,"sni":"bench.test",`+
			`"method":"POST","host":"bench.test","target":"/b100","proto":"HTTP/1.1","status":502,"bytes_in":83,"bytes_out":163,"request_id":"`+id+`",`+
			`"tenant":"acme","tenant_id":42,"tenant_state":"known","service":"bench","domain":"bench","sub_domain":"worker","member":"`+member+`",`+
			`"address":"127.0.0.2:39763","attempts":1,"reused":true,"session":"kept","reason":"member_disconnected","ended_by":"member","phase":"wait",`+
			`"generation":3,"t_client":0.001000,"t_queue":2,"t_connect":0.000003,"t_response":0.001234,"t_total":0.001301}`+"\n"; got != want {
			t.Fatalf("%swant\n%s", got, want)
		}
		if got, want := string(text.appendText(nil, o)), `127.0.0.1 - acme [14/Nov/2023:22:13:20 +0000] "POST /b100 HTTP/1.1" 502 163 bench.test bench bench/worker `+
			member+` kept member_disconnected 1 1/2000/0.003/1.234/1.301 83 `+id+` kept tls bench.test 3`+"\n"; got != want {
			t.Fatalf("%swant\n%s", got, want)
		}
	}
}

// TestTextIDInAccessLog: a reader of JSON gets the ID that the directory and the bills have.
func TestTextIDInAccessLog(t *testing.T) {
	o := servedOutcome(t)
	f := &o.RoutingDecision.Tenant
	f.Outcome, f.ID, f.TextID = tenant.Known, 42, `müller "a\b"`
	line := (&Log{Config: Config{Format: JSON}}).appendJSON(nil, o)
	var got map[string]any
	if err := json.Unmarshal(line, &got); err != nil || got["tenant_text_id"] != f.TextID {
		t.Errorf("%s%v", line, err)
	}
}

// TestAccessLogOfManyWays: the stored text of an endpoint is used only for
// requests with the same service and cluster, and there is a limit for these
// texts.
func TestAccessLogOfManyWays(t *testing.T) {
	o := servedOutcome(t)
	host, cluster := *o.RoutingDecision.Host, *o.RoutingDecision.Cluster
	for range 2 {
		for i := range 3 * len(RouteTexts{}) {
			name := fmt.Sprintf("way%d", i)
			host.Service = name
			cluster.Config = &balancer.ClusterConfig{Key: balancer.ClusterID{Domain: "bench", SubDomain: name}}
			o.RoutingDecision.Host, o.RoutingDecision.Cluster = &host, &cluster
			for format, want := range map[Format]string{
				JSON: `"service":"` + name + `","domain":"bench","sub_domain":"` + name + `","member":"m`,
				Text: ` ` + name + ` bench/` + name + ` m`} {
				l := &Log{Config: Config{Format: format}}
				if got := string(l.appendRoute(nil, o)); !strings.Contains(got, want) {
					t.Fatalf("%s, want %s", got, want)
				}
			}
		}
	}
}

func TestAccessLogAllocatesNothing(t *testing.T) {
	for _, format := range []Format{JSON, Text} {
		l := &Log{Config: Config{Format: format}, out: journal.New()}
		for _, o := range []*Outcome{servedOutcome(t), outcomeOf([]byte("/some/\\/path"))} {
			l.Write(1, o)
			if n := testing.AllocsPerRun(1000, func() { l.Write(1, o) }); n > 0.1 {
				t.Fatalf("%s: %v allocations", format, n)
			}
		}
	}
}

// BenchmarkAccessLogFile measures all costs of a line, including the write to a
// file.
func BenchmarkAccessLogFile(b *testing.B) {
	for _, format := range []Format{JSON, Text} {
		b.Run(string(format), func(b *testing.B) {
			l := &Log{Config: Config{Format: format}, out: journal.New()}
			commit, _, err := l.out.Prepare(filepath.Join(b.TempDir(), "access.log"))
			if err != nil {
				b.Fatal(err)
			}
			commit()
			ctx, cancel := context.WithCancel(context.Background())
			ended := make(chan error)
			go func() { ended <- l.out.Run(ctx, func(err error) { b.Error(err) }) }()
			o := servedOutcome(b)
			b.ReportAllocs()
			var dropped uint64
			for i := 0; b.Loop(); i++ {
				if l.Write(1, o); i%64 != 0 {
					continue
				}
				runtime.Gosched()                            // requests do the same when they wait for clients and members
				if n := l.out.Stats().Dropped; n > dropped { // a gigabyte a second can be too much for the disk
					dropped = n
					time.Sleep(time.Millisecond)
				}
			}
			if n := l.out.Stats().Dropped; n > uint64(b.N/10) {
				b.Fatalf("%d of %d lines dropped", n, b.N)
			}
			cancel()
			if err := <-ended; err != nil {
				b.Fatal(err)
			}
		})
	}
}

// BenchmarkAccessLogLine measures only the formatting of a line.
func BenchmarkAccessLogLine(b *testing.B) {
	for _, format := range []Format{JSON, Text} {
		b.Run(string(format), func(b *testing.B) {
			l := &Log{Config: Config{Format: format}, out: journal.New()}
			o := servedOutcome(b)
			var line []byte
			b.ReportAllocs()
			for b.Loop() {
				if format == JSON {
					line = l.appendJSON(line[:0], o)
				} else {
					line = l.appendText(line[:0], o)
				}
			}
			b.ReportMetric(float64(len(line)), "B/line")
			b.Log(string(line))
		})
	}
}
