package operate

import (
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"jetway/test/harness"
	"jetway/test/promised"
)

const scripts = "../../app/admin/dashboard/web/js/"

// TestCodesExist: the dashboard knows problems and events by codes that are promised.
func TestCodesExist(t *testing.T) {
	f := func(file, section string, atLeast int, tables ...string) {
		t.Helper()
		page, err := os.ReadFile(scripts + file)
		if err != nil {
			t.Fatal(err)
		}
		found, codes := 0, promised.Listed(t, section)
		for _, name := range tables {
			table := regexp.MustCompile(`(?s)const ` + name + ` = (\[.*?\]|\{.*?\n\});`).Find(page)
			for _, m := range regexp.MustCompile(`(?m)^  (\w+):|^const \w+ = \[(.*)\]`).FindAllSubmatch(table, -1) {
				for code := range strings.SplitSeq(string(m[1])+string(m[2]), ", ") {
					if found++; !slices.Contains(codes, strings.Trim(code, "'")) {
						t.Errorf("%s of %s has the unknown code %s", name, file, code)
					}
				}
			}
		}
		if found < atLeast {
			t.Errorf("only %d codes in %s", found, file)
		}
	}
	f("events.js", "event code", 35, "SENTENCES", "JOINABLE", "OF_PEERS", "BY_SCALING")
	f("issues.js", "code", 10, "OF_MEMBERS", "SUFFERING", "EFFECTS")
}

// openScripts returns a browser that can import the scripts of the dashboard.
func openScripts(t *testing.T) *browser {
	t.Helper()
	files := http.NewServeMux()
	files.Handle("/", http.FileServer(http.Dir(scripts)))
	files.Handle("/dashboard.json", http.FileServer(http.Dir("testdata")))
	server := httptest.NewServer(files)
	t.Cleanup(server.Close)
	b := startBrowser(t)
	b.open(server.URL + "/")
	harness.Eventually(t, "the page is there", func() bool { return b.eval("location.protocol") == "http:" })
	return b
}

