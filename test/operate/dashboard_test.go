package operate

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// scene is a running demo, its clients, and the dashboard of lb1.
type scene struct {
	*browser
	demo *harness.Demo
	took map[string][]time.Duration // by what happened: until the page showed it
}

// demoRequest returns a request of a tenant. Responses take 20 ms.
func demoRequest(host, tenant string) string {
	return fmt.Sprintf("GET /t/%s/?delay=20ms HTTP/1.1\r\nHost: %s\r\n\r\n", tenant, host)
}

const workerHost, elasticHost = "as.example.com", "elastic.example.com"

// begin starts the demo with normal clients and opens the dashboard.
func (s *scene) begin() {
	s.t.Helper()
	s.demo = harness.StartDemo(s.t)
	harness.StartLoad(s.t, "", s.demo.HTTP[0], demoRequest(workerHost, "acme.com"), 3, 50*time.Millisecond)
	harness.StartLoad(s.t, "", s.demo.HTTP[0], demoRequest(workerHost, "jet.com"), 1, 50*time.Millisecond)
	s.open(s.demo.Dashboard)
	s.shows("h1", `^Everything is all right$`)
	s.shows("#figures", `requests/s\s+[1-9]`)
}

// shows waits until the text of an element matches a pattern.
func (s *scene) shows(selector, pattern string) {
	s.t.Helper()
	re := regexp.MustCompile(pattern)
	harness.EventuallyNil(s.t, selector+" shows "+pattern, func() error {
		if text := s.text(selector); !re.MatchString(strings.TrimPrefix(text, "●")) {
			return fmt.Errorf("it shows %q", text)
		}
		return nil
	})
}

// after does something and measures how long it takes until the headline says
// it. A busy machine can make the load balancer cold, which goes first there. Then news are only among the events.
func (s *scene) after(what string, do func(), pattern string) {
	s.t.Helper()
	start := time.Now()
	do()
	s.eval(fmt.Sprintf(`new Promise((done, failed) => {
		const until = Date.now() + 50000;
		const text = id => document.getElementById(id).innerText;
		let wasCold = false;
		const news = () => text('summary') + ((wasCold ||= text('summary').includes('is cold')) ? text('events') : '');
		const look = () => new RegExp(%[1]q).test(news()) ? done() : Date.now() > until ? failed(news()) : setTimeout(look, 5);
		look();
	})`, pattern))
	took := time.Since(start)
	s.took[what] = append(s.took[what], took)
	s.t.Logf("%s: on the screen after %v", what, took.Round(time.Millisecond))
	s.screenshot(strings.ReplaceAll(what, " ", "-"))
}

// run runs a command of operators for lb1 (0) or lb2 (1).
func (s *scene) run(balancer int, args ...string) string {
	s.t.Helper()
	out, err := harness.Output(exec.Command(harness.Binary(s.t), append(args, "--admin", s.demo.Admin[balancer])...))
	if err != nil {
		s.t.Fatalf("jetway %v: %v %s", args, err, out)
	}
	return string(out)
}

func (s *scene) kill(name string) {
	for _, pid := range s.demo.PIDs[name] {
		syscall.Kill(pid, syscall.SIGKILL)
	}
}

// setDefault adds a line to the defaults of the services of both load balancers.
func (s *scene) setDefault(line string) {
	s.t.Helper()
	for i := range s.demo.Admin {
		file := filepath.Join(s.demo.Dir, fmt.Sprintf("lb%d.conf", i+1))
		conf, err := os.ReadFile(file)
		if err != nil {
			s.t.Fatal(err)
		}
		conf = bytes.Replace(conf, []byte("    affinity: {mode: none}"), []byte("    affinity: {mode: none}\n    "+line), 1)
		if err := os.WriteFile(file, conf, 0o600); err != nil {
			s.t.Fatal(err)
		}
		s.run(i, "reload")
	}
}

// canScale waits until a load balancer controls the elastic domain. That takes
// seconds after the start.
func (s *scene) canScale() {
	s.t.Helper()
	harness.Eventually(s.t, "a load balancer controls autoscaling", func() bool {
		return strings.Contains(s.run(0, "events")+s.run(1, "events"), "now controls autoscaling")
	})
}

