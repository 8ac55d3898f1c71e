package standby

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"testing"

	"jetway/test/harness"
)

// TestEarlierCookieKey: a load balancer gets its first peer. Earlier sessions
// stay on their member, with both load balancers.
func TestEarlierCookieKey(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	ports := [6]int{}
	for i := range ports {
		ports[i] = harness.FreePort(t)
	}
	var members []string
	for i := range 2 {
		members = append(members, harness.Loopback(harness.StartMember(t, fmt.Sprint("w", i+1), nil).Port))
	}
	state := harness.WithEnv("STATE_DIRECTORY=" + filepath.Join(t.TempDir(), "state"))
	key := harness.WithFile("peer.key", peerKey())
	confA := pairConf("a", ports[0], ports[1], ports[2], nil, members, "")
	alone := harness.Start(t, regexp.MustCompile(`(?m)^standby: .*$`).ReplaceAllString(confA, ""), state)

	c := &http.Client{Timeout: harness.ClientTimeout}
	request := func(port int, cookie string) (member, cookies string, err error) {
		req, _ := http.NewRequest("GET", "http://"+harness.Loopback(port)+"/", nil)
		req.Host = "as.example.com"
		if cookie != "" {
			req.Header.Set("Cookie", cookie)
		}
		return ask(c, req)
	}
	sessions := make([]nsSession, 12)
	for i := range sessions {
		member, cookies, err := request(ports[0], "")
		if err != nil || cookies == "" {
			t.Fatalf("no session: %v, cookies %q", err, cookies)
		}
		sessions[i] = nsSession{cookies, member}
	}
	alone.Stop()

	harness.Start(t, confA, key, state)
	harness.Start(t, pairConf("b", ports[3], ports[4], ports[5], []int{ports[2]}, members, ""), key)
	keepAll := func(port int) error {
		for _, s := range sessions {
			if member, _, err := request(port, s.cookie); err != nil || member != s.member {
				return fmt.Errorf("a session of %s reached %q: %v", s.member, member, err)
			}
		}
		return nil
	}
	if err := keepAll(ports[0]); err != nil {
		t.Errorf("after the restart with a standby section: %v", err)
	}
	harness.EventuallyNil(t, "the peer knows the earlier sessions", func() error { return keepAll(ports[3]) })
}
