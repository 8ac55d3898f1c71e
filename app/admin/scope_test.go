package admin

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/order"
	"jetway/internal/store"
	"jetway/test/harness"
)

// token returns a new token. value is that of its record, without the name.
func (f *fixture) token(t *testing.T, name, value string) string {
	t.Helper()
	w := f.do(request("POST", "/api/v1/tokens?scope=read&name="+name))
	var v order.NewToken
	if json.Unmarshal(w.Body.Bytes(), &v); w.Code != 201 {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	tokens := f.deps.Orders.Table(order.Tokens)
	for _, r := range tokens.Select(func(r store.Record) bool { return r.IsOn() && r.Value == name+" read" }) {
		tokens.Order(t.Context(), store.Order{Plan: store.Put(store.Record{Key: r.Key, Value: name + " " + value})})
	}
	return v.Secret
}

func bearing(token string, r *http.Request) *http.Request {
	r.Header.Set("Authorization", "Bearer "+token)
	return r
}

func (f *fixture) onHost(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	f.ServeHost(w, r)
	return w
}

// TestEveryRouteAndScope has all that a narrow scope can reach. A route that is not named here must be closed to it.
func TestEveryRouteAndScope(t *testing.T) {
	harness.Thorough(t)
	const anyToken = `GET /(ping|ready|api/v1/(whoami|openapi.json))`
	const operate = `/api/v1/tenants/\{\w+\}/(pause|resume|cutover.*|move|trace|orders/.*|id)`
	open := map[string]string{
		"":              `GET /api/v1/whoami`,
		"unknown":       `GET /api/v1/whoami`,
		"all":           `.*`,
		"read":          `GET /(ping|ready|metrics|version|api/.*)|POST /api/v1/(explain|sessions/(find|count)|login|login/link|logout)`,
		"tenants":       anyToken + `|GET /(version|api/v1/(usage|figures))|\w+ /api/v1/(tenants|api-keys)(/.*)?`,
		"tenant 1 acme": anyToken + `|GET /api/v1/(usage|tenants/\{tenant\})`,
	}
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{Pprof: true})
		s.deps.Orders.Add(order.Kind{Ops: []*order.Op{order.Get("/new", "", func(*order.Call, *struct{}) (*order.TokenList, error) { return nil, nil })}})
		s.handler()
		tokens := map[string]string{}
		for scope := range open {
			if scope != "" {
				tokens[scope] = s.token(t, strings.Fields(scope)[0], scope)
			}
		}
		reached := false
		s.http.Handler = s.protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { reached = true }))
		routes := append(slices.Clone(s.ops), &order.Op{Method: "GET", Path: pprofPath + "heap"},
			&order.Op{Method: "GET", Path: pprofPath + "cmdline"})
		for scope, pattern := range open {
			for _, r := range routes {
				want := regexp.MustCompile(`^(`+pattern+`)$`).MatchString(r.Method+" "+r.Path) &&
					!(scope == "tenants" && regexp.MustCompile(`^`+operate+`$`).MatchString(r.Path))
				try := func(where string, do func(*http.Request) *httptest.ResponseRecorder) {
					req := stranger(r.Method, regexp.MustCompile(`\{\w+\}`).ReplaceAllString(r.Path, "x"))
					if reached = false; scope != "" {
						bearing(tokens[scope], req)
					}
					time.Sleep(time.Second) // below all rates
					if w := do(req); reached != want || !want && w.Code != 401 && w.Code != 403 {
						t.Errorf("scope %q %s: %s %s gets %d, reached %v", scope, where, r.Method, r.Path, w.Code,
							reached)
					}
				}
				if try("on the host", s.onHost); scope != "" && !r.IsFor(order.Everybody) {
					try("on loopback", s.do)
				}
			}
		}
	})
}

func TestTokenOrders(t *testing.T) {
	s := newFixture(t, Config{})
	f := func(method, path string, status int, has string) string {
		t.Helper()
		w := s.do(request(method, "/api/v1/tokens"+path))
		if w.Code != status || !strings.Contains(w.Body.String(), has) {
			t.Errorf("%s %s = %d %s", method, path, w.Code, w.Body)
		}
		return w.Body.String()
	}
	f("POST", "?name=a", 422, `"field": "scope"`)
	f("POST", "?name=a&scope=root", 422, `"field": "scope"`)
	f("POST", "?name=a+all&scope=read", 422, `"field": "name"`)
	f("POST", "?name=a&scope=tenant", 422, `"field": "tenant"`)
	f("POST", "?name=a&scope=all&tenant=acme", 422, `"field": "tenant"`)
	first := s.token(t, "a", "all")
	f("POST", "?name=a&scope=read", 409, "already")
	if text := f("GET", "", 200, `"scope": "all"`) + s.log.String(); strings.Contains(text, first[len(order.TokenPrefix):]) {
		t.Error("the list or the log has the token")
	}
	f("DELETE", "/b", 404, "no token")
	f("DELETE", "/a", 200, `"name": "a"`)
	f("DELETE", "/a", 200, `"tokens": []`)
	second := s.token(t, "a", "all")
	for token, status := range map[string]int{first: 401, second: 200, second + "x": 401, order.TokenPrefix: 401} {
		if w := s.do(bearing(token, stranger("GET", "/api/v1/config"))); w.Code != status {
			t.Errorf("%s gets %d", token, w.Code)
		}
	}
}

