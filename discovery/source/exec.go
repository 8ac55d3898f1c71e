package source

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/internal/command"
)

// Exec is the Source of members that a command prints.
type Exec struct {
	// name in logs and metrics; must be unique. A source with a new name begins without members, so set it before the program can change
	Name string `key:"name" is:"name" missing:"the program"`
	// program and arguments; Jetway runs it in the directory of this file, without a shell
	Command []string `key:"command,required"`
	Dir     string   // working directory; empty: that of Jetway
	// time between two runs
	Interval time.Duration `key:"interval" default:"10s" min:"1s"`
	// Jetway stops the command after this time and keeps using the last valid list. One that hangs outlives a Jetway that
	// is killed, as the new process of a failed upgrade is
	Timeout  time.Duration    `key:"timeout" default:"5s" min:"1ms"`
	Settings command.Settings `key:",inline"`
}

// String implements Source.
func (e *Exec) String() string { return balancer.SourceExec + " " + e.Name }

// Run implements Source. It runs the command at intervals.
func (e *Exec) Run(ctx context.Context, env discovery.Env, publish func(discovery.Found)) error {
	p := poller{source: e, what: "command", interval: e.Interval, log: env.Log}
	p.run(ctx, publish, func() discovery.Found {
		members, err := e.list(ctx)
		return discovery.Found{Members: members, Err: err}
	})
	return nil
}

// list runs the command once and parses its output.
func (e *Exec) list(ctx context.Context) ([]balancer.Member, error) {
	out, err := e.Settings.Read(ctx, command.Program{Args: e.Command, Dir: e.Dir, Env: []string{"JETWAY_EXEC=" + e.Name}, Timeout: e.Timeout})
	if err != nil {
		return nil, err
	}
	members, err := parseMembers(out)
	if err != nil {
		return nil, fmt.Errorf("cannot use output of %q: %w", filepath.Base(e.Command[0]), err)
	}
	return members, nil
}
