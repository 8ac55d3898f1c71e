package admin

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// link returns the secret of a new login link.
func (f *fixture) link(t *testing.T) string {
	t.Helper()
	var v LoginLink
	w := f.do(request("POST", loginLinkPath))
	if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil || w.Code != 200 {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	_, secret, ok := strings.Cut(v.URL, "/#login=") // browsers do not send the part after #
	if !ok || len(secret) < 26 {
		t.Fatalf("link %q", v.URL)
	}
	return secret
}

// logIn sends the secret of a link, or a token.
func (f *fixture) logIn(secret string) *httptest.ResponseRecorder {
	r := stranger("POST", loginPath)
	r.Header.Set("Authorization", "Bearer "+secret)
	return f.do(r)
}

// with returns a request of a browser that has the cookie of a login.
func with(login *httptest.ResponseRecorder, method, path string, fields ...string) *http.Request {
	r := stranger(method, path)
	for _, c := range login.Result().Cookies() {
		r.AddCookie(c)
	}
	for i := 0; i+1 < len(fields); i += 2 {
		r.Header.Set(fields[i], fields[i+1])
	}
	return r
}

const secretPath = "/api/v1/config" // only operators may read it

func newLoginFixture(t *testing.T) *fixture {
	t.Helper()
	s := newFixture(t, Config{Address: "127.0.0.1:0", FailIfAddressInUse: true, TokenFile: tokens(t, "alice 0123456789abcdef-alice\nbob 0123456789abcdef-bob read\n")})
	if err := s.listenTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.listener.Close() })
	return s
}

func TestLoginLink(t *testing.T) {
	s := newLoginFixture(t)
	secret := s.link(t)
	login := s.logIn(secret)
	if c := login.Header().Get("Set-Cookie"); login.Code != 200 || !strings.HasPrefix(c, "jetway-9280=") || !strings.HasSuffix(c, "; Path=/api/; HttpOnly; SameSite=Strict") {
		t.Fatalf("%d %s, cookie %q", login.Code, login.Body, c)
	}
	f := func(why string, r *http.Request, status int) {
		t.Helper()
		before := s.reloads.Load()
		if w := s.do(r); w.Code != status {
			t.Errorf("%s: %d %s, want %d", why, w.Code, w.Body, status)
		}
		if s.reloads.Load() != before {
			t.Errorf("%s: changed something", why)
		}
	}
	f("without a login", stranger("GET", secretPath), 401)
	f("the page", with(login, "GET", secretPath, "Sec-Fetch-Site", "same-origin"), 200)
	f("an address that the user has typed", with(login, "GET", secretPath, "Sec-Fetch-Site", "none"), 200)
	f("another website", with(login, "GET", secretPath, "Sec-Fetch-Site", "cross-site"), 401)
	f("another port of this machine", with(login, "GET", secretPath, "Sec-Fetch-Site", "same-site"), 401)
	f("another website explains", with(login, "POST", explainPath, "Origin", "http://evil.example"), 403)
	f("a name that was made to point here", func() *http.Request {
		r := with(login, "GET", secretPath)
		r.Host = "rebound.example:9280"
		return r
	}(), 403)
	f("a change", with(login, "POST", "/api/v1/reload"), 401)
	f("a change that would change nothing", with(login, "POST", "/api/v1/reload?dry_run=1"), 401)
	f("a change from the page itself", with(login, "POST", "/api/v1/members/w2/drain", "Origin", "http://127.0.0.1:9280", "Sec-Fetch-Site", "same-origin"), 401)
	f("another link", with(login, "POST", loginLinkPath), 403)
	f("a longer login", with(login, "POST", loginPath), 401)
	f("the link as token", with(login, "POST", "/api/v1/reload", "Authorization", "Bearer "+s.link(t)), 401)
	if w := s.logIn(secret); w.Code != 401 || len(w.Result().Cookies()) > 0 {
		t.Errorf("the second use of a link: %d %s", w.Code, w.Body)
	}
	f("the page after the second use", with(login, "GET", secretPath), 200)

	s.do(with(login, "POST", logoutPath))
	f("after the logout", with(login, "GET", secretPath), 401)
	if log := s.log.String(); !strings.Contains(log, "operator logged in") || strings.Contains(log, secret) || strings.Contains(log, login.Result().Cookies()[0].Value) {
		t.Errorf("the log does not have the login, or has its secret: %s", log)
	}
}

