// Package promised guards the two promises of docs/upgrading.md.
//
// names.txt has the names that the manual shows, in sections. The package that owns the names of a section passes them
// to Names, in a test whose name begins with TestPromised. A name can go if CHANGELOG.md has its upgrade step. To add
// the names of today:
//
//	UPDATE_GOLDEN=1 go test -run Promised ./...
//
// testdata has folders for each release, with files that its own program wrote, see TestRecord and TestSamples.
package promised

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// path returns a file of this package, from the folder of any test.
func path(t testing.TB, name string) string {
	dir, err := os.Getwd()
	for ; err == nil && dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return filepath.Join(dir, "test/promised", name)
		}
	}
	t.Fatal("cannot find go.mod above the test")
	return ""
}

// Listed returns the names of a section.
func Listed(t testing.TB, section string) (names []string) {
	text, err := os.ReadFile(path(t, "names.txt"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if name, ok := strings.CutPrefix(strings.TrimSuffix(line, "\n"), section+": "); ok {
			names = append(names, name)
		}
	}
	return names
}

// Names fails the test if a name of a section is not among those of today, and has no upgrade step. With JETWAY_LONG=1,
// it also fails if one of today is not in the list.
func Names(t testing.TB, section string, today []string) {
	t.Helper()
	if len(today) == 0 {
		t.Fatalf("found no names for the section %q", section)
	}
	if os.Getenv("UPDATE_GOLDEN") != "" {
		add(t, section, today)
	}
	listed := Listed(t, section)
	changelog, err := os.ReadFile(path(t, "../../CHANGELOG.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range withoutStep(listed, today, string(changelog)) {
		t.Errorf("%s: %s\n\tis gone, but the manual has shown it; bring it back, or write its upgrade step into CHANGELOG.md, "+
			"with a part of the name in backticks that no remaining name has", section, name)
	}
	if added := missing(today, listed); len(added) > 0 && os.Getenv("JETWAY_LONG") == "1" {
		t.Errorf("the section %q lacks %q; run UPDATE_GOLDEN=1 go test -run Promised ./...", section, added)
	}
}

// withoutStep returns the listed names that are gone, unless the newest release of the changelog has a part of them in
// backticks that no remaining name has. A value behind a colon does not count.
func withoutStep(listed, today []string, changelog string) []string {
	gone := missing(listed, today)
	remaining := missing(listed, gone)
	_, releases, _ := strings.Cut(changelog, "\n## ")
	newest, _, _ := strings.Cut(releases, "\n## ")
	for _, quoted := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(newest, -1) {
		part, _, _ := strings.Cut(quoted[1], ": ")
		has := regexp.MustCompile(`(^|[^\w-])` + regexp.QuoteMeta(part) + `($|[^\w-])`).MatchString
		if slices.ContainsFunc(gone, has) && !slices.ContainsFunc(remaining, has) {
			gone = slices.DeleteFunc(gone, has)
		}
	}
	return gone
}

// missing returns the names that others does not have.
func missing(names, others []string) []string {
	others = slices.Sorted(slices.Values(others))
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, found := slices.BinarySearch(others, name)
		return found
	})
}

// add adds names to the list. It never makes the file shorter, and the tests of several packages
// can call it at the same time.
func add(t testing.TB, section string, names []string) {
	f, err := os.OpenFile(path(t, "names.txt"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
	text, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	lines := slices.Collect(strings.Lines(string(text)))
	for _, name := range names {
		lines = append(lines, section+": "+name+"\n")
	}
	slices.Sort(lines)
	sorted := strings.Join(slices.Compact(lines), "")
	if _, err = f.WriteAt([]byte(sorted), 0); err == nil {
		err = f.Truncate(int64(len(sorted))) // a merge can have left a line twice
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Fields returns the fields that JSON has for a type, each with its kind of value, such as
// "prefix.members.id string". Lists and maps have no name.
func Fields(prefix string, t reflect.Type) []string { return fields(prefix, t, nil) }

func fields(prefix string, t reflect.Type, above []reflect.Type) (all []string) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return fields(prefix, t.Elem(), above)
	}
	if t.Kind() != reflect.Struct || slices.Contains(above, t) {
		return nil
	}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			all = append(all, fields(prefix, f.Type, append(above, t))...)
			continue
		case name == "-" || !f.IsExported():
			continue
		case name == "":
			name = f.Name
		}
		all = append(append(all, prefix+name+" "+kind(f.Type)), fields(prefix+name+".", f.Type, append(above, t))...)
	}
	return all
}

