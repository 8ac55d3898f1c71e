package certificate

import (
	"testing"

	"jetway/test/promised"
)

func TestPromisedFiles(t *testing.T) {
	promised.Stored(t, "certificates/the_account.json", promised.JSON[account])
}
