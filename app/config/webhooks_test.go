package config

import (
	"strings"
	"testing"

	"jetway/test/harness"
)

func TestWebhooks(t *testing.T) {
	harness.Thorough(t)
	const secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	load := func(webhooks string) (*Config, error) {
		dir := t.TempDir()
		write(t, dir, "good", "\ufeff# two\r\n"+secret+"\r\n"+secret)
		write(t, dir, "bad", "hunter2!")
		write(t, dir, "lb.conf", "loadbalancer:\n  listeners: [{address: \":8080\"}]\n  webhooks: "+webhooks+"\nservices: {shop: {hosts: [shop.test], domains: {shop: {}}}}\n")
		return alsoLive(Load(dir + "/lb.conf"))
	}
	t.Setenv("HOOK", secret)
	for text, count := range map[string]int{`{url: "http://a.test", secret: "${HOOK}"}`: 1,
		`[{url: "http://a.test", secret_file: good, types: quota.reached}, {url: "https://b.test/x?y", secret: ` + secret + `}]`: 2} {
		if c, err := load(text); err != nil || len(c.Webhooks) != count || strings.Contains(string(c.EffectiveYAML()), secret) {
			t.Errorf("%s: %v", text, err)
		}
	}
	const query = `{url: "http://a.test/x?key=hunter2&hunter3&v=${HOOK}", secret_file: good}`
	if c, err := load(query); err != nil || !strings.Contains(string(c.EffectiveYAML()), "http://a.test/x?key=******&******&v=${HOOK}") {
		t.Errorf("the query is not masked: %v", err)
	}
	f := func(text, want string) {
		t.Helper()
		if _, err := load(text); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "lb.conf:3:") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
	f(`{url: "http://a.test"}`, "has no secret")
	f(`{secret_file: good}`, `"url" is missing`)
	f(`{url: "http://a.test", secret: "hunter2!"}`, "not base64")
	f(`{url: "http://a.test", secret: "whsec_hunter2"}`, "fewer than 16")
	f(`{url: "http://a.test", secret_file: bad}`, "not base64")
	f(`{url: "http://a.test", secret_file: none}`, "jetway keygen webhook --out")
	f(`{url: "http://a.test", secret_file: good, secret: "${HOOK}"}`, "both given")
	f(`{url: "http://me:hunter2@a.test", secret_file: good}`, "user or password")
	f(`{url: "http:///x", secret_file: good}`, "is invalid")
	f(`{url: "http://a.test:99999", secret_file: good}`, "is invalid")
	f(`{url: "http://a.test", secret_file: good, types: [quota]}`, "quota.reached")
	f(`{url: "http://a.test", secret_file: good, types: []}`, "is empty")
	f(`[{url: "http://a.test", secret_file: good}, {url: "http://a.test", secret_file: good}]`, "two webhooks")
}
