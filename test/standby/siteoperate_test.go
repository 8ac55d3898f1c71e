package standby

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

const insideEnv = "JETWAY_TEST_SITES_INSIDE"

// TestSilentLink: the network drops what a site sends to the other one, and then also what comes back. Users with a
// session at the other site continue here, and other users notice nothing.
func TestSilentLink(t *testing.T) {
	harness.Thorough(t)
	if os.Getenv(insideEnv) == "" {
		harness.Parallel(t)
		harness.InNamespace(t, insideEnv+"=1")
		return
	}
	sites := startSites(t, options{service: "    affinity: {mode: cookie}\n", connect: "5s"})
	eu, us := sites[0], sites[1]
	load := harness.StartLoad(t, "", eu.HTTP, get, 2, 10*time.Millisecond)
	_, port, _ := net.SplitHostPort(us.Link)
	nft := func(rules string) {
		t.Helper()
		if out, err := exec.Command("nft", rules).CombinedOutput(); err != nil {
			t.Fatalf("nft: %v: %s", err, out)
		}
	}
	for _, drop := range []string{"tcp dport " + port + " drop", "tcp dport " + port + " drop; tcp sport " + port + " drop"} {
		first := us.exchange(t, get)
		request := strings.Replace(get, "Host:", cookie(first)+"Host:", 1)
		if a := eu.exchange(t, request); string(a.Body) != string(first.Body) {
			t.Fatalf("%q, want the member of the session: %q", a.Body, first.Body)
		}
		nft("add table ip cut; add chain ip cut in { type filter hook input priority 0; " + drop + "; }")
		start := time.Now()
		if a := eu.exchange(t, request); a.Status != 200 || !strings.HasPrefix(string(a.Body), "eu") || cookie(a) == "" {
			t.Errorf("%s: %d %q with cookie %q, want a new session at eu", drop, a.Status, a.Body, cookie(a))
		}
		t.Logf("%s: response after %v", drop, time.Since(start))
		nft("delete table ip cut")
		eu.awaitSite(t, "us", "up")
	}
	load.StopClean(t)
}

// TestUpgradeAcrossLink: no request fails while the load balancers of both sites are replaced, although all of them go
// to the other site.
func TestUpgradeAcrossLink(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	sites := startSites(t, options{})
	sites[0].close()
	post := strings.Replace(get, "GET", "POST", 1)
	post = strings.Replace(post, "\r\n\r\n", "\r\nContent-Length: 5\r\n\r\nhello", 1)
	sites[0].exchange(t, get) // from now on, the members of eu are known to be gone
	loads := []*harness.Load{harness.StartLoad(t, "", sites[0].HTTP, get, 2, 5*time.Millisecond),
		harness.StartLoad(t, "", sites[0].HTTP, post, 2, 5*time.Millisecond)}
	for _, s := range []*site{sites[1], sites[0]} {
		if out, err := s.Upgrade(t); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		for _, l := range loads {
			l.Reach(t, l.Done.Load()+50)
		}
	}
	for _, l := range loads {
		l.StopClean(t)
	}
}

// TestFullSite: a site that was full gets requests again as soon as some of its requests have ended.
func TestFullSite(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	sites := startSites(t, options{service: "    member_capacity: 5\n"})
	eu, us := sites[0], sites[1]
	var release [2]func()
	for i, s := range sites {
		var script harness.Script
		script, release[i] = hanging(t)
		for _, m := range s.members {
			m.SetScript(script)
		}
	}
	const busy = 10 // all places
	eu.hang(t, busy)
	var there []*harness.Client
	for eu.arrived() == busy { // until us is full
		c := harness.Dial(t, eu.HTTP)
		c.Send("GET /hang HTTP/1.1\r\nHost: app.test\r\n\r\n")
		harness.Eventually(t, "the request has arrived", func() bool { return us.arrived() > len(there) || eu.arrived() > busy })
		if there = append(there, c); len(there) > busy {
			t.Fatal("us never was full")
		}
	}
	release[1]()
	for _, c := range there[:len(there)-1] {
		if _, err := c.Await("GET", harness.ClientTimeout); err != nil {
			t.Fatal(err)
		}
	}
	if a := eu.exchange(t, get); !strings.HasPrefix(string(a.Body), "us") {
		t.Errorf("%q, want a member of us", a.Body)
	}
}
