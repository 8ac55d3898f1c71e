package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// module is a Go module that is in the release.
type module struct {
	path, version string
	license       string            // SPDX name, from the file NOTICE
	texts         map[string]string // license files of the packages in use: path in the module, and on this machine
}

// modules returns all modules that are in the program on any system, and the one with
// the certificates of the image.
func (b *build) modules() []*module {
	const format = "{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}} {{$.Dir}}{{end}}{{end}}"
	list := b.run("linux/amd64", "go", "list", "-deps", "-f", format, ".")
	list = append(list, b.run("darwin/amd64", "go", "list", "-deps", "-f", format, ".")...)
	list = append(list, b.run("", "go", "-C", "release", "list", "-f", format, "golang.org/x/crypto/x509roots/fallback/bundle")...)
	notice := b.read("NOTICE")
	isLicense := regexp.MustCompile(`(?i)^(licen[sc]e|notice|copying|copyright|patents)(-[\w-]+)?(\.(txt|md))?$`)
	all := map[string]*module{}
	for line := range strings.Lines(string(list)) {
		var path, version, root, dir string
		if n, _ := fmt.Sscan(line, &path, &version, &root, &dir); n < 4 {
			continue // a package of Jetway or of Go
		}
		m := all[path]
		if m == nil {
			m = &module{path: path, version: version, texts: map[string]string{}}
			all[path] = m
			if found := regexp.MustCompile(`(?m)^  ` + regexp.QuoteMeta(path) + ` +(\S+)$`).FindSubmatch(notice); found != nil {
				m.license = string(found[1])
			}
		}
		for ; strings.HasPrefix(dir, root); dir = filepath.Dir(dir) {
			files, _ := os.ReadDir(dir)
			for _, f := range files {
				if isLicense.MatchString(f.Name()) {
					file := filepath.Join(dir, f.Name())
					m.texts[strings.TrimPrefix(file, root+"/")] = file
				}
			}
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b *module) int { return strings.Compare(a.path, b.path) })
}

// licenses returns the license of Jetway and those of everything that is in the program.
func (b *build) licenses(modules []*module) []byte {
	var out bytes.Buffer
	add := func(title string, path string) { fmt.Fprintf(&out, "==== %s\n\n%s\n", title, b.read(path)) }
	add("Jetway", "LICENSE")
	add("Jetway: notice", "NOTICE")
	add("Go", filepath.Join(strings.TrimSpace(string(b.run("", "go", "env", "GOROOT"))), "LICENSE"))
	for _, m := range modules {
		if b.err == nil && (len(m.texts) == 0 || m.license == "") {
			b.err = fmt.Errorf("found no license of %s; add the module to NOTICE, and its license file to the release", m.path)
		}
		for _, name := range slices.Sorted(maps.Keys(m.texts)) {
			add(m.path+" "+m.version+": "+name, m.texts[name])
		}
	}
	return out.Bytes()
}

// sbom returns the list of all modules in the program, in the format of CycloneDX.
func (b *build) sbom(modules []*module) file {
	component := func(kind, path, version, license string) object {
		id := "pkg:golang/" + path + "@" + version
		return object{"type": kind, "bom-ref": id, "purl": id, "name": path, "version": version, "licenses": []object{{"license": object{"id": license}}}}
	}
	list := []object{component("library", "stdlib", b.goVersion, "BSD-3-Clause")}
	for _, m := range modules {
		list = append(list, component("library", m.path, m.version, m.license))
	}
	return file{path: "jetway-" + b.version + "-sbom.cdx.json", data: encode(object{
		"bomFormat": "CycloneDX", "specVersion": "1.6", "version": 1, "components": list,
		"metadata": object{"timestamp": b.date.Format(time.RFC3339), "component": component("application", "jetway", b.version, "Apache-2.0")},
	})}
}
