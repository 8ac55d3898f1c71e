package admin

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"jetway/app/order"
)

type wallInput struct {
	Wall  string        `path:"wall" json:"-"`
	Match string        `header:"If-Match" json:",omitempty"`
	Color *string       `query:"color" json:",omitempty"`
	Coats *int          `query:"coats" max:"3" json:",omitempty"`
	Wet   *bool         `query:"wet" json:",omitempty"`
	Dry   time.Duration `query:"dry" json:",omitempty"`
	Rooms []string      `query:"rooms" json:",omitempty"`
	Tags  *[]string     `body:"tags" json:",omitempty"`
	Doors []struct {
		Name  order.Line       `json:"name"`
		Sizes map[string]int64 `json:"sizes"`
		Locks *int             `json:"locks,omitempty"`
		Sign  *string          `json:"sign,omitempty"`
	} `body:"doors" json:",omitempty"`
}

func TestJSONBodies(t *testing.T) {
	type result struct{ order.Head }
	var got string
	paint := func(c *order.Call, in *wallInput) (*result, error) {
		if c.SetHeader("ETag", `"2"`); in.Match == `"1"` {
			return nil, &order.Refusal{Status: http.StatusPreconditionFailed, Err: errors.New("it has changed")}
		}
		text, _ := json.Marshal(in)
		got, c.Status = string(text), http.StatusCreated
		return &result{}, nil
	}
	s := newFixture(t, Config{})
	s.deps.Orders.Add(order.Kind{Ops: []*order.Op{order.Patch("/walls/{wall}", "", paint).ForTenants(), order.Put("/walls/{wall}", "", paint).ForTenants().WithBodyMax(1 << 20),
		order.Delete("/walls/{wall}", "", paint).ForTenants(), order.Post("/walls/{wall}/paint", "", func(c *order.Call, in *struct {
			Coats *int `query:"coats"`
		}) (*result, error) {
			return paint(c, &wallInput{Coats: in.Coats})
		}).ForTenants()}})
	s.auth.Load().tokens, _ = ParseTokens("0123456789abcdef")
	handler, _ := s.handler()
	send := func(request, body, match string) *httptest.ResponseRecorder {
		method, path, _ := strings.Cut(request, " ")
		r, w := httptest.NewRequest(method, "/api/v1"+path, strings.NewReader(body)), httptest.NewRecorder()
		r.Header = http.Header{"Authorization": {"Bearer 0123456789abcdef"}, "Content-Type": {"application/x-www-form-urlencoded"}}
		if match != "" {
			r.Header.Set("If-Match", match)
		}
		got = ""
		handler.ServeHTTP(w, r)
		return w
	}
	// want is the input, or the field of the error.
	f := func(request, body string, status int, want string) {
		t.Helper()
		w := send(request, body, "")
		var failure ErrorResponse
		if json.Unmarshal(w.Body.Bytes(), &failure); w.Code != status || got+failure.Field != want || !strings.Contains(failure.Error, failure.Field[:min(1, len(failure.Field))]) {
			t.Errorf("%s %.80s: %d %s with input %s", request, body, w.Code, w.Body, got)
		}
	}
	const patch, post = "PATCH /walls/n", "POST /walls/n/paint"
	f(patch, ``, 201, `{}`)
	f(patch+"?coats=2", ` {"color": "a&b\ud83d\ude00", "dry": "1s", "rooms": ["a", "b"]} `, 201, `{"Color":"a\u0026b😀","Coats":2,"Dry":1000000000,"Rooms":["a","b"]}`)
	f(patch, `{"color":null,"coats":"","tags":null}`, 201, `{"Color":"","Coats":0,"Tags":null}`)
	f(patch, `{"wet":null}`, 201, `{}`)
	f(patch+"?wet=", ``, 201, `{}`)
	f(patch, `{"wet":false}`, 201, `{"Wet":false}`)
	f(patch+"?color=", `{"tags":[]}`, 201, `{"Color":"","Tags":[]}`)
	f("DELETE /walls/n", `{"doors":[{"name":"a:\"}","sizes":{"x":1}},{}]}`, 201, `{"Doors":[{"name":"a:\"}","sizes":{"x":1}},{"name":"","sizes":null}]}`)
	f(patch, `{"doors":[{"sizes":{"x":null,"y":0},"locks":null},{"sign":""},{"locks":0}]}`, 201,
		`{"Doors":[{"name":"","sizes":{"y":0}},{"name":"","sizes":null,"sign":""},{"name":"","sizes":null,"locks":0}]}`)
	f(patch+"?color=a", `{"color":"a"}`, 422, "color")
	f(patch+"?tags=a", ``, 422, "tags")
	for body, field := range map[string]string{
		`{"Color":"a"}`: "Color", `{"wall":"s"}`: "wall", `{"color":"a","\u0063olor":"a"}`: "color", `{"color":1}`: "color", "{\"color\":\"\xff\"}": "color",
		`{"color":"\ud800"}`: "color", `{"color":"\ud800\u0041"}`: "color", `{"coats":"2"}`: "coats", `{"coats":1.5}`: "coats", `{"coats":4}`: "coats", `{"dry":5}`: "dry",
		`{"rooms":["a,b"]}`: "rooms[0]", `{"tags":["a",null]}`: "tags[1]", `{"tags":"a"}`: "tags", `{"doors":[{"Name":"a"}]}`: "doors[0].Name",
		`{"doors":[{"locks":""}]}`:    "doors[0].locks",
		`{"doors":[{"name":"a\nb"}]}`: "doors[0].name", `{"doors":[{"sizes":{"x":1,"x":1}}]}`: "doors[0].sizes.x", `{"doors":[{"sizes":{"x":true}}]}`: "doors[0].sizes.x",
	} {
		f(patch, body, 422, field)
	}
	for _, body := range []string{`{} {}`, "\uFEFF{}", `{"coats":1`, `[]`, `'{"coats":1}'`, "\xff\xfe{\x00}\x00"} {
		f(patch, body, 400, "")
		f(post, body, 400, "")
	}
	f(patch, `color=red`, 400, "")
	f(post, `coats=1`, 422, "coats")
	f(post, `other=1&coats=`, 201, `{}`)
	f(post, `{"coats":null}`, 201, `{}`)
	large := "{" + strings.Repeat(" ", bodySizeMax) + "}"
	f(patch, large, 413, "")
	f("PUT /walls/n", large, 201, `{}`)
	f("POST /members/w2/eject", `{"for":"never"}`, 422, "for")
	for body, field := range map[string]string{`{"level":"info","level":"warn"}`: "level", `{"level":1}`: "level", `{"levl":"info"}`: "levl", "{\"level\":\"\xff\"}": "level"} {
		f("POST /log-level", body, 422, field)
	}
	f("POST /sessions/count", `{"groups": [{}, {"members": [true]}]}`, 422, "groups[1].members[0]")
	f("GET /tenants", `{"top":"all"}`, 422, "top")
	f("GET /usage?tenant=a%", "", 422, "tenant")
	f("GET /usage?x=1;tenant=a", "", 422, "tenant")
	f("POST /reload", "--b\r\nContent-Disposition: form-data; name=\"dry_run\"\r\n\r\n1\r\n--b--", 422, "dry_run")
	f("POST /members/w2/eject", "for=1s", 422, "for")
	f("POST /reload", "a preamble\r\n--b\r\nContent-Disposition: form-data; name=dry_run\r\n\r\n1\r\n--b--", 422, "dry_run")
	f("POST /tenants/a/state?state=suspended", "dry_run=true", 422, "dry_run")
	f("POST /reload", "dry_run=true", 422, "dry_run")
	f("POST /reload", "dry_run=0&dry_run=1", 422, "dry_run")
	f("POST /blocks?address=192.0.2.1", "tenant=a", 422, "tenant")
	f("POST /reload", `{"dryrun":true}`, 422, "dryrun")
	if w := send("POST /members/w2/eject", `{"dry_run":true}`, ""); !strings.Contains(w.Body.String(), `"dry_run": true`) {
		t.Errorf("a dry run: %s", w.Body)
	}
	if w := send(patch, "", `"1"`); w.Code != 412 || w.Header().Get("ETag") != `"2"` {
		t.Errorf("If-Match: %d %v", w.Code, w.Header())
	}
	if s.state = Draining; send(patch, "", "").Header().Get("Retry-After") == "" || got != "" {
		t.Error("while it stops, a change has no Retry-After, or was made")
	}
}

