package admin

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// The admin socket is how operators on this machine use the API. The kernel lets
// only the user of Jetway, root and the members of admin.group connect, and
// reports who they are. Commands find the socket by themselves, so it must not
// move with state_dir, and its folder must belong to a user that they trust.

const (
	socketPrefix, socketSuffix = "jetway-", ".sock"
	// socketNameMax limits the part of a socket's name that comes from
	// loadbalancer.name, because the kernel allows only SocketPathMax bytes.
	socketNameMax = 40
	// SocketPathMax is the longest path of a socket, on all systems.
	SocketPathMax = 103
	// sameNameMax is how many load balancers with the same name can have a socket.
	sameNameMax = 16
	// socketCheckInterval is how often Jetway checks that its socket still exists.
	// Others can remove it: systemd with the folder of a unit, or at a logout.
	socketCheckInterval = time.Second
)

// adminSocket is the socket while Jetway listens on it.
type adminSocket struct {
	net.Listener
	path string
	file fs.FileInfo // another process can replace the file
}

// listenSocket creates the admin socket. It returns an error only if the
// configuration names the path or the group. Without a socket, operators need a
// token.
func (s *Server) listenSocket() error {
	a := s.auth.Load()
	if s.cfg.Socket != "" {
		l, err := s.bindSocket(s.cfg.Socket)
		if err != nil {
			return fmt.Errorf("cannot listen on admin.socket %q: %w", s.cfg.Socket, err)
		}
		return s.openSocket(l, s.cfg.Socket, a)
	}
	var errs []error
	for _, dir := range socketFolders() {
		if err := checkPrivateFolder(dir); err != nil {
			errs = append(errs, err)
			continue
		}
		for n := 1; n <= sameNameMax; n++ {
			path := filepath.Join(dir, socketFile(s.deps.Name, n))
			l, err := s.bindSocket(path)
			if err == nil {
				return s.openSocket(l, path, a)
			}
			if !errors.Is(err, errSocketInUse) {
				errs = append(errs, fmt.Errorf("cannot listen on %q: %w", path, err))
				break
			}
		}
	}
	s.log.Warn().Err(errors.Join(errs...)).Msg("cannot create the admin socket; operators need a token; set admin.socket to a path that Jetway can create")
	return nil
}

// openSocket lets the members of the group use a new socket.
func (s *Server) openSocket(l net.Listener, path string, a *auth) error {
	if err := a.setSocketMode(path); err != nil {
		if l.Close(); !s.oldSocket {
			os.Remove(path)
		}
		return err
	}
	if err := CheckSocket(path, -1); err != nil && a.socketGroup >= 0 {
		s.log.Warn().Str("socket", path).Err(err).Msg("members of admin.group cannot use the admin socket; give Jetway a folder that only root can create, such as /run/jetway with RuntimeDirectory=jetway in its systemd unit")
	}
	file, err := os.Lstat(path)
	if err == nil {
		s.socket.Store(&adminSocket{l, path, file})
	}
	return err
}

// SocketPath returns the path of the admin socket, empty if there is none.
func (s *Server) SocketPath() string {
	if l := s.socket.Load(); l != nil {
		return l.path
	}
	return ""
}

// setSocketMode gives a socket to the group that may use it.
func (a *auth) setSocketMode(path string) error {
	mode := fs.FileMode(0o600)
	if a.socketGroup >= 0 {
		if err := os.Chown(path, -1, a.socketGroup); err != nil {
			os.Chmod(path, mode) // the group before must not keep it
			return fmt.Errorf("cannot give the admin socket to admin.group; Jetway must run as root or as a member of the group: %w", err)
		}
		mode = 0o660
	}
	return os.Chmod(path, mode)
}

// LookupGroup returns the number of a group, which can be given by name or
// number.
func LookupGroup(name string) (int, error) {
	g, err := user.LookupGroup(name)
	if err != nil {
		if n, numeric := strconv.Atoi(name); numeric == nil && n >= 0 {
			return n, nil
		}
		return -1, err
	}
	return strconv.Atoi(g.Gid)
}

// socketFile returns the name of the socket of the n-th load balancer with the
// same name.
func socketFile(name string, n int) string {
	if len(name) > socketNameMax {
		sum := sha256.Sum256([]byte(name))
		name = fmt.Sprintf("%s-%x", name[:socketNameMax-9], sum[:4])
	}
	if n > 1 {
		name += "." + strconv.Itoa(n)
	}
	return socketPrefix + name + socketSuffix
}

// socketFolders returns the folders for the socket of this process, the best one
// first.
func socketFolders() []string {
	dirs := filepath.SplitList(os.Getenv("RUNTIME_DIRECTORY")) // of systemd
	dirs = append(dirs, "/run", "/run/jetway")
	return append(dirs, userFolders()...)
}

// userFolders returns the folders of this user.
func userFolders() (dirs []string) {
	if dir := os.Getenv("XDG_RUNTIME_DIR"); filepath.IsAbs(dir) {
		dirs = append(dirs, dir)
	}
	id := strconv.Itoa(os.Geteuid())
	return append(dirs, "/run/user/"+id, "/tmp/jetway-"+id)
}

