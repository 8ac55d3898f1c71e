package admin

import (
	"encoding"
	"encoding/json"
	"net/http"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"jetway/app/order"
)

// openAPI returns the description of this API.
func (s *Server) openAPI(*order.Call, *none) (*map[string]any, error) {
	return new(s.OpenAPIDocument()), nil
}

// OpenAPIDocument returns the OpenAPI 3.1 description of all endpoints. It is
// generated from the routes and the types of their responses, so it is always
// up to date.
func (s *Server) OpenAPIDocument() map[string]any {
	d := &schemaCollector{schemas: map[string]any{}, names: map[reflect.Type]string{}}
	paths := map[string]any{}
	for _, r := range s.ops {
		if r.Path == pprofPath { // it depends on the configuration
			continue
		}
		entry, _ := paths[r.Path].(map[string]any)
		if entry == nil {
			entry = map[string]any{}
			paths[r.Path] = entry
		}
		op := d.operation(endpointOf(r))
		op["x-access"], op["x-scopes"] = accessOf(r), scopesOf(r)
		entry[strings.ToLower(r.Method)] = op
	}
	failure := d.schema(reflect.TypeFor[ErrorResponse]())
	return map[string]any{
		"openapi": "3.1.0",
		"info": map[string]any{"title": "Jetway admin API", "version": "1",
			"description": "Every JSON response has schema_version. Fields may be added within a version, but no field changes its meaning. " +
				"x-access says who may use an operation: everybody, every user of this machine, or only operators. x-scopes has the scopes of the tokens that may. " +
				"At admin.host, all but /api/v1/whoami needs a token, and /api/v1/health one with the scope all or read."},
		"paths":    paths,
		"security": []any{map[string]any{}, map[string]any{"token": []string{}}},
		"components": map[string]any{
			"schemas":         d.schemas,
			"securitySchemes": map[string]any{"token": map[string]any{"type": "http", "scheme": "bearer"}},
			"responses": map[string]any{"failure": map[string]any{"description": "the request failed; the body says why",
				"content": map[string]any{jsonType: map[string]any{"schema": failure}}}},
		},
	}
}

// accessOf says who may use an Op.
func accessOf(op *order.Op) string {
	switch {
	case op.IsFor(order.Everybody):
		return "everybody"
	case op.IsFor(order.ThisMachine):
		return "this machine"
	}
	return "operators"
}

// schemaCollector collects the schemas that operations refer to.
type schemaCollector struct {
	schemas map[string]any
	names   map[reflect.Type]string
}

// operationID returns a name such as postTenantsByTenantState.
func (r *endpoint) operationID() string {
	id := strings.ToLower(r.Method)
	path := strings.ReplaceAll(strings.TrimPrefix(r.Path, order.APIPath), "{", "by-")
	for _, word := range regexp.MustCompile(`[a-z0-9]+`).FindAllString(path, -1) {
		id += capital(word)
	}
	return id
}

func capital(word string) string { return strings.ToUpper(word[:1]) + word[1:] }

