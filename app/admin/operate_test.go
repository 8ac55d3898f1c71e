package admin

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/autoscale"
	"jetway/app/events"
	"jetway/app/order"
	"jetway/app/standby"
	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/tenant"
	"jetway/test/harness"
)

// TestNoEjectionDuringUpgrade: the new process would not have it.
func TestNoEjectionDuringUpgrade(t *testing.T) {
	s := newFixture(t, Config{})
	s.deps.Orders.State = func() order.State { return order.Upgrading }
	for path, want := range map[string]int{"eject": 503, "restore": 503, "eject?dry_run=1": 200, "drain": 200} {
		if w := s.do(request("POST", "/api/v1/members/w2/"+path)); w.Code != want {
			t.Errorf("%s = %d %s, want %d", path, w.Code, w.Body, want)
		}
	}
}

// TestRestoreOfAbsentMember: the dry run says what the change does.
func TestRestoreOfAbsentMember(t *testing.T) {
	s := newFixture(t, Config{})
	s.deps.Router.InheritEjections(map[string]time.Duration{"jet/away": time.Hour})
	for _, want := range []int{200, 404} {
		for _, query := range []string{"?dry_run=1", ""} {
			if w := s.do(request("POST", "/api/v1/members/away/restore"+query)); w.Code != want || want == 200 && !strings.Contains(w.Body.String(), "away is not there now") {
				t.Errorf("restore%s = %d %s, want %d", query, w.Code, w.Body, want)
			}
		}
	}
}

// TestRestoreOfHostName: the dry run also finds the addresses of a name.
func TestRestoreOfHostName(t *testing.T) {
	s := newFixture(t, Config{})
	s.deps.Router.SetMembers([]balancer.Member{{ID: "web@10.0.0.1", Domain: "jet", DNSName: "web", Host: "10.0.0.1", HTTP: 80}})
	if w := s.do(request("POST", "/api/v1/members/web/restore?dry_run=1")); w.Code != 200 || !strings.Contains(w.Body.String(), "web@10.0.0.1") {
		t.Errorf("restore = %d %s", w.Code, w.Body)
	}
}

func TestMemberActions(t *testing.T) {
	s := newFixture(t, Config{})
	f := func(path string, status int, has string) {
		t.Helper()
		w := s.do(request("POST", path))
		if w.Code != status || !strings.Contains(w.Body.String(), has) {
			t.Fatalf("%s = %d %s, want %d with %q", path, w.Code, w.Body, status, has)
		}
	}
	f("/api/v1/members/w2/drain?dry_run=1", 200, `"dry_run": true`)
	f("/api/v1/members/w2/weight?weight=7", 200, `"weight": 7`)
	f("/api/v1/members/w2/weight?weight=7", 200, `"weight": 7`)
	f("/api/v1/members/w2/weight?weight=0", 200, `"weight": 1`)
	f("/api/v1/members/w2/weight?weight=1001", 422, "expected 1 to 1000")
	f("/api/v1/members/w2/weight", 422, "expected 1 to 1000")
	f("/api/v1/members/w2/eject?for=10m", 200, `"state": "ejected"`)
	f("/api/v1/members/w2/restore", 200, `"state": "up"`)
	f("/api/v1/members/w2/restore", 200, `"state": "up"`)
	f("/api/v1/members/w2/eject?for=forever", 422, "expected a duration")
	f("/api/v1/members/w1/eject?dry_run=1", 409, "domain/id")
	f("/api/v1/members/nobody/eject?dry_run=1", 404, "no such member")
	f("/api/v1/reload?dry_run=1", 200, `"dry_run": true`)
	// Every spelling of a dry run is either a dry run or an error.
	f("/api/v1/members/w2/drain?dry_run=true", 200, `"dry_run": true`)
	for _, query := range []string{"dry_run", "dry_run=", "dry_run=perhaps", "dryrun=1", "dry_run=0&dry_run=1", "dry_run=1;x", "dry_run=%zz", "force=1"} {
		f("/api/v1/members/w2/drain?"+query, 422, "expected")
		f("/api/v1/reload?"+query, 422, "expected")
		f("/api/v1/domains/jet/worker/scale?size=3&"+query, 422, "expected")
	}
	f("/api/v1/members/w2/drain?force=1", 422, `unknown query parameter \"force\"; expected dry_run`)
	f("/api/v1/members/w2/eject?form=1s", 422, "expected for or dry_run")
	f("/api/v1/log-level?dry_run=1", 422, "expected none")
	// A change is never redirected to another address.
	f("/api/v1/members//w2/drain", 404, "no such endpoint")
	f("/api/v1/members/w2/../../reload", 404, "no such endpoint")
	f("//api/v1/reload", 404, "no such endpoint")
	f("/api/v1/reload/", 404, "no such endpoint")
	if s.reloads.Load() != 0 {
		t.Fatal("a dry run reloaded")
	}
	if w := s.do(request("GET", "/api/v1/members/w2")); !strings.Contains(w.Body.String(), `"drained": false`) {
		t.Fatalf("a dry run drained: %s", w.Body)
	}
	r := request("POST", "/api/v1/log-level")
	r.Body = http.NoBody
	if w := s.do(r); w.Code != 422 {
		t.Fatalf("no body: %d", w.Code)
	}
	for body, status := range map[string]int{`{"level":"debug"}`: 200, `{"level":"error"} {}`: 400, `{"level":"error"}x`: 400,
		`{"level":"error"}` + strings.Repeat(" ", bodySizeMax): 413, `{"level":"loud"}`: 422, `{"lvl":"debug"}`: 422,
		`{"level":"` + strings.Repeat("x", bodySizeMax) + `"}`: 413} {
		r := onSocket(httptest.NewRequest("POST", "/api/v1/log-level", strings.NewReader(body)))
		r.Host, r.RemoteAddr, r.ContentLength = "localhost", "127.0.0.1:5", -1
		if w := s.do(r); w.Code != status {
			t.Fatalf("%.40s: %d %s, want %d", body, w.Code, w.Body, status)
		}
	}
	if s.level != "debug" {
		t.Fatalf("level %q", s.level)
	}
}

