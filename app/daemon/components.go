package daemon

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/metrics"
	"jetway/internal/problem"
)

// component is a part of the load balancer. loadBalancer.components lists them.
type component struct {
	name  string
	stage stage // when run is stopped
	// run runs until the process stops. If one ends unexpectedly, the whole process
	// stops, and the service manager starts it again. This is safer than continuing
	// without a component. nil: it does not run.
	run func(context.Context) error
	// prepare does everything of a reload that can fail. Later components can use what
	// earlier ones have added to the change. commit puts it into effect and cannot
	// fail; abort undoes prepare. Both can be nil. prepare is nil if the component
	// does not depend on the configuration.
	prepare func(*change) (commit, abort func(), err error)
	// metrics are its part of /metrics, and warnings its part of "jetway status". Both can be nil.
	metrics  metrics.Collector
	warnings func() []problem.Problem
}

// coded returns the warnings of a component that has only one kind of them.
func coded(code problem.Code, lines func() []string) func() []problem.Problem {
	return func() []problem.Problem { return code.Each(lines()) }
}

// codedWithoutSecrets is coded for lines that can quote the configuration.
func (lb *loadBalancer) codedWithoutSecrets(code problem.Code, lines func() []string) func() []problem.Problem {
	return func() (list []problem.Problem) {
		for _, line := range lines() {
			list = append(list, code.Say(lb.logging.withoutSecrets(line)))
		}
		return list
	}
}

// collectors returns the metrics of all components.
func (lb *loadBalancer) collectors() (all []metrics.Collector) {
	for _, c := range lb.parts {
		if c.metrics != nil {
			all = append(all, c.metrics)
		}
	}
	return all
}

// warnings returns those of all components.
func (lb *loadBalancer) warnings() (all []problem.Problem) {
	for _, c := range lb.parts {
		if c.warnings != nil {
			all = append(all, c.warnings()...)
		}
	}
	return all
}

// stage says when a component is stopped. Lower stages stop first. The next
// stage begins when all components of the previous one have ended.
type stage int

const (
	stageTraffic    stage = iota // client requests; ends when none is in flight
	stageBackground              // background work
	stageGossip                  // after the others, so that other nodes see this one until its work is done
	stageAdmin                   // last, so that it can show the progress of the stop
	stageLogs                    // after the others, so that their last messages are logged
	stageCount
)

// stopTimeoutBesideLeaving and the time to leave limit the stop of all stages after the traffic, which has
// timeouts.drain. Each of them gets at least two seconds.
const stopTimeoutBesideLeaving = 5 * time.Second

// componentExit is the end of one component.
type componentExit struct {
	*component
	err error
}

// runComponents starts the components in order. It stops them by stage when ctx
// ends or one of them has ended. Before that, it calls stopping; failed says that a
// component has ended. timeToLeave is called when the traffic has ended.
func runComponents(ctx context.Context, components []component, stopping func(failed bool), panicked func(name string), log zerolog.Logger,
	timeToLeave func() time.Duration) error {
	exits := make(chan componentExit, len(components))
	var contexts [stageCount]context.Context
	var cancels [stageCount]context.CancelFunc
	for i := range contexts {
		contexts[i], cancels[i] = context.WithCancel(context.WithoutCancel(ctx))
		defer cancels[i]()
	}
	var running [stageCount]int
	for i := range components {
		p := &components[i]
		if p.run == nil {
			continue
		}
		running[p.stage]++
		go func() { exits <- componentExit{p, p.runCatchingPanic(contexts[p.stage], panicked, log)} }()
	}
	var errs []error
	failed := false
	select {
	case <-ctx.Done():
	case e := <-exits:
		failed = true
		running[e.stage]--
		errs = append(errs, e.unexpectedError())
		log.Error().Str("component", e.name).AnErr("reason", e.err).Msg("component stopped unexpectedly; shutting down")
	}
	stopping(failed)
	cancels[stageTraffic]()
	errs = append(errs, awaitStage(nil, 0, stageTraffic, &running, exits))
	limit := timeToLeave().Round(time.Second) + stopTimeoutBesideLeaving
	deadline := time.Now().Add(limit)
	for s := stageTraffic + 1; s < stageCount; s++ {
		cancels[s]()
		errs = append(errs, awaitStage(time.After(max(time.Until(deadline), 2*time.Second)), limit, s, &running, exits))
	}
	return errors.Join(errs...)
}

// awaitStage waits until all components of a stage have ended, or until late. limit is for its error.
func awaitStage(late <-chan time.Time, limit time.Duration, s stage, running *[stageCount]int, exits <-chan componentExit) error {
	var errs []error
	for running[s] > 0 {
		select {
		case e := <-exits:
			running[e.stage]--
			if e.stage > s { // it should still run
				e.err = e.unexpectedError()
			}
			errs = append(errs, e.err)
		case <-late:
			return errors.Join(append(errs, fmt.Errorf("%d components did not stop within %s", running[s], limit))...)
		}
	}
	return errors.Join(errs...)
}

func (e componentExit) unexpectedError() error {
	if e.err == nil {
		return fmt.Errorf("%s stopped unexpectedly", e.name)
	}
	return fmt.Errorf("%s stopped unexpectedly: %w", e.name, e.err)
}

// runCatchingPanic runs the component and converts a panic into an error.
func (p *component) runCatchingPanic(ctx context.Context, panicked func(string), log zerolog.Logger) (err error) {
	defer func() {
		if r := recover(); r != nil {
			panicked(p.name)
			log.Error().Str("component", p.name).Str("panic", fmt.Sprint(r)).Bytes("stack", debug.Stack()).Msg("internal error (panic) in a component; report this bug")
			err = fmt.Errorf("panic: %v", r)
		}
	}()
	return p.run(ctx)
}