// TestRevocationEndsLoginsAndStreams also shows that a login counts only where it was made.
func TestRevocationEndsLoginsAndStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		token := s.token(t, "ann", "all")
		ofHost := s.onHost(bearing(token, stranger("POST", loginPath))).Result().Cookies()[0]
		ofLoopback := s.do(bearing(token, stranger("POST", loginPath))).Result().Cookies()[0]
		if !strings.HasPrefix(ofHost.Name, "__Host-") || !ofHost.Secure || ofHost.Path != "/" {
			t.Errorf("the cookie is %v", ofHost)
		}
		with := func(name, value, method, path string) *http.Request {
			r := stranger(method, path)
			r.AddCookie(&http.Cookie{Name: name, Value: value})
			return r
		}
		f := func(w *httptest.ResponseRecorder, status int) {
			t.Helper()
			if time.Sleep(time.Second); w.Code != status {
				t.Errorf("%d, want %d: %s", w.Code, status, w.Body)
			}
		}
		f(s.onHost(with(ofHost.Name, ofHost.Value, "GET", "/api/v1/config")), 200)
		f(s.onHost(with(ofHost.Name, ofHost.Value, "POST", "/api/v1/tokens?name=b&scope=all")), 401)
		f(s.onHost(with(ofHost.Name, ofLoopback.Value, "GET", "/api/v1/config")), 401)
		f(s.onHost(bearing(token, stranger("POST", loginLinkPath))), 403)
		link, _ := s.loginLinks.issue(operator{name: "root"}, s.auth.Load())
		f(s.onHost(bearing(link, stranger("POST", loginPath))), 401)

		ended := make(chan bool, 2)
		for _, r := range []*http.Request{bearing(token, stranger("GET", "/api/v1/events")), with(ofHost.Name, ofHost.Value, "GET", "/api/v1/events")} {
			r.Header.Set("Accept", "text/event-stream")
			go func() { ended <- s.onHost(r.WithContext(t.Context())).Code == 200 }()
		}
		if time.Sleep(time.Minute); len(ended) > 0 {
			t.Fatal("a stream has ended early")
		}
		f(s.do(request("DELETE", "/api/v1/tokens/ann")), 200)
		if synctest.Wait(); len(ended) < 2 || !<-ended || !<-ended {
			t.Error("a stream goes on after the revocation")
		}
		f(s.onHost(with(ofHost.Name, ofHost.Value, "GET", "/api/v1/config")), 401)
		f(s.do(with(ofLoopback.Name, ofLoopback.Value, "GET", "/api/v1/config")), 401)
	})
}

// TestRatesAreApart: each kind of client gets its whole burst, after all before it have used theirs up.
func TestRatesAreApart(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		acme, acmeToo, other := s.token(t, "a", "tenant 1 acme"), s.token(t, "b", "tenant 1 acme"), s.token(t, "c", "tenant 2 other")
		signUp, all := s.token(t, "d", "tenants"), s.token(t, "e", "all")
		time.Sleep(time.Minute)
		handler := s.protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		f := func(r *http.Request, perSecond int) {
			t.Helper()
			for n := 0; ; n++ {
				w := httptest.NewRecorder()
				if handler.ServeHTTP(w, r.WithContext(context.WithoutCancel(r.Context()))); w.Code == 200 {
					continue
				} else if n != perSecond*burstSeconds || w.Code != 429 {
					t.Errorf("%s %s gets %d after %d requests", r.Method, r.URL, w.Code, n)
				}
				return
			}
		}
		f(bearing(acme, stranger("GET", usagePath)), oneTenantReadsPerSecond)
		f(bearing(acmeToo, stranger("GET", usagePath)), 0)
		f(bearing(other, stranger("GET", usagePath)), oneTenantReadsPerSecond)
		for _, as := range []func(*http.Request) *http.Request{func(r *http.Request) *http.Request { return bearing(signUp, r) },
			func(r *http.Request) *http.Request { return bearing(all, r) }, onSocket} {
			f(as(stranger("GET", usagePath)), tenantReadsPerSecond)
			f(as(stranger("POST", "/api/v1/tenants/acme/state")), tenantChangesPerSecond)
		}
		f(request("GET", "/api/v1/members"), readsPerSecond)
		f(request("POST", "/api/v1/reload"), changesPerSecond)
	})
}

// TestTenantCannotKeepOthersOut: it can neither hold a place with a body, nor a core with its bills.
func TestTenantCannotKeepOthersOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		acme, other := s.token(t, "a", "tenant 1 acme"), s.token(t, "b", "tenant 2 other")
		handler := s.protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			for began := threadCPUTime(); threadCPUTime()-began < time.Millisecond; {
			}
		}))
		f := func(token, body string, want int) {
			t.Helper()
			w, r := httptest.NewRecorder(), bearing(token, stranger("GET", usagePath))
			r.ContentLength, r.Body = -1, io.NopCloser(strings.NewReader(body))
			if handler.ServeHTTP(w, r); w.Code != want {
				t.Errorf("%d %s, want %d", w.Code, w.Body, want)
			}
		}
		f(acme, "{", 400)
		who, _ := s.identify(bearing(acme, stranger("GET", usagePath)))
		s.tenantReaders.pay(&who, 3*time.Second-time.Millisecond/2)
		f(acme, "", 200)
		f(acme, "", 429)
		f(other, "", 200)
		s.tenantReaders.pay(&who, 10*time.Second)
		time.Sleep(2 * tenantIdleTime)
		f(acme, "", 429)
		time.Sleep(2 * tenantIdleTime)
		f(acme, "", 200)
	})
}
