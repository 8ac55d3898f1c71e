package store

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// This file decides when a process that has started has all records, and how long its requests wait for them.

// How long a process waits after its start for others that do not answer.
const (
	startWait = 2 * time.Second
	// joinWait is for one that has not joined, while an address is silent without being down.
	joinWait = 5 * time.Second
	// resumeWait is how long after the start a copy that breaks gets startWait again, as its source can be restarting.
	resumeWait = 30 * time.Second
)

// firstCopy is one for which requests wait.
type firstCopy struct{ seenAt time.Time }

// goesOn reports whether it runs, or has done so a moment ago. age is that of the wait.
func (c *firstCopy) goesOn(runs bool, age time.Duration) bool {
	if runs {
		c.seenAt = time.Now()
	}
	return runs || time.Since(c.seenAt) < startWait && age < resumeWait
}

// survey is what the contacts say about joining.
type survey struct {
	lacking     []string // those whose records we do not have yet
	allDown     bool     // none of their addresses can answer
	othersLack  bool     // one that we have reached lacks some itself
	listsSelf   bool     // one of the addresses is our own
	hasSource   bool     // one that has joined is connected
	sourceGives bool     // and it is still giving its records
}

// surveyLocked also sets hasPeers and copiesPeer.
func (s *Store) surveyLocked(contacts []Contact, listed []Balancer) survey {
	v, self := survey{allDown: true}, s.opts.Self()
	reached := map[[2]string]bool{{self.Name, self.Site}: true} // by name, because each can have lost earlier folders
	s.hasPeers, s.copiesPeer = false, false
	for _, c := range contacts {
		l := s.linkLocked(c)
		v.listsSelf = v.listsSelf || c.IsSelf
		s.hasPeers = s.hasPeers || c.Path == Peer && !c.IsSelf
		if l.isJoined && c.Path != Process {
			v.hasSource, v.sourceGives = true, v.sourceGives || !l.inStep
			s.copiesPeer = s.copiesPeer || c.Path == Peer && !l.inStep
		}
		switch b, _ := s.Balancer(c.Node); {
		case c.IsSelf || c.Path == Process:
		case l.inStep:
			reached[[2]string{b.Name, b.Site}], v.othersLack = true, v.othersLack || l.lacks
		default:
			v.lacking, v.allDown = append(v.lacking, cmp.Or(c.Name, c.Address)), v.allDown && (c.IsDown || c.Path == Site && l.failed)
		}
	}
	for _, b := range listed { // those of other sites are a matter of their peers
		if b.Site == self.Site && !reached[[2]string{b.Name, b.Site}] && !slices.Contains(v.lacking, b.Name) && !s.hasOnlyListLocked() {
			v.lacking = append(v.lacking, b.Name)
		}
	}
	return v
}

// decideLocked begins a new installation if that is right, and returns whether requests must wait.
func (s *Store) decideLocked(contacts []Contact, listed []Balancer) (waiting bool) {
	v, age := s.surveyLocked(contacts, listed), time.Since(s.began)
	s.whyNotJoined, s.reachedAll = strings.Join(v.lacking, ", "), len(v.lacking) == 0
	if s.reachedAll && v.othersLack {
		s.whyNotJoined = "its peers have not reached all that they know"
	}
	copiesDatabase := s.Waiting() && s.remote != nil && !s.hasUsLocked() && s.fromDatabase.goesOn(s.remote.isCopyingLocked(), age)
	isCopying := s.Waiting() && s.fromOthers.goesOn(v.sourceGives, age) || copiesDatabase
	awaitsDatabase := copiesDatabase || s.awaitsDatabaseLocked(age)
	if awaitsDatabase {
		s.whyNotJoined = strings.Join(append(v.lacking, "the database"), ", ")
		v.hasSource = v.hasSource || s.isBlank && s.Waiting() || s.remote.isCopyingLocked()
	}
	// A list of addresses without our own can be one-sided, so others get the time to call us.
	hasAll := s.whyNotJoined == "" && (!s.opts.HasOthers || v.listsSelf || age >= startWait)
	isVouchedFor := s.hasUsLocked() && s.remote.isFilled && (!s.opts.HasOthers || age >= startWait && !s.copiesPeer)
	if (hasAll || isVouchedFor) && s.list.Get(s.node).IsOn() {
		s.caughtUp = true
		s.joined.Store(true)
	}
	switch {
	case s.caughtUp && s.mayBeBehind && s.whyNotJoined != "":
		return isCopying || s.Waiting() && age < startWait
	case s.caughtUp || !s.opts.HasOthers && !awaitsDatabase:
		return false
	case isCopying || v.hasSource && (!s.Joined() || s.Waiting()):
		return true
	case s.Joined() || v.allDown:
		return s.Waiting() && age < startWait
	}
	return s.Waiting() && age < joinWait
}
