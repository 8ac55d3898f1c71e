package config

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// MemberChecksums returns for each domain the checksums of the members that the file names, with spaces between them: one of all, and one of each
// up to a limit. They stay the same if the members get another domain. The text is empty if the file names none.
func (c *Config) MemberChecksums() map[string]string {
	const most = 32
	named := map[string][]string{}
	for _, m := range c.StaticMembers {
		named[m.Domain] = append(named[m.Domain], fmt.Sprintln(plainName(m.Host), m.HTTP, m.HTTPS, m.Ports))
	}
	for _, r := range c.Sources.DNSRecords {
		m := &r.Member
		named[m.Domain] = append(named[m.Domain], fmt.Sprintln(plainName(r.Name), m.HTTP, m.HTTPS, m.Ports))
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
