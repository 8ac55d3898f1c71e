package tenants

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestSharedDomains: an application and its API have the same servers. One order serves both, whichever service it names.
func TestSharedDomains(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	old, next, jet := harness.StartMember(t, "old", nil), harness.StartMember(t, "next", nil), harness.StartMember(t, "jet", nil)
	address := harness.Loopback(harness.FreePort(t))
	j := harness.Start(t, fmt.Sprintf(`loadbalancer:
  state_dir: "%s"
  listeners: [{address: %q}]
  admin: {address: "127.0.0.1:%d"}
tenants:
  directory: {file: tenants.csv}
services:
  web:
    hosts: [web.test]
    members: [127.0.0.1:%d]
    domains:
      next: {members: [127.0.0.1:%d]}
      jet: {members: [127.0.0.1:%d], tenants: [big]}
  api:
    hosts: [api.test]
    domains: [web]
`, t.TempDir(), address, harness.FreePort(t), old.Port, next.Port, jet.Port), harness.WithFile("tenants.csv", "acme,1\nzed,2\nbig,3\n"))
	client := &http.Client{Timeout: harness.ClientTimeout}
	text := textOf(t)
	f := func(want string) {
		t.Helper()
		for _, host := range []string{"web.test", "api.test"} {
			var got []string
			for _, tenant := range []string{"acme", "zed", "big"} {
				req, _ := http.NewRequest(http.MethodGet, "http://"+address+"/t/"+tenant+"/", nil)
				req.Host = host
				got = append(got, strings.Fields(text(client.Do(req)))[0])
			}
			if strings.Join(got, " ") != want {
				t.Fatalf("%s: the tenants are in %s, want %s", host, got, want)
			}
		}
	}
	order := func(path, want string) {
		t.Helper()
		if got := text(j.Operator().Post("http://"+j.Admin+"/api/v1/"+path, "", nil)); !strings.Contains(got, want) {
			t.Fatalf("%s: %s", path, got)
		}
	}
	f("old old jet")
	for _, service := range []string{"web", "api"} {
		harness.Eventually(t, "each service counts its own requests", func() bool {
			return j.Metric(`jetway_requests_total{code_class="2xx",domain="web",service="`+service+`",sub_domain="worker"}`) == "2"
		})
	}
	order("services/api/release/start?to=next&tenants=acme&stay=0s", `"running"`)
	f("next old jet")
	order("services/web/release/start?to=next&percent=100", "already has a release")
	order("services/web/release/abort", `"aborted"`)
	f("old old jet")
	order("services/web/release/start?to=next&tenants=zed&stay=0s", `"running"`)
	f("old next jet")
	order("services/web/release/finish", `"finished"`)
	f("next next jet")
	order("services/web/release/start?to=web&percent=100&stay=0s", `"running"`)
	order("services/api/release/finish", `"finished"`)
	f("old old jet")
	order("tenants/zed/move?to=jet&stay=0s", `"jet"`)
	f("old jet jet")
	if _, body := j.Get("/api/v1/releases"); strings.Count(body, `"stages"`) != 1 {
		t.Errorf("the services have several releases: %s", body)
	}
	if _, body := j.Get("/api/v1/overview"); strings.Count(body, `"other_services"`) != 3 || strings.Contains(body, `"defined_by"`) {
		t.Errorf("the overview does not have each domain once: %s", body)
	}
	if _, body := j.Get("/metrics"); strings.Count(body, "jetway_cluster_in_flight{") != 6 || strings.Count(body, "jetway_queue_length{") != 3 {
		t.Error("each service must have its own requests in flight, and each domain one queue")
	}
}

