package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/test/harness"
)

func testKey() balancer.ClusterID { return balancer.ClusterID{Domain: "as.d", SubDomain: "worker"} }

func startOrder(sequence uint64, n int) Order {
	o := NewOrder(testKey(), ActionStart, sequence)
	o.Count = n
	return o
}

// TestExecDriver runs real commands.
func TestExecDriver(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	script := func(text string) []string { return []string{"/bin/sh", "-c", text} }
	d := &execDriver{ExecConfig{Timeout: harness.ClientTimeout}, zerolog.Nop()}
	ctx := context.Background()

	got := filepath.Join(dir, "got")
	d.cfg.Start = script(`cat > ` + got + `; echo "$JETWAY_ACTION $JETWAY_ORDER $JETWAY_COUNT" >> ` + got + `; echo '{"members": ["a", "b"]}'`)
	names, err := d.Start(ctx, startOrder(7, 2))
	if err != nil || !slices.Equal(names, []string{"a", "b"}) {
		t.Errorf("%q, %v", names, err)
	}
	text, _ := os.ReadFile(got)
	line, rest, _ := strings.Cut(string(text), "\n")
	var o Order
	if err := json.Unmarshal([]byte(line), &o); err != nil || o.ID != "as.d/worker/7" || o.Count != 2 || o.Version != 1 {
		t.Errorf("%s: %+v, %v", line, o, err)
	}
	if rest != "start as.d/worker/7 2\n" {
		t.Errorf("environment %q", rest)
	}

	d.cfg.Stop = script(`echo "no such machine" >&2; exit 3`)
	if err := d.Stop(ctx, NewOrder(testKey(), ActionStop, 8)); err == nil || errors.Is(err, ErrUnconfirmed) || !strings.Contains(err.Error(), "no such machine") {
		t.Errorf("%v", err)
	}
	d.cfg.Stop = script(`exit 75`)
	if err := d.Stop(ctx, NewOrder(testKey(), ActionStop, 8)); !errors.Is(err, ErrUnconfirmed) {
		t.Errorf("%v", err)
	}
	if _, err := d.List(ctx, testKey()); !errors.Is(err, ErrNoList) {
		t.Errorf("%v", err)
	}
	d.cfg.List = script(`echo '{"complete": true, "instances": [{"order": "as.d/worker/7", "member": "a"}]}'`)
	if l, err := d.List(ctx, testKey()); err != nil || !l.Complete || len(l.Instances) != 1 || l.Instances[0].OrderSequence != 7 {
		t.Errorf("%+v, %v", l, err)
	}
	d.cfg.List = script(`echo nonsense`)
	if _, err := d.List(ctx, testKey()); err == nil {
		t.Error("nonsense is a list")
	}

	// A command that hangs is ended with its child processes. It is then not
	// known whether it has executed the order.
	pids := filepath.Join(dir, "pids")
	d.cfg.Start = script(`echo $$ > ` + pids + `; sleep 3600 & echo $! >> ` + pids + `; wait`)
	var hung []string
	for d.cfg.Timeout = 300 * time.Millisecond; len(hung) < 2; d.cfg.Timeout *= 2 { // until the command has started its child process
		if _, err := d.Start(ctx, startOrder(9, 1)); !errors.Is(err, ErrUnconfirmed) {
			t.Fatal(err)
		}
		text, _ = os.ReadFile(pids)
		hung = strings.Fields(string(text))
	}
	for _, line := range hung {
		pid, err := strconv.Atoi(line)
		if err != nil {
			t.Fatal(err)
		}
		harness.Eventually(t, "the process is gone", func() bool { return hasEnded(pid) })
	}

	d.cfg.Start, d.cfg.Timeout = script(`yes | head -c 1000000`), harness.ClientTimeout
	if _, err := d.Start(ctx, startOrder(10, 1)); err != nil {
		t.Error(err)
	}
	d.cfg.Start = []string{filepath.Join(dir, "missing")}
	if _, err := d.Start(ctx, startOrder(11, 1)); err == nil || errors.Is(err, ErrUnconfirmed) {
		t.Errorf("%v", err)
	}
}

