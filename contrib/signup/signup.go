// Package signup is a small application that lets customers sign up at Jetway. Copy what you need.
//
// It creates a tenant on the plan "trial" and gives it an API key. When a webhook says that the trial is used up, it suspends
// the tenant. A customer can close the account, which deletes the tenant. "jetway demo signup" shows all this, and
// "go run ./contrib/signup/cmd" runs it beside your own Jetway.
package signup

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// trial is the plan of new customers.
const trial = "trial"

// errChanged means that the ETag in If-Match is no longer that of the tenant.
var errChanged = errors.New("the account has just changed; please try again")

// App is the application.
type App struct {
	API    string       // of a load balancer, such as http://127.0.0.1:9280
	Token  string       // with the scope "tenants"
	Secret string       // of the webhook, which begins with whsec_
	Log    func(string) // says what has happened

	accounts sync.Map // from the secret with which a customer closes an account to its tenant; a real one has a database
}

type tenant struct {
	Name string `json:"name"`
	ID   int64  `json:"id"`
	Plan string `json:"plan"`
	ETag string `json:"etag"`
}

// Handler returns its pages, and /hooks for the webhook.
func (a *App) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { show(w, http.StatusOK, page{Attempt: rand.Text()}) })
	mux.HandleFunc("POST /signup", a.signUp)
	mux.HandleFunc("POST /close", a.close)
	mux.HandleFunc("POST /hooks", a.hook)
	return mux
}

func (a *App) signUp(w http.ResponseWriter, r *http.Request) {
	name, attempt := r.PostFormValue("name"), r.PostFormValue("attempt")
	t, key, err := a.create(r.Context(), name, attempt)
	if errors.Is(err, errChanged) { // after a double click, the other request has given the tenant a key
		t, key, err = a.create(r.Context(), name, attempt)
	}
	if err != nil {
		show(w, http.StatusUnprocessableEntity, page{Message: err.Error(), Attempt: attempt})
		return
	}
	account := rand.Text()
	a.accounts.Store(account, t)
	a.Log(t.Name + " has signed up")
	show(w, http.StatusCreated, page{Message: "Welcome, " + t.Name + ".", Key: key, Account: account})
}

// create makes a tenant and a key. Each form has its own attempt. So a customer who sends it twice gets one tenant, and another
// customer never gets that one.
func (a *App) create(ctx context.Context, name, attempt string) (t tenant, key string, err error) {
	err = a.call(ctx, "POST", "/tenants", map[string]string{"name": name, "plan": trial}, &t, "Idempotency-Key", url.QueryEscape(attempt))
	var made struct{ Key string }
	if err == nil {
		err = a.call(ctx, "POST", "/tenants/"+t.Name+"/keys", map[string]string{"name": "sign-up"}, &made, "If-Match", t.ETag)
	}
	return t, made.Key, err
}

func (a *App) close(w http.ResponseWriter, r *http.Request) {
	account := r.PostFormValue("account")
	found, has := a.accounts.Load(account)
	if !has {
		show(w, http.StatusNotFound, page{Message: "There is no such account."})
		return
	}
	t := found.(tenant)
	now, err := a.find(r.Context(), t.ID)
	if now != nil { // it can have another name
		t = *now
		a.accounts.Store(account, t)
	}
	if err == nil {
		err = a.call(r.Context(), "DELETE", fmt.Sprintf("/tenants/%s?id=%d", t.Name, t.ID), nil, &struct{}{})
	}
	if err != nil {
		show(w, http.StatusServiceUnavailable, page{Message: err.Error()})
		return
	}
	a.Log(t.Name + " is deleted")
	show(w, http.StatusOK, page{Message: "Your account is closed."})
}

func (a *App) hook(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
	var event struct {
		Type string
		Data struct {
			ID      int64 `json:"tenant_id"`
			Percent int
		}
	}
	if err != nil || !a.isSigned(r.Header, body) || json.Unmarshal(body, &event) != nil {
		http.Error(w, "this is not from Jetway", http.StatusUnauthorized)
		return
	}
	if event.Type == "quota.reached" && event.Data.Percent == 100 && event.Data.ID != 0 {
		if err := a.suspend(r.Context(), event.Data.ID); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable) // Jetway sends it again
		}
	}
}

// suspend ends a trial. An event can come late, when the customer has paid for another plan, or another customer has the name.
func (a *App) suspend(ctx context.Context, id int64) error {
	t, err := a.find(ctx, id)
	if err != nil || t == nil || t.Plan != trial {
		return err
	}
	state := struct {
		State   string `json:"state"`
		Status  int    `json:"status"`
		Message string `json:"message"`
	}{"suspended", http.StatusPaymentRequired, "Your trial is used up."}
	err = a.call(ctx, "POST", "/tenants/"+t.Name+"/state", state, &struct{}{}, "If-Match", t.ETag)
	if err == nil {
		a.Log(t.Name + " has used up its quota, and is suspended")
	}
	return err
}

// find returns a tenant as it is now, or nil if the load balancer has none with this ID.
func (a *App) find(ctx context.Context, id int64) (*tenant, error) {
	var list struct {
		Up      bool
		Tenants []tenant
	}
	switch err := a.call(ctx, "GET", fmt.Sprint("/tenants?id=", id), nil, &list); {
	case err != nil:
		return nil, err
	case len(list.Tenants) > 0:
		return &list.Tenants[0], nil
	case !list.Up:
		return nil, errors.New("the load balancer does not know all tenants yet")
	}
	return nil, nil
}

// isSigned checks a signature of Standard Webhooks. Most languages have a library for this.
func (a *App) isSigned(h http.Header, body []byte) bool {
	key, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(a.Secret, "whsec_"))
	sent, _ := strconv.ParseInt(h.Get("Webhook-Timestamp"), 10, 64)
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%d.%s", h.Get("Webhook-Id"), sent, body)
	want := "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	return len(key) > 0 && time.Since(time.Unix(sent, 0)).Abs() < 5*time.Minute &&
		slices.ContainsFunc(strings.Fields(h.Get("Webhook-Signature")), func(s string) bool { return hmac.Equal([]byte(s), []byte(want)) })
}

// call sends a request to the API. header can have the name and the value of one.
func (a *App) call(ctx context.Context, method, path string, body, into any, header ...string) error {
	var content []byte
	if body != nil {
		content, _ = json.Marshal(body) // it has only plain values
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, a.API+"/api/v1"+path, bytes.NewReader(content))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+a.Token)
	if header != nil {
		req.Header.Set(header[0], header[1])
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode/100 == 2 {
		return json.NewDecoder(res.Body).Decode(into)
	}
	if res.StatusCode == http.StatusPreconditionFailed {
		return errChanged
	}
	refusal := struct{ Error string }{res.Status}
	json.NewDecoder(res.Body).Decode(&refusal) // otherwise the status says why
	return errors.New(refusal.Error)
}

type page struct{ Message, Attempt, Key, Account string }

const pageText = `<!doctype html><title>Sign up</title><p>{{.Message}}</p>
{{if .Attempt}}<form method="post" action="signup"><input type="hidden" name="attempt" value="{{.Attempt}}">
<label>Name of your account <input name="name" required></label> <button>Sign up</button></form>{{end}}
{{if .Key}}<p>Your API key is <code>{{.Key}}</code>. It is not shown again.</p>
<form method="post" action="close"><input type="hidden" name="account" value="{{.Account}}"><button>Close the account</button></form>{{end}}
`

func show(w http.ResponseWriter, status int, p page) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	template.Must(template.New("page").Parse(pageText)).Execute(w, p) // after an error, the client has left
}
