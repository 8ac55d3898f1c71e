package cache

import (
	"testing"

	"jetway/proxy/http1"
)

// FuzzCacheControl: nothing before "private" can hide it.
func FuzzCacheControl(f *testing.F) {
	f.Add(`public, max-age="60", x="a,\"b"`)
	f.Add(`x="a\"`)
	f.Fuzz(func(t *testing.T, before string) {
		if d := readDirectives([]http1.Field{{Name: []byte("Cache-Control"), Value: []byte(before + ", private")}}, "cache-control"); d.forbids() == none {
			t.Errorf("the response may be stored: %+v", d)
		}
	})
}
