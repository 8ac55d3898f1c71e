package cli

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestExplainMembers checks the part of "jetway explain" that compares members.
func TestExplainMembers(t *testing.T) {
	f := func(ports, balance, order, reason string) {
		t.Helper()
		file := writeConf(t, strings.NewReplacer("http: 9763", ports, "services:", "services:\n  defaults: {member_scheme: http, balance: "+balance+"}").Replace(goodConf))
		var out, errs bytes.Buffer
		code := execute([]string{"explain", "GET", "http://a.example.com/", "--offline", "-c", file}, &out, &errs)
		if code != 0 || !strings.Contains(out.String(), "\nmembers by "+order+"\n") || !strings.Contains(out.String(), reason) {
			t.Errorf("%s, %s: want %q and %q:\n%s%s", ports, balance, order, reason, &out, &errs)
		}
	}
	f("http: 9763", "least_requests", "least_requests; lowest score wins", "")
	f("http: 9763", "{hash: path}", "hash; lowest score wins", "")
	f("http: 9763", "round_robin", "round_robin", "")
	f("https: 9443", "least_requests", "least_requests", "it has no http port; needs http, or member_scheme: auto")
}

func TestExplainHidesVariablesOfLogin(t *testing.T) {
	login := httptest.NewServer(http.NotFoundHandler())
	defer login.Close()
	t.Setenv("LOGIN_KEY", "s3cret-key")
	file := writeConf(t, strings.Replace(goodConf, "services:", "services:\n  defaults: {forward_auth: {url: \""+login.URL+"/${LOGIN_KEY}\"}}", 1))
	var out bytes.Buffer
	execute([]string{"explain", "GET", "http://a.example.com/", "--offline", "-c", file}, &out, &out)
	if got := out.String(); strings.Contains(got, "s3cret") || !strings.Contains(got, "/${LOGIN_KEY}") {
		t.Error(got)
	}
}

func TestExplainHidesHeadersOfLogin(t *testing.T) {
	login := httptest.NewServer(http.NotFoundHandler())
	defer login.Close()
	file := writeConf(t, strings.Replace(goodConf, "services:", "services:\n  defaults: {forward_auth: {url: \""+login.URL+"\", cache: 30s, cache_headers: [X-Login]}}", 1))
	var out bytes.Buffer
	execute([]string{"explain", "GET", "http://a.example.com/", "-H", "X-Login: s3cret", "--offline", "-o", "json", "-c", file}, &out, &out)
	if got := out.String(); strings.Contains(got, "s3cret") || !strings.Contains(got, "X-Login") {
		t.Error(got)
	}
}

func TestExplainLimitOfBody(t *testing.T) {
	file := writeConf(t, strings.Replace(goodConf, "services:", "services:\n  defaults: {limits: {body: 10B}}", 1)+
		"tenants: {identify: [{query: t}], directory: {file: tenants.csv}}\n")
	if err := os.WriteFile(filepath.Join(filepath.Dir(file), "tenants.csv"), []byte("acme,1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for length, want := range map[string]string{"10": ": admitted\n", "11": ": admitted, except for its body\n"} {
		var out bytes.Buffer
		execute([]string{"explain", "POST", "http://a.example.com/?t=acme", "-H", "Content-Length: " + length, "--offline", "-c", file}, &out, &out)
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s bytes: %s", length, &out)
		}
	}
}

func TestExplainHidesVariablesInNewQuery(t *testing.T) {
	t.Setenv("MAP_KEY", "s3cret-key")
	t.Setenv("MAP_PATH", "/tiles/new")
	file := writeConf(t, strings.Replace(goodConf, "services:", "services:\n  defaults: {url_rewrite: {replace_full_path: \"${MAP_PATH}?key=${MAP_KEY}\"}}", 1))
	for _, format := range []string{"table", "json"} {
		var out bytes.Buffer
		execute([]string{"explain", "GET", "http://a.example.com/", "--offline", "-o", format, "-c", file}, &out, &out)
		if got := out.String(); strings.Contains(got, "s3cret") || !strings.Contains(got, "/tiles/new?key=${MAP_KEY}") {
			t.Error(got)
		}
	}
}
