package config

import (
	"testing"

	"jetway/test/harness"
)

// TestPrintKeepsDefaultsOfRoutes: the routes have no other place in the file, and the services keep their own values.
func TestPrintKeepsDefaultsOfRoutes(t *testing.T) {
	harness.Thorough(t)
	for _, affinity := range []string{"", "affinity: {mode: cookie}"} {
		c := parseShort(t, `ingress: {}
tenants: {identify: [{api_key: {}}], directory: {store: true}}
services:
  defaults: {allow_from: [10.0.0.0/8], basic_auth: staff, credential: required, request_headers: {X-A: a}, pages: p.html, limits: {headers: true}, `+affinity+`}
  open: {hosts: [a.test], members: ["10.0.0.1:80"], allow_from: [], basic_auth: off, credential: off, request_headers: off, pages: off, limits: {headers: false}}
  closed: {hosts: [b.test], members: ["10.0.0.2:80"]}
  guest: {hosts: [c.test], domains: [closed]}
  fixed: {hosts: [d.test], respond: 200, basic_auth: off}
`)
		for _, printed := range [][]byte{c.EffectiveYAML(), c.ShortYAML()} {
			again, err := Parse("f", printed, nil)
			if err != nil {
				t.Fatal(err)
			}
			again.IngressBase.Filters.Off = nil
			equal(t, "the settings of routes", again.IngressBase.Cluster, c.IngressBase.Cluster)
			equal(t, "the filters of routes", again.IngressBase.Filters, c.IngressBase.Filters)
			equal(t, "the services", again.Clusters, c.Clusters)
		}
	}
}
