package main

import (
	"archive/tar"
	"bytes"
	"cmp"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/klauspost/compress/gzip"
)

// file is a file or folder in a package, an image or an archive.
type file struct {
	path   string // that of a folder ends with a slash
	mode   int64
	owner  string // name or number of the user and the group; empty: root
	config bool   // an upgrade keeps what the user has changed
	isCopy bool   // postinst copies the sample here if the file is missing, so an upgrade neither replaces it nor asks about it
	data   []byte
}

func (f *file) isFolder() bool { return strings.HasSuffix(f.path, "/") }

// installedFiles returns the files of the Linux packages, except for the program and
// the licenses. program runs on this machine and makes some of them.
func (b *build) installedFiles(program string) []file {
	const user = "jetway" // can change the configuration, for "jetway apply"
	files := []file{
		{path: "/etc/jetway/", mode: 0o750, owner: user},
		{path: "/etc/jetway/members/", mode: 0o750, owner: user},
		{path: "/etc/jetway/loadbalancer.conf", mode: 0o640, owner: user, isCopy: true},
		{path: "/etc/jetway/tenants.csv", mode: 0o640, owner: user, isCopy: true},
		{path: "/etc/logrotate.d/jetway", mode: 0o644, config: true, data: b.read("contrib/logrotate.conf")},
		{path: "/usr/share/jetway/", mode: 0o755},
		{path: "/usr/share/jetway/loadbalancer.conf", mode: 0o644, data: b.read("contrib/sample/loadbalancer.conf")},
		{path: "/usr/share/jetway/tenants.csv", mode: 0o644, data: b.read("contrib/sample/tenants.csv")},
		{path: "/usr/share/bash-completion/completions/jetway", mode: 0o644, data: b.run("", program, "completion", "bash")},
		{path: "/usr/share/fish/vendor_completions.d/jetway.fish", mode: 0o644, data: b.run("", program, "completion", "fish")},
		{path: "/usr/share/zsh/vendor-completions/_jetway", mode: 0o644, data: b.run("", program, "completion", "zsh")},
	}
	for _, name := range []string{"jetway.service", "jetway-member@.service"} {
		_, unit, _ := strings.Cut(string(b.read("contrib/systemd/"+name)), "\n\n") // without how to install it
		unit = strings.ReplaceAll(unit, "/usr/local/bin/", "/usr/bin/")
		files = append(files, file{path: "/usr/lib/systemd/system/" + name, mode: 0o644, data: []byte(unit)})
	}
	for _, name := range []string{"jetway-grafana.json", "jetway-alerts.yml", "jetway-prometheus.yml"} {
		files = append(files, file{path: "/usr/share/jetway/" + name, mode: 0o644, data: b.read("contrib/" + name)})
	}
	manual := filepath.Join(b.work, "man")
	b.run("", program, "man", manual)
	pages, _ := os.ReadDir(manual)
	for _, p := range pages {
		files = append(files, file{path: "/usr/share/man/man1/" + p.Name(), mode: 0o644, data: b.read(filepath.Join(manual, p.Name()))})
	}
	return append(files, b.manual("/usr/share/doc/jetway/")...)
}

// manual returns the documentation in a folder, with all files that its pages link to, as they are in the repository.
func (b *build) manual(folder string) []file {
	names := strings.Fields(string(b.run("", "git", "ls-files", "README.md", "CHANGELOG.md", "SECURITY.md", "docs")))
	link := regexp.MustCompile(`\]\(([^):#\s]+)[#)]`)
	files := []file{{path: folder, mode: 0o755}}
	for i := 0; i < len(names); i++ {
		name := names[i]
		for end, c := range name {
			if parent := folder + name[:end+1]; c == '/' && !slices.ContainsFunc(files, func(f file) bool { return f.path == parent }) {
				files = append(files, file{path: parent, mode: 0o755}) // so that removing the package removes it
			}
		}
		data := b.read(name)
		if files = append(files, file{path: folder + name, mode: 0o644, data: data}); path.Ext(name) != ".md" {
			continue
		}
		for _, m := range link.FindAllSubmatch(data, -1) {
			if target := path.Join(path.Dir(name), string(m[1])); !slices.Contains(names, target) {
				names = append(names, target)
			}
		}
	}
	return files
}

// tar returns an archive of files, and of the folders above them.
func (b *build) tar(files []file) []byte {
	files = slices.SortedFunc(slices.Values(files), func(a, b file) int { return cmp.Compare(a.path, b.path) })
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	done := map[string]bool{"./": true}
	var add func(f file)
	add = func(f file) {
		name := strings.TrimPrefix(f.path, "/")
		if parent := path.Dir(strings.TrimSuffix(name, "/")) + "/"; !done[parent] {
			add(file{path: parent, mode: 0o755})
		}
		done[name] = true
		id, _ := strconv.Atoi(f.owner) // 0 for a name
		h := tar.Header{Name: "./" + name, Mode: f.mode, Size: int64(len(f.data)), ModTime: b.date, Uid: id, Gid: id, Uname: f.owner, Gname: f.owner}
		if err := w.WriteHeader(&h); err != nil {
			panic("BUG: " + err.Error())
		}
		w.Write(f.data) // a buffer returns no errors
	}
	for _, f := range files {
		add(f)
	}
	w.Close()
	return out.Bytes()
}

func gz(data []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	w.Write(data)
	w.Close()
	return out.Bytes()
}
