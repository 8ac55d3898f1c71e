package proxy_test

import (
	"cmp"
	"math"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"jetway/balancer"
	"jetway/proxy"
	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

// refusalScene has a request that is refused, after the ones in before have reached a member that does not respond.
type refusalScene struct {
	request string
	keys    string // of the service
	plan    plan
	before  []string
	prepare func(*site)
}

func refusalScenes() map[string]refusalScene {
	const acme, long, socket = "GET acme.app.test/", "PUT acme.app.test/\nContent-Length: 100000", "\nConnection: Upgrade\nUpgrade: websocket"
	inState := func(state string) plan {
		return plan{tenants: "directory: {file: tenants.csv, state_column: state}", tenantsFile: "name,id,state\nacme,1," + state + "\n"}
	}
	return map[string]refusalScene{
		"bad_request_line":          {request: "G(T /"},
		"bad_target":                {request: "GET /\x01"},
		"bad_header":                {request: "GET /\nA b: c"},
		"bad_host":                  {request: "GET /\nHost: twice"},
		"bad_content_length":        {request: "PUT /\nContent-Length: x"},
		"bad_transfer_encoding":     {request: "PUT /\nTransfer-Encoding: chunked, chunked"},
		"unknown_transfer_encoding": {request: "PUT /\nTransfer-Encoding: gzip, chunked"},
		"bad_expect":                {request: "PUT /\nExpect: 100-continue, more"},
		"bad_upgrade":               {request: acme + socket + "\n\n" + strings.Repeat("x", 100000)},
		"method_not_allowed":        {request: "TRACE /"},
		"target_too_long":           {request: "GET /" + strings.Repeat("x", 20000), plan: plan{balancer: "limits: {header_bytes: 1KiB},"}},
		"headers_too_large":         {request: "GET /\nA: " + strings.Repeat("x", 40000)},
		"bad_path":                  {request: acme + "a/..;/b", keys: "rules: [{path: /b, respond: 403}],"},
		"ambiguous_tenant":          {request: acme + "?t=acme&t=bolt", keys: "identify: [{query: t}],"},
		"body_too_large":            {request: long, keys: "limits: {body: 1KiB},"},
		"no_host":                   {request: "GET other.test/"},
		"https_required":            {request: "GET jetway.test/", plan: plan{balancer: "admin: {host: jetway.test}, trusted_proxies: [10.0.0.1],"}},
		"unknown_tenant":            {request: "GET nobody.app.test/", plan: plan{tenants: "directory: {file: tenants.csv}, unknown: refuse"}},
		"inactive_tenant":           {request: acme, plan: plan{tenantsFile: "name,id,active\nacme,1,false\n"}},
		"no_domain":                 {request: acme, keys: "domains: {web: {tenant_range: 2-3}}"},
		"unknown_domain":            {request: acme, plan: plan{tenants: "directory: {file: tenants.csv, domain_column: cell}", tenantsFile: "name,id,cell\nacme,1,gone\n"}},
		"unknown_plan":              {request: acme, plan: plan{tenantsFile: "name,id,plan\nacme,1,Gold\n"}, prepare: func(s *site) { s.numbers.SetAwaited([]string{"gold"}) }},
		"no_member":                 {request: acme, prepare: func(s *site) { s.router.SetMembers(nil) }},
		"overloaded":                {request: acme, prepare: func(s *site) { s.t.Cleanup(s.FillMemory()) }},
		"limited":                   {request: acme, keys: "limits: {tenant_in_flight: 1},", before: []string{acme}},
		"upgrade_limit":             {request: acme + socket, plan: plan{balancer: "limits: {upgrades: 1},"}, before: []string{acme + socket}},
		"upload_limit": {request: "PUT acme.app.test/\n\n" + strings.Repeat("x", 100000), plan: plan{balancer: "limits: {uploads_per_source: 1}, timeouts: {header: 300ms, body_min_rate: 0B},"},
			before: []string{long}},
		"connection_limit":    {request: acme, plan: plan{balancer: "limits: {connections_per_source: 1},"}, before: []string{acme}},
		"address_not_allowed": {request: acme, plan: plan{tenants: "plans: {p: {tenants: [acme], allow_from: [10.0.0.0/8]}}"}},
		"blocked": {request: acme, prepare: func(s *site) {
			s.router.Blocks.Set(balancer.Block{Network: netip.MustParsePrefix("127.0.0.0/8")}, math.MaxInt64)
		}},
		"tenant_suspended":   {request: acme, plan: inState("suspended")},
		"tenant_maintenance": {request: acme, plan: inState("maintenance")},
		"tenant_read_only":   {request: long, plan: inState("read-only")},
		"tenant_paused": {request: acme, plan: plan{tenants: "directory: {file: tenants.csv}, pause: {requests: 1}"}, prepare: func(s *site) {
			s.orders.Merge(func(string) tenant.ID { return 1 }, &orders.Record{Tenant: "acme", ChangedAt: 1, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Holding}})
			s.dial().send(acme)
			harness.Eventually(s.t, "a request is held", func() bool { return s.HeldRequests()["acme"] == 1 })
		}},
	}
}

