package config

import (
	"reflect"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/proxy"
	"jetway/proxy/filter"
)

// readPages reads pairs of a reason or status, and a file. Those of the level above stay, unless it names them.
func readPages(d *decoder, k *key, n *yaml.Node, field, _ any) {
	if !d.isSection(n, "the section "+k.name) {
		return
	}
	pages, reasons := field.(*[]filter.PageFile), slices.Concat(proxy.ErrorReasons(), filter.LoginReasons(), []string{filter.MemberError})
	*pages = slices.Clone(*pages)
	for name, value := range entries(n) {
		if !slices.Contains(reasons, name.Value) && !regexp.MustCompile(`^[45](\d\d|xx)$`).MatchString(name.Value) {
			slices.Sort(reasons)
			d.problem(name, quote(name.Value)+" is neither the status nor the reason of an error",
				similarOr(name.Value, reasons, "a status from 400 to 599, 4xx, 5xx, or one of "+strings.Join(reasons, ", ")))
			continue
		}
		page := filter.PageFile{For: name.Value}
		file := &key{name: name.Value, tag: `check:"page"`, kind: kind{name: "file", parse: parseFileName, format: formatValue}}
		if d.scalar(file, value, reflect.ValueOf(&page.File).Elem()) {
			*pages = slices.DeleteFunc(*pages, func(other filter.PageFile) bool { return other.For == page.For })
			if page.File != "" {
				*pages = append(*pages, page)
			}
		}
	}
}

func printPages(p printer, _ *key, field, _ any) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	for _, page := range *field.(*[]filter.PageFile) {
		add(n, page.For, p.text(page.For, page.File))
	}
	return n
}
