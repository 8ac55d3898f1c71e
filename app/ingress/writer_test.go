package ingress

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/internal/loop"
	"jetway/test/harness"
)

// TestFailingWriteStopsNoOther: the server responds with 500 for the objects of an admission webhook that is down.
func TestFailingWriteStopsNoOther(t *testing.T) {
	var list []write
	for path := range strings.FieldsSeq("/bad1 /bad2 /bad3 /good1 /bad4 /good2") {
		list = append(list, write{path, http.MethodPatch, path, jsonOf(0)})
	}
	w := &writer{leads: func() bool { return true }, changed: make(chan struct{}, 1)}
	w.set(list)
	var written atomic.Int32
	runAgainst(t, http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/bad") {
			out.WriteHeader(http.StatusInternalServerError)
		} else {
			written.Add(1)
		}
	}), w.run)
	harness.Eventually(t, "the others are written once, and the failure is reported", func() bool {
		loop.Signal(w.changed)
		return written.Load() == 2 && w.problem.Load() != nil
	})
}
