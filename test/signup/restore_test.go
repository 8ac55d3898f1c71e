package signup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestRestoreGivesNoIDAgain: a restart leaves no gap. A backup does, and the bill says what it may lack.
func TestRestoreGivesNoIDAgain(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	state, backup := filepath.Join(b.Dir, "state"), filepath.Join(t.TempDir(), "state")
	first := b.must(t, "POST", "/tenants", `{"name": "first"}`).ID
	b.Stop()
	if err := os.CopyFS(backup, os.DirFS(state)); err != nil {
		t.Fatal(err)
	}
	signUp := func() int64 {
		b.StartAgain(t)
		settle(t, b)
		return b.must(t, "POST", "/tenants", `{"name": "later"}`).ID
	}
	lost := signUp()
	if lost != first+1 {
		t.Errorf("a restart leads from the ID %d to %d", first, lost)
	}
	b.Stop()
	if err := errors.Join(os.RemoveAll(state), os.CopyFS(state, os.DirFS(backup))); err != nil {
		t.Fatal(err)
	}
	if id := signUp(); id < lost+1000 {
		t.Errorf("the lost tenant had the ID %d, and the next one has %d", lost, id)
	}
	contains(t, b.call("GET", "/usage?from=2026-01", "").text, "lb1 started at", "with a copy of its folder")
}

// TestHostIsTakenAcrossPartition: the later change counts, also at a load balancer that lacks the earlier one.
func TestHostIsTakenAcrossPartition(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 2, options{})
	all[0].must(t, "POST", "/tenants", `{"name": "acme", "id": 5}`)
	link := func(state harness.Link) { all[0].Cut(state, all[1].Node) }
	link(harness.Closed)
	if r := all[0].call("PUT", "/tenants/acme/hosts/shop.acme.test", ""); r.status != 201 {
		t.Fatal(r.text)
	}
	harness.Eventually(t, "lb2 takes the host", func() bool {
		before := all[1].call("GET", "/tenants/acme", "").ETag
		return all[1].call("DELETE", "/tenants/acme/hosts/shop.acme.test", "").ETag != before
	})
	link(harness.Open)
	settle(t, all...)
	expect(t, all, "shop.acme.test", "", "404")
}

// TestCutOffPeerClaimsNothing: the other side can have issued the key, or suspended the tenant.
func TestCutOffPeerClaimsNothing(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all, hash := start(t, 2, options{}), strings.Repeat("1", 64)
	all[0].must(t, "POST", "/tenants", `{"name": "acme"}`)
	all[0].Cut(harness.Closed, all[1].Node)
	harness.Eventually(t, "lb2 says how to revoke the key", func() bool {
		r := all[1].call("DELETE", "/tenants/acme/keys/"+hash, "")
		return r.status == 503 && strings.Contains(r.text, hash+"/revoke")
	})
	contains(t, all[1].mustRun(t, "unblock", "192.0.2.1", "-o", "json"), "that is away can have such a block")
	if r := all[1].call("POST", "/tenants/acme/state?state=active", ""); strings.Contains(r.text, "nothing has changed") {
		t.Error(r.text)
	}
	all[1].must(t, "POST", "/tenants/acme/pause?without=lb1", "") // one that is called down can still be running
	contains(t, all[1].call("DELETE", "/tenants/acme/keys/"+hash, "").text, hash+"/revoke")
	contains(t, all[1].call("POST", "/tenants/bolt/state?state=suspended", "").text, "that is away can have it")
	contains(t, all[1].call("PATCH", "/tenants/bolt", `{"plan": "gold"}`).text, "that is away can have it")
}

// TestListsAreReplacedAcrossPartition: a whole list takes away what its side has not heard of, and --set only what it names.
func TestListsAreReplacedAcrossPartition(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 2, options{})
	all[0].must(t, "POST", "/tenants", `{"name": "acme", "id": 5}`)
	link := func(state harness.Link) { all[0].Cut(state, all[1].Node) }
	link(harness.Closed)
	all[0].call("PATCH", "/tenants/acme", `{"hosts": [{"host": "shop.acme.test"}], "issuer_ids": ["org_1"], "set": ["tenant_rate=500", "weight=7"]}`)
	contains(t, all[0].call("GET", "/tenants/acme", "").text, "shop.acme.test", "org_1", "tenant_rate")
	all[1].run(t, "tenants", "set", "acme", "--hosts", "", "--issuer-ids", "", "--set", "tenant_rate=")
	link(harness.Open)
	settle(t, all...)
	expect(t, all, "shop.acme.test", "", "404")
	text := all[0].must(t, "GET", "/stored-tenants", "").text
	if contains(t, text, `"weight=7"`); strings.Contains(text, "org_1") {
		t.Error(text)
	}
}

func TestSignUpOutsideAllRanges(t *testing.T) {
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	if r := b.must(t, "POST", "/tenants", `{"name": "served", "id": 31000000}`); len(r.Notes) > 0 {
		t.Error(r.Notes)
	}
	b.WriteFile(t, "loadbalancer.conf", strings.Replace(b.conf, "shared: {}", `shared: {tenant_range: "1-899"}`, 1))
	b.mustRun(t, "reload")
	contains(t, b.must(t, "POST", "/tenants", `{"name": "acme"}`).text, "no tenant_range of app has the ID 31000001", "jetway tenants set acme --domain")
	if r := b.must(t, "POST", "/tenants", `{"name": "placed", "domain": "shared"}`); len(r.Notes) > 0 {
		t.Error(r.Notes)
	}
}

func TestPlaceNamesTheOrderThatCountsFirst(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	b.must(t, "POST", "/tenants", `{"name": "acme"}`)
	b.mustRun(t, "move", "acme", "--to", "private")
	if r := b.must(t, "PATCH", "/tenants/acme", `{"domain": "private"}`); len(r.Notes) > 0 {
		t.Error(r.Notes)
	}
	contains(t, b.must(t, "PATCH", "/tenants/acme", `{"domain": "shared"}`).text, "stays in private", "jetway orders --tenant acme")
}
