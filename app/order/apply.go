package order

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"jetway/internal/store"
)

// Applies is the kind whose only record has the version of the configuration that "jetway apply" has last given out. It is
// decided between preparing and committing, so of two commands that have seen the same one, only one goes on.
const (
	Applies  = "apply"
	applyKey = "configuration"
)

// AppliedVersion is the result of that decision.
type AppliedVersion struct {
	Head
	Applied int64 `json:"applied"` // grows with each one
}

// Applied returns the number of the last one; 0: there was none.
func (e *Env) Applied() int64 { return e.Table(Applies).Get(applyKey).Number }

func applies() Kind {
	return Kind{
		Records: func(*Env) store.Kind { return store.Kind{Name: Applies, Reach: store.OneSite} },
		Ops: []*Op{Post("/config/decide", "between prepare and commit: make sure that no other configuration has been applied since; 409 if one has", func(c *Call, in *struct {
			After   int64 `query:"after" doc:"the greatest value of applied in the responses to prepare"`
			Version Line  `query:"version" doc:"the version of the prepared configuration"`
		}) (*AppliedVersion, error) {
			choose := func(old store.Record) (string, error) {
				if old.Number > in.After && old.Value != string(in.Version) {
					return "", fmt.Errorf("%s has applied another configuration meanwhile", old.By)
				}
				return string(in.Version), nil
			}
			err := c.Table(Applies).Decide(c, applyKey, c.By, choose)
			if _, isSilent := errors.AsType[*store.SilentError](err); isSilent { // the operator has named the load balancers, or they cannot save
				err = c.Order(Applies, func() ([]store.Record, error) {
					version, err := choose(c.Table(Applies).Get(applyKey))
					return []store.Record{{Key: applyKey, Value: version}}, err
				})
			}
			if err != nil {
				return nil, conflict(err)
			}
			c.Audit().Str("version", string(in.Version)).Msg("operator applies a configuration")
			return &AppliedVersion{Applied: c.Applied()}, nil
		})},
	}
}

// IsAnybodyAway reports whether a load balancer of this site misses an apply, and may come back with its files.
func (e *Env) IsAnybodyAway() bool { return e.isAnyAway(func(store.Balancer) bool { return true }) }

// isAnybodyCutOff reports whether one may come back with orders that this one lacks.
func (e *Env) isAnybodyCutOff() bool {
	return e.isAnyAway(func(b store.Balancer) bool { return b.End == 0 || b.End == store.Lost && b.Pod == "" }) || e.isAnySiteAway() || e.Store.IsBehind() || e.hasYetToMeet()
}

// hasYetToMeet reports whether this one is new and misses a configured address. Its list then lacks those who are away.
func (e *Env) hasYetToMeet() bool {
	return !e.Store.Joined() && slices.ContainsFunc(e.Store.Standings(), func(s store.Standing) bool { return s.IsConfigured && !s.IsConnected })
}

func (e *Env) isAnySiteAway() bool {
	all := e.Store.Standings()
	return slices.ContainsFunc(all, func(away store.Standing) bool {
		return away.IsConfigured && away.Site != "" && !slices.ContainsFunc(all, func(s store.Standing) bool { return s.Site == away.Site && s.IsConnected })
	})
}

// awayMax is how long a load balancer that has left the list is expected back.
const awayMax = 30 * 24 * time.Hour

func (e *Env) isAnyAway(counts func(store.Balancer) bool) bool {
	self, _ := e.Store.Balancer(e.Node)
	all := e.Store.Standings()
	return slices.ContainsFunc(e.Store.Balancers(), func(b store.Balancer) bool {
		return b.Site == self.Site && b.End != store.Forgotten &&
			(b.End == 0 || time.Since(time.UnixMilli(b.EndedAt)) < awayMax) && counts(b) &&
			!slices.ContainsFunc(all, func(s store.Standing) bool {
				return s.IsConnected && s.Name == b.Name && (b.End != 0 || s.Node == b.Node)
			})
	})
}
