package order

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"testing"
)

// FuzzObject: a body has the fields that package json finds in it.
func FuzzObject(f *testing.F) {
	f.Add([]byte(` {"name": "a\"b", "hosts": [{"host": "]"}, null], "id" : 1e3 } `))
	f.Fuzz(func(t *testing.T, body []byte) {
		fields, err := ReadObject(body)
		if err != nil || !jsontext.Value(body).IsValid() {
			return
		}
		var want map[string]json.RawMessage
		if err := json.Unmarshal(body, &want); err != nil || len(want) != len(fields) {
			t.Fatalf("got %q, want %q, %v", fields, want, err)
		}
		for name, value := range fields {
			if !bytes.Equal(value, want[name]) {
				t.Errorf("%q is %q, want %q", name, value, want[name])
			}
		}
	})
}