// TestEmptyChoice: a script whose list or variable is empty must not reach more tenants than it means.
func TestEmptyChoice(t *testing.T) {
	s := newFixture(t, Config{})
	f := func(path, body, want string) {
		t.Helper()
		r := request("POST", "/api/v1"+path)
		r.Body = io.NopCloser(strings.NewReader(body))
		if w := s.do(r); !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s %s: %d %s; want %s", path, body, w.Code, w.Body, want)
		}
	}
	const advance, accepted = "/services/app/release/advance", "has no release"
	f(advance+"?percent=0", "", `"field": "percent"`)
	f(advance+"?plans=,", "", `"field": "plans"`)
	f(advance, `{"tenants":[]}`, `"field": "tenants"`)
	f(advance, `{"tenants":null,"percent":null}`, accepted)
	f(advance, `{"tenants":[],"percent":5}`, accepted)
	f(advance+"?percent=0&plans=gold", "", accepted)
	f("/blocks?address=192.0.2.1&tenant=", "", `"field": "tenant"`)
	f("/members/w2/eject", "dry_run=false", `"dry_run": false`)
	f("/members/w2/eject", "--b\r\nContent-Disposition: form-data; name=\"dry_run\"\r\n\r\nfalse\r\n--b--", `"dry_run": false`)
	f("/cache/purge?tenant=a,b", "", "one at a time")
	f("/cache/purge?host=a.test,b.test", "", "one at a time")
	f("/blocks/end", `{"address":"192.0.2.1","tenant":""}`, `"field": "tenant"`)
	f("/blocks", `{"address":"192.0.2.1","tenant":null}`, `"count": 1`)
	if w := s.do(request("DELETE", "/api/v1/tenants/acme?id=")); !strings.Contains(w.Body.String(), `"field": "id"`) {
		t.Errorf("a deletion with an empty ID: %d %s", w.Code, w.Body)
	}
}
