package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"jetway/app/order"
	"jetway/internal/problem"
	"jetway/internal/value"
)

// withParameters moves the fields of a JSON body into the query, so that handlers and the audit log find them at one
// place. It refuses a change with unknown parameters, because otherwise a misspelled dry_run would execute it.
func (r *route) withParameters(handle http.HandlerFunc) http.HandlerFunc {
	if r.method == http.MethodGet && r.query == nil {
		return handle
	}
	return func(w http.ResponseWriter, req *http.Request) {
		var body requestBody
		query, err := r.checkQuery(req.URL.RawQuery)
		if r.method == http.MethodGet {
			query, err = req.URL.Query(), r.checkFilters(req.URL.RawQuery)
		}
		if err == nil && r.body == nil {
			body, err = r.readBody(req, query)
		}
		if err != nil {
			respondRefusal(w, err)
			return
		}
		handle(w, req.WithContext(context.WithValue(req.Context(), bodyKey{}, body)))
	}
}

// withPlainNames refuses the two letters outside of ASCII whose lower case is inside. The store refuses a sign-up as İzmir, so that
// name must not reach izmir. In a tenants file, it has always meant izmir.
func (s *Server) withPlainNames(handle http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		query.Del("host") // a purge converts it as browsers do
		for _, name := range [...]string{"tenant", "tenants", "host"} {
			if given := cmp.Or(r.PathValue(name), query.Get(name)); strings.ContainsAny(given, "\u0130\u212a") && s.deps.Orders.DirectoryConfig().Store {
				respondRefusal(w, &order.FieldError{Field: name, Err: fmt.Errorf("%s is %s; expected only letters of ASCII", name, quote(given))})
				return
			}
		}
		handle(w, r)
	}
}

// requestBody is what remains of a body that readBody has read.
type requestBody struct {
	fields  map[string]json.RawMessage // that cannot be in the query
	ignored bool
}

type bodyKey struct{}

func (r *route) readBody(req *http.Request, query url.Values) (body requestBody, err error) {
	data, err := io.ReadAll(req.Body)
	if large, is := errors.AsType[*http.MaxBytesError](err); is {
		return body, &order.Refusal{Status: http.StatusRequestEntityTooLarge, Err: fmt.Errorf("the body is larger than %d bytes", large.Limit)}
	} else if errors.Is(err, errProofEnded) {
		return body, &order.Refusal{Status: http.StatusUnauthorized, Err: err}
	} else if problem.CodeOf(err) == problem.Busy {
		return body, err
	} else if err != nil {
		return body, &order.Refusal{Status: http.StatusBadRequest, Err: fmt.Errorf("cannot read the body: %w", err)}
	}
	switch trimmed := bytes.TrimSpace(data); {
	case len(trimmed) == 0 || string(trimmed) == "null":
		return body, nil
	case (r.method == http.MethodPost || r.method == http.MethodGet) && !r.creates && r.fields == nil && !isMeantAsJSON(req, trimmed): // as in earlier releases
		return requestBody{ignored: true}, r.checkForm(string(trimmed), query)
	}
	fields, err := order.ReadObject(data)
	if err != nil {
		return body, err
	}
	body.fields = map[string]json.RawMessage{}
	for _, f := range fields {
		i := indexOf(r.query, f.Name)
		switch {
		case indexOf(r.fields, f.Name) >= 0:
			body.fields[f.Name] = f.Value
			continue
		case i < 0:
			return body, order.UnknownField(f.Name, namesOf(slices.Concat(r.fields, r.query)))
		case query.Has(f.Name):
			return body, &order.FieldError{Field: f.Name, Err: fmt.Errorf("both the query and the body have %s; expected it once", quote(f.Name))}
		}
		text, err := r.query[i].QueryText(f.Value)
		if err != nil {
			return body, err
		}
		if string(f.Value) != "null" || r.query[i].Clears || r.method == http.MethodDelete { // a null ID must not delete any tenant with the name
			query.Set(f.Name, text)
		}
	}
	req.URL.RawQuery = query.Encode()
	return body, nil
}

// checkForm refuses a form without which a request would do something else than it means.
func (r *route) checkForm(text string, query url.Values) error {
	form, names := readForm(text), namesOf(r.query)
	if r.method == http.MethodPost { // also if the route has no dry run
		names = append(names, dryRunParameter)
	}
	for _, name := range names {
		matters := func(given string) bool {
			isDry, err := value.Bool(given)
			if name == dryRunParameter {
				return isDry || err != nil // false means what happens anyway
			}
			return name == "tenant" || given != "" && r.method == http.MethodPost
		}
		if slices.ContainsFunc(form[name], matters) && !query.Has(name) {
			return &order.FieldError{Field: name, Err: fmt.Errorf("%s is in a form; expected it in the query, or in a JSON body", quote(name))}
		}
	}
	return nil
}

// readForm returns the fields of a form in either encoding, as far as it is valid.
func readForm(text string) url.Values {
	form, _ := url.ParseQuery(text)
	_, rest, hasParts := strings.Cut("\n"+text, "\n--") // the content type can be wrong
	boundary, _, _ := strings.Cut(rest, "\n")
	if !hasParts {
		return form
	}
	parts := multipart.NewReader(strings.NewReader(text), strings.TrimSpace(boundary))
	for part, err := parts.NextPart(); err == nil; part, err = parts.NextPart() {
		content, _ := io.ReadAll(part)
		form.Add(part.FormName(), string(content))
	}
	return form
}

