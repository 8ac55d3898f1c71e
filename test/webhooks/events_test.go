package webhooks

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/test/harness"
)

const fiveRequests = "monthly_quota: {requests: 5}"

// TestEachFactOnce follows facts through a dead receiver and restarts.
func TestEachFactOnce(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	avoidNewMonth(time.Minute)
	s := start(t, options{plan: fiveRequests})
	lb := s.lbs[0]
	s.status.Store(503)
	lb.use(t, 1, 5)
	lb.use(t, 2, 3)
	lb.order(t, "/tenants/t5/pause?service=shop")
	want := []string{"quota.reached t1 80", "quota.reached t1 100", lb.endRelease(t, "v2"), lb.endCutover(t, 3, "finish"), lb.endCutover(t, 4, "abort")}
	ofPaused := lb.endCutover(t, 5, "abort")
	harness.Eventually(t, "the warning", func() bool { return strings.Contains(lb.run("status"), "has not taken 6 events: status 503") })
	if up := s.metric(lb, "up"); up != "0" {
		t.Errorf("jetway_webhook_up is %q", up)
	}
	lb.Stop()
	s.status.Store(204)
	lb.StartAgain(t)
	s.await(t, append(want, ofPaused)...)
	lb.Stop()
	lb.StartAgain(t)
	lb.use(t, 2, 1)
	want = append(want, "quota.reached t2 80")
	s.await(t, want...)
	s.awaitEmptyQueue(t)
	if got := facts(s.taken()); len(got) != len(want)+1 || strings.Contains(lb.run("status"), "webhook") {
		t.Errorf("got %q\n%s", got, lb.run("status"))
	}
	for _, e := range s.taken() {
		if d := e.Data; e.Type != "release.ended" && d.Tenant != fmt.Sprint("t", d.TenantID) || e.Type == "quota.reached" && fmt.Sprint(d.Quota, d.Measure, d.Limit) != "monthlyrequests5" {
			t.Errorf("event %s", e.Body)
		}
	}

	// With another name of the installation, no fact has its ID in the queue, as after a crash directly behind it.
	lb.Stop()
	lb.WriteFile(t, "loadbalancer.conf", strings.Replace(lb.config, "  name:", "  installation: other\n  name:", 1))
	before := len(s.taken())
	lb.StartAgain(t)
	slices.Sort(want)
	harness.EventuallyNil(t, "the facts from the state", func() error {
		if got := facts(s.taken()[before:]); !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

// TestVerifiers checks events with the libraries of Standard Webhooks, during the rotation of a secret.
func TestVerifiers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, next := start(t, options{}), keygen(t, "webhook")
	lb := s.lbs[0]
	for i, secrets := range []string{s.secret, s.secret + "\r\n" + next, next} {
		lb.WriteFile(t, "webhook.secret", secrets)
		if ok, why := lb.ReloadAndWait(t, lb.config); !ok {
			t.Fatal(why)
		}
		s.await(t, lb.endRelease(t, fmt.Sprint("größe<", i, ">")))
		s.awaitEmptyQueue(t)
	}
	var requests bytes.Buffer
	list := s.taken()
	list = append(list, list[1])
	list[3].Body = strings.Replace(list[3].Body, "aborted", "finished", 1)
	for _, e := range list {
		json.NewEncoder(&requests).Encode(e)
	}
	check := func(t *testing.T, command ...string) {
		for secret, want := range map[string][]bool{s.secret: {true, true, false, false}, next: {false, true, true, false}} {
			c := exec.Command(command[0], append(command[1:], secret)...)
			c.Stdin, c.Dir = bytes.NewReader(requests.Bytes()), os.Getenv("JETWAY_LOGIN")
			out, err := c.CombinedOutput()
			if err != nil || !slices.EqualFunc(strings.Split(strings.TrimSpace(string(out)), "\n"), want, func(line string, ok bool) bool { return (line == "ok") == ok }) {
				t.Errorf("want %v, got %v\n%s", want, err, out)
			}
		}
	}
	t.Run("Go", func(t *testing.T) { check(t, harness.GoTool(t, "verifywebhooks")) })
	t.Run("npm", func(t *testing.T) {
		if os.Getenv("JETWAY_LOGIN") == "" {
			t.Skip("needs JETWAY_LOGIN, a folder with npm's standardwebhooks; test/full.sh installs it")
		}
		check(t, harness.RequireTool(t, "node"), "-e", `const verifier = new (require("standardwebhooks").Webhook)(process.argv[1]);
for (const line of require("fs").readFileSync(0, "utf8").trim().split("\n")) {
  const r = JSON.parse(line), headers = Object.fromEntries(Object.entries(r.Header).map(([name, values]) => [name, values[0]]));
  try { verifier.verify(r.Body, headers); console.log("ok") } catch (e) { console.log(e.message) }
}`)
	})
}

// TestTenantsInTrouble: thousands of bad requests give one event for each trouble, or two at the end of an hour.
func TestTenantsInTrouble(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(name string, o options, clients int, path, want string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, began := start(t, o), time.Now()
			ctx, stop := context.WithCancel(t.Context())
			var load sync.WaitGroup
			defer load.Wait()
			defer stop()
			repeat := func(tenant int, path string, pause time.Duration) {
				load.Go(func() {
					for ; ctx.Err() == nil; time.Sleep(pause) {
						s.lbs[0].get("shop", tenant, path)
					}
				})
			}
			for range clients {
				repeat(1, path, 5*time.Millisecond)
			}
			repeat(2, "", 100*time.Millisecond)
			repeat(3, "", 100*time.Millisecond)
			s.await(t, want)
			s.await(t, s.lbs[0].endRelease(t, "later"))
			got := slices.DeleteFunc(facts(s.taken()), func(fact string) bool { return fact != want })
			if len(got) > 1 && began.UTC().Hour() == time.Now().UTC().Hour() {
				t.Errorf("got %q", facts(s.taken()))
			}
		})
	}
	f("limited", options{plan: "tenant_rate: 20"}, 2, "", "tenant.limited t1")
	f("suffers", options{}, 1, "error", "tenant.suffering t1 errors")
	f("floods", options{domain: "member_capacity: 4"}, 30, "slow", "tenant.flooding t1 old")
}
