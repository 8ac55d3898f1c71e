package admin

import (
	"reflect"
	"strings"
	"testing"

	"jetway/test/promised"
)

func TestPromisedAPI(t *testing.T) {
	var names []string
	seen := map[reflect.Type]string{}
	fields := func(at string, kind reflect.Type) {
		if kind == nil {
			return
		} else if strings.Contains(at, "/{member}") && seen[kind] != "" { // there are many of these, and all are alike
			names = append(names, at+"like "+seen[kind])
		} else if names = append(names, promised.Fields(at, kind)...); seen[kind] == "" || !strings.Contains(at, "/zones/") {
			seen[kind] = strings.TrimSpace(at)
		}
	}
	for _, op := range newFixture(t, Config{}).ops {
		r := endpointOf(op)
		at := r.Method + " " + r.Path
		names = append(names, at)
		for _, q := range r.query {
			names = append(names, at+"?"+q.Name)
		}
		for i := 0; i < len(r.fields) && r.Body == nil; i++ {
			f := r.fields[i]
			names = append(append(names, at+" body "+f.Name), promised.Fields(at+" body "+f.Name+".", f.Type)...)
		}
		fields(at+" body ", r.Body)
		if r.ContentType == "" && r.Result != reflect.TypeFor[PageState]() { // that joins other responses
			fields(at+" ", r.Result)
		}
	}
	promised.Names(t, "api", names)
}
