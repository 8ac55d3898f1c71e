package config

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"

	"jetway/tenant"
	"jetway/test/harness"
)

func inUTF16(s string) string {
	var b []byte
	for _, u := range utf16.Encode([]rune("\ufeff" + s)) {
		b = append(b, byte(u), byte(u>>8))
	}
	return string(b)
}

// TestFormsOfTheFile: each form gives the configuration that the plain one gives.
func TestFormsOfTheFile(t *testing.T) {
	const start = "loadbalancer: {listeners: [{address: ':80'}]}\n"
	const plain = start + `services:
  a: {hosts: [a.test], limits: {tenant_rate: 5, body: 1MiB}, domains: {x: {}}}
  b: {hosts: [b.test], limits: {tenant_rate: 6, body: 1MiB}, domains: {y: {}}}
  c: {hosts: [c.test], limits: {tenant_rate: 5, body: 1MiB}, domains: {z: {}}}
`
	effective := func(content string) string {
		t.Helper()
		c, err := Parse("f", []byte(content), nil)
		if err != nil {
			t.Fatalf("%q: %v", content, err)
		}
		return string(c.EffectiveYAML())
	}
	want := effective(plain)
	for _, content := range []string{"\ufeff" + plain, inUTF16(strings.ReplaceAll(plain, "\n", "\r\n")), strings.ReplaceAll(plain, "\n", "\r"), start + `
x-shared: [&small {body: 1MiB, tenant_rate: 1}, &five {tenant_rate: 5}]
services:
  a: &a {hosts: [a.test], limits: &limits {<<: [*five, *small]}, domains: {x: &none {}}}
  b: {hosts: [b.test], limits: {tenant_rate: 6, <<: *limits}, domains: {y: *none}}
  c: {<<: *a, hosts: [c.test], domains: {z: *none}}
`} {
		if got := effective(content); got != want {
			t.Errorf("%q gives\n%s", content, got)
		}
	}
}

func TestTenantsFileWarnings(t *testing.T) {
	f := func(name, content string, want ...string) {
		t.Helper()
		dir := t.TempDir()
		path := write(t, dir, name, content)
		c, err := Load(write(t, dir, "lb.conf", smallest+"tenants: {plans: {gold: {}}, directory: {ignore_columns: [note], file: "+name+"}}"))
		if err != nil {
			t.Fatal(err)
		}
		c.Warnings = nil
		if _, err = c.ReadTenantList(nil); err != nil {
			c.Warnings = append(c.Warnings, Problem{Message: "error: " + err.Error()})
		}
		if len(c.Warnings) != len(want) {
			t.Fatalf("%q: %v, want %q", content, c.Warnings, want)
		}
		for i, w := range c.Warnings {
			if !strings.Contains(w.String(), strings.ReplaceAll(want[i], "FILE", path)) {
				t.Errorf("%q: %v, want %s", content, w, want[i])
			}
		}
	}
	f("t.txt", inUTF16("name\tid\tplan\tNote\r\na\t1\tGold\tx\r\n"))
	f("t.csv", "name,id,plan,enabled\na,1,gold\nb,2,golt\nc,3,golt\n", `FILE:1: the column "enabled" is ignored`, `FILE:3: no plan is called "golt", so its tenants get the limits of the service; expected "gold"`)
	f("t.yaml", "\ufeff- {name: a, id: 1, active: FALSE}\n- {name: b, id: 2, plan: iron}\n", `FILE:2: no plan is called "iron"`)
	f("t.csv", "name,id,hosts\na,1,x.test=y.test\nb,2,x.test=y.test\n", `FILE:3: the host "x.test" of tenant "b" is listed before`)
	f("t.csv", "", "FILE:1: the file is empty")
	f("t.csv", "# x\na,1\n\nb,1\n", `error: FILE:4: tenants "a" and "b" have the same id 1`)
	f("t.csv", "PK\x03\x04\x14\x00", fmt.Sprintf("error: tenants file %q is no text", "FILE"))
}

