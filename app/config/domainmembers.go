package config

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// MemberChecksums returns for each domain a checksum of the members that the file names. It stays the same if they get another domain.
// It is empty if the file names none.
func (c *Config) MemberChecksums() map[string]string {
	named := map[string][]string{}
	for _, m := range c.StaticMembers {
		named[m.Domain] = append(named[m.Domain], fmt.Sprintln(m.Host, m.HTTP, m.HTTPS, m.Ports))
	}
	for _, r := range c.Sources.DNSRecords {
		m := &r.Member
		named[m.Domain] = append(named[m.Domain], fmt.Sprintln(r.Name, m.HTTP, m.HTTPS, m.Ports))
	}
	if k := c.Sources.Kubernetes; k != nil {
		for _, s := range k.Services {
			named[s.Domain] = append(named[s.Domain], fmt.Sprintln(s.Name, s.HTTP, s.HTTPS, s.Ports))
		}
	}
	sums := map[string]string{}
	for i := range c.Clusters {
		sums[c.Clusters[i].Key.Domain] = ""
	}
	for domain := range sums {
		if list := named[domain]; len(list) > 0 {
			slices.Sort(list)
			sum := sha256.Sum256([]byte(strings.Join(slices.Compact(list), "")))
			sums[domain] = hex.EncodeToString(sum[:8])
		}
	}
	return sums
}
