package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/config/diff"
	"jetway/test/harness"
)

// confWithSecrets has each way in which the printed configuration hides a value.
const confWithSecrets = `loadbalancer:
  tracing: "https://c.test/v1/traces?k=HIDDEN"
  webhooks: [{url: "https://w.test/?code=HIDDEN", secret: "whsec_HIDDENHIDDENHIDDENHIDDENHIDDENHI"}]
membership:
  exec: [{command: [/bin/true], environment: {DB_PASS: HIDDEN, DB: "host=db password=HIDDEN", URL: "postgres://ann:HIDDEN@db/app"}}]
tenants:
  directory: {http: {url: "https://d.test/?name={tenant}&api_key=HIDDEN", token: "${TEST_UNSET:-HIDDEN}"}}
  identify: [{jwt: {issuer: "https://i.test", audience: a, claim: t, keys_url: "https://i.test/keys?api_key=HIDDEN"}}]
services:
  api: {hosts: [api.test], members: [10.0.0.1:80], credential: required, allow_from: ["${TEST_OFFICE}"], health: {type: http, path: "/?token=HIDDEN"}}
  staff: {hosts: [staff.test], members: [10.0.0.2:80], basic_auth: {users: ["ann:HASH", "${TEST_UNSET:-bob:HASH}", "eve:HASH"]}}
  shop: {hosts: [shop.test], members: [10.0.0.3:80], forward_auth: {url: "https://s.test/?token=${TEST_TOKEN}&sig=${TEST_UNSET:-HIDDEN}&key=HIDDEN${TEST_TOKEN}"}}
  wiki: {hosts: [wiki.test], members: [10.0.0.4:80], forward_auth: {domain: api, path: "/ask?token=HIDDEN", sign_in: "/in?rd={url}&key=HIDDEN"}}
  app:
    hosts: [app.test]
    members: [10.0.0.5:80]
    forward_auth: {url: "https://l.test/?token=HIDDEN&role=admin"}
    request_headers: {Authorization: "Bearer HIDDEN", Cookie: "a=HIDDEN; b=${TEST_TOKEN}"}
    rules:
      - {path: /a, headers: {X-Token: HIDDEN1}, forward_auth: off}
      - {path: /a, headers: {X-Token: HIDDEN2}, forward_auth: {url: "https://second.test/"}}
      - {path: /b, headers_regex: {X-Key: "^HIDDEN"}, forward_auth: off}
      - {path: /c, query_params: {token: "${TEST_TOKEN}HIDDEN"}, query_params_regex: {key: "HIDDEN${TEST_TOKEN}"}, forward_auth: off}
`

func TestLiveWithSecrets(t *testing.T) {
	harness.Thorough(t)
	t.Setenv("JETWAY_ADMIN_TOKEN", "none") // so that the command looks for no admin socket
	t.Setenv("TEST_OFFICE", "10.0.0.0/8")
	t.Setenv("TEST_TOKEN", "HIDDEN")
	write := func(text string) string {
		return writeConf(t, strings.ReplaceAll(text, "HASH", "$2y$05$HIDDEN"+strings.Repeat("u", 47)))
	}
	running, err := config.Load(write(confWithSecrets))
	if err != nil {
		t.Fatal(err)
	}
	printed := string(running.ShortYAML())
	if strings.Contains(printed, "HIDDEN") {
		t.Errorf("a secret is in %s", printed)
	}
	f := func(printed, old, next, wantLoss string) {
		t.Helper()
		d := compareWithLive(t, printed, write(strings.Replace(confWithSecrets, old, next, 1)))
		others := slices.DeleteFunc(slices.Clone(d.Remarks), func(s string) bool { return strings.Contains(s, "secrets and variables are not compared") })
		if len(d.Remarks) != len(others)+1 || wantLoss == "" && len(others)+len(d.Losses) > 0 || !strings.Contains(strings.Join(d.Losses, "\n"), wantLoss) {
			t.Errorf("losses %q, remarks %q", d.Losses, d.Remarks)
		}
	}
	f(printed, "", "", "")
	f(strings.ReplaceAll(printed, "token=******", "token=HIDDEN"), "", "", "") // 0.3.0 masks less
	f(printed, "token=HIDDEN&role", "token=other&role", "")
	f(printed, "role=admin", "role=guest", "forward_auth has changed")
	f(printed, `forward_auth: {url: "https://l.test/?token=HIDDEN&role=admin"}`, "", "forward_auth no longer")
	f(printed, `allow_from: ["${TEST_OFFICE}"], `, "", "allow_from no longer")
	f(printed, `"ann:HASH"`, `"ann:HASH", "joe:HASH"`, "basic_auth has changed")
	f(printed, `"ann:HASH"`, `"ann:HASH", "${TEST_UNSET_TOO:-joe:HASH}"`, "basic_auth has changed")
	f(printed, "    rules:\n", "    rules:\n      - {path: /open, forward_auth: off}\n", "path /open now lets clients in")
	f(printed, "second.test", "third.test", "the forward_auth of the rule for path /a")
	f(printed, `headers_regex: {X-Key: "^HIDDEN"}, `, "", "path /b now lets clients in")
}

// compareWithLive compares a file with a running Jetway that has printed this text.
func compareWithLive(t *testing.T, printed, file string) (d diff.Changes) {
	t.Helper()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/known") {
			io.WriteString(w, "name,id\n")
			return
		}
		json.NewEncoder(w).Encode(admin.ConfigView{YAML: printed})
	}))
	defer api.Close()
	var out, errs strings.Builder
	execute([]string{"check", "-c", file, "--against", "live", "--admin", api.URL, "-o", "json"}, &out, &errs)
	if err := json.Unmarshal([]byte(out.String()), &d); err != nil || d.Losses == nil {
		t.Fatalf("%v: %s%s", err, &out, &errs)
	}
	return d
}
