package signup

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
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

// scripted returns an application whose API gives these responses in turn, each as "STATUS BODY". calls gets a line for each request.
func scripted(t *testing.T, responses ...string) (app *App, calls *strings.Builder) {
	calls = new(strings.Builder)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(calls, strings.TrimSpace(r.Method+" "+strings.TrimPrefix(r.RequestURI, "/api/v1")+" "+r.Header.Get("If-Match")))
		if len(responses) == 0 {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		status, _ := strconv.Atoi(responses[0][:3])
		w.WriteHeader(status)
		io.WriteString(w, responses[0][3:])
		responses = responses[1:]
	}))
	t.Cleanup(api.Close)
	return &App{API: api.URL, Secret: "whsec_c2VjcmV0", Log: func(string) {}}, calls
}

// send returns the status for a signed form or event.
func send(app *App, path, body string) int {
	now, mac := strconv.FormatInt(time.Now().Unix(), 10), hmac.New(sha256.New, []byte("secret"))
	io.WriteString(mac, "."+now+"."+body)
	r, w := httptest.NewRequest("POST", path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header = http.Header{"Webhook-Timestamp": {now}, "Webhook-Signature": {"v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))},
		"Content-Type": {"application/x-www-form-urlencoded"}}
	app.Handler().ServeHTTP(w, r)
	return w.Code
}

// TestLateEvent: the tenant counts as it is when the event arrives.
func TestLateEvent(t *testing.T) {
	f := func(wantStatus int, wantCalls string, responses ...string) {
		t.Helper()
		app, calls := scripted(t, responses...)
		status := send(app, "/hooks", `{"type": "quota.reached", "data": {"tenant_id": 7, "percent": 100}}`)
		if status != wantStatus || calls.String() != "GET /tenants?id=7\n"+wantCalls {
			t.Errorf("status %d after these calls:\n%s", status, calls)
		}
	}
	const onTrial = `200 {"up": true, "tenants": [{"name": "acme", "id": 7, "plan": "trial", "etag": "e1"}]}`
	f(200, "POST /tenants/acme/state e1\n", onTrial, `200 {}`)
	f(503, "POST /tenants/acme/state e1\n", onTrial, `412 {}`) // it has changed between both calls
	f(200, "", strings.Replace(onTrial, "trial", "pro", 1))
	f(200, "", `200 {"up": true, "tenants": []}`)
	f(503, "", `200 {"up": false, "tenants": []}`) // this load balancer has not met its peers
}

func TestCloseAfterRename(t *testing.T) {
	app, calls := scripted(t, `200 {"up": true, "tenants": [{"name": "bolt", "id": 7}]}`, `200 {}`, `200 {"up": true, "tenants": []}`, `200 {}`)
	app.accounts.Store("a", tenant{Name: "acme", ID: 7})
	first, repeat := send(app, "/close", "account=a"), send(app, "/close", "account=a")
	if first != 200 || repeat != 200 || calls.String() != strings.Repeat("GET /tenants?id=7\nDELETE /tenants/bolt?id=7\n", 2) {
		t.Errorf("statuses %d and %d after these calls:\n%s", first, repeat, calls)
	}
}

// TestDoubleClick: the other request makes its key between the two calls of this one.
func TestDoubleClick(t *testing.T) {
	app, calls := scripted(t, `200 {"name": "acme", "etag": "e1"}`, `412 {}`, `200 {"name": "acme", "etag": "e2"}`, `201 {"key": "k"}`)
	status := send(app, "/signup", "name=acme&attempt=a")
	if status != 201 || calls.String() != "POST /tenants\nPOST /tenants/acme/keys e1\nPOST /tenants\nPOST /tenants/acme/keys e2\n" {
		t.Errorf("status %d after these calls:\n%s", status, calls)
	}
}
