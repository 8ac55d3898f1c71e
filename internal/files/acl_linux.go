package files

import (
	"os"

	"golang.org/x/sys/unix"
)

const aclAttribute = "system.posix_acl_access"

// keepACL gives f the access control list of the file at path.
func keepACL(f *os.File, path string) {
	var acl [4096]byte
	if n, err := unix.Getxattr(path, aclAttribute, acl[:]); err == nil {
		unix.Fsetxattr(int(f.Fd()), aclAttribute, acl[:n], 0) // as with the owner, this user may lack the right
	} else if err == unix.ENODATA {
		unix.Fremovexattr(int(f.Fd()), aclAttribute) // that of its folder
	}
}
