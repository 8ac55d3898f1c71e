package admin

import (
	"errors"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"jetway/app/order"
	"jetway/internal/store"
)

// TestHostLoginCountsAtPeers: the name of admin.host can lead to any load balancer.
func TestHostLoginCountsAtPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newFixture(t, Config{}), newFixture(t, Config{})
		f := func(at *fixture, login *httptest.ResponseRecorder, status int) {
			t.Helper()
			for _, kind := range []string{order.Tokens, "admin_login"} {
				x, y := a.deps.Orders.Table(kind), b.deps.Orders.Table(kind)
				x.Take(store.Elsewhere, slices.Collect(y.All())...)
				y.Take(store.Elsewhere, slices.Collect(x.All())...)
			}
			if w := at.onHost(with(login, "GET", secretPath)); w.Code != status {
				t.Errorf("%d, want %d: %s", w.Code, status, w.Body)
			}
		}
		token := a.token(t, "ann", "read")
		logIn := func() *httptest.ResponseRecorder {
			time.Sleep(time.Second)
			return a.onHost(bearing(token, stranger("POST", loginPath)))
		}
		first, second := logIn(), logIn()
		f(b, first, 200)
		b.onHost(with(first, "POST", logoutPath))
		f(a, first, 401)
		f(b, second, 200)

		for range loginsMax - 1 {
			first = logIn()
		}
		f(b, second, 200)
		logIn()
		f(b, second, 401) // the oldest one has made room
		f(b, first, 200)
		time.Sleep(loginAge)
		f(b, first, 401)
	})
}

// TestLogoutThatNobodySavesFails: the process that has replaced this one has ended, so the login counts again after a restart.
func TestLogoutThatNobodySavesFails(t *testing.T) {
	s := newFixture(t, Config{})
	login := s.onHost(bearing(s.token(t, "ann", "read"), stranger("POST", loginPath)))
	s.deps.Orders.Store = store.New(store.Options{MaySave: func() error { return errors.New("it is being upgraded") }})
	if w := s.onHost(with(login, "POST", logoutPath)); w.Code != 503 || w.Header().Get("Set-Cookie") != "" {
		t.Errorf("%d, %v: %s", w.Code, w.Header(), w.Body)
	}
}