func TestLoginWithToken(t *testing.T) {
	s := newLoginFixture(t)
	alice, bob := s.logIn("0123456789abcdef-alice"), s.logIn("0123456789abcdef-bob")
	f := func(login *httptest.ResponseRecorder, method, path string, status int) {
		t.Helper()
		if w := s.do(with(login, method, path)); w.Code != status {
			t.Errorf("%s %s = %d %s, want %d", method, path, w.Code, w.Body, status)
		}
	}
	f(alice, "GET", secretPath, 200)
	f(alice, "POST", "/api/v1/reload", 401)
	f(bob, "GET", secretPath, 200)
	who := func(login *httptest.ResponseRecorder) (v Whoami) {
		if err := json.Unmarshal(s.do(with(login, "GET", whoamiPath)).Body.Bytes(), &v); err != nil {
			t.Error(err)
		}
		return v
	}
	if v := who(alice); v.Operator != "alice" || v.LoginEnd == nil || !v.AcceptsTokens {
		t.Errorf("alice is %+v", v)
	}
	if v := who(httptest.NewRecorder()); v.Operator != "" || v.LoginEnd != nil || !v.PublicAccess {
		t.Errorf("a stranger is %+v", v)
	}
	// Without alice's token, her login is not valid any more. That of bob is.
	if err := os.WriteFile(s.cfg.TokenFile, []byte("bob 0123456789abcdef-bob read\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	commit, err := s.Prepare(s.cfg)
	if err != nil {
		t.Fatal(err)
	}
	commit()
	f(alice, "GET", secretPath, 401)
	f(bob, "GET", secretPath, 200)
	r := stranger("POST", loginPath)
	r.Header.Set("Authorization", "Bearer 0123456789abcdef-bob")
	r.TLS = &tls.ConnectionState{}
	if c := s.do(r).Header().Get("Set-Cookie"); !strings.Contains(c, "; Secure;") {
		t.Errorf("cookie over TLS: %q", c)
	}
}

// TestLoginGuesses: guesses are refused and soon limited. A valid link still
// works.
func TestLoginGuesses(t *testing.T) {
	s := newLoginFixture(t)
	secret := s.link(t)
	got := map[int]int{}
	for i := range 500 {
		got[s.logIn(fmt.Sprintf("guess-%d", i)).Code]++
		got[s.do(with(httptest.NewRecorder(), "GET", secretPath, "Cookie", fmt.Sprintf("jetway-9280=%d", i))).Code]++
	}
	if got[429] < 900 || got[401]+got[429] != 1000 {
		t.Errorf("responses to guesses: %v", got)
	}
	if w := s.logIn(secret); w.Code != 200 {
		t.Errorf("a valid link after that: %d %s", w.Code, w.Body)
	}
}

func TestLoginsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		a := s.auth.Load()
		links := &s.loginLinks
		first, _ := links.issue(operator{name: "a"}, a)
		time.Sleep(loginLinkAge - time.Second)
		if _, ok := links.find(first, a); !ok {
			t.Error("the link is invalid too early")
		}
		time.Sleep(time.Second)
		if _, ok := links.find(first, a); ok {
			t.Error("the link is still valid")
		}
		first, _ = links.issue(operator{name: "a"}, a)
		for range loginLinksMax {
			links.issue(operator{name: "b"}, a)
		}
		if _, ok := links.find(first, a); ok || len(links.list) != loginLinksMax {
			t.Errorf("%d links, and the oldest one is valid: %v", len(links.list), ok)
		}
		if _, ok := links.find("", a); ok {
			t.Error("no secret is a valid one")
		}
		other := *a
		other.socketGroup = 7
		last, _ := links.issue(operator{name: "c"}, a)
		if _, ok := links.find(last, &other); ok {
			t.Error("the login is valid although another group may use the socket")
		}
	})
}
