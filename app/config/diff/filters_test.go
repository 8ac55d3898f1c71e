package diff

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/app/config"
	"jetway/balancer"
	"jetway/tenant"
)

func TestChangedFilters(t *testing.T) {
	side := func(keys string) *Side {
		t.Helper()
		c, err := config.Parse("f", []byte(`{loadbalancer: {listeners: [{address: ":80"}]}, services: {www: {hosts: [a.test], `+keys+`}}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		list, _ := tenant.NewList(nil, nil)
		s, err := NewSide(c, list)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	got := Compare(side("respond: 404, rules: [{path: /a, respond: 200}, {path: /b, respond: 200}]"), side("redirect_to: /a, rules: [{path: /b, respond: 200}, {path: /a, respond: 204}]"))
	const want = "service www: redirect_to is new; service www: respond is removed; service www: the rule for path /a changes"
	if text := strings.Join(got.Remarks, "; "); text != want || len(got.Moves) > 0 {
		t.Errorf("%s, %v", text, got.Moves)
	}
}

// sideOfFiles loads a service with these keys from a new directory, with a file page.html.
func sideOfFiles(t *testing.T, keys, page string) *Side {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"page.html": page, "f": `{loadbalancer: {listeners: [{address: ":80"}]}, services: {www: {hosts: [a.test], ` + keys + `}}}`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := config.Load(filepath.Join(dir, "f"))
	if err != nil {
		t.Fatal(err)
	}
	list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1}}, nil)
	s, err := NewSide(c, list)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestFilesCountByContent: a copy of the configuration in another directory changes nothing.
func TestFilesCountByContent(t *testing.T) {
	for _, keys := range []string{"pages: page.html", "pages: {for: {404: page.html}}", "rules: [{path: /a, respond: {file: page.html}}]"} {
		keys += ", domains: {d: {}}"
		for page, want := range map[string]string{"old": "", "new": "file page.html changes"} {
			if got := strings.Join(Compare(sideOfFiles(t, keys, "old"), sideOfFiles(t, keys, page)).Remarks, "; "); got != want {
				t.Errorf("%s: %q, want %q", keys, got, want)
			}
		}
	}
}

// TestReleasesCount: nobody moves if the file only says what a release has done.
func TestReleasesCount(t *testing.T) {
	compare := func(r balancer.Release, domains string) *Changes {
		before, after := sideOfFiles(t, "domains: {v1: {}, v2: {tenant_range: none}}", ""), sideOfFiles(t, "domains: "+domains, "")
		r.Service, r.Name, r.From, r.To = "www", "r", "v1", "v2"
		before.UseReleases([]balancer.Release{r})
		after.UseReleases([]balancer.Release{r})
		return Compare(before, after)
	}
	const swapped = "{v1: {tenant_range: none}, v2: {}}"
	if got := compare(balancer.Release{State: balancer.Finished, Replaced: map[string]string{"v1": "v2"}}, swapped); len(got.Moves) > 0 {
		t.Errorf("after a release: %v", got.Moves)
	}
	if got := compare(balancer.Release{State: balancer.Aborted}, swapped); len(got.Moves) == 0 {
		t.Error("without a release, nobody moves")
	}
	if got := compare(balancer.Release{State: balancer.Running}, "{v1: {}}"); !strings.Contains(strings.Join(got.Remarks, "; "), "takes its domain v2") {
		t.Errorf("during a release: %v", got.Remarks)
	}
}
