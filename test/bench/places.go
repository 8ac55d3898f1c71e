//go:build linux

package main

import "fmt"

// placePoints compares a million tenants that ranges place with the same ones placed by a column of the directory.
func placePoints() (all []point) {
	for _, by := range []string{"tenant_range", "the directory"} {
		p := tenantCounts(1_000_000)[0]
		named := newPoint("t", fmt.Sprintf("1,000,000 tenants placed by %s", by))
		named.Group, named.Anew, named.Tenants, named.Load = "places", true, p.Tenants, p.Load
		named.Feature = feature{Service: "rules: off", Placed: by != "tenant_range"}
		all = append(all, named)
	}
	return all
}
