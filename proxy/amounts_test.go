package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"jetway/tenant/meter"
	"jetway/test/harness"
)

// reporter reports the query as the path says.
func reporter(release chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		if !strings.HasSuffix(r.URL.Path, "trailer") {
			if w.Header().Set("Jetway-Amounts", r.URL.RawQuery); r.URL.Path == "/hints" {
				w.WriteHeader(103)
			}
			if r.URL.Path != "/c" { // the cache keeps nothing that has the ID of its request
				mirror(w, r)
			}
			return
		}
		w.Header().Set("Trailer", "Jetway-Amounts")
		io.WriteString(w, "begun")
		if http.NewResponseController(w).Flush(); r.URL.Path == "/slow-trailer" {
			select {
			case <-release:
			case <-r.Context().Done():
			}
		}
		w.Header().Set("Jetway-Amounts", r.URL.RawQuery)
	}
}

func (s *site) wantAmounts(want string) {
	s.t.Helper()
	s.awaitIdle()
	var all meter.Amounts
	s.Meter().TakeUsage(func(_ *meter.Tenant, _ string, _ *meter.Counts, a meter.Amounts) { all.AddAll(a) })
	if got := fmt.Sprint(all); got != want {
		s.t.Errorf("amounts %s, want %s", got, want)
	}
}

func TestAmounts(t *testing.T) {
	t.Parallel()
	const services = `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path_prefix: /c, cache: true}, {path: /price, cost: 5}, {path: /guess, cost: {tokens: 50}}]}`
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens, rows]", services: services, app: reporter(nil)})
	f := func(path, want string) {
		t.Helper()
		if r := s.want("GET acme.app.test"+path+"\nTE: trailers\nJetway_Amounts: tokens=9", "status 200", "!mounts"); len(r.Trailer) > 0 {
			t.Error("the client has got", r.Trailer)
		}
		s.wantAmounts(want)
	}
	f("/?tokens=7,rows=2", "[{rows 2} {tokens 7}]")
	f("/trailer?tokens=7", "[{tokens 7}]")
	f("/?tokens=-1,tokens=1.5,tokens=1000000001,tokens,other=1,rows=3", "[{rows 3}]")
	for _, path := range []string{"/c?tokens=4", "/c/trailer?tokens=4"} {
		s.want("GET acme.app.test"+path, "status 200", "!mounts")
		s.wantAmounts("[{tokens 4}]")
		s.want("GET acme.app.test"+path, "; hit", "!mounts")
		s.wantAmounts("[]")
	}
	f("/price?rows=1", "[{cost 5} {rows 1}]")
	f("/guess", "[{tokens 50}]")
	f("/guess?tokens=0", "[]")
	c := s.dial()
	c.send("GET acme.app.test/hints?tokens=3\nConnection: close")
	if text := string(must(io.ReadAll(c))); !strings.Contains(text, " 103 ") || strings.Contains(text, "mounts") {
		t.Error(text)
	}
	s.wantAmounts("[{tokens 3}]")
	start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`, app: reporter(nil)}).want("GET acme.app.test/?tokens=1", "Jetway-Amounts: tokens=1")
}

func TestReservations(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, amounts: [tokens], plans: {p: {tenants: [acme], minute_quota: {amounts: {tokens: 350}}, daily_quota: {amounts: {tokens: 9000}}}}",
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`, app: reporter(release)})
	s.Meter().SetDate(meter.DateOf(time.Now()), true) // nothing ends the minute here
	s.want("GET acme.app.test/?tokens=100", "status 200")
	begin := func() (client, *http.Response) {
		c := s.dial()
		c.send("GET acme.app.test/slow-trailer?tokens=100")
		return c, must(http.ReadResponse(c.in, nil))
	}
	_, first := begin()
	_, second := begin()
	leaver, _ := begin() // only 50 are not reserved
	s.want("GET acme.app.test/", "status 429", "over_quota", "Retry-After: 1\n")
	leaver.Close()
	harness.Eventually(t, "its reservation has ended", func() bool { return s.ask("GET acme.app.test/").StatusCode == 200 })
	close(release)
	io.ReadAll(second.Body)
	io.ReadAll(first.Body)
	s.wantAmounts("[{+unknown 1} {tokens 300}]")
	s.want("GET acme.app.test/?tokens=100", "status 200")
	s.want("GET acme.app.test/", "status 429", `"minute-tokens";r=0`)
	s.Meter().BeginMinute(time.Now().Add(time.Minute))
	s.want("GET acme.app.test/", "status 200")
}
