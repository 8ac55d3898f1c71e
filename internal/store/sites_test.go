package store

import (
	"fmt"
	"strings"
	"testing"
)

// TestCheckSites: a site gets what is stored under its name, and none begins empty beside a name that may be its former one.
func TestCheckSites(t *testing.T) {
	// sites has this one first. It and list have NAME or NAME=STORED_AS, and "-" for no name.
	f := func(sites, had, list, want string) {
		t.Helper()
		c := Sites{StoredAs: map[string]string{}}
		for i, site := range strings.Fields(sites) {
			name, storedAs, _ := strings.Cut(site, "=")
			if c.StoredAs[name] = storedAs; i == 0 {
				c.Own = name
			}
		}
		var all []Balancer
		for i, entry := range strings.Fields(list) {
			name, storedAs, has := strings.Cut(entry, "=")
			if !has {
				storedAs = name
			}
			all = append(all, Balancer{Site: strings.Trim(name, "-"), StoredAs: storedAs, Since: int64(i)})
		}
		if err := c.check(had, all); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("sites %q, folder %q, list %q: %v, want %q", sites, had, list, err, want)
		}
	}
	f("", "", "", "")
	f("", "", "-=unnamed", "")
	f("eu us", "", "us", "")
	f("eu", "", "-=", "") // it had no database then
	// The first site gets a name, and a second one begins.
	f("eu us", "", "-=unnamed", `set sites.eu.stored_as to "unnamed"`)
	f("us eu", "", "-=unnamed", `if this site is new, to "us"`)
	f("eu=unnamed us", "", "-=unnamed", "")
	f("us eu=unnamed", "", "-=unnamed", "")
	f("", "", "eu", "give this load balancer its site, with stored_as: eu")
	// A rename, also with a mistake, and back.
	f("de", "eu", "eu", `set sites.de.stored_as to "eu"`)
	f("us eu", "eu", "eu us", `set sites.us.stored_as to "eu"`)
	f("de=de", "eu", "eu", "empty the state folder")
	f("de=eu", "eu", "eu", "")
	f("de=ue", "", "eu", `to "eu"`)
	f("de", "", "eu de=eu", `to "eu"`)
	f("eu", "", "eu de=eu", "")
	// The former name is used again.
	f("eu de", "", "eu de=eu", `set sites.de.stored_as to "eu", and that of this site to a new name`)
	f("eu=eu2 de=eu", "", "eu de=eu", "")
	// A site is retired.
	f("eu", "", "eu us", "")
	f("ap eu", "", "eu us", `under the name "us", which no site has now`)
	f("ap=ap eu", "", "eu us", "")
	f("us=us2 eu", "", "eu us", "")
}
