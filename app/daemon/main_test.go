package daemon

import (
	"testing"

	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
