package signup

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestStrangers: only Jetway's events count, and what it says of a name stays text. "jetway demo --check" tests the rest.
func TestStrangers(t *testing.T) {
	calls := 0
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		calls++
		w.WriteHeader(http.StatusUnprocessableEntity)
		io.WriteString(w, `{"error": "<script> is no name"}`)
	}))
	defer api.Close()
	app := (&App{API: api.URL, Secret: "whsec_c2VjcmV0"}).Handler()
	post := func(path, body string) *httptest.ResponseRecorder {
		r, w := httptest.NewRequest("POST", path, strings.NewReader(body)), httptest.NewRecorder()
		r.Header = http.Header{"Webhook-Timestamp": {strconv.FormatInt(time.Now().Unix(), 10)}, "Webhook-Signature": {"v1,AAAA"}}
		app.ServeHTTP(w, r)
		return w
	}
	if w := post("/hooks", `{"type": "quota.reached", "data": {"tenant_id": 1, "percent": 100}}`); w.Code != 401 || post("/close", "").Code != 404 || calls > 0 {
		t.Errorf("status %d, and %d calls of the API", w.Code, calls)
	}
	if body := post("/signup", "").Body.String(); !strings.Contains(body, "&lt;script&gt; is no name") {
		t.Error(body)
	}
}