// TestServicesComeAndGo: orders stay with the members, whichever services use these. So do the headers that members trust.
func TestServicesComeAndGo(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	old, next, cell := harness.StartMember(t, "old", nil), harness.StartMember(t, "next", nil), harness.StartMember(t, "cell", nil)
	address := harness.Loopback(harness.FreePort(t))
	base := fmt.Sprintf(`loadbalancer:
  state_dir: "%s"
  listeners: [{address: %q}]
  admin: {address: "127.0.0.1:%d"}
tenants:
  directory: {file: tenants.csv}
services:
  web:
    hosts: [web.test]
    members: [127.0.0.1:%d]
    health: {type: none}
    client_cert_header: rfc9440
    rules: [{path: /admin, forward_auth: {url: "http://127.0.0.1:%[4]d/", headers: [X-User]}}]
    domains: {next: {members: [127.0.0.1:%d]}, cell: {members: [127.0.0.1:%d]}}
`, t.TempDir(), address, harness.FreePort(t), old.Port, next.Port, cell.Port)
	j := harness.Start(t, base+"  api: {hosts: [api.test], domains: {web: {}}}\n", harness.WithFile("tenants.csv", "acme,1\nzed,2\n"))
	reload := func(service string) {
		t.Helper()
		if ok, reason := j.ReloadAndWait(t, base+service); !ok {
			t.Fatal(reason)
		}
	}
	client := &http.Client{Timeout: harness.ClientTimeout}
	f := func(host, tenant, want string) {
		t.Helper()
		req, _ := http.NewRequest(http.MethodGet, "http://"+address+"/t/"+tenant+"/", nil)
		req.Host, req.Header = host, http.Header{"X-User": {"forged"}, "Client-Cert": {"forged"}}
		if got := textOf(t)(client.Do(req)); !strings.HasPrefix(got, want+" ") {
			t.Fatalf("%s at %s: got %q, want %s", tenant, host, got, want)
		}
	}
	order := func(path, want string) {
		t.Helper()
		if got := textOf(t)(j.Operator().Post("http://"+j.Admin+"/api/v1/"+path, "", nil)); !strings.Contains(got, want) {
			t.Fatalf("%s: %s", path, got)
		}
	}
	f("api.test", "acme", "old")
	if got := string(old.Take()[0].Head); strings.Contains(got, "forged") {
		t.Errorf("the member gets %s", got)
	}

	order("tenants/zed/cutover?to=cell&id=cutover-1", "cell does not list the host api.test")
	reload("")
	order("tenants/zed/cutover?to=cell&id=cutover-2", `"cell"`)
	order("tenants/zed/cutover/finish?id=cutover-2", `"cell"`)
	reload("  api: {hosts: [api.test], domains: [web]}\n")
	f("api.test", "zed", "cell")
	order("tenants/acme/cutover?to=cell&id=cutover-3&service=web", "a cutover is for all of them")

	order("services/api/release/start?to=next&percent=100&stay=0s", `"running"`)
	reload("  rest: {hosts: [api.test], domains: [web]}\n")
	f("web.test", "acme", "next")
	f("api.test", "acme", "next")
	order("services/rest/release/finish", `"finished"`)
	reload("")
	f("web.test", "acme", "next")
	order("services/web/release/start?to=web&percent=100&stay=0s", `"running"`)
	f("web.test", "acme", "old")
	order("services/web/release/abort", `"aborted"`)
	f("web.test", "acme", "next")
}

// changingServices is a Jetway with the service web, whose other services change.
type changingServices struct {
	reload func(services string)
	order  func(path, want string)
	want   func(host, member string) // for the tenant acme
	get    func(path string) string
	file   func(services string) string
	*harness.Jetway
}

