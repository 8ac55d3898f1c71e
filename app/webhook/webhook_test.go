package webhook

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/store"
	"jetway/tenant"
	"jetway/test/harness"
)

const testSecret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"

type attempt struct {
	host, id, body string
	header         http.Header
	at             time.Time
	status         int
}

// network stands for all receivers. respond returns a status; 0: no connection; -1: no response.
type network struct {
	mu       sync.Mutex
	respond  func(a *attempt, h http.Header) int
	attempts []attempt
}

func (n *network) set(respond func(*attempt, http.Header) int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.respond = respond
}

func always(status int) func(*attempt, http.Header) int {
	return func(*attempt, http.Header) int { return status }
}

func (n *network) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(r.Body)
	a, h := attempt{r.URL.Host, r.Header.Get("webhook-id"), string(body), r.Header, time.Now(), 204}, http.Header{}
	n.mu.Lock()
	if n.respond != nil {
		a.status = n.respond(&a, h)
	}
	n.attempts = append(n.attempts, a)
	n.mu.Unlock()
	switch a.status {
	case 0:
		return nil, errors.New("connection refused")
	case -1:
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: a.status, Header: h, Body: http.NoBody}, nil
}

func (n *network) all() []attempt {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.attempts)
}

func (n *network) delivered(host string) []attempt {
	return slices.DeleteFunc(n.all(), func(a attempt) bool { return a.host != host || a.status/100 != 2 })
}

// process is a Queue with its store.
type process struct {
	*Queue
	transport http.RoundTripper
	leads     atomic.Bool
	stop      func()
}

func to(host string, types ...string) Config {
	return Config{URL: "http://" + host + "/secret-path", Secret: testSecret, Types: types, Timeout: 15 * time.Second}
}

// begin starts a process that leads. Without dir, it saves nothing.
func begin(t *testing.T, n *network, dir string, list ...Config) *process {
	p, records, folder := &process{transport: n}, store.New(store.Options{}), &store.Folder{Path: dir}
	p.leads.Store(true)
	p.Queue = New(Options{Store: records, Installation: "default", Node: "lb1", Leads: p.leads.Load, Log: zerolog.Nop()})
	p.reload(t, list...)
	if dir == "" {
		records.Load(nil)
	} else {
		records.Load(folder)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { records.Run(ctx) })
	running.Go(func() { p.Run(ctx) })
	p.stop = sync.OnceFunc(func() { cancel(); running.Wait(); records.Save(); folder.Close() })
	t.Cleanup(p.stop)
	return p
}

func (p *process) reload(t *testing.T, list ...Config) {
	next, err := newSetup(list)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range next.receivers {
		r.client.Transport = p.transport
	}
	p.configure(next)
}

func fact(i int) Event {
	return Event{Type: QuotaReached, Fact: "80", Tenant: fmt.Sprint("t", i, ".example.com"), TenantID: tenant.ID(i + 1)}
}

func usageBatch(first int) (list []Event) {
	for i := range BatchMax {
		list = append(list, Event{Type: UsageRecorded, Fact: "period", Tenant: fmt.Sprint("t", first+i)})
	}
	return list
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// The example is that of the libraries of Standard Webhooks.
func TestSignature(t *testing.T) {
	keys, err := ParseSecrets([]byte("# the old one\n" + testSecret + "\n\n" + strings.TrimPrefix(testSecret, SecretPrefix)))
	const want = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
	equal(t, "error", err, nil)
	equal(t, "signatures", sign(keys, "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", `{"test": 2432232314}`), want+" "+want)
	for _, wrong := range []string{"", "# none", "whsec_c2hvcnQ=", "whsec_not-base64-not-base64-not-base64", strings.Repeat(testSecret+" ", 5)} {
		if _, err := ParseSecrets([]byte(wrong)); err == nil || strings.Contains(err.Error(), "not-base64") {
			t.Errorf("%q: %v", wrong, err)
		}
	}
}

func TestIDFollowsFromTheFact(t *testing.T) {
	id := func(change func(*Event)) string { e := fact(1); change(&e); return e.id("default") }
	same := id(func(*Event) {})
	equal(t, "renamed, and seen later", id(func(e *Event) { e.Tenant, e.Time = "new", time.Now() }), same)
	ids := []string{same, new(fact(1)).id("other"), id(func(e *Event) { e.TenantID++ }), id(func(e *Event) { e.Fact = "100" }), id(func(e *Event) { e.Type = TenantLimited }),
		id(func(e *Event) { e.TenantID, e.Tenant = 0, "2" }), id(func(e *Event) { e.TenantID, e.Tenant = 0, strings.Repeat("x", 253) })}
	equal(t, "different IDs", len(slices.Compact(slices.Sorted(slices.Values(ids)))), len(ids))
	for _, id := range ids {
		if len(id) > 100 || strings.Contains(id, ".") { // a dot separates what is signed
			t.Errorf("ID %q", id)
		}
	}
}

func TestBodyKeepsTextAsText(t *testing.T) {
	const odd = "a\"b\n</script>"
	e := Event{Type: ReleaseEnded, Time: time.Unix(0, 0), Data: Fields(map[string]string{"reason": odd})}
	for _, e.Tenant = range []string{"", odd} {
		var got struct{ Data map[string]string }
		if body := e.body("default"); json.Unmarshal([]byte(body), &got) != nil || strings.Contains(body, "\n") || got.Data["reason"] != odd || got.Data["tenant"] != e.Tenant {
			t.Errorf("body %s", body)
		}
	}
}

func TestMergeInAnyOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	random := func() store.Record {
		b := batch{queued: r.Int64N(3), eventType: UsageRecorded, count: 4, bodies: strconv.Itoa(r.IntN(3))}
		for range r.IntN(3) {
			b.markDone(strconv.Itoa(r.IntN(2)), r.Uint32N(16))
		}
		v := store.Version{Number: r.Int64N(3)}
		if r.IntN(5) == 0 {
			return store.Record{Key: "k", Version: v, Ended: true}
		}
		return store.Record{Key: "k", Version: v, Value: b.String()}
	}
	for range 2000 {
		a, b, c := random(), random(), random()
		equal(t, "a repeat", merge(a, a), a)
		equal(t, "swapped", merge(a, b), merge(b, a))
		equal(t, "grouped", merge(merge(a, b), c), merge(a, merge(b, c)))
	}
}

func TestDeliveredOnceAcrossRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir := &network{}, t.TempDir()
		n.set(func(a *attempt, _ http.Header) int {
			if a.host == "b" || strings.Contains(a.body, `"t7"`) {
				return 500
			}
			return 200
		})
		p := begin(t, n, dir, to("a"), to("b", QuotaReached))
		p.Announce(fact(1))
		p.Add(usageBatch(0)...)
		synctest.Sleep(time.Second)
		equal(t, "at a", len(n.delivered("a")), BatchMax)
		for range 2 {
			p.stop()
			n.set(nil)
			p = begin(t, n, dir, to("a"), to("b", QuotaReached))
			p.Announce(fact(1))
			p.Add(usageBatch(0)...)
			synctest.Sleep(time.Minute)
			equal(t, "at a", len(n.delivered("a")), BatchMax+1)
			equal(t, "at b", len(n.delivered("b")), 1)
			equal(t, "records that are on", len(p.pending), 0)
		}
	})
}

// Receivers refuse a signature that is older than 5 minutes, and Lago drops a repeat only if it has the same time.
func TestEachAttemptIsSignedAnew(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &network{respond: always(500)}
		p := begin(t, n, "", to("a"))
		p.Announce(fact(1))
		synctest.Sleep(time.Hour)
		keys, _ := ParseSecrets([]byte(testSecret))
		list := n.all()
		if len(list) < 10 || len(list) > 16 {
			t.Errorf("%d attempts in an hour", len(list))
		}
		for _, a := range list {
			at := strconv.FormatInt(a.at.Unix(), 10)
			equal(t, "ID and body", a.id+a.body, list[0].id+list[0].body)
			equal(t, "time", a.header.Get("webhook-timestamp"), at)
			equal(t, "signature", a.header.Get("webhook-signature"), sign(keys, a.id, at, a.body))
		}
	})
}

func TestRetryAfter(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(status int, value string, want time.Duration, holdsOthers bool) {
		synctest.Test(t, func(t *testing.T) {
			n := &network{respond: func(_ *attempt, h http.Header) int { h.Set("Retry-After", value); return status }}
			p, began := begin(t, n, "", to("a")), time.Now()
			p.Announce(fact(1))
			synctest.Sleep(time.Millisecond)
			n.set(nil)
			p.Announce(fact(2))
			synctest.Sleep(want + 2*time.Second)
			list := n.delivered("a")
			equal(t, value+": the second is held", list[0].at.Sub(began) > time.Second/2, holdsOthers)
			if took := list[1].at.Sub(began); took < want || took > want+time.Second {
				t.Errorf("%d with %q: repeated after %v", status, value, took)
			}
		})
	}
	f(429, "120", 2*time.Minute, true)
	f(503, "Sat, 01 Jan 2000 00:10:00 GMT", 10*time.Minute, true)
	f(503, "999999999", time.Hour, true)
	f(500, "120", 2*time.Minute, false)
	f(503, "soon", time.Second/2, false)
}

