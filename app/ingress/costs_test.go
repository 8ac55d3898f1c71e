package ingress

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"jetway/proxy/filter"
	"jetway/test/harness"
)

// numbered repeats a text, with a number in place of #.
func numbered(n int, text string) string {
	var all strings.Builder
	for i := range n {
		all.WriteString(strings.ReplaceAll(text, "#", fmt.Sprint(i)))
	}
	return all.String()
}

// wantRules checks that the objects have made at most so many.
func (w *world) wantRules(most int) {
	w.Helper()
	n := 0
	for _, h := range w.settle().hostList {
		if h.listener == "http" {
			n += len(h.rules)
		}
	}
	if n > most {
		w.Errorf("%d rules, want at most %d", n, most)
	}
}

// TestCostlyIngress: it is refused alone, and its guarded paths do not go to a wider one.
func TestCostlyIngress(t *testing.T) {
	harness.Thorough(t)
	longPattern := strings.Repeat("[a-z]{0,1000}", 9)
	for why, notes := range map[string][]string{
		"server-alias or rewrite":       {numbered(200, "Prefix /p# a "), "configuration-snippet", numbered(100, "rewrite ^/q# /r# break;")},
		"its long paths":                {numbered(50, "Prefix /p#"+longPattern+" a "), "use-regex", "true"},
		"its long paths or regular":     {numbered(100, `Prefix /p#[B-\x{1E942}]? a `), "use-regex", "true"},
		"its annotations and snippets,": {numbered(100, "Prefix /p# a "), "configuration-snippet", numbered(500, "add_header h# $host;")},
		"its many hosts and paths":      {numbered(15_000, "Prefix /p# a ")},
	} {
		w := newWorld(t)
		w.ingress("wide", "Prefix / b Prefix /p1 b Prefix /other b")
		w.ingress("costly", notes[0], append(notes[1:], "whitelist-source-range", office)...)
		w.want("/p2/x", "500", "/P2/x 198.51.100.1", "500", "/other", "b", "/", "b")
		w.wrote("the Ingress is not served: its rules would need more than 64 MiB, because of " + why)
		w.wantRules(300)
	}
}

func TestCostlyIngressWithoutGuard(t *testing.T) {
	harness.Thorough(t)
	w := newWorld(t)
	w.ingress("narrow", "Prefix /pay b")
	w.ingress("costly", numbered(15_000, "Prefix /p# a "))
	w.want("/p2", "500", "/pay", "b", "/other", "404")
}

// TestCostlyAliases: the guarded paths are closed at each one.
func TestCostlyAliases(t *testing.T) {
	w := newWorld(t)
	w.ingress("wide", "Prefix / b Prefix /pay b")
	w.ingress("costly", numbered(450, "Prefix /p# a "), "server-alias", numbered(32, "a#.test "), "whitelist-source-range", office)
	w.want("/p2", "500", "/pay", "b")
	for _, host := range []string{"a0.test", "a9.test"} {
		if guarded, other := serviceFor(t, w.Controller, "GET", host, "/p2"), serviceFor(t, w.Controller, "GET", host, "/"); guarded != "500" || other != "b" {
			t.Errorf("%s: %s and %s, want 500 and b", host, guarded, other)
		}
	}
	w.wantRules(2500)
}

// TestAliasesOfOthersCostLittle: they refuse nothing, and open nothing.
func TestAliasesOfOthersCostLittle(t *testing.T) {
	w := sharedWorld(t)
	w.ingress("guarded", numbered(450, "Prefix /p# a "), "whitelist-source-range", office)
	w.ingress("other/wide", "Prefix / c", "server-alias", numbered(32, "a#.test "))
	w.want("/p2 198.51.100.1", "a")
	if got := serviceFor(t, w.Controller, "GET", "a9.test", "/p2"); got != "500" {
		t.Errorf("at the alias: %s, want 500", got)
	}
	w.wantRules(2500)
}

