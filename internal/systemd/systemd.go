// Package systemd speaks with the service manager. It says when Jetway is ready, and
// lets systemd keep the listening sockets open while Jetway restarts, so that new
// connections wait instead of being refused.
//
// The protocol is in sd_notify(3) and sd_listen_fds(3). Without systemd, nothing here
// has an effect, except for Pass: in an upgrade, the old process passes its sockets to
// the new one in the same way as systemd does in a restart.
package systemd

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	firstFile = 3    // the number of the first file that systemd passes
	filesMax  = 1024 // that a process accepts
	// parentPID replaces the process ID in LISTEN_PID for a child process, whose ID is
	// not known before it starts.
	parentPID = "0"
)

// Manager is the service manager of this process. A nil Manager does nothing. It is
// safe for concurrent use.
type Manager struct {
	conn    *net.UnixConn // nil: there is no systemd
	address *net.UnixAddr // of systemd

	mu      sync.Mutex           // guards all below
	sockets map[string]io.Closer // of the previous process, and not in use yet; see nameOf
	keep    bool                 // the previous process still uses them
}

// Connect takes what systemd has passed to this process. parentFiles is the number of
// files that a parent process has passed before, see PassOn; 0: systemd has started
// this process. Programs that Jetway starts cannot use the connection.
func Connect(parentFiles int) (m *Manager, err error) {
	m = &Manager{sockets: map[string]io.Closer{}}
	if path := os.Getenv("NOTIFY_SOCKET"); path != "" {
		m.address = &net.UnixAddr{Name: path, Net: "unixgram"}
		m.conn, err = net.ListenUnixgram("unixgram", &net.UnixAddr{Net: "unixgram"}) // a connected one cannot send files
	}
	pid := strconv.Itoa(os.Getpid())
	if parentFiles > 0 {
		pid = parentPID
	}
	names := strings.Split(os.Getenv("LISTEN_FDNAMES"), ":")
	for i := range min(passedFiles(pid), len(names)) {
		f := os.NewFile(uintptr(firstFile+parentFiles+i), "socket")
		if socket, err := socketOf(f, names[i]); err == nil {
			m.sockets[names[i]] = socket
		}
		f.Close()
	}
	for _, name := range []string{"NOTIFY_SOCKET", "LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES"} {
		os.Unsetenv(name)
	}
	return m, err
}

// Packets begins the address of a socket that is no listener, such as one for UDP.
const Packets = "packets "

// socketOf returns a copy of the socket with this name.
func socketOf(f *os.File, name string) (io.Closer, error) {
	if strings.HasPrefix(name, Packets) {
		return net.FileConn(f)
	}
	return net.FileListener(f)
}

// passedFiles returns how many files systemd has passed to the process with this ID.
func passedFiles(pid string) int {
	n, err := strconv.Atoi(os.Getenv("LISTEN_FDS"))
	if err != nil || os.Getenv("LISTEN_PID") != pid {
		return 0
	}
	return min(max(n, 0), filesMax)
}

// PassOn gives the files from systemd to a child process, after those in c.ExtraFiles.
// Its Connect takes them. Close them when c has started.
func PassOn(c *exec.Cmd) {
	n := passedFiles(strconv.Itoa(os.Getpid()))
	for i := range n {
		c.ExtraFiles = append(c.ExtraFiles, os.NewFile(uintptr(firstFile+i), "socket"))
	}
	c.Env = append(c.Environ(), "LISTEN_PID="+parentPID, "LISTEN_FDS="+strconv.Itoa(n))
}

// IsConnected reports whether systemd has started this process and wants to know its
// state.
func (m *Manager) IsConnected() bool { return m != nil && m.conn != nil }

