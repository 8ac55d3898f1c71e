package store

import (
	"slices"
	"testing"
)

// TestNamesOfSite: a site has what it had under its former names, and nothing of a site that has run beside it.
func TestNamesOfSite(t *testing.T) {
	ran := func(site string, since, until int64, former string) (b Balancer) {
		if b = (Balancer{Site: site, Since: since, EndedAt: until, FormerSites: former, HasDatabase: true}); until > 0 {
			b.End = Left
		}
		return b
	}
	for _, c := range []struct {
		scene  string
		others []string
		list   []Balancer
		former []string
	}{
		{"renamed with its folder", nil, []Balancer{ran("eu", 1, 0, ",de")}, []string{"de"}},
		{"renamed twice in rolling restarts", nil, []Balancer{ran("", 1, 6, ""), ran("de", 5, 9, ","), ran("eu", 8, 0, ",de")}, []string{"", "de"}},
		{"renamed beside another site", []string{"us"}, []Balancer{ran("us", 1, 0, ""), ran("de", 1, 6, ""), ran("eu", 5, 0, ",de")}, []string{"de"}},
		{"all replaced at once, twice", nil, []Balancer{ran("", 1, 2, ""), ran("de", 3, 4, ""), ran("eu", 5, 0, "")}, []string{"", "de"}},
		{"the same before it is listed", nil, []Balancer{ran("", 1, 2, "")}, []string{""}},
		{"a second site begins after the rename", []string{"us"}, []Balancer{ran("", 1, 2, ""), ran("eu", 3, 0, ""), ran("us", 4, 0, "")}, []string{""}},
		{"it is that second site", nil, []Balancer{ran("", 1, 2, ""), ran("us", 3, 0, ""), ran("eu", 4, 0, "")}, nil},
		{"an older site is retired", nil, []Balancer{ran("us", 1, 5, ""), ran("eu", 2, 0, "")}, nil},
		{"and then its own pods are replaced", nil, []Balancer{ran("us", 1, 5, ""), ran("eu", 2, 6, ""), ran("eu", 7, 0, "")}, nil},
		{"or it restarts", nil, []Balancer{ran("us", 1, 5, ""), {Site: "eu", Before: 2, Since: 7}}, nil},
		{"it begins after one of two was retired", nil, []Balancer{ran("ap", 1, 0, ""), ran("us", 2, 3, ""), ran("eu", 4, 0, "")}, nil},
		{"it begins after both were retired", nil, []Balancer{ran("ap", 1, 4, ""), ran("us", 2, 3, ""), ran("eu", 5, 0, "")}, nil},
		{"both sites began without a name", nil, []Balancer{ran("us", 1, 5, ","), ran("eu", 2, 0, ",")}, []string{""}},
		{"the first had no database", nil, []Balancer{{Since: 1, EndedAt: 2, End: Left}, ran("eu", 5, 0, "")}, nil},
		{"a rolling rename, and then all at once", nil, []Balancer{ran("", 1, 4, ""), ran("de", 3, 6, ","), ran("eu", 7, 0, "")}, []string{"", "de"}},
		{"the only other site was killed", nil, []Balancer{ran("us", 1, 0, ""), ran("eu", 5, 0, "")}, nil},
		{"the other site is only stopped", []string{"us"}, []Balancer{ran("us", 1, 2, ""), ran("eu", 5, 0, "")}, nil},
		{"its former name is another site now", []string{"us"}, []Balancer{ran("eu", 1, 0, ",us"), ran("us", 5, 0, "")}, nil},
	} {
		if got := namesOfSite("eu", c.others, c.list, 10); got[0] != "eu" || !slices.Equal(got[1:], c.former) {
			t.Errorf("%s: %q, want %q after the own name", c.scene, got, c.former)
		}
	}
}
