//go:build linux

package main

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"text/template"
	"time"
)

//go:embed configs
var configs embed.FS

const (
	jetwayConfig = "jetway.conf"
	accessLog    = "access.log"
	// unshared is the name of a build of Jetway that runs with "sharing: off".
	unshared = "unshared"
)

// kind is one of the compared programs.
type kind struct {
	Name    string
	Path    string
	Version string
	config  string // its template in the folder configs
	env     []string
	args    func(s *setup, config string) []string
	reload  func(p *proxy) error
	tenants bool // can use a tenant directory
}

// setup has the values for the templates of the configurations.
type setup struct {
	feature
	Dir               string
	HTTP, HTTPS       int
	Admin             int
	Members           []int // ports at 127.0.0.2
	Hosts             []string
	Tenants           int // 0: no tenant directory
	Half, AboveHalf   int // IDs in the middle, for tenant ranges
	Clusters          []string
	Sticky, Learned   bool
	TLS, Socket, Bulk bool // what the scenario needs
	Lean, Web, Beside bool // see point
	Threads           int
	Master            bool   // the proxy will reload
	Log               string // format of the access log; empty: no log
	Connections       int    // number of client connections
	Files             int    // limit of file descriptors
	Pool              int    // idle connections to members
	HashSize          int    // size of hash tables for names
	Weight            int    // of the first member; each reload changes it
	Profiled          bool   // Jetway must allow profiles
	HTTP3             bool
	HTTP2             bool // the port HTTPS is for HTTP/2 without TLS
}

// proxy is a running proxy.
type proxy struct {
	*kind
	setup
	file string // its configuration file
	proc *process
}

// kinds returns the programs to compare, in the order of the rounds. missing
// has the names of those that are not installed.
func kinds(jetways, rivals map[string]string, order []string) (found []*kind, missing []string) {
	for _, name := range order {
		k := &kind{Name: name, Path: jetways[name], config: jetwayConfig, tenants: true,
			args:   func(_ *setup, config string) []string { return []string{"run", "-c", config} },
			reload: (*proxy).hangUp}
		switch name {
		case unshared:
			k.env = []string{"SHARING=off"}
		case "epoll", "go": // such a build runs with these event loops
			k.env = []string{"JETWAY_EVENT_LOOPS=" + name}
		}
		var about []string
		switch {
		case k.Path != "":
			about = []string{"version"}
		case strings.HasPrefix(name, "haproxy"):
			k.config, about = "haproxy.cfg", []string{"-v"}
			k.args = func(s *setup, config string) []string {
				if s.Master {
					return []string{"-W", "-db", "-f", config}
				}
				return []string{"-db", "-f", config}
			}
			k.reload = func(p *proxy) error { return p.proc.cmd.Process.Signal(syscall.SIGUSR2) }
		case name == "traefik":
			k.config, about, k.tenants = "traefik-routes.toml", []string{"version"}, false
			k.args = func(s *setup, config string) []string {
				return []string{fmt.Sprint("--entrypoints.web.address=127.0.0.1:", s.HTTP), fmt.Sprint("--entrypoints.other.address=127.0.0.1:", s.HTTPS), "--providers.file.filename=" + config,
					"--providers.file.watch=false", "--providers.providersthrottleduration=0", "--global.checknewversion=false", fmt.Sprint("--serverstransport.maxidleconnsperhost=", s.Pool)}
			}
		case strings.HasPrefix(name, "nginx"):
			k.config, about = "nginx.conf", []string{"-v"}
			k.args = func(s *setup, config string) []string {
				group := "nobody"
				if _, err := user.LookupGroup("nogroup"); err == nil { // builds for other systems do not know Debian's name
					group = "nogroup"
				}
				return []string{"-e", "stderr", "-p", s.Dir, "-g", "user nobody " + group + ";", "-c", config}
			}
		case name == "caddy":
			k.config, about, k.tenants = "Caddyfile", []string{"version"}, false
			k.env = []string{"GOMAXPROCS=1"}
			k.args = func(_ *setup, config string) []string {
				return []string{"run", "--adapter", "caddyfile", "--config", config}
			}
			k.reload = (*proxy).post
		}
		if k.Path == "" {
			k.Path = cmp.Or(rivals[name], installed(name))
		}
		if k.Path == "" {
			missing = append(missing, name)
			continue
		}
		out, _ := exec.Command(k.Path, about...).CombinedOutput()
		k.Version, _, _ = strings.Cut(strings.TrimSpace(string(out)), "\n")
		found = append(found, k)
	}
	return found, missing
}

