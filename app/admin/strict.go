package admin

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"jetway/app/order"
	"jetway/internal/problem"
	"jetway/internal/value"
	"jetway/tenant"
)

// readParameters moves the fields of a JSON body into the query, so that the Op and the audit log find them at one
// place. It refuses a change with unknown parameters, because otherwise a misspelled dry_run would execute it.
func (s *Server) readParameters(op *order.Op, r *http.Request) (body requestBody, err error) {
	e := endpointOf(op)
	e.shown = s.opsByPath[op.Path][http.MethodGet]
	switch {
	case op.Method != http.MethodGet:
		err = e.checkQuery(r.URL.RawQuery)
	case e.query != nil:
		err = e.checkFilters(r.URL.RawQuery)
	default:
		return body, s.checkPlainNames(r)
	}
	if err == nil {
		body, err = e.readBody(r)
	}
	return body, cmp.Or(err, s.checkPlainNames(r))
}

// endpoint is an Op with its parameters by place.
type endpoint struct {
	*order.Op
	query   []order.Param // a change takes them also as fields of a JSON body
	fields  []order.Param // that are only in the body
	headers []order.Param
	shown   *order.Op // GET of the same path; nil: there is none
}

func endpointOf(op *order.Op) *endpoint {
	e := &endpoint{Op: op}
	for _, p := range op.Params {
		switch {
		case p.InQuery():
			e.query = append(e.query, p)
		case p.InBody:
			e.fields = append(e.fields, p)
		case p.InHeader:
			e.headers = append(e.headers, p)
		}
	}
	return e
}

// checkPlainNames refuses the two letters outside of ASCII whose lower case is inside. The store refuses a sign-up as
// İzmir, so that name must not reach izmir. In a tenants file, it has always meant izmir.
func (s *Server) checkPlainNames(r *http.Request) error {
	query := r.URL.Query()
	query.Del("host") // a purge converts it as browsers do
	for _, name := range [...]string{"tenant", "tenants", "host"} {
		given := cmp.Or(r.PathValue(name), query.Get(name))
		if strings.ContainsAny(given, "\u0130\u212a") && s.deps.Orders.DirectoryConfig().Store {
			err := fmt.Errorf("%s is %s; expected only letters of ASCII", name, quote(given))
			return &order.FieldError{Field: name, Err: err}
		}
	}
	return nil
}

// requestBody is what remains of a body that readBody has read.
type requestBody struct {
	fields  map[string]jsontext.Value // that cannot be in the query
	shown   map[string]jsontext.Value // see order.Call.Shown
	ignored bool
}

func (r *endpoint) readBody(req *http.Request) (body requestBody, err error) {
	query := req.URL.Query()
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
	case (r.Method == http.MethodPost || r.Method == http.MethodGet) && !r.CanCreate && r.fields == nil &&
		!isMeantAsJSON(req, trimmed):
		return requestBody{ignored: true}, r.checkForm(string(trimmed), query)
	}
	fields, err := order.ReadObject(data)
	if err != nil {
		return body, err
	}
	body.fields, body.shown = map[string]jsontext.Value{}, r.takeShown(fields)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		i, raw := indexOf(r.query, name), fields[name]
		switch {
		case indexOf(r.fields, name) >= 0:
			body.fields[name] = raw
			continue
		case i < 0:
			return body, order.UnknownField(name, namesOf(slices.Concat(r.fields, r.query)))
		case query.Has(name):
			err := fmt.Errorf("both the query and the body have %s; expected it once", quote(name))
			return body, &order.FieldError{Field: name, Err: err}
		}
		text, err := r.query[i].QueryText(raw)
		if err != nil {
			return body, err
		}
		// A null ID must not delete any tenant with the name.
		if string(raw) != "null" || r.query[i].Clears || r.Method == http.MethodDelete {
			query.Set(name, text)
		}
	}
	req.URL.RawQuery = query.Encode()
	return body, nil
}

// takeShown returns nil unless a body is a response that the caller writes back, as schema_version or etag tells. Then
// it takes out the fields that only responses have. In any other body they are mistakes, such as domains for domain.
func (r *endpoint) takeShown(fields map[string]jsontext.Value) map[string]jsontext.Value {
	if r.shown == nil || r.Method == http.MethodGet || r.Method == http.MethodDelete ||
		fields["schema_version"] == nil && fields["etag"] == nil {
		return nil
	}
	shown := map[string]jsontext.Value{}
	for _, name := range slices.Concat(order.FieldNames(r.shown.Result), order.FieldNames(r.Result)) {
		raw := fields[name]
		isParameter := indexOf(r.query, name) >= 0 || indexOf(r.fields, name) >= 0
		if raw != nil && (!isParameter || name == "state" && isOutcome(raw)) {
			shown[name] = raw
			delete(fields, name)
		}
	}
	return shown
}

// isOutcome reports whether a state is that of TenantView, which says whether the directory has the tenant.
func isOutcome(state jsontext.Value) bool {
	name := strings.Trim(string(state), `"`)
	return name == tenant.Known.String() || name == tenant.Inactive.String()
}

// checkForm refuses a form without which a request would do something else than it means.
func (r *endpoint) checkForm(text string, query url.Values) error {
	form, names := readForm(text), namesOf(r.query)
	if r.Method == http.MethodPost { // also if the route has no dry run
		names = append(names, dryRunParameter)
	}
	for _, name := range names {
		matters := func(given string) bool {
			isDry, err := value.Bool(given)
			if name == dryRunParameter {
				return isDry || err != nil // false means what happens anyway
			}
			return name == "tenant" || given != "" && r.Method == http.MethodPost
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
func (r *endpoint) checkFilters(raw string) error {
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

func indexOf(list []order.Param, name string) int {
	return slices.IndexFunc(list, func(p order.Param) bool { return p.Name == name })
}

func (r *endpoint) checkQuery(raw string) error {
	// Query() would silently ignore what it cannot parse.
	query, err := url.ParseQuery(raw)
	if err != nil {
		return errors.New("the query is malformed; expected NAME=VALUE, joined by &")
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
			return &order.FieldError{Field: name, Err: err}
		}
	}
	return nil
}

func namesOf(list []order.Param) (names []string) {
	for _, p := range list {
		names = append(names, p.Name)
	}
	return names
}

// dryRunParameter is the query parameter that prevents a change and only
// returns its result.
const dryRunParameter = "dry_run"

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