// TestSuperTenant: only a super tenant that the operator has named is free of limits and of refusal.
func TestSuperTenant(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	f := func(keys, name string, want tenant.Outcome, limited bool) {
		t.Helper()
		content := []byte(smallest + "tenants: {directory: {file: t.csv}, " + keys + "}")
		for range 2 { // the printed file means the same
			c, err := Parse("f", content, nil)
			if err != nil {
				t.Fatal(err)
			}
			list, _ := tenant.NewList(nil, nil)
			r, _ := tenant.NewResolver(c.Tenants.Config, list)
			var found tenant.Found
			r.Resolve(&found, r.Identifier(""), &tenant.Request{Path: []byte("/t/" + name + "/")})
			if found.Outcome != want || r.HasLimits(&found) != limited {
				t.Errorf("%s: %s is %v, limited %v", keys, name, found.Outcome, r.HasLimits(&found))
			}
			content = c.EffectiveYAML()
		}
	}
	f("", "carbon.super", tenant.Super, true)
	f("unknown: refuse", "carbon.super", tenant.Unknown, false)
	f("unknown: refuse", "-invalid", tenant.Unknown, false)
	f("unknown: refuse, super: carbon.super", "carbon.super", tenant.Super, false)
	f("super: root", "carbon.super", tenant.Unknown, false)
	for _, none := range []string{"none", "false", `""`} {
		for _, name := range []string{"carbon.super", "none", "false"} {
			f("super: "+none, name, tenant.Unknown, false)
		}
	}
}

func TestTrustedClients(t *testing.T) {
	for networks, want := range map[string]int{`0.0.0.0/0, "::/0"`: 2, `0.0.0.0/1, 128.0.0.0/1, "2000::/3"`: 3, `10.0.0.0/8, 104.16.0.0/13, "fc00::/7", "fe80::/10", "2a06:98c0::/29"`: 0} {
		c, err := Parse("f", []byte("loadbalancer: {listeners: [{address: ':80'}], trusted_proxies: ["+networks+"]}\nservices: {a: {hosts: [a.test], domains: {x: {}}}}"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Count(Problems(c.Warnings).Error(), "defeats allow_from"); got != want {
			t.Errorf("%s: %v", networks, c.Warnings)
		}
	}
}

// TestWhatYAMLDrops: such files stay valid, but do not mean what they seem to.
func TestYAMLOfTenants(t *testing.T) {
	f, err := new(Tenants).LoadFile(write(t, t.TempDir(), "t.yaml", `[{name: a, id: 1, active: ! true}]`), nil)
	if err != nil || !strings.Contains(fmt.Sprint(f.Warnings), `YAML drops this "!"`) {
		t.Fatalf("%+v, %v", f, err)
	}
	before, _ := tenant.NewList([]tenant.Entry{{Name: "a", ID: 1, Inactive: true}}, nil)
	if name := before.CutTenant(f.List); name != "" {
		t.Errorf("%s can be cut off, although its list has ended", name)
	}
}

func TestWhatYAMLDrops(t *testing.T) {
	for key, want := range map[string]string{
		`allow_from: ! 10.0.0.0/8`:                                   `:2:15: YAML drops this "!"`,
		`respond: {body: ä}, allow_from: ! [10.0.0.0/8]`:             `:2:35: YAML drops this "!"`,
		`<<: &b {allow_from: [0.0.0.0/0], allow_from: [10.0.0.0/8]}`: `:2:36: key "allow_from" is defined twice`,
		`respond: {body: "! a ! b"}, <<: {allow_from: [10.0.0.0/8]}`: ``,
	} {
		got := fmt.Sprint(mustParse(t, "services: {a: {hosts: [a.test], members: ['10.0.0.1:80'],\n  "+key+"}}", nil).Warnings)
		if !strings.Contains(got, want) || want == "" && got != "[]" {
			t.Errorf("%s: got %s, want %s", key, got, want)
		}
	}
}