// TestQuestionsByPost: POST requests that change nothing are checked as
// strictly as changes, and other websites cannot send them either.
func TestQuestionsByPost(t *testing.T) {
	s := newFixture(t, Config{})
	s.deps.Explain = func(q ExplainRequest) (Explanation, error) { return Explanation{Request: q}, nil }
	f := func(path, body, origin string, status int) {
		t.Helper()
		r := onSocket(httptest.NewRequest("POST", path, strings.NewReader(body)))
		r.Host, r.RemoteAddr, r.ContentLength = "localhost", "127.0.0.1:5", -1
		if origin != "" {
			r.Header.Set("Origin", origin)
		}
		if w := s.do(r); w.Code != status {
			t.Fatalf("%s %.40s from %q: %d %s, want %d", path, body, origin, w.Code, w.Body, status)
		}
	}
	f("/api/v1/explain", `{"method":"GET","url":"/"}`, "", 200)
	f("/api/v1/explain", `{"method":"GET","url":"/"}`, "http://localhost", 200)
	f("/api/v1/explain", `{"method":"GET","url":"/"}`, "http://evil.example", 403)
	f("/api/v1/sessions/find", `{"method":"GET","url":"/"}`, "http://evil.example", 403)
	f("/api/v1/sessions/count", `{}`, "http://evil.example", 403)
	f("/api/v1/explain", `{"method":"GET","url":"/"}{}`, "", 400)
	f("/api/v1/explain", `{"methd":"GET"}`, "", 422)
	f("/api/v1/explain", `url=/`, "", 400)
	f("/api/v1/explain", `{"url":"`+strings.Repeat("x", bodySizeMax)+`"}`, "", 413)
}

// TestAuditOfPanic: the log has an action even if its handler panicked.
func TestAuditOfPanic(t *testing.T) {
	s := newFixture(t, Config{})
	s.deps.Reload = func(Requester) error { panic("boom") }
	if w := s.do(request("POST", "/api/v1/reload")); w.Code != 500 {
		t.Fatalf("= %d %s", w.Code, w.Body)
	}
	if log := s.log.String(); !strings.Contains(log, `"path":"/api/v1/reload","status":500,"message":"change requested through the admin API"`) {
		t.Fatalf("log lacks the action: %s", log)
	}
}

// deadlines is a connection whose deadlines can be set.
type deadlines struct {
	*httptest.ResponseRecorder
	write *time.Time
}

func (d deadlines) SetWriteDeadline(at time.Time) error {
	*d.write = at
	return nil
}

