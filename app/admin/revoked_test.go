package admin

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"jetway/app/order"
)

// heldBack sends a request to admin.host, without its body. finish sends that, and returns the response.
func (f *fixture) heldBack(token, path string) (finish func(body string) *httptest.ResponseRecorder) {
	return heldBackAt(f.onHost, token, path)
}

func heldBackAt(send func(*http.Request) *httptest.ResponseRecorder, token, path string) func(string) *httptest.ResponseRecorder {
	r, done := bearing(token, stranger(http.MethodPost, path)), make(chan *httptest.ResponseRecorder)
	in, out := io.Pipe()
	r.Body, r.ContentLength = in, -1
	go func() { done <- send(r) }()
	synctest.Wait()
	return func(body string) *httptest.ResponseRecorder {
		io.Copy(out, strings.NewReader(body))
		out.Close()
		return <-done
	}
}

// TestRevocationEndsSlowRequests: a client can take its time with a body, and write it after the revocation of its token.
func TestRevocationEndsSlowRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		f := func(path, body string, isRevoked bool, status int) {
			t.Helper()
			finish := s.heldBack(s.token(t, "ann", "all"), path)
			if isRevoked {
				s.do(request("DELETE", "/api/v1/tokens/ann"))
			}
			if w := finish(body); w.Code != status {
				t.Errorf("%s: %d, want %d: %s", path, w.Code, status, w.Body)
			}
		}
		f("/api/v1/tokens", `{"name": "next", "scope": "all"}`, true, 401)
		f("/api/v1/tokens?name=third&scope=all", "", true, 401)
		f("/api/v1/log-level", `{"level": "error"}`, true, 401)
		f("/api/v1/tokens", `{"name": "bob", "scope": "all"}`, false, 201)
	})
}

// TestTokenCannotPreventItsRevocation: slow bodies keep all places of the tokens.
func TestTokenCannotPreventItsRevocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		token := s.token(t, "ann", "read")
		for range requestSlotsMax {
			defer s.heldBack(token, explainPath)("")
		}
		if w := s.do(request("DELETE", "/api/v1/tokens/ann")); w.Code != 200 {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}

// TestFormerGroupLosesItsConnections: a connection on the socket can stay open for any time.
func TestFormerGroupLosesItsConnections(t *testing.T) {
	s := newFixture(t, Config{SocketGroup: "4242"})
	f := func(group string, uid, status int) {
		t.Helper()
		commit, err := s.Prepare(Config{SocketGroup: group})
		if err != nil {
			t.Fatal(err)
		}
		commit()
		r := stranger("POST", "/api/v1/reload")
		w := s.do(r.WithContext(withConn(r.Context(), &operatorConn{uid: uid, group: 4242})))
		if w.Code != status || (w.Header().Get("Connection") == "close") != (status == 401) {
			t.Errorf("with the group %q, user %d gets %d, %v", group, uid, w.Code, w.Header())
		}
	}
	own := os.Geteuid()
	f("4242", own+1, 200)
	f("4243", own+1, 401)
	f("", own+1, 401)
	f("", own, 200)
	f("", 0, 200)
}

// TestFollowTokens: without a reload that succeeds, the token file can take rights, but give none.
func TestFollowTokens(t *testing.T) {
	const ann, bob, eve = "0123456789abcdef-ann", "0123456789abcdef-bob", "0123456789abcdef-eve"
	const first = "ann " + ann + "\nbob " + bob + " read\n"
	file := tokens(t, first)
	s := newFixture(t, Config{TokenFile: file})
	expect := func(want ...order.Scope) {
		t.Helper()
		s.FollowTokens()
		for i, token := range []string{ann, bob, eve} {
			if who, _ := s.identify(bearing(token, stranger(http.MethodGet, whoamiPath))); who.scope != want[i] {
				t.Errorf("%s has the scope %q, want %q", token, who.scope, want[i])
			}
		}
	}
	f := func(text string, want ...order.Scope) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		expect(want...)
	}
	f("ann "+eve+"\nbob "+bob+" read\n", "", "read", "")
	f("ann short\nbob "+bob+" read\n", "", "read", "")
	f("ann "+ann+" read\nbob "+bob+"\n", "read", "read", "")
	f("# ann "+ann+"\n", "", "", "")
	f(first, "all", "read", "") // the file was only half written
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	expect("all", "read", "")
}

// TestReplacedProcessTakesNoTokenOfTheFile: after an upgrade, only the new process learns that such a token is removed.
func TestReplacedProcessTakesNoTokenOfTheFile(t *testing.T) {
	const ofFile = "0123456789abcdef-bob"
	s := newFixture(t, Config{TokenFile: tokens(t, "bob "+ofFile+"\n")})
	f := func(token string, status int) {
		t.Helper()
		if w := s.onHost(bearing(token, stranger(http.MethodGet, "/api/v1/config"))); w.Code != status {
			t.Errorf("%d, want %d: %s", w.Code, status, w.Body)
		}
	}
	stored := s.token(t, "ann", "read")
	f(ofFile, 200)
	close(s.stopping)
	f(ofFile, 503)
	f(stored, 200)
}

// TestReplacedProcessEndsSlowRequestsOfTheFile: the body can come after an upgrade, and after the removal of the token.
func TestReplacedProcessEndsSlowRequestsOfTheFile(t *testing.T) {
	const ofFile = "0123456789abcdef-bob"
	file := tokens(t, "bob "+ofFile+"\n")
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{TokenFile: file})
		token, level := s.heldBack(ofFile, "/api/v1/tokens"), s.heldBack(ofFile, "/api/v1/log-level")
		stored := s.heldBack(s.token(t, "ann", "all"), "/api/v1/tokens")
		atAddress := heldBackAt(s.do, ofFile, "/api/v1/tokens")
		close(s.stopping)
		f := func(w *httptest.ResponseRecorder, status int) {
			t.Helper()
			if w.Code != status {
				t.Errorf("%d, want %d: %s", w.Code, status, w.Body)
			}
		}
		f(token(`{"name": "next", "scope": "all"}`), 503)
		f(level(`{"level": "error"}`), 503)
		f(atAddress(`{"name": "next", "scope": "all"}`), 503)
		f(stored(`{"name": "third", "scope": "all"}`), 201)
	})
}
