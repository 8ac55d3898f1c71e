package migrate

import (
	"testing"

	"jetway/test/promised"
)

// TestStoredMoves: each version of the file opens.
func TestStoredMoves(t *testing.T) {
	const rest = `"from":"old","to":"new","begun":true,"since":"2026-01-02T03:04:05Z","stay_until":"2026-01-03T03:04:05Z"}]`
	for service, sample := range map[string]string{
		"":     `[{"tenant":"acme.com","id":7,` + rest,
		"shop": `{"version":2,"moves":[{"tenant":"acme.com","id":7,"service":"shop",` + rest + `}`,
	} {
		moves, err := decodeMoves([]byte(sample))
		if err != nil || len(moves) != 1 || moves[0].Service != service {
			t.Fatalf("%s: %+v, %v", sample, moves, err)
		}
	}
}

func TestPromisedFiles(t *testing.T) {
	promised.Stored(t, "moves.json", decodeMoves)
	if _, err := decodeReleases([]byte(`{"version":1,"releases":[{"service":"shop","state":"finished"}]}`)); err == nil {
		t.Error("a release without stages is taken")
	}
}
