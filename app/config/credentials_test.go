package config

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"jetway/test/harness"
)

// loadWith loads a configuration beside a tenants file and a file with passwords.
func loadWith(t *testing.T, text string) (*Config, error) {
	dir := t.TempDir()
	for name, content := range map[string]string{"f": text, "tenants.csv": "name,id\nacme,1\n", "users.htpasswd": "ann:{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI=\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return alsoLive(Load(filepath.Join(dir, "f")))
}

// TestCredentialExamples: those of the manual load, and their printed form means the same.
func TestCredentialExamples(t *testing.T) {
	harness.Thorough(t)
	t.Setenv("TENANTS_DSN", "postgres://db/x")
	count := 0
	for _, page := range []string{"credentials", "logins"} {
		text, _ := os.ReadFile("../../docs/" + page + ".md")
		for _, m := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
			for key, value := range map[string]string{"loadbalancer:": ` {listeners: [{address: ":80"}]}`, "services:": " {a: {hosts: [a.test], domains: {web: {}}}}",
				"membership:": " {static: [{id: w, domain: web, host: 10.0.0.1, http: 80}]}"} {
				if !strings.Contains(m[1], key) {
					m[1] += key + value + "\n"
				}
			}
			c, err := loadWith(t, m[1])
			if count++; err != nil {
				t.Fatalf("%v in\n%s", err, m[1])
			}
			printed := c.EffectiveYAML()
			if again, err := Parse("f", printed, os.LookupEnv); err != nil || string(again.EffectiveYAML()) != string(printed) {
				t.Errorf("%v in\n%s", err, printed)
			}
		}
	}
	if count != 4 {
		t.Errorf("%d examples", count)
	}
}

func TestCredentialMistakes(t *testing.T) {
	const jwt = `identify: [{jwt: {issuer: "https://id.test", audience: a`
	for _, c := range [][3]string{
		{jwt + "}}]", "", "nothing in the token names the tenant"},
		{strings.Replace(jwt, "https", "http", 1) + ", claim: c}}]", "", "uses plain HTTP"},
		{jwt + ", claim: c, claim_is: issuer_id}}]", "", "the directory has no IDs of an issuer"},
		{jwt + ", claim: c, keys_file: tenants.csv}}]", "", "no usable public key"},
		{jwt + ", claim: c, claim_headers: {X_Tenant_Proof: sub}}}]", "", "only Jetway sets"},
		{jwt + ", claim: c, claim_headers: {Content-Length: sub}}}]", "", "cannot change the header"},
		{"identify: [{api_key: {}}]", "", "the directory has no API keys"},
		{"identify: [{client_cert: {}}]", "", "no listener asks for client certificates"},
		{"credential: required", "", "no rule that checks one"},
		{"rules: [{path: /a, credential: required}]", "", "no rule that checks one"},
		{"basic_auth: tenants.csv", "", "no user with a usable hash in line 1"},
		{"basic_auth: true", "", "it has no users"},
		{"forward_auth: {domain: nowhere}", "", "which no service has"},
		{"forward_auth: {headers: [X-User]}", "", "one of url and domain"},
		{`forward_auth: {url: "http://a.test", sign_in: "/in?rd={uri}"}`, "", "sign_in is no address"},
		{`forward_auth: {url: "http://a.test", headers: [X-Tenant-Name]}`, "", "only Jetway sets"},
		{"", `forward_auth: {url: "http://a.test", tenant_header: X-Org}`, "applies before the domain is known"},
	} {
		_, err := loadWith(t, fmt.Sprintf("loadbalancer: {listeners: [{address: \":80\"}]}\nmembership: {static: [{id: w, domain: a, host: 10.0.0.1, http: 80}]}\n"+
			"services:\n  app:\n    hosts: [a.test]\n    %s\n    domains: {a: {%s}, b: {tenant_range: none}}\n", c[0], c[1]))
		if got := fmt.Sprint(err); !strings.Contains(got, c[2]) || !regexp.MustCompile(`/f:[467]:\d+: `).MatchString(got) {
			t.Errorf("%s%s: %s", c[0], c[1], got)
		}
	}
}

