package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	elasticDomain            = "as.elastic.domain"
	elasticHost              = "elastic.example.com"
	elasticMembersMax        = 3
	elasticInFlightPerMember = 2

	fewConns  = 2 // two members can handle these
	manyConns = 8 // more than elasticMembersMax members can handle
	slowPath  = "/?delay=100ms"

	scaledInUseResponses = 5 // responses after which a started member counts as in use
)

// supportsScaling reports whether this system supports the scaling driver
// "process".
func supportsScaling() bool { return runtime.GOOS == "linux" }

// elasticConf is the configuration of the elastic service.
const elasticConf = `  elastic:
    hosts: [{{.ElasticHost}}]
    min_app_instances: 0
    max_app_instances: {{.ElasticMax}}
    autoscale:
      target: {{.ElasticTarget}}
      stable_window: 5s
      scale_down_delay: 5s
      drain: 10s
      driver: {process: {command: {{.WorkerCommand}}, stop_wait: 20s}}
    domains:
      {{.Elastic}}: {}
`

// workerCommand returns the command with which the load balancers start a
// member of the elastic domain, as a YAML list (JSON is valid YAML). In the
// demo, these members end with the load balancer that started them.
func (t *topology) workerCommand() (string, error) {
	args := []string{filepath.ToSlash(t.exe), "demo", "worker", "--with-parent", "--id", "{id}", "--domain", "{domain}",
		"--sub-domain", "{sub_domain}", "--installation", "demo"}
	for i := range t.balancers {
		args = append(args, "--join", loopback+":"+strconv.Itoa(t.balancers[i].Gossip))
	}
	b, err := json.Marshal(args)
	return string(b), err
}

// printElastic describes the elastic domain.
func (t *topology) printElastic(out io.Writer) {
	if supportsScaling() {
		fmt.Fprintf(out, "domain %s, elastic:\n  0 to %d members by its load, %d requests in flight for each, started by %s\n",
			elasticDomain, elasticMembersMax, elasticInFlightPerMember, t.balancers[0].Name)
	}
}

// resultRow is a result that is printed later.
type resultRow struct{ what, expected, seen string }

// scalingCheck is the check of autoscaling. It mostly waits, so it runs at the same
// time as the other checks.
type scalingCheck struct {
	cancel context.CancelFunc
	done   chan struct{} // closed at the end; rows and err are set before
	rows   []resultRow
	err    error
}

// startScalingCheck starts the check. It returns nil if this system does not
// support it, or if the demo runs with --break.
func (k *checks) startScalingCheck(ctx context.Context) *scalingCheck {
	if !supportsScaling() || k.deliberatelyBroken {
		return nil
	}
	s := &scalingCheck{done: make(chan struct{})}
	ctx, s.cancel = context.WithCancel(ctx)
	go func() {
		defer close(s.done)
		s.err = s.run(ctx, k.topology, k.client)
	}()
	return s
}

// printScalingResults waits for the end of the check and prints its results.
func (k *checks) printScalingResults(s *scalingCheck) error {
	if s == nil {
		return nil
	}
	<-s.done
	for _, r := range s.rows {
		k.printResult(r.what, r.expected, r.seen)
	}
	if slices.ContainsFunc(s.rows, func(r resultRow) bool { return r.seen != r.expected }) {
		k.printScalingDecisions()
	}
	return s.err
}

// printScalingDecisions prints them from the logs, which end with the demo.
func (k *checks) printScalingDecisions() {
	for _, b := range k.topology.balancers {
		if p := k.processes.running(b.Name); p != nil {
			for line := range strings.SplitSeq(p.tail(1000), "\n") {
				if strings.Contains(line, "scaling_decision") {
					fmt.Fprintln(k.out, b.Name, line)
				}
			}
		}
	}
}

// stop ends the check early.
func (s *scalingCheck) stop() {
	if s != nil {
		s.cancel()
		<-s.done
	}
}

// run checks the start of the first member, a scale-out and a scale-in. A few
// requests run all the time, and none of them may fail.
func (s *scalingCheck) run(ctx context.Context, t *topology, c *client) error {
	for i := range t.balancers { // until then either can lead, and only the one that starts a process can stop it
		if err := retryUntil(ctx, func() error { return c.checkWarm(&t.balancers[i]) }); err != nil {
			return err
		}
	}
	b := &t.balancers[0]
	q := request{port: b.HTTP, host: elasticHost, path: slowPath}
	start := time.Now()
	r, err := c.ask(q)
	if err != nil {
		return fmt.Errorf("no response from a domain without members: %w", err)
	}
	s.addResult(start, "request starts the first member", elasticDomain+"/worker", responderText(r))

	few := startLoad(c, q, fewConns)
	defer few.stopAndReport()
	many := startLoad(c, q, manyConns)
	defer many.stopAndReport()
	start = time.Now()
	seen := fmt.Sprintf("%d members respond, ", elasticMembersMax)
	if err := many.awaitMembers(ctx, elasticMembersMax); err != nil {
		seen = err.Error() + ", "
	}
	s.addResult(start, "load grows", fmt.Sprintf("%d members respond, 0 failed", elasticMembersMax), seen+many.stopAndReport())

	start = time.Now()
	seen = "a member is stopped, "
	if err := s.awaitScaleDown(ctx, c, b); err != nil {
		seen = err.Error() + ", "
	}
	s.addResult(start, "load falls", "a member is stopped, 0 failed", seen+few.stopAndReport())
	return nil
}

func (s *scalingCheck) addResult(start time.Time, what, expected, seen string) {
	s.rows = append(s.rows, resultRow{fmt.Sprintf("%s, %.1f s", what, time.Since(start).Seconds()), expected, seen})
}

// awaitScaleDown waits until one member has drained and is gone.
func (s *scalingCheck) awaitScaleDown(ctx context.Context, c *client, b *balancer) error {
	return retryUntil(ctx, func() error {
		list, err := c.members(b)
		if err != nil {
			return err
		}
		n := 0
		for _, m := range list {
			if m.Domain == elasticDomain {
				n++
			}
		}
		if n >= elasticMembersMax {
			return fmt.Errorf("%d members", n)
		}
		return nil
	})
}

// awaitMembers waits until the given number of members have sent some
// responses.
func (l *load) awaitMembers(ctx context.Context, members int) error {
	return retryUntil(ctx, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		n := 0
		for _, responses := range l.responsesByMember {
			if responses >= scaledInUseResponses {
				n++
			}
		}
		if n < members {
			return fmt.Errorf("%d members", n)
		}
		return nil
	})
}
