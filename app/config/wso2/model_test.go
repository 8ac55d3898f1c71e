package wso2

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/test/harness"
)

// This file has a second reader of the original's files, and its routing. They are
// written down as the original did it: line by line, and with an entry for each tenant.
// They share no code with the converter.

type original map[string]map[int]string // by host and tenant, 0 for "*": domain/sub-domain

type node struct {
	name     string
	values   map[string]string
	children []*node
}

func readNode(lines *[]string, name string) *node {
	n := &node{name, map[string]string{}, nil}
	for len(*lines) > 0 {
		line, _, _ := strings.Cut((*lines)[0], "#")
		line, *lines = strings.TrimSpace(line), (*lines)[1:]
		switch {
		case line == "":
		case line == "}":
			return n
		case strings.Contains(line, "{") && !strings.Contains(line, "${"):
			n.children = append(n.children, readNode(lines, strings.TrimSpace(line[:strings.Index(line, "{")])))
		default:
			n.values[strings.Fields(line)[0]] = strings.TrimSpace(line[len(strings.Fields(line)[0]):strings.Index(line, ";")])
		}
	}
	return n
}

func (n *node) child(name string) *node {
	for _, c := range n.children {
		if c.name == name {
			return c
		}
	}
	return &node{}
}

func readOriginal(text string) original {
	lines := strings.Split(text, "\n")
	routes := original{}
	for _, service := range readNode(&lines, "").child("services").children {
		for _, domain := range service.child("domains").children {
			parts := domain.children
			if len(parts) == 0 {
				parts = []*node{{}}
			}
			for _, part := range parts {
				value := func(key string) (v string) {
					for _, n := range []*node{service, domain, part} {
						if n.values[key] != "" {
							v = n.values[key]
						}
					}
					return v
				}
				sub := value("sub_domain")
				if part.name != "" {
					sub = part.name
				}
				if sub == "" {
					sub = "worker" // a member without a sub-domain is one now
				}
				for _, host := range strings.Split(value("hosts"), ",") {
					routes.add(strings.TrimSpace(host), value("tenant_range"), domain.name+"/"+sub) // not trimmed there, on purpose
				}
			}
		}
	}
	return routes
}

func (o original) add(host, ranges, cluster string) {
	if o[host] == nil {
		o[host] = map[int]string{}
	}
	for _, r := range strings.Split(strings.ReplaceAll(ranges, "*", "0"), ",") {
		first, last, isRange := strings.Cut(r, "-")
		from, _ := strconv.Atoi(first)
		to := from
		if isRange {
			to, _ = strconv.Atoi(last)
		}
		for id := from; id <= to; id++ {
			o[host][id] = cluster
		}
	}
}

// route returns the cluster for a tenant; 0: none. A host without an entry has those of
// the name after its first dot.
func (o original) route(host string, id int) string {
	for host != "" && o[host] == nil {
		_, host, _ = strings.Cut(host, ".")
	}
	if cluster := o[host][id]; cluster != "" {
		return cluster
	}
	return o[host][0]
}

// TestSameRouting compares the routing table of converted files with the original, for
// all hosts and tenants.
func TestSameRouting(t *testing.T) {
	list := tenantList(t, 300)
	for _, file := range []string{"shipped.conf", "overrides.conf", "repeated.conf", "elb/loadbalancer.conf", "environments.conf"} {
		data, err := os.ReadFile("testdata/" + file)
		if err != nil {
			t.Fatal(err)
		}
		if err := compareRouting(t, string(data), list, 300); err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
}

// TestSameRoutingOfRandomFiles does the same for random files.
func TestSameRoutingOfRandomFiles(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	const idMax = 40
	list, converted := tenantList(t, idMax), 0
	for seed := range uint64(harness.Scale(60, 3000)) {
		if compareRouting(t, randomFile(rand.New(rand.NewPCG(seed, 0)), idMax), list, idMax) == nil {
			converted++
		}
	}
	t.Logf("%d files converted", converted)
	if converted < 10 {
		t.Errorf("only %d files are valid", converted)
	}
}

// randomFile returns a file with random settings on each level.
// Its ranges do not overlap.
func randomFile(r *rand.Rand, idMax int) string {
	var b strings.Builder
	next := 1
	settings := func(likely int, hosts string, subDomain bool) {
		if r.IntN(4) < likely {
			fmt.Fprintf(&b, "hosts %s;\n", hosts)
		}
		if first := next; r.IntN(4) < likely && next < idMax {
			next += 1 + r.IntN(5)
			fmt.Fprintf(&b, "tenant_range %d-%d;\n", first, next-1)
		} else if r.IntN(4) == 0 {
			b.WriteString("tenant_range *;\n")
		}
		if subDomain && r.IntN(3) == 0 {
			fmt.Fprintf(&b, "sub_domain w%d;\n", r.IntN(3))
		}
	}
	b.WriteString("services {\n")
	for i, service := range []string{"a.org", "b.a.org", "c.b.a.org"}[:1+r.IntN(3)] {
		host := func() string { return []string{"", "x.", "y.x.", "z."}[r.IntN(4)] + service }
		fmt.Fprintf(&b, "s%d {\n", i)
		settings(3, service+","+host(), true)
		b.WriteString("domains {\n")
		for range 1 + r.IntN(4) {
			fmt.Fprintf(&b, "d%d%d {\n", i, r.IntN(3))
			settings(2, host(), true)
			for sub := range max(r.IntN(5)-2, 0) {
				fmt.Fprintf(&b, "w%d {\n", sub)
				settings(2, host(), false)
				b.WriteString("}\n")
			}
			b.WriteString("}\n")
		}
		b.WriteString("}\n}\n")
	}
	return b.String()
}

// tenantList has tenants called t1.com, t2.com and so on.
func tenantList(t *testing.T, idMax int) *tenant.List {
	t.Helper()
	entries := make([]tenant.Entry, idMax)
	for i := range entries {
		entries[i] = tenant.Entry{Name: fmt.Sprintf("t%d.com", i+1), ID: tenant.ID(i + 1)}
	}
	list, err := tenant.NewList(entries, nil)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// compareRouting returns an error if the file cannot be converted.
func compareRouting(t *testing.T, text string, list *tenant.List, idMax int) error {
	t.Helper()
	r, err := Convert(Input{File: "old", Data: []byte(text)})
	if err != nil {
		return err
	}
	routing, err := r.Config.RoutingConfig(list, nil)
	if err != nil {
		t.Fatal(err)
	}
	router, err := balancer.NewRouter(routing, balancer.Options{})
	if err != nil {
		t.Fatal(err)
	}
	table, before := router.Table(), readOriginal(text)
	f := func(host, path string, id int) {
		t.Helper()
		var d balancer.RoutingDecision
		table.Route(&balancer.Request{Host: []byte(host), Path: []byte(path), Listener: "http", PublicPort: 8280}, &d)
		got := ""
		if d.Cluster != nil {
			got = d.Cluster.Config.Key.String()
		}
		if want := before.route(host, id); got != want {
			t.Fatalf("http://%s%s goes to %q, with the original to %q\n%s\n%s", host, path, got, want, text, r.Text)
		}
	}
	for host := range before {
		for _, host := range []string{host, "x." + host, "y.x." + host, "x" + host, "example.com", "other.org"} {
			f(host, "/", 0)
			f(host, "/t/unknown.com/", 0)
			f(host, "/t/carbon.super/", 0)
			for id := 1; id <= idMax; id++ {
				f(host, fmt.Sprintf("/services/t/t%d.com/x", id), id)
			}
		}
	}
	return nil
}
