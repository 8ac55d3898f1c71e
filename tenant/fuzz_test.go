package tenant

import (
	"crypto/sha256"
	"slices"
	"strings"
	"testing"
)

// FuzzKeysFile: an edit of a table keeps its other rows, or is refused.
func FuzzKeysFile(f *testing.F) {
	hash := KeyHash(sha256.Sum256([]byte("old"))).String()
	f.Add(EmptyKeysFile + "acme," + hash + ",\"a, b\",2026-01-01\n")
	f.Add("Keys\r\n\r\nSHA256;Tenant\r\n# old\r\n" + hash + ";acme")
	added := Key{Tenant: "bolt", Hash: sha256.Sum256([]byte("new")), Name: `a "b"; c, d`}
	f.Fuzz(func(t *testing.T, content string) {
		if _, err := ReadKeys(content); err != nil {
			return
		}
		file, err := ParseKeysFile(content)
		if err != nil || file.Add(added) != nil {
			return
		}
		if content, err = file.Text(); err != nil {
			return
		}
		if again, err := ParseKeysFile(content); err != nil || !slices.Equal(again.Keys, file.Keys) {
			t.Errorf("%q has %v, %v; want %v", content, again.Keys, err, file.Keys)
		}
	})
}

// FuzzTexts: what Jetway writes for a value of a tenant, it reads as the same value.
func FuzzTexts(f *testing.F) {
	for _, text := range []string{"1-6, 42", "*", "tenant_rate=2.5 daily_quota.requests=1000 allow_from=10.0.0.0/8,::1", `{"tenant_rate": 5}`,
		"Shop.acme.test=app.test/t/acme/", "a.test..=b", "00000000000000ff/7/2026-01-01T00:00:00Z/deleted", "7 acme\n9 bolt\n"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for name, rewrite := range map[string]func(string) (string, error){
			"ranges":   func(s string) (string, error) { r, err := ParseRanges(s); return r.String(), err },
			"settings": func(s string) (string, error) { return ChangeSettings("", s) },
			"name":     func(s string) (string, error) { l, err := ParseLostName(s); return l.String(), err },
			"used IDs": func(s string) (string, error) { return ParseUsedIDs(s).String(), nil },
			"hosts": func(s string) (string, error) {
				hosts, err := ParseOwnHosts("acme", s)
				var words []string
				for _, h := range hosts {
					words = append(words, h.Host+"="+h.Target+h.Path)
				}
				return strings.Join(words, " "), err
			},
		} {
			if first, err := rewrite(text); err == nil {
				if second, err := rewrite(first); err != nil || second != first {
					t.Errorf("%s: %q became %q, %v", name, first, second, err)
				}
			}
		}
	})
}