// TestRoles: the dashboard calls no peer ready that is not, and none a standby that serves.
func TestRoles(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := openScripts(t)
	f := func(balancers, want string) {
		t.Helper()
		if got := b.eval(`import('/panels.js').then(m => m.roles([` + balancers + `]))`); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(`{name: 'a', ok: true}`, "a works alone, without a standby")
	f(`{name: 'a', ok: true}, {name: 'b', ok: true}`, "a and b accept requests")
	f(`{name: 'a', ok: true}, {name: 'b', state: 'stopping'}`, "a accepts requests, b is stopping")
	f(`{name: 'a', ok: true}, {name: 'b', ok: true, active: true}`, "b has the virtual address, a is ready to take over")
	f(`{name: 'a', ok: true, active: true}, {name: 'b', state: 'stopping'}`, "a has the virtual address, b is stopping")
}

// TestTenantOfClosedService: the page of a tenant does not call it active while its service is in maintenance.
func TestTenantOfClosedService(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := openScripts(t)
	for tenant, want := range map[string]string{`{}`: "Active", `{domains: [{}]}`: "Active", `{domains: [{}, {service_closed: true}]}`: "Service closed"} {
		if got := b.eval(`import('/trouble.js').then(m => m.statusOf(` + tenant + `).label)`); got != want {
			t.Errorf("%s: got %q, want %q", tenant, got, want)
		}
	}
}

// TestOtherWords gives the scripts a recorded response of /api/v1/dashboard with its events. They decide the same if all
// texts of problems, warnings and events are other words.
func TestOtherWords(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := openScripts(t)
	const want = `bad | tenant | jet.com | Other tenants are well. | jetway tenants show jet.com
bad | cluster | shop/worker | jetway top
warn | cluster | blog/worker | Its clients get error 503.
warn | member | shop/w2
warn | tenant | noisy.com | Other tenants go first. | jetway tenants top
warn | jetway reload --dry-run
warn
warn
suffers: jet.com
good | a1
good | 2 members
good | lb1
bad | w2
busy | a1
warn | Configuration`
	for _, change := range []string{"", `
		for (const p of [...frame.overview.problems, ...frame.overview.warning_details]) p.text = p.summary = p.detail = 'other words';
		frame.overview.warnings.fill('other words');
		for (const e of frame.events) e.event = 'other words';`} {
		got := b.eval(`(async () => {
			const {Model} = await import('/model.js'), {suffers} = await import('/issues.js');
			const frame = {...await (await fetch('/dashboard.json')).json(), at: Date.now(), who: {operator: true}};` + change + `
			const v = new Model().next(frame), line = (...parts) => parts.filter(Boolean).join(' | ');
			return [
				...v.issues.map(i => line(i.tone, i.kind, i.key, i.effect, i.command)),
				'suffers: ' + ['acme.com', 'jet.com', 'noisy.com'].filter(name => suffers(v, name)),
				...v.changes.map(e => line(e.tone, e.name)),
			].join('\n');
		})()`)
		if got != want {
			t.Errorf("with the change %q, got:\n%s\nwant:\n%s", change, got, want)
		}
	}

	// A domain has several services, and events lack the texts that need a login.
	got := b.eval(`(async () => {
		const {Model} = await import('/model.js'), {details} = await import('/details.js');
		const frame = {...await (await fetch('/dashboard.json')).json(), at: Date.now(), who: {}};
		frame.overview.clusters.find(c => c.domain === 'shop').other_services = ['partners'];
		frame.events = ['tenant_order', 'zone_changed'].map(code => ({code, time: new Date().toISOString(), fields: {}}));
		const v = new Model().next(frame), sheet = document.createElement('div');
		sheet.append(...[details(v, 'cluster', 'shop/worker')].flat(9).filter(Boolean));
		return sheet.textContent + v.changes.map(e => e.name + ' ' + e.what).join();
	})()`)
	if !strings.Contains(got, "shop, partners") || !strings.Contains(got, "A zone") || strings.Contains(got, "undefined") {
		t.Errorf("got %s", got)
	}

	// The page asks twice a second, and a peer reports once.
	got = b.eval(`(async () => {
		const {Model} = await import('/model.js'), model = new Model();
		const frame = {...await (await fetch('/dashboard.json')).json(), who: {operator: true}};
		return Array.from({length: 14}, (_, i) => {
			frame.tenants.top = [{name: 'bolt', requests: 0, installation: {requests: 25 * ((i >> 1) + 1), refused: 0}}];
			return Math.round(model.next({...frame, at: 1e6 + 500 * i}).tenants[0].requests);
		}).slice(8).join();
	})()`)
	if got != "25,25,25,25,25,25" {
		t.Errorf("25 requests per second at a peer are shown as %s", got)
	}

	// A tenant that floods does not suffer.
	got = b.eval(`(async () => {
		const {troubleIssues} = await import('/trouble.js');
		return [['over_share'], ['member_error'], ['limited', 'over_share'], ['limited', 'slow']].map(reasons => {
			const tenants = reasons.map(reason => ({tenant: 'acme', reason, idle_seconds: 0}));
			return troubleIssues({troubles: {cannot_work: 0, tenants}}, [])[0].text;
		}).join();
	})()`)
	if got != "acme sends too much,acme suffers,2 tenants send too much,2 tenants suffer or send too much" {
		t.Errorf("got %s", got)
	}

	// A tenant is deleted while its page is open, and another one gets its name.
	got = b.eval(`(async () => {
		const {openTenant} = await import('/tenant.js'), page = new AbortController(), setTimer = setTimeout;
		document.body.innerHTML = ['h', 'status', 'facts', 'body'].map(id => '<p id="tenant-' + id + '"></p>').join('');
		let id = 1;
		const hour = {requests: 0, spans: [], missing: []}, shows = async text => {
			for (let n = 0; n < 2000 && !document.body.textContent.includes(text); n++) await new Promise(done => setTimer(done, 10));
			return ['key of 1', '111'].filter(old => document.body.textContent.includes(old)).length;
		};
		window.setTimeout = (f, ms) => ms < 10000 && setTimer(f, 10); // the slow parts come only once
		window.fetch = async url => ({ok: true, json: async () =>
			url.includes('day=1') ? {name: 'acme', state: 'known', id, domains: [], last_hour: hour, last_day: hour}
			: {orders: [], keys: [{sha256: 'ab', name: 'key of ' + id}], total: {requests: 111 * id}, missing: []}});
		openTenant({name: 'acme', query: {}}, () => ({time: Date.now(), directory: {lists_keys: true}}), page.signal);
		const before = await shows('111');
		id = 2;
		const after = await shows('ID 2');
		await shows('222');
		page.abort();
		return [before, after, document.body.textContent.includes('key of 2')].join();
	})()`)
	if got != "2,0,true" {
		t.Errorf("parts of the deleted tenant before and after, and whether the new key is there: %s", got)
	}
}

// replaceProblemTexts runs in the page of every test. It leaves summary and detail, which the page shows.
const replaceProblemTexts = `{
	const json = Response.prototype.json;
	Response.prototype.json = async function () {
		const body = await json.call(this), overview = body?.overview ?? {};
		for (const p of [...overview.problems ?? [], ...overview.warning_details ?? []]) p.text = 'other words';
		overview.warnings?.fill('other words');
		return body;
	};
}`
