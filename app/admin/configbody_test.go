package admin

import (
	"io"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestConfigBody: each file has its own limit, and an escape counts as one byte.
func TestConfigBody(t *testing.T) {
	harness.Thorough(t)
	const limit = 8 << 20
	f := func(body string, fits bool) {
		t.Helper()
		if _, err := io.Copy(io.Discard, &configBody{ReadCloser: io.NopCloser(strings.NewReader(body))}); (err == nil) != fits {
			t.Errorf("%.40s: %v", body, err)
		}
	}
	full := strings.Repeat("a", limit-3) + `\"\u003c\\`
	f(`{"text": "`+full+`", "tenants": "`+full+`a"}`, true)
	f(`{"tenants": "", "text": "`+full+`a"}`, false)
	f(`{"text": "`+full+`", "other": "a"}`, false)
	f(`{"text": ""`+strings.Repeat(" ", 1<<17)+`}`, false)
}