// TestExplainPredictsEveryRefusal: each fault has a scene in which explain says what the client then gets, or a reason why not.
func TestExplainPredictsEveryRefusal(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	withoutScene := map[string]string{}
	for why, codes := range map[string]string{
		"it depends on what a client or member does later": "bad_chunk header_timeout body_timeout client_gone connect_failed connect_timeout member_disconnected " +
			"invalid_response response_timeout drain_timeout internal_error",
		"no request gets it":             "response_changed",
		"only a running request gets it": "access_ended stream_moved",
		"a request for explain has HTTP/1.1, its host as server name, and is from no other site": "unsupported_version misdirected site_check site_refused",
		"it comes from a step of decide, which explain runs itself":                              "redirect_https certificate_challenge admin_api maintenance directory_unavailable invalid_backend no_port wrong_site over_quota invalid_settings",
		"predictQueue asks the same queue":                                                       "over_share",
	} {
		for code := range strings.FieldsSeq(codes) {
			withoutScene[code] = why
		}
	}
	scenes := refusalScenes()
	for _, code := range append(proxy.FaultCodes(), "connection_limit") {
		scene, ok := scenes[code]
		if ok == (withoutScene[code] != "") {
			t.Errorf("%s needs either a scene or a reason", code)
		} else if ok {
			t.Run(code, func(t *testing.T) { t.Parallel(); scene.play(t, code) })
		}
	}
}

func (c refusalScene) play(t *testing.T, code string) {
	if !strings.Contains(c.keys, "domains:") {
		c.keys += " domains: {web: {}}"
	}
	reached, over := make(chan bool, len(c.before)+1), make(chan bool)
	defer close(over)
	c.plan.services = `app: {hosts: [app.test, "*.app.test"], ` + c.keys + "}"
	c.plan.app = func(http.ResponseWriter, *http.Request) {
		reached <- true
		<-over
	}
	s := start(t, c.plan)
	if c.before != nil || c.prepare != nil {
		if said := s.explain(c.request); said.Status != 0 {
			t.Errorf("explain says %s too early", said.Reason)
		}
	}
	for _, request := range c.before {
		s.dial().send(request + "\nExpect: 100-continue")
		<-reached
	}
	client := s.dial()
	if c.before == nil {
		client.ask("GET other.test/") // so that Jetway has accepted the connection, and knows its protocol
	}
	if c.prepare != nil {
		c.prepare(s)
	}
	said, got := s.explain(c.request), client.ask(c.request)
	if said.Reason != code || said.Status != got.StatusCode || !strings.Contains(got.body, "("+code) {
		t.Errorf("explain says %d %s, and the client gets %d %.200s", said.Status, cmp.Or(said.Reason, "nothing"), got.StatusCode, got.body)
	}
	if seconds, _ := strconv.Atoi(got.Header.Get("Retry-After")); (seconds > 0) != (said.RetryAfter > 0) {
		t.Errorf("explain says Retry-After %d, and the client gets %d", said.RetryAfter, seconds)
	}
}

func TestExplainNamesARefusedRewrite(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path_prefix: /admin, respond: 403}, {path_prefix: /app, url_rewrite: {replace_prefix_match: /}}]}`})
	if said := s.explain("GET app.test/app/admin"); said.Reason != "no_host" || !strings.Contains(said.Text, "url_rewrite") {
		t.Errorf("%s: %s", said.Reason, said.Text)
	}
}
