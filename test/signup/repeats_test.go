package signup

import (
	"encoding/json"
	"strings"
	"sync"
	"testing"

	"jetway/test/harness"
)

const idempotencyKey = "Idempotency-Key"

// TestRepeatsCreateNothing repeats each call that creates something: at once, at the peer, and after a crash of both.
func TestRepeatsCreateNothing(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 2, options{})
	calls := []struct{ request, body, other string }{
		{"POST /tenants", `{"name": "acme", "plan": "gold"}`, `{"name": "acme", "plan": "small"}`},
		{"POST /tenants/acme/keys", `{"name": "billing"}`, `{"name": "other"}`},
		{"PUT /tenants/acme/hosts/shop.example", `{"target": "acme.app.test"}`, `{"target": "acme.app.test/shop"}`},
		{"POST /tokens", `{"name": "ci", "scope": "read"}`, `{"name": "ci2", "scope": "read"}`},
		{"POST /blocks", `{"address": "192.0.2.1"}`, `{"address": "192.0.2.2"}`},
		{"POST /stored-tenants", `{"tenants": [{"name": "bolt", "plan": "gold"}]}`, `{"tenants": []}`},
	}
	send := func(b *balancer, request, body string) result {
		method, path, _ := strings.Cut(request, " ")
		return b.call(method, path, body, idempotencyKey, "one key for all steps")
	}
	for _, c := range calls {
		if r := send(all[0], c.request, `{"unknown": 1}`); r.status != 422 {
			t.Errorf("%s with a mistake gives %d %s", c.request, r.status, r.text)
		}
		if r := send(all[0], c.request, c.body); r.status/100 != 2 {
			t.Fatalf("%s gives %d %s", c.request, r.status, r.text)
		}
	}
	all[0].must(t, "DELETE", "/tenants/acme/hosts/shop.example", "")
	all[0].must(t, "DELETE", "/tenants/bolt", "")
	state := func() (text string) {
		for _, path := range []string{"/stored-tenants", "/tokens", "/blocks"} {
			text += all[1].must(t, "GET", path, "").text
		}
		return text
	}
	before := state()
	repeatAt := func(b *balancer) {
		t.Helper()
		for _, c := range calls {
			r := send(b, c.request, strings.ReplaceAll(c.body, " ", "\n"))
			if r.status != 200 || r.Key != "" || strings.Contains(r.text, `"token"`) || len(r.Lacking) > 0 {
				t.Errorf("the repeat of %s at %s gives %d %s", c.request, b.Name, r.status, r.text)
			}
			if r := send(b, c.request, c.other); r.status != 422 || r.Field != idempotencyKey {
				t.Errorf("%s with another body at %s gives %d %s", c.request, b.Name, r.status, r.text)
			}
		}
		if now := state(); now != before {
			t.Errorf("the repeats at %s have changed\n%s\nto\n%s", b.Name, before, now)
		}
	}
	repeatAt(all[0])
	repeatAt(all[1])
	for _, b := range all {
		b.KillAll()
	}
	for _, b := range all {
		b.StartAgain(t)
	}
	settle(t, all...)
	repeatAt(all[1])

	all[0].must(t, "DELETE", "/tenants/acme", "")
	all[0].must(t, "POST", "/tenants", calls[0].body)
	if r := send(all[1], calls[1].request, calls[1].body); r.status != 422 {
		t.Errorf("a later tenant with the name gets %d %s", r.status, r.text)
	}
}

// TestRepeatsAtTheSameTime: a client can give up and repeat while its first call is running.
func TestRepeatsAtTheSameTime(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 2, options{})
	all[0].must(t, "POST", "/tenants", `{"name": "acme", "plan": "gold"}`)
	results := make([]result, 8)
	var callers sync.WaitGroup
	for i := range results {
		callers.Go(func() { results[i] = all[i%2].call("POST", "/tenants/acme/keys", "", idempotencyKey, "k") })
	}
	callers.Wait()
	secrets := 0
	for _, r := range results {
		if r.Key != "" {
			secrets++
		}
		if r.status/100 != 2 || r.SHA256 != results[0].SHA256 {
			t.Errorf("got %d %s, and the first caller %s", r.status, r.text, results[0].text)
		}
	}
	if keys := all[1].must(t, "GET", "/tenants/acme/keys", "").text; secrets != 1 ||
		strings.Count(keys, "sha256") != 1 {
		t.Errorf("%d callers got a secret, and the tenant has %s", secrets, keys)
	}
}

