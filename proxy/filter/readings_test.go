package filter

import (
	"bytes"
	"net/http"
	"slices"
	"strings"
	"testing"

	"jetway/proxy/http1"
	"jetway/tenant"
)

// FuzzTokenReadings: the lenient readings are parts of the header, and include the strict one.
func FuzzTokenReadings(f *testing.F) {
	for _, seed := range []string{`a=1; my_token="x.y"`, "my.token[a]=e30.eyJhIjoxfQ.x", "a=1,my token=%2e", "Token e30.eyJhIjoxfQ.x,b"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, header []byte) {
		var found []string
		add := func(value []byte) {
			if found = append(found, string(value)); !bytes.Contains(header, value) {
				t.Fatalf("%q is not in %q", value, header)
			}
		}
		var r http1.Request
		r.Fields = []http1.Field{{Name: []byte("Cookie"), Value: header}}
		cookieReadings(&r, "my_token", add)
		cookies, _ := http.ParseCookie(string(header))
		for _, c := range cookies {
			value := strings.TrimSpace(c.Value) // blanks make no other token
			if c.Name == "my_token" && value != "" && !slices.ContainsFunc(found, func(v string) bool { return strings.TrimSpace(v) == value }) {
				t.Fatalf("%q: found %q, a member finds %q", header, found, c.Value)
			}
		}
		tokensAfterOtherScheme(header, add)
	})
}

// FuzzSpellings: rules can match only normalised paths.
func FuzzSpellings(f *testing.F) {
	for _, seed := range []string{"a/", "a;v=1/b/", "%2e;/a%2F;b", "a/;/b"} {
		f.Add(seed)
	}
	index := &ruleIndex{all: []*rule{{number: 1}}}
	f.Fuzz(func(t *testing.T, rest string) {
		sent := []byte("/" + rest)
		for _, s := range index.spellings(sent, tenant.AppendNormalPath(nil, sent)) {
			if len(s.path) > 0 && (s.path[0] != '/' || bytes.Contains(s.path, []byte("//"))) {
				t.Fatalf("%q has the spelling %q", sent, s.path)
			}
		}
	})
}
