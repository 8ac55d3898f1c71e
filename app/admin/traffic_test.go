package admin

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/balancer"
)

// TestMemberTable: the short form is valid JSON with one column for each value,
// whatever the names of members contain.
func TestMemberTable(t *testing.T) {
	s := newFixture(t, Config{})
	var v MemberTable
	if err := json.Unmarshal(s.do(request("GET", "/api/v1/traffic/members")).Body.Bytes(), &v); err != nil || len(v.Rows) == 0 {
		t.Fatalf("%d rows (%v)", len(v.Rows), err)
	}
	for _, row := range v.Rows {
		if len(row) != len(v.Columns) {
			t.Errorf("%d values for %d columns: %v", len(row), len(v.Columns), row)
		}
	}
	s.deps.LostMembers = func() []balancer.MemberStatus {
		return []balancer.MemberStatus{{Member: balancer.Member{ID: "bad", Domain: "jet"}, State: balancer.StateDown, Reason: balancer.CheckReasonPrefix + "the-detail",
			Checks: []balancer.CheckStatus{{Detail: "the-detail"}}}}
	}
	for _, path := range []string{"/api/v1/traffic/members", "/api/v1/members", "/api/v1/dashboard"} {
		for range 2 { // the second response can come from the cache
			if text := s.do(stranger("GET", path)).Body.String(); !strings.Contains(text, `"bad"`) || strings.Contains(text, "the-detail") {
				t.Errorf("%s tells everybody the result of a health check: %s", path, text)
			}
			if text := s.do(request("GET", path)).Body.String(); !strings.Contains(text, "the-detail") {
				t.Errorf("%s does not tell operators the result of a health check: %s", path, text)
			}
		}
	}
	odd := balancer.MemberStatus{Member: balancer.Member{ID: "a\"b\\\u2028<\x00\xff", Domain: "d", Host: "::1", HTTPS: 9763}, State: balancer.StateDown, Reason: "why", Since: time.Unix(1, 0)}
	var row []any
	if err := json.Unmarshal(appendMemberRow(nil, &odd, 1.25, 3), &row); err != nil || row[1] != "a\"b\\\u2028<\x00\ufffd" || row[4] != "why" || row[6] != "[::1]:9763" || row[8] != 1.3 || row[10] != 3.0 {
		t.Errorf("%v (%v)", row, err)
	}
}

// TestPageState: the response has the same form as those that it joins, and many
// clients share one.
func TestPageState(t *testing.T) {
	s := newFixture(t, Config{})
	for _, r := range []*http.Request{stranger("GET", "/api/v1/dashboard"), request("GET", "/api/v1/dashboard")} {
		var v PageState
		d := json.NewDecoder(s.do(r).Body)
		d.DisallowUnknownFields()
		if err := d.Decode(&v); err != nil || len(v.Members.Rows) == 0 || v.Overview.Name != "lb1" || (v.Tenants != nil) != isOperatorRequest(r) {
			t.Fatalf("%v: %+v", err, v)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		var c sharedResponse
		prepared := 0
		get := func(event uint64) {
			c.get(event, func(int) []byte { prepared++; return make([]byte, 50_000) })
		}
		for range 1000 {
			get(1)
			time.Sleep(time.Millisecond)
		}
		if prepared != 10 {
			t.Errorf("%d responses in a second, want one per 100 ms", prepared)
		}
		before := prepared
		get(2)
		if prepared != before+1 {
			t.Error("no new response after an event")
		}
	})
}

func isOperatorRequest(r *http.Request) bool { return isOnSocket(r) }

func TestTrafficHasNoNull(t *testing.T) {
	s := newFixture(t, Config{})
	if text := s.do(request("GET", "/api/v1/traffic?history=1")).Body.String(); strings.Contains(text, "null") {
		t.Errorf("before the first second: %s", text)
	}
}

// TestFailingDomains: that no member is up says more than that requests fail.
func TestFailingDomains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		go s.deps.Traffic.Run(t.Context())
		synctest.Wait()
		c := s.deps.Router.Table().Clusters()[0]
		c.State.Unavailable.Add(10)
		synctest.Sleep(time.Second)
		for up := range 2 {
			if got := s.failingDomains([]ClusterView{{Domain: c.Config.Key.Domain, SubDomain: c.Config.Key.SubDomain, MembersUp: up}}); len(got) != up {
				t.Errorf("with %d members up: %v", up, got)
			}
		}
	})
}