// title returns the name for a table, with the version of a rival.
func (k *kind) title() string {
	version := regexp.MustCompile(`\d+\.\d+`).FindString(k.Version)
	switch {
	case k.Name == "haproxy":
		return "HAProxy " + version
	case k.config != jetwayConfig:
		return k.Name + " " + version
	case k.Name == "jetway":
		return "Jetway"
	}
	return k.Name
}

func installed(name string) string {
	for _, dir := range append(filepath.SplitList(os.Getenv("PATH")), "/usr/sbin", "/sbin") {
		path := filepath.Join(dir, name)
		if info, err := os.Stat(path); err == nil && info.Mode()&0o111 != 0 && !info.IsDir() {
			return path
		}
	}
	return ""
}

// start writes the configuration, starts the program on cores and waits until
// it serves.
func (k *kind) start(ctx context.Context, cores []int, s setup) (*proxy, error) {
	p := &proxy{kind: k, setup: s, file: filepath.Join(s.Dir, k.config)}
	if err := p.configure(); err != nil {
		return nil, err
	}
	env := append([]string{"XDG_CONFIG_HOME=" + s.Dir, "XDG_DATA_HOME=" + s.Dir, // where Caddy stores its files
		"STATE_DIRECTORY=" + s.Dir, "RUNTIME_DIRECTORY=" + s.Dir, "AWS_EC2_METADATA_DISABLED=true"}, k.env...)
	path, err := exec.LookPath(k.Path)
	if err == nil && s.Beside {
		env = append(env, "LD_LIBRARY_PATH="+filepath.Join(filepath.Dir(path), "..", "lib")) // some builds look for libraries beside themselves
		path, err = copyProgram(path, s.Dir)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot start %s: %w", k.Name, err)
	}
	var out io.Writer
	if s.Web && k.config == "haproxy.cfg" { // it cannot open a log file itself
		log, err := os.Create(filepath.Join(s.Dir, accessLog))
		if err != nil {
			return nil, fmt.Errorf("cannot make the access log: %w", err)
		}
		defer log.Close()
		out = log
	}
	if p.proc, err = start(cores, out, env, path, k.args(&s, p.file)...); err != nil {
		return nil, err
	}
	if err := p.await(ctx); err != nil {
		p.proc.stop()
		return nil, fmt.Errorf("%s does not serve: %w\n%s", k.Name, err, p.proc.log.String())
	}
	return p, nil
}

// copyProgram gives a process its own program. Two processes of one file share
// their code in the CPU's caches, which makes both cheaper.
func copyProgram(path, dir string) (string, error) {
	program, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	f, err := os.OpenFile(filepath.Join(dir, "program"), os.O_CREATE|os.O_WRONLY, 0o755)
	if err != nil {
		return "", err
	}
	_, err = f.Write(program)
	return f.Name(), errors.Join(err, f.Close())
}

// startPatience is how long a proxy may need to start with its configuration.
const startPatience = 60 * time.Second

