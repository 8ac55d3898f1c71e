package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// loadWithPages loads a file with these keys on a service and a domain, from a folder with some pages.
func loadWithPages(t *testing.T, service, domain string) (*Config, error) {
	dir := t.TempDir()
	for name, text := range map[string]string{"f": string(withFilters(service, domain)), "a.html": "a", "b.html": "{status}", "typo.html": "\n{tennant}", "latin.html": "\xe4",
		"503.http": "HTTP/1.0 503 Service Unavailable\r\nConnection: close\r\n\r\n<html>"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return alsoLive(Load(filepath.Join(dir, "f")))
}

func TestPagesAreInherited(t *testing.T) {
	c, err := loadWithPages(t, "pages: {for: {503: a.html, 4xx: a.html, limited: a.html}, member_errors: 502-504}", `pages: {file: b.html, for: {503: b.html, 4xx: ""}}`)
	if err != nil {
		t.Fatal(err)
	}
	got := strings.ReplaceAll(fmt.Sprint(*c.filters[c.Clusters[0].Key].Pages), filepath.Dir(c.File), "")
	if want := "{/b.html [{limited /a.html} {503 /b.html}] [{502 504}] <nil>}"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	printed := c.EffectiveYAML()
	if again, err := Parse("f", printed, nil); err != nil || string(again.EffectiveYAML()) != string(printed) {
		t.Errorf("%v in\n%s", err, printed)
	}
}

func TestPageWithStatusLine(t *testing.T) {
	c, err := loadWithPages(t, "pages: {for: {503: 503.http}}", "")
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(c.Warnings); !strings.Contains(got, `"503.http" begins with a status line`) {
		t.Error(got)
	}
}

func TestMistakesInPagesCORSAndCompress(t *testing.T) {
	for keys, want := range map[string]string{
		"pages: typo.html":                               "has {tennant} in line 2, which is no placeholder",
		"pages: {for: {503: latin.html}}":                "UTF-8",
		"pages: {for: {503: c.html}}":                    "cannot be read",
		"pages: {for: {no_members: a.html}}":             `"no_members" is neither the status nor the reason of an error; expected "no_member"`,
		"pages: {for: {600: a.html}}":                    "expected a status from 400 to 599",
		"pages: {member_errors: 200-599}":                "statuses from 400 to 599",
		"cors: [app.example.com]":                        "a scheme and a host",
		"cors: [https://example.com/app]":                "without a path",
		"cors: ['https://*example.com']":                 "a scheme and a host",
		"cors: {allow_origins: ['https://bücher.test']}": "xn--",
		"cors: true":                "allow_origins",
		"compress: [deflate]":       "zstd, br or gzip",
		"compress: {types: [html]}": "a media type",
		"compress: {encodings: []}": "is empty",
		"cors: {allow_origins: ['*'], allow_credentials: true}": "every site",
	} {
		if _, err := loadWithPages(t, keys, ""); !strings.Contains(fmt.Sprint(err), "f:13:") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", keys, err, want)
		}
	}
}
