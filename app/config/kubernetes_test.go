package config

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/source"
)

const kubernetesFile = `loadbalancer:
  listeners: [{name: http, address: ":8280"}]
membership:
  kubernetes: %s
services:
  app: {hosts: [as.example.com], domains: {shop: {}}}
`

func TestKubernetes(t *testing.T) {
	c := mustParse(t, fmt.Sprintf(kubernetesFile, "{}"), nil)
	equal(t, "sources", c.MemberSources, []discovery.Source{&source.Kubernetes{Domains: []string{"shop"}}})
	equal(t, "warnings", len(c.Warnings), 0)
	c = mustParse(t, fmt.Sprintf(kubernetesFile, `{namespaces: ["*"], services: [{name: a/b, sub_domain: "mgt, worker", http: web, port_mapping: {1: 2}, weight: 3}, {name: c, domain: d, https: 443}]}`), nil)
	k := c.Sources.Kubernetes
	equal(t, "namespaces", k.Namespaces, []string{"*"})
	equal(t, "services", k.Services, []source.KubernetesService{
		{Name: "a/b", SubDomains: []string{"mgt", "worker"}, HTTP: "web", Ports: []balancer.PortMapping{{PublicPort: 1, MemberPort: 2}}, Weight: 3},
		{Name: "c", Domain: "d", HTTPS: "443"},
	})
	again := mustParse(t, string(c.EffectiveYAML()), nil)
	if !reflect.DeepEqual(again.MemberSources, c.MemberSources) {
		t.Errorf("printed and read again:\n%s", c.EffectiveYAML())
	}

	f := func(section, want string) {
		t.Helper()
		if _, err := Parse("f", fmt.Appendf(nil, kubernetesFile, section), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", section, err, want)
		}
	}
	f(`{namespaces: ["*", a]}`, `only "*"`)
	f(`{namespaces: ["a.b"]}`, "name of a namespace")
	f(`{services: [{name: a/b/c}]}`, "a NAME or NAMESPACE/NAME of Kubernetes")
	f(`{services: [{name: a, http: 0}]}`, "a port from 1 to 65535, or the name of a port")
	f(`{services: [{name: a, weight: 0}]}`, "1 to 1000")
	f(`{services: [{name: a}, {name: a}]}`, "listed twice")
	f(`{services: [{}]}`, `key "name" is missing`)
}

// TestKubeconfig: Load reads the kubeconfig, and its program does not get the secrets of the configuration.
func TestKubeconfig(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("SECRET_NAMESPACE", "a")
	file := write(t, dir, "loadbalancer.conf", fmt.Sprintf(kubernetesFile, `{kubeconfig: kubeconfig, namespaces: ["${SECRET_NAMESPACE}"], environment: {A: b}}`))
	write(t, dir, "kubeconfig", "server: [")
	if _, err := Load(file); err == nil || !strings.Contains(err.Error(), "is not a kubeconfig") {
		t.Error(err)
	}
	write(t, dir, "kubeconfig", `{current-context: b, contexts: [{name: b, context: {cluster: c, user: u, namespace: shop}}],
  clusters: [{name: c, cluster: {server: "https://h:1"}}], users: [{name: u, user: {exec: {apiVersion: client.authentication.k8s.io/v1beta1, command: aws}}}]}`)
	c, err := Load(file)
	if err != nil {
		t.Fatal(err)
	}
	a := c.Sources.Kubernetes.Access
	equal(t, "access", fmt.Sprint(a.Server, " ", a.Namespace, a.Settings.Withheld, a.Settings.Environment), "https://h:1 shop[SECRET_NAMESPACE] map[A:b]")
}

// TestChartValues: the configuration of the Helm chart works with the example of the
// documentation.
func TestChartValues(t *testing.T) {
	var chart, example struct{ Config map[string]any }
	values, err := os.ReadFile("../../contrib/helm/jetway/values.yaml")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../docs/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	text := regexp.MustCompile("(?s)```yaml\n(image:.*?)```").FindSubmatch(page)[1]
	if err := errors.Join(yaml.Unmarshal(values, &chart), yaml.Unmarshal(text, &example)); err != nil {
		t.Fatal(err)
	}
	maps.Copy(chart.Config, example.Config)
	file, err := yaml.Marshal(chart.Config)
	if err != nil {
		t.Fatal(err)
	}
	pod := func(string) (string, bool) { return "jetway-1", true }
	if c := mustParse(t, string(file), pod); c.Sources.Kubernetes == nil || len(c.Warnings) > 0 {
		t.Errorf("warnings %v in\n%s", c.Warnings, file)
	}
}

// TestFilesThatCanComeLater: a file that cannot work now is a warning.
func TestFilesThatCanComeLater(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "junk", "name,id\nacme,1\n")
	f := func(conf, want string) {
		t.Helper()
		c, err := Load(write(t, dir, "loadbalancer.conf", conf))
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Warnings); !strings.Contains(got, want) {
			t.Errorf("want %q: %s", want, got)
		}
	}
	for _, name := range []string{"junk", "missing"} {
		f(smallest+"tenants: {directory: {sql: {driver: sqlite, dsn: "+name+"}}}\n", "SQLite file cannot be used")
	}
}
