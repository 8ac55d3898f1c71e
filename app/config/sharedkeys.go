package config

import (
	"net"
	"slices"
	"strconv"
	"strings"
)

// keyHeadersOfOthers returns for each service the headers in which its members get checked API keys from another one.
// A member cannot tell which service a request has passed, so it would take any key there for a checked one.
func (c *Config) keyHeadersOfOthers() map[string][]string {
	servers := map[string][]string{} // by domain; two domains can list the same ones
	for _, m := range c.StaticMembers {
		for _, port := range []uint16{m.HTTP, m.HTTPS} {
			if port != 0 || m.HTTP == m.HTTPS { // a socket has no port
				address := net.JoinHostPort(strings.ToLower(m.Host), strconv.Itoa(int(port)))
				servers[m.Domain] = append(servers[m.Domain], address)
			}
		}
	}
	type check struct{ service, header string }
	checks, reached := map[string][]check{}, map[string][]string{}
	for i := range c.Clusters {
		cl := &c.Clusters[i]
		if !cl.HasDomain() {
			continue
		}
		places := append(slices.Clip(servers[cl.Key.Domain]), cl.Key.Domain)
		reached[cl.Service] = append(reached[cl.Service], places...)
		for _, r := range c.Tenants.RulesOf(cl.Service) {
			for i := 0; r.APIKey != nil && i < len(places); i++ {
				checks[places[i]] = append(checks[places[i]], check{cl.Service, strings.ToLower(r.APIKey.Header)})
			}
		}
	}
	headers := map[string][]string{}
	for service, places := range reached {
		for _, place := range places {
			for _, other := range checks[place] {
				if other.service != service && !slices.Contains(headers[service], other.header) {
					headers[service] = append(headers[service], other.header)
				}
			}
		}
	}
	return headers
}