func kind(t reflect.Type) string {
	switch k := t.Kind(); {
	case k == reflect.Pointer:
		return kind(t.Elem())
	case k == reflect.String || t == reflect.TypeFor[time.Time]() || t == reflect.TypeFor[[]byte]():
		return "text"
	case k == reflect.Slice || k == reflect.Array:
		return "list"
	case k == reflect.Struct || k == reflect.Map || k == reflect.Interface:
		return "object"
	case k == reflect.Bool:
		return "boolean"
	}
	return "number"
}

// Sample is a copy of what a release has written.
type Sample struct {
	Release string
	Dir     string    // has loadbalancer.conf, the files that it names, and the folder state
	Time    time.Time // when it was written
}

// Samples returns the first sample of each release, which has sessions, gossip and scaling.
func Samples(t testing.TB) (all []Sample) {
	t.Helper()
	folders, _ := filepath.Glob(path(t, "testdata/*[0-9]"))
	if len(folders) < 2 {
		t.Fatalf("found only the samples %q", folders)
	}
	for _, folder := range folders {
		all = append(all, copySample(t, folder))
	}
	return all
}

// Named returns the sample in one folder of testdata.
func Named(t testing.TB, name string) Sample { return copySample(t, path(t, "testdata/"+name)) }

func copySample(t testing.TB, folder string) Sample {
	s := Sample{Release: filepath.Base(folder), Dir: t.TempDir()}
	err := os.CopyFS(s.Dir, os.DirFS(folder))
	if err == nil {
		s.Time, err = time.Parse(time.RFC3339, s.Read(t, "time"))
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Read returns a file without its last line end; empty: the release has no such file.
func (s Sample) Read(t testing.TB, name string) string {
	text, err := os.ReadFile(filepath.Join(s.Dir, name))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return strings.TrimSuffix(string(text), "\n")
}

// Stored guards JSON files of the folder for state; pattern matches their names.
// What read returns has all values that a release has written. renamed has pairs of an old field and the
// one to which read moves it.
func Stored[T any](t *testing.T, pattern string, read func([]byte) (T, error), renamed ...string) {
	t.Helper()
	files, _ := filepath.Glob(path(t, "testdata/*/state/"+pattern))
	if len(files) == 0 {
		t.Errorf("no release has a sample of %s", pattern)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		v, err := read(text)
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		again, _ := json.Marshal(v)
		for i := 0; i < len(renamed); i += 2 {
			text = []byte(strings.ReplaceAll(string(text), `"`+renamed[i]+`":`, `"`+renamed[i+1]+`":`))
		}
		if lost := missing(values(t, text), values(t, again)); len(lost) > 0 {
			t.Errorf("%s has lost %q", file, lost)
		}
	}
}

// JSON is the argument of Stored for a file that needs no migration.
func JSON[T any](text []byte) (v T, err error) {
	err = json.Unmarshal(text, &v)
	return v, err
}

// values returns all values of a JSON text with their paths.
func values(t testing.TB, text []byte) (all []string) {
	var walk func(path string, v any)
	walk = func(path string, v any) {
		switch v := v.(type) {
		case map[string]any:
			for name, v := range v {
				walk(path+"."+name, v)
			}
		case []any:
			for i, v := range v {
				walk(fmt.Sprint(path, ".", i), v)
			}
		default:
			all = append(all, fmt.Sprint(path, "=", v))
		}
	}
	v, err := JSON[any](text)
	if err != nil {
		t.Fatal(err)
	}
	walk("", v)
	return all
}
