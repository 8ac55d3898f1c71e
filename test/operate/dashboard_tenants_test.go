package operate

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"jetway/test/harness"
)

const (
	readToken = "0123456789abcdef-read"
	markup    = `<img src=x onerror=alert(1)>`
)

// saas is a Jetway with stored tenants. Two of the four that have requests are locked out.
type saas struct {
	*harness.Jetway
	s    *scene
	page string
}

func (s *scene) startSaaS() *saas {
	address, m := harness.Loopback(harness.FreePort(s.t)), harness.StartMember(s.t, "w1", harness.Echo)
	j := harness.Start(s.t, fmt.Sprintf(`loadbalancer:
  name: lb1
  listeners: [{address: %q}]
  admin: {address: "127.0.0.1:%d", token_file: tokens}
membership: {static: [{domain: shared, host: 127.0.0.1, http: %d}, {domain: private, host: 127.0.0.1, http: %[3]d}]}
tenants:
  directory: {store: true}
  own_hosts: {proof: false}
  identify: [{host: "{tenant}.app.test"}]
  plans: {free: {daily_quota: {requests: 20}}, pro: {monthly_quota: {requests: 1000000}}}
services:
  app: {hosts: ["*.app.test"], health: {type: none}, domains: {shared: {}, private: {tenants: [acme]}}}
`, address, harness.FreePort(s.t), m.Port), harness.WithFile("tokens", "ann "+readToken+" read\n"))
	a := &saas{j, s, "http://" + j.Admin + "/"}
	for _, fields := range []string{`"acme", "plan": "pro"`, `"globex", "plan": "pro"`, `"initech", "plan": "free", "hosts": [{"host": "shop.initech.test"}]`, `"umbra", "plan": "pro", "state": "suspended"`} {
		a.post("tenants", `{"name": `+fields+`}`)
	}
	a.post("tenants/initech/keys", `{"name": "`+markup+`"}`)
	a.post("blocks?address=203.0.113.7&for=1h&tenant=initech", "")
	for _, name := range []string{"acme", "globex", "initech", "umbra"} {
		harness.StartLoad(s.t, "", address, "GET /orders/17 HTTP/1.1\r\nHost: "+name+".app.test\r\n\r\n", 1, 50*time.Millisecond)
	}
	return a
}

func (a *saas) post(path, body string) {
	a.s.t.Helper()
	a.send(http.MethodPost, path, body)
}