func (d *schemaCollector) operation(r *endpoint) map[string]any {
	kind, content := r.ContentType, map[string]any{}
	if kind == "" {
		kind, content["schema"] = jsonType, d.schema(r.Result)
	}
	success := func(description string) map[string]any {
		contents := map[string]any{kind: content}
		v := map[string]any{"description": description, "content": contents}
		switch r.Result {
		case reflect.TypeFor[EventList]():
			contents["text/event-stream"] = map[string]any{"schema": d.schema(reflect.TypeFor[string]())}
		case reflect.TypeFor[TenantView](), reflect.TypeFor[order.TenantResult]():
			v["headers"] = map[string]any{"ETag": map[string]any{"description": "of a tenant in the store, for If-Match", "schema": d.schema(reflect.TypeFor[string]())}}
		}
		return v
	}
	responses := map[string]any{
		"200":     success("success"),
		"default": map[string]any{"$ref": "#/components/responses/failure"},
	}
	if r.IsFor(order.Everybody) && r.Path != whoamiPath {
		responses["503"] = map[string]any{"description": "not in this state", "content": map[string]any{kind: content}}
	}
	if r.CanCreate {
		responses["201"] = success("created")
	}
	op := map[string]any{"operationId": r.operationID(), "summary": r.Summary, "responses": responses}
	var parameters []any
	for _, m := range regexp.MustCompile(`\{(\w+)\}`).FindAllStringSubmatch(r.Path, -1) {
		parameters = append(parameters, map[string]any{"name": m[1], "in": "path", "required": true, "schema": map[string]any{"type": "string"}})
	}
	for _, q := range r.query {
		p := map[string]any{"name": q.Name, "in": "query", "description": q.Description(), "schema": d.parameter(q)}
		if parameters = append(parameters, p); q.JSONType() == "array" {
			p["explode"] = false
		}
	}
	for _, h := range r.headers {
		parameters = append(parameters, map[string]any{"name": h.Name, "in": "header", "description": h.Description(), "schema": d.parameter(h)})
	}
	if len(parameters) > 0 {
		op["parameters"] = parameters
	}
	if r.Body != nil {
		op["requestBody"] = map[string]any{"required": true,
			"content": map[string]any{jsonType: map[string]any{"schema": d.schema(r.Body)}}}
	} else if fields := slices.Concat(r.fields, r.query); r.Method != http.MethodGet && len(fields) > 0 {
		properties := map[string]any{}
		for _, f := range fields {
			schema := d.parameter(f)
			if kind, has := schema["type"]; has && f.Clears {
				schema["type"] = []any{kind, "null"}
			} else if f.Clears { // a reference
				schema = map[string]any{"anyOf": []any{schema, map[string]any{"type": "null"}}}
			}
			schema["description"], properties[f.Name] = f.Description(), schema
		}
		op["requestBody"] = map[string]any{"content": map[string]any{jsonType: map[string]any{
			"schema": map[string]any{"type": "object", "properties": properties, "additionalProperties": false}}}}
	}
	return op
}

func (d *schemaCollector) parameter(p order.Param) map[string]any {
	switch kind := p.JSONType(); {
	case p.InBody || p.HasNumbers() || kind == "integer":
		return d.schema(p.Type)
	case kind == "array":
		return map[string]any{"type": kind, "items": map[string]any{"type": "string"}}
	default:
		return map[string]any{"type": kind}
	}
}

// schema returns the JSON schema of a Go type, as encoding/json encodes it.
func (d *schemaCollector) schema(t reflect.Type) map[string]any {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return map[string]any{"type": "string", "format": "date-time"}
	case t.Kind() == reflect.Pointer:
		return d.schema(t.Elem())
	case t == reflect.TypeFor[json.RawMessage]():
		return map[string]any{}
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) || reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]()):
		return map[string]any{"type": "string"}
	}
	switch t.Kind() {
	case reflect.String:
		return map[string]any{"type": "string"}
	case reflect.Bool:
		return map[string]any{"type": "boolean"}
	case reflect.Float32, reflect.Float64:
		return map[string]any{"type": "number"}
	case reflect.Slice, reflect.Array:
		if t == reflect.TypeFor[[]byte]() {
			return map[string]any{"type": "string", "format": "byte"}
		}
		return map[string]any{"type": "array", "items": d.schema(t.Elem())}
	case reflect.Map:
		return map[string]any{"type": "object", "additionalProperties": d.schema(t.Elem())}
	case reflect.Interface:
		return map[string]any{}
	case reflect.Struct:
		return d.object(t)
	case reflect.Int64, reflect.Uint64:
		return map[string]any{"type": "integer", "format": "int64"}
	}
	return map[string]any{"type": "integer"}
}

func (d *schemaCollector) object(t reflect.Type) map[string]any {
	if name := d.names[t]; name != "" {
		return map[string]any{"$ref": "#/components/schemas/" + name}
	}
	properties, required := map[string]any{}, []string{}
	schema := map[string]any{"type": "object", "properties": properties}
	if name, _, _ := strings.Cut(t.Name(), "["); name != "" { // before its fields, because a type can contain itself
		for name = capital(name); d.schemas[name] != nil; {
			name = capital(path.Base(t.PkgPath())) + name
		}
		d.schemas[name], d.names[t] = schema, name
	}
	var add func(t reflect.Type)
	add = func(t reflect.Type) {
		for i := range t.NumField() {
			f := t.Field(i)
			name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
			switch {
			case f.Anonymous:
				add(f.Type)
				continue
			case name == "-" || !f.IsExported():
				continue
			case name == "":
				name = f.Name
			}
			properties[name] = d.schema(f.Type)
			if !strings.Contains(options, "omitempty") && !strings.Contains(options, "omitzero") && f.Tag.Get("openapi") != "optional" {
				required = append(required, name)
			}
		}
	}
	add(t)
	if schema["required"] = required; t.Name() == "" {
		return schema
	}
	return d.object(t)
}
