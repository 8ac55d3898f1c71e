package config

import (
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"jetway/tenant"
	"jetway/test/promised"
)

func TestPromisedKeys(t *testing.T) {
	var keys, defaults []string
	inBlock := keysOf(reflect.TypeFor[block]())
	var walk func(path string, s *key)
	walk = func(path string, s *key) {
		for _, k := range s.keys() {
			if inherited := inBlock.find(k.name) != nil; inherited && strings.HasPrefix(path, "services.") {
				continue
			}
			at := path + k.name
			keys = append(keys, at)
			if !k.required {
				keys = append(keys, at+" may be missing")
			}
			words := strings.FieldsFunc(k.tag.Get("words"), func(r rune) bool { return r == ',' })
			for _, word := range words {
				keys = append(keys, at+" = "+word)
			}
			if text, ok := k.tag.Lookup("default"); !k.isSection() && !k.required {
				if calculated := k.tag.Get("missing"); calculated != "" && !strings.Contains(calculated, " ") {
					defaults = append(defaults, fmt.Sprintf("%s %q", at, calculated)) // a value, not a description
				}
				if !ok && len(words) == 2 && !k.isList {
					text = words[0] // the zero value of a bool
				}
				defaults = append(defaults, fmt.Sprintf("%s %q", at, text))
			}
			walk(at+".", k)
		}
	}
	walk("", keysOf(reflect.TypeFor[configFile]()))
	walk("<block>.", inBlock)
	walk("member file ", keysOf(reflect.TypeFor[MemberFile]()))
	walk("tenants file ", keysOf(reflect.TypeFor[tenant.Entry]()))
	promised.Names(t, "key", keys)
	promised.Names(t, "default", defaults)
}

// TestPromisedCopies: the copies of the configuration that a release has saved open after a crash.
func TestPromisedCopies(t *testing.T) {
	opened := 0
	for _, s := range promised.Samples(t) {
		if s.Read(t, "state/"+savedConfig) == "" {
			continue
		}
		c, err := LoadSaved(filepath.Join(s.Dir, "state"), filepath.Join(s.Dir, "loadbalancer.conf"))
		if err != nil {
			t.Fatal(s.Release, err)
		}
		if list, err := c.ReadTenantList(new(tenant.PlanNumbers)); err != nil || list.Len() != strings.Count(s.Read(t, "tenants.csv"), ".com,")-1 { // one was removed
			t.Errorf("%s: %d tenants, %v", s.Release, list.Len(), err)
		}
		opened++
	}
	if opened == 0 {
		t.Error("no sample has a copy")
	}
}
