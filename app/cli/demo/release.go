package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/valyala/fasthttp"
)

const (
	portalHost    = "portal.example.com"
	portalTenants = 200
	// portalBreaksAt is from how many tenants on the new version fails, so that the first step succeeds.
	portalBreaksAt = portalTenants / 5
	portalConf     = "  portal:\n    hosts: [" + portalHost + "]\n    domains: {portal.v1: {}, portal.v2: {tenant_range: none}}\n"
)

func releaseCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:    "release",
		Short:  "Release a bad version in the running demo, and see Jetway take it back",
		Args:   cobra.NoArgs,
		Hidden: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			return playRelease(ctx, dir, cmd.OutOrStdout())
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "`folder` with the configuration of the demo")
	return cmd
}

// playRelease adds a service with two versions to the demo in dir, releases the second one, and removes the service again.
func playRelease(ctx context.Context, dir string, out io.Writer) (err error) {
	confs := []string{filepath.Join(dir, "lb1.conf"), filepath.Join(dir, "lb2.conf")}
	text, _ := os.ReadFile(confs[0]) // then nothing matches
	port := regexp.MustCompile(`(?s)installation: demo\n.*name: http, address: "127.0.0.1:(\d+)"`).FindSubmatch(text)
	if port == nil || strings.Contains(string(text), portalHost) {
		return errors.New(`this folder has no demo, or a release is being played; start "jetway demo" and use the command that it prints`)
	}
	members := "  static: ["
	for _, version := range []string{"v1", "v2"} {
		ln, err := net.Listen("tcp", loopback+":0")
		if err != nil {
			return fmt.Errorf("cannot listen for portal.%s: %w", version, err)
		}
		defer ln.Close()
		go fasthttp.Serve(ln, portal(version == "v2"))
		members += fmt.Sprintf("{id: portal-%s, domain: portal.%[1]s, host: %s, http: %d}, ", version, loopback, ln.Addr().(*net.TCPAddr).Port)
	}
	exe, err := os.Executable()
	if err != nil {
		return fmt.Errorf("cannot find the path of this program: %w", err)
	}
	jetway := func(ctx context.Context, out io.Writer, conf string, args ...string) error {
		c := exec.CommandContext(ctx, exe, append(args, "-c", conf)...)
		c.Stdout, c.Stderr, c.Env = out, out, append(os.Environ(), "JETWAY_ADMIN_TOKEN=")
		return c.Run()
	}
	reload := func() error {
		var said strings.Builder
		if errors.Join(jetway(context.Background(), &said, confs[0], "reload"), jetway(context.Background(), &said, confs[1], "reload")) != nil {
			return errors.New(said.String())
		}
		return nil
	}
	undo, err := addPortal(dir, confs, members)
	defer func() {
		jetway(context.Background(), nil, confs[0], "release", "abort", "portal") // only after Ctrl-C is there something to abort
		err = errors.Join(err, undo(), reload())
	}()
	if err == nil {
		err = reload()
	}
	if err != nil {
		return fmt.Errorf("cannot add the service portal to the demo: %w", err)
	}
	n, _ := strconv.Atoi(string(port[1])) // these are digits
	defer visitPortal(ctx, n)()
	fmt.Fprintf(out, "%d tenants use the new service portal. Its version 2 fails a tenth of the requests once it has more than\n%d tenants. Nobody has told Jetway this. Watch the dashboard.\n\n", portalTenants, portalBreaksAt)
	time.Sleep(3 * time.Second) // for the figures of "before"
	args := strings.Fields("release start portal --to portal.v2 --steps 10,50,100 --every 12s --wait")
	fmt.Fprintln(out, "$ jetway "+strings.Join(args, " "))
	if jetway(ctx, out, confs[0], args...) == nil {
		return errors.New("the release was not taken back")
	}
	fmt.Fprintln(out, "\n$ jetway release status portal")
	return jetway(context.Background(), out, confs[0], "release", "status", "portal")
}

// addPortal changes the files of the demo. undo restores the configurations, also after an error.
func addPortal(dir string, confs []string, members string) (undo func() error, err error) {
	before := map[string][]byte{}
	change := func(path string, edit func(string) string) {
		text, failed := os.ReadFile(path)
		if failed == nil {
			before[path], failed = text, os.WriteFile(path, []byte(edit(string(text))), 0o600)
		}
		err = errors.Join(err, failed)
	}
	change(filepath.Join(dir, "tenants.csv"), func(list string) string {
		for i := range portalTenants {
			if line := fmt.Sprintf("shop%d.com,%d\n", i, 1000+i); !strings.Contains(list, line) {
				list += line
			}
		}
		return list
	})
	clear(before) // the tenants stay, because Jetway refuses a file that has lost most of them
	for _, path := range confs {
		change(path, strings.NewReplacer("  static: [", members, "  appserver:\n", portalConf+"  appserver:\n").Replace)
	}
	return func() (err error) {
		for path, text := range before {
			err = errors.Join(err, os.WriteFile(path, text, 0o600))
		}
		return err
	}, err
}

// portal returns one version of the application.
func portal(isBad bool) fasthttp.RequestHandler {
	var mu sync.Mutex
	tenants := map[string]bool{}
	return func(ctx *fasthttp.RequestCtx) {
		mu.Lock()
		tenants[string(ctx.Path())] = true
		breaks := isBad && len(tenants) > portalBreaksAt
		mu.Unlock()
		time.Sleep(10*time.Millisecond + rand.N(20*time.Millisecond))
		if ctx.SetBodyString("{}"); breaks && rand.N(10) == 0 {
			ctx.SetStatusCode(fasthttp.StatusInternalServerError)
		}
	}
}

// visitPortal sends requests of all tenants until stop is called.
func visitPortal(ctx context.Context, port int) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var clients sync.WaitGroup
	c := newClient(watchTimeout)
	for range loadConns {
		clients.Go(func() {
			for ctx.Err() == nil {
				if _, err := c.ask(request{port: port, host: portalHost, path: fmt.Sprintf("/t/shop%d.com/", rand.N(portalTenants))}); err != nil {
					time.Sleep(100 * time.Millisecond)
				}
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}
