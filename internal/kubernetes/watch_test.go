package kubernetes

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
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
	w.OnChange = func(before, after *thing) { got = append(got, fmt.Sprint(before, after)) }
	w.Replace(map[string]*thing{"a": {"a", "1"}, "b": {"b", "2"}, "d": {"d", "1"}})
	if slices.Sort(got); strings.Join(got, ", ") != "&{b 1} &{b 2}, &{c 1} <nil>, <nil> &{d 1}" || w.Snapshot()["a"] != kept {
		t.Error(got)
	}
}

// TestLargeObjects: those of one namespace can make a page too long, which must not keep all others from being read.
func TestLargeObjects(t *testing.T) {
	if os.Getenv("JETWAY_LONG") == "" {
		t.Skip("it reads 64 MiB; set JETWAY_LONG=1")
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		limit, _ := strconv.Atoi(r.FormValue("limit"))
		fmt.Fprint(w, `{"kind": "List", "metadata": {"resourceVersion": "1"}, "items": [{"name": "small"}`)
		for range limit - 1 {
			fmt.Fprintf(w, `, {"name": "large", "data": "%s"}`, strings.Repeat("x", 1<<20))
		}
		fmt.Fprint(w, "]}")
	}))
	defer server.Close()
	client, err := mustConnector(t, t.TempDir(), "server: "+server.URL, "token: t").Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	w := Watch[*thing]{Path: "/things"}
	if _, err := w.list(t.Context(), client); err != nil || len(w.Snapshot()) != 2 {
		t.Error(w.Snapshot(), err)
	}
}
