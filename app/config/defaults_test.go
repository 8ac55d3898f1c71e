package config

import (
	"strings"
	"testing"

	"jetway/proxy/filter"
)

// TestWhatIsMissingRefuses checks the defaults that depend on the directory and on the rules of identify.
func TestWhatIsMissingRefuses(t *testing.T) {
	parse := func(tenants, service string) (*Config, error) {
		text := "tenants: {" + tenants + "}\n" +
			"services: {app: {hosts: [a.test], members: ['10.0.0.1:80'], " + service + "}}\n"
		return Parse("test.conf", []byte(text), nil)
	}
	f := func(tenants, service string, refusesUnknown bool, credential filter.Credential) {
		t.Helper()
		c, err := parse(tenants, service)
		if err != nil {
			t.Fatal(err)
		}
		equal(t, "unknown", c.Tenants.RefuseUnknown, refusesUnknown)
		equal(t, "credential", c.filters[c.Clusters[0].Key].Credential, credential)
	}
	refused := func(tenants, service, key string) {
		t.Helper()
		if _, err := parse(tenants, service); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s %s: got %v, want a problem with %s", tenants, service, err, key)
		}
	}
	const store = "directory: {store: true}"
	const keys, both = "identify: [{api_key: {}}]", "identify: [{api_key: {}}, {query: org}]"
	f(store, "", true, "")
	f(store+", unknown: default", "", false, "")
	f("directory: {file: tenants.csv}", "", false, "")
	f(store, keys, true, filter.CredentialRequired)
	f(store+", "+keys, "", true, filter.CredentialRequired)
	f(store+", "+keys, "identify: []", true, "")
	f(store, keys+", credential: off", true, filter.CredentialOptional)
	f(store, both+", credential: optional", true, filter.CredentialOptional)
	refused(store, both, "credential: required")
	refused(store+", "+both, "rules: [{path_prefix: /api, credential: required}]", "credential: required")
	refused(store+", default_plan: free", "", "tenants.plans")
	refused("default_plan: free, plans: {free: {}}", "", "default_plan")
}
