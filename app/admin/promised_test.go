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
	fields := func(at string, example any) {
		if kind := reflect.TypeOf(example); kind == nil {
			return
		} else if strings.Contains(at, "/{member}") && seen[kind] != "" { // there are many of these, and all are alike
			names = append(names, at+"like "+seen[kind])
		} else if names = append(names, promised.Fields(at, kind)...); seen[kind] == "" || !strings.Contains(at, "/zones/") {
			seen[kind] = strings.TrimSpace(at)
		}
	}
	for _, r := range newFixture(t, Config{}).routes {
		at := r.method + " " + r.path
		names = append(names, at)
		for _, q := range r.query {
			names = append(names, at+"?"+q.Name)
		}
		for _, f := range r.fields {
			names = append(append(names, at+" body "+f.Name), promised.Fields(at+" body "+f.Name+".", f.Type)...)
		}
		fields(at+" body ", r.body)
		if _, isForPage := r.response.(PageState); !isForPage { // it joins other responses
			fields(at+" ", r.response)
		}
	}
	promised.Names(t, "api", names)
}
