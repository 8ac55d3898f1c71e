package config

import (
	"fmt"
	"strings"
	"testing"
)

// TestSites: the keys for several sites belong together.
func TestSites(t *testing.T) {
	f := func(keys, want string) {
		t.Helper()
		_, err := Parse("lb", []byte("loadbalancer:\n  listeners: [{address: \":80\"}]\n"+keys+"services: {s: {hosts: [a.test], domains: {d: {}}}}\n"), nil)
		if got := fmt.Sprint(err); want == "" && err != nil || !strings.Contains(got, want) {
			t.Errorf("%s%s\nwant %q", keys, got, want)
		}
	}
	const sites, link = "  sites: {eu: {balancers: [\"10.1.0.1:4700\"]}, us: {balancers: [\"10.2.0.1:4700\"]}}\n", "  site_link: {listen: \":4700\", key_file: site.key}\n"
	f(sites+link+"  site: eu\n", "")
	f(strings.Replace(sites, "us: {", "us: {stored_as: unnamed, ", 1)+link+"  site: eu\n", "")
	f(strings.Replace(sites, "us: {", "us: {stored_as: eu, ", 1)+link+"  site: eu\n", `the sites "eu" and "us" under the same name "eu"`)
	f(sites+link, "the one of this load balancer is not given")
	f(sites, "the one of this load balancer is not given")
	f(sites+"  site: eu\n", "no connection between them")
	f(sites+link+"  site: asia\n", `site "asia" is not in sites`)
	f(link+"  site: eu\n", "the list of all sites is missing")
	f(strings.Replace(sites, "10.2", "10.1", 1)+link+"  site: eu\n", `lb:3:64: load balancer "10.1.0.1:4700" is in the sites "eu" and "us"; expected each in one site`)
	f(sites+strings.Replace(link, "4700", "80", 1)+"  site: eu\n", "already used")
}

// TestSiteLinkAtVirtualAddress: the standby listens there, too, although it does not have the address.
func TestSiteLinkAtVirtualAddress(t *testing.T) {
	f := func(listen string, want bool) {
		t.Helper()
		c, err := Parse("lb", []byte("loadbalancer:\n  listeners: [{address: \":80\"}]\n  site: eu\n  sites: {eu: {balancers: [\"10.0.0.9:4700\"]}}\n"+
			"  site_link: {listen: \""+listen+"\", key_file: site.key}\nstandby: {listen: \"10.0.0.1:7947\", key_file: peer.key, virtual_address: 10.0.0.9/24, interface: eth0}\n"+
			"services: {s: {hosts: [a.test], domains: {d: {}}}}\n"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Proxy.SiteLink.FreeBind; got != want {
			t.Errorf("%s: %v, want %v", listen, got, want)
		}
	}
	f("10.0.0.9:4700", true)
	f("10.0.0.1:4700", false)
	f(":4700", false)
}
