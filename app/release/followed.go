package release

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"jetway/internal/store"
)

// This file ends the result of a finished release at one load balancer, when its configuration has followed it.
//
// The record keeps the result until all have followed, because one with the earlier configuration still needs it. But the
// name of the serving domain can be in use for the next version by then, which must not get the tenants. So each load
// balancer notes what it sees. Only it writes its notes, and they tell a peer that has been away which members are released.

const (
	sightingKind = "release_result"
	// lateAfter is how long after the change of a record the first sighting is late.
	lateAfter = 5 * time.Second
)

// resultID names a result: that a domain serves in place of another one.
type resultID struct {
	Began   int64  `json:"began"` // the release, in Unix nanoseconds
	Domain  string `json:"domain"`
	Serving string `json:"serving"`
}

func resultOf(r *Record, domain string) resultID {
	return resultID{r.originOfResults(), domain, r.Replaced[domain]}
}

// sighting is what the configuration of one load balancer has said of a result.
type sighting struct {
	resultID
	Node string `json:"node"`
	// It has learned of the result only later, so its first configuration can be from after the release.
	IsLate bool `json:"late,omitempty"`
	// The members of Domain and of Serving, when the result has last counted there.
	Old string `json:"old"`
	New string `json:"new"`
	// The versions of the members. A configuration that is in doubt does not change them.
	Replacements []replacement `json:"replacements,omitempty"`
	// While it is in doubt: the same, if the members that serve have the released version.
	Assumed []replacement `json:"assumed,omitempty"`
	// When the configuration has followed, in Unix milliseconds, and the members of Domain then. 0: it has not.
	FollowedAt int64  `json:"followed_at,omitempty"`
	Followed   string `json:"followed,omitempty"`
}

// hasMovedMembers reports whether the configuration has followed with other members.
func (s sighting) hasMovedMembers() bool { return s.FollowedAt != 0 && s.Followed != s.Old }

// hasOld reports whether a replaced sub-domain still has a member that is old for this sighting. Peers can have other ones.
// But if it is late, it may have taken the released members for old before it has heard from the witness.
func (s sighting) hasOld(now Members, witness sighting) bool {
	return slices.ContainsFunc(s.Replacements, func(p replacement) bool {
		for _, seen := range witness.Replacements {
			if s.IsLate && !witness.IsLate {
				p.Old = without(p.Old, without(seen.Released, seen.Old))
			}
		}
		return p.hasOld(now)
	})
}

func (k *Keeper) sightingKey(service, domain string) string {
	return strings.Join([]string{k.Node, service, domain}, " ")
}

// Reconfigure calls apply, which gives the Router another configuration, with these members. undoes says that this was in
// use a moment ago, and that the one since was a mistake.
func (k *Keeper) Reconfigure(members Members, undoes bool, apply func()) {
	k.configuring.Lock()
	defer k.configuring.Unlock()
	k.noteSightings(false)
	k.mu.Lock()
	if k.Members = members; len(k.records) > 0 {
		k.routeLocked()
	}
	k.mu.Unlock()
	apply()
	k.noteSightings(undoes)
}

func (k *Keeper) keepSightings() {
	k.configuring.Lock()
	defer k.configuring.Unlock()
	k.noteSightings(false)
}

// noteSightings saves what has changed since the last call. The caller holds configuring.
func (k *Keeper) noteSightings(undoes bool) {
	var changed []store.Record
	all := k.all()
	for _, r := range all {
		all = append(all, k.dropped(&r)...)
	}
	for _, r := range all {
		if k.isAway(&r) {
			continue
		}
		for domain := range r.Replaced {
			s, isNew := k.sight(&r, domain, undoes)
			if !isNew {
				continue
			}
			text, _ := json.Marshal(s) // it has only plain values
			key := k.sightingKey(r.Service, domain)
			changed = append(changed, store.Record{Key: key, Value: string(text), Version: store.Version{Number: max(time.Now().UnixMilli(), k.sightingTable.Get(key).Number+1)}})
		}
	}
	if len(changed) > 0 {
		k.sightingTable.UpdateAnyway(func() ([]store.Record, error) { return changed, nil }) // the store reports a disk that fails
	}
}