// TestHandoverWaitsForClients: a handover can take longer than other requests
// to the API, because it waits for clients.
func TestHandoverWaitsForClients(t *testing.T) {
	s := newFixture(t, Config{})
	write := time.Unix(1, 0)
	s.deps.Standby.Handover = func(context.Context, standby.HandoverRequest) (standby.HandoverResult, error) {
		if !write.IsZero() {
			t.Error("the deadline of the answer stands")
		}
		return standby.HandoverResult{}, nil
	}
	s.http.Handler.ServeHTTP(deadlines{httptest.NewRecorder(), &write}, request("POST", "/api/v1/standby/handover"))
	if !write.IsZero() {
		t.Fatal("no hand-over")
	}
}

func tokens(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestTokens(t *testing.T) {
	s := newFixture(t, Config{TokenFile: tokens(t, "# who may\nalice 0123456789abcdef-alice\n0123456789abcdef-nobody\nbob 0123456789abcdef-bob read\n")})
	f := func(method, path, authorization string, status int) {
		t.Helper()
		r := stranger(method, path)
		if authorization != "" {
			r.Header.Set("Authorization", authorization)
		}
		before := s.reloads.Load()
		w := s.do(r)
		if w.Code != status {
			t.Fatalf("%s %s as %q = %d %s, want %d", method, path, authorization, w.Code, w.Body, status)
		}
		if changed := s.reloads.Load() != before; changed != (status == 200 && method == "POST") {
			t.Fatalf("%s as %q: changed %v", path, authorization, changed)
		}
	}
	alice, bob := "Bearer 0123456789abcdef-alice", "Bearer 0123456789abcdef-bob"
	f("GET", "/ping", "", 200)
	f("GET", "/ready", "", 200)
	f("GET", "/metrics", "", 200)
	f("GET", "/metrics", "Bearer wrong", 401)
	f("GET", "/api/v1/config", "", 401)
	f("GET", "/api/v1/config", "Bearer wrong", 401)
	f("GET", "/api/v1/config", "Basic 0123456789abcdef-alice", 401)
	f("GET", "/api/v1/config", alice, 200)
	f("GET", "/api/v1/config", bob, 200)
	f("POST", "/api/v1/reload", "", 401)
	f("POST", "/api/v1/reload", bob, 403)
	f("POST", "/api/v1/reload", alice, 200)
	f("POST", "/api/v1/reload", "Bearer 0123456789abcdef-nobody", 200)
	f("POST", "/ping", "", 401)
	if log := s.log.String(); !strings.Contains(log, `"operator":"alice"`) || !strings.Contains(log, `"operator":"token 2"`) || strings.Contains(log, "0123456789") {
		t.Fatalf("log does not say who, or says too much: %s", log)
	}
	// A page in a browser has no token, but a proxy could add one.
	r := stranger("POST", "/api/v1/reload")
	r.Header.Set("Authorization", alice)
	r.Header.Set("Origin", "http://evil.example")
	if w := s.do(r); w.Code != 403 {
		t.Fatalf("cross-site with a token: %d", w.Code)
	}
	// Wrong tokens are limited. A valid one still works.
	guesses := map[int]int{}
	for range 200 {
		r := stranger("GET", "/api/v1/config")
		r.Header.Set("Authorization", "Bearer guess")
		guesses[s.do(r).Code]++
	}
	if guesses[429] < 100 || guesses[200] != 0 {
		t.Fatalf("answers to guesses: %v", guesses)
	}
	f("GET", "/api/v1/config", alice, 200)
}

func TestParseTokens(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		if _, err := ParseTokens(text); !strings.Contains(fmt.Sprint(err), want) {
			t.Fatalf("%q: %v, want %q", text, err, want)
		}
	}
	f("", "contains no token")
	f("# only a comment\n", "contains no token")
	f("short", "expected at least 16")
	f("alice short", "expected at least 16")
	f("alice 0123456789abcdef write", "is invalid")
	f("alice 0123456789abcdef read more", "is invalid")
	f(strings.Repeat("0123456789abcdef\n", tokensMax+1), "more than")
	f("0123456789abcdef", "<nil>")
}

