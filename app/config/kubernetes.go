package config

import (
	"fmt"
	"slices"
	"strings"

	"jetway/discovery/source"
	"jetway/internal/kubernetes"
	"jetway/internal/problem"
)

// checkKubernetes checks the source of members that run in Kubernetes.
func (d *decoder) checkKubernetes(k *source.Kubernetes) {
	d.readKubeconfig(&k.Access)
	if slices.Contains(k.Namespaces, source.AllNamespaces) && len(k.Namespaces) > 1 {
		d.problem(d.at(&k.Namespaces), `namespaces has "*" and other names`, `only "*", which means all`)
	}
	listed := make(map[string]bool)
	for i := range k.Services {
		s := &k.Services[i]
		if listed[s.Name] && s.Name != "" {
			d.problem(d.at(s), "Service "+quote(s.Name)+" is listed twice", "each Service once")
		}
		listed[s.Name] = true
	}
}

// readKubeconfig makes Load read a kubeconfig, so that a change of the file is a change
// of the configuration.
func (d *decoder) readKubeconfig(a *kubernetes.Access) {
	if a.Kubeconfig == "" {
		return
	}
	d.commands = append(d.commands, &a.Settings)
	read := func(path string) error {
		text, err := readSmallFile(path)
		if err != nil {
			return err
		}
		if err = a.UseKubeconfig(text); err == nil {
			return nil
		}
		// The message of the library, and those with a quotation, could have a secret.
		if root, problems, _ := parseTree(path, text, ""); root == nil && len(problems) > 0 && !strings.ContainsAny(problems[0].Message, "\"'`") {
			return problem.New(fmt.Sprintf("is not a kubeconfig: in line %d, %s", problems[0].Line, problems[0].Message), problem.Of(err).Want)
		}
		return err
	}
	d.filesToCheck = append(d.filesToCheck, fileCheck{at: d.at(&a.Kubeconfig), path: a.Kubeconfig, check: read})
}

// setKubernetesDomains tells the source of Kubernetes which domains there are, because
// a Service with the name of a domain needs no annotation.
func (c *Config) setKubernetesDomains() {
	k := c.Sources.Kubernetes
	if k == nil {
		return
	}
	for _, cluster := range c.Clusters {
		if cluster.HasDomain() {
			k.Domains = append(k.Domains, cluster.Key.Domain)
		}
	}
	slices.Sort(k.Domains)
	k.Domains = slices.Compact(k.Domains)
}