func (a *saas) send(method, path, body string) {
	a.s.t.Helper()
	req, err := http.NewRequest(method, "http://jetway/api/v1/"+path, strings.NewReader(body))
	if err != nil {
		a.s.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := a.Operator().Do(req)
	if err != nil {
		a.s.t.Fatal(err)
	}
	defer res.Body.Close()
	if text, _ := io.ReadAll(res.Body); res.StatusCode >= http.StatusMultipleChoices {
		a.s.t.Fatalf("%s: %s %s", path, res.Status, text)
	}
}

// click follows the link with a text, as soon as it is there.
func (s *scene) click(text string) {
	s.t.Helper()
	harness.Eventually(s.t, "there is a link "+text, func() bool {
		return s.eval(fmt.Sprintf(`{const a = [...document.links].find(a => a.checkVisibility() && a.innerText.includes(%q)); a?.click(); !!a}`, text)) == "true"
	})
}

// choose sets a filter of the list.
func (s *scene) choose(name, value string) {
	s.eval(fmt.Sprintf(`{const e = document.forms.filters.elements[%q]; e.value = %q; e.dispatchEvent(new Event('input', {bubbles: true}))}`, name, value))
}

// looksRight checks a page in both colours and widths.
func (s *scene) looksRight(name string) {
	s.t.Helper()
	for _, width := range []int{390, 1440} {
		for _, scheme := range []string{"dark", "light"} {
			s.scheme(scheme)
			s.size(width, 900)
			s.contrast()
			if got := s.eval("new Promise(done => requestAnimationFrame(() => setTimeout(() => done(document.documentElement.scrollWidth))))"); got != strconv.Itoa(width) {
				s.t.Errorf("%s is %s pixels wide in a window of %d", name, got, width)
			}
			s.screenshot(fmt.Sprintf("%s-%s-%d", name, scheme, width))
		}
	}
}

// tenantPages goes from a shared link through the login to a tenant, and from there to all other pages of tenants.
func (s *scene) tenantPages() {
	a := s.startSaaS()
	s.open(a.page + "#/tenants/initech")
	s.shows("main", `(?s)Log in to Jetway.*jetway tokens create NAME --scope read`)
	s.looksRight("login")
	s.eval(`document.querySelector('#token').value = "` + readToken + `"; document.querySelector('#token').focus()`)
	s.press("Enter")
	const initech = `(?s)initech.*cannot work\. Quota used up.*GET /orders/\{id\}.*203\.0\.113\.7 is blocked.*20 of 20.*This month.*shop\.initech\.test.*` + `<img src=x onerror=alert\(1\)>`
	s.shows("main", initech)
	s.looksRight("tenant")
	s.names()
	s.click("Last 24 hours")
	s.shows("main", `Requests per hour`)
	s.eval("window.isOld = true; location.reload()")
	harness.Eventually(s.t, "the page is loaded again", func() bool { return s.eval("!window.isOld") == "true" })
	s.shows("main", `(?s)initech.*Requests per hour`)

	s.click("Overview")
	s.shows("#summary", `(?s)2 tenants cannot work\. \d+ % of requests are not served.*2 of 4\s.*failed or refused\s+[1-9]\d+ %`)
	s.shows("#tiles", `(?s)initech\s+Quota used up.*umbra\s+Suspended.*acme`)
	s.looksRight("overview")
	s.click("Show who suffers")
	s.shows("#page-tenants", `(?s)2 of 4.*initech.*Quota used up.*umbra.*Suspended`)
	for i := range 50 {
		a.post("tenants", fmt.Sprintf(`{"name": "workshop-%02d", "plan": "free"}`, i))
	}
	s.click("Tenants")
	s.shows("#tenant-list", `(?s)Refused.*acme.*private.*1 to 50 of 54`)
	s.looksRight("list")
	s.names()
	s.click("Next")
	s.shows("#tenant-list", `(?s)workshop-49.*51 to 54 of 54`)
	s.choose("search", "shop.initech")
	s.shows("#page-tenants", `(?s)1 of 54.*initech`)
	s.choose("search", "")
	s.choose("plan", "pro")
	s.shows("#tenant-count", `^3 of 54$`)
	s.choose("search", "GLO")
	s.shows("#tenant-count", `^1 of 54$`)
	s.click("globex")
	s.shows("#page-tenant", `(?s)globex.*Active.*Plan pro`)
	if text, focus := s.text("#tenant-body"), s.eval("document.activeElement.id"); strings.Contains(text, "Hosts") || strings.Contains(text, "Orders") || focus != "tenant-h" {
		s.t.Errorf("the focus is on %q, and the page has %s", focus, text)
	}
	s.eval("history.back()")
	s.shows("main", `(?s)^Tenants\s+1 of 54`)
	s.choose("state", "suspended")
	s.shows("#tenant-list", `No tenant matches`)

	s.click("Orders")
	s.shows("#order-list", `(?s)umbra.*Suspended.*jetway tenants state umbra active`)
	s.looksRight("orders")
	s.click("Members")
	s.shows("main", `(?s)^Members.*private`)
	s.looksRight("members")
	a.send(http.MethodPatch, "tenants/globex", `{"name": "globex2"}`)
	s.open(a.page + "#/tenants/globex")
	s.shows("main", `Not in the directory`)
	for _, name := range []string{"nobody", "known", "%3Cb%3E%", "../config"} {
		s.click("Orders")
		s.shows("main", `^Orders`)
		s.open(a.page + "#/tenants/" + name)
		s.shows("main", `No tenant has this name`)
	}
	s.eval(`document.querySelector('#logout').click()`)
	s.shows("main", `Log in to Jetway`)
	if html := s.eval("document.body.innerHTML"); strings.Contains(html, "umbra") || strings.Contains(html, "globex") {
		s.t.Errorf("tenants are left after the logout: %s", html)
	}
	s.clean()
	s.open("about:blank")
}
