package kubernetes

import (
	"io"
	"strings"
	"testing"
)

func TestLimitedReader(t *testing.T) {
	r := &limitedReader{r: strings.NewReader(strings.Repeat("x", 100)), left: 10}
	if data, err := io.ReadAll(r); len(data) != 10 || err == nil {
		t.Fatalf("read %d bytes, %v", len(data), err)
	}
}
