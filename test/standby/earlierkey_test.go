package standby

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestEarlierCookieKey: a load balancer gets its first peer. Earlier sessions
// stay on their member, with both load balancers.
func TestEarlierCookieKey(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var members []string
	for i := range 2 {
		members = append(members, harness.Loopback(harness.StartMember(t, fmt.Sprint("w", i+1), nil).Port))
	}
	state := harness.WithEnv("STATE_DIRECTORY=" + filepath.Join(t.TempDir(), "state"))
	a, b := newPair(t)
	text := pairConf(members, "")
	alone := harness.Start(t, strings.Replace(a.Config(text), a.Standby(), "", 1), state)

	c := &http.Client{Timeout: harness.ClientTimeout}
	request := func(at *harness.Node, cookie string) (member, cookies string, err error) {
		req, _ := http.NewRequest("GET", "http://"+at.HTTP+"/", nil)
		req.Host = "as.example.com"
		if cookie != "" {
			req.Header.Set("Cookie", cookie)
		}
		return ask(c, req)
	}
	sessions := make([]nsSession, 12)
	for i := range sessions {
		member, cookies, err := request(a, "")
		if err != nil || cookies == "" {
			t.Fatalf("no session: %v, cookies %q", err, cookies)
		}
		sessions[i] = nsSession{cookies, member}
	}
	alone.Stop()

	a.Start(text, state)
	b.Start(text)
	keepAll := func(at *harness.Node) error {
		for _, s := range sessions {
			if member, _, err := request(at, s.cookie); err != nil || member != s.member {
				return fmt.Errorf("a session of %s reached %q: %v", s.member, member, err)
			}
		}
		return nil
	}
	if err := keepAll(a); err != nil {
		t.Errorf("after the restart with a standby section: %v", err)
	}
	harness.EventuallyNil(t, "the peer knows the earlier sessions", func() error { return keepAll(b) })
}
