package config

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"jetway/balancer"
)

// MemberChecksums returns for each domain the checksums of the members that the file names, with spaces between them: one of all, and one of each
// up to a limit. They stay the same if the members get another domain. The text is empty if the file names none.
func (c *Config) MemberChecksums() map[string]string { return c.memberChecksums(false) }

// PortChecksums is like MemberChecksums, but each port counts as a member. So a server is also known after it has got another port.
func (c *Config) PortChecksums() map[string]string { return c.memberChecksums(true) }

func (c *Config) memberChecksums(byPort bool) map[string]string {
	const most = 32
	named := map[string][]string{}
	add := func(domain, name, http, https string, mapped []balancer.PortMapping) {
		if !byPort {
			named[domain] = append(named[domain], fmt.Sprintln(name, http, https, mapped))
			return
		}
		ports := slices.DeleteFunc([]string{http, https}, func(port string) bool { return port == "0" || port == "" })
		for _, p := range mapped {
			ports = append(ports, fmt.Sprint(p.MemberPort))
		}
		if len(ports) == 0 { // SRV records or the Service have them
			ports = []string{""}
		}
		for _, port := range ports {
			named[domain] = append(named[domain], fmt.Sprintln(name, port))
		}
	}
	for _, m := range c.StaticMembers {
		add(m.Domain, plainName(m.Host), fmt.Sprint(m.HTTP), fmt.Sprint(m.HTTPS), m.Ports)
	}
	for _, r := range c.Sources.DNSRecords {
		add(r.Member.Domain, plainName(r.Name), fmt.Sprint(r.Member.HTTP), fmt.Sprint(r.Member.HTTPS), r.Member.Ports)
	}
	if k := c.Sources.Kubernetes; k != nil {
		for _, s := range k.Services {
			add(s.Domain, s.Name, s.HTTP, s.HTTPS, s.Ports)
		}
	}
	sums := map[string]string{}
	for i := range c.Clusters {
		sums[c.Clusters[i].Key.Domain] = ""
	}
	for domain := range sums {
		var list []string
		for _, member := range named[domain] {
			list = append(list, checksum(member))
		}
		slices.Sort(list)
		if list = slices.Compact(list); len(list) > 0 {
			sums[domain] = checksum(strings.Join(list, "")) + " " + strings.Join(list[:min(len(list), most)], " ")
		}
	}
	return sums
}

// plainName returns the same for all spellings of a name in DNS.
func plainName(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

func checksum(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}