// checkFilters refuses a known parameter that is malformed, and another word for the tenant. Without it, the response could have the bills of all tenants.
func (r *route) checkFilters(raw string) error {
	query, _ := url.ParseQuery(raw) // the loop finds what is malformed
	for _, name := range [...]string{"tenant", "tenants"} {
		if given := query[name]; indexOf(r.query, name) >= 0 && len(given) > 1 && given[0] == "" {
			return &order.FieldError{Field: name, Err: fmt.Errorf("the query has %s %d times; expected it once", quote(name), len(given))}
		}
	}
	for pair := range strings.SplitSeq(raw, "&") {
		given, text, _ := strings.Cut(pair, "=")
		given, _ = url.QueryUnescape(given) // a malformed name is no known one
		if name, _, isList := strings.Cut(given, "["); isList && indexOf(r.query, name) >= 0 {
			return &order.FieldError{Field: name, Err: fmt.Errorf("parameter %s is a list; expected %s=VALUE", quote(name), name)}
		}
		if i := max(indexOf(r.query, "tenant"), indexOf(r.query, "tenants"), indexOf(r.query, "search")); i >= 0 && indexOf(r.query, given) < 0 && meansTenant(given) && text != "" {
			return &order.FieldError{Field: given, Err: problem.UnknownParameter.Mark(fmt.Errorf("unknown query parameter %s; expected %s=NAME", quote(given), r.query[i].Name))}
		}
		_, err := url.ParseQuery(pair)
		for part := range strings.SplitSeq(pair, ";") {
			if name, _, _ := strings.Cut(part, "="); err != nil && indexOf(r.query, name) >= 0 {
				return &order.FieldError{Field: name, Err: fmt.Errorf("parameter %s is malformed; expected %%25 for a percent sign, and %%3B for a semicolon", quote(name))}
			}
		}
	}
	return nil
}

func meansTenant(parameter string) bool {
	word := strings.NewReplacer("_", "", "-", "", "[", "", "]", "", "$", "").Replace(strings.ToLower(parameter))
	return strings.Contains(word, "tenant") || strings.HasPrefix(word, "filter") || slices.Contains([]string{"id", "ids", "textid", "name", "names", "search", "q", "query"}, word)
}

// isMeantAsJSON tells JSON, also broken JSON, from a form. curl calls both a form.
func isMeantAsJSON(r *http.Request, body []byte) bool {
	return strings.Contains(strings.ToLower(r.Header.Get("Content-Type")), "json") || body[0] == '[' || body[0] == '"' ||
		bytes.Contains(body[:min(len(body), 8)], []byte("{")) // also after a byte order mark or a quote
}

func indexOf(list []parameter, name string) int {
	return slices.IndexFunc(list, func(p parameter) bool { return p.Name == name })
}

func (r *route) checkQuery(raw string) (url.Values, error) {
	// Query() would silently ignore what it cannot parse.
	query, err := url.ParseQuery(raw)
	if err != nil {
		return nil, errors.New("the query is malformed; expected NAME=VALUE, joined by &")
	}
	for name, values := range query {
		switch _, notBool := value.Bool(values[0]); {
		case indexOf(r.fields, name) >= 0:
			err = fmt.Errorf("%s is in the query; expected it in a JSON body", quote(name))
		case indexOf(r.query, name) < 0:
			err = problem.UnknownParameter.Mark(fmt.Errorf("unknown query parameter %s; expected %s", quote(name), cmp.Or(strings.Join(namesOf(r.query), " or "), "none")))
		case len(values) > 1:
			err = fmt.Errorf("the query has %s %d times; expected it once", quote(name), len(values))
		case name == dryRunParameter && notBool != nil:
			err = fmt.Errorf("parameter %q is %s; expected 1 or 0", dryRunParameter, quote(values[0]))
		}
		if err != nil {
			return nil, &order.FieldError{Field: name, Err: err}
		}
	}
	return query, nil
}

func namesOf(list []parameter) (names []string) {
	for _, p := range list {
		names = append(names, p.Name)
	}
	return names
}

// dryRunParameter is the query parameter that prevents a change and only
// returns its result.
const dryRunParameter = "dry_run"

// isDryRun reports whether the request must not change anything.
func isDryRun(r *http.Request) bool {
	dry, _ := value.Bool(r.URL.Query().Get(dryRunParameter)) // checkQuery has checked it
	return dry
}

// noRedirects responds with 404 to paths that http.ServeMux would redirect. A
// change must not be sent to another address than the client has used.
func noRedirects(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := r.URL.EscapedPath()
		if clean := path.Clean(p); p != clean && p != clean+"/" {
			respondNoEndpoint(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func respondNoEndpoint(w http.ResponseWriter, _ *http.Request) {
	respondFailure(w, http.StatusNotFound, problem.UnknownEndpoint.Mark(errors.New("no such endpoint; /api/v1/openapi.json lists all endpoints")))
}
