package config

import (
	"strings"
	"testing"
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
	for name, want := range map[string]string{"TEST_SET": "process", "TEST_QUOTED": "it's a=b", "TEST_ESCAPE": "", "TEST_COMMENT": ""} {
		if got, ok := variablesOf(file)(name); got != want || ok != (want != "") {
			t.Errorf("%s is %q, %v; want %q", name, got, ok, want)
		}
	}
}

func TestPrintMasksSecretsInURLs(t *testing.T) {
	c := mustParse(t, `tenants: {directory: {http: {url: "https://d.test/?name={tenant}&api_key=HIDDEN&v=2", keys_url: "https://d.test/?key={sha256}&token=HIDDEN"}}}
services: {a: {hosts: [a.test], members: ["10.0.0.1:80"], forward_auth: {url: "https://l.test/?token=HIDDEN"}, autoscale: {driver: {webhook: {url: "https://u:HIDDEN@s.test/?code=HIDDEN"}}}}}`, nil)
	if text := string(c.EffectiveYAML()); strings.Contains(text, "HIDDEN") || !strings.Contains(text, "?name={tenant}&api_key=******&v=2") || !strings.Contains(text, "?key={sha256}") {
		t.Error(text)
	}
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
		`tenants: {directory: {sql: "url=postgres://ann:hunter2@db/app"}}`} {
		if _, err := Parse("f.conf", []byte(text), nil); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", text, err)
		}
	}
}
