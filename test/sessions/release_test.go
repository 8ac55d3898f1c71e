package sessions

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// TestEndOfRelease: the new servers become the members of the old domain, and their users stay in every mode. They do
// so also if they only return after a restart and the start of the next release.
func TestEndOfRelease(t *testing.T) {
	harness.Thorough(t)
	for _, mode := range []string{"cookie", "route", "learn", "source, source: 'header:X-User'"} {
		t.Run(mode, func(t *testing.T) {
			harness.Parallel(t)
			playEndOfRelease(t, mode)
		})
	}
}

func playEndOfRelease(t *testing.T, mode string) {
	var logins atomic.Int64
	server := func(name string) string {
		return harness.Loopback(harness.StartMember(t, name, func(c *harness.MemberConn, r *harness.Request) {
			cookie := ""
			if strings.HasPrefix(r.Line, "GET /login ") {
				cookie = fmt.Sprintf("Set-Cookie: JSESSIONID=s%d\r\n", logins.Add(1))
			}
			c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\n%sContent-Length: %d\r\n\r\n%s", cookie, len(name), name))
		}).Port)
	}
	old, next := server("old"), server("a")+", "+server("b")+", "+server("c")
	address, admin := harness.Loopback(harness.FreePort(t)), harness.Loopback(harness.FreePort(t))
	conf := func(members, domains string) string {
		return fmt.Sprintf(`loadbalancer:
  listeners: [{address: %q}]
  admin: {address: %q}
services: {app: {hosts: ["*"], members: [%s], health: {type: none, slow_start: 0s}, affinity: {mode: %s}%s}}
`, address, admin, members, mode, domains)
	}
	j := harness.Start(t, conf(old, ", domains: {next: {members: ["+next+"]}}"))
	order := func(path, body string) {
		t.Helper()
		harness.EventuallyNil(t, path, func() error {
			status, text := j.Call("POST", "/api/v1/services/app/release/"+path, body,
				"Content-Type", "application/json")
			if status/100 != 2 {
				return fmt.Errorf("%d: %s", status, text)
			}
			return nil
		})
	}
	reload := func(text string) {
		t.Helper()
		if ok, why := j.ReloadAndWait(t, text); !ok {
			t.Fatal(why)
		}
	}
	users, homes := make([]*http.Client, 24), make([]string, 24)
	get := func(user int, path string) string {
		req, _ := http.NewRequest("GET", "http://"+address+path, nil)
		req.Header.Set("X-User", fmt.Sprint(user))
		res, err := users[user].Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		name, _ := io.ReadAll(res.Body)
		return string(name)
	}
	wantAtHome := func(when string, count int) {
		t.Helper()
		for user := count - 1; user >= 0; user-- { // in another order than that of the logins
			if got := get(user, "/"); got != homes[user] || got == "old" {
				t.Fatalf("%s: user %d is at %s, not at %s", when, user, got, homes[user])
			}
		}
	}
	order("start?to=next&percent=100", "")
	order("finish", "")
	for user := range users {
		jar, _ := cookiejar.New(nil)
		users[user] = &http.Client{Jar: jar, Timeout: harness.ClientTimeout,
			Transport: &http.Transport{DisableKeepAlives: true}}
		homes[user] = get(user, "/login")
	}
	reload(conf(next, ""))
	wantAtHome("after the reload", len(users)/2)
	reload(conf(next, ", domains: {later: {members: ["+old+"]}}"))
	order("start?to=later&tenants=acme", "")
	j.Stop()
	j.StartAgain(t)
	wantAtHome("after the next release and a restart", len(users))
}
