// Package demo is "jetway demo": a complete installation on loopback. You can
// try it out, or use it to check that the program works.
//
// It starts this program several times: two load balancers ("jetway run") and,
// for each member, a sample application ("jetway demo app") and its agent
// ("jetway member"). So the members really use gossip and can really be killed.
// Each child process ends when its pipe from the demo closes. On Linux, the
// kernel also ends it if the demo is killed.
//
// The package owns the processes and the temporary directory with their
// configuration and logs. It uses only the HTTP listeners and the admin API of
// the load balancers, like any other client.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
)

// waitMax ends a wait for something that will never happen. It is not a limit
// on speed, because a machine can be busy. If gossip loses a message, the next
// full exchange repeats it 30 seconds later.
const waitMax = 2 * time.Minute

type options struct {
	check  bool
	broken string // value of --break
}

// Command returns `jetway demo`.
func Command() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run two load balancers with sample members on this machine",
		Long: `Starts two load balancers and five sample members on this machine. It shows them
and every change until you press Ctrl-C. You need nothing else. It prints commands
to try; with one of them, a tenant floods the members beside a quiet tenant. Others
call an API with a key and a token, play a bad release that is taken back, and let
a customer sign up.

Another domain begins without members. On Linux, the load balancers start and
stop its members according to the load.

With --check, the command tests the installation: it sends requests and a flood,
kills, adds and drains members, and lets the load start and stop some. It prints
the expected and the real results, and exits with 0 if all are equal. With
--break, it does not test the starting and stopping by load.`,
		Example: "  jetway demo\n  jetway demo --check",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return run(cmd.Context(), o, cmd.OutOrStdout())
		},
	}
	cmd.Flags().BoolVar(&o.check, "check", false, "test the demo with requests and exit with 0 or 1")
	cmd.Flags().StringVar(&o.broken, "break", "", "with --check: break something, to see a failing check (routing)")
	cmd.AddCommand(appCommand(), childCommand(), workerCommand(), floodCommand(), releaseCommand(), signUpCommand())
	return cmd
}

func (o options) validate() error {
	if o.broken == "" {
		return nil
	}
	if !o.check {
		return errors.New("--break needs --check")
	}
	if o.broken != "routing" {
		return fmt.Errorf("invalid value %q for --break: expected routing", o.broken)
	}
	return nil
}

func run(ctx context.Context, o options, out io.Writer) (err error) {
	if err := o.validate(); err != nil {
		return err
	}
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := cancelWhenGoRunEnds(ctx)
	defer cancel()

	started := time.Now()
	dir, err := os.MkdirTemp("", "jetway-demo-")
	if err != nil {
		return fmt.Errorf("cannot create a directory for the demo: %w", err)
	}
	defer os.RemoveAll(dir)
	t, err := newTopology(dir, o.broken == "routing")
	if err != nil {
		return err
	}
	defer t.ports.releaseAll()
	ps, err := newProcesses(dir)
	if err != nil {
		return err
	}
	defer ps.stopAll()

	timeout := watchTimeout
	if o.check {
		timeout = waitMax
		t.capacity = appWorkers // on a machine that stalls, a flood may never show the size
	}
	c := newClient(timeout)
	if err := startAll(ctx, t, ps, c); err != nil {
		return errors.Join(ps.logTails(), err)
	}
	if o.check {
		t.print(out, ps)
		return runChecks(ctx, &checks{topology: t, processes: ps, client: c, out: out, started: started, deliberatelyBroken: o.broken != ""})
	}
	t.printDashboard(out, c)
	t.print(out, ps)
	t.printCurl(out, ps)
	watch(ctx, t, ps, c, out)
	fmt.Fprintln(out, "\nstopping")
	return nil
}

// startAll starts the load balancers and the first members. It waits until both
// load balancers know all of them.
func startAll(ctx context.Context, t *topology, ps *processes, c *client) error {
	if err := t.startAPI(ps); err != nil {
		return err
	}
	for i := range t.balancers {
		if err := t.startBalancer(ps, &t.balancers[i]); err != nil {
			return err
		}
	}
	for i := range t.members {
		if err := t.startMember(ps, &t.members[i]); err != nil {
			return err
		}
	}
	for i := range t.balancers {
		b := &t.balancers[i]
		if err := retryUntil(ctx, func() error {
			if err := ps.unexpectedExit(); err != nil {
				return stopWaiting{err}
			}
			return c.checkMembersUp(b, t.memberNames())
		}); err != nil {
			return fmt.Errorf("%s did not find all members: %w", b.Name, err)
		}
	}
	return nil
}

// stopWaiting is an error that makes retryUntil return at once, because waiting
// longer cannot help.
type stopWaiting struct{ error }

// retryUntil repeats f until it returns nil, ctx ends, or waitMax has passed.
func retryUntil(ctx context.Context, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, waitMax)
	defer cancel()
	for {
		err := f()
		if err == nil {
			return nil
		}
		if final, ok := errors.AsType[stopWaiting](err); ok {
			return final.error
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// startedByGoRun reports whether "go run" has built this program.
func startedByGoRun(exe string) bool { return strings.Contains(filepath.ToSlash(exe), "/go-build") }

// cancelWhenGoRunEnds ends the demo if "go run" has started it and was killed.
// Otherwise the demo would continue unnoticed.
func cancelWhenGoRunEnds(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if exe, err := os.Executable(); err != nil || !startedByGoRun(exe) {
		return ctx, cancel
	}
	parent := os.Getppid()
	go func() {
		tick := time.NewTicker(200 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				if os.Getppid() != parent {
					cancel()
					return
				}
			}
		}
	}()
	return ctx, cancel
}
