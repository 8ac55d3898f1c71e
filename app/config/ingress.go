package config

import (
	"reflect"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/app/ingress"
	"jetway/balancer"
	"jetway/tenant"
)

// checkIngress checks the section ingress, and collects what its routes take from the rest of the file. claims has the
// addresses on which Jetway listens.
func (d *decoder) checkIngress(f *configFile, claims listenAddresses) {
	c := &f.Config
	if c.Ingress == nil {
		for i := range f.Services {
			if at := d.at(&f.Services[i].Rules.RouteNamespaces); at != nil {
				d.warn(at, `"route_namespaces" has no effect, because Jetway reads no routes from Kubernetes`, "the section ingress as well")
			}
		}
		return
	}
	d.readKubeconfig(&c.Ingress.Access)
	if domain, name, _ := strings.Cut(c.Ingress.Controller, "/"); name == "" || !isWord(domain, ".-") {
		d.problem(d.at(&c.Ingress.Controller), quote(c.Ingress.Controller)+` is wrong for "controller"`, "a domain and a name, such as example.com/jetway")
	}
	if s := c.Ingress.Service; s != "" && (!isWord(s, "/-") || strings.Count(s, "/") > 1) {
		d.problem(d.at(&c.Ingress.Service), quote(s)+` is wrong for "service"`, "a NAME or NAMESPACE/NAME of Kubernetes")
	}
	if s := c.Ingress.NginxConfigMap; s != "" && (!isWord(s, "/-.") || strings.Count(s, "/") > 1 || strings.Trim(s, "/") != s) {
		d.problem(d.at(&c.Ingress.NginxConfigMap), quote(s)+` is wrong for "nginx_config_map"`, "a NAME or NAMESPACE/NAME of Kubernetes")
	}
	if s := c.Ingress.PodLabels; s != "" && (!isWord(s, "/-._=,") || !strings.Contains(s, "=")) {
		d.problem(d.at(&c.Ingress.PodLabels), quote(s)+` is wrong for "pod_labels"`, "NAME=VALUE, or several with commas between them")
	}
	defaults := f.Block
	defaults.Filters.Rules, defaults.Filters.Redirect, defaults.Filters.Respond, defaults.Filters.URLRewrite = nil, nil, nil, nil // they are about the paths of the file's hosts
	routes := &clusterAt{ClusterConfig: balancer.ClusterConfig{Service: "defaults"}, at: valueOf(d.root, "ingress")}
	d.completeCredential(c, routes, &defaults.Filters)
	d.addIdentify(c, routes, &defaults)
	b := &ingress.Base{Cluster: defaults.Cluster, Filters: defaults.Filters, ReadFile: readFilterFile,
		Listeners: c.Proxy.Listeners, HTTPSPort: c.Proxy.HTTPSPort(),
		TrustsProxies: len(c.Proxy.TrustedProxies) > 0, Addresses: []string{c.Admin.Address}, Hosts: map[string]bool{}, Services: map[string]ingress.FileService{}}
	if d.at(&f.Block.Cluster.Affinity.Mode) == nil {
		b.Cluster.Affinity.Mode = balancer.AffinityNone
	}
	if b.Cluster.Affinity.Timeout == 0 {
		b.Cluster.Affinity.Timeout = c.SessionTimeout
	}
	b.Cluster.TenantRanges, _ = tenant.ParseRanges("*") // it is valid
	if b.Cluster.RedirectPort > 0 {
		b.Cluster.RedirectPort = b.HTTPSPort
	}
	if c.Admin.Host != "" {
		b.Hosts[c.Admin.Host] = true
	}
	for _, claim := range claims {
		b.Addresses = append(b.Addresses, claim.address)
	}
	for _, cl := range c.Clusters {
		for _, pattern := range cl.Hosts {
			host, _, _ := strings.Cut(pattern, "/")
			if b.Hosts[host] = host != "*"; b.Services[cl.Service].Host == "" {
				b.Services[cl.Service] = ingress.FileService{Host: host, Namespaces: c.routeNamespaces[cl.Service]}
			}
		}
	}
	c.IngressBase = b
}

// printRouteDefaults returns the keys of services.defaults that routes get.
func (c *Config) printRouteDefaults(p printer) *yaml.Node {
	b := block{Cluster: c.IngressBase.Cluster, Filters: c.IngressBase.Filters}
	b.Filters.Off = nil
	n, _ := p.section(keysOf(reflect.TypeFor[block]()), reflect.ValueOf(&b).Elem())
	remove(n, "hosts", "health", "require_signature")
	for _, k := range keysOf(reflect.TypeFor[clusterScaling]()).keys() {
		remove(n, k.name)
	}
	return n
}

// endRouteFilters keeps a printed service from inheriting the filters of printRouteDefaults. Its clusters have their own.
func (c *Config) endRouteFilters(service *yaml.Node) {
	if c.Ingress == nil {
		return
	}
	keys := keysOf(reflect.TypeOf(c.IngressBase.Filters))
	for _, e := range c.IngressBase.Filters.Entries() {
		if e.Settings != nil && keys.find(e.Key) != nil && valueOf(service, e.Key) == nil {
			add(service, e.Key, textNode("off"))
		}
	}
}
