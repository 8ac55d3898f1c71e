package config

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/test/harness"
)

// TestManyRanges: 100,000 ranges are checked, in the long form in a moment,
// overlaps are found and gaps shown.
func TestManyRanges(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	each := 5_000
	if harness.Large() {
		each = 50_000
	}
	var even, odd []string
	for i := range each {
		even = append(even, fmt.Sprintf("%d-%d", i*10+1, i*10+4))
		odd = append(odd, fmt.Sprintf("%d-%d", i*10+6, i*10+9))
	}
	conf := func(a, b []string) []byte {
		return fmt.Appendf(nil, smallestWithout+`services: {app: {hosts: [localhost], domains: {a: {tenant_range: "%s"}, b: {tenant_range: "%s"}}}}`,
			strings.Join(a, ","), strings.Join(b, ","))
	}
	start := time.Now()
	c, err := Parse("f", conf(even, odd), nil)
	if err != nil {
		t.Fatalf("%.2000v", err)
	}
	list, err := tenant.NewList([]tenant.Entry{{Name: "t7", ID: 7}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	routing, err := c.RoutingConfig(list, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := balancer.NewRouter(routing, balancer.Options{}); err != nil {
		t.Fatal(err)
	}
	var routes strings.Builder
	if err := c.PrintRoutes(&routes); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(routes.String(), "  5                     -> nowhere") {
		t.Errorf("a gap is not shown: %.300s", routes.String())
	}
	took := time.Since(start)
	t.Logf("%d ranges checked, routed and printed in %v", 2*each, took)
	if harness.Long() && took > 30*time.Second { // what grows with the square takes minutes
		t.Errorf("it took %v", took)
	}
	odd[each-1] = fmt.Sprintf("%d-%d", (each-1)*10+4, (each-1)*10+9)
	if _, err := Parse("f", conf(even, odd), nil); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("both include %d", (each-1)*10+4)) {
		t.Errorf("an overlap of one id gives %.2000v", err)
	} else if len(err.Error()) > 4000 {
		t.Errorf("a problem of %d bytes", len(err.Error()))
	}
	even[7] = "x"
	if _, err := Parse("f", conf(even, odd), nil); err == nil || len(err.Error()) > 4000 {
		t.Errorf("a bad range gives a problem of %d bytes", len(fmt.Sprint(err)))
	}
}

// smallestWithout is a file up to its services.
const smallestWithout = `loadbalancer: {listeners: [{address: ":8280"}]}
`

// TestSubDomainRanges: one host can lead to several sub-domains, also of one domain, if
// their tenant ranges differ.
func TestSubDomainRanges(t *testing.T) {
	const text = smallestWithout + `services:
  app:
    hosts: [h.example.com]
    domains:
      a: {tenant_range: "1-9", sub_domains: {mgt: {tenant_range: "*"}, worker: {}}}
      b: {tenant_range: "10", sub_domains: {blue: {}}}
`
	c := mustParse(t, text, nil)
	var routes strings.Builder
	if err := c.PrintRoutes(&routes); err != nil {
		t.Fatal(err)
	}
	equal(t, "routes", routes.String(), `h.example.com (app/mgt,worker,blue)
  1-9                   -> a/worker
  10                    -> b/blue (private jet)
  11 and above          -> a/mgt
  no or unknown tenant  -> a/mgt
`)
	equal(t, "what was printed and read", values(mustParse(t, string(c.EffectiveYAML()), nil)), values(c))
	_, err := Parse("f", []byte(strings.Replace(text, `tenant_range: "*"`, `tenant_range: "9-10"`, 1)), nil)
	for _, part := range []string{"both include 9;", "both include 10;"} {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("an overlap gives %v, want %q", err, part)
		}
	}
}
