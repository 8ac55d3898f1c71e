package credentials

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// run runs a command that must succeed.
func (s *site) run(t *testing.T, args ...string) string {
	t.Helper()
	out, ok := command(t, s.Jetway, "", args...)
	if !ok {
		t.Fatal(args, out)
	}
	return out
}

func (s *site) write(t *testing.T, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(s.Dir, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// startWithKeys starts a service whose tenants come from keys or hosts. more continues the section tenants.
func startWithKeys(t *testing.T, more, service string, opts ...harness.Option) *site {
	return start(t, "shared", more+`
  identify: [{api_key: {}}, {host: "{tenant}.app.test"}]
services:
  defaults: {credential: optional}
  api: {hosts: [api.test, "*.app.test"], domains: {shared: {}}, `+service+"}\n",
		append(opts, harness.WithFile("api-keys.csv", fmt.Sprintf("tenant,sha256\nacme,%s\nacme,%s\nbeta,%s\nbig,%s\n", hash("a1"), hash("a2"), hash("b1"), hash("g1"))))...)
}

const apiKey = "\nX-Api-Key: "

func TestKeysEndWithTheirTenant(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := startWithKeys(t, "", "")
	if out := s.run(t, "tenants", "remove", "ACME"); !strings.Contains(out, hash("a2")[:12]) {
		t.Error(out)
	}
	s.expect(t, "GET api.test/"+apiKey+"a2", 401)                 // at once, so no later change can hold this one back
	s.write(t, "tenants.csv", "name,id\nbig,3\noff,4\nother,5\n") // an editor removes beta
	s.run(t, "reload")
	s.write(t, "tenants.csv", "name,id\nbig,3\noff,4\nother,5\nbeta,7\n")
	if out, ok := command(t, s.Jetway, "", "reload"); ok || !strings.Contains(out, hash("b1")[:12]) {
		t.Error(out)
	}
	s.expect(t, "GET api.test/"+apiKey+"b1", 401)
	s.write(t, "tenants.csv", "name,id\nbig,3\noff,4\nother,5\nbeta,2\n") // it was a mistake
	s.run(t, "reload")
	s.expect(t, "GET api.test/"+apiKey+"b1", 200)
	s.write(t, "tenants.csv", "name,id\nbig,3\noff,4\nother,5\n")
	s.write(t, "more.csv", "name,id\nbeta,7\nbig,3\n")
	s.run(t, "tenants", "add", "acme", "--id", "6")
	s.run(t, "tenants", "import", filepath.Join(s.Dir, "more.csv"))
	s.run(t, "reload")
	for key, status := range map[string]int{"a1": 401, "a2": 401, "b1": 401, "g1": 200} {
		s.expect(t, "GET api.test/"+apiKey+key, status)
	}
}

// TestNoStateOfEarlierRequest: an ambiguous request does not get the state of a tenant whose request came before it.
func TestNoNewKeysFileInPlaceOfLostOne(t *testing.T) {
	harness.Thorough(t)
	s := startWithKeys(t, "", "")
	t.Setenv("STATE_DIRECTORY", filepath.Join(s.Dir, "state"))
	s.run(t, "reload") // then the number of keys is saved
	if err := os.Remove(filepath.Join(s.Dir, "api-keys.csv")); err != nil {
		t.Fatal(err)
	}
	if out, ok := command(t, s.Jetway, "", "tenants", "key", "add", "acme"); ok || !strings.Contains(out, "is gone") {
		t.Error(out)
	}
	s.expect(t, "GET api.test/"+apiKey+"b1", 200)
}

func TestNoStateOfEarlierRequest(t *testing.T) {
	t.Parallel()
	s := startWithKeys(t, "  directory: {file: tenants.csv, state_column: state}", "",
		harness.WithFile("tenants.csv", "name,state\nacme,\nbeta,\nbig,suspended\n"))
	for range 20 {
		s.expect(t, "GET big.app.test/", 403)
		s.expect(t, "GET acme.app.test/"+apiKey+"b1", 400, "ambiguous_tenant")
	}
}

// TestRemovalIsNoAccident: max_shrink does not count what commands remove, and an edit fails if Jetway refuses the file.
func TestRemovalIsNoAccident(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const file = "name,id,hosts\nacme,1,a.test=api.test\nbolt,2,b.test=api.test\n"
	s := start(t, "shared", `
  directory: {file: few.csv, keys_file: few-keys.csv, max_shrink: 0%}
  identify: [{api_key: {}}]
services:
  api: {hosts: [api.test], domains: {shared: {}}}
`, harness.WithFile("few.csv", file), harness.WithFile("few-keys.csv", "tenant,sha256\nacme,"+hash("key-of-acme")+"\n"))
	s.run(t, "tenants", "set", "bolt", "--hosts", "")
	s.await(t, "GET b.test/", 404)
	s.run(t, "tenants", "remove", "acme")
	s.await(t, "GET api.test/\nX-Api-Key: key-of-acme", 401)
	s.write(t, "few.csv", "name,id,hosts\n")
	if out, ok := command(t, s.Jetway, "", "tenants", "add", "core", "--id", "9"); ok || !strings.Contains(out, "lost 1 of 1 tenants") {
		t.Errorf("an edit of a file that Jetway refuses: %v, %s", ok, out)
	}
}

// TestRemovedNameIsTakenAtOnce: the hosts of a removed tenant are no loss if one reload also brings a new tenant with its name.
func TestRemovedNameIsTakenAtOnce(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := start(t, "shared", `
  directory: {file: few.csv}
services:
  api: {hosts: [api.test], domains: {shared: {}}}
`, harness.WithFile("few.csv", "name,id,hosts\nacme,1,a.test=api.test\nbolt,2,\n"))
	s.await(t, "GET a.test/", 200)
	s.write(t, "few.csv", "name,id,hosts\n#removed acme,1,a.test=api.test\nbolt,2,\nacme,99,\n")
	s.await(t, "GET a.test/", 404)
}

// TestRevokeBesideMistake: the order ends a key, so the command succeeds although Jetway cannot load its files.
func TestRevokeBesideMistake(t *testing.T) {
	t.Parallel()
	s := start(t, "shared", `
  directory: {file: few.csv, keys_file: few-keys.csv}
  identify: [{api_key: {}}]
services:
  api: {hosts: [api.test], domains: {shared: {}}}
`, harness.WithFile("few.csv", "name,id\nacme,1\n"), harness.WithFile("few-keys.csv", "tenant,sha256\nacme,"+hash("key-of-acme")+"\n"))
	s.write(t, "few.csv", "name,id\nacme,1\nbolt,x\n")
	s.run(t, "tenants", "key", "revoke", hash("key-of-acme"))
	s.await(t, "GET api.test/\nX-Api-Key: key-of-acme", 401)
}
