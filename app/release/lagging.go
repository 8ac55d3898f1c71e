package release

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The next release can begin while a load balancer is away, and then drops the result of the last one from the record. If that
// load balancer returns with its former configuration, it keeps the result for itself until it has followed too.

// lagsLocked reports whether a peer has followed a result with other members, and this load balancer has not.
func (k *Keeper) lagsLocked(of resultID) bool {
	own, isKnown := k.sightings[of][k.Node]
	return isKnown && own.FollowedAt == 0 && slices.ContainsFunc(slices.Collect(maps.Values(k.sightings[of])), sighting.hasMovedMembers)
}

// droppedLocked returns a copy of the record for each such result, which has only that one.
func (k *Keeper) droppedLocked(r *Record) (all []Record) {
	for key, of := range k.lastSighted {
		if key == k.sightingKey(r.Service, of.Domain) && r.Replaced[of.Domain] == "" && k.lagsLocked(of) {
			with := *r
			with.Replaced, with.resultsOf, with.isDropped = map[string]string{of.Domain: of.Serving}, of.Began, true
			all = append(all, with)
		}
	}
	return all
}

// isOverLocked is hasEndedLocked for a result of this record. The configuration can be several releases after a dropped one, so
// that counts only with members of both its versions. One alone can also be in a later configuration, whose new domain must
// not get the tenants.
func (k *Keeper) isOverLocked(r *Record, domain string) bool {
	of := resultOf(r, domain)
	isAsBefore := func(p replacement) bool {
		return p.hasOld(k.Members) && haveCommon(strings.Fields(k.Members[p.Serving]), without(p.Released, p.Old))
	}
	return k.hasEndedLocked(of) || r.isDropped && !slices.ContainsFunc(k.sightings[of][k.Node].Replacements, isAsBefore)
}

func (k *Keeper) dropped(r *Record) []Record {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.droppedLocked(r)
}

func (k *Keeper) droppedNotes(r *Record) (notes []string) {
	for _, with := range k.dropped(r) {
		for domain, serving := range k.Results(&with) {
			notes = append(notes, fmt.Sprintf("only at this load balancer, %s still serves in place of %s, because its configuration has not followed an earlier release; %s",
				serving, domain, howToEnd(resultOf(&with, domain))))
		}
	}
	slices.Sort(notes)
	return notes
}
