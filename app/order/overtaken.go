package order

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"jetway/internal/value"
)

// A change can wait seconds for a silent load balancer. This file keeps it from being confirmed if a stop, an upgrade or a reload has come between.

// targets returns the service and the domain that a change names, as far as they exist now.
func (op *Op) targets(c *Call) (list []string) {
	for _, p := range op.Params {
		switch {
		case p.Name == "service" && c.Param(p) != "" && c.checkService(c.Param(p)) == nil:
			list = append(list, "service "+c.Param(p))
		case p.Name == "to" && c.Param(p) != "" && slices.Contains(c.domainNames(), c.Param(p)):
			list = append(list, "domain "+c.Param(p))
		}
	}
	return list
}

// isDryRun is for a call whose parameters are not read yet.
func (op *Op) isDryRun(c *Call) bool {
	return slices.ContainsFunc(op.Params, func(p Param) bool {
		is, _ := value.Bool(c.Param(p))
		return is && p.Name == "dry_run"
	})
}

func upgradeBetweenError() error {
	return &Refusal{http.StatusServiceUnavailable, errors.New(`an upgrade has come between, so the change may or may not last; see "jetway orders", and repeat it`)}
}

// checkNotOvertaken is for a change that has succeeded. before has its targets at its beginning.
func (op *Op) checkNotOvertaken(c *Call, before []string) error {
	if c.dryRun {
		return nil
	}
	if !c.Store.PassOn(c, &c.round) {
		return upgradeBetweenError()
	}
	isLacking := len(c.round.Silent) > 0
	if isLacking && c.State() == Stopping || (isLacking || len(c.round.Answers) == 0) && c.Store.IsLeaving() {
		return &Refusal{http.StatusServiceUnavailable, errors.New("this process has stopped meanwhile, so the change may or may not last; repeat it")}
	}
	if isLacking && len(before) > 0 && c.mayGetOtherNames() {
		return &Refusal{http.StatusServiceUnavailable, fmt.Errorf("an upgrade has come between, so the change counts only if the new process still has %s; repeat it", before[0])}
	}
	for _, target := range before {
		if !slices.Contains(op.targets(c), target) {
			return conflict(fmt.Errorf(`a reload has removed %s meanwhile, so the change has no effect; repeat it with the new name, and see "jetway orders"`, target))
		}
	}
	return nil
}

// mayGetOtherNames reports whether a new process is starting with a changed file. It checks its names only against the orders so far.
func (e *Env) mayGetOtherNames() bool { return e.State() == Upgrading && e.HasFileChanged() }

// CheckNamesStay refuses the order of a peer for a service or domain, for the same reason.
func (e *Env) CheckNamesStay() error {
	if e.mayGetOtherNames() {
		return errors.New("it is being upgraded with a changed configuration; try again in a moment")
	}
	return nil
}