// TestWhatHappensIsOnTheScreen: each change that an operator must know is a
// sentence on the page. In the long form it is there within a second.
func TestWhatHappensIsOnTheScreen(t *testing.T) {
	harness.LargeOnly(t)
	harness.Parallel(t)
	all := map[string][]time.Duration{}
	for i := range harness.Scale(1, 20) {
		t.Run(strconv.Itoa(i+1), func(t *testing.T) {
			s := &scene{browser: startBrowser(t), took: all}
			s.play()
			s.clean()
		})
	}
	for what, took := range all {
		slices.Sort(took)
		median, worst := took[len(took)/2], took[len(took)-1]
		t.Logf("%s: median %v, worst %v of %d", what, median.Round(time.Millisecond), worst.Round(time.Millisecond), len(took))
		if harness.Long() && worst > time.Second {
			t.Errorf("%s: on the screen after %v, want at most 1s", what, worst)
		}
	}
}

func (s *scene) play() {
	s.size(1440, 900)
	s.begin()
	s.canScale()
	s.after("scale from zero", func() {
		harness.StartLoad(s.t, "", s.demo.HTTP[0], demoRequest(elasticHost, "acme.com"), 1, 50*time.Millisecond)
	}, `as\.elastic\.domain (is starting|grew to)`)
	s.shows("#events", `as\.elastic\.domain grew to 1 member`)

	s.setDefault("member_capacity: 8") // a busy machine could delay the measuring
	flood := harness.StartLoad(s.t, "", s.demo.HTTP[0], strings.Replace(demoRequest(workerHost, "noisy.com"), "delay=20ms", "work", 1), 100, time.Millisecond)
	s.shows("h1", `^\W*noisy\.com floods as\.shared\.domain\. Other tenants go first\.$`)
	flood.Stop()

	s.setDefault("limits: {tenant_rate: 100}")
	s.after("flood by one tenant", func() {
		flood = harness.StartLoad(s.t, "", s.demo.HTTP[0], strings.Replace(demoRequest(workerHost, "jet.com"), "?delay=20ms", "", 1), 8, time.Millisecond)
	}, `jet\.com is over its limit\. Other tenants are not affected\.`)
	flood.Stop()

	s.run(0, "notify", "INSTANCE", "jetway", "MASTER", "100")
	s.run(1, "notify", "INSTANCE", "jetway", "BACKUP", "100")
	s.shows("#summary", `lb1 has the virtual address, lb2 is ready to take over`)
	s.after("member killed", func() { s.kill("worker1") }, `worker1 is (ejected|suspect|down)\. Clients are not affected\.`)
	s.shows("#attention", `worker2 serves its requests`)

	s.after("load balancer killed", func() { s.kill("lb1") }, `lb1 does not respond.*\n*.*Continue on lb2`)
	s.run(1, "notify", "INSTANCE", "jetway", "MASTER", "100")
	harness.StartLoad(s.t, "", s.demo.HTTP[1], demoRequest(workerHost, "acme.com"), 3, 50*time.Millisecond)
	s.eval(`document.querySelector('#attention a')?.click()`)
	s.shows("#summary", `Not connected to lb1`)
	s.shows(".gate.active", `lb2\s+has the virtual address\s+[1-9]`)
	s.screenshot("failover")
	s.open("about:blank") // Jetway waits for open connections when it stops
}

// TestPage: the pages work on a phone, with the keyboard and with a screen
// reader, and their texts have enough contrast.
func TestPage(t *testing.T) {
	harness.LargeOnly(t)
	harness.Parallel(t)
	s := &scene{browser: startBrowser(t)}
	s.tenantPages()
	s.begin()
	s.kill("worker1")
	s.shows("h1", `worker1 is`)
	s.keyboard()
	s.names()
	for _, stale := range []bool{false, true} {
		if stale {
			s.kill("lb1")
			s.shows("h1", `lb1 does not respond`)
		}
		for _, scheme := range []string{"light", "dark"} {
			s.scheme(scheme)
			for _, width := range []int{1440, 390} {
				s.size(width, 844)
				harness.Eventually(t, fmt.Sprint("the page fits a width of ", width), func() bool {
					return s.eval("document.documentElement.scrollWidth") == strconv.Itoa(width)
				})
				s.contrast()
				s.screenshot(fmt.Sprintf("page-%s-%d-%v", scheme, width, stale))
			}
		}
	}
	s.clean()
}

