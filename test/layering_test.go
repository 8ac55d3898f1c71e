// Package test checks rules for the whole module. The folders below have the
// black-box tests.
package test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// layers has the top folders with code of the program, from top to bottom. A package may import
// packages of its own folder and of lower layers, so proxy and discovery do not know each other.
// The demo runs the sample application of contrib.
func layers() [][]string {
	return [][]string{{"."}, {"app"}, {"contrib", "proxy", "discovery"}, {"balancer"}, {"tenant"}, {"internal"}}
}

// otherFolders are the top folders that are no part of the program.
func otherFolders() []string { return []string{"test", "docs", "release"} }

// topFolder returns the first part of a package's folder.
func topFolder(pkg string) string {
	top, _, _ := strings.Cut(pkg, "/")
	return top
}

// mayImport reports whether the layers allow one package of the module to import another.
func mayImport(from, to string) bool {
	layer := func(pkg string) int {
		return slices.IndexFunc(layers(), func(l []string) bool { return slices.Contains(l, topFolder(pkg)) })
	}
	return topFolder(from) == topFolder(to) || layer(from) >= 0 && layer(from) < layer(to)
}

// homes says in which packages each of these imports is allowed, except for
// tests. A name that ends with a slash stands for all packages of that folder.
func homes() map[string][]string {
	return map[string][]string{
		"github.com/hashicorp/serf":       {"discovery/gossip"},
		"github.com/hashicorp/memberlist": {"discovery/gossip"},
		"github.com/miekg/dns":            {"discovery/", "internal/zones"},
		"github.com/libdns":               {"internal/aws", "internal/zones"},
		"gopkg.in/yaml.v3":                {"app/config"},
		"github.com/spf13/cobra":          {"app/cli/"},
		"github.com/valyala/fasthttp":     {"proxy", "proxy/filter", "discovery/", "app/"},
		"github.com/mholt/acmez":          {"app/certificate"},
		"net/http":                        {"app/", "contrib/", "discovery/", "proxy", "proxy/trace", "tenant/directory", "tenant/proof", "internal/aws", "internal/cgroup", "internal/kubernetes", "internal/outbound", "internal/zones"},
		"github.com/quic-go":              {"proxy/http3"},
		"k8s.io":                          {"internal/kubernetes"},
		"github.com/aws":                  {"internal/aws"},
		"github.com/jackc":                {"tenant/directory", "internal/sqlconn", "app/database"},
		"modernc.org":                     {"tenant/directory", "internal/sqlconn"},
		"database/sql":                    {"tenant/directory", "internal/sqlconn", "app/database"},
	}
}

// isHome reports whether pkg is one of the packages that homes names.
func isHome(where []string, pkg string) bool {
	return slices.ContainsFunc(where, func(w string) bool {
		return w == pkg || strings.HasSuffix(w, "/") && strings.HasPrefix(pkg+"/", w)
	})
}