func TestBeyondLoopbackNeedsAuthentication(t *testing.T) {
	f := func(cfg Config, want string) {
		t.Helper()
		if _, err := New(cfg, Dependencies{}, zerolog.Nop()); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("%+v: %v, want %q", cfg, err, want)
		}
	}
	f(Config{Address: ":9280"}, "without admin.tls")
	f(Config{Address: "10.0.0.4:9280", TokenFile: tokens(t, "0123456789abcdef")}, "without admin.tls")
	f(Config{Address: "127.0.0.1:1", TokenFile: "nowhere"}, "cannot use admin.token_file")
	f(Config{Address: "127.0.0.1:1", ClientCAFile: "x"}, "without HTTPS")
}

func TestRates(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) { // so that no time passes
		s := newFixture(t, Config{})
		got := map[int]int{}
		for range 5 * changesPerSecond * burstSeconds {
			got[s.do(request("POST", "/api/v1/reload")).Code]++
		}
		if got[200] != changesPerSecond*burstSeconds || got[429] != 4*got[200] {
			t.Fatalf("answers to a flood of changes: %v", got)
		}
		if w := s.do(request("GET", "/api/v1/config")); w.Code != 200 {
			t.Fatalf("reading after it: %d", w.Code)
		}
		// Another user's requests wait if they cost much CPU time, so here time does pass.
		clear(got)
		start := time.Now()
		for range 2 * readsPerSecond * burstSeconds {
			got[s.do(stranger("GET", "/api/v1/members")).Code]++
		}
		allowed := readsPerSecond * (burstSeconds + time.Since(start).Seconds())
		if got[200] < readsPerSecond*burstSeconds || float64(got[200]) > allowed+1 || got[200]+got[429] != 2*readsPerSecond*burstSeconds {
			t.Fatalf("answers to a flood by another user in %v: %v", time.Since(start), got)
		}
		if w := s.do(request("GET", "/api/v1/members")); w.Code != 200 {
			t.Fatalf("an operator beside a flood by another user: %d", w.Code)
		}
	})
}