// TestWriteBack: what GET returns for a tenant is a body for PATCH and PUT.
func TestWriteBack(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.must(t, "POST", "/tenants", `{"name": "acme", "plan": "small", "domain": "private", "issuer_ids": ["org_1"],
		"hosts": [{"host": "shop.example"}], "active": false,
		"settings": {"tenant_rate": 2.5, "body": "1MiB", "allow_from": ["192.0.2.0/24"], "daily_quota": {"requests": 9}}}`)
	b.must(t, "POST", "/tenants/acme/state", `{"state": "suspended", "message": "Please pay."}`)
	read := b.must(t, "GET", "/tenants/acme?day=1", "")
	var list struct{ Tenants []json.RawMessage }
	json.Unmarshal([]byte(b.must(t, "GET", "/tenants?details=1", "").text), &list)
	for _, method := range []string{"PATCH", "PUT"} {
		response := b.must(t, method, "/tenants/acme", read.text).text
		for _, body := range []string{read.text, string(list.Tenants[0]), response} {
			if r := b.must(t, method, "/tenants/acme", body, "If-Match", read.ETag); !r.Unchanged ||
				r.ETag != read.ETag {
				t.Errorf("%s of %s gives %s", method, body, r.text)
			}
		}
	}
	edited := func(edit func(tenant map[string]json.RawMessage)) string {
		var fields map[string]json.RawMessage
		json.Unmarshal([]byte(b.must(t, "GET", "/tenants/acme", "").text), &fields)
		edit(fields)
		body, _ := json.Marshal(fields)
		return string(body)
	}
	for field, value := range map[string]string{"id": "5", "current_state": `"active"`, "plans": `"gold"`} {
		body := edited(func(tenant map[string]json.RawMessage) { tenant[field] = []byte(value) })
		if r := b.call("PATCH", "/tenants/acme", body); r.status != 422 || r.Field != field {
			t.Errorf("with another %s: %d %s", field, r.status, r.text)
		}
	}
	if r := b.call("PATCH", "/tenants/acme", `{"domains": "shared"}`); r.Field != "domains" {
		t.Errorf("a field of responses in a plain change: %d %s", r.status, r.text)
	}
	r := b.must(t, "PUT", "/tenants/acme", edited(func(tenant map[string]json.RawMessage) {
		tenant["name"], tenant["active"], tenant["settings"] = []byte(`"bolt"`), []byte("true"), []byte(`{"weight": 2}`)
		delete(tenant, "issuer_ids")
	}))
	contains(t, r.text, "bolt.app.test", `"small"`, `"weight"`)
	if r.State != "suspended" || strings.Contains(r.text, "org_1") || strings.Contains(r.text, "tenant_rate") {
		t.Errorf("after PUT: %s", r.text)
	}
	contains(t, b.must(t, "GET", "/orders", "").text, "Please pay.")
}

// TestRepeatedAdvanceTakesOneStep: without a key, each call would take the next one.
func TestRepeatedAdvanceTakesOneStep(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	for range 2 {
		b.must(t, "POST", "/services/app/release/start", `{"to": "private", "steps": [1, 10, 50]}`, idempotencyKey, "k")
		contains(t, b.must(t, "POST", "/services/app/release/advance", "", idempotencyKey, "k").text, `"percent": 10`)
	}
	if status := b.must(t, "GET", "/releases", "").text; strings.Contains(status, `"percent": 50`) {
		t.Errorf("the release has taken two steps: %s", status)
	}
}
