package autoscale

import (
	"bytes"
	"testing"

	"jetway/test/promised"
)

func TestPromisedState(t *testing.T) {
	read := func(text []byte) (*SavedState, error) {
		return parseSavedState(bytes.ReplaceAll(text, []byte(`"held":`), []byte(`"paused":`))) // as package migrate does
	}
	promised.Stored(t, "autoscale.json", read, "held", "paused")
}
