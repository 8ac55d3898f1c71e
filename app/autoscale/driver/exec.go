package driver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/internal/command"
)

const (
	// outputSizeMax limits the stored output of a command and the body of a webhook
	// response. A list can have 10,000 instances.
	outputSizeMax = 8 << 20
	errorSizeMax  = 64 << 10 // of the stored standard error
)

// exitCodeUnconfirmed is the exit code of a command that does not know whether
// it has executed the order: EX_TEMPFAIL in sysexits.h.
const exitCodeUnconfirmed = 75

// execDriver runs commands of the operator. They get the order as JSON on
// standard input and in environment variables JETWAY_*.
type execDriver struct {
	cfg ExecConfig
	log zerolog.Logger
}

func (d *execDriver) Start(ctx context.Context, o Order) ([]string, error) {
	out, err := d.run(ctx, d.cfg.Start, o)
	if err != nil {
		return nil, err
	}
	return parseMemberIDs(out), nil
}

func (d *execDriver) Stop(ctx context.Context, o Order) error {
	_, err := d.run(ctx, d.cfg.Stop, o)
	return err
}

func (d *execDriver) List(ctx context.Context, key balancer.ClusterID) (InstanceList, error) {
	if len(d.cfg.List) == 0 {
		return InstanceList{}, ErrNoList
	}
	o := NewOrder(key, ActionList, 0)
	o.ID = ""
	out, err := d.run(ctx, d.cfg.List, o)
	if err != nil {
		return InstanceList{}, err
	}
	return parseInstanceList(out)
}

// run runs a command and returns its standard output. At the timeout it kills
// the whole process group.
func (d *execDriver) run(ctx context.Context, argv []string, o Order) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, d.cfg.Timeout)
	defer cancel()
	input, err := json.Marshal(o)
	if err != nil {
		return nil, fmt.Errorf("BUG: cannot encode the order as JSON: %w", err)
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	stdout, stderr := &command.Output{Max: outputSizeMax}, &command.Output{Max: errorSizeMax}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(append(input, '\n')), stdout, stderr
	cmd.Dir = workingDir(argv[0], d.cfg.ConfigDir)
	command.SetGroup(cmd)
	cmd.Cancel = func() error {
		if o.Action == ActionStart && ctx.Err() == context.Canceled { // Jetway stops, and its members must go on
			return cmd.Process.Kill()
		}
		return command.KillGroup(cmd)
	}
	if err := d.cfg.Settings.Apply(cmd, orderEnvironment(&o)...); err != nil {
		return nil, err
	}
	cmd.WaitDelay = time.Second // for processes in the background that keep the output open
	begun := time.Now()
	err = d.cfg.Settings.Run(cmd)
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil // the command succeeded and left a process in the background, as start scripts do
		// To go on reading would only put the failure off until Jetway restarts.
		d.log.Warn().Str("domain", o.Domain).Str("sub_domain", o.SubDomain).Str("order", o.ID).Str("command", argv[0]).
			Msg("a process in the background still has the output of the scaling command, and fails when it writes there; redirect it, as in: app >app.log 2>&1 &")
	}
	e := d.log.Info()
	if err != nil {
		e = d.log.Warn().Err(err)
	}
	e.Str("domain", o.Domain).Str("sub_domain", o.SubDomain).Str("order", o.ID).Str("action", string(o.Action)).Str("command", argv[0]).
		Dur("took", time.Since(begun)).Str("stdout", tail(stdout.Kept)).Str("stderr", tail(stderr.Kept)).Msg("command of the scaling driver ended")
	if err != nil && cmd.Process == nil && o.IsRepeat && o.Action == ActionStart { // that says nothing about the earlier call
		return nil, fmt.Errorf("command %q: %s: %w", argv[0], err, ErrUnconfirmed)
	}
	return stdout.Kept, d.orderError(ctx, argv[0], err, stderr.Kept)
}

// orderError converts the result of a command into the result of its order.
func (d *execDriver) orderError(ctx context.Context, name string, err error, stderr []byte) error {
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case ctx.Err() == context.Canceled:
		return fmt.Errorf("command %q was ended, because Jetway stops: %w", name, ErrUnconfirmed)
	case ctx.Err() != nil:
		return fmt.Errorf("command %q did not end within %s: %w", name, d.cfg.Timeout, ErrUnconfirmed)
	case errors.As(err, &exit) && (exit.ExitCode() == exitCodeUnconfirmed || exit.ExitCode() < 0):
		return fmt.Errorf("command %q: %s: %w", name, err, ErrUnconfirmed)
	}
	said := ""
	if lines := strings.Split(strings.TrimSpace(tail(stderr)), "\n"); lines[len(lines)-1] != "" {
		said = ": " + lines[len(lines)-1]
	}
	return fmt.Errorf("command %q: %w%s", name, err, said)
}

// orderEnvironment returns the order as environment variables, for scripts that
// do not read JSON.
func orderEnvironment(o *Order) []string {
	return []string{
		"JETWAY_ORDER=" + o.ID, "JETWAY_ACTION=" + string(o.Action), "JETWAY_DOMAIN=" + o.Domain, "JETWAY_SUB_DOMAIN=" + o.SubDomain,
		"JETWAY_SEQUENCE=" + strconv.FormatUint(o.Sequence, 10), "JETWAY_COUNT=" + strconv.Itoa(o.Count),
		"JETWAY_MEMBER=" + o.Member, "JETWAY_HOST=" + o.Host, "JETWAY_START=" + o.FailedStart,
		"JETWAY_MEMBERS=" + strings.Join(o.Members, " "), "JETWAY_JOINED=" + strings.Join(o.Joined, " "),
	}
}

// parseMemberIDs reads {"members": ["id", ...]} from the output of a driver. It
// returns nil if the output has another format.
func parseMemberIDs(out []byte) []string {
	var answer struct {
		Members []string `json:"members"`
	}
	if json.Unmarshal(bytes.TrimSpace(out), &answer) != nil {
		return nil // another format: new members are then assigned in the order in which they join
	}
	return answer.Members
}

// parseInstanceList parses {"complete": true, "instances": [{"order": ..., "member":
// ...}]}.
func parseInstanceList(out []byte) (InstanceList, error) {
	var answer struct {
		Complete  bool       `json:"complete"`
		Instances []Instance `json:"instances"`
	}
	if err := json.Unmarshal(bytes.TrimSpace(out), &answer); err != nil {
		return InstanceList{}, fmt.Errorf("cannot parse the list of instances: %w", err)
	}
	for i := range answer.Instances {
		in := &answer.Instances[i]
		if in.OrderSequence == 0 { // the ID ends with it
			in.OrderSequence, _ = strconv.ParseUint(in.Order[strings.LastIndexByte(in.Order, '/')+1:], 10, 64)
		}
	}
	return InstanceList{Complete: answer.Complete, Instances: answer.Instances}, nil
}

// tail returns the last 500 bytes of an output, for the log.
func tail(output []byte) string {
	const most = 500
	return strings.ToValidUTF8(string(output[max(0, len(output)-most):]), "?")
}
