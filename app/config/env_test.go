package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

func TestVariablesOfTheFile(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TEST_SET", "process")
	write(t, dir, "environment", "# TEST_COMMENT=1\nTEST_NAME=lb7\nTEST_SET=file\n TEST_QUOTED = \"it's a=b\" \nTEST_ESCAPE=a\\ b\n")
	file := write(t, dir, "lb.conf", "loadbalancer: {name: \"${TEST_NAME}\"}\nservices: {app: {hosts: [app.test], members: [10.0.0.1:80]}}\n")
	c, err := Load(file)
	if err != nil {
		t.Fatal(err)
	}
	equal(t, "name", c.Name, "lb7")
	for name, want := range map[string]string{"TEST_SET": "process", "TEST_QUOTED": "it's a=b", "TEST_ESCAPE": "a b", "TEST_COMMENT": ""} {
		if got, ok := variablesOf(file)(name); got != want || ok != (want != "") {
			t.Errorf("%s is %q, %v; want %q", name, got, ok, want)
		}
	}
}

func TestWarningOfIgnoredVariables(t *testing.T) {
	dir := t.TempDir()
	file := write(t, dir, "lb.conf", `services: {app: {hosts: [app.test], members: [10.0.0.1:80], allow_from: ["${TEST_OFFICE:-0.0.0.0/0}"]}}`)
	f := func(lines string, want bool) {
		t.Helper()
		write(t, dir, "environment", lines)
		c, err := Load(file)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Warnings); strings.Contains(got, "default counts for TEST_OFFICE, because line 2") != want {
			t.Errorf("warnings %s", got)
		}
	}
	f("\nexport TEST_OFFICE=10.0.0.0/8\n", true)
	f("\n\u200bTEST_OFFICE=10.0.0.0/8\n", true)
	f("\nTEST_OFFICE: 10.0.0.0/8\n", true)
	f("\nTEST_OFFICE=\"10.0.0.0/8\n", true)
	f("A='a\nTEST_OFFICE=10.0.0.0/8\nB='b'\n", true)
	f("\nTEST_OFFICE=10.0.0.0/8\n", false)
	f("\nTEST_OFFICE=\n", false)
	f("\n# TEST_OFFICE=10.0.0.0/8\n", false)
	f("\nexport OTHER=1\n", false)
}

