package cli

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// busyJetway refuses the first requests, and takes long for the next.
type busyJetway struct{ refusals int }

func (b *busyJetway) RoundTrip(*http.Request) (*http.Response, error) {
	if b.refusals--; b.refusals >= 0 {
		body := `{"error":"other words","code":"busy"}`
		return &http.Response{StatusCode: http.StatusServiceUnavailable, Body: io.NopCloser(strings.NewReader(body))}, nil
	}
	time.Sleep(10 * time.Second)
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said strings.Builder
		cl := client{baseURL: "http://localhost", http: http.Client{Transport: &busyJetway{2}}, progress: startProgress(&said, "working")}
		if _, err := cl.call(t.Context(), http.MethodPost, "/api/v1/reload"); err != nil {
			t.Error(err)
		}
		cl.progress.end()
		time.Sleep(time.Minute)
		if want := "jetway: working (5s so far)\njetway: working (10s so far)\n"; said.String() != want {
			t.Errorf("got %q", said.String())
		}
	})
}

func TestLongWaitNamesItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said strings.Builder
		cl := client{baseURL: "http://localhost", http: http.Client{Transport: &busyJetway{4}}, progress: startProgress(&said, "working")}
		_, err := cl.call(t.Context(), http.MethodPost, "/api/v1/reload")
		if cl.progress.end(); err != nil || !strings.Contains(said.String(), "jetway: other words; trying again for up to 15 minutes\n") {
			t.Errorf("got %q, %v", said.String(), err)
		}
	})
}