// Pass gives the connection to systemd and listening sockets, by their configured
// address, to the process that replaces this one, after those in c.ExtraFiles. Its
// Connect takes them. Close them when c has started.
func (m *Manager) Pass(c *exec.Cmd, sockets map[string]io.Closer) error {
	var names []string
	for address, l := range sockets {
		f, err := copyFile(l)
		if err != nil {
			return fmt.Errorf("cannot pass the socket of %s to the new process: %w", address, err)
		}
		c.ExtraFiles, names = append(c.ExtraFiles, f), append(names, nameOf(address))
	}
	c.Env = append(c.Environ(), "LISTEN_PID="+parentPID, "LISTEN_FDS="+strconv.Itoa(len(names)), "LISTEN_FDNAMES="+strings.Join(names, ":"))
	if m != nil && m.address != nil {
		c.Env = append(c.Env, "NOTIFY_SOCKET="+m.address.Name)
	}
	return nil
}

// copyFile returns a copy of a listening socket. That of package net would make the
// socket block, also for the process that listens on it.
func copyFile(l io.Closer) (f *os.File, err error) {
	s, ok := l.(syscall.Conn)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return nil, err
	}
	failed := raw.Control(func(fd uintptr) { f, err = duplicate(fd) })
	return f, errors.Join(failed, err)
}

// sendTimeout keeps a manager that hangs from holding up a stop.
const sendTimeout = 5 * time.Second

// Notify sends a state, such as READY=1.
func (m *Manager) Notify(state string) error { return m.send(state, nil) }

func (m *Manager) send(text string, rights []byte) error {
	if m == nil || m.conn == nil {
		return nil
	}
	m.conn.SetWriteDeadline(time.Now().Add(sendTimeout))
	if _, _, err := m.conn.WriteMsgUnix([]byte(text), rights, m.address); err != nil {
		return fmt.Errorf("cannot send %q to systemd: %w", text, err)
	}
	return nil
}

// Listener returns the socket that the previous process had for a configured address,
// or nil.
func (m *Manager) Listener(address string) net.Listener {
	l, _ := m.Take(address).(net.Listener)
	return l
}

// Take is Listener for any socket, see Packets.
func (m *Manager) Take(address string) io.Closer {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.sockets[nameOf(address)]
	delete(m.sockets, nameOf(address))
	return l
}

// KeepUnused says whether the previous process still uses the sockets. Then CloseUnused
// does nothing.
func (m *Manager) KeepUnused(keep bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keep = keep
}

// CloseUnused closes the sockets of the previous process that Listener has not
// returned. Otherwise their clients would wait for a response, and other listeners
// could not use their ports. Those of UDP are free only a little later.
func (m *Manager) CloseUnused() (hasClosedUDP bool) {
	if m == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.keep {
		return false
	}
	for name, l := range m.sockets {
		hasClosedUDP = hasClosedUDP || strings.HasPrefix(name, Packets)
		m.send("FDSTOREREMOVE=1\nFDNAME="+name, nil)
		if s, ok := l.(syscall.Conn); ok && !strings.HasPrefix(name, Packets) { // the previous process still needs its packets
			if raw, err := s.SyscallConn(); err == nil {
				raw.Control(stopListening) // systemd has a copy, and closes it a little later
			}
		}
		l.Close()
	}
	clear(m.sockets)
	return hasClosedUDP
}

// Keep lets systemd keep the socket for a configured address open until the next process
// has it.
func (m *Manager) Keep(l io.Closer, address string) error {
	s, ok := l.(syscall.Conn)
	if m == nil || m.conn == nil || !ok {
		return nil
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return err
	}
	failed := raw.Control(func(fd uintptr) { err = m.send("FDSTORE=1\nFDNAME="+nameOf(address), fileRights(fd)) })
	return errors.Join(failed, err)
}

// Release undoes Keep.
func (m *Manager) Release(address string) error {
	return m.send("FDSTOREREMOVE=1\nFDNAME="+nameOf(address), nil)
}

// nameOf returns the name of a socket for systemd, which must not contain colons.
func nameOf(address string) string { return strings.ReplaceAll(address, ":", "_") }
