package files

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestReplaceKeepsACL(t *testing.T) {
	path, acl := filepath.Join(t.TempDir(), "f"), []byte{2, 0, 0, 0}
	for _, e := range [][2]byte{{1, 6}, {2, 4}, {4, 0}, {16, 4}, {32, 0}} { // kind and rights: owner, user 0, group, mask, others
		acl = append(acl, e[0], 0, e[1], 0, 0, 0, 0, 0)
	}
	if err := errors.Join(os.WriteFile(path, nil, 0o600), unix.Setxattr(path, aclAttribute, acl, 0)); err != nil {
		t.Skip("this file system has no ACLs:", err)
	}
	if err := ReplaceText(path, 0o600, time.Time{}, "new"); err != nil {
		t.Fatal(err)
	}
	if n, err := unix.Getxattr(path, aclAttribute, nil); n != len(acl) {
		t.Errorf("the list has %d bytes: %v", n, err)
	}
}