// modulePath returns the path of the module, from go.mod.
func modulePath(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile("../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?m)^module (\S+)`).FindSubmatch(b)
	if m == nil {
		t.Fatal("go.mod names no module")
	}
	return string(m[1])
}

// source is one parsed Go file of the module.
type source struct {
	pkg  string // folder, "." is the root
	name string
	file *ast.File
	fset *token.FileSet
}

func (s source) isTest() bool   { return strings.HasSuffix(s.name, "_test.go") }
func (s source) inTests() bool  { return s.pkg == "test" || strings.HasPrefix(s.pkg, "test/") }
func (s source) String() string { return path.Join(s.pkg, s.name) }
func (s source) line(p token.Pos) string {
	return s.String() + ":" + strconv.Itoa(s.fset.Position(p).Line)
}

// sources returns all Go files of the module.
func sources(t *testing.T) []source {
	t.Helper()
	all, err := parsed()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// parsed parses the files once for all tests.
var parsed = sync.OnceValues(func() (all []source, err error) {
	const root = ".."
	err = filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, file)
		if err != nil {
			return err
		}
		if d.IsDir() {
			_, own := os.Stat(filepath.Join(file, "go.mod"))
			hidden := strings.HasPrefix(d.Name(), ".") || strings.HasPrefix(d.Name(), "_") || d.Name() == "testdata"
			if rel != "." && (hidden || own == nil) {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(file, ".go") {
			return nil
		}
		fset := token.NewFileSet()
		f, err := parser.ParseFile(fset, file, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		all = append(all, source{filepath.ToSlash(filepath.Dir(rel)), d.Name(), f, fset})
		return nil
	})
	return all, err
})

func TestLayering(t *testing.T) {
	module, homes := modulePath(t), homes()
	for _, s := range sources(t) {
		if s.isTest() && !s.inTests() {
			continue // tests may import everything
		}
		for _, imp := range s.file.Imports {
			target, err := strconv.Unquote(imp.Path.Value)
			if err != nil {
				t.Fatal(err)
			}
			inner, internal := strings.CutPrefix(target, module+"/")
			switch {
			case internal && s.inTests():
				if !strings.HasPrefix(inner, "test/") && !s.isTest() {
					t.Errorf("%s: a black-box test's tools import %s", s.line(imp.Pos()), target)
				}
			case internal && !mayImport(s.pkg, inner):
				t.Errorf("%s: %s imports %s; imports go from left to right in %v", s.line(imp.Pos()), s.pkg, inner, layers())
			}
			for lib, where := range homes {
				in := target == lib || strings.HasPrefix(target, lib+"/")
				if in && !s.inTests() && !isHome(where, s.pkg) {
					t.Errorf("%s: %s imports %s, which belongs to %v", s.line(imp.Pos()), s.pkg, target, where)
				}
			}
		}
	}
}

func TestMayImport(t *testing.T) {
	f := func(from, to string, want bool) {
		t.Helper()
		if got := mayImport(from, to); got != want {
			t.Errorf("%s may import %s: got %v, want %v", from, to, got, want)
		}
	}
	f(".", "app/cli", true)
	f("app/daemon", "app/config", true)
	f("proxy/http2", "internal/files", true)
	f("balancer", "proxy", false)
	f("proxy", "discovery", false)
	f("internal/files", "tenant", false)
	f("other", "internal/files", false)
	f("app/cli", "test/harness", false)
}

// TestTenFolders: the top level has no code outside the known folders, and all of them exist.
func TestTenFolders(t *testing.T) {
	known := append(slices.Concat(layers()...), otherFolders()...)
	for _, s := range sources(t) {
		if !slices.Contains(known, topFolder(s.pkg)) {
			t.Errorf("%s: put it into one of %v", s, known[1:])
		}
	}
	for _, folder := range known {
		if _, err := os.Stat("../" + folder); err != nil {
			t.Error(err)
		}
	}
}

// TestNoHiddenState: there are no init functions, and no package variables
// except errors and embedded files.
func TestNoHiddenState(t *testing.T) {
	for _, s := range sources(t) {
		if s.inTests() || s.isTest() {
			continue
		}
		for _, decl := range s.file.Decls {
			switch d := decl.(type) {
			case *ast.FuncDecl:
				if d.Name.Name == "init" && d.Recv == nil {
					t.Errorf("%s: init hides wiring", s.line(d.Pos()))
				}
			case *ast.GenDecl:
				if d.Tok == token.VAR {
					s.checkVars(t, d)
				}
			}
		}
	}
}

func (s source) checkVars(t *testing.T, d *ast.GenDecl) {
	t.Helper()
	for _, spec := range d.Specs {
		v := spec.(*ast.ValueSpec)
		embedded := strings.Contains(comments(d.Doc)+comments(v.Doc), "//go:embed")
		for i, name := range v.Names {
			var value ast.Expr
			if i < len(v.Values) {
				value = v.Values[i]
			}
			if name.Name != "_" && !embedded && !isError(name.Name, value) {
				t.Errorf("%s: package-level variable %s", s.line(name.Pos()), name.Name)
			}
		}
	}
}

// comments returns the text of a comment group, including directives.
func comments(g *ast.CommentGroup) string {
	if g == nil {
		return ""
	}
	var b strings.Builder
	for _, c := range g.List {
		b.WriteString(c.Text + "\n")
	}
	return b.String()
}

// isError reports whether a variable is an error value: errX = errors.New(...).
func isError(name string, value ast.Expr) bool {
	call, ok := value.(*ast.CallExpr)
	if !ok || !strings.HasPrefix(strings.ToLower(name), "err") {
		return false
	}
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	pkg, ok := f.X.(*ast.Ident)
	return ok && (pkg.Name == "errors" && f.Sel.Name == "New" || pkg.Name == "fmt" && f.Sel.Name == "Errorf")
}

func TestPackageComments(t *testing.T) {
	commented := map[string]bool{}
	for _, s := range sources(t) {
		doc := s.file.Doc.Text() // without directives
		commented[s.pkg] = commented[s.pkg] || strings.TrimSpace(doc) != ""
	}
	for pkg, ok := range commented {
		if !ok {
			t.Errorf("package %s has no package comment", pkg)
		}
	}
}

// TestSerfVersion: the Serf agent of the black-box tests has the same version
// as the library in Jetway.
func TestSerfVersion(t *testing.T) {
	version := func(file string) string {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		m := regexp.MustCompile(`github\.com/hashicorp/serf (v\S+)`).FindSubmatch(b)
		if m == nil {
			t.Fatalf("%s does not require serf", file)
		}
		return string(m[1])
	}
	if own, tool := version("../go.mod"), version("tools/go.mod"); own != tool {
		t.Fatalf("go.mod has serf %s, test/tools/go.mod %s", own, tool)
	}
}
