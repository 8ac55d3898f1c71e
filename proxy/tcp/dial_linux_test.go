package tcp

import (
	"errors"
	"net"
	"os"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestNoSourceAddress: only a lack of ports is a shortage, although the kernel has one error for both.
func TestNoSourceAddress(t *testing.T) {
	if l, err := net.Listen("tcp", "[::1]:0"); err != nil {
		t.Skip(err)
	} else {
		l.Close()
	}
	runtime.LockOSThread() // for good, so the thread and its namespace end with the test
	if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
		t.Skip(err)
	}
	dial := func(address string) error {
		c, err := Dial(t.Context(), address, func() bool { return false }, nil)
		if err == nil {
			t.Cleanup(func() { c.Close() })
		}
		return err
	}
	if err := dial("[fd00::5]:80"); err == nil || IsLocalShortage(err) {
		t.Errorf("without an address: %v", err)
	}

	l, err := net.Listen("tcp4", ":80")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	lo, _ := unix.NewIfreq("lo") // the name is short enough
	lo.SetUint16(unix.IFF_UP)
	raw, _ := l.(*net.TCPListener).SyscallConn() // it is open
	raw.Control(func(fd uintptr) { err = unix.IoctlIfreq(int(fd), unix.SIOCSIFFLAGS, lo) })
	if err := errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte("40000 40001"), 0)); err != nil {
		t.Skip(err)
	}
	if err := errors.Join(dial("127.0.0.1:80"), dial("127.0.0.1:80"), dial("127.0.0.1:80")); !IsLocalShortage(err) {
		t.Errorf("without a port: %v", err)
	}
}
