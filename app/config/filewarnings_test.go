package config

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestFilesThatCannotWork: such a configuration loads, and a warning has the cause.
func TestFilesThatCannotWork(t *testing.T) {
	f := func(members, service, directory, content, want string) {
		t.Helper()
		dir := t.TempDir()
		file := write(t, dir, "f", content)
		t.Setenv("AWS_CONFIG_FILE", dir+"/none")
		t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
		text := fmt.Sprintf("loadbalancer: {listeners: [{address: \":8280\"}]}\nmembership: {%s static: [{domain: d, host: 10.0.0.1, http: 80}]}\n"+
			"services: {app: {%s hosts: [app.test], domains: {d: {}}}}\n", members, service)
		if directory != "" {
			text += "tenants: {directory: {" + directory + "}}\n"
		}
		c, err := Load(write(t, dir, "lb.conf", text))
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Warnings); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	const url, hash = `url: "https://directory.test/{tenant}"`, ":{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM=\n"
	f("", "", "sql: {driver: sqlite, dsn_file: f}", "/missing/t.db\n", `"/missing/t.db": no such file`)
	f("", "", "http: {"+url+", token_file: f}", "abc\x1b[0m\n", `the token in "f" has a control character`)
	f("", "basic_auth: f,", "", "bob"+hash+"j\xf6rg"+hash, "not UTF-8 in line 2")
	f("dns_records: [{name: _web._tcp.a.test, domain: d, http: 80}],", "", "", "", "is a name for SRV records")
	f("aws: [{region: eu-central-1}],", "", "", "[default]\naws_access_key_id = k\n", "lb.conf:2:20: a file of AWS is wrong")
}

func TestMistypedTenants(t *testing.T) {
	t.Parallel()
	c, _, err := loadPlaces(t, "tenants: {directory: {file: t.csv}, plans: {gold: {tenants: [bolr, acme, carbon.super, stranger]}}}\n"+
		"services: {app: {hosts: [app.test], domains: {shared: {}, own: {tenants: [acmee]}}}}\n", "t.csv", "acme,1\nbolt,2\n")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, w := range c.Warnings {
		if list, is := strings.CutSuffix(w.Message, ", which is not in this file"); is {
			got = append(got, list+": "+w.Expected)
		}
	}
	equal(t, "warnings", got, []string{`domain own lists the tenant "acmee": "acme"`, `plan gold lists the tenant "bolr": "bolt"`,
		`plan gold lists the tenant "stranger": the same name in both`})
}

func TestExpiredCertificateWarns(t *testing.T) {
	t.Parallel()
	for days, warns := range map[int]bool{-1: true, 1: false} {
		dir := t.TempDir()
		writeCertificate(t, dir, "app.test", time.Now().AddDate(0, 0, days))
		c, err := Load(write(t, dir, "lb.conf", `loadbalancer: {listeners: [{address: ":443", tls: {certificates: [{cert_file: site.crt, key_file: site.key}]}}]}
services: {app: {hosts: [app.test], members: ["10.0.0.1:80"]}}`))
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Warnings); strings.Contains(got, "expired on") != warns {
			t.Errorf("with %d days left: %s", days, got)
		}
	}
}
