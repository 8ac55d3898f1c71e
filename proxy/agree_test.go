package proxy_test

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"jetway/tenant/meter"
	"jetway/test/harness"
)

// TestFeaturesAgree plays random scenes twice: one request after the other without cache and compression, and with them while all
// visitors come at once. Both must look the same, let in only whom the manual lets in, and do what explain and check say.
// JETWAY_SEED and JETWAY_ROUNDS choose the scenes. In every fourth, or with JETWAY_HTTP3 in all, the second play uses HTTP/3.
func TestFeaturesAgree(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	first, end := harness.Seeds(20)
	hits := 0
	for seed := first; seed < end; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newScene(seed)
			http3 := seed%4 == 0 || os.Getenv("JETWAY_HTTP3") != ""
			plain, full := s.play(t, false, http3), s.play(t, true, http3)
			for i, v := range s.visitors {
				for k, one := range v.visits {
					hits += strings.Count(full[i][k].Header.Get("Cache-Status"), "ttl=")
					if a, b := s.seen(v, plain[i][k]), s.seen(v, full[i][k]); a != b {
						t.Errorf("%q without the cache:\n%.600s\nwith it:\n%.600s", v.request(one, nil), a, b)
					}
				}
			}
			if t.Failed() {
				t.Logf("release: %g, members: %d, services: %s", s.percent, s.members, s.services())
			}
		})
	}
	t.Logf("%d responses came from the cache", hits)
	if hits == 0 && end-first >= 20 {
		t.Error("the scenes do not reach the cache")
	}
}

// play returns the responses of each visitor.
func (s *scene) play(t *testing.T, full, http3 bool) [][]reply {
	p := plan{balancer: "trusted_proxies: [127.0.0.1],", services: s.services("cache", "compress"), members: s.members, app: newApplication(), http3: http3 && full, tlsInFront: http3 && !full}
	if full {
		p.services = s.services()
	}
	site := start(t, p)
	if s.percent >= 0 {
		site.release("web", "new", s.percent, "bolt")
	}
	replies, sent := make([][]reply, len(s.visitors)), 0
	var all sync.WaitGroup
	for i, v := range s.visitors {
		sent += len(v.visits)
		all.Go(func() { replies[i] = s.browse(site, v) })
		if !full {
			all.Wait()
		}
	}
	all.Wait()
	for _, bill := range site.bills() {
		for class := 100; class < 600; class += 100 {
			sent -= int(bill[meter.ClassOf(class)])
		}
	}
	if sent != 0 {
		t.Errorf("%d requests are missing in the bills", sent)
	}
	return replies
}

func (s *scene) browse(site *site, v *visitor) (replies []reply) {
	jar, domains := map[string]string{}, map[string]string{} // the domain of the session, by the way of the rule
	for _, one := range v.visits {
		request := v.request(one, jar)
		said, r := site.explain(request), site.ask(request)
		fail := func(format string, args ...any) {
			site.t.Errorf("%q: %s\n%.600s", request, fmt.Sprintf(format, args...), r)
		}
		domain, isCached := r.Header.Get("X-Domain"), strings.Contains(r.Header.Get("Cache-Status"), "ttl=")
		if refuses := said.Status != 0 && said.Text != "A response from the cache."; refuses != (domain == "") || refuses && said.Status != r.StatusCode {
			fail("explain says %d %s", said.Status, said.Reason)
		}
		if domain != "" {
			if why := s.whyNot(v, one, domain); why != "" {
				fail("it is served in spite of %s; from the cache: %v", why, isCached)
			}
			if way := s.ruleFor(one).keys["split"] + s.ruleFor(one).keys["domain"]; hasOneSession(jar) && way != "" && cmp.Or(domains[way], domain) != domain {
				fail("its session was in %s", domains[way])
			} else if len(r.Cookies()) > 0 && strings.HasPrefix(r.Cookies()[len(r.Cookies())-1].Name, "JETWAY") {
				domains[way] = domain
			}
		}
		for _, c := range r.Cookies() {
			if control := strings.Join(r.Header["Cache-Control"], ","); strings.HasPrefix(strings.ToLower(c.Name), "jetway") {
				jar[c.Name] = c.Value
				if strings.Contains(control, "public") || !strings.Contains(control, "private") && !strings.Contains(control, "no-store") {
					fail("a CDN may store the cookie")
				}
			}
		}
		replies = append(replies, r)
	}
	return replies
}

// hasOneSession reports whether a visitor has a session in only one domain. With one in each, a split takes the first.
func hasOneSession(jar map[string]string) bool {
	sessions := 0
	for name := range jar {
		sessions += strings.Count(name, "JETWAY")
	}
	return sessions == 1
}

// ruleFor returns the rule of a request; without keys: it has none.
func (s *scene) ruleFor(one *visit) sceneRule {
	if i := slices.IndexFunc(s.rules, func(r sceneRule) bool { return r.matches(one, one.path) }); i >= 0 {
		return s.rules[i]
	}
	return sceneRule{}
}

// whyNot returns why a domain must not serve a request; empty: it may.
func (s *scene) whyNot(v *visitor, one *visit, domain string) string {
	for key, passes := range map[string]bool{"basic_auth": v.hasPassword, "forward_auth": v.hasSession, "respond": false} {
		var values []string // the most specific one first
		for _, r := range s.rules {
			if r.matches(one, one.path) {
				values = append(values, r.keys[key])
			}
		}
		if !passes && cmp.Or(append(values, s.domains[domain][key], s.service[key], "off")...) != "off" {
			return key
		}
	}
	if v.host == "core.app.test" && s.domains["private"]["allow_from"] != "" && v.address != "10.0.0.1" {
		return "allow_from"
	}
	return ""
}

// seen returns what a visitor must get alike with and without the cache. Chance decides the domain of requests without a tenant.
func (s *scene) seen(v *visitor, r reply) string {
	h := r.Header.Clone()
	for _, name := range []string{"Age", "Cache-Status", "Content-Length", "Content-Encoding", "Vary"} {
		h.Del(name)
	}
	if v.host == "app.test" && (s.percent == 50 || strings.Contains(s.services(), "split")) {
		for _, name := range []string{"X-Domain", "Set-Cookie", "Cache-Control"} {
			h.Del(name)
		}
	}
	return s.mask(reply{&http.Response{StatusCode: r.StatusCode, Header: h}, r.body}.String())
}
