package tcp

import (
	"errors"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	tcpNotSentLowat = 25 // TCP_NOTSENT_LOWAT
	ipv6FreeBind    = 78 // IPV6_FREEBIND
	// unsentBytesMax limits how much of a response the kernel buffers beyond the
	// data that is already on its way. Without it the limit is tcp_wmem, often 4
	// MiB, for each client that does not read. Distant clients still get the full
	// speed of their line. Most responses still fit, so their member is free again
	// quickly.
	unsentBytesMax = 256 << 10
	// clientProbeSeconds is how long a client may be silent before TCP checks
	// whether it is still there, and the interval of these checks.
	clientProbeSeconds = 15
)

// listenConfig sets options on the listening socket. Accepted connections inherit
// them, which saves system calls. They do not inherit them with Multipath TCP,
// which is Go's default, so it is switched off.
func listenConfig(freeBind bool) *net.ListenConfig {
	lc := &net.ListenConfig{KeepAlive: -1, Control: func(network, _ string, raw syscall.RawConn) (failed error) {
		err := raw.Control(func(fd uintptr) {
			for _, o := range [...]struct{ level, name, value int }{
				{syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, 1},
				{syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, clientProbeSeconds},
				{syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL, clientProbeSeconds},
				{syscall.IPPROTO_TCP, tcpNotSentLowat, unsentBytesMax},
			} {
				syscall.SetsockoptInt(int(fd), o.level, o.name, o.value) // optional: Jetway works without them
			}
			switch {
			case freeBind && (network == "tcp6" || network == "udp6"):
				failed = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, ipv6FreeBind, 1)
			case freeBind:
				failed = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, syscall.IP_FREEBIND, 1)
			}
		})
		return errors.Join(err, failed)
	}}
	lc.SetMultipathTCP(false)
	return lc
}

// LimitUnsent limits how much the kernel buffers for c beyond the data that is on its
// way.
func LimitUnsent(c net.Conn, bytes int) {
	if t := TCP(c); t != nil {
		if raw, err := t.SyscallConn(); err == nil {
			raw.Control(func(fd uintptr) { syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpNotSentLowat, bytes) })
		}
	}
}

// Unacknowledged reports whether the other side has not acknowledged all data that it has room
// for, and how often the kernel has tried again since the last acknowledgement. If the other side
// does not read (zero window), it still acknowledges, so nothing is repeated. c is nil if the
// connection is not known.
func Unacknowledged(c Stream) (pending bool, retransmits int) {
	i := socketInfo(c)
	if isHeldBack(i) {
		return true, int(i.Probes)
	}
	return i.Unacked > 0, int(i.Retransmits)
}

// Unsent returns how many bytes wait in the kernel although nothing is on its way and the other
// side has room, after the kernel has tried again. So many bytes were sent before them, if this
// host has opened the connection.
func Unsent(c Stream) (bytes int, sent int64) {
	if i := socketInfo(c); isHeldBack(i) && i.Probes > 0 {
		return int(i.Notsent_bytes), int64(i.Bytes_acked) - 1 // the SYN counts as one
	}
	return 0, 0
}

// LastSent returns how long ago the kernel has last sent data, and whether more of it waits.
func LastSent(c Stream) (since time.Duration, waits bool) {
	i := socketInfo(c)
	return time.Duration(i.Last_data_sent) * time.Millisecond, i.Notsent_bytes > 0 && i.State != unix.BPF_TCP_CLOSE
}

// isHeldBack reports whether data does not leave this host. If its own firewall drops a packet, the
// kernel does not count it as sent, and repeats it as a probe.
func isHeldBack(i *unix.TCPInfo) bool { return i.Unacked == 0 && i.Notsent_bytes > 0 && i.Snd_wnd > 0 }

// Backlog returns how many connections wait until l accepts them.
func Backlog(l *net.TCPListener) int { return int(socketInfo(l).Unacked) }

// socketInfo also takes nil. With an empty TCPInfo of its own, a caller would double the stack of a request that waits.
func socketInfo(c syscall.Conn) *unix.TCPInfo {
	info := &unix.TCPInfo{}
	if c == nil {
		return info
	}
	if raw, err := c.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) {
			if i, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				info = i
			}
		})
	}
	return info
}

// DeferAccept makes the kernel keep new connections of l until they send something, at most for
// about so many seconds.
func DeferAccept(l *net.TCPListener, seconds int) {
	if raw, err := l.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) {
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_DEFER_ACCEPT, seconds)
		})
	}
}
