//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
)

// putWrk is put with wrk as the client, which knows only whole seconds.
func putWrk(ctx context.Context, l load) (*outcome, error) {
	run := func(seconds int) ([]byte, error) {
		return exec.CommandContext(ctx, "taskset", "-c", strconv.Itoa(l.LoadCore), "wrk", "-t1", "-c", strconv.Itoa(l.Conns), "-d", strconv.Itoa(seconds),
			"-H", "Host: "+l.Host, fmt.Sprintf("http://%s%s", l.Target, l.Path)).Output()
	}
	if _, err := run(1); err != nil {
		return nil, fmt.Errorf("cannot run wrk: %w", err)
	}
	m := newMeter(&l)
	m.first = m.read()
	out, err := run(max(int(l.Measure.Seconds()+0.5), 1))
	m.last, m.done = m.read(), true
	count := regexp.MustCompile(`(\d+) requests in`).FindSubmatch(out)
	if err != nil || count == nil {
		return nil, errors.Join(errors.New("wrk printed no result"), err)
	}
	o := &outcome{Usage: m.usage()}
	o.Requests, _ = strconv.ParseInt(string(count[1]), 10, 64)
	if line := regexp.MustCompile(`(Non-2xx|Socket errors).*`).Find(out); line != nil {
		o.Errors, o.FirstError = 1, string(line)
	}
	return o, nil
}