func (p *proxy) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	for {
		conn, err := net.DialTimeout("tcp", p.addr().String(), time.Second)
		if err == nil {
			conn.Close()
			if p.Name == "traefik" { // it reads its routes after it listens
				time.Sleep(time.Second)
			}
			return nil
		}
		select {
		case <-p.proc.gone:
			return errors.New("it ended")
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// configure replaces the configuration file in one step.
func (p *proxy) configure() error {
	t, err := template.ParseFS(configs, "configs/"+p.config)
	if err != nil {
		return fmt.Errorf("cannot read the configuration of %s: %w", p.Name, err)
	}
	var b strings.Builder
	if err := t.Execute(&b, &p.setup); err != nil {
		return fmt.Errorf("cannot fill the configuration of %s: %w", p.Name, err)
	}
	if err := os.WriteFile(p.file+".new", []byte(b.String()), 0o600); err != nil {
		return fmt.Errorf("cannot write the configuration of %s: %w", p.Name, err)
	}
	return os.Rename(p.file+".new", p.file)
}

// renew changes the configuration and reloads it.
func (p *proxy) renew() error {
	p.Weight = 3 - p.Weight
	if err := p.configure(); err != nil {
		return err
	}
	return p.reload(p)
}

func (p *proxy) hangUp() error { return p.proc.cmd.Process.Signal(syscall.SIGHUP) }

// post reloads Caddy in the same way as `caddy reload`.
func (p *proxy) post() error {
	f, err := os.Open(p.file)
	if err != nil {
		return fmt.Errorf("cannot reload caddy: %w", err)
	}
	defer f.Close()
	c := http.Client{Timeout: 30 * time.Second}
	res, err := c.Post(fmt.Sprintf("http://127.0.0.1:%d/load", p.Admin), "text/caddyfile", f)
	if err != nil {
		return fmt.Errorf("cannot reload caddy: %w", err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("cannot reload caddy: %s", res.Status)
	}
	return nil
}

// addr returns the address to which clients connect.
func (p *proxy) addr() netip.AddrPort {
	port := p.HTTP
	if p.TLS {
		port = p.HTTPS
	}
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(port))
}

// clientAddr is addr, or the address for HTTP/2 if there is one.
func (p *proxy) clientAddr() netip.AddrPort {
	if p.HTTP2 {
		return netip.AddrPortFrom(p.addr().Addr(), uint16(p.HTTPS))
	}
	return p.addr()
}

// verify checks what a member receives, because every proxy must do the same
// work.
func (p *proxy) verify(l load) error {
	path := "/echo"
	if i := strings.LastIndexByte(l.Path, '/'); i > 0 {
		path = l.Path[:i] + path
	}
	ask := load{Target: p.addr(), Host: l.Host, Path: path, Vary: l.Vary, HostVary: l.HostVary, TLS: l.TLS, Fields: l.Fields}
	conn, err := ask.connect()
	if err != nil {
		return fmt.Errorf("cannot connect to %s: %w", p.Name, err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := conn.Write(ask.request(0)); err != nil {
		return fmt.Errorf("cannot ask %s: %w", p.Name, err)
	}
	head, seen, err := readHead(conn, make([]byte, 64<<10))
	if err != nil {
		return fmt.Errorf("%s: %w", p.Name, err)
	}
	if len(seen) == 0 { // the headers and the body arrived separately
		buf := make([]byte, 64<<10)
		n, _ := conn.Read(buf)
		seen = buf[:n]
	}
	want := []string{"Host", "X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Host", "X-Request-Id", "X-Forwarded-Port", "Via"}
	if p.Lean {
		want = want[:2]
	} else if p.Web {
		want = want[:5]
	}
	if p.Tenants > 0 {
		want = append(want, "X-Tenant-Id", "X-Tenant-Name")
	}
	for _, name := range want {
		if len(value(seen, strings.ToLower(name))) == 0 {
			return fmt.Errorf("%s sends members no %s: answer %.200q, request %.1000q", p.Name, name, head, seen)
		}
	}
	if len(value(head, "via")) == 0 && !p.Lean && !p.Web {
		return fmt.Errorf("%s sends clients no Via: %.300q", p.Name, head)
	}
	return nil
}
