package files

import (
	"fmt"
	"os"
)

// Identity returns a word that a file keeps through writes, renames and reboots, and that no copy of it has.
func Identity(f *os.File) (string, error) {
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d-%d", inode(info), birth(f)), nil // an archive that replaces a file can get its inode
}
