package promised

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// program is what the source of Jetway has.
type program struct {
	codes, eventCodes           []string
	texts                       []string // all literals
	logFields, words, accessLog []string
	tests                       string // the source of all tests that use this package
}

func readProgram(t *testing.T) *program {
	p := new(program)
	err := filepath.WalkDir("../..", func(file string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(file, ".go") {
			return err
		}
		if strings.HasSuffix(file, "promised_test.go") {
			text, err := os.ReadFile(file)
			p.tests += string(text)
			return err
		}
		if strings.HasSuffix(file, "_test.go") || !regexp.MustCompile(`^\.\./\.\./(app|balancer|discovery|proxy|tenant|internal)/`).MatchString(file) {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err == nil {
			p.read(f)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func literal(n ast.Node) (text string, ok bool) {
	if l, isLiteral := n.(*ast.BasicLit); isLiteral && l.Kind == token.STRING {
		text, err := strconv.Unquote(l.Value)
		return text, err == nil
	}
	return "", false
}

func (p *program) read(f *ast.File) {
	jsonField, constant := regexp.MustCompile(`"(\w+)":`), regexp.MustCompile(`^(State|Tag|PortMappingTag|Source|decision)[A-Z]`)
	ast.Inspect(f, func(n ast.Node) bool {
		if text, ok := literal(n); ok {
			p.texts = append(p.texts, text)
			if f.Name.Name == "accesslog" {
				for _, m := range jsonField.FindAllStringSubmatch(text, -1) {
					p.accessLog = append(p.accessLog, m[1])
				}
			}
		}
		switch n := n.(type) {
		case *ast.ValueSpec:
			for i, value := range n.Values {
				if text, ok := literal(value); ok && f.Name.Name == "problem" && fmt.Sprint(n.Type) == "Code" {
					p.codes = append(p.codes, text)
				} else if ok && constant.MatchString(n.Names[i].Name) {
					p.words = append(p.words, text)
				}
			}
		case *ast.AssignStmt: // such as: e, what = log.Warn(), "member ejected"
			if name, ok := n.Lhs[len(n.Lhs)-1].(*ast.Ident); ok && name.Name == "what" && usesLog(f) {
				if at := len(n.Lhs) - 2; at >= 0 && len(n.Rhs) == len(n.Lhs) && fmt.Sprint(n.Lhs[at]) == "code" {
					p.addEventCode(n.Rhs[at])
				}
			}
		case *ast.CallExpr:
			p.readCall(n, usesLog(f))
		}
		return true
	})
}

func usesLog(f *ast.File) bool {
	return slices.ContainsFunc(f.Imports, func(i *ast.ImportSpec) bool { return strings.Contains(i.Path.Value, "zerolog") })
}

func (p *program) readCall(c *ast.CallExpr, usesLog bool) {
	if len(c.Args) == 0 {
		return
	}
	first, isFirst := literal(c.Args[0])
	_, isLast := literal(c.Args[len(c.Args)-1])
	switch f := c.Fun.(type) {
	case *ast.Ident:
		if f.Name == "say" && isLast && usesLog {
			p.addEventCode(c.Args[max(len(c.Args)-2, 0)])
		}
	case *ast.SelectorExpr:
		if f.Sel.Name == "Str" && first == "code" {
			p.addEventCode(c.Args[1])
		}
		methods := []string{"Str", "Strs", "Stringer", "Int", "Int64", "Uint64", "Float64", "Bool", "Dur", "Time", "Bytes", "AnErr"}
		if isFirst && len(c.Args) == 2 && slices.Contains(methods, f.Sel.Name) && !isDebug(f.X) {
			p.logFields = append(p.logFields, first)
		}
	}
}

func (p *program) addEventCode(x ast.Expr) {
	if code, ok := literal(x); ok && !strings.Contains(code, " ") {
		p.eventCodes = append(p.eventCodes, code)
	}
}

// isDebug reports whether a chain of calls makes a line with the level debug, which is no event.
func isDebug(x ast.Expr) (found bool) {
	ast.Inspect(x, func(n ast.Node) bool {
		name, ok := n.(*ast.Ident)
		found = found || ok && name.Name == "Debug"
		return !found
	})
	return found
}

// still returns found, and the names of a section that are anywhere in the source: code can move a text.
func (p *program) still(t *testing.T, section string, found []string) []string {
	for _, name := range Listed(t, section) {
		if slices.Contains(p.texts, name) {
			found = append(found, name)
		}
	}
	return found
}

// TestPromisedTexts guards the names that only the source has.
func TestPromisedTexts(t *testing.T) {
	p := readProgram(t)
	Names(t, "log field", p.still(t, "log field", documented(t, p.logFields)))
	Names(t, "word", p.still(t, "word", documented(t, p.words)))
	Names(t, "code", p.codes)
	Names(t, "event code", p.eventCodes)
	Names(t, "access log", p.accessLog)

	text, _ := os.ReadFile("names.txt")
	sections := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		section, _, _ := strings.Cut(line, ": ")
		sections[section] = true
	}
	for section := range sections {
		if !strings.Contains(p.tests, "(t, "+strconv.Quote(section)+",") {
			t.Errorf("no promised_test.go checks the section %q", section)
		}
	}
}

// documented returns the words that a page of the manual has in backticks or quotation marks.
func documented(t *testing.T, words []string) []string {
	pages, _ := filepath.Glob("../../docs/*.md")
	shown := map[string]bool{}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile("[`\"]([\\w.]+)[`\"]").FindAllSubmatch(text, -1) {
			shown[string(m[1])] = true
		}
	}
	return slices.DeleteFunc(words, func(word string) bool { return !shown[word] })
}

func TestUpgradeStepLetsNameGo(t *testing.T) {
	f := func(changelog string, want ...string) {
		t.Helper()
		listed := []string{"jetway", "jetway old", "jetway old --config", "jetway run --config", "jetway run --config-dir"}
		today := []string{"jetway", "jetway run --config"}
		if got := withoutStep(listed, today, "# Changelog\n## 2\n"+changelog); !slices.Equal(got, want) {
			t.Errorf("%q leaves %q, want %q", changelog, got, want)
		}
	}
	f("`jetway old` and `--config-dir` are gone")
	f("`jetway old` is gone", "jetway run --config-dir")
	f("`--config-dir` is gone; `jetway` has `--config`\n## 1\n`jetway old`", "jetway old", "jetway old --config")
}
