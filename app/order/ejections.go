package order

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/internal/problem"
)

// This file ejects members, and restores them. The router shares an ejection with the peers, and the store has no
// record of it.

func ejections() Kind {
	return Kind{Ops: slices.Concat(
		memberOps("eject", "stop all requests to a member for a time; its sessions move to other members", eject),
		memberOps("restore", "end the ejection of a member", restore))}
}

func eject(c *Call, in *struct {
	For time.Duration `query:"for" default:"5m" min:"1ms" max:"24h" doc:"'time' until Jetway uses the member again"`
	ofMember
}) (*MembersResponse, error) {
	return c.changeEjection(in.id(), "eject", c.Router.FindMember, func(id string) ([]*balancer.Upstream, error) {
		return c.Router.Eject(id, in.For)
	})
}

func restore(c *Call, in *ofMember) (*MembersResponse, error) {
	return c.changeEjection(in.id(), "restore", c.findEjected, c.Router.Restore)
}

// findEjected returns the members that a restore would change. One that is ejected need not be there.
func (e *Env) findEjected(id string) ([]*balancer.Upstream, error) {
	hit, err := e.Router.FindForEnd(id)
	if errors.Is(err, balancer.ErrUnknownMember) {
		for name := range e.Router.EjectedByOperators() {
			if _, member, _ := strings.Cut(name, "/"); name == id || member == id {
				return nil, nil
			}
		}
	}
	return hit, err
}

type memberFunc func(id string) ([]*balancer.Upstream, error)

// changeEjection calls change, or find in a dry run.
func (c *Call) changeEjection(id, verb string, find, change memberFunc) (*MembersResponse, error) {
	if c.dryRun {
		change = find
	} else if c.State() == Upgrading { // the new process has got the ejections already
		return nil, Busy("Jetway is being upgraded;")
	}
	hit, err := change(id)
	if err != nil {
		return nil, memberRefusal(err)
	}
	if len(hit) == 0 && c.dryRun {
		c.Note(id + " is not there now; its ejection would end; nothing was changed")
	} else if len(hit) == 0 {
		c.Note(id + " is not there now; its ejection has ended")
	}
	return c.changedMembers(id, verb, hit), nil
}

func memberRefusal(err error) error {
	if errors.Is(err, balancer.ErrUnknownMember) {
		return &Refusal{http.StatusNotFound, problem.UnknownMember.Mark(err)}
	}
	return conflict(err)
}
