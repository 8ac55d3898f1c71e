package kubernetes

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"jetway/test/harness"
)

func TestLimitedReader(t *testing.T) {
	r := &limitedReader{r: strings.NewReader(strings.Repeat("x", 100)), left: 10}
	if data, err := io.ReadAll(r); len(data) != 10 || err == nil {
		t.Fatalf("read %d bytes, %v", len(data), err)
	}
}

type thing struct{ Name, Version string }

func (o *thing) Key() string { return o.Name }

// TestReplace: a list reports each difference once, and keeps the objects that have not changed.
func TestReplace(t *testing.T) {
	var got []string
	w := Watch[*thing]{Same: func(a, b *thing) bool { return *a == *b }}
	kept := &thing{"a", "1"}
	w.Replace(map[string]*thing{"a": kept, "b": {"b", "1"}, "c": {"c", "1"}})
	w.OnChange = func(before, after *thing, _ bool) { got = append(got, fmt.Sprint(before, after)) }
	w.Replace(map[string]*thing{"a": {"a", "1"}, "b": {"b", "2"}, "d": {"d", "1"}})
	if slices.Sort(got); strings.Join(got, ", ") != "&{b 1} &{b 2}, &{c 1} <nil>, <nil> &{d 1}" || w.Snapshot()["a"] != kept {
		t.Error(got)
	}
}

// listFrom returns the names that a list has after this response.
func listFrom(t *testing.T, respond http.HandlerFunc) ([]string, error) {
	t.Helper()
	server := httptest.NewServer(respond)
	defer server.Close()
	client, err := mustConnector(t, t.TempDir(), "server: "+server.URL, "token: t").Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	w := Watch[*thing]{Path: "/things"}
	_, err = w.list(t.Context(), client)
	return slices.Sorted(maps.Keys(w.Snapshot())), err
}

const listBegin = `{"kind": "List", "metadata": {"resourceVersion": "1"}, "items": [{"name": "small"}`

// TestLargeObjects: those of one namespace must neither keep all others from being read, nor use up the memory.
func TestLargeObjects(t *testing.T) {
	harness.Thorough(t)
	count := 16
	if os.Getenv("JETWAY_LONG") != "" {
		count = 199 // a full page
	}
	large := fmt.Appendf(nil, `, {"name": "large", "data": "%s"}`, strings.Repeat("x", 1<<20))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	names, err := listFrom(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, listBegin)
		for range count {
			w.Write(large)
		}
		fmt.Fprint(w, "]}")
	})
	if err != nil || len(names) != 2 {
		t.Error(names, err)
	}
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 16<<20 {
		t.Errorf("%d objects of 1 MiB have needed %d MiB", count, used>>20)
	}
}

// TestFormsOfList: only a complete list replaces the objects.
func TestFormsOfList(t *testing.T) {
	harness.Thorough(t)
	f := func(text, want string) {
		t.Helper()
		names, err := listFrom(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, text) })
		if got := fmt.Sprint(names, err == nil); got != want {
			t.Errorf("%.100s: got %s (%v), want %s", text, got, err, want)
		}
	}
	f(listBegin+"]}", "[small] true")
	f(`{"apiVersion": "v1", "items": [{"name": "a"}, {"name": "b"}], "kind": "List", "metadata": {"resourceVersion": "1"}}`, "[a b] true")
	f(`{"kind": "List", "metadata": {"resourceVersion": "1"}, "items": null}`, "[] true")
	f(`{"kind": "List", "metadata": {"resourceVersion": "1"}, "items": {}}`, "[] false")
	f(`{"kind": "Status", "metadata": {}}`, "[] false")
	f(`["kind", "List", "metadata", {"resourceVersion": "1"}]`, "[] false")
	f(listBegin, "[] false")
	f(listBegin+"]", "[] false")
	f("", "[] false")
	f(listBegin+`, {"name": "`+strings.Repeat("x", 17<<20)+`"}]}`, "[] false")
}