// checkPrivateFolder returns an error if other users could replace files in a
// folder. It creates the one in /tmp.
func checkPrivateFolder(dir string) error {
	if strings.HasPrefix(dir, "/tmp/jetway-") {
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	info, err := os.Lstat(dir)
	switch {
	case err != nil:
		return err
	case !info.IsDir() || ownerOf(info) != os.Geteuid() || info.Mode().Perm()&0o022 != 0:
		return fmt.Errorf("folder %q does not belong to this user alone", dir)
	}
	return nil
}

// CheckSocket returns an error if the commands of a user must not trust a socket,
// because another user can have created it to receive them. uid is the user who runs
// the commands; -1: any user except the one who runs Jetway.
func CheckSocket(path string, uid int) error {
	socket, err := os.Lstat(path)
	if err != nil {
		return err
	}
	dir, err := os.Stat(filepath.Dir(path))
	if err != nil {
		return err
	}
	parent, err := os.Stat(filepath.Dir(filepath.Dir(path)))
	if err != nil {
		return err
	}
	owner := ownerOf(socket)
	ownFolder := owner == ownerOf(dir) && ownerOf(parent) == 0 && parent.Mode().Perm()&0o022 == 0 // root made it for this user
	switch {
	case socket.Mode()&fs.ModeSocket == 0:
		return fmt.Errorf("%q is not a socket", path)
	case dir.Mode().Perm()&0o022 != 0 && dir.Mode()&fs.ModeSticky == 0:
		return fmt.Errorf("other users can replace files in folder %q", filepath.Dir(path))
	case uid == -1 && dir.Mode().Perm()&0o001 == 0:
		return fmt.Errorf("only its owner can enter folder %q", filepath.Dir(path))
	case owner != 0 && owner != uid && !ownFolder:
		return fmt.Errorf("%q belongs to %s; expected root or the user who runs the command, so try sudo -u", path, userName(owner))
	}
	return nil
}

// WhoMayOpen says who can open a socket, such as "root or a member of group adm".
func WhoMayOpen(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return "root"
	}
	who := "root"
	if owner := ownerOf(info); owner > 0 {
		who += ", " + userName(owner)
	}
	if info.Mode().Perm()&0o020 != 0 {
		id := strconv.Itoa(int(info.Sys().(*syscall.Stat_t).Gid))
		if g, err := user.LookupGroupId(id); err == nil {
			id = g.Name
		}
		who += " or a member of group " + id
	}
	return who
}

func ownerOf(info fs.FileInfo) int {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(s.Uid)
	}
	return -1
}

var errSocketInUse = errors.New("another process listens on it")

// bindSocket returns the inherited socket for a path, or creates one.
func (s *Server) bindSocket(path string) (net.Listener, error) {
	l := s.inherited(path)
	if s.oldSocket = l != nil; s.oldSocket {
		return l, nil
	}
	return bindSocket(path)
}

// bindSocket creates a socket that only this user can open. It replaces one that
// a dead process has left, but never that of a living one.
func bindSocket(path string) (net.Listener, error) {
	l, err := listenPrivate(path)
	if !errors.Is(err, syscall.EADDRINUSE) {
		return l, err
	}
	info, err := os.Lstat(path)
	if err == nil && info.Mode()&fs.ModeSocket == 0 {
		return nil, errors.New("there is a file that is not a socket")
	}
	c, err := net.DialTimeout("unix", path, time.Second)
	if err == nil {
		c.Close()
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w, or has left it; only %s can open it, so remove it if no Jetway runs", errSocketInUse, WhoMayOpen(path))
	} else if !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, fs.ErrNotExist) {
		return nil, errSocketInUse
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return listenPrivate(path)
}

// listenPrivate creates the socket with mode 0600. Linux takes the mode from the
// descriptor, so that there is no moment in which others can connect.
func listenPrivate(path string) (net.Listener, error) {
	private := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { syscall.Fchmod(int(fd), 0o600) }) // other systems refuse this; setSocketMode follows
	}}
	l, err := private.Listen(context.Background(), "unix", path)
	if err != nil {
		return nil, err
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false) // another process can have replaced it
	return l, nil
}

// closeSocket closes the admin socket and removes its file.
func (s *Server) closeSocket() {
	l := s.socket.Swap(nil)
	if l == nil {
		return
	}
	if now, err := os.Lstat(l.path); err == nil && os.SameFile(l.file, now) && !s.keepsSocket.Load() {
		os.Remove(l.path)
	}
	l.Close()
}

// serveSocket serves the API on the admin socket until ctx ends. If the socket
// disappears, it creates a new one.
func (s *Server) serveSocket(ctx context.Context) {
	tick := time.NewTicker(socketCheckInterval)
	defer tick.Stop()
	var accepting sync.WaitGroup
	defer accepting.Wait()
	for l := s.socket.Load(); l != nil; l = s.socket.Load() {
		operators := &operatorListener{Listener: l.Listener, refused: &s.stats.connectionsRefused, auth: &s.auth}
		accepting.Go(func() { s.http.Serve(operators) }) // ends when l is closed
		for exists := true; exists; {
			select {
			case <-ctx.Done():
				s.closeSocket()
				return
			case <-tick.C:
			}
			now, err := os.Lstat(l.path)
			exists = err == nil && os.SameFile(l.file, now)
		}
		l.Close()
		s.socket.Store(nil)
		if err := s.listenSocket(); err != nil {
			s.log.Warn().Err(err).Msg("the admin socket was removed and cannot be created again; restart Jetway to get a new one")
		}
	}
}

// FindSockets returns the paths of the admin sockets in all folders where the
// commands of this user look for one.
func FindSockets() (paths []string) {
	var patterns []string
	if dirs := os.Getenv("RUNTIME_DIRECTORY"); dirs != "" { // a command of the same systemd unit
		for _, dir := range filepath.SplitList(dirs) {
			patterns = append(patterns, dir, filepath.Join(dir, "*"))
		}
	} else {
		patterns = append([]string{"/run", "/run/jetway*", "/run/jetway/*"}, userFolders()...)
	}
	for _, dir := range patterns {
		found, _ := filepath.Glob(filepath.Join(dir, socketPrefix+"*"+socketSuffix)) // the patterns are valid
		for _, path := range found {
			if !slices.Contains(paths, path) {
				paths = append(paths, path)
			}
		}
	}
	return paths
}