func TestVariablesAsSystemdReadsThem(t *testing.T) {
	equal(t, "variables", parseVariables(`APOSTROPHE=it's
JSON={"a": "b"} # c
NETWORKS="10.0.0.0/8
INSIDE=1"
ESCAPES="\"\$\n" '\'
CONTINUED=a, \
b
OPEN='a
LAST=\`), map[string]string{"APOSTROPHE": "it's", "JSON": `{"a": "b"} # c`, "NETWORKS": "10.0.0.0/8\nINSIDE=1", "ESCAPES": `"$\n\`, "CONTINUED": "a, b", "LAST": ""})
}

func TestPrintMasksSecretsInURLs(t *testing.T) {
	c := mustParse(t, `tenants: {directory: {http: {url: "https://d.test/?name={tenant}&api_key=HIDDEN&v=2", keys_url: "https://d.test/?key={sha256}&token=HIDDEN"}}}
services: {a: {hosts: [a.test], members: ["10.0.0.1:80"], forward_auth: {url: "https://l.test/?token=HIDDEN"}, autoscale: {driver: {webhook: {url: "https://u:HIDDEN@s.test/?code=HIDDEN"}}}}}`, nil)
	if text := string(c.EffectiveYAML()); strings.Contains(text, "HIDDEN") || !strings.Contains(text, "?name={tenant}&api_key=******&v=2") || !strings.Contains(text, "?key={sha256}") {
		t.Error(text)
	}
}

// TestPrintMasksDefaultsOfSecrets: they are in the file, like a secret without a variable.
func TestPrintMasksDefaultsOfSecrets(t *testing.T) {
	c := mustParse(t, `membership: {exec: [{command: [x], environment: {DB_PASSWORD: "${A:-HIDDEN}"}}]}
services: {a: {hosts: [a.test], members: ["10.0.0.1:80"], forward_auth: {url: "https://l.test/?token=${B:-HIDDEN}"},
  autoscale: {driver: {webhook: {url: "${C:-https://u:HIDDEN@s.test/}"}}},
  request_headers: {Authorization: "Bearer ${D:-HIDDEN}${E:-}", X-Stage: "${F:-test}"}, rules: [{headers: {X-Token: "${G:-HIDDEN}"}, respond: 200}]}}`, nil)
	text := c.EffectiveYAML()
	if s := string(text); strings.Contains(s, "HIDDEN") || !strings.Contains(s, "Bearer ${D:-******}${E:-}") || !strings.Contains(s, "${F:-test}") {
		t.Error(s)
	}
	running, err := ParseEffective("f", text)
	if err != nil {
		t.Fatal(err)
	}
	id := c.Clusters[0].Key
	equal(t, "filters of the running one", running.FilterTexts()(id), c.FilterTexts()(id))
	equal(t, "header in explain", c.filters[id].RequestHeaders[0].Shown, "Bearer ${D:-******}${E:-}")
	if compared := fmt.Sprint(c.SharedParts(time.Now())); !strings.Contains(compared, "Bearer ${D:-HIDDEN}${E:-}") {
		t.Errorf("peers of 0.3.0 have another text than %s", compared)
	}
}

func TestPrintMasksTextBesideVariablesOfSecrets(t *testing.T) {
	c := mustParse(t, `membership: {exec: [{command: [x], environment: {DB_DSN: "postgres://ann:HIDDEN@${A:-h}/app"}}]}
services: {a: {hosts: [a.test], members: ["10.0.0.1:80"], forward_auth: {url: "https://l.test/?token=HIDDEN${B:-b}"},
  request_headers: {Cookie: "a=HIDDEN; b=${C:-c}; d=$${{HIDDEN}}", Authorization: "HIDDEN ${D:-d}"}, rules: [{headers: {X-Token: "${E:-e}HIDDEN"}, respond: 200}]}}`, nil)
	text := c.EffectiveYAML()
	if s := string(text); strings.Contains(s, "HIDDEN") || !strings.Contains(s, "******${C:-******}******") {
		t.Error(s)
	}
	running, err := ParseEffective("f", text)
	if err != nil {
		t.Fatal(err)
	}
	id := c.Clusters[0].Key
	equal(t, "filters of the running one", running.FilterTexts()(id), c.FilterTexts()(id))
}

func TestPrintMasksPasswordsOfPrograms(t *testing.T) {
	c := mustParse(t, `membership: {exec: [{command: [x], environment: {DATABASE_URL: "postgres://ann:HIDDEN@db/app", JDBC: "jdbc:postgresql://db/app?password=HIDDEN",
  DB_PASS: HIDDEN, MYSQL_PWD: HIDDEN, OPEN: "http://a:80/b?c=d@e"}}]}
tenants: {identify: [{jwt: {issuer: "https://i.test", audience: a, claim: t, keys_url: "https://i.test/keys?api_key=HIDDEN"}}]}
services: {a: {hosts: [a.test], members: ["10.0.0.1:80"]}}`, nil)
	if s := string(c.EffectiveYAML()); strings.Contains(s, "HIDDEN") || !strings.Contains(s, "postgres://ann:******@db/app") || !strings.Contains(s, "http://a:80/b?c=d@e") {
		t.Error(s)
	}
}

func TestPrintMasksQueriesOfCollectorAndChecks(t *testing.T) {
	c := mustParse(t, `loadbalancer: {tracing: "https://c.test/v1/traces?api_key=HIDDEN"}
services: {a: {hosts: [a.test], members: ["10.0.0.1:80"], health: {type: http, path: "/health?deep=1&token=HIDDEN"}}}`, nil)
	text := c.EffectiveYAML()
	if s := string(text); strings.Contains(s, "HIDDEN") || !strings.Contains(s, "/health?deep=1&token=******") {
		t.Error(s)
	}
	if _, err := ParseEffective("f", text); err != nil {
		t.Error(err)
	}
}

func TestPrintMasksOtherFormsOfPasswords(t *testing.T) {
	f := func(name, value, want string) {
		t.Helper()
		p := printer{written: map[expandedValue]string{}}
		if got := printEnvironment(p, nil, &map[string]string{name: value}, nil).Content[1].Value; got != want {
			t.Errorf("%s=%s is printed as %s, want %s", name, value, got, want)
		}
	}
	f("DB", "host=db password=HIDDEN user=ann", "host=db password=****** user=ann")
	f("DB", "host=db password = 'HIDDEN HIDDEN' user=ann", "host=db password = ****** user=ann")
	f("DB", "Server=db;Pwd=HIDDEN;Database=app", "Server=db;Pwd=******;Database=app")
	f("DB", "ann:HIDDEN@tcp(db)/app", "ann:******@tcp(db)/app")
	f("API", "https://a.test/?pass=HIDDEN&auth=basic&sig=HIDDEN&design=2", "https://a.test/?pass=******&auth=basic&sig=******&design=2")
	f("AUTHORIZATION", "Bearer HIDDEN", "******")
	f("AUTH_URL", "https://a.test/", "https://a.test/")
}

// TestTextThatIsNotUTF8: it can come from a variable, or from the name of a folder.
func TestTextThatIsNotUTF8(t *testing.T) {
	parts := func(folder, value string) []SharedPart {
		c, err := Parse(folder+"/f", []byte(`services: {a: {hosts: [a.test], members: ["10.0.0.1:80"], basic_auth: {file: users}, respond: {body: "${V}"},
  rules: [{path: /a, respond: {body: "${V}"}}], autoscale: {driver: {exec: {start: [./start], stop: [./stop]}}}}}`), func(string) (string, bool) { return value, true })
		if err != nil {
			t.Fatal(err)
		}
		if text := string(c.EffectiveYAML()); !strings.Contains(text, asUTF8(folder)+"/users") {
			t.Error(text)
		}
		return c.SharedParts(time.Now())
	}
	equal(t, "text", asUTF8("\xe9é\uFFFD"), "%E9é\uFFFD")
	first := parts("/caf\xe9", "\xe4")
	equal(t, "parts in another folder", parts("/etc", "\xe4"), first)
	equal(t, "another value is the same", slices.Equal(parts("/etc", "\xf6"), first), false)
}

func TestMisplacedDSNIsNotQuoted(t *testing.T) {
	for _, dsn := range []string{"postgres://ann:hunter2@db/app", "ann:hunter2@tcp(db)/app", "host=db password=hunter2"} {
		_, err := Parse("f.conf", []byte(`tenants: {directory: {sql: "`+dsn+`"}}`), nil)
		if err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "found a text with a password") {
			t.Errorf("%s: %v", dsn, err)
		}
	}
}

func TestWrongValueWithPasswordIsNotQuoted(t *testing.T) {
	for _, text := range []string{`tenants: {directory: {sql: {driver: "postgres://ann:hunter2@db/app"}}}`, `services: {a: {hosts: [a.test], members: ["http://ann:hunter2@10.0.0.1:80"]}}`,
		`tenants: {directory: {sql: "url=postgres://ann:hunter2@db/app"}}`, `tenants: {directory: {file: "postgres://ann:hunter2@db/app"}}`,
		`tenants: {directory: {file: "${DSN:-postgres://ann:hunter2@db/app}"}}`, `tenants: {directory: {sql: "${DSN:-postgres://ann:hunter2@db/app}"}}`,
		`tenants: {directory: {sql: {driver: postgres, dsn_file: "postgres://ann:hunter2@db/app"}}}`,
		`tenants: {directory: {sql: {driver: postgres, dsn: "${DSN:-postgres://ann:hunter2@db/app"}}}`} {
		if _, err := Parse("f.conf", []byte(text), nil); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestEmptyVariableOpensNothingSilently: these keys let more clients in if they are empty.
func TestEmptyVariableOpensNothingSilently(t *testing.T) {
	const app = "\nservices:\n  app:\n    hosts: [app.test]\n    members: [10.0.0.1:80]\n    "
	const directory = `tenants: {directory: {http: {url: "https://directory.test/{tenant}"}, `
	empty := func(name string) (string, bool) { return "", name == "E" }
	for _, text := range []string{
		app + `rules: [{headers: {X-Secret: VALUE}, basic_auth: off}]`,
		app + `rules: [{query_params: {key: VALUE}, basic_auth: off}]`,
		app + `forward_auth: {url: "https://login.test/", tenant_header: VALUE}`,
		app + `require_signature: {public_key_file: VALUE}`,
		directory + `state_column: VALUE}}` + app,
		directory + `settings_column: VALUE}}` + app,
		directory + `}, identify: [{jwt: {issuer: "https://login.test/{tenant}", audience: api, claim: VALUE}}]}` + app,
	} {
		for value, want := range map[string]bool{`"${E}"`: true, `"${E:-}"`: false, `""`: false} {
			c := mustParse(t, strings.Replace(text, "VALUE", value, 1), empty)
			if got := fmt.Sprint(c.Warnings); strings.Contains(got, "is empty, so") != want {
				t.Errorf("%s with %s: warnings %s", text, value, got)
			}
		}
	}
}

func TestEmptyVariableWithinCondition(t *testing.T) {
	harness.Thorough(t)
	empty := func(name string) (string, bool) { return "", name == "E" }
	for _, condition := range []string{`path_prefix: "/VALUE"`, `path: "/hooks/VALUE"`, `path_regex: "^/VALUE"`, `headers: {X-Pass: "key-VALUE"}`,
		`query_params: {k: "aVALUE"}`, `headers_regex: {User-Agent: "^VALUE"}`, `query_params_regex: {k: "^VALUE"}`} {
		for value, want := range map[string]bool{"${E}": true, "${E:-}": false, "${E:-a}": false} {
			c := mustParse(t, `services: {app: {hosts: [app.test], members: ["10.0.0.1:80"], rules: [{`+strings.Replace(condition, "VALUE", value, 1)+`, basic_auth: off}]}}`, empty)
			if got := fmt.Sprint(c.Warnings); strings.Contains(got, `variable "E" is empty`) != want {
				t.Errorf("%s with %s: warnings %s", condition, value, got)
			}
		}
	}
}

func TestHabitsOfOtherFiles(t *testing.T) {
	wantMessage(t, "services: {app: {hosts: [a.test], members: ['10.0.0.1:80'], allow_from: 10.0.0.0 255.255.255.0}}", `"255.255.255.0" is a netmask`)
	wantMessage(t, "services: {app: {hosts: [a.test], members: ['10.0.0.1:80'], allow_from: $OFFICE}}", "a variable is written ${NAME}")
	wantMessage(t, "services: {app: {hosts: [a.test], members: ['10.0.0.1:$PORT']}}", "a variable is written ${NAME}")
}
