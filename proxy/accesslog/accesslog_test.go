package accesslog

import (
	"encoding/json"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
)

// outcomeOf returns an outcome with this value in everything that an attacker
// can choose.
func outcomeOf(hostile []byte) *Outcome {
	decision := balancer.RoutingDecision{Host: &balancer.Host{Service: "s"}}
	return &Outcome{StartedAt: time.Unix(1700000000, 1e6), Client: netip.MustParseAddr("10.0.0.1"), Listener: "http",
		Method: hostile, Target: hostile, Host: hostile, RequestID: hostile, SNI: string(hostile), TLS: true, RoutingDecision: &decision, Status: 200,
		TotalTime: 1500 * time.Microsecond}
}

// FuzzAccessLogInjection: no data of a client can begin a new line or a new
// field.
func FuzzAccessLogInjection(f *testing.F) {
	f.Add([]byte("/a\" 200 5\n10.0.0.1 - - [x] \"GET / HTTP/1.1\" 200 0"))
	f.Add([]byte(`","status":500,"x":"`))
	f.Add([]byte{0xff, 0x00, 0x7f, 0xe2, 0x80, 0xa8, '\\'})
	text := regexp.MustCompile(`^10\.0\.0\.1 - - \[[^\]]+\] "[^"]+" 200 0 [^ ]+ s - - none - 0 0/0/0/0/1\.500 0 [^ ]+ - tls [^ ]+ 0\n$`)
	f.Fuzz(func(t *testing.T, hostile []byte) {
		o := outcomeOf(hostile)
		l := &Log{Config: Config{Format: JSON}}
		line := l.appendJSON(nil, o)
		var v map[string]any
		if err := json.Unmarshal(line, &v); err != nil || strings.Count(string(line), "\n") != 1 || v["status"] != 200.0 {
			t.Fatalf("%v: %q", err, line)
		}
		l = &Log{Config: Config{Format: Text}}
		if line := l.appendText(nil, o); !text.Match(line) {
			t.Fatalf("%q", line)
		}
	})
}

func TestAccessLogWants(t *testing.T) {
	f := func(c Config, o Outcome, want int) { // of 100 requests
		t.Helper()
		l, got := &Log{Config: c}, 0
		for range 100 {
			if l.ShouldLog(o.Status, o.TotalTime) {
				got++
			}
		}
		if got != want {
			t.Fatalf("%+v of %d %s: %d of 100, want %d", c, o.Status, o.TotalTime, got, want)
		}
	}
	f(Config{}, Outcome{Status: 200}, 100)
	f(Config{SampleEvery: 10}, Outcome{Status: 200}, 10)
	f(Config{SampleEvery: 10}, Outcome{Status: 503}, 100)
	f(Config{SampleEvery: 10, Slow: time.Second}, Outcome{Status: 200, TotalTime: time.Second}, 100)
	f(Config{MinStatus: 400}, Outcome{Status: 200}, 0)
	f(Config{MinStatus: 400}, Outcome{Status: 404}, 100)
	f(Config{MinStatus: 400, Slow: time.Second}, Outcome{Status: 200, TotalTime: 2 * time.Second}, 100)
}

func TestAccessLogHidesQueries(t *testing.T) {
	f := func(target, want string) {
		t.Helper()
		l := &Log{Config: Config{HideQuery: true}}
		if got := string(l.loggedTarget(&Outcome{Target: []byte(target)})); got != want {
			t.Fatalf("%q is written as %q, want %q", target, got, want)
		}
	}
	f("/a?token=x", "/a?")
	f("/a", "/a")
	f("http://ann:secret@a.test/@ann", "http://******@a.test/@ann")
	f("/"+strings.Repeat("x", 2*loggedTargetMax), "/"+strings.Repeat("x", loggedTargetMax-1))
}

func TestAccessLogHidesSessionIDs(t *testing.T) {
	cluster := &balancer.Cluster{Config: &balancer.ClusterConfig{Affinity: balancer.Affinity{Cookies: []string{"SID"}}}}
	f := func(c *balancer.Cluster, target, want string) {
		t.Helper()
		o := &Outcome{Target: []byte(target), RoutingDecision: &balancer.RoutingDecision{Cluster: c}}
		if got := string(new(Log).loggedTarget(o)); got != want || string(o.Target) != target {
			t.Errorf("%q is written as %q, want %q", target, got, want)
		}
	}
	f(nil, "/cart;jsessionid=5F2A", "/cart;jsessionid=******")
	f(cluster, "/a;v=1;JSESSIONID=5F2A/b;jsessionid=7?q=1", "/a;v=1;JSESSIONID=******/b;jsessionid=******?q=1")
	f(nil, "/a;sid=1;jsessionid=", "/a;sid=******;jsessionid=")
	f(nil, "http://user:se;cr=et@a.test/", "http://******@a.test/")
	f(nil, "user:secret@a.test:443", "******@a.test:443")
	f(cluster, "/a;sid=1;jsessionid=2", "/a;sid=******;jsessionid=******")
	f(cluster, "/a?b;sid=1", "/a?b;sid=1")
}

func TestAppendFixed(t *testing.T) {
	f := func(d time.Duration, millis, seconds string) {
		t.Helper()
		if m, s := string(appendMillis(nil, d)), string(appendSeconds(nil, d)); m != millis || s != seconds {
			t.Fatalf("%s = %s ms, %s s, want %s, %s", d, m, s, millis, seconds)
		}
	}
	f(0, "0", "0")
	f(-time.Second, "0", "0")
	f(1500*time.Microsecond, "1.500", "0.001500")
	f(time.Second, "1000", "1")
	f(61*time.Second+7*time.Microsecond, "61000.007", "61.000007")
}
