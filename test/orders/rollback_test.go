package orders

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// applyStep sends a step of "jetway apply", and returns the ID in its response.
func (b *balancer) applyStep(step, field, value string) (id string, r result) {
	body, _ := json.Marshal(map[string]string{field: value})
	r.status, r.text = b.Call("POST", "/api/v1/config/"+step, string(body), "Content-Type", "application/json")
	var v struct{ ID string }
	json.Unmarshal([]byte(r.text), &v) // an error has none
	return v.ID, r
}

// TestRollbackUndoesNoOrder: an apply fails after all have committed it, and the order that it has followed has ended.
func TestRollbackUndoesNoOrder(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(name, domains string, commands ...string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := newFleet(t, "", "").start().all
			for _, line := range commands {
				if out, err := all[0].command(t, strings.Fields(line)...); err != nil {
					t.Fatalf("%s: %v: %s", line, err, out)
				}
			}
			isListed := func(b *balancer) bool {
				out, err := b.command(t, "orders")
				return err != nil || strings.Contains(out, name) || strings.Contains(b.api("GET", "/releases").text, `"replaced"`)
			}
			commit := func(b *balancer) string {
				text, _ := os.ReadFile(filepath.Join(b.Dir, "loadbalancer.conf"))
				id, prepared := b.applyStep("prepare", "text", strings.Replace(string(text), "{a: {}, b: {tenant_range: none}", domains, 1))
				if _, r := b.applyStep("commit", "id", id); r.err() != nil {
					t.Fatal(prepared.text, r.err())
				}
				return id
			}
			if _, r := all[0].applyStep("rollback", "id", commit(all[0])); r.err() != nil || !isListed(all[0]) {
				t.Fatalf("while a peer needs the order: %v", r.err())
			}
			ids := []string{commit(all[0]), commit(all[1])}
			for _, b := range all {
				harness.Eventually(t, "the order has ended", func() bool {
					return !isListed(b)
				})
			}
			for i, b := range all {
				_, r := b.applyStep("rollback", "id", ids[i])
				if got := b.get("acme.app.test"); got != "b" || !strings.Contains(r.text, "the "+name+" of ") {
					t.Errorf("%s sends the tenant to %s after %s", b.Name, got, r.text)
				}
			}
		})
	}
	f("cutover", "{a: {}, b: {tenants: [acme]}", "move acme --to b --cutover -- true")
	f("move", "{a: {}, b: {tenants: [acme]}", "move acme --to b --stay 0s")
	f("release", `{b: {tenant_range: "*"}`, "release start app --to b --percent 100 --stay 0s", "release finish app")
}
