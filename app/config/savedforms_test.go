package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/discovery/announce"
	"jetway/discovery/gossip"
)

// TestFilesAreReadAsChecked: what the check of a file accepts, the running program reads completely.
func TestFilesAreReadAsChecked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	write := func(content string) {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(gossip.NewSharedKey() + "\n" + strings.Repeat("# about the next key\n", 500) + gossip.NewSharedKey())
	if keys, _, err := gossip.ReadKeys(path); len(keys) != 2 || fileChecks()["gossip keys"](path) != nil {
		t.Errorf("%d gossip keys: %v", len(keys), err)
	}

	private, public, _ := announce.NewDomainKey("lab")
	indented := func(s string) string { return "  " + strings.ReplaceAll(s, "\n", "\r\n  ") }
	write(indented(private))
	if _, _, err := announce.ReadDomainKey(path); err != nil {
		t.Error(err)
	}
	if keys, err := announce.ParseDomainPublicKeys([]byte(indented(public) + public + "# old\n")); len(keys) != 2 {
		t.Errorf("%d public keys: %v", len(keys), err)
	}
	write(public[:70] + "\n" + public)
	if err := fileChecks()["domain keys"](path); !strings.Contains(fmt.Sprint(err), "in line 1 has no end") {
		t.Errorf("a cut key: %v", err)
	}

	write("\r\n")
	if err := fileChecks()["webhook secret"](path); !strings.Contains(fmt.Sprint(err), "not signed") {
		t.Errorf("an empty secret: %v", err)
	}

	const image = "\x89PNG\r\n\x1a\n\x00\x00\x00\rIHDR\x1a"
	write(image)
	if data, err := readFilterFile(path); string(data) != image {
		t.Errorf("an image becomes %q: %v", data, err)
	}
}

func TestUnusableUserIsAWarning(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{"users": "ann:{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI=\nbob:rl0uE5W/9Y0xE\n",
		"f": "loadbalancer: {listeners: [{address: ':80'}]}\nmembership: {static: [{domain: d, host: 10.0.0.1, http: 80}]}\nservices: {a: {hosts: [a.test], basic_auth: users, domains: {d: {}}}}"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := Load(filepath.Join(dir, "f"))
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(c.Warnings); !strings.Contains(got, `"users" has no usable hash in line 2, so "bob" cannot log in`) {
		t.Errorf("the warnings are %s", got)
	}
}

func TestEscapesOfJSON(t *testing.T) {
	root, problems, _ := parseTreeOfAnySize("f", []byte(`["\ud83d\uDE00 \u00e9", "\\ud83d\\ude00", "\\\ud83d\ude00", "\/a\\/"]`), "")
	if problems != nil {
		t.Fatal(problems)
	}
	for i, want := range []string{"😀 é", `\ud83d\ude00`, `\😀`, `/a\/`} {
		if got := root.Content[i].Value; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
