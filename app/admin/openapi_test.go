package admin

import (
	"encoding/json"
	"strings"
	"testing"
)

// TestOpenAPIForGenerators: a generated client can use only what the document has.
func TestOpenAPIForGenerators(t *testing.T) {
	document, _ := json.Marshal(newFixture(t, Config{}).OpenAPIDocument())
	f := func(want string, keys ...string) {
		t.Helper()
		part := document
		for _, key := range keys {
			var object map[string]json.RawMessage
			json.Unmarshal(part, &object)
			part = object[key]
		}
		if !strings.Contains(string(part), want) {
			t.Errorf("%v lacks %s: %s", keys, want, part)
		}
	}
	f(`"text/event-stream"`, "paths", "/api/v1/events", "get", "responses", "200", "content")
	f(`"ETag"`, "paths", "/api/v1/tenants/{tenant}", "get", "responses", "200", "headers")
	f(`"ETag"`, "paths", "/api/v1/tenants", "post", "responses", "201", "headers")
	f(`"name":"records","schema":{"type":"boolean"}`, "paths", usagePath, "get", "parameters")
	f(`["url"]`, "components", "schemas", "ExplainRequest", "required")
}
