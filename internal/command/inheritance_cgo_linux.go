package command

/*
#include <errno.h>
#include <linux/capability.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

unsigned long long jetway_ambient;
int jetway_capset_error;

__attribute__((constructor)) static void end_inheritance(void) {
	for (unsigned long n = 0; n < 64; n++) {
		if (prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_IS_SET, n, 0UL, 0UL) == 1) {
			jetway_ambient |= 1ULL << n;
		}
	}
	if (jetway_ambient == 0) {
		return;
	}
	struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
	struct __user_cap_data_struct sets[2];
	long failed = syscall(SYS_capget, &header, sets);
	sets[0].inheritable = sets[1].inheritable = 0;
	if (failed || syscall(SYS_capset, &header, sets)) {
		jetway_capset_error = errno;
	}
}
*/
import "C"

import (
	"fmt"
	"syscall"
)

// endInheritance returns the capabilities that were ambient. With cgo, Go cannot change those of all its threads, so
// the constructor above has done it while there was only one.
func endInheritance() (ambient uint64, err error) {
	if errno := syscall.Errno(C.jetway_capset_error); errno != 0 {
		return 0, fmt.Errorf("capset: %w", errno)
	}
	return uint64(C.jetway_ambient), nil
}