func TestRefusedEventsBlockNoOthers(t *testing.T) {
	harness.Thorough(t)
	for _, status := range []int{400, 410, 500, 503, 302, 0, -1} {
		synctest.Test(t, func(t *testing.T) {
			n := &network{respond: func(a *attempt, _ http.Header) int {
				if strings.Contains(a.body, "poison") {
					return status
				}
				return 200
			}}
			p := begin(t, n, "", to("a"))
			for i := range 10 {
				p.Announce(Event{Type: QuotaReached, Tenant: fmt.Sprint("poison", i)})
			}
			for i := range 50 {
				synctest.Sleep(7 * time.Second)
				p.Announce(fact(i))
				synctest.Sleep(1100 * time.Millisecond)
				equal(t, fmt.Sprint("delivered beside status ", status), len(n.delivered("a")), i+1)
			}
		})
	}
}

func TestWarningsDoNotWaitForUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{respond: func(a *attempt, _ http.Header) int {
			if a.header.Get("Content-Type") == "application/cloudevents+json" {
				return 400
			}
			return 200
		}}
		p := begin(t, n, "", to("a"))
		for i := range 100 {
			p.Add(usageBatch(i * BatchMax)...)
		}
		synctest.Sleep(time.Second)
		p.Announce(fact(1))
		synctest.Sleep(100 * time.Millisecond)
		equal(t, "delivered", len(n.delivered("a")), 1)
	})
}

func TestDeadReceiver(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		n := &network{respond: always(0)}
		p := begin(t, n, "", to("a"))
		for i := range 1000 {
			p.Announce(fact(i))
		}
		synctest.Sleep(10 * time.Minute)
		if got := len(n.all()); got > 650 {
			t.Errorf("%d attempts in 600 seconds", got)
		}
		equal(t, "warnings", fmt.Sprint(p.Warnings()), "[webhook a has not taken 1000 events: connection refused]")
		p.leads.Store(false)
		synctest.Sleep(time.Second)
		equal(t, "at a standby", fmt.Sprint(p.Warnings()), "[webhook a has not taken 1000 events; the leader sends them, and its status has the reason]")
		p.leads.Store(true)
		synctest.Sleep(time.Minute)
		n.set(nil)
		synctest.Sleep(40 * time.Second)
		equal(t, "delivered", len(n.delivered("a")), 1000)
		equal(t, "warnings", len(p.Warnings()), 0)
	})
}

func TestEventsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		var ahead atomic.Int64
		records := store.New(store.Options{Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }})
		q := New(Options{Store: records, Log: zerolog.Nop()})
		commit, _ := q.Prepare([]Config{to("a")})
		commit()
		folder := &store.Folder{Path: t.TempDir()}
		defer folder.Close()
		records.Load(folder)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { records.Run(ctx) })
		defer running.Wait()
		defer cancel()
		monthly := fact(2)
		monthly.Until = now.AddDate(0, 1, 0)
		q.Add(fact(1))
		q.Add(monthly)
		for i, passed := range []time.Duration{Lifetime - time.Hour, Lifetime, 32 * 24 * time.Hour} {
			ahead.Store(int64(passed))
			synctest.Sleep(2 * time.Minute)
			s := q.statuses()[0]
			equal(t, "waiting, dropped, records", fmt.Sprint(s.waiting, s.dropped, q.table.Len()), fmt.Sprint(2-i, i, 2-i))
		}
	})
}

func TestChangedReceivers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{respond: func(a *attempt, _ http.Header) int { return map[string]int{"right": 200, "new": 200}[a.host] }}
		p := begin(t, n, "", to("typo"))
		p.Announce(fact(1))
		synctest.Sleep(time.Minute)
		p.reload(t, to("right"), to("dead"))
		synctest.Sleep(time.Second)
		equal(t, "at the corrected URL", len(n.delivered("right")), 1)
		p.reload(t, to("right"))
		synctest.Sleep(time.Second)
		equal(t, "records that wait for a removed receiver", len(p.pending), 0)
		p.reload(t, to("right"), to("new"))
		p.Announce(fact(1))
		synctest.Sleep(time.Minute)
		equal(t, "sent again", len(n.delivered("right"))+len(n.delivered("new")), 1)
	})
}