// TestWebhookDriver posts to a real server.
func TestWebhookDriver(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var calls atomic.Int64
	answer := func(w http.ResponseWriter, r *http.Request, o Order) { io.WriteString(w, `{"members": ["a"]}`) }
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		body, _ := io.ReadAll(r.Body)
		var o Order
		if err := json.Unmarshal(body, &o); err != nil {
			t.Error(err)
		}
		at := r.Header.Get("X-Jetway-Timestamp")
		if want := "sha256=" + signOrder([]byte("secret"), at, body); r.Header.Get("X-Jetway-Signature") != want || r.Method != "POST" {
			t.Errorf("%s with %v", r.Method, r.Header)
		}
		if o.ID != r.Header.Get("Idempotency-Key") {
			t.Errorf("key %q of order %q", r.Header.Get("Idempotency-Key"), o.ID)
		}
		answer(w, r, o)
	}))
	defer srv.Close()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	d, err := newWebhook(WebhookConfig{URL: srv.URL, SecretFile: secret, Timeout: harness.ClientTimeout, List: true})
	if err != nil {
		t.Fatal(err)
	}
	ctx := context.Background()
	if names, err := d.Start(ctx, startOrder(1, 1)); err != nil || !slices.Equal(names, []string{"a"}) {
		t.Errorf("%q, %v", names, err)
	}
	failures := 2
	answer = func(w http.ResponseWriter, r *http.Request, o Order) {
		if failures--; failures >= 0 {
			w.WriteHeader(503)
		}
	}
	calls.Store(0)
	if _, err := d.Start(ctx, startOrder(2, 1)); err != nil || calls.Load() != 3 {
		t.Errorf("%v after %d calls", err, calls.Load())
	}
	answer = func(w http.ResponseWriter, r *http.Request, o Order) { http.Error(w, "no quota", http.StatusForbidden) }
	calls.Store(0)
	if _, err := d.Start(ctx, startOrder(3, 1)); err == nil || errors.Is(err, ErrUnconfirmed) || calls.Load() != 1 || !strings.Contains(err.Error(), "no quota") {
		t.Errorf("%v after %d calls", err, calls.Load())
	}
	answer = func(w http.ResponseWriter, r *http.Request, o Order) { w.WriteHeader(404) }
	if err := d.Stop(ctx, NewOrder(testKey(), ActionStop, 4)); err != nil {
		t.Errorf("%v, although it is gone", err)
	}
	answer = func(w http.ResponseWriter, r *http.Request, o Order) {
		io.WriteString(w, `{"instances": [{"order": "as.d/worker/12", "member": "x"}]}`)
	}
	if l, err := d.List(ctx, testKey()); err != nil || l.Complete || len(l.Instances) != 1 || l.Instances[0].OrderSequence != 12 {
		t.Errorf("%+v, %v", l, err)
	}
	answer = func(w http.ResponseWriter, r *http.Request, o Order) {
		http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
	}
	if _, err := d.Start(ctx, startOrder(5, 1)); err == nil {
		t.Error("a redirect is followed")
	}
	srv.Close()
	ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	if _, err := d.Start(ctx, startOrder(6, 1)); !errors.Is(err, ErrUnconfirmed) {
		t.Errorf("%v, want unsure", err)
	}
}

// TestOutputInBackground: a member that has kept the output of its start command gets a broken pipe, so the log warns.
func TestOutputInBackground(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var log strings.Builder
	d := &execDriver{ExecConfig{Start: []string{"/bin/sh", "-c", "while echo >&2; do sleep 0.1; done &"}, Timeout: harness.ClientTimeout}, zerolog.New(&log)}
	if _, err := d.Start(t.Context(), startOrder(1, 1)); err != nil || !strings.Contains(log.String(), "redirect it") {
		t.Errorf("%v: %s", err, &log)
	}
}