func TestRoutesOfKubernetesCheckCredentials(t *testing.T) {
	c, _ := decodeFile("f", []byte("loadbalancer: {listeners: [{address: \":80\"}]}\ningress: {}\ntenants: {directory: {file: t.csv}, identify: [{api_key: {}}, {query: t}]}\n"), nil)
	if rules := c.IngressBase.Filters.Identify; len(rules) != 1 || rules[0].APIKey == nil {
		t.Errorf("%+v", rules)
	}
}

// TestWarningsOfLogins: of keys that read what a login sets later, and of a login service that nothing starts.
func TestWarningsOfLogins(t *testing.T) {
	harness.Thorough(t)
	f := func(keys, want string) {
		t.Helper()
		c, err := loadWith(t, "loadbalancer: {listeners: [{address: \":80\"}]}\nmembership: {exec: [{command: [\"true\"]}]}\nservices:\n"+
			"  app: {hosts: [a.test], domains: {web: {}}, "+keys+"}\n  api: {hosts: [api.test], domains: {api: {}}, basic_auth: {file: users.htpasswd, user_header: X-Other}}\n")
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Warnings); !strings.Contains(got, want) || (want == "") != (len(c.Warnings) == 0) {
			t.Errorf("%s: %s", keys, got)
		}
	}
	const password, elastic = "basic_auth: users.htpasswd, ", `forward_auth: {domain: web}, autoscale: {driver: {exec: {start: ["true"], stop: ["true"]}}}, `
	f(password+"rules: [{headers: {X-User: ann}, cost: 1}]", "the rule can never match")
	f(password+"rules: [{headers: {X-Other: ann}, cost: 1}]", "")
	f(`identify: [{jwt: {issuer: "https://id.test", audience: a, claim: c, claim_headers: {X-Role: role}}}], rules: [{headers_regex: {x_role: guest}, respond: 403}]`, `the header "x_role"`)
	f("rules: [{headers: {X-Tenant-Name: acme}, respond: 403}]", "the rule can never match")
	f(`rules: [{path: /a, forward_auth: {url: "http://a.test", headers: [X-Mail]}}], balance: {hash: "header:X-Mail"}`, "balance lacks its key")
	f(`forward_auth: {url: "http://a.test", headers: [Authorization]}, rules: [{headers_regex: {Authorization: Bearer}, cost: 1}]`, "")
	f(password+`request_headers: {X-User: "{header_x_name}"}`, "by what the client sends")
	f(password+`rules: [{path: /a, request_headers: {X_User: "a{query}"}}]`, "by what the client sends")
	f(password+`request_headers: {X-User: "{host}"}`, "by what the client sends")
	f(password+`request_headers: {X-User: "{{query}}{tenant}", X-Name: "{header_x_name}"}`, "")
	f(password+`affinity: {mode: source, source: "header:X-User"}`, "affinity lacks its key")
	f("rules: [{headers: {Upgrade: websocket}, respond: 403}]", "")
	for _, name := range []string{"X-Forwarded-For", "X-Forwarded-Proto", "X-Real-IP", "Proxy-Authorization"} {
		f("rules: [{headers: {"+name+": a}, respond: 403}]", "the rule can never match, because Jetway removes")
	}
	f(elastic+"min_app_instances: 0", "starts no member of web/worker")
	f(elastic+"min_app_instances: 1", "")
}

func TestTenantHeadersDiffer(t *testing.T) {
	for headers, warns := range map[string]bool{"id: X-Tenant-Name": true, "proof: x-tenant-id": true, "name: X-Tenant-Proof": true, `id: "", proof: ""`: false, "id: X-Org": false} {
		_, said := loadWithTenants(t, "directory: {file: t.csv}, headers: {"+headers+"}", "", "t.csv", "name,id\nacme,1\n")
		if strings.Contains(said, "so members get it twice") != warns || !warns && said != "" {
			t.Errorf("%s: %s", headers, said)
		}
	}
}