// TestPictures writes the pictures of the README, with UPDATE_GOLDEN=1.
func TestPictures(t *testing.T) {
	if !updatePictures() {
		t.Skip("UPDATE_GOLDEN=1 writes the pictures of the dashboard")
	}
	s := &scene{browser: startBrowser(t)}
	s.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": 1300, "height": 1000, "deviceScaleFactor": 2, "mobile": false}, nil)
	s.begin()
	s.run(0, "notify", "INSTANCE", "jetway", "MASTER", "100")
	s.run(1, "notify", "INSTANCE", "jetway", "BACKUP", "100")
	names := []string{"northwind.com", "globex.org", "initech.io", "umbra-labs.com", "contoso.edu"}
	file, err := os.OpenFile(filepath.Join(s.demo.Dir, "tenants.csv"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range names {
		fmt.Fprintf(file, "%s,%d\n", name, 100+i)
		harness.StartLoad(t, "", s.demo.HTTP[0], demoRequest(workerHost, name), 1, time.Duration(40+30*i)*time.Millisecond)
	}
	file.Close()
	harness.StartLoad(t, "", s.demo.HTTP[0], demoRequest("mgt.as.example.com", "acme.com"), 1, 400*time.Millisecond)
	time.Sleep(40 * time.Second) // there is some history to see
	s.run(0, "tenants", "state", "umbra-labs.com", "suspended")
	time.Sleep(10 * time.Second)
	s.kill("worker1")
	s.shows("h1", `worker1 is down`)
	for _, scheme := range []string{"light", "dark"} {
		s.scheme(scheme)
		time.Sleep(time.Second)
		height, err := strconv.ParseFloat(s.eval("document.querySelector('.first').getBoundingClientRect().bottom"), 64)
		if err != nil {
			t.Fatal(err)
		}
		s.capture("../../docs/dashboard-"+scheme+".webp", map[string]any{"format": "webp", "quality": 80,
			"clip": map[string]any{"x": 0, "y": 0, "width": 1300, "height": height + 16, "scale": 1}})
		s.screenshot("picture-" + scheme)
	}
	s.clean()
}

// TestLogin: without a login, the page shows what every user of the machine may
// see, and no errors. A link works once, and the login ends with "Log out".
func TestLogin(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	s := &scene{browser: startBrowser(t)}
	s.size(1440, 900)
	s.demo = harness.StartDemo(t)
	page := "http://" + s.demo.Admin[0] + "/"
	s.open(page)
	s.shows("main", `Log in to see the tenants`)
	s.shows("h1", `^Everything is all right$`)
	s.shows("#labels", `worker1`)
	s.contrast()
	s.names()
	s.screenshot("public")
	s.clean()

	s.click("Tenants")
	s.shows("main", `(?s)Log in to Jetway.*jetway dashboard`)
	s.screenshot("login")
	s.open(s.demo.Dashboard) // in the same tab: only the part after # changes
	s.shows("main", `(?s)^Tenants.*acme\.com`)
	s.shows("header", `Log out`)
	if got := s.eval("location.href + document.cookie + localStorage.length + sessionStorage.length"); got != page+"#/tenants00" {
		t.Errorf("scripts can see the login: %s", got)
	}
	s.open(page) // again: the cookie is still there
	s.shows("#tiles", `acme\.com`)
	s.screenshot("demo")
	s.clean()
	s.eval(`window.realFetch = fetch; window.fetch = async (url, ...rest) => url.endsWith('logout') ? new Response('', {status: 503}) : realFetch(url, ...rest)`)
	s.eval(`document.querySelector('#logout').click()`)
	s.shows("header", `still logged in`)
	s.screenshot("logout-failed")
	s.eval(`window.fetch = realFetch; document.querySelector('#logout').click()`)
	s.shows("main", `Log in to see the tenants`)
	s.open(s.demo.Dashboard)
	s.shows("main", `This link has been used`)
}

// keyboard opens and closes the details of a member without a mouse.
func (s *scene) keyboard() {
	s.t.Helper()
	focused := func() string {
		return s.eval("document.activeElement.dataset.pick ?? document.activeElement.className")
	}
	s.press("Tab")
	if got := focused(); got != "skip" {
		s.t.Errorf("the first Tab goes to %q", got)
	}
	for range 60 {
		if s.press("Tab"); strings.HasPrefix(focused(), "member ") {
			break
		}
	}
	member := focused()
	s.press("Enter")
	s.shows("dialog[open]", `jetway drain`)
	s.press("Escape")
	harness.Eventually(s.t, "the focus is back on "+member, func() bool { return strings.HasPrefix(member, "member ") && focused() == member })
}

// names requires a name for everything that a screen reader announces.
func (s *scene) names() {
	s.t.Helper()
	type value struct {
		Value any `json:"value"`
	}
	var tree struct {
		Nodes []struct {
			Ignored bool  `json:"ignored"`
			Role    value `json:"role"`
			Name    value `json:"name"`
			ID      int   `json:"backendDOMNodeId"`
		} `json:"nodes"`
	}
	s.call("Accessibility.getFullAXTree", nil, &tree)
	seen := 0
	for _, n := range tree.Nodes {
		switch n.Role.Value {
		case "button", "link", "textbox", "searchbox", "combobox", "checkbox", "img", "image", "region", "dialog", "form", "table":
			if seen++; !n.Ignored && n.Name.Value == "" && n.Role.Value != "form" && n.Role.Value != "table" {
				s.t.Errorf("a %v has no name: node %d", n.Role.Value, n.ID)
			}
		}
	}
	if seen < 20 {
		s.t.Errorf("the page has only %d elements for a screen reader", seen)
	}
}

// contrast compares each visible text with what is behind it (WCAG 2.2, 1.4.3,
// level AA).
func (s *scene) contrast() {
	s.t.Helper()
	harness.EventuallyNil(s.t, "all texts have enough contrast", func() error { // Chromium can show parts in the last colour scheme for a moment
		if bad := s.eval(contrastScript); bad != "" {
			return errors.New(bad)
		}
		return nil
	})
}

const contrastScript = `(() => {
	const parse = text => { const n = text.match(/[\d.]+/g).map(Number); return [n[0], n[1], n[2], n[3] ?? 1]; };
	const over = (top, below) => top.slice(0, 3).map((c, i) => c * top[3] + below[i] * (1 - top[3])).concat(1);
	const luminance = c => c.slice(0, 3).map(v => (v /= 255) <= .04045 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4).reduce((sum, v, i) => sum + v * [.2126, .7152, .0722][i], 0);
	const bad = new Set();
	const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	while (texts.nextNode()) {
		const element = texts.currentNode.parentElement;
		if (!texts.currentNode.data.trim() || !element.checkVisibility({opacityProperty: true, visibilityProperty: true}) || element.closest('.skip, .unseen, title')) continue;
		const layers = [];
		let opacity = 1;
		for (let e = element; e; e = e.parentElement) { layers.push(parse(getComputedStyle(e).backgroundColor)); opacity *= getComputedStyle(e).opacity; }
		const behind = layers.reverse().reduce((below, top) => over(top, below), [255, 255, 255, 1]);
		const style = getComputedStyle(element), ink = parse(element.closest('svg') ? style.fill : style.color);
		const [a, b] = [luminance(over([...ink.slice(0, 3), ink[3] * opacity], behind)), luminance(behind)];
		const ratio = (Math.max(a, b) + .05) / (Math.min(a, b) + .05), size = parseFloat(style.fontSize);
		if (ratio < (size >= 24 || size >= 18.66 && style.fontWeight >= 700 ? 3 : 4.5)) bad.add(ratio.toFixed(2) + ' ' + element.className + ' ' + texts.currentNode.data.slice(0, 40));
	}
	return [...bad].slice(0, 10).join('\n');
})()`

// TestOneSentenceForFailures: status and the dashboard say the same of a domain whose requests all fail.
func TestOneSentenceForFailures(t *testing.T) {
	harness.LargeOnly(t)
	harness.Parallel(t)
	m := harness.StartMember(t, "w1", func(c *harness.MemberConn, _ *harness.Request) {
		c.Write([]byte("HTTP/1.1 500 Broken\r\nContent-Length: 0\r\n\r\n"))
	})
	address := harness.Loopback(harness.FreePort(t))
	j := harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: "%s"}]
  admin: {address: "127.0.0.1:%d"}
membership: {static: [{domain: shop, host: 127.0.0.1, http: %d}]}
services: {shop: {hosts: [shop.test], domains: {shop: {}}}}
`, address, harness.FreePort(t), m.Port))
	harness.StartLoad(t, "", address, demoRequest("shop.test", "acme.com"), 1, 100*time.Millisecond)
	const sentence = "shop/worker responds with errors"
	s := &scene{browser: startBrowser(t)}
	s.open("http://" + j.Admin + "/")
	s.shows("h1", sentence)
	harness.Eventually(t, "status says "+sentence, func() bool {
		out, _ := exec.Command(harness.Binary(t), "status", "--admin", j.Admin).Output()
		return strings.Contains(string(out), sentence)
	})
}