func TestOnlyFactsSinceTheReceiver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir := &network{}, t.TempDir()
		ended := func(name string) Event { return Event{Type: ReleaseEnded, Fact: name, Time: time.Now()} }
		p, before := begin(t, n, dir), ended("before")
		p.Announce(before)
		synctest.Sleep(time.Minute)
		equal(t, "records without a receiver", p.table.Len()+p.since.Len(), 0)
		p.reload(t, to("a"))
		synctest.Sleep(time.Minute)
		missed := ended("just before a crash")
		p.stop()
		synctest.Sleep(time.Minute)
		p = begin(t, n, dir, to("a"))
		p.Announce(before)
		p.Announce(missed)
		synctest.Sleep(time.Second)
		equal(t, "delivered", len(n.all()), 1)
		equal(t, "its ID", n.all()[0].id, missed.id("default"))
	})
}

// TestReceiverAddedWithClockAhead: events must not wait until the corrected clock has reached that time.
func TestReceiverAddedWithClockAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{}
		p := begin(t, n, "", to("a"))
		synctest.Sleep(time.Minute)
		p.since.Take(store.Here, store.Record{Key: p.Node + " " + ReleaseEnded, Version: store.Version{Number: time.Now().Add(2 * time.Hour).UnixMilli()}})
		p.Announce(Event{Type: ReleaseEnded, Fact: "before", Time: time.Now().Add(-time.Hour)})
		p.Announce(Event{Type: ReleaseEnded, Fact: "now"})
		synctest.Sleep(time.Second)
		equal(t, "delivered", len(n.all()), 1)
		equal(t, "usage waits for that time", p.Since(ReleaseEnded).After(time.Now()), false)
	})
}

func TestTroublesAreNoStorm(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &network{}
		troubles := Troubles{Queue: begin(t, n, "", to("a")).Queue}
		for range 62 {
			troubles.Announce(Event{Type: TenantLimited, Tenant: "acme"})
			synctest.Sleep(time.Minute)
		}
		equal(t, "events in this hour and the next", len(n.all()), 2)
		for i := range 3 * troublesMax {
			troubles.Announce(Event{Type: TenantLimited, Tenant: strconv.Itoa(i)})
		}
		troubles.Announce(Event{Type: TenantSuffering, Tenant: "acme"})
		synctest.Sleep(time.Second)
		equal(t, "events", len(n.all()), 1+troublesMax+1)
	})
}

func TestFullQueue(t *testing.T) {
	harness.LargeOnly(t)
	synctest.Test(t, func(t *testing.T) {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		n, dir := &network{respond: always(0)}, t.TempDir()
		p, count := begin(t, n, dir, to("dead")), 0
		for ; p.Add(usageBatch(count)...); count += BatchMax {
		}
		equal(t, "usage that is taken", count, batchesWaitingMax/BatchMax*BatchMax)
		quota := func(i int) Event {
			e := fact(i)
			e.Data = json.RawMessage(`{"percent":80,"quota":"monthly","measure":"requests","limit":10000,"from":"2026-03-01T00:00:00Z","to":"2026-04-01T00:00:00Z"}`)
			return e
		}
		for ; p.Add(quota(count)); count++ {
		}
		equal(t, "all that is taken", count, WaitingMax)
		synctest.Sleep(time.Minute)
		runtime.GC()
		runtime.ReadMemStats(&after)
		files, _ := filepath.Glob(filepath.Join(dir, "*"))
		var size int64
		for _, name := range files {
			info, _ := os.Stat(name)
			size += info.Size()
		}
		memory := (after.HeapAlloc - before.HeapAlloc) >> 20
		if t.Logf("a full queue needs %d MiB of memory and %d MiB of disk", memory, size>>20); memory > 200 || size > 200<<20 {
			t.Error("that is too much")
		}
		equal(t, "the warning", strings.Contains(fmt.Sprint(p.Warnings()), "its queue is full"), true)

		n.set(func(a *attempt, _ http.Header) int { return map[string]int{"live": 200}[a.host] })
		p.reload(t, to("dead"), to("live", TenantLimited))
		p.Announce(Event{Type: TenantLimited, Tenant: "acme"})
		synctest.Sleep(time.Second)
		equal(t, "at another receiver", len(n.delivered("live")), 1)
		equal(t, "dropped", p.statuses()[0].dropped, 1)
	})
}

func TestNoRedirectAndOwnCA(t *testing.T) {
	var followed atomic.Bool
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		followed.Store(r.URL.Path == "/other")
		http.Redirect(w, r, "/other", http.StatusTemporaryRedirect)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600)
	for file, want := range map[string]string{"": "certificate", ca: "status 307, and Jetway follows no redirect"} {
		r, err := newReceiver(Config{URL: server.URL + "/secret-path", Secret: testSecret, CAFile: file, Timeout: time.Minute})
		equal(t, "error", err, nil)
		if got := r.post(t.Context(), QuotaReached, "id", "{}").failure; !strings.Contains(got, want) || strings.Contains(got, "secret-path") || followed.Load() {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
