package ingress

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"testing"

	"jetway/proxy/filter"
)

// TestAnchorsOfGRPCMethods: the expressions of a GRPCRoute are for the names, so they can have ^ and $.
func TestAnchorsOfGRPCMethods(t *testing.T) {
	f := func(service, method, path string, want bool) {
		t.Helper()
		var m filter.Match
		if err := setGRPCMethod(&m, fmt.Appendf(nil, `{"type": "RegularExpression", "service": %q, "method": %q}`, service, method)); err != nil {
			t.Fatal(err)
		}
		if err := checkMatch(&m); err != nil || regexp.MustCompile(m.Regex).MatchString(path) != want {
			t.Errorf("%s for %s: %v, want %v", m.Regex, path, err, want)
		}
	}
	f(`^shop\.Cart$`, `^Get.*$`, "/shop.Cart/GetItem", true)
	f(`^shop\.Cart$`, "", "/shop.Carts/Get", false)
	f("", `^Get$|^List$`, "/shop.Cart/List", true)
	f("", `^Get$|^List$`, "/shop.Cart/ListAll", false)
	f(`[^a]+`, `Get`, "/shop/Get", true)
}

// TestEventsOfUnseenMatches: the object is served, and an event says which of its conditions cannot be met.
func TestEventsOfUnseenMatches(t *testing.T) {
	f := func(match, event string) {
		t.Helper()
		w := newWorld(t)
		w.gateway("g", `"listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]`)
		putRoute(t, w.objects, "r", `"x.test"`, `{"matches": [`+match+`], `+to("b")+"}, {"+to("a")+"}").Spec.ParentRefs[0].Name = "g"
		w.want("/", "a")
		w.wrote(event)
	}
	f(`{"headers": [{"name": "X-Forwarded-For", "value": "10.0.0.1"}]}`, "removes the header x-forwarded-for")
	f(`{"headers": [{"name": "Upgrade", "value": "websocket"}]}`, "!removes the header")
	f(`{"path": {"type": "RegularExpression", "value": "/a%20b"}}`, "sees the path decoded")
	f(`{"path": {"type": "RegularExpression", "value": "/a%2Fb"}}`, "!sees the path decoded")
}

func TestEventOfCanaryByHiddenHeader(t *testing.T) {
	w := newWorld(t)
	w.ingress("own", "Prefix / a")
	w.ingress("bird", "Prefix / b", "canary", "true", "canary-by-header", "X-Forwarded-For", "canary-by-header-value", "10.0.0.1")
	w.want("/", "a")
	w.wrote("removes the header X-Forwarded-For")
}

func TestMirrorOfBackendIsReported(t *testing.T) {
	var r route
	json.Unmarshal([]byte(`{"spec": {"rules": [{"backendRefs": [{"name": "a", "port": 80, "filters": [{"type": "RequestMirror"}]}]}]}}`), &r)
	if rules := parseRoute("HTTPRoute", &r); len(rules) != 1 || rules[0].ignored == nil {
		t.Errorf("the rules are %+v", rules)
	}
}

func TestWrongAnnotationKeepsDefault(t *testing.T) {
	d := &dialect{defaults: map[string]string{nginxPrefix + "proxy-read-timeout": "5"}}
	r := reader{&parsedIngress{dialect: d}, map[string]string{nginxPrefix + "proxy-read-timeout": "long"}}
	if got := r.read("proxy-read-timeout", strconv.Atoi); got != 5 || len(r.faults) != 1 {
		t.Errorf("got %d, with %v", got, r.faults)
	}
}
