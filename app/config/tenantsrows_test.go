package config

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"jetway/tenant"
)

// TestRowsThatAnEditorLeaves: commands refuse these, or do not write them.
func TestRowsThatAnEditorLeaves(t *testing.T) {
	f := func(rows, want string) {
		t.Helper()
		c, err := loadWith(t, `tenants: {identify: [{host: "{tenant}.a.test"}, {path: "/t/{tenant}/"}], directory: {file: tenants.csv}}
services: {app: {hosts: ["*.a.test", a.test], members: ["10.0.0.1:80"]}, www: {hosts: [www.a.test, "*.a.test/static"], identify: [], members: ["10.0.0.2:80"]}}`)
		if err == nil {
			os.WriteFile(c.tenantsFile, []byte("name,id,hosts\n"+rows+"\n"), 0o600)
			_, err = c.ReadTenantList(new(tenant.PlanNumbers))
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Warnings); !strings.Contains(got, want) || want == "" && len(c.Warnings) > 0 {
			t.Errorf("%q: %s", rows, got)
		}
	}
	f("Acme,1,b.test=acme.a.test c.test=a.test/t/acme d.test=a.test e.test=www.a.test f.test=bolt.a.test/static", "")
	f("acme,1,\napex,2,b.test=bolt.a.test", `:3: the target of host "b.test" names the tenant "bolt"`)
	f("apex,1,b.test=a.test/t/acme", `names the tenant "acme"`)
	f("apex,1,b.test=acme.a.test/t/apex", `names the tenant "acme"`)
	f("#removed acme,1,\nacme,1,\nbolt,2,", "")
	f("#removed acme,1,\nbolt,1,", `:3: tenant "bolt" has the ID of the removed tenant "acme"`)
}