// sight returns the sighting of this load balancer for a result, and whether the store lacks it.
func (k *Keeper) sight(r *Record, domain string, undoes bool) (s sighting, isNew bool) {
	serves, _ := k.inConfiguration(r, r.Replaced[domain])
	k.mu.Lock()
	defer k.mu.Unlock()
	s = sighting{resultID: resultOf(r, domain), Node: k.Node}
	last, isKnown := k.sightings[s.resultID][k.Node]
	s.Old, s.New, s.Replacements, s.Assumed = k.Members[domain], k.Members[s.Serving], last.Replacements, last.Assumed
	s.IsLate = last.IsLate || !isKnown && (k.startedAt.After(r.Changed) || time.Since(r.Changed) > lateAfter)
	hasEnded := k.isOverLocked(r, domain)
	switch {
	case serves && (!hasEnded || undoes && isKnown && s.Old == last.Old && s.New == last.New):
		if k.doubtLocked(s.resultID, k.Members) == "" {
			s.Replacements, s.Assumed = k.replacementsLocked(r, domain, last.Replacements), nil
		} else if areSwapped(last.Assumed, k.Members) {
			s.Assumed = k.replacementsLocked(r, domain, nil)
		} else {
			s.Assumed = k.replacementsLocked(r, domain, last.Assumed)
		}
	case isKnown && last.FollowedAt != 0 && (serves || last.Followed == s.Old):
		return last, false
	case isKnown:
		s.Old, s.New, s.Followed, s.FollowedAt = last.Old, last.New, s.Old, time.Now().UnixMilli()
	case hasEnded: // it has never counted here
		s.New, s.Followed, s.FollowedAt = "", s.Old, time.Now().UnixMilli()
	default: // the configuration can be older than the release
		return s, false
	}
	return s, !reflect.DeepEqual(s, last)
}

func (k *Keeper) useSighting(_, stored store.Record, _ store.Origin) {
	var s sighting
	if json.Unmarshal([]byte(stored.Value), &s) != nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	had, lagged := k.hasEndedLocked(s.resultID), k.lagsLocked(s.resultID)
	if s.Node == k.Node {
		k.lastSighted[stored.Key] = s.resultID
	}
	if k.sightings[s.resultID] == nil {
		k.sightings[s.resultID] = map[string]sighting{}
	}
	if k.sightings[s.resultID][s.Node] = s; had != k.hasEndedLocked(s.resultID) || lagged != k.lagsLocked(s.resultID) {
		k.routeLocked()
	}
}

// hasEndedLocked reports whether the configuration of this load balancer has followed a result.
func (k *Keeper) hasEndedLocked(of resultID) bool { return k.endsWithLocked(of, k.Members) }

// endsWithLocked is hasEndedLocked for a configuration with these members.
func (k *Keeper) endsWithLocked(of resultID, now Members) bool {
	members, own := now[of.Domain], k.sightings[of][k.Node]
	for _, s := range k.sightings[of] {
		switch {
		case !own.hasOld(now, s) && (haveMoved(s.Replacements, now) || haveMoved(s.Assumed, now) && !areSwapped(s.Assumed, now)):
			return true
		case s.FollowedAt == 0:
		case s.Node == k.Node:
			if isTakenBack := s.hasMovedMembers() && members == s.Old && now[of.Serving] == s.New; !isTakenBack {
				return true
			}
		// If the old members have got the new version, nothing shows this. One that was running gets the change itself.
		case members == s.Followed && (s.hasMovedMembers() || s.FollowedAt < k.startedAt.UnixMilli()):
			return true
		}
	}
	return false
}

// Results returns those of r.Replaced that count at this load balancer.
func (k *Keeper) Results(r *Record) map[string]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	results := maps.Clone(r.Replaced)
	maps.DeleteFunc(results, func(domain, _ string) bool { return k.isOverLocked(r, domain) })
	return results
}

// NeededResults returns the services whose configuration has not followed a result yet. Each has a function that reports
// whether such a result has left its record since.
func (k *Keeper) NeededResults() map[string]func() bool {
	all := map[string]func() bool{}
	for _, r := range k.all() {
		needed := k.Results(&r)
		maps.DeleteFunc(needed, func(domain, serving string) bool { return k.isFollowed(&r, domain, serving) })
		if len(needed) > 0 {
			all[r.Service] = func() bool {
				now, _ := k.record(r.Service)
				return slices.ContainsFunc(slices.Collect(maps.Keys(needed)), func(domain string) bool { return now.Replaced[domain] == "" })
			}
		}
	}
	return all
}

// routedResultsLocked is Results for the Router. A result whose serving domain is about to go stays, so that no request
// gets to the old members before these are replaced. Afterwards it has no effect.
func (k *Keeper) routedResultsLocked(r *Record) map[string]string {
	results := maps.Clone(r.Replaced)
	maps.DeleteFunc(results, func(domain, serving string) bool {
		_, stays := k.Members[serving]
		return stays && k.isOverLocked(r, domain)
	})
	return results
}

// checkResultsStay refuses a new release that drops a result, if that would bring the old version back here.
func (k *Keeper) checkResultsStay(next *Record) error {
	last, exists := k.record(next.Service)
	if !exists || last.Number == next.Number {
		return nil
	}
	for domain, serving := range k.Results(&last) {
		if _, stays := next.Replaced[domain]; stays || k.isFollowed(&last, domain, serving) {
			continue
		}
		k.mu.Lock()
		lags := slices.ContainsFunc(slices.Collect(maps.Values(k.sightings[resultOf(&last, domain)])), sighting.hasMovedMembers)
		k.mu.Unlock()
		if lags {
			return fmt.Errorf("%s still serves in place of %s; %w", serving, domain, errOtherConfiguration)
		}
	}
	return nil
}

var errOtherConfiguration = errors.New("give all load balancers the same configuration first")
