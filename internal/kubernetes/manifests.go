package kubernetes

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"k8s.io/apimachinery/pkg/util/yaml"
)

// Manifest is one object of a file.
type Manifest struct {
	APIVersion, Kind string
	Metadata         struct{ Namespace, Name string }
	JSON             json.RawMessage `json:"-"`
}

// ParseManifests reads YAML or JSON as kubectl does, also lists. It leaves out documents that are no objects.
func ParseManifests(text []byte) (list []Manifest, _ error) {
	decoder := yaml.NewYAMLOrJSONDecoder(bytes.NewReader(text), 4096)
	for n := 1; ; n++ {
		var document json.RawMessage
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return list, nil
		} else if err != nil {
			return nil, fmt.Errorf("document %d: %s", n, printable(strings.TrimPrefix(err.Error(), "error converting YAML to JSON: yaml: ")))
		}
		list = appendManifests(list, document, Manifest{})
	}
}

// appendManifests appends an object, or the items of a list. These need not have their own kind.
func appendManifests(list []Manifest, document json.RawMessage, m Manifest) []Manifest {
	var more struct{ Items []json.RawMessage }
	json.Unmarshal(document, &m) // what has another form has no kind then
	kind, isList := strings.CutSuffix(m.Kind, "List")
	if m.JSON = document; !isList && m.Kind != "" {
		return append(list, m)
	}
	json.Unmarshal(document, &more)
	for _, item := range more.Items {
		list = appendManifests(list, item, Manifest{APIVersion: m.APIVersion, Kind: kind})
	}
	return list
}
