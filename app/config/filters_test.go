package config

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/test/harness"
)

// withFilters returns base with these keys on the service and on domain a.
func withFilters(service, domain string) []byte {
	return []byte(strings.NewReplacer("  app:\n", "  app:\n    "+service+"\n", "      a:\n", "      a:\n        "+domain+"\n").Replace(base))
}

func TestRequestHeaders(t *testing.T) {
	env := func(name string) (string, bool) { return map[string]string{"T": "s3cret"}[name], name == "T" }
	f := func(service, domain, want string) {
		t.Helper()
		c, err := Parse("f", withFilters(service, domain), env)
		if err != nil {
			t.Fatal(err)
		}
		var list []string
		for _, h := range c.filters[c.Clusters[0].Key].RequestHeaders {
			list = append(list, fmt.Sprintf("{%s %s %t %s}", h.Name, h.Value, h.Add, h.Shown))
		}
		if got := fmt.Sprint(list); got != want {
			t.Errorf("%s, %s: %s, want %s", service, domain, got, want)
		}
		printed := c.EffectiveYAML()
		again, err := Parse("f", printed, env)
		if err != nil || string(again.EffectiveYAML()) != string(printed) || strings.Contains(string(printed), "s3cret") {
			t.Errorf("%v in\n%s", err, printed)
		}
	}
	const inherited = `request_headers: {X-A: "{tenant}", add: {X-B: b}, remove: [X-C]}`
	f(inherited, "", "[{X-A {tenant} false } {X-B b true } {X-C  false }]")
	f(inherited, `request_headers: {set: {x_b: c}, X-A: ""}`, "[{X-C  false } {x_b c false } {X-A  false }]")
	f(inherited, "request_headers: off", "[]")
	f(`request_headers: {X-A: "a ${T}", Authorization: s3cret}`, "", "[{X-A a s3cret false a ${T}} {Authorization s3cret false ******}]")
}

// TestHeaderMistakes: a mistake is reported at its place, and with the key that has it.
func TestHeaderMistakes(t *testing.T) {
	harness.Thorough(t)
	f := func(value, want string) {
		t.Helper()
		_, err := Parse("f", withFilters("request_headers: "+value+"\n    identify: [{header: X-Org}]", ""), nil)
		if got := fmt.Sprint(err); !strings.HasPrefix(got, "f:13:"+want) || strings.Contains(got, "response_headers") || strings.Contains(got, "\n") {
			t.Errorf("%s: %s, want %s", value, got, want)
		}
	}
	f("[a]", "22: found a list instead of the section request_headers")
	f("{X-A: [a]}", `28: found a list instead of the value of "request_headers"`)
	f(`{X-A: "a\r\nb"}`, `28: the value of "request_headers" is too long or not one line`)
	f("{X-A: {tenant}}", `28: YAML takes these braces for a section; expected quotes, as in "{tenant}"`)
	f(`{X-A: "{tennant}"}`, "28: {tennant} is no placeholder; expected {tenant},")
	f("{remove: X-A}", `31: found "X-A" instead of the list remove of request_headers`)
	f("{add: a}", `28: found "a" instead of the section add of request_headers`)
	f(`{add: {X-A: ""}}`, "34: there is nothing to add")
	f("{add: {X-Real-IP: a}}", `29: the header "X-Real-IP" has only one value`)
	f("{X-A: a, remove: [x_a]}", `40: request_headers changes the header "x_a" twice, first at line 13 column 23`)
	for _, name := range []string{"Content-Length", "transfer_encoding", "Connection", "Upgrade", "TE", "Trailer", "Expect", "Host", "Jetway-Site", "X-Tenant-Id", "x_tenant_name", "X-Org"} {
		f("{"+name+": a}", `23: Jetway cannot change the header "`+name+`"`)
		f("{remove: ["+name+"]}", `32: Jetway cannot change the header "`+name+`"`)
	}
}

// TestFiltersOff: every filter can be switched off.
func TestFiltersOff(t *testing.T) {
	harness.Thorough(t)
	for i, e := range (filter.Config{}).Entries() {
		if e.Key == "identify" || e.Key == "client_certificate" { // they are no keys of filters
			continue
		}
		for _, word := range []string{"off", "false", "${UNSET:-off}"} {
			c, err := Parse("f", withFilters("response_headers: {A: b}\n    request_headers: {A: b}", e.Key+": "+word), nil)
			if err != nil {
				t.Fatal(err)
			}
			if a, b := c.filters[c.Clusters[0].Key], c.filters[c.Clusters[1].Key]; a.Entries()[i].Settings != nil || len(b.ResponseHeaders)+len(b.RequestHeaders) != 2 {
				t.Errorf("%s: %+v, and in the other domain %+v", e.Key, a, b)
			}
		}
	}
}

// sectionFilter is the settings of a filter with keys.
type sectionFilter struct {
	URL  string        `key:"url,required"`
	Wait time.Duration `key:"wait" default:"1s"`
}

func (s *sectionFilter) New(env *filter.Env) (filter.Filter, error) {
	_, err := env.ReadFile(s.URL)
	return filter.Filter{}, err
}

func TestFilterSection(t *testing.T) {
	type settings struct {
		Login *sectionFilter `key:"login" short:"url"`
	}
	f := func(inherited *sectionFilter, text, want string) {
		t.Helper()
		var n yaml.Node
		if err := yaml.Unmarshal([]byte(text), &n); err != nil {
			t.Fatal(err)
		}
		d, s, before := newDecoder("f", nil), settings{inherited}, fmt.Sprint(inherited)
		d.root = n.Content[0]
		d.filterSection(keysOf(reflect.TypeOf(s)).keys()[0], d.root, d.root.Value, reflect.ValueOf(&s.Login).Elem())
		if got := fmt.Sprint(s.Login, d.problems); !strings.Contains(got, want) || fmt.Sprint(inherited) != before {
			t.Errorf("%s: %s, want %s; the level above has %v", text, got, want, inherited)
		}
	}
	f(nil, "a", "&{a 1s}")
	f(nil, "true", `f:1:1: key "url" is missing in login`)
	f(&sectionFilter{"a", 5}, "{wait: 2s}", "&{a 2s}")
	f(&sectionFilter{"a", 5}, "b", "&{b 5ns}")
	f(&sectionFilter{"a", 5}, "true", "&{a 5ns}")
}

// TestFilterChecks: the error of New has a position, and so have domains that disagree before the domain is known.
func TestFilterChecks(t *testing.T) {
	d := newDecoder("f", nil)
	d.root = &yaml.Node{Line: 3, Column: 4}
	cluster := func(domain, url string) *clusterAt {
		return &clusterAt{ClusterConfig: balancer.ClusterConfig{Key: balancer.ClusterID{Domain: domain, SubDomain: "w"}}, at: d.root,
			filters: []filter.Entry{{Key: "login", Settings: &sectionFilter{URL: url}, PerHost: true}, {Key: "other", Settings: &sectionFilter{URL: domain}}}}
	}
	d.checkFiltersOfHost([]*clusterAt{cluster("a", "x"), cluster("b", "x"), cluster("c", "y")})
	d.filters = []writtenFilter{{at: d.root, entry: cluster("a", t.TempDir()).filters[0]}}
	d.tryFilters()
	if p := d.problems; len(p) != 2 || !strings.HasPrefix(p[0].String(), `f:3:4: a/w and c/w share a host, but differ in "login"`) ||
		!strings.HasPrefix(p[1].String(), "f:3:4: cannot use login: ") || !strings.Contains(p[1].String(), "is a directory") {
		t.Errorf("%v", p)
	}
}
