package config

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestReturnInNameOfUserIsNoLineEnd(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "users", "a\rb: c\nx\radmin:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=\n")
	if data, err := readSmallFile(filepath.Join(dir, "users")); err != nil || !strings.HasPrefix(string(data), "a\nb: c\nx\x01admin:") {
		t.Errorf("%q, %v", data, err)
	}
}