func TestEventStream(t *testing.T) {
	s := newFixture(t, Config{Address: "127.0.0.1:0", FailIfAddressInUse: true})
	log := zerolog.New(s.deps.Events)
	log.Info().Str("member", "w1").Msg("member joined")
	if err := s.Listen(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	req, _ := http.NewRequest("GET", "http://"+s.Address().String()+"/api/v1/events", nil)
	req.Header.Set("Accept", "text/event-stream")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.Header.Get("X-Accel-Buffering") != "no" {
		t.Error("nginx would hold the events back")
	}
	lines, ended := make(chan string, 100), make(chan error, 1)
	go func() {
		in := bufio.NewScanner(resp.Body)
		for in.Scan() {
			if data, ok := strings.CutPrefix(in.Text(), "data: "); ok {
				lines <- data
			}
		}
		ended <- in.Err()
	}()
	next := func(want string) {
		t.Helper()
		select {
		case data := <-lines:
			var v events.Event
			if json.Unmarshal([]byte(data), &v) != nil || v.Message != want {
				t.Fatalf("event %s, want %q", data, want)
			}
		case <-time.After(harness.ClientTimeout):
			t.Fatalf("no event %q", want)
		}
	}
	next("member joined")
	log.Warn().Msg("member ejected")
	next("member ejected")
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil {
		t.Fatalf("the stream held up the end until it was cut off: %v", err)
	}
}

// TestOpenAPI: docs/openapi.json describes the handlers, every endpoint in it
// works, and the responses have the documented form.
func TestOpenAPI(t *testing.T) {
	s := newFixture(t, Config{})
	got, err := json.MarshalIndent(s.OpenAPIDocument(), "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	got = append(got, '\n')
	const golden = "../../docs/openapi.json"
	if os.Getenv("UPDATE_GOLDEN") != "" {
		if err := os.WriteFile(golden, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(golden); err != nil || string(want) != string(got) {
		t.Fatalf("%s is not what the handlers say (%v); UPDATE_GOLDEN=1 go test ./app/admin writes it", golden, err)
	}
	var doc struct {
		OpenAPI    string                                `json:"openapi"`
		Paths      map[string]map[string]json.RawMessage `json:"paths"`
		Components struct {
			Schemas map[string]struct {
				Properties map[string]any `json:"properties"`
				Required   []string       `json:"required"`
			} `json:"schemas"`
		} `json:"components"`
	}
	if err := json.Unmarshal(got, &doc); err != nil || doc.OpenAPI != "3.1.0" {
		t.Fatal(err, doc.OpenAPI)
	}
	for _, r := range s.ops {
		if doc.Paths[r.Path][strings.ToLower(r.Method)] == nil {
			t.Errorf("%s %s is not in the document", r.Method, r.Path)
		}
		path := strings.NewReplacer("{member}", "w2", "{domain}", "jet", "{tenant}", "acme", "{sub_domain}",
			"worker").Replace(r.Path)
		if r.Method != "GET" || strings.Contains(r.Path, "{tenant}") {
			continue
		}
		w := s.do(request("GET", path))
		if r.Path == "/api/v1/gossip/keys" {
			continue // it needs gossip
		}
		if w.Code != 200 {
			t.Errorf("%s = %d %s", path, w.Code, w.Body)
			continue
		}
		var body map[string]any
		if r.ContentType != "" || json.Unmarshal(w.Body.Bytes(), &body) != nil {
			continue
		}
		name := r.Result.String()
		schema, ok := doc.Components.Schemas[name[strings.LastIndexByte(name, '.')+1:]]
		if !ok {
			continue // free form
		}
		for key := range body {
			if schema.Properties[key] == nil {
				t.Errorf("%s answers %q, which the document does not have", path, key)
			}
		}
		for _, key := range schema.Required {
			if _, there := body[key]; !there {
				t.Errorf("%s lacks %q, which the document requires", path, key)
			}
		}
	}
}

// A change of a domain's size returns its new state.
func TestScale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		f := func(domain, query string, status int, want string) {
			t.Helper()
			w := s.do(request("POST", "/api/v1/domains/"+domain+"/worker/scale?"+query))
			if got := strings.Join(strings.Fields(w.Body.String()), ""); w.Code != status || !strings.Contains(got, want) {
				t.Fatalf("%s = %d %s, want %d with %s", query, w.Code, got, status, want)
			}
		}
		scaler, err := autoscale.New(autoscale.Config{Clusters: []autoscale.ClusterConfig{{Key: balancer.ClusterID{Domain: "jet", SubDomain: "worker"},
			Settings: autoscale.Settings{Policy: autoscale.PolicyConcurrency, Max: 4}}}},
			autoscale.Options{Fleet: &autoscale.RouterFleet{Router: s.deps.Router, MembersKnown: func() bool { return true }}, Sizes: s.deps.Orders, Log: zerolog.Nop()})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go scaler.Run(ctx)
		s.deps.Orders.Scaler = scaler
		time.Sleep(2 * time.Second)
		s.deps.Scaler = scaler
		f("jet", "size=3", 200, `"manual":3`)
		f("jet", "size=3", 200, `"manual":3`) // the same change again
		f("jet", "release=1", 200, `"domain":"jet"`)
		f("jet", "size=5", 422, "expected0to4")
		f("jet", "size=x", 422, "expectedanumber")
		f("shared", "size=1", 422, "shared")
	})
}

// TestFirstFailedStartIsAWarning: the alarm comes minutes later.
func TestFirstFailedStartIsAWarning(t *testing.T) {
	list := scalingAlarms([]autoscale.ClusterStatus{{Domain: "well", Desired: 1}, {Domain: "not needed", Failures: 1}, {Domain: "first", Failures: 1, Desired: 1},
		{Domain: "paused", Failures: 5, Alarm: true}})
	if len(list) != 2 || list[0].Domain != "paused" || list[0].Severity != problem.Critical || list[1].Domain != "first" || list[1].Severity != problem.Warning {
		t.Errorf("%+v", list)
	}
}

func TestWarningOfFailingList(t *testing.T) {
	if list := scalingAlarms([]autoscale.ClusterStatus{{Domain: "a", AwaitsList: true}}); len(list) != 1 || list[0].Severity != problem.Warning {
		t.Errorf("%+v", list)
	}
}

// TestEmptyClusterAtItsLimit: no start fails, but its requests do.
func TestEmptyClusterAtItsLimit(t *testing.T) {
	list := scalingAlarms([]autoscale.ClusterStatus{{Domain: "serves", Leader: true, Limit: "full", Ready: 1}, {Domain: "starts", Leader: true, Limit: "full", Booting: 1},
		{Domain: "sleeps", Leader: true}, {Domain: "former leader", Limit: "full"}, {Domain: "empty", Leader: true, Limit: "full"}})
	if len(list) != 1 || list[0].Domain != "empty" || list[0].Severity != problem.Critical {
		t.Errorf("%+v", list)
	}
}

// TestHeadOfEvents: HEAD has no body, so it opens no event stream.
func TestHeadOfEvents(t *testing.T) {
	s := newFixture(t, Config{})
	r := request("HEAD", "/api/v1/events")
	r.Header.Set("Accept", "text/event-stream")
	if w := s.do(r); w.Code != 200 || w.Header().Get("Content-Type") != "application/json" {
		t.Fatalf("= %d %s", w.Code, w.Header())
	}
}

// TestEventHidesHost: the record of a challenge has the name of a tenant's host.
func TestEventHidesHost(t *testing.T) {
	t.Parallel()
	list := []events.Event{{Fields: map[string]any{"name": "_acme-challenge.shop.acme.test"}}, {Code: "started", Fields: map[string]any{"name": "lb1"}}}
	if hideEventDetails(stranger("GET", "/api/v1/events"), list); len(list[0].Fields) != 0 || len(list[1].Fields) != 1 {
		t.Errorf("others see %v", list)
	}
}

func TestChangeOfReloadIsHidden(t *testing.T) {
	t.Parallel()
	const why = "www.acme.test goes to another service"
	list, v := []events.Event{{Fields: map[string]any{"change": why}}, {Fields: map[string]any{"change": "drain"}}}, Overview{LastReload: Reload{PendingChange: why}}
	hideEventDetails(stranger("GET", "/api/v1/events"), list)
	if hideOverviewDetails(stranger("GET", "/"), &v, &TenantsOverview{}); len(list[0].Fields) != 0 || len(list[1].Fields) != 1 || v.LastReload.PendingChange != hiddenText {
		t.Errorf("others see %v and %q", list, v.LastReload.PendingChange)
	}
}

func TestEventShowsNumbers(t *testing.T) {
	t.Parallel()
	var list []events.Event
	json.Unmarshal([]byte(`[{"fields": {"sessions": 3, "tenant": "acme"}}]`), &list)
	if hideEventDetails(stranger("GET", "/api/v1/events"), list); fmt.Sprint(list[0].Fields) != "map[sessions:3]" {
		t.Errorf("others see %v", list)
	}
}

// TestRemovedAuthority: a connection that is older than the reload makes no operator any more.
func TestRemovedAuthority(t *testing.T) {
	cert, text, key := harness.Certificate(t, "ann")
	_, other, _ := harness.Certificate(t, "bob")
	pair, r := tokens(t, text+key), stranger("GET", "/api/v1/config")
	r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}, VerifiedChains: [][]*x509.Certificate{{cert}}}
	for authorities, want := range map[string]bool{text: true, other + text: true, other: false} {
		a, err := newAuth(Config{CertFile: pair, KeyFile: pair, ClientCAFile: tokens(t, authorities)})
		if err != nil {
			t.Fatal(err)
		}
		if _, got := a.identify(r); got != want {
			t.Errorf("it is an operator: %v, want %v", got, want)
		}
		expired := stranger("GET", "/api/v1/config") // since the handshake
		expired.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}, VerifiedChains: [][]*x509.Certificate{{{NotAfter: cert.NotBefore}, cert}}}
		if _, got := a.identify(expired); got {
			t.Error("an expired certificate counts")
		}
	}
}

func TestLogsHaveNoTokenOfAURL(t *testing.T) {
	key, _ := tenant.NewKey()
	for url, want := range map[string]string{
		"/api/v1/tokens/" + order.TokenPrefix + rand.Text(): "/api/v1/tokens/jetway_admin_...",
		"/api/v1/api-keys/" + key + "/revoke":               "/api/v1/api-keys/jw_.../revoke",
		"/api/v1/tenants/jw_shop":                           "/api/v1/tenants/jw_shop",
	} {
		if got := withoutTokens(url); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	s := newFixture(t, Config{})
	s.do(request("POST", "/api/v1/members/"+key+"/drain"))
	if log := s.log.String(); strings.Contains(log, key) || !strings.Contains(log, `"path":"/api/v1/members/jw_.../drain"`) {
		t.Errorf("the log is %s", log)
	}
}