// TestMemberOutlivesItsCommand: Jetway stops while the command still works on other members.
func TestMemberOutlivesItsCommand(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	exists := func(name string) func() bool {
		return func() bool { _, err := os.Stat(filepath.Join(dir, name)); return err == nil }
	}
	const script = `cd "$0"; (touch begun; while [ -e begun ] && [ ! -e asked ]; do sleep 0.01; done; touch alive) >/dev/null 2>&1 & wait`
	d := &execDriver{ExecConfig{Start: []string{"/bin/sh", "-c", script, dir}, Timeout: time.Hour}, zerolog.Nop()}
	ctx, stop := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { _, err := d.Start(ctx, startOrder(1, 2)); result <- err }()
	harness.Eventually(t, "the member runs", exists("begun"))
	stop()
	if err := <-result; !errors.Is(err, ErrUnconfirmed) || !strings.Contains(err.Error(), "Jetway stops") {
		t.Error(err)
	}
	os.WriteFile(filepath.Join(dir, "asked"), nil, 0o600)
	harness.Eventually(t, "it still runs", exists("alive"))
}

// TestLongList: a list can have as many instances as a cluster. Without its list, a cluster gets no orders.
func TestLongList(t *testing.T) {
	t.Parallel()
	const instance = `{"order": "as.d/worker/3683463994530707", "member": "i-0123456789abcdef0"}`
	list := `{"complete": true, "instances": [` + strings.Repeat(instance+",", 9_999) + instance + "]}"
	file := filepath.Join(t.TempDir(), "list")
	if err := os.WriteFile(file, []byte(list), 0o600); err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, list) }))
	defer srv.Close()
	webhook, err := newWebhook(WebhookConfig{URL: srv.URL, Timeout: harness.ClientTimeout, List: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range []Driver{webhook, &execDriver{ExecConfig{List: []string{"cat", file}, Timeout: harness.ClientTimeout}, zerolog.Nop()}} {
		if l, err := d.List(t.Context(), testKey()); err != nil || len(l.Instances) != 10_000 {
			t.Errorf("%T: %d instances, %v", d, len(l.Instances), err)
		}
	}
}

// TestWebhookStillWorks: 409 for a repeated order means that the service still works on it, so members can start.
func TestWebhookStillWorks(t *testing.T) {
	f := func(isRepeat bool, want string, statuses ...int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			d := &webhookDriver{cfg: WebhookConfig{URL: "http://scaler.test"}, http: &http.Client{Transport: &statusList{statuses}}}
			o := startOrder(1, 1)
			o.IsRepeat = isRepeat
			_, err := d.Start(t.Context(), o)
			if have := fmt.Sprint(err == nil, errors.Is(err, ErrUnconfirmed)); have != want {
				t.Errorf("%v: done and unconfirmed are %s, want %s: %v", statuses, have, want, err)
			}
		})
	}
	f(false, "false false", 409)
	f(false, "true false", 504, 409, 200)
	f(false, "false true", 504, 409, 409)
	f(true, "false true", 409, 409, 409)
}

// TestWebhookRepeatedByLibrary: if a kept connection breaks, net/http itself sends the order again.
func TestWebhookRepeatedByLibrary(t *testing.T) {
	var requests atomic.Int32
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if n := requests.Add(1); n == 2 {
			panic(http.ErrAbortHandler)
		} else if n > 2 {
			w.WriteHeader(http.StatusConflict)
		}
	}))
	defer srv.Close()
	d, err := newWebhook(WebhookConfig{URL: srv.URL, Timeout: harness.ClientTimeout})
	if err != nil {
		t.Fatal(err)
	}
	f := func(o Order, want bool) {
		t.Helper()
		if _, again, err := d.postOnce(t.Context(), &o, []byte("{}")); again != want {
			t.Errorf("again is %t after %d requests: %v", again, requests.Load(), err)
		}
	}
	f(startOrder(1, 1), false)
	f(startOrder(2, 1), true)
	f(startOrder(3, 1), false) // it was sent once, so this is a refusal
}

// statusList responds with one status after the other.
type statusList struct{ next []int }

func (s *statusList) RoundTrip(*http.Request) (*http.Response, error) {
	status := s.next[0]
	s.next = s.next[1:]
	return &http.Response{StatusCode: status, Body: http.NoBody}, nil
}

func TestErrorOfWebhookHasNoQuery(t *testing.T) {
	d, err := newWebhook(WebhookConfig{URL: "http://127.0.0.1:1/scale?code=hunter2"})
	if err != nil {
		t.Fatal(err)
	}
	d.http.Transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }}
	if _, _, err := d.postOnce(t.Context(), &Order{}, nil); err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "/scale") {
		t.Errorf("got %v", err)
	}
}
