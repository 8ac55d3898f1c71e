package balancer

import (
	"slices"
	"strings"
)

// This file finds the changes of a configuration that can end orders. Only for these is it worth comparing the routes, see renames.go.

// Successors returns the services of old whose orders next can end, each with the services that must then do the same for a tenant:
//   - A service is gone, and another one has one of its host patterns, or is on its servers with a new name or pattern.
//   - It is gone or has left its servers, and another one has got them.
//   - Its name stays, and another service has one of its patterns, on its servers or because it has kept none.
//   - Another service on its servers has a new pattern, which takes some of its requests, or a wider one in place of one that is gone.
//   - It has followed the orders of a service that is gone, because they shared members. It is then its own successor.
//   - So it is if one of its patterns loses a domain.
func Successors(old, next *Config) map[string][]string {
	before, after := partsOf(old), partsOf(next)
	all := map[string][]string{}
	add := func(service, successor string) {
		if !slices.Contains(all[service], successor) {
			all[service] = append(all[service], successor)
		}
	}
	for name, was := range before.services {
		now := after.services[name]
		isGone := now == nil
		hasOtherJob := isGone || !overlap(was.hosts, now.hosts)
		for pattern := range was.hosts {
			for _, other := range after.byHost[pattern] {
				if other != name && (hasOtherJob || !now.hosts[pattern] && was.sharesServers(after.services[other])) {
					add(name, other)
				}
			}
			for _, other := range after.byHost[after.widerThan(pattern)] {
				if other != name && was.sharesServers(after.services[other]) {
					add(name, other)
				}
			}
		}
		for _, heir := range heirsOf(name, before, after) {
			add(name, heir)
		}
		if !isGone {
			if was.losesDomain(now) {
				add(name, name)
			}
			continue
		}
		for pool := range was.pools {
			for _, other := range after.byPool[pool] {
				if before.services[other] == nil {
					add(name, other)
				} else if before.services[other].pools[pool] {
					add(other, other)
				}
			}
		}
		for other := range after.onServersOf(was) {
			if after.services[other].hasPatternBeside(before) {
				add(name, other)
			}
		}
	}
	for pattern, services := range after.byHost {
		for _, name := range before.byHost[before.widerThan(pattern)] {
			for _, other := range services {
				if other != name && before.services[name].sharesServers(after.services[other]) {
					add(name, other)
				}
			}
		}
	}
	return all
}

// heirsOf returns the services that have got the pools or members of one that no longer has any of these.
func heirsOf(service string, before, after configParts) (heirs []string) {
	was, now := before.services[service], after.services[service]
	if was == nil || now != nil && was.sharesServers(now) {
		return nil
	}
	for name := range after.onServersOf(was) {
		if earlier := before.services[name]; earlier == nil || !was.sharesServers(earlier) {
			heirs = append(heirs, name)
		}
	}
	return heirs
}

// serviceParts has the host patterns and pools of a service.
type serviceParts struct {
	hosts   map[string]bool
	pools   map[ClusterID]bool
	domains map[[2]string]bool // patterns and their domains
	members map[string]bool    // see Config.Members
}

func (s *serviceParts) sharesServers(other *serviceParts) bool {
	return overlap(s.pools, other.pools) || overlap(s.members, other.members)
}

func (s *serviceParts) hasPatternBeside(all configParts) bool {
	for pattern := range s.hosts {
		if all.byHost[pattern] == nil {
			return true
		}
	}
	return false
}

func (s *serviceParts) losesDomain(now *serviceParts) bool {
	for pair := range s.domains {
		if now.hosts[pair[0]] && !now.domains[pair] {
			return true
		}
	}
	return false
}

// configParts has those of all services, and the services of each.
type configParts struct {
	services map[string]*serviceParts
	byHost   map[string][]string
	byPool   map[ClusterID][]string
	byMember map[string][]string
}

// onServersOf returns the services that share servers with one of another configuration.
func (all configParts) onServersOf(s *serviceParts) map[string]bool {
	found := map[string]bool{}
	add := func(services []string) {
		for _, name := range services {
			found[name] = true
		}
	}
	for pool := range s.pools {
		add(all.byPool[pool])
	}
	for member := range s.members {
		add(all.byMember[member])
	}
	return found
}

// widerThan returns the pattern that has the requests of one that does not exist; empty: none has them, or it does exist.
func (all configParts) widerThan(pattern string) string {
	if all.byHost[pattern] != nil {
		return ""
	}
	name, _, _ := strings.Cut(pattern, "/")
	for path := pattern[len(name):]; ; {
		for end := len(path); end >= 0; end = strings.LastIndexByte(path[:end], '/') {
			if wider := name + path[:end]; all.byHost[wider] != nil {
				return wider
			}
		}
		if name == "*" {
			return ""
		}
		_, rest, _ := strings.Cut(strings.TrimPrefix(name, "*."), ".")
		name = strings.TrimSuffix("*."+rest, ".")
	}
}

func partsOf(cfg *Config) configParts {
	all := configParts{map[string]*serviceParts{}, map[string][]string{}, map[ClusterID][]string{}, map[string][]string{}}
	for i := range cfg.Clusters {
		c := &cfg.Clusters[i]
		s := all.services[c.Service]
		if s == nil {
			s = &serviceParts{map[string]bool{}, map[ClusterID]bool{}, map[[2]string]bool{}, map[string]bool{}}
			all.services[c.Service] = s
		}
		for _, pattern := range c.Hosts {
			if c.HasDomain() {
				s.domains[[2]string{pattern, c.Key.Domain}] = true
			}
			if !s.hosts[pattern] {
				s.hosts[pattern], all.byHost[pattern] = true, append(all.byHost[pattern], c.Service)
			}
		}
		for sum := range strings.FieldsSeq(cfg.Members[c.Key.Domain]) {
			if !s.members[sum] {
				s.members[sum], all.byMember[sum] = true, append(all.byMember[sum], c.Service)
			}
		}
		if pool := c.Key.Pool(); c.HasDomain() {
			s.pools[pool], all.byPool[pool] = true, append(all.byPool[pool], c.Service)
		}
	}
	return all
}

func overlap[K comparable](a, b map[K]bool) bool {
	for key := range a {
		if b[key] {
			return true
		}
	}
	return false
}
