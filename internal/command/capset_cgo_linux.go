package command

/*
#include <linux/capability.h>
#include <sys/syscall.h>
#include <unistd.h>

__attribute__((constructor)) static void keep_capabilities(void) {
	struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
	struct __user_cap_data_struct sets[2];
	if (syscall(SYS_capget, &header, sets) == 0 && (sets[0].inheritable || sets[1].inheritable)) {
		sets[0].inheritable = sets[1].inheritable = 0;
		syscall(SYS_capset, &header, sets);
	}
}
*/
import "C"

import (
	"errors"

	"golang.org/x/sys/unix"
)

// setForAllThreads cannot work with cgo. So the constructor above does the work of KeepCapabilities while there is only
// one thread, and this is called only if that has failed.
func setForAllThreads(*[2]unix.CapUserData) error { return errors.ErrUnsupported }
