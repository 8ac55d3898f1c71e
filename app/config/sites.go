package config

import (
	"cmp"
	"fmt"
	"slices"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/internal/store"
)

// checkSites checks the keys for several sites together.
func (d *decoder) checkSites(c *Config, claims *listenAddresses) {
	s := &c.Proxy.SitesConfig
	if s.SiteLink != nil {
		claims.add(d, &s.SiteLink.Listen)
	}
	names, ids, siteOf := make([]string, len(s.Sites)), map[session.SiteID]string{}, map[string]string{}
	for i := range s.Sites {
		name := s.Sites[i].Name
		if other := ids[session.SiteIDOf(name)]; other != "" {
			d.problem(d.at(&s.Sites[i]), fmt.Sprintf("session cookies cannot tell the sites %s and %s apart", quote(other), quote(name)), "another name")
		}
		names[i], ids[session.SiteIDOf(name)] = name, name
		for j, address := range s.Sites[i].Balancers {
			if other := siteOf[address]; other != "" {
				d.problem(d.at(&s.Sites[i].Balancers[j]), fmt.Sprintf("load balancer %s is in the sites %s and %s", quote(address), quote(other), quote(name)), "each in one site")
			}
			siteOf[address] = name
		}
	}
	d.checkStoredNames(c)
	switch at, link := d.at(&s.Site), d.at(&s.SiteLink); {
	case s.Site != "" && len(names) == 0:
		d.problem(at, "there is a site, but the list of all sites is missing", "sites with the load balancers of each site, see docs/failover.md#sites")
	case s.Site != "" && !slices.Contains(names, s.Site):
		d.problem(at, "site "+quote(s.Site)+" is not in sites", fmt.Sprintf("one of %q", names))
	case s.Site != "" && link == nil:
		d.problem(at, "there are sites, but no connection between them", "site_link with listen and key_file, see docs/failover.md#sites")
	case s.Site == "" && (link != nil || len(names) > 0):
		d.problem(cmp.Or(link, d.at(&s.Sites)), "there are sites, but the one of this load balancer is not given", "the key site in section loadbalancer")
	}
}

// checkStoredNames keeps two sites from having the same orders and bill in a database.
func (d *decoder) checkStoredNames(c *Config) {
	all, siteOf := c.SitesOfStore(), map[string]string{}
	for i := range c.Proxy.Sites {
		s := &c.Proxy.Sites[i]
		name := all.NameOf(s.Name)
		if other := siteOf[name]; other != "" {
			d.problem(d.at(s), fmt.Sprintf("the database would keep the sites %s and %s under the same name %s", quote(other), quote(s.Name), quote(name)),
				"stored_as with an unused name for the site that is new")
		}
		siteOf[name] = s.Name
	}
}

// SitesOfStore returns the names of all sites.
func (c *Config) SitesOfStore() store.Sites {
	all := store.Sites{Own: c.Proxy.Site, StoredAs: map[string]string{}}
	for _, s := range c.Proxy.Sites {
		all.StoredAs[s.Name] = s.StoredAs
	}
	return all
}

// siteClusters returns the clusters for the load balancers of all sites.
func (c *Config) siteClusters() (list []balancer.ClusterConfig) {
	if c.Proxy.SiteLink == nil {
		return nil
	}
	for _, s := range c.Proxy.Sites {
		list = append(list, balancer.SiteCluster(s.Name, c.Proxy.SiteLink.KeyFile))
	}
	return list
}

// AllStaticMembers returns the members from the configuration, and the load balancers of the other sites.
func (c *Config) AllStaticMembers() []balancer.Member {
	all := slices.Clip(c.StaticMembers)
	if c.Proxy.SiteLink == nil {
		return all
	}
	for _, s := range c.Proxy.Sites {
		if s.Name == c.Proxy.Site {
			s.Balancers = nil
		}
		all = append(all, balancer.SiteMembers(s.Name, s.Balancers)...)
	}
	return all
}