// startChangingServices gives reload a text in which $web, $next, $cell and $own are members, and $WEB is the service web.
func startChangingServices(t *testing.T) changingServices {
	t.Parallel()
	var members []string
	for _, name := range []string{"web", "next", "cell", "own"} {
		members = append(members, "$"+name, harness.Loopback(harness.StartMember(t, name, nil).Port))
	}
	address := harness.Loopback(harness.FreePort(t))
	base := fmt.Sprintf(`loadbalancer:
  state_dir: %q
  listeners: [{address: %q}]
  admin: {address: "127.0.0.1:%d"}
tenants: {directory: {file: tenants.csv}}
`, t.TempDir(), address, harness.FreePort(t))
	file := func(services string) string {
		services = strings.ReplaceAll(services, "$WEB", "web: {hosts: web.test, members: $web, domains: {next: {members: $next}, cell: {members: $cell}}}")
		return base + "services: {defaults: {health: {type: none}}, " + strings.NewReplacer(members...).Replace(services) + "}\n"
	}
	j := harness.Start(t, file("$WEB"), harness.WithFile("tenants.csv", "acme,1\n"))
	client, text := &http.Client{Timeout: harness.ClientTimeout}, textOf(t)
	return changingServices{Jetway: j, file: file,
		reload: func(services string) {
			t.Helper()
			if ok, reason := j.ReloadAndWait(t, file(services)); !ok {
				t.Fatal(reason)
			}
		},
		order: func(path, want string) {
			t.Helper()
			if got := text(j.Operator().Post("http://"+j.Admin+"/api/v1/"+path, "", nil)); !strings.Contains(got, want) {
				t.Fatalf("%s: %s", path, got)
			}
		},
		want: func(host, member string) {
			t.Helper()
			req, _ := http.NewRequest(http.MethodGet, "http://"+address+"/t/acme/", nil)
			req.Host = host
			if got := text(client.Do(req)); !strings.HasPrefix(got, member+" ") {
				t.Fatalf("%s: got %q, want %s", host, got, member)
			}
		},
		get: func(path string) string { return text(j.Operator().Get("http://" + j.Admin + "/api/v1/" + path)) },
	}
}

const withAPI = "$WEB, api: {hosts: api.test, domains: [web]}"

// TestServiceMissesCutover: the last cutover counts for all services of its members.
func TestServiceMissesCutover(t *testing.T) {
	harness.Thorough(t)
	s := startChangingServices(t)
	cutover := func(to, id, end string) {
		t.Helper()
		s.order("tenants/acme/cutover?to="+to+"&id="+id, `"`+to+`"`)
		s.order("tenants/acme/cutover/"+end+"?id="+id, `"acme"`)
	}
	cutover("cell", "cutover-1", "finish")
	s.reload(withAPI)
	cutover("next", "cutover-2", "abort")
	s.want("api.test", "cell")
	cutover("next", "cutover-3", "finish")
	s.reload("$WEB")
	cutover("cell", "cutover-4", "finish")
	s.reload(withAPI)
	s.want("api.test", "cell")

	const lost = "service web is gone; place the tenant in cell"
	const shop = "shop: {hosts: web.test, members: $web, domains: {cell: {members: $cell%s}}}"
	s.reload("other: {hosts: other.test, members: $own}") // in one step, Jetway would refuse this
	s.reload(fmt.Sprintf(shop, ""))
	harness.Eventually(t, "the status tells of the lost cutover", func() bool { return strings.Contains(s.get("overview"), lost) })
	s.reload(fmt.Sprintf(shop, ", tenants: [acme]"))
	harness.Eventually(t, "the warning ends", func() bool { return !strings.Contains(s.get("overview"), lost) })
}

// TestServiceLeavesRelease: a release stays with the members, and a service that joins them gets it.
func TestServiceLeavesRelease(t *testing.T) {
	harness.Thorough(t)
	s := startChangingServices(t)
	s.reload(withAPI)
	s.order("services/api/release/start?to=next&percent=100&stay=0s", `"running"`)
	s.order("services/api/release/finish", `"finished"`)
	s.reload("$WEB, api: {hosts: api.test, members: $own, domains: {cell: {}}}")
	s.order("services/api/release/start?to=cell&percent=100&stay=0s", `"running"`)
	s.want("api.test", "cell")
	s.want("web.test", "next")
	s.reload(withAPI)
	s.want("api.test", "next")
	s.order("services/api/release/abort", `"aborted"`)
	s.want("api.test", "next")
	s.order("services/api/release/start?to=web&percent=100&stay=0s", `"running"`)
	s.want("web.test", "web")
	s.want("api.test", "web")
}

// textOf returns a function that reads the body of a response.
func textOf(t *testing.T) func(*http.Response, error) string {
	return func(res *http.Response, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		return string(body)
	}
}