func TestCostlyCanary(t *testing.T) {
	w := newWorld(t)
	w.ingress("main", numbered(100, "Prefix /p# a "))
	w.ingress("canary", numbered(100, "Prefix /p# b "), "canary", "true", "canary-weight", "100", "canary-by-header", "h", "canary-by-header-pattern", strings.Repeat("[a-z]{0,1000}", 9))
	w.want("/p2", "a")
	w.wrote("the canary is not served: its rules would need more")
	if n := len(w.last.writes); n > reportsMax+2 {
		t.Errorf("%d writes", n)
	}
}

func TestCostlyRoute(t *testing.T) {
	w := newWorld(t)
	putGateway(t, w.objects)
	putRoute(t, w.objects, "wide", `"x.test"`, "{"+to("b")+"}")
	matches := numbered(50, `{"path": {"type": "RegularExpression", "value": "/p#`+strings.Repeat("[a-z]{0,1000}", 9)+`"}},`)
	putRoute(t, w.objects, "costly", `"x.test"`, `{"matches": [`+matches+`{"path": {"value": "/p"}}], `+to("a")+"}")
	w.want("/p2", "b")
	w.wrote("the HTTPRoute is not served: its rules would need more")
}

// TestCostlyCopiesOfPods: each port, and each backend with filters, has all pods of its Service again.
func TestCostlyCopiesOfPods(t *testing.T) {
	w := newWorld(t)
	putGateway(t, w.objects)
	slice := w.Slices["ns/a"]
	slice.Endpoints = slices.Repeat(slice.Endpoints, costMax/memberPrice/2) // they are one pod, so that the test is quick
	var rules []string
	for i := range 4 {
		rules = append(rules, fmt.Sprintf(`{"matches": [{"path": {"value": "/%d"}}], "backendRefs": [{"kind": "Service", "name": "a", "port": 80,
			"filters": [{"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [{"name": "h", "value": "%[1]d"}]}}]}]}`, i))
	}
	putRoute(t, w.objects, "costly", `"x.test"`, strings.Join(rules, ","))
	putRoute(t, w.objects, "other", `"x.test"`, "{"+to("a")+"}")
	w.want("/0", "a", "/2", "a", "/3", "500", "/", "a")
	w.wrote("has all its pods again")
}

// TestCostOfManyHeaders: no header of a snippet makes work for all others.
func TestCostOfManyHeaders(t *testing.T) {
	const n = 300
	s, login := new(snippet), &secrets{authSnippet: new(snippet)}
	if err := s.read("more_clear_headers"+numbered(n, " h#")+"; more_clear_input_headers"+numbered(n, " h#")+";", inLocation); err != nil {
		t.Fatal(err)
	}
	if got := testing.AllocsPerRun(1, func() { login.checkInput(s) }); got > 3*n {
		t.Errorf("%.0f allocations for the headers of requests", got)
	}
	if got := testing.AllocsPerRun(1, func() { s.addFilters(new(filter.Config), variables{}, 0) }); got > n/10 {
		t.Errorf("%.0f allocations for the headers of responses", got)
	}
}

// TestCostOfAlias: the hosts that have it do not multiply the paths and locations that are there.
func TestCostOfAlias(t *testing.T) {
	harness.Thorough(t)
	const n = 150
	for _, others := range [][2]string{{"jetway:old", "a"}, {"jetway:other/old", "c"}} {
		w := sharedWorld(t)
		w.ingress(others[0], numbered(n, "Prefix /p# "+others[1]+" "), "whitelist-source-range", office)
		in := w.ingress("jetway:new", "Prefix /p1 b", "server-alias", "x.test", "server-snippet", "location ~ ^/Z { return 410; }")
		one := in.Spec.Rules[0]
		in.Spec.Rules = nil
		for i := range n {
			one.Host = fmt.Sprint("h", i, ".test")
			in.Spec.Rules = append(in.Spec.Rules, one)
		}
		got := testing.AllocsPerRun(1, func() {
			in.Metadata.memo = nil
			translate(input{objects: w.objects, settings: &w.settings, base: w.base.Load()})
		})
		if got > 300*n {
			t.Errorf("%s: %.0f allocations", others[0], got)
		}
		w.want("/p1", "404", "/p1 198.51.100.1", others[1], "/Z", "410")
	}
}
